"""A machine of the store's days: a loopback address, a data directory, the member's unit, and a writing client."""

import base64
import dataclasses
import http.client
import itertools
import re
import subprocess
import threading
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Optional

from testkit.processes import start_process, stop_processes
from testkit.store import call_gateway, member_flags

# The package's unit has Restart=on-failure. It waits 2 s, which would only make a day longer.
RESTART_SECONDS = 1
WRITE_INTERVAL_SECONDS = 0.05
# A new member serves a heartbeat before it counts towards the quorum, and no command shows that moment.
WRITES_OF_A_NEW_MEMBER = 6
KEY_PATTERN = r"w-\d{6}"
REQUEST_ERRORS = (OSError, http.client.HTTPException)
_key_numbers = itertools.count(1)


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


@dataclasses.dataclass
class Write:
    key: str
    machine: str
    sent: float
    # The revision is None unless the write was acknowledged.
    revision: Optional[int] = None


Writes = dict[str, Write]


@dataclasses.dataclass(frozen=True)
class Exit:
    status: int
    message: str


class Machine:
    def __init__(self, name: str, address: str, folder: Path, binary: Path, flags: list[str]):
        self.name = self.member_name = name
        self.address = address
        self.data = folder / name
        self.log = folder / f"{name}.log"
        self.binary = binary
        self.flags = list(flags)
        # The bootstrap flags stay as they were at the member's first start, as in a unit or in kubeadm's manifest.
        self.initial_cluster = ""
        self.is_joining = False
        # The data directory is known to have these writes.
        self.holds: Writes = {}
        # The addresses of the cluster's members when this one last served.
        self.peers: set[str] = set()
        # A sound member has served at a check, and the operator has since touched neither its data nor its membership.
        self.is_sound = False
        self.has_run_since_check = False
        # A member that was only announced, or left out of a restore or a founding, has no vote until it has served.
        self.has_vote = True
        # The exits since the machine was switched on, without the one that the operator caused.
        self.exits: list[Exit] = []
        self.switched_on = 0.0
        # The time at which the last acknowledged write was sent.
        self.served = 0.0
        self._writes_since_switched_on = 0
        self.process: Optional[subprocess.Popen[bytes]] = None
        self._log_offset = 0
        self._threads: list[threading.Thread] = []
        self._stopping = threading.Event()
        self._starting = threading.Lock()

    def __repr__(self) -> str:
        return self.name

    @property
    def endpoint(self) -> str:
        return f"{self.address}:2379"

    @property
    def peer_url(self) -> str:
        return f"http://{self.address}:2380"

    @property
    def is_on(self) -> bool:
        return bool(self._threads)

    def switch_on(self, record: Callable[[Write], None], *extra_flags: str) -> None:
        """Starts the unit and the client, which passes each write to `record` before it sends it."""
        assert not self.is_on, self
        client_url = f"http://{self.endpoint}"
        flags = member_flags(self.member_name, self.data, client_url, self.peer_url, self.initial_cluster)
        flags += ["--initial-cluster-state=existing"] * self.is_joining + [*self.flags, *extra_flags]
        command = [str(self.binary), "store", *flags]
        self.exits, self.switched_on, self._writes_since_switched_on = [], time.monotonic(), 0
        self._stopping.clear()
        self._launch(command)
        self._threads = [threading.Thread(target=self._supervise, args=[command]),
                         threading.Thread(target=self._write, args=[record])]
        for thread in self._threads:
            thread.start()

    def switch_off(self, how: int) -> None:
        self.has_run_since_check = False
        if not self.is_on:
            return
        with self._starting:
            self._stopping.set()
        stop_processes(self.process, seconds=30, how=how)
        while self._threads:
            self._threads.pop().join()

    def has_served(self, since: float) -> bool:
        is_new = self.is_joining and not self.is_sound
        return self.served > since and (not is_new or self._writes_since_switched_on >= WRITES_OF_A_NEW_MEMBER)

    def output(self) -> str:
        """Returns what the member has printed since its last start."""
        return self.log.read_bytes()[self._log_offset:].decode(errors="replace")

    def last_messages(self) -> str:
        """Returns the newest warnings and errors, each on one line, the newest first."""
        messages = re.split(r"(?m)^(?=\d{4}-\d\d-\d\dT|martlet\S*: )", self.output())
        notable = [text for text in messages if text and not re.match(r"\S+ +(info|notice|debug) ", text)]
        return "\n".join(" ".join(text.split()) for text in reversed((notable or messages)[-6:]))

    def read(self) -> tuple[int, dict[str, int]]:
        """Returns the store's revision and each key's, by a linearizable read."""
        request = {"key": encoded("w-"), "range_end": encoded("w."), "keys_only": True}
        response = call_gateway(self.endpoint, "kv/range", request, 5)
        keys = {base64.b64decode(item["key"]).decode(): int(item["mod_revision"]) for item in response.get("kvs", [])}
        return int(response["header"]["revision"]), keys

    def page(self, path: str) -> str:
        """Returns a page of the client port, or nothing if the member doesn't answer with success."""
        try:
            with urllib.request.urlopen(f"http://{self.endpoint}{path}", timeout=5) as response:
                return response.read().decode()
        except REQUEST_ERRORS:
            return ""

    def raises(self, metric_pattern: str) -> bool:
        """Returns whether a metric whose name matches is above zero."""
        values = re.findall(rf"(?m)^(?:{metric_pattern})(?:{{.*}})? (\S+)$", self.page("/metrics"))
        return any(float(value) > 0 for value in values)

    def _launch(self, command: list[str]) -> None:
        with self.log.open("a") as log:
            print("$", *command, file=log)
            self._log_offset = log.tell()
        self.process = start_process(command, self.log, append=True)

    def _supervise(self, command: list[str]) -> None:
        while True:
            status = self.process.wait()
            if self._stopping.is_set():
                return
            self.exits.append(Exit(status, self.last_messages()))
            if status == 0:
                return
            self._stopping.wait(RESTART_SECONDS)
            with self._starting:
                if self._stopping.is_set():
                    return
                self._launch(command)

    def _write(self, record: Callable[[Write], None]) -> None:
        while not self._stopping.wait(WRITE_INTERVAL_SECONDS):
            write = Write(f"w-{next(_key_numbers):06}", self.name, time.monotonic())
            record(write)
            try:
                response = call_gateway(self.endpoint, "kv/put", {"key": encoded(write.key), "value": encoded("v")}, 2)
            except REQUEST_ERRORS:
                continue
            write.revision = int(response["header"]["revision"])
            self.served = write.sent
            self._writes_since_switched_on += 1
