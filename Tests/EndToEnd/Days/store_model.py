"""What the operator believes: which machines form a cluster, and which writes the cluster owes its clients.

A cluster owes every write that one of its addresses has acknowledged. Only `Cluster.fall_back_on_disks` excuses any.
"""

import collections
import dataclasses
import time
from pathlib import Path
from typing import Optional

from frame import Violation
from store_machine import Machine, Write, Writes


@dataclasses.dataclass
class Backup:
    """A snapshot, or a copy of a data directory."""

    path: Path
    source: Machine
    # The backup has at least the writes of `holds`, and at most the keys of `sent`.
    holds: Writes
    sent: set[str]
    restores: int = 0


class Cluster:
    def __init__(self, name: str, members: list[Machine], sent: Optional[set[str]] = None):
        self.name = name
        self.members = members
        # These machines were removed or left behind, and are switched off with their old data and flags.
        self.former: list[Machine] = []
        # Writes that await their acknowledgement are listed too, so that a late one counts.
        self.owed: Writes = {}
        # No other key may be in the cluster.
        self.sent = set(sent or ())
        self.snapshots: list[Backup] = []
        self.copies: list[Backup] = []

    def __repr__(self) -> str:
        return self.name

    @property
    def running(self) -> list[Machine]:
        return [member for member in self.members if member.is_on]

    @property
    def absent(self) -> list[Machine]:
        return [member for member in self.members if not member.is_on]

    @property
    def steady(self) -> list[Machine]:
        return [member for member in self.members if member.is_sound and member.has_run_since_check]

    @property
    def can_spare_one(self) -> bool:
        return self.is_majority(len(self.running) - 1)

    def is_majority(self, count: int) -> bool:
        return 2 * count > len(self.members)

    def record(self, write: Write) -> None:
        self.sent.add(write.key)
        self.owed[write.key] = write

    def acknowledged(self, before: float = float("inf")) -> Writes:
        return {key: write for key, write in self.owed.copy().items() if write.revision and write.sent < before}

    def fall_back_on_disks(self) -> None:
        """From now on the cluster owes, of its earlier writes, those that a majority of its data directories hold."""
        holders = collections.Counter(key for member in self.members for key in member.holds)
        self.owed = {key: write for member in self.members for key, write in member.holds.items()
                     if self.is_majority(holders[key])}
        for member in self.members + self.former:
            member.is_sound = False

    def check_is_undisturbed(self, pause_seconds: float) -> None:
        """No sound member exits. While those that run undisturbed are a majority, they acknowledge writes."""
        for member in self.running:
            if member.is_sound and member.exits:
                raise Violation("a bystander stops", f"{member} of {self} is untouched, but exits: {member.exits[0]}")
        steady = self.steady
        if self.is_majority(len(steady)) and time.monotonic() - max(member.served for member in steady) > pause_seconds:
            raise Violation("a bystander stops", f"{steady} of {self} took no write for {pause_seconds} s")

    def check_keys(self, reader: object, keys: dict[str, int], owed: Writes) -> None:
        if lost := [write for key, write in owed.items() if keys.get(key) != write.revision]:
            at = sorted({write.machine for write in lost})
            raise Violation("writes are lost", f"{reader} of {self} lacks {len(lost)} sent to {at}: {lost[0]}")
        if foreign := keys.keys() - self.sent:
            raise Violation("histories mix", f"{reader} of {self} has {len(foreign)} foreign keys: {min(foreign)}")

    def check_agreement(self, reads: dict[Machine, tuple[int, dict[str, int]]]) -> None:
        common = min(revision for revision, _ in reads.values())
        states = {frozenset(item for item in keys.items() if item[1] <= common) for _, keys in reads.values()}
        if len(states) > 1:
            raise Violation("histories mix", f"{list(reads)} of {self} differ at revision {common}")
