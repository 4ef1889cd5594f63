"""A day of the store: its first cluster, and the checks after each action."""

import functools
import re
import shutil
import signal
import time
from pathlib import Path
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
# The manual promises that a change is archived within this time.
ARCHIVE_SECONDS = 5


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
        is_upgraded = self.chance(0.2) and self.options.older_binary
        for founder in founders:
            founder.initial_cluster = member_list(founders)
            founder.binary = self.options.older_binary if is_upgraded else self.options.binary
        self.boot(cluster, founders, may_leave_one=True)
        while shape == "grown to three" and len(cluster.members) < 3:
            self.grow(cluster)
        self.save(cluster)
        if is_upgraded:
            self.roll(cluster, founders, self.options.binary)

    def check(self) -> None:
        for cluster in self.clusters:
            self.settle(cluster)
        due = self.production.acknowledged(time.monotonic() - ARCHIVE_SECONDS)
        if self.archive and self.chance(0.4) and due:
            self.check_archive(due)

    def end(self) -> None:
        if self.archive:
            self.check_archive(self.production.acknowledged())
        for cluster in self.clusters:
            self.correct_peer_url(cluster)
            for member in cluster.absent:
                self.start(cluster, member)
            self.settle(cluster)
            self.etcdctl(cluster, "endpoint", "health", "--cluster")
            if (listed := set(self.listed(cluster))) != {member.peer_url for member in cluster.members}:
                raise Violation("the member list is wrong", f"{cluster} has {cluster.members}, but lists {listed}")

    def boot(self, cluster: Cluster, machines: list[Machine], may_leave_one: bool = False) -> None:
        """Starts machines in this or any order, together or one by one. The last may stay off, if a majority runs."""
        order, is_slow = self.shuffled(machines) if self.chance(0.6) else list(machines), self.chance(0.6)
        voters = [machine for machine in cluster.running + order[:-1] if machine.has_vote]
        if may_leave_one and self.chance(0.35) and cluster.is_majority(len(voters)):
            self.note(f"   {order.pop()} stays off")
        for count, machine in enumerate(order, start=1):
            self.start(cluster, machine)
            votes = sum(each.has_vote for each in order[:count]) + len(cluster.steady)
            if is_slow and cluster.is_majority(votes) and not self.entries:
                self.settle(cluster)
            elif is_slow:
                self.linger(machine, 0.8)
        self.settle(cluster)

    def grow(self, cluster: Cluster) -> None:
        self.announce(cluster, machine := self.new_machine())
        self.start(cluster, machine)
        self.settle(cluster)

    def roll(self, cluster: Cluster, members: list[Machine], binary: Path) -> None:
        for member in members:
            self.note(f"   {member} gets {binary}")
            member.binary = binary
            if member.is_on:
                self.stop(cluster, member, signal.SIGTERM)
                self.start(cluster, member)
                self.settle(cluster)

    def settle(self, cluster: Cluster) -> None:
        """Follows advice until every running member takes writes, and then checks what the members have."""
        for _ in range(MOST_ADVICE):
            since = time.monotonic()
            owed = cluster.acknowledged(since)
            describe = functools.partial(self.describe, cluster, since)
            look = functools.partial(self.look, cluster, since)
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
        """Returns true if all running members have served since then, a member with its advice, or false."""
        silent = [member for member in cluster.running if not member.has_served(since)]
        # Both sides of a refused connection log it, so only a minority's warnings are taken for advice.
        is_overdue = time.monotonic() - since > READ_LOG_AFTER_SECONDS
        for member in silent:
            # A member that waits for its only peer says so, and no majority will ever help it.
            is_heeded = not cluster.is_majority(len(silent)) or "no majority by itself" in member.last_messages()
            if (member.exits or is_overdue and is_heeded) and (found := self.advice_of(member)):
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
        return found if found and len(machine.exits) > found[0].restarts else None

    def wait_for_history(self, cluster: Cluster) -> None:
        """The manual names a limit for a cluster whose history has no id yet, which lasts for some seconds."""

        def has_id(member: Machine) -> bool:
            return "without an id" not in self.run(member.binary, "util", "history", "--data-dir", member.data).stdout

        self.wait("no history", f"{cluster} has an id", lambda: all(map(has_id, cluster.running)), interval=0.3)

    def wait_for_advice(self, machine: Machine) -> str:
        """Returns the advice with which a member that was left behind exits."""
        _, words = self.wait("no advice", lambda: f"{machine} was left behind, but runs: {machine.last_messages()}",
                             lambda: machine.exits and self.advice_of(machine))
        return words.string

    def wait_for_report_of_split(self, machines: list[Machine]) -> None:
        def reports(machine: Machine) -> bool:
            return "has split" in machine.output() and machine.raises("martlet_foreign_history_peers")

        self.wait("a split is not reported", f"one of {machines} logs it, and raises the alert",
                  lambda: any(map(reports, machines)), interval=0.2)

    def verify(self, cluster: Cluster, settled: Writes) -> None:
        """Reads every running member. Each has served since the writes of `settled`, so those are in its own log."""
        owed = cluster.acknowledged()
        reads = {member: self.read(member) for member in cluster.running}
        for member, (_, keys) in reads.items():
            cluster.check_keys(member, keys, owed)
        cluster.check_agreement(reads)
        for member in reads:
            member.holds, member.exits = settled, []
            member.is_sound = member.has_run_since_check = member.has_vote = True
            member.peers = {peer.address for peer in cluster.members}
            self.entries.pop(member, None)

    def read(self, machine: Machine) -> tuple[int, dict[str, int]]:
        return self.wait("no service", lambda: f"{machine} answers a read: {machine.last_messages()}",
                         machine.read, tolerate=REQUEST_ERRORS)

    def check_archive(self, owed: Writes) -> Optional[str]:
        """Returns the archive's history that has these writes of production, or None if a member raises an alert."""
        running = self.production.running

        def outcome() -> object:
            histories = sorted(self.archive.glob("archive/*/"), key=lambda path: -path.stat().st_mtime)
            history = next((path.name for path in histories if self.is_archived(path.name, owed)), None)
            return history or any(member.raises("martlet_archive_(?:failing|overdue)") for member in running)

        what = f"the archive has {len(owed)} writes of {running}, or an alert is raised"
        history = self.wait("the archive is silent", what, outcome, self.options.alert_timeout, interval=0.5)
        if history is True:
            self.note("   the archive raises an alert")
            self.count("the archive raises an alert")
            return None
        return history

    def is_archived(self, history: str, owed: Writes) -> bool:
        source = ["--dir", str(self.archive), "--history", history, "--to-latest"]
        dry_run = self.run(self.options.binary, "util", "snapshot", "restore", *source, "--dry-run")
        reached = re.search(r"revision (\d+)", dry_run.stdout)
        if dry_run.returncode != 0 or int(reached[1]) < max(write.revision for write in owed.values()):
            return False
        self.machines.append(machine := Machine("trial", "127.0.2.1", self.folder, self.options.binary, FAST))
        shutil.rmtree(machine.data, ignore_errors=True)
        self.restore_member(machine, [machine], owed, *source)
        self.start(trial := Cluster("a trial", [machine], self.production.sent), machine)
        _, keys = self.read(machine)
        self.stop(trial, machine, signal.SIGKILL)
        # A test cluster's history also has the writes from before its copy, but then it has foreign keys too.
        return all(keys.get(key) == write.revision for key, write in owed.items()) and keys.keys() <= trial.sent
