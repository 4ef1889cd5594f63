"""Clients that write numbered objects all day, and the checks of what they were promised.

One client uses the virtual IP. Each machine has another, which takes turns between the machine's address and, on the
machine itself, its kubeconfig. A write that a separate cluster's address or kubeconfig acknowledged must not be in
production. Every other acknowledged write must be there, unless a restore has gone back to before it.
"""

import dataclasses
import functools
import itertools
import re
import socket
import threading
import time
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

from api import API, APIError, manifest
from frame import Violation
from machines_host import DayHost, Standing

OBJECTS = "/api/v1/namespaces/default/configmaps"
# An untouched cluster may go this long without acknowledging a write, since the test machines share busy processors.
SILENCE_SECONDS = 20


class Client(API):
    """A client with a short timeout, which may run on a machine."""

    def __init__(
        self, address: str, kubeconfig: Path, port: int = API.PORT,
        new_socket: Callable[[], socket.socket] | None = None,
    ) -> None:
        super().__init__(address, kubeconfig)
        self._port = port
        self._new_socket = new_socket

    def send(self, method: str, path: str, body: object = None, seconds: float = 3, kind: str = "json") -> str:
        client = self.client.copy(port=self._port, seconds=seconds, new_socket=self._new_socket)
        return client.request(method, path, body, {"Content-Type": f"application/{kind}"}).body.decode()

    def numbers(self) -> set[int]:
        return {int(number) for number in re.findall(r'"name": ?"write-(\d+)"', self.send("GET", OBJECTS, seconds=30))}


def kubeconfig_client(host: DayHost) -> Client:
    """The client that `kubectl` is on that machine."""
    server = urlsplit(re.search(r'https://[^\s"]+', host.kubeconfig.read_text())[0])
    return Client(server.hostname, host.kubeconfig, server.port, host.machine.new_socket)


@dataclasses.dataclass(frozen=True)
class Write:
    number: int
    route: str
    began: float


class Clients:
    def __init__(self, virtual_ip: str, kubeconfig: Path, day_began: float, pause_seconds: float) -> None:
        self.virtual_ip = virtual_ip
        self.production = Client(virtual_ip, kubeconfig)
        self._day_began = day_began
        self._pause_seconds = pause_seconds
        self._lock = threading.Lock()
        self._numbers = itertools.count(1)
        self._required: set[Write] = set()
        self._forbidden: set[Write] = set()
        # A restore has announced the loss of the writes that began before this time, except those of its backup.
        self._restored_at = 0.0
        # The start of the last write that the virtual IP acknowledged.
        self.served_at = 0.0
        # The same for the kubeconfigs of separate clusters.
        self.written_at: dict[DayHost, float] = {}
        # The time since which nobody has touched a member, or None while the operator works on one.
        self.untouched_since: float | None = None
        # The operator has asked for two histories while these servers run, so they may have the virtual IP, and no
        # write counts. They are old ones that were left running through a restore, or one that was restored by mistake.
        self.rivals: set[DayHost] = set()
        self._violation: Violation | None = None
        self._is_closed = threading.Event()
        self._threads: list[threading.Thread] = []
        self._repeat(self._use_virtual_ip)

    def add(self, host: DayHost) -> None:
        """Starts a machine's client, and watches whether the machine takes the virtual IP."""
        self._repeat(functools.partial(self._use_machine, host, itertools.cycle(["address", "kubeconfig"])))
        self._repeat(functools.partial(self._watch, host))

    def close(self) -> None:
        self._is_closed.set()
        for thread in self._threads:
            thread.join()

    def _repeat(self, step: Callable[[], None]) -> None:
        def run() -> None:
            while not self._is_closed.wait(self._pause_seconds):
                try:
                    step()
                except Violation as violation:
                    self._violation = self._violation or violation
                except Exception as error:
                    self._violation = self._violation or Violation("the judge's client failed", repr(error))

        self._threads.append(threading.Thread(target=run, daemon=True))
        self._threads[-1].start()

    def _write(self, client: Client, route: str) -> Write | None:
        write = Write(next(self._numbers), route, time.monotonic())
        try:
            client.send("POST", OBJECTS, manifest("ConfigMap", f"write-{write.number}"))
        except APIError:
            return None
        return write

    def _require(self, write: Write) -> None:
        with self._lock:
            if write.began > self._restored_at:
                self._required.add(write)

    def _use_virtual_ip(self) -> None:
        is_contested = bool(self.rivals)
        if write := self._write(self.production, "the virtual IP"):
            self.served_at = write.began
            if not is_contested:
                self._require(write)
        elif (since := self.untouched_since) and time.monotonic() - max(since, self.served_at) > SILENCE_SECONDS:
            raise Violation("keeps serving", f"the virtual IP has taken no write for {SILENCE_SECONDS} s")

    def _use_machine(self, host: DayHost, routes: itertools.cycle) -> None:
        route, standing, is_contested = next(routes), host.standing, bool(self.rivals)
        if not host.is_on:
            return
        try:
            client = Client(host.address, host.kubeconfig) if route == "address" else kubeconfig_client(host)
        except (OSError, KeyError, TypeError):
            # The machine has no administrator's kubeconfig now.
            return
        write = self._write(client, f"the {route} of {host} ({standing.value})")
        if not write or is_contested or host.standing is not standing:
            return
        if standing is Standing.SEPARATE:
            with self._lock:
                self._forbidden.add(write)
            if route == "kubeconfig":
                self.written_at[host] = write.began
        else:
            self._require(write)

    def _watch(self, host: DayHost) -> None:
        standing = host.standing
        is_stranger = standing in (Standing.REPLACED, Standing.SEPARATE) and host not in self.rivals
        if is_stranger and host.has_address(self.virtual_ip) and host.standing is standing:
            raise Violation("one history", f"{host} ({standing.value}) has taken the virtual IP")

    def raise_violation(self) -> None:
        """Raises what a client has found meanwhile."""
        if self._violation:
            raise self._violation

    def takes_write(self, server: DayHost) -> bool:
        return self._write(Client(server.address, server.kubeconfig), "a probe") is not None

    def acknowledged(self) -> frozenset[Write]:
        with self._lock:
            return frozenset(self._required)

    def go_back_to(self, writes: frozenset[Write]) -> None:
        """Excuses all writes so far but these, which the restored backup has."""
        with self._lock:
            self._required, self._restored_at = set(writes), time.monotonic()

    def check(self, server: DayHost) -> None:
        """Compares what a server of production has with what was acknowledged."""
        with self._lock:
            required, forbidden = set(self._required), set(self._forbidden)
        present = Client(server.address, server.kubeconfig).numbers()
        if strays := [write for write in forbidden if write.number in present]:
            raise Violation("one history", f"production has {self._describe(strays)}")
        if lost := [write for write in required if write.number not in present]:
            raise Violation("no write is lost", f"{server} lacks {self._describe(lost)}")

    def _describe(self, writes: list[Write]) -> str:
        first, last = (choose(write.began for write in writes) - self._day_began for choose in (min, max))
        routes = ", ".join(sorted({write.route for write in writes}))
        return f"{len(writes)} writes that were acknowledged from {first:.1f} to {last:.1f} s through {routes}"
