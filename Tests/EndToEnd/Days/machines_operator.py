"""The operator of the machines: the single steps of the manual, and the way back to a healthy cluster after them."""

import copy
import dataclasses
import datetime
import itertools
import re
import shlex
import shutil
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

import logs
import machines_advice
import shop
from api import APIError
from cluster import Build, ready_nodes
from frame import Actions, Day, Violation
from harness import Failure, Site, scratch, wait_until
from machines_clients import Client, Clients, Write
from machines_host import DATA_DIR, DayHost, Role, Standing
from machines_volumes import CLAIM, POD, App, Volume, check_lines, retaining_class

T = TypeVar("T")
# Advice that has to be followed more often on one machine within one action leads in a circle.
MOST_ADVICE = 5


@dataclasses.dataclass
class Moment:
    """What the cluster had at a time when the operator was doing nothing."""

    time: str
    writes: frozenset[Write]
    apps: list[App]
    joins: dict[DayHost, int]
    # The snapshot that was saved right afterwards, if any.
    file: Path | None = None


class Operator(Day):
    site: Site | None = None
    clients: Clients | None = None
    # The first server, the worker, and the other servers.
    names = "a", "w", "b", "c"
    client_pause = 0.4

    def live(self, actions: Actions) -> None:
        super().live(Actions({name: action for name, action in actions.items() if name not in self.options.without}))

    def begin(self) -> None:
        self.found_cluster()
        for host, is_retained in zip(self.random.sample(self.hosts, 4), [True, False] * 2, strict=True):
            self.deploy(App(f"app{next(self.numbers)}", is_retained), host)
        self.check()
        self.save(self.hosts[0])

    def found_cluster(self) -> None:
        self.site = Site()
        self.build = Build(self.options.binary)
        self.older_build = Build(self.options.older_binary or self.options.binary)
        self.virtual_ip = self.site.network.addresses(200)[0]
        # A first machine with one store member starts sooner than one with the default three.
        self.port_flags = ["--store-ports=2379"] if self.chance(0.7) else []
        # Going back needs a version of Kubernetes that the older release serves.
        self.version_flags = ["--emulated-version=1.36"] if self.options.older_binary else []
        self.numbers = itertools.count(1)
        # The machines that are to be in the cluster, in the order in which they joined, and the one that isn't.
        self.hosts: list[DayHost] = []
        self.spare: DayHost | None = None
        self.apps: list[App] = []
        self.volumes: list[Volume] = []
        # The moments since the last restore, and those of all snapshots.
        self.moments: list[Moment] = []
        self.snapshots: list[Moment] = []
        self._advised: list[DayHost] = []
        self._is_attending = False

        first = self.install(self.names[0])
        self.hosts.append(first)
        self.has_rejoin = "rejoin" in first.martlet("--help").output
        first.first_command = ["martlet", "up", f"--virtual-ip={self.virtual_ip}"]
        first.standing = Standing.MEMBER
        self.start(first, first.first_command)
        self.wait_for(first)
        self.clients = Clients(self.virtual_ip, first.kubeconfig, self.began, self.client_pause)
        self.clients.add(first)
        for name, role in zip(self.names[1:], [Role.WORKER, Role.SERVER, Role.SERVER], strict=True):
            self.hosts.append(self.install(name, role))
            self.join(self.hosts[-1])
        self.wait_for(*self.hosts)

    def end(self) -> None:
        self.recall()
        self.check()

    def close(self) -> None:
        if self.clients:
            self.clients.close()
        if self.site:
            self.site.close()
            logs.save(self.folder)
            for machine in self.site.machines:
                self.discard(machine.disk)

    def discard(self, host_disk: Path) -> None:
        shutil.rmtree(host_disk)

    # What the operator knows

    @property
    def servers(self) -> list[DayHost]:
        return [host for host in self.hosts if host.role is Role.SERVER]

    @property
    def workers(self) -> list[DayHost]:
        return [host for host in self.hosts if host.role is Role.WORKER]

    @property
    def absent(self) -> list[DayHost]:
        return [host for host in self.hosts if not host.is_on]

    @property
    def serving(self) -> list[DayHost]:
        return [host for host in self.servers if host.standing is Standing.MEMBER and host.is_ready]

    @property
    def api(self) -> Client:
        if not (serving := self.serving):
            raise APIError("no server is ready")
        return Client(serving[0].address, serving[0].kubeconfig)

    def pick(self, options: list[T], label: str | None = None) -> T:
        """Draws one of the options. With a label, the diary and the final table have the choice."""
        choice = self.random.choice(options)
        if label:
            self.note(f"  {label}: {choice}")
            self.count(f"{label}: {choice}")
        return choice

    def pick_to_stop(self, hosts: list[DayHost]) -> DayHost:
        """Draws a machine, and sees to it that the cluster has a quorum without it."""
        host = self.pick(hosts)
        self.recall(self.servers if host.role is Role.SERVER else [], host)
        self.note(f"  on {host}, a {host.role.value}")
        return host

    # Waiting, and following advice meanwhile

    def until(self, what: str, condition: Callable[[], T | None], share: float = 1) -> T:
        """Waits for this share of --timeout at most, and follows the advice that any machine prints meanwhile."""

        def attempt() -> T | None:
            self._attend()
            return condition()

        try:
            return wait_until(what, attempt, share * self.options.timeout, (Failure,), interval=0.3)
        except Failure as failure:
            waiting = [host for host in self.hosts if host.service and not host.is_ready]
            words = "".join(f"\n  {host} says: {host.service.text.strip()[-500:]}" for host in waiting)
            raise Violation("advice ends in a healthy cluster", f"{failure}{words}") from None

    def wait_for(self, *hosts: DayHost) -> None:
        self.until(f"{list(hosts)} are ready", lambda: all(host.is_ready for host in hosts))

    def wait_until_served(self) -> None:
        began = time.monotonic()
        self.until("the virtual IP takes writes", lambda: self.clients.served_at > began)

    def wait_until_written(self, host: DayHost) -> None:
        """Waits for a write through the kubeconfig of a machine that has a separate cluster."""
        began = time.monotonic()
        self.until(f"the kubeconfig of {host} takes writes", lambda: self.clients.written_at.get(host, 0) > began)

    def _attend(self) -> None:
        if self.clients:
            self.clients.raise_violation()
        if self._is_attending:
            return
        self._is_attending = True
        try:
            for host in [*self.hosts, *([self.spare] if self.spare else [])]:
                if host.service:
                    self._read_service(host)
        finally:
            self._is_attending = False

    def _read_service(self, host: DayHost) -> None:
        status, text = host.service.poll(), host.service.text
        if split := re.search(".*the cluster is split.*", text):
            # The manual allows a split only after a partition, and the days have none.
            raise Violation("one history", f"{host} says: {split[0]}")
        if status is None:
            # A worker that has lost its servers says so while it runs. The advice can be followed once they serve.
            # A server that waits repeats its advice, also after the operator has followed it.
            is_heeded = bool(self.serving) if host.role is Role.WORKER else not (host.was_ready or host.is_rejoining)
            if not is_heeded or host.standing is Standing.SEPARATE:
                return
            lines = text[host.read_up_to:text.rfind("\n") + 1]
            host.read_up_to += len(lines)
            is_advised = any(machines_advice.follow(self, host, line, is_waiting=True) for line in lines.splitlines())
        else:
            message = text[text.rfind("\nmartlet: ") + 1:][-1500:]
            if host.was_ready and host.standing is Standing.MEMBER and not host.may_stop:
                raise Violation("keeps serving", f"{host} has exited with status {status}: {message}")
            host.service = None
            if not (is_advised := machines_advice.follow(self, host, message, is_waiting=False)):
                raise Violation("advice is known", f"{host} has exited with status {status}: {message}")
        if is_advised:
            self._advised.append(host)
            if self._advised.count(host) > MOST_ADVICE:
                raise Violation("advice ends in a healthy cluster", f"the advice on {host} leads in a circle")

    def must(self, host: DayHost, *words: str | Path) -> str:
        """Types a command that has to succeed, and repeats it while the cluster is busy. Returns what it printed."""

        def attempt() -> str:
            if (outcome := host.type(*words)).status != 0:
                time.sleep(1)
                raise Failure(outcome.errors.strip())
            return f"{outcome.output}{outcome.errors}\n"

        return self.until(f"'martlet {shlex.join(map(str, words))}' succeeds on {host}", attempt, share=0.5)

    # Single steps on machines

    def touch(self) -> None:
        """Records that the operator works on a member, so that the cluster may pause until the next check."""
        if self.clients:
            self.clients.untouched_since = None

    def install(self, name: str, role: Role = Role.SERVER) -> DayHost:
        host = DayHost(self.site.add(name), self.build, role, [*self.port_flags, *self.version_flags])
        if self.clients:
            self.clients.add(host)
        return host

    def new_spare(self) -> DayHost:
        self.dismiss_spare()
        self.spare = self.install(f"s{next(self.numbers)}")
        return self.spare

    def dismiss_spare(self) -> None:
        if self.spare:
            self.note(f"  {self.spare} is switched off for good")
            self.spare.power_off()
        self.spare = None

    def start(self, host: DayHost, command: list[str] | None = None) -> None:
        self.note(f"  {host} starts")
        host.start_service(command or ["martlet", "up"])

    def boot(self, host: DayHost, address: str | None = None) -> None:
        host.power_on(address)
        self.start(host)

    def recall(self, hosts: list[DayHost] | None = None, *more: DayHost) -> None:
        """Switches those of these machines on that are off, by default all, and waits for them."""
        for host in self.absent:
            if hosts is None or host in hosts or host in more:
                self.boot(host)
                self.wait_for(host)

    def stop(self, host: DayHost, how: str) -> None:
        if how == "down":
            return self.down(host)
        self.note(f"  {host} stops by {how}")
        self.touch()
        service, host.service = host.service, None
        if how == "power cut":
            host.power_off()
        elif service:
            service.send(signal.SIGTERM)
            self.until(f"{host} has stopped", lambda: service.poll() is not None)

    def down(self, *hosts: DayHost) -> None:
        self.touch()
        commands = []
        for host in hosts:
            self.note(f"  {host} stops by down")
            host.service = None
            commands.append(host.machine.start(["martlet", "down", f"--data-dir={DATA_DIR}"], "typed"))
        self.until(f"'martlet down' ends on {list(hosts)}", lambda: all(each.poll() is not None for each in commands))
        if failed := [command for command in commands if command.poll() != 0]:
            raise Violation("procedures work", f"{failed[0].label} has failed: {failed[0].text}")

    def join(self, host: DayHost) -> None:
        """Starts a join. A server's join is awaited, or its failure, since the manual adds one machine at a time."""
        role = ["--control-plane"] if host.role is Role.SERVER else []

        def join_command() -> list[str] | None:
            servers = [server for server in self.serving if server is not host]
            return servers[0].join_command(*role) if servers else None

        host.first_command = self.until("a server prints a join command", join_command)
        self.note(f"  {host} joins as a {host.role.value}")
        self.rejoin(host, host.first_command, with_flags=True)

    def rejoin(self, host: DayHost, command: list[str], with_flags: bool = False) -> None:
        self.touch()
        host.standing, host.may_stop = Standing.MEMBER, False
        host.joins += 1
        service = host.start_service(command, with_flags)
        if host.role is Role.SERVER and self.serving:
            self.until(f"{host} has joined", lambda: host.was_ready or service.poll() is not None)

    def move_files_and_join(self, host: DayHost) -> None:
        """Brings an old server into a restored cluster in the way of release 0.3."""
        (aside := host.machine.disk / f"moved-{next(self.numbers)}").mkdir()
        for name in "store", "pki", "machine.json":
            (host.data / name).rename(aside / name)
        self.join(host)

    def type_rejoin(self, host: DayHost) -> None:
        server = self.pick([server for server in self.serving if server is not host])
        self.note(f"  {host} rejoins at {server}")
        self.rejoin(host, ["martlet", "rejoin", f"--server=https://{server.address}:6443", f"--data-dir={DATA_DIR}"])

    def leave(self, host: DayHost, command: list[str] | None = None) -> None:
        self.note(f"  {host} leaves")
        if host in self.hosts:
            self.touch()
        host.service = None
        said = self.must(host, *(command or ["martlet", "leave"])[1:])
        host.standing = Standing.OUTSIDE
        if f"martlet remove {host.name}" in said and host in self.hosts:
            self.remove(host, host.name)

    def remove(self, host: DayHost, name: str) -> None:
        self.touch()
        servers = self.until("another server is ready", lambda: [each for each in self.serving if each is not host])
        self.note(f"  {(server := self.pick(servers))} removes {name}")
        if host.standing is Standing.MEMBER:
            host.standing = Standing.REMOVED
        self.must(server, "remove", name, "--yes")

    def replace_empty_cluster(self, host: DayHost) -> None:
        """Takes a machine that has founded a cluster on its wiped disk, or tried to, back into production."""
        host.service = None
        self.must(host, "down", "--purge", "--yes")
        self.join(host)

    def save(self, server: DayHost) -> Moment:
        moment = self._moment()
        moment.file = scratch() / f"backup-{self.seed}-{next(self.numbers)}.tar"
        self.note(f"  {server} saves {moment.file.name}")
        self.must(server, "snapshot", "save", moment.file)
        self.snapshots.append(moment)
        return moment

    # Single steps on applications

    def deploy(self, app: App, host: DayHost | None = None) -> None:
        host = host or self.pick([each for each in self.hosts if each.is_on])
        self.note(f"  {app.namespace} is deployed" + (", with a retained volume" if app.is_retained else ""))
        if app.is_retained and not app.volume:
            # In a class of its own, the claim can't take a volume that the operator has freed.
            app.storage_class = f"retained-{app.namespace}-{len(self.diary)}"
            self.until("the class exists", lambda: self.api.apply(retaining_class(app.storage_class)) or True)

        def apply() -> bool:
            shop.make_namespace(self.api, app.namespace)
            self.api.apply(app.claim(), app.workload(host.name))
            return True

        self.until(f"{app.namespace} is applied", apply)
        if not any(each is app for each in self.apps):
            self.apps.append(app)

    def delete(self, kind: str, name: str, namespace: str | None = None, wait: bool = True) -> None:
        def is_gone() -> bool:
            try:
                self.api.delete(kind, name, namespace)
            except APIError as error:
                if ": 404 " in str(error):
                    return True
                raise
            return not wait

        self.until(f"{kind} {name} is deleted", is_gone)

    def replace_claim(self, app: App) -> None:
        """Machines.md says to delete the claims and pods of volumes that are lost."""
        self.note(f"  {app.namespace} has lost its volume, so its claim and pod are deleted")
        self.delete("StatefulSet", "writer", app.namespace)
        self.delete("Pod", f"{POD}?gracePeriodSeconds=0", app.namespace)
        self.delete("PersistentVolumeClaim", CLAIM, app.namespace)
        app.volume, app.given = None, frozenset()
        self.deploy(app)

    # The checks after each action

    def check(self) -> None:
        self.wait_for(*(host for host in self.hosts if host.is_on))
        self.wait_until_served()
        self.check_writes()
        names = {host.name for host in self.hosts}
        for node in self.until("the nodes are listed", lambda: self.api.items("Node")):
            if (name := node["metadata"]["name"]) not in names:
                self.note(f"  the node {name} won't return, and is deleted")
                self.delete("Node", name)
        live = [app for app in self.apps if not app.is_deleted]
        for app in live:
            if app.volume and not app.volume.is_usable:
                self.replace_claim(app)
        for volume in self.volumes:
            if not volume.is_wiped:
                check_lines(volume, volume.lines_on_disk(), f"the disk of {volume.host}")
        for app in live:
            if not app.volume or app.volume.host.is_on:
                self.until(f"the pod of {app.namespace} writes", lambda app=app: self._check_ledger(app))
        if not self.absent:
            self.until("the cluster is healthy", self._is_healthy)
        for host in self.hosts:
            host.may_stop = False
        self._advised.clear()
        self.clients.untouched_since = self.clients.untouched_since or time.monotonic()
        self.moments.append(self._moment())

    def check_writes(self) -> None:
        for server in self.serving:
            self.until(f"{server} lists the writes", lambda server=server: self.clients.check(server) or True)

    def _check_ledger(self, app: App) -> bool:
        """Returns whether the pod has written since the last check."""
        lines = app.read(self.api)
        if not app.volume:
            name = self.api.get("PersistentVolumeClaim", CLAIM, app.namespace)["spec"]["volumeName"]
            node = self.api.get("Pod", POD, app.namespace)["spec"]["nodeName"]
            (host,) = (each for each in self.hosts if each.name == node)
            app.volume = Volume(name, host, node, host.wipes)
            self.volumes.append(app.volume)
            self.note(f"  {app.namespace} has {name} on {host}")
        check_lines(app.volume, lines, f"the pod of {app.namespace}")
        has_grown = len(lines) > len(app.volume.lines)
        app.volume.lines = lines
        return has_grown

    def _is_healthy(self) -> bool:
        if not (serving := self.serving):
            return False
        if (outcome := serving[-1].type("status")).status != 0:
            time.sleep(1)
            raise Failure(outcome.output + outcome.errors)
        if (addresses := ready_nodes(self.api)) != {host.name: host.address for host in self.hosts}:
            raise Failure(f"the ready nodes are {addresses}")
        if len(holders := [host for host in self.hosts if host.has_address(self.virtual_ip)]) != 1:
            raise Failure(f"{holders} have the virtual IP")
        return True

    def _moment(self) -> Moment:
        writes = self.clients.acknowledged()
        now = datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        return Moment(now, writes, [copy.copy(app) for app in self.apps], {host: host.joins for host in self.hosts})
