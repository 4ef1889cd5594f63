"""An observer that uses the cluster as its users do, and knows for how long each use has failed."""

import dataclasses
import functools
import http.client
import itertools
import json
import subprocess
import threading
import time
from collections.abc import Callable

import images
import shop
from api import APIError, Object, is_ready, manifest
from harness import Failure, scratch
from machines_clients import OBJECTS, Client
from machines_host import DayHost, Role
from verdicts_site import NAMESPACE

PAUSE_SECONDS = 3
# The newest backup must have the writes of this age. The archive promises seconds.
BACKUP_AGE_SECONDS = 30
BACKUP_PAUSE_SECONDS = 10


@dataclasses.dataclass
class Use:
    name: str
    attempt: Callable[[], object]
    pause: float = PAUSE_SECONDS
    # The starts of the last attempt that has ended, and of the first in an unbroken row of failures.
    tried_at: float = 0
    failing_since: float | None = None
    error: str = ""

    def failed_for(self) -> float:
        since = self.failing_since
        return 0 if since is None else max(self.tried_at - since, 0)


class Observer:
    def __init__(self, hosts: list[DayHost], virtual_ip: str, program: str, backups: str) -> None:
        self._servers = [host for host in hosts if host.role is Role.SERVER]
        self._program = program
        self._backups = backups
        self._numbers = itertools.count(1)
        # The start of each acknowledged write, and its revision.
        self._writes: list[tuple[float, int]] = []
        # The kubeconfig is read once, since its disk may fail.
        addresses = {str(host): host.address for host in hosts} | {"the virtual IP": virtual_ip}
        self._clients = {
            name: Client(addresses[name], self._servers[0].kubeconfig)
            for name in [*map(str, self._servers), "the virtual IP"]
        }
        # The addresses of the pods, by application and node, as an API server last listed them.
        self._pods: dict[tuple[str, str], str] = {}
        self.uses: list[Use] = []
        for name, client in self._clients.items():
            self._add(f"the API at {name}", self._write, client)
        for name, address in addresses.items():
            self._add(f"the site at {name}", self._visit, address, shop.HTTPS)
            self._add(f"the LoadBalancer at {name}", self._visit, address, shop.BALANCER)
        for host in hosts:
            self._add(f"a Service by name from a pod on {host}", self._ask_by_name, host)
            self._add(f"a volume on {host}", self._write_to_volume, host)
        for host in self._servers:
            self._add(f"a restore of the newest backup of {host}", self._restore, host)
            self.uses[-1].pause = BACKUP_PAUSE_SECONDS
        self._is_closed = threading.Event()
        self._threads = [threading.Thread(target=self._repeat, args=[use], daemon=True) for use in self.uses]
        for thread in self._threads:
            thread.start()

    def close(self) -> None:
        self._is_closed.set()
        for thread in self._threads:
            thread.join()

    def failing(self, for_seconds: float = 0) -> list[Use]:
        return [use for use in self.uses if use.failing_since is not None and use.failed_for() >= for_seconds]

    def has_tried_all(self, since: float) -> bool:
        return all(use.tried_at > since for use in self.uses)

    def _add(self, name: str, attempt: Callable[..., object], *arguments: object) -> None:
        self.uses.append(Use(name, functools.partial(attempt, *arguments)))

    def _repeat(self, use: Use) -> None:
        while not self._is_closed.is_set():
            began = time.monotonic()
            try:
                use.attempt()
                use.failing_since = None
            except Exception as error:
                use.error, use.failing_since = repr(error)[:300], use.failing_since or began
            use.tried_at = began
            self._is_closed.wait(use.pause)

    # The uses

    def _write(self, client: Client) -> None:
        began, name = time.monotonic(), f"observer-{client.address}"
        body = manifest("ConfigMap", name, data={"number": str(next(self._numbers))})
        answer = client.send("PATCH", f"{OBJECTS}/{name}?fieldManager=observer", body, kind="apply-patch+yaml")
        self._writes.append((began, int(json.loads(answer)["metadata"]["resourceVersion"])))

    @staticmethod
    def _visit(address: str, port: int) -> None:
        """Some requests of a half-dead site succeed, and its users call it broken all the same."""
        for _ in range(3):
            connection = shop.Connection(address, port)
            try:
                connection.visit()
            finally:
                connection.close()

    def _ask_by_name(self, host: DayHost) -> None:
        if (lines := self._ask_pod("asker", host)) != ["front 1", "back"]:
            raise Failure(f"the pod says {lines}")

    def _write_to_volume(self, host: DayHost) -> None:
        line = str(next(self._numbers))
        if line not in self._ask_pod("ledger", host, f"?{line}"):
            raise Failure("the line was not written")

    def _restore(self, host: DayHost) -> None:
        limit = time.monotonic() - BACKUP_AGE_SECONDS
        owed = max((revision for began, revision in self._writes if began < limit), default=0)
        command = [self._program, "snapshot", "verify", "-o", "json", f"--dir={host.machine.disk / self._backups}"]
        command += [f"--data-dir={scratch() / 'fresh'}", f"--scratch-dir={scratch()}"]
        outcome = subprocess.run(command, capture_output=True, text=True, timeout=60)
        if outcome.returncode != 0:
            raise Failure(outcome.stderr.strip())
        if (revision := json.loads(outcome.stdout)["revision"]) < owed:
            raise Failure(f"it ends at revision {revision}, and {owed} was written {BACKUP_AGE_SECONDS} s ago")

    def _ask_pod(self, app: str, host: DayHost, query: str = "") -> list[str]:
        """Asks from the pod's own machine, so that neither the API nor another machine is needed."""
        try:
            connection = http.client.HTTPConnection(self._pods[app, host.name], images.PORT)
            with host.machine.new_socket() as connection.sock:
                connection.sock.settimeout(shop.REQUEST_SECONDS)
                connection.sock.connect((connection.host, connection.port))
                connection.request("GET", shop.PATH + query)
                return self._lines(connection.getresponse())
        except (KeyError, *shop.REQUEST_ERRORS):
            self._find_pods()
            raise

    @staticmethod
    def _lines(response: http.client.HTTPResponse) -> list[str]:
        text = response.read().decode(errors="replace")
        if response.status != 200:
            raise Failure(f"{response.status} {text.strip()}")
        return text.splitlines()

    def _find_pods(self) -> None:
        for client in self._clients.values():
            try:
                pods: list[Object] = json.loads(client.send("GET", f"/api/v1/namespaces/{NAMESPACE}/pods"))["items"]
            except APIError:
                continue
            for pod in filter(is_ready, pods):
                self._pods[pod["metadata"]["labels"]["app"], pod["spec"]["nodeName"]] = pod["status"]["podIP"]
            return
