"""What an operator types on the machines."""

import json
import os
import shlex
import shutil
import signal
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Mapping, Sequence

import images
from api import API, APIError, is_ready
from harness import Failure, Machine, Outcome, Process, Site, scratch, wait_until

CLUSTER_READY = "The cluster is ready"
NODE_READY = "The node is ready"
HEALTHY = "Nothing is failing"


def kubectl_path() -> str | None:
    return shutil.which("kubectl", path=images.REPOSITORY / ".cache/peers") or shutil.which("kubectl")


class Build:
    """A binary or a Debian package of Martlet."""

    def __init__(self, path: Path) -> None:
        # A copy, which the next build doesn't change, and which all machines share in the page cache.
        self._file = Path(shutil.copy(path, tempfile.mkdtemp(dir=scratch())))

    def install(self, machine: Machine) -> None:
        """Replaces the program's file. What runs goes on with the old one."""
        if self._file.suffix == ".deb":
            machine.run(["dpkg", "--install", self._file])
        else:
            os.link(self._file, machine.programs / "martlet.new")
            os.rename(machine.programs / "martlet.new", machine.programs / "martlet")


@dataclass(frozen=True)
class Timeouts:
    """How long a cluster takes to give a machine up, in seconds."""

    grace_period: int
    monitor_period: int
    leader_lease: int
    # What sets them, as values of --extra-config.
    settings: tuple[str, ...] = ()

    @property
    def flags(self) -> list[str]:
        return [word for setting in self.settings for word in ("--extra-config", setting)]


DEFAULT_TIMEOUTS = Timeouts(grace_period=50, monitor_period=5, leader_lease=15)
SHORT_TIMEOUTS = Timeouts(
    grace_period=10, monitor_period=1, leader_lease=8,
    settings=(
        "node.node-lease-duration-seconds=4",
        "controllers.node-monitor-grace-period=10s",
        "controllers.node-monitor-period=1s",
        *(
            f"{part}.leader-elect-{setting}" for part in ("controllers", "scheduler")
            for setting in ("lease-duration=8s", "renew-deadline=6s", "retry-period=500ms")
        ),
    ),
)


class Host:
    """A machine with Martlet installed."""

    def __init__(self, machine: Machine, build: Build, flags: Sequence[str] = ()) -> None:
        self.machine = machine
        self.name = machine.name
        self.data = machine.disk / "data"
        self.kubeconfig = self.data / "kubeconfig"
        # For every start, as a unit file would hold them.
        self.flags = list(flags)
        # `martlet up`, or the join command, as it was last started.
        self.service: Process | None = None
        # The printed command by which it became a worker.
        self.joined_by: list[str] = []
        build.install(machine)

    def __repr__(self) -> str:
        return self.name

    @property
    def address(self) -> str:
        return self.machine.address

    @property
    def api(self) -> API:
        return API(self.address, self.kubeconfig)

    def martlet(self, *arguments: str | Path, check: bool = True) -> Outcome:
        return self.machine.run(["martlet", *arguments], check=check)

    def kubectl(self, *arguments: str, check: bool = True) -> Outcome:
        return self.machine.run([kubectl_path(), "--kubeconfig", self.kubeconfig, *arguments], check=check)

    def launch(self, command: Sequence[str | Path], environment: Mapping[str, str] | None = None) -> Process:
        self.service = self.machine.start([*command, "--data-dir", self.data, *self.flags], "up", environment)
        return self.service

    def up(self, *flags: str | Path) -> None:
        self.launch(["martlet", "up", *flags]).wait_for_text(CLUSTER_READY)

    def stop(self, number: signal.Signals) -> int:
        assert self.service
        self.service.send(number)
        return self.service.wait()

    def import_image(self, layout: Path) -> None:
        self.martlet("image", "import", layout, "--data-dir", self.data)

    def join_command(self, *flags: str) -> list[str]:
        printed = self.martlet("token", "create", *flags, "--print-join-command", "--kubeconfig", self.kubeconfig)
        return shlex.split(printed.output)

    def part(self, name: str) -> set[int]:
        """The pids of `martlet NAME`."""
        processes = self.machine.processes().items()
        return {pid for pid, words in processes if Path(words[0]).name == "martlet" and words[1:2] == [name]}

    def containers(self) -> set[tuple[str, int]]:
        """Service and pid of the application's containers, by the kernel's word and not by Martlet's."""
        return {(words[2], pid) for pid, words in self.machine.processes().items() if words[:2] == images.ENTRY_POINT}

    def wait_for_verdict(self, text: str, seconds: float = 120) -> None:
        def says() -> bool:
            if text not in (said := self.martlet("status", "--data-dir", self.data, check=False).output):
                raise Failure(said)
            return True

        wait_until(f"the verdict on {self} has '{text}'", says, seconds, (Failure,))

    def store_members(self) -> list[dict[str, Any]]:
        answer = self.martlet("ctl", "--endpoints", "http://127.0.0.1:2379", "member", "list", "-w", "json")
        return sorted(json.loads(answer.output)["members"], key=lambda member: member["ID"])


class MachineCluster:
    """The machines of one cluster. All run as the systemd unit does, with --keep-pods."""

    def __init__(self, site: Site, build: Build, timeouts: Timeouts = DEFAULT_TIMEOUTS) -> None:
        self.site = site
        self.build = build
        self.timeouts = timeouts
        self.control_plane: list[Host] = []
        self.workers: list[Host] = []

    @property
    def hosts(self) -> list[Host]:
        return self.control_plane + self.workers

    @property
    def api(self) -> API:
        return next(host for host in self.control_plane if host.machine.is_on).api

    def install(self, name: str, default_route: bool = True, address: str | None = None) -> Host:
        """A fresh machine that belongs to no cluster yet."""
        return Host(self.site.add(name, default_route, address), self.build, ["--keep-pods", *self.timeouts.flags])

    def found(self, host: Host) -> Host:
        host.up(*self.preloads())
        self.control_plane.append(host)
        return host

    def join(self, host: Host) -> Host:
        command = self.control_plane[0].join_command("--control-plane")
        host.launch([*command, *self.preloads()]).wait_for_text(CLUSTER_READY)
        self.control_plane.append(host)
        return host

    def join_worker(self, host: Host) -> Host:
        host.flags = []
        host.joined_by = self.control_plane[0].join_command()
        host.launch(host.joined_by).wait_for_text(NODE_READY)
        for layout in images.first_versions():
            host.import_image(layout)
        self.workers.append(host)
        return host

    def wait_until_whole(self) -> None:
        """Waits until every API server answers, and says that all nodes are ready at their machines' addresses."""
        expected = {host.name: host.address for host in self.hosts}

        def is_whole() -> bool:
            for host in self.control_plane:
                if (found := ready_nodes(host.api)) != expected:
                    raise Failure(f"{host} knows of {found}")
            return True

        wait_until(f"the ready nodes are {expected}", is_whole, tolerate=(Failure,))

    def wait_for_verdict(self, text: str, without: Host | None = None) -> None:
        """Waits until `martlet status` says this on every control-plane machine that is on."""
        for host in self.control_plane:
            if host.machine.is_on and host is not without:
                host.wait_for_verdict(text)

    def wait_until_lost(self, lost: Host, seconds: float) -> None:
        api = next(host for host in self.control_plane if host is not lost).api
        wait_until(f"{lost} isn't ready", lambda: not is_ready(api.get("Node", lost.name)), seconds, (APIError,))

    @staticmethod
    def preloads() -> list[str | Path]:
        return [word for layout in images.first_versions() for word in ("--preload-image", str(layout))]


def ready_nodes(api: API) -> dict[str, str]:
    """Their primary addresses by their names."""
    return {
        node["metadata"]["name"]: address["address"]
        for node in api.items("Node") if is_ready(node)
        for address in reversed(node["status"]["addresses"]) if address["type"] == "InternalIP"
    }
