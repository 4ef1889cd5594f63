"""A company's day with a cluster of three machines: each method is a step, and a row of the table."""

import contextlib
import shutil
import signal
import time
from pathlib import Path
from typing import Callable, Iterator

import images
import shop
from api import manifest
from cluster import DEFAULT_TIMEOUTS, HEALTHY, SHORT_TIMEOUTS, Build, Host, MachineCluster
from harness import Failure, Site, wait_until
from load import HeldConnection, Load
from report import HEADING, Step

# All that `martlet up` keeps running on a machine.
PARTS = ("store", "apiserver", "scheduler", "controllers", "node", "proxy", "dns", "ingress")
# A part asks the next API server when its own has hung for so long.
API_FAILOVER_SECONDS = 10
# For how long requests to the other machines may fail after one is lost.
LOSS_SECONDS = 3
INGRESS_RESTART_SECONDS = 2


class Day:
    def __init__(self, site: Site, build: Build, newer: Build, is_short: bool) -> None:
        self.cluster = MachineCluster(site, build, SHORT_TIMEOUTS if is_short else DEFAULT_TIMEOUTS)
        self.newer = newer
        self.is_short = is_short
        # The short form shares its machine with other tests, and only shows that nobody waits for the grace period.
        self.allowance = self.cluster.timeouts.grace_period - 1 if is_short else LOSS_SECONDS
        self.shop = shop.Shop()
        self.load = Load(requests_per_second=5)
        self.steps: list[Step] = []

    @property
    def margin(self) -> int:
        """How long after the grace period the control plane may take to give a machine up.

        It may have led the controllers: their lease must run out, and the next leader counts the grace period anew.
        That one looks once a monitor period, and may have to turn to another API server.
        """
        timeouts = self.cluster.timeouts
        return timeouts.leader_lease + timeouts.monitor_period + API_FAILOVER_SECONDS

    def run(self) -> None:
        print(
            f"Marks: no failed request and no restarted container in a planned step. After a loss requests may fail\n"
            f"for {self.allowance} s.\n"
        )
        print(HEADING)
        a, b, c = self.install()
        self.deploy()
        self.roll()
        self.upgrade("upgrade of every machine", self.newer)
        if self.is_short:
            self.lose_power(a)
            self.power_on(a)
            return
        self.kill_up()
        for part in ("node", "proxy", "dns", "apiserver", "store"):
            self.kill(part)
        self.kill_ingress()
        for host in (a, b, c):
            self.lose_power(host)
            self.power_on(host, new_address=host is b)
        self.cut_off(a)
        self.reconnect(a)
        self.drain()
        self.restore(self.back_up())

    # The frame of a step

    @contextlib.contextmanager
    def step(self, name: str, allowance: float | None = None) -> Iterator[Step]:
        """Steps follow each other without a gap, so every request counts in one."""
        step = Step(name, self.steps[-1].ended if self.steps else time.monotonic(), allowance)
        self.steps.append(step)
        try:
            yield step
        except Failure as failure:
            step.faults.append(str(failure))
            raise
        finally:
            step.ended = time.monotonic()
            step.tally = self.load.tally(step.began, step.ended)
            print(*step.lines(), sep="\n")

    @contextlib.contextmanager
    def planned(self, name: str, may_restart: Callable[[Host, str], bool] | None = None) -> Iterator[None]:
        """A step that customers must not notice. `may_restart` says which service may, on which machine."""
        hosts = self.cluster.hosts
        with self.step(name) as step:
            before = {host: host.containers() for host in hosts if host.machine.is_on}
            held = [] if may_restart else [HeldConnection(host.address) for host in hosts]
            yield
            self.check()
            for host, containers in before.items():
                for service, _ in containers - host.containers():
                    if not (may_restart and may_restart(host, service)):
                        step.faults.append(f"a container of {service} on {host} has ended")
            for connection in held:
                try:
                    connection.check_and_close()
                except Failure as failure:
                    step.faults.append(str(failure))

    def check(self) -> None:
        """The cluster and the application are whole, the data is there, the policies hold, and the verdict is healthy."""
        hosts = self.cluster.hosts
        host = hosts[len(self.steps) % len(self.cluster.control_plane)]
        self.cluster.wait_until_whole()
        self.shop.wait_until_complete(host.api)
        self.shop.wait_for_addresses(host.api, hosts)
        self.shop.record(host, f"step-{len(self.steps)}")
        if not self.is_short or len(self.shop.entries) == 1:
            self.shop.check_policies(host)
        self.check_verdict(HEALTHY)
        self.load.wait_for_answers(2)

    def check_verdict(self, text: str, without: Host | None = None) -> None:
        self.cluster.wait_for_verdict(text, without)

    def serve(self, *hosts: Host) -> None:
        for host in hosts:
            self.shop.wait_until_served(host)
        for host in hosts:
            self.load.add(host.address)

    # Planned steps

    def install(self) -> list[Host]:
        with self.step("install, start a"):
            self.cluster.found(self.cluster.install("a"))
        with self.step("install, join b and c"):
            self.cluster.join(self.cluster.install("b"))
            self.cluster.join(self.cluster.install("c", default_route=False))
            self.cluster.wait_until_whole()
        return self.cluster.hosts

    def deploy(self) -> None:
        with self.step("deploy"):
            self.shop.deploy(self.cluster.api)
            self.shop.wait_until_complete(self.cluster.api)
            for host in self.cluster.hosts:
                if not {"front", "back"} <= {service for service, _ in host.containers()}:
                    raise Failure(f"the pods aren't spread: {host} runs {host.containers()}")
            self.serve(*self.cluster.hosts)
            self.check()

    def roll(self) -> None:
        with self.planned("rolling update", may_restart=lambda _, service: service == "front"):
            for host in self.cluster.hosts:
                host.import_image(images.layout("front", self.shop.version + 1))
            self.shop.update(self.cluster.api, surge=shop.REPLICAS if self.is_short else 1)
            self.shop.wait_until_complete(self.cluster.api)
            for host in self.cluster.hosts:
                self.shop.wait_until_served(host)

    def upgrade(self, name: str, build: Build) -> None:
        with self.planned(name):
            for host in self.cluster.hosts:
                old = {part: host.part(part) for part in PARTS}
                build.install(host.machine)
                host.martlet("check-restart", "--pid", *map(str, host.part("up")))
                if (status := host.stop(signal.SIGTERM)) != 0:
                    raise Failure(f"`martlet up` on {host} ended with {status}")
                host.up()
                for part in PARTS:
                    self._wait_until_replaced(host, part, old[part])
            self.cluster.build = build

    def kill_up(self) -> None:
        with self.planned("kill -9 of up, on each"):
            for host in self.cluster.hosts:
                host.stop(signal.SIGKILL)
                self.load.wait_for_answers(10)
                host.up()

    def kill(self, part: str) -> None:
        with self.planned(f"kill -9 of {part}, on each"):
            for host in self.cluster.hosts:
                old = wait_until(f"{host} runs {part}", lambda: host.part(part))
                for pid in old:
                    host.machine.kill(pid)
                self._wait_until_replaced(host, part, old)
                self.cluster.wait_until_whole()
                self.load.wait_for_answers(10)

    def kill_ingress(self) -> None:
        """The one part that connections pass through: those end with it, and new ones wait until it is back."""
        host = self.cluster.hosts[0]
        with self.step(f"kill -9 of ingress on {host}", INGRESS_RESTART_SECONDS):
            old = host.part("ingress")
            for pid in old:
                host.machine.kill(pid)
            self._wait_until_replaced(host, "ingress", old)
            self.load.wait_for_answers(10)

    def drain(self) -> None:
        # The ledger can't leave its volume's machine.
        host = next(host for host in self.cluster.hosts if "ledger" not in dict(host.containers()))
        with self.planned(f"drain of {host}", may_restart=lambda where, _: where is host):
            host.kubectl("drain", host.name, "--ignore-daemonsets")
            if host.containers():
                raise Failure(f"{host} still runs {host.containers()}")
            self.shop.wait_until_complete(host.api)
            host.kubectl("uncordon", host.name)

    @staticmethod
    def _wait_until_replaced(host: Host, part: str, old: set[int]) -> None:
        wait_until(f"only a new {part} runs on {host}", lambda: (now := host.part(part)) and not now & old)

    # Losses

    def lose_power(self, host: Host) -> None:
        self._lose(f"{host} loses power", host, host.machine.lose_power)

    def cut_off(self, host: Host) -> None:
        self._lose(f"{host} is cut off", host, host.machine.cut_off)

    def _lose(self, name: str, host: Host, fault: Callable[[], None]) -> None:
        others = [other for other in self.cluster.hosts if other is not host]
        with self.step(name, self.allowance) as step:
            before = [other.containers() for other in others]
            self.load.remove(host.address)
            fault()
            self.cluster.wait_until_lost(host, self.cluster.timeouts.grace_period + self.margin + 30)
            for text in "1 node is not ready", "1 store member does not answer":
                self.check_verdict(text, without=host)
            self.load.wait_for_answers(8)
            if before != [other.containers() for other in others]:
                step.faults.append("containers of the other machines have changed")

    def power_on(self, host: Host, new_address: bool = False) -> None:
        name = f"{host} returns" + (" with a new address" if new_address else "")
        with self.planned(name, may_restart=lambda where, _: where is host):
            other = next(other for other in self.cluster.hosts if other is not host)
            before = self.shop.addresses(other.api)
            host.machine.power_on(self.cluster.site.new_address() if new_address else None)
            host.up()
            self.serve(host)
            self.shop.wait_until_complete(other.api)
            # An address that passes to another pod brings it the first one's traffic and policies for a moment.
            if (after := self.shop.addresses(other.api)) != before:
                raise Failure(f"the pods' addresses were {before}, and are {after}")

    def reconnect(self, host: Host) -> None:
        with self.planned(f"{host} is connected again", may_restart=lambda *_: False):
            host.machine.reconnect()
            self.cluster.wait_until_whole()
            self.serve(host)

    # Backup

    def back_up(self) -> Path:
        host = self.cluster.hosts[1]
        with self.planned("backup"):
            host.api.apply(manifest("ConfigMap", "before-backup", shop.NAMESPACE))
            said = host.martlet("snapshot", "save", "--data-dir", host.data).output
            snapshot = Path(next(word for word in said.split() if word.startswith("/")))
            if snapshot.name not in host.martlet("snapshot", "list", "--data-dir", host.data).output:
                raise Failure(f"`martlet snapshot list` doesn't show {snapshot}")
            host.api.apply(manifest("ConfigMap", "after-backup", shop.NAMESPACE))
        return snapshot

    def restore(self, snapshot: Path) -> None:
        """All machines are gone for good. Nobody is served until the new ones are there."""
        with self.step("restore on three fresh machines"):
            self.load.remove()
            lost = self.cluster.hosts
            for host in lost:
                host.machine.lose_power()
            self.cluster = MachineCluster(self.cluster.site, self.cluster.build, self.cluster.timeouts)
            first = self.cluster.install("d")
            first.martlet("snapshot", "restore", shutil.copy(snapshot, first.machine.disk), "--data-dir", first.data)
            self.cluster.found(first)
            for name in ("e", "f"):
                self.cluster.join(self.cluster.install(name))
            for host in self.cluster.hosts:
                host.import_image(images.layout("front", self.shop.version))
            maps = {one["metadata"]["name"] for one in first.api.items("ConfigMap", shop.NAMESPACE)}
            if "before-backup" not in maps or "after-backup" in maps:
                raise Failure(f"the cluster isn't as it was at the backup: it has {maps}")
            # A snapshot has no volume's data. The ledger begins anew, with another claim.
            first.api.delete("PersistentVolumeClaim", "data-ledger-0", shop.NAMESPACE)
            self.shop.entries = []
            for host in lost:
                first.martlet("remove", host.name, "--kubeconfig", first.kubeconfig)
            self.shop.wait_until_complete(first.api)
            self.serve(*self.cluster.hosts)
            self.check()
            self.load.wait_for_answers(25)
