"""Customers outside the cluster, who never repeat a request."""

import itertools
import select
import threading
import time
from dataclasses import dataclass

import shop
from harness import Failure, wait_until


@dataclass(frozen=True)
class Request:
    began: float
    ended: float
    # Who asked whom.
    label: str
    error: str | None


@dataclass(frozen=True)
class Tally:
    requests: int
    failures: list[Request]
    # The longest time that one client waited from a good answer to the next.
    longest_pause: float


class Client(threading.Thread):
    """Asks one machine, one request after the other: on one TLS connection, or on a new one to each port in turn."""

    def __init__(self, address: str, keeps_alive: bool, interval: float) -> None:
        super().__init__(daemon=True)
        self.address = address
        self.requests: list[Request] = []
        self.stopping = threading.Event()
        self._keeps_alive = keeps_alive
        self._interval = interval

    def run(self) -> None:
        ports = [shop.HTTPS] if self._keeps_alive else [shop.HTTPS, shop.HTTP, shop.BALANCER]
        connections = [shop.Connection(self.address, port) for port in ports]
        for connection in itertools.cycle(connections):
            # As every pool does, drop a connection that the server has closed between two requests.
            if connection.sock and select.select([connection.sock], [], [], 0)[0]:
                connection.close()
            label = f"{self.address}:{connection.port}, {'kept' if connection.sock else 'new'} connection"
            began, error = time.monotonic(), None
            try:
                connection.visit()
            except shop.REQUEST_ERRORS as cause:
                error = repr(cause)
            self.requests.append(Request(began, time.monotonic(), label, error))
            if error or not self._keeps_alive:
                connection.close()
            if self.stopping.wait(max(0, began + self._interval - time.monotonic())):
                return connection.close()

    def longest_pause(self, since: float) -> float:
        requests = [request for request in self.requests if request.ended >= since]
        if not requests:
            return 0
        good = [request.ended for request in requests if not request.error]
        times = [max(since, requests[0].began), *good, requests[-1].ended]
        return max(later - earlier for earlier, later in itertools.pairwise(times))


class Load:
    """Two clients for each machine that a load balancer in front of the cluster would use."""

    def __init__(self, requests_per_second: float) -> None:
        """`requests_per_second` is the rate of one client."""
        self._interval = 1 / requests_per_second
        self._clients: list[Client] = []

    @property
    def _active(self) -> list[Client]:
        return [client for client in self._clients if not client.stopping.is_set()]

    def add(self, address: str) -> None:
        for keeps_alive in (True, False):
            self._clients.append(Client(address, keeps_alive, self._interval))
            self._clients[-1].start()

    def remove(self, address: str | None = None) -> None:
        """Ends the clients of one machine, or all, when they have their answers."""
        leaving = [client for client in self._active if address in (None, client.address)]
        for client in leaving:
            client.stopping.set()
        for client in leaving:
            client.join()

    def wait_for_answers(self, count: int, seconds: float = 60) -> None:
        """Waits until each client has had `count` good answers in a row, to requests made from now on."""
        now = time.monotonic()

        def is_served(client: Client) -> bool:
            last = client.requests[-count:]
            if errors := [f"{request.label}: {request.error}" for request in last if request.error]:
                raise Failure(errors[-1])
            return len(last) == count and last[0].began >= now

        wait_until("all clients are served", lambda: all(map(is_served, self._active)), seconds, (Failure,))

    def tally(self, since: float, until: float) -> Tally:
        """Of the requests that ended in that time."""
        requests = [one for client in self._clients for one in client.requests if since <= one.ended < until]
        failures = sorted((request for request in requests if request.error), key=lambda request: request.ended)
        return Tally(len(requests), failures, max((client.longest_pause(since) for client in self._clients), default=0))


class HeldConnection:
    """One endless answer from a front pod, through the LoadBalancer Service."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._connection = shop.Connection(address, shop.BALANCER)
        self._connection.request("GET", f"{shop.PATH}/ticks")
        self._socket = self._connection.sock
        self._response = self._connection.getresponse()

    def check_and_close(self) -> None:
        """Reads what has piled up, and then demands one more tick."""
        try:
            while select.select([self._socket], [], [], 0)[0] and self._response.read1():
                pass
            # The first may have been in the response's buffer.
            if not (self._response.read1() and self._response.read1()):
                raise Failure("it was closed")
        except shop.REQUEST_ERRORS as error:
            raise Failure(f"a connection through {self._address} didn't last: {error!r}") from None
        finally:
            self._response.close()
