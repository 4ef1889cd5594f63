"""One machine of the operator's: its disk, its service, and what the operator knows of it."""

import enum
import os
import shutil
from pathlib import Path

import images
from cluster import CLUSTER_READY, NODE_READY, Build, Host
from harness import Machine, Outcome, Process

# Every machine mounts its disk here, so that a clone has its original's paths.
MOUNT = Path("/var/lib/disk")
DATA_DIR = MOUNT / "data"
# These settings shorten the wait for a new leader after a power cut.
SHORT_LEASES = [
    f"--extra-config={part}.leader-elect-{setting}" for part in ("controllers", "scheduler")
    for setting in ("lease-duration=8s", "renew-deadline=6s", "retry-period=1s")
]


class Role(enum.Enum):
    SERVER = "server"
    WORKER = "worker"


class Standing(enum.Enum):
    """What a machine's data directory is to the cluster."""

    MEMBER = "member"
    # It is empty, or `martlet leave` has run.
    OUTSIDE = "outside"
    # `martlet remove` has named it.
    REMOVED = "removed"
    # A restore has replaced its cluster.
    REPLACED = "replaced"
    COPY = "copy"
    # It has a cluster of its own: a rehearsal, or one that it founded on an empty disk.
    SEPARATE = "separate"


class DayHost(Host):
    def __init__(self, machine: Machine, build: Build, role: Role, server_flags: list[str]) -> None:
        super().__init__(machine, build)
        self.role = role
        self.standing = Standing.OUTSIDE
        self.server_flags = server_flags
        # The command of the last founding or join, which a unit file would still hold after a wipe.
        self.first_command: list[str] = []
        # The number of wipes, and that of joins. Each identifies what the machine had at an earlier moment.
        self.wipes = 0
        self.joins = 0
        # The length of the service's output that the operator has acted on.
        self.read_up_to = 0
        self.is_rejoining = False
        # Whether the operator's action has given the running service a reason to exit.
        self.may_stop = False
        self._mount()

    def __repr__(self) -> str:
        """The node's name, and the folder of the machine's logs if that has another."""
        folder = self.machine.disk.name
        return self.name if folder.endswith(f"-{self.name}") else f"{self.name}({folder})"

    @property
    def is_on(self) -> bool:
        return self.machine.is_on

    @property
    def is_running(self) -> bool:
        return self.service is not None and self.service.poll() is None

    @property
    def was_ready(self) -> bool:
        return self.service is not None and any(text in self.service.text for text in (CLUSTER_READY, NODE_READY))

    @property
    def is_ready(self) -> bool:
        return self.is_running and self.was_ready

    @property
    def usual_flags(self) -> list[str]:
        """The flags of every start."""
        own = [*SHORT_LEASES, *self.server_flags] if self.role is Role.SERVER else []
        return [f"--data-dir={DATA_DIR}", "--keep-pods", f"--preload-image={images.layout('back')}", *own, *self.flags]

    def type(self, *words: str | Path) -> Outcome:
        """Runs `martlet` on the data directory, and keeps what it printed in the machine's logs."""
        has_directory = any(str(word).startswith("--data-dir") for word in words)
        outcome = self.martlet(*words, *([] if has_directory else [f"--data-dir={DATA_DIR}"]), check=False)
        with (self.machine.disk / "typed.log").open("a") as log:
            print("$ martlet", *words, f"\n{outcome.output}{outcome.errors}[status {outcome.status}]", file=log)
        return outcome

    def start_service(self, command: list[str], with_flags: bool = True) -> Process:
        self.read_up_to, self.is_rejoining = 0, command[1] == "rejoin"
        self.service = self.machine.start([*command, *(self.usual_flags if with_flags else [])], "up")
        return self.service

    def power_off(self) -> None:
        self.machine.lose_power()
        self.service = None

    def power_on(self, address: str | None = None) -> None:
        self.machine.power_on(address)
        self._mount()

    def _mount(self) -> None:
        script = 'mkdir -p "$1"; mount --rbind --make-rprivate "$0" "$1"; mount --make-rshared "$1"'
        self.machine.run(["sh", "-ec", script, self.machine.disk, MOUNT])

    def wipe(self) -> None:
        """Erases all but the program and the logs. The machine must be off."""
        for log in self.data.glob("logs/*.log"):
            log.rename(self.machine.disk / f"before-wipe-{self.wipes + 1}-{log.name}")
        for folder in self.data, self.machine.disk / "changes", self.machine.disk / "overlay":
            shutil.rmtree(folder, ignore_errors=True)
        self.wipes += 1
        self.standing = Standing.OUTSIDE

    def has_address(self, address: str) -> bool:
        try:
            with self.machine.new_socket() as probe:
                probe.bind((address, 0))
        except OSError:
            return False
        return True

    def files_named(self, name: str) -> list[Path]:
        return [Path(folder, name) for folder, _, files in os.walk(self.data) if name in files]
