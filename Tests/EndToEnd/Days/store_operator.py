"""The operator's hands: single commands, and the manual's procedures that are made of them."""

import itertools
import re
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Optional

from frame import Day, Violation
from store_machine import KEY_PATTERN, Machine, Writes
from store_model import Backup, Cluster
from testkit.paths import PEERS
from testkit.polling import Failure, wait_until

# An untouched cluster may pause for this long, which allows for elections on a loaded machine.
PAUSE_SECONDS = 20
FORCE = "--force-new-cluster"


def member_list(machines: list[Machine]) -> str:
    return ",".join(f"{machine.member_name}={machine.peer_url}" for machine in machines)


class Operator(Day):
    def __init__(self, *arguments: Any):
        super().__init__(*arguments)
        self.clusters: list[Cluster] = []
        self.machines: list[Machine] = []
        self.flags: list[str] = []
        self.numbers = itertools.count(1)
        # For each damaged member: the entry of each key in its log before the damage.
        self.entries: dict[Machine, dict[str, int]] = {}

    def close(self) -> None:
        for machine in self.machines:
            machine.switch_off(signal.SIGKILL)

    def choose(self, *variants: str) -> str:
        """Draws one way to do the current action."""
        variant = self.random.choice(variants)
        self.count(f"variant: {variant}")
        self.note(f"   ({variant})")
        return variant

    def shuffled(self, machines: list[Machine]) -> list[Machine]:
        return self.random.sample(machines, len(machines))

    def wait(self, check: str, what: Any, condition: Callable[[], Any], seconds: float = 0, **options: Any) -> Any:
        """Waits as `wait_until` does, and meanwhile watches the clusters that should be serving."""

        def watch() -> Any:
            for cluster in self.clusters:
                cluster.check_is_undisturbed(PAUSE_SECONDS)
            return condition()

        try:
            return wait_until(what, watch, seconds or self.options.timeout, **{"interval": 0.03, **options})
        except Failure as failure:
            raise Violation(check, str(failure)) from None

    def linger(self, machine: Machine, seconds: float = 1.5) -> None:
        """Gives a member that may never serve some time to serve or to exit."""
        end = time.monotonic() + seconds
        self.wait("", "", lambda: machine.exits or machine.served > machine.switched_on or time.monotonic() > end)

    def wait_for_write(self, machines: list[Machine]) -> None:
        now = time.monotonic()
        self.wait("no service", f"{machines} take a write", lambda: any(machine.served > now for machine in machines))

    def run(self, *command: Any) -> subprocess.CompletedProcess[str]:
        words = [str(word) for word in command]
        try:
            done = subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                  timeout=self.options.timeout, check=False)
        except subprocess.TimeoutExpired:
            raise Violation("a command hangs", " ".join(words)) from None
        with (self.folder / "commands.log").open("a") as log:
            print(f"{time.monotonic() - self.began:.1f} $", *words, f"\n{done.stdout[-3000:]}", file=log)
        return done

    def must(self, *command: Any) -> str:
        done = self.run(*command)
        if done.returncode != 0:
            raise Violation("a command fails", f"{' '.join(done.args)}: {done.stdout}")
        return done.stdout

    def etcdctl(self, cluster: Cluster, *words: Any, done_if: str = "", asked: Sequence[Machine] = ()) -> str:
        """Repeats a command until it succeeds or its output matches `done_if`, as the manual says to do."""

        def attempt() -> list[str]:
            members = asked or [max(cluster.steady or cluster.running, key=lambda member: member.served)]
            done = self.run(PEERS / "etcdctl", "--endpoints", ",".join(member.endpoint for member in members), *words)
            if done.returncode != 0 and not (done_if and re.search(done_if, done.stdout)):
                raise ChildProcessError(done.stdout[-500:])
            return [done.stdout]

        what = f"etcdctl {' '.join(map(str, words))} in {cluster}"
        return self.wait("a command fails", what, attempt, tolerate=(ChildProcessError,), interval=0.2)[0]

    def listed(self, cluster: Cluster) -> dict[str, tuple[str, str]]:
        """Returns the ID and the name of the member at each peer URL."""
        rows = [line.split(", ") for line in self.etcdctl(cluster, "member", "list").splitlines() if ", http" in line]
        return {row[3]: (row[0], row[2]) for row in rows}

    def new_address(self) -> str:
        return f"127.0.1.{next(self.numbers)}"

    def new_path(self, stem: str) -> Path:
        return self.folder / f"{stem}-{next(self.numbers)}"

    def new_machine(self) -> Machine:
        address = self.new_address()
        machine = Machine(f"m{address.rpartition('.')[2]}", address, self.folder, self.options.binary, self.flags)
        machine.initial_cluster = member_list([machine])
        self.machines.append(machine)
        return machine

    def start(self, cluster: Cluster, machine: Machine, *flags: str) -> None:
        self.note(f"   start {machine} for {cluster} {' '.join(flags)}")
        machine.switch_on(cluster.record, *flags)

    def stop(self, cluster: Cluster, machine: Machine, how: Optional[signal.Signals] = None) -> None:
        how = how or self.random.choice([signal.SIGTERM, signal.SIGKILL])
        if machine.is_on:
            self.note(f"   stop {machine} with {how.name}")
            machine.switch_off(how)
            if cluster.members == [machine]:
                machine.holds = cluster.acknowledged()

    def stop_all(self, cluster: Cluster, how: Optional[signal.Signals] = None) -> None:
        for member in self.shuffled(cluster.running):
            self.stop(cluster, member, how)

    def take_out(self, cluster: Cluster, machine: Machine) -> None:
        """Stops a member, and waits until the others have gone on without it, if they can."""
        self.stop(cluster, machine)
        if cluster.is_majority(len(cluster.running)):
            self.wait_for_write(cluster.running)

    def move_data_away(self, machine: Machine) -> None:
        if machine.data.exists():
            self.note(f"   move {machine}'s data away")
            machine.data.rename(self.new_path(f"{machine}.old"))
        machine.holds, machine.is_sound = {}, False

    def copy_data(self, cluster: Cluster, machine: Machine) -> Backup:
        path = self.new_path(f"{machine}.copy")
        self.note(f"   copy {machine}'s data to {path.name}")
        # The status is ignored, since cp complains of files that a running member deletes.
        self.run("cp", "-a", machine.data, path)
        cluster.copies.append(Backup(path, machine, machine.holds, cluster.sent.copy()))
        return cluster.copies[-1]

    def put_in_place(self, copy: Backup, machine: Machine) -> None:
        self.move_data_away(machine)
        self.note(f"   put {copy.path.name} in place on {machine}")
        self.must("cp", "-a", copy.path, machine.data)
        machine.holds = copy.holds

    def save(self, cluster: Cluster) -> Backup:
        source, path = self.random.choice(cluster.running), self.new_path("snapshot")
        self.note(f"   save {path.name} from {source}")
        self.must(PEERS / "etcdctl", "--endpoints", source.endpoint, "snapshot", "save", path)
        cluster.snapshots.append(Backup(path, source, source.holds, cluster.sent.copy()))
        return cluster.snapshots[-1]

    def restore(self, snapshot: Backup, machines: list[Machine], founders: list[Machine], *flags: str) -> None:
        """Restores stopped machines as members of a cluster of `founders`."""
        snapshot.restores += 1
        if snapshot.restores > 1 and not flags:
            flags = (f"--bump-revision={snapshot.restores * 10**9}",)
        for founder in founders:
            founder.has_vote = False
        for machine in machines:
            self.restore_member(machine, founders, snapshot.holds, str(snapshot.path), *flags)

    def restore_member(self, machine: Machine, founders: list[Machine], holds: Writes, *source: str) -> str:
        self.move_data_away(machine)
        self.note(f"   restore {machine} for {founders}: {' '.join(source).replace(f'{self.folder}/', '')}")
        machine.initial_cluster, machine.is_joining, machine.holds = member_list(founders), False, holds
        machine.has_vote = True
        return self.must(
            machine.binary, "util", "snapshot", "restore", *source, "--name", machine.member_name,
            "--data-dir", machine.data, "--initial-cluster", machine.initial_cluster,
            "--initial-advertise-peer-urls", machine.peer_url)

    def go_on_with(self, cluster: Cluster, members: list[Machine]) -> None:
        """Records that a restore or a forced start leaves the cluster with these members, and with what they hold."""
        cluster.former += [member for member in cluster.members if member not in members]
        cluster.members = members
        cluster.fall_back_on_disks()

    def force(self, cluster: Cluster, survivor: Machine) -> None:
        """Starts the only member of `cluster` with --force-new-cluster, and then without."""
        for _ in range(1 + self.chance(0.2)):
            self.start(cluster, survivor, FORCE)
            self.wait("no service", survivor.last_messages, lambda: survivor.served > survivor.switched_on)
            self.stop(cluster, survivor)
        self.start(cluster, survivor)

    def update_peer_url(self, cluster: Cluster, old_url: str, new_url: str) -> None:
        self.note(f"   member update {old_url} to {new_url}")
        self.etcdctl(cluster, "member", "update", self.listed(cluster)[old_url][0], "--peer-urls", new_url)

    def correct_peer_url(self, cluster: Cluster) -> None:
        """A lone member may be listed under an old URL: it is a clone, or a salvage has undone its `member update`."""
        if len(cluster.members) == 1 and (url := cluster.members[0].peer_url) not in (listed := self.listed(cluster)):
            self.update_peer_url(cluster, next(iter(listed)), url)

    def announce(self, cluster: Cluster, machine: Machine, *flags: str) -> None:
        """Runs `member add`, and gives the machine the settings that it prints."""
        self.note(f"   member add {machine} {' '.join(flags)}")

        def attempt() -> Optional[re.Match[str]]:
            printed = self.etcdctl(
                cluster, "member", "add", machine.member_name, "--peer-urls", machine.peer_url, *flags,
                done_if="already exists|not enough started members|too many learner")
            if not (settings := re.search(r'ETCD_INITIAL_CLUSTER="(.*)"', printed)):
                # An earlier attempt may have taken effect.
                self.strike_off(cluster, machine)
            return settings

        settings = self.wait("a command fails", f"{cluster} adds {machine}", attempt)
        machine.initial_cluster, machine.is_joining, machine.has_vote = settings[1], True, False
        if machine not in cluster.members:
            cluster.members.append(machine)

    def strike_off(self, cluster: Cluster, machine: Machine) -> None:
        """Runs `member remove`, if the cluster lists the machine's address."""
        machine.is_sound = False
        if entry := self.listed(cluster).get(machine.peer_url):
            self.note(f"   member remove {machine}")
            self.etcdctl(cluster, "member", "remove", entry[0], done_if="member not found")

    def replace(self, cluster: Cluster, machine: Machine) -> None:
        self.stop(cluster, machine)
        self.strike_off(cluster, machine)
        self.move_data_away(machine)
        self.announce(cluster, machine)
        self.start(cluster, machine)

    def damage_log(self, machine: Machine) -> bool:
        """Flips a bit in the entry of an acknowledged write. Returns false if the log has none."""
        dump = self.run(machine.binary, "util", "dump-log", "--data-dir", machine.data, "--type", "put").stdout
        entries = {key: int(index) for index, key in re.findall(rf"(?m)^(\d+)\t.*?({KEY_PATTERN})", dump)}
        # Damage in the last write can't be told from a torn write, whose loss the manual allows.
        keys = [key for key in list(entries)[:-3] if key in machine.holds]
        if not keys:
            return False
        key = self.random.choice([keys[0], keys[int(self.random.random() * len(keys))], keys[-1]])
        self.entries[machine] = entries
        for segment in (machine.data / "wal").iterdir():
            if segment.is_file() and (offset := segment.read_bytes().find(key.encode())) >= 0:
                self.flip_bit(machine, segment, offset)
        return True

    def flip_bit(self, machine: Machine, file: Path, offset: int) -> None:
        machine.is_sound = False
        self.note(f"   flip a bit at {offset} of {file.relative_to(self.folder)}")
        with file.open("r+b") as opened:
            opened.seek(offset)
            byte = opened.read(1)[0]
            opened.seek(offset)
            opened.write(bytes([byte ^ 4]))

    def salvage(self, cluster: Cluster, machine: Machine) -> None:
        """Salvages a stopped member. It then holds only the entries that the command announces."""
        printed = self.must(machine.binary, "util", "salvage", "--data-dir", machine.data)
        self.note(f"   salvage {machine}: {printed.splitlines()[0]}")
        last, entries = int(re.search(r"usable through entry (\d+)", printed)[1]), self.entries.get(machine, {})
        machine.holds = {key: write for key, write in machine.holds.items() if entries.get(key, 0) <= last}
        if not cluster.is_majority(len(cluster.steady)):
            cluster.fall_back_on_disks()

    def discard(self, cluster: Cluster) -> None:
        self.stop_all(cluster)
        self.clusters.remove(cluster)
