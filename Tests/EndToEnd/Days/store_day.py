"""A day of the store: its first cluster, and the checks after each action."""

import functools
import re
import signal
import time
from typing import Optional

from frame import Violation
from store_advice import Advice, find_advice
from store_machine import REQUEST_ERRORS, Machine, Writes
from store_model import Cluster
from store_operator import Operator, member_list

FAST = ["--heartbeat-interval=40", "--election-timeout=400", "--torn-write-timeout=2s", "--cores=1"]
# A member that runs without serving gets this long, before the operator looks for advice in its log.
READ_LOG_AFTER_SECONDS = 3
# Advice that has been followed this often in a row leads in a circle.
MOST_ADVICE = 6
# The manual promises that a change is archived within 5 s, and an alert after three minutes without progress.
ARCHIVE_SECONDS = 5
ARCHIVE_ALERT_SECONDS = 200


class StoreDay(Operator):
    @property
    def production(self) -> Cluster:
        return self.clusters[0]

    def begin(self) -> None:
        self.archive = self.folder / "backups" if self.chance(0.4) else None
        self.flags = [*FAST, *["--snapshot-count=50"] * self.chance(0.4), *["--auto-repair=false"] * self.chance(0.25)]
        if self.archive:
            self.flags += ["--etcd-archive", f"--etcd-snapshot-dir={self.archive}"]
        self.note(f"flags: {' '.join(self.flags[len(FAST):])}")
        shape = self.choose("one member", *["three founders", "grown to three"] * 2)
        founders = [self.new_machine() for _ in range(3 if shape == "three founders" else 1)]
        self.clusters.append(cluster := Cluster("production", founders))
        for founder in founders:
            founder.initial_cluster = member_list(founders)
        self.boot(cluster, founders, may_leave_one=True)
        while shape == "grown to three" and len(cluster.members) < 3:
            self.grow(cluster)
        self.save(cluster)

    def check(self) -> None:
        for cluster in self.clusters:
            self.settle(cluster)
        if self.archive and self.chance(0.4):
            self.check_archive(time.monotonic() - ARCHIVE_SECONDS)

    def end(self) -> None:
        if self.archive:
            self.check_archive(time.monotonic())
        for cluster in self.clusters:
            self.correct_peer_url(cluster)
            for member in cluster.absent:
                self.start(cluster, member)
            self.settle(cluster)
            self.etcdctl(cluster, "endpoint", "health", "--cluster")
            if (listed := set(self.listed(cluster))) != {member.peer_url for member in cluster.members}:
                raise Violation("the member list is wrong", f"{cluster} has {cluster.members}, but lists {listed}")

    def boot(self, cluster: Cluster, machines: list[Machine], may_leave_one: bool = False) -> None:
        """Starts machines in any order, together or one by one. The last may stay off, if a majority runs."""
        order, is_slow = self.shuffled(machines), self.chance(0.6)
        if may_leave_one and self.chance(0.35) and cluster.is_majority(len(cluster.running) + len(order) - 1):
            self.note(f"   {order.pop()} stays off")
        for machine in order:
            self.start(cluster, machine)
            if is_slow and cluster.is_majority(len(cluster.running)) and not self.entries:
                self.settle(cluster)
            elif is_slow:
                self.linger(machine, 0.8)
        self.settle(cluster)

    def grow(self, cluster: Cluster, machine: Optional[Machine] = None) -> None:
        machine = machine or self.new_machine()
        self.announce(cluster, machine)
        self.start(cluster, machine)
        self.settle(cluster)

    def settle(self, cluster: Cluster) -> None:
        """Follows advice until every running member takes writes, and then checks what the members have."""
        for _ in range(MOST_ADVICE):
            since = time.monotonic()
            owed = cluster.acknowledged(since)
            describe, look = functools.partial(self.describe, cluster, since), functools.partial(self.look, cluster, since)
            if (outcome := self.wait("no advice", describe, look)) is True:
                return self.verify(cluster, owed)
            machine, advice, words = outcome
            self.note(f"   {machine} advises: {advice.name}")
            self.count(f"advice: {advice.name}")
            advice.follow(self, cluster, machine, words)
        raise Violation("advice doesn't help", f"{machine} of {cluster} still says: {words.string}")

    def describe(self, cluster: Cluster, since: float) -> str:
        silent = [member for member in cluster.running if not member.has_served(since)]
        return "; ".join(f"{member} of {cluster} takes no write: {member.last_messages()}" for member in silent)

    def look(self, cluster: Cluster, since: float) -> object:
        """Returns true if all running members have served since `since`, or else a member with its advice, or nothing."""
        silent = [member for member in cluster.running if not member.has_served(since)]
        for member in silent:
            if (member.exits or time.monotonic() - since > READ_LOG_AFTER_SECONDS) and (found := self.advice_of(member)):
                return member, *found
        return not silent

    def advice_of(self, machine: Machine) -> Optional[tuple[Advice, re.Match[str]]]:
        """Returns the advice of a member that doesn't serve. An exit without any is forgiven if restarts help."""
        if not machine.exits:
            return find_advice(machine.last_messages())
        last = machine.exits[-1]
        if last.status < 0:
            raise Violation("a member crashes", f"{machine}: {last}")
        found = find_advice(last.message)
        if not found and (last.status == 0 or len(machine.exits) > 3):
            raise Violation("unknown advice", f"{machine}: {last}")
        return found

    def wait_for_advice(self, machine: Machine) -> None:
        self.wait("no advice", lambda: f"{machine} was left behind: {machine.last_messages()}", lambda: self.advice_of(machine))

    def wait_for_report_of_split(self, machines: list[Machine]) -> None:
        def is_reported() -> bool:
            return any("has split" in machine.output() and machine.raises("martlet_foreign_history_peers") for machine in machines)

        self.wait("a split is not reported", f"one of {machines} logs it, and raises the alert", is_reported, interval=0.2)

    def verify(self, cluster: Cluster, settled: Writes) -> None:
        """Reads every running member. Each has served since the writes of `settled`, so those are in its own log."""
        owed = cluster.acknowledged()
        reads = {member: self.read(member) for member in cluster.running}
        for member, (_, keys) in reads.items():
            cluster.check_keys(member, keys, owed)
        cluster.check_agreement(reads)
        for member in reads:
            member.holds, member.exits = settled, []
            member.is_sound = member.has_run_since_check = True
            member.peers = {peer.address for peer in cluster.members}
            self.entries.pop(member, None)

    def read(self, machine: Machine) -> tuple[int, dict[str, int]]:
        return self.wait(
            "no service", lambda: f"{machine} answers a read: {machine.last_messages()}", machine.read, tolerate=REQUEST_ERRORS)

    def check_archive(self, before: float) -> None:
        """A history in the archive has production's writes up to that time, or a member raises an alert."""
        cluster, owed = self.production, self.production.acknowledged(before)

        def is_archived_or_reported() -> bool:
            histories = sorted(self.archive.glob("archive/*/"), key=lambda path: -path.stat().st_mtime)
            return any(self.is_archived(path.name, owed) for path in histories) or any(
                member.raises("martlet_archive_(?:failing|overdue)") for member in cluster.running)

        if owed:
            what = f"the archive has {len(owed)} writes of {cluster.running}, or an alert is raised"
            self.wait("the archive is silent", what, is_archived_or_reported, ARCHIVE_ALERT_SECONDS, interval=1)

    def is_archived(self, history: str, owed: Writes) -> bool:
        restore = [self.options.binary, "util", "snapshot", "restore", "--dir", self.archive, "--history", history, "--to-latest"]
        reached = re.search(r"revision (\d+)", self.run(*restore, "--dry-run").stdout)
        if not reached or int(reached[1]) < max(write.revision for write in owed.values()):
            return False
        trial = Machine("trial", "127.0.2.1", self.folder, self.options.binary, FAST)
        trial.initial_cluster, trial.data = member_list([trial]), self.new_path("trial")
        self.machines.append(trial)
        self.must(*restore, "--name", trial.name, "--data-dir", trial.data, "--initial-cluster", trial.initial_cluster,
                  "--initial-advertise-peer-urls", trial.peer_url)
        own: Writes = {}
        trial.switch_on(lambda write: own.update({write.key: write}))
        _, keys = self.read(trial)
        trial.switch_off(signal.SIGKILL)
        if any(keys.get(key) != write.revision for key, write in owed.items()):
            return False
        # A test cluster's history also has the writes from before its copy, but then it has foreign keys too.
        return keys.keys() - own.keys() <= self.production.sent
