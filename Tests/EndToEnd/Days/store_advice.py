"""The advice that a member prints, and what the operator does about it. The first row whose words match is followed."""

import dataclasses
import re
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Optional

from store_machine import Machine
from store_model import Cluster
from store_operator import Operator


def let_restart(day: Operator, cluster: Cluster, machine: Machine, words: re.Match[str]) -> None:
    day.stop(cluster, machine)
    day.start(cluster, machine)


def replace(day: Operator, cluster: Cluster, machine: Machine, words: re.Match[str]) -> None:
    day.replace(cluster, machine)


def run_command(day: Operator, cluster: Cluster, machine: Machine, words: re.Match[str]) -> None:
    day.stop(cluster, machine)
    day.must(machine.binary, *shlex.split(words["command"]))
    day.start(cluster, machine)


def salvage(day: Operator, cluster: Cluster, machine: Machine, words: re.Match[str]) -> None:
    day.stop(cluster, machine)
    day.salvage(cluster, machine)
    day.start(cluster, machine)


def force_the_sound_member(day: Operator, cluster: Cluster, machine: Machine, words: re.Match[str]) -> None:
    sound = next(member for member in cluster.members if member.member_name == words["name"])
    others = [member for member in cluster.running if member is not sound]
    day.stop_all(cluster)
    day.go_on_with(cluster, [sound])
    day.force(cluster, sound)
    for member in others:
        cluster.former.remove(member)
        day.wait_for_write([sound])
        if member is machine:
            cluster.members.append(machine)
            run_command(day, cluster, machine, words)
        else:
            day.replace(cluster, member)


def restore_a_backup(day: Operator, cluster: Cluster, machine: Machine, words: re.Match[str]) -> None:
    members = cluster.running
    day.stop_all(cluster)
    day.restore(cluster.snapshots[-1], members, members)
    day.go_on_with(cluster, members)
    for member in members:
        day.start(cluster, member)


def copy_or_delete(day: Operator, cluster: Cluster, machine: Machine, words: re.Match[str]) -> None:
    day.stop(cluster, machine)
    damaged = Path(words["path"])
    damaged.unlink()
    if copies := [path for member in cluster.members if (path := member.data / damaged.name).exists()]:
        day.must("cp", copies[0], damaged)
    day.start(cluster, machine)


@dataclasses.dataclass(frozen=True)
class Advice:
    name: str
    words: str
    follow: Callable[[Operator, Cluster, Machine, re.Match[str]], None]
    # The operator first lets the unit restart the member this often.
    restarts: int = 0


REPAIR = r"\S+ (?P<command>util repair --data-dir \S+ --endpoints http[^\n']*)"
ADVICE = [
    Advice("start again", r"at its next start the member gets the majority's state", let_restart),
    Advice("repair", rf"to repair it while a majority runs: {REPAIR}", run_command),
    Advice("force the sound member", rf"restart the sound member (?P<name>\S+) once with --force-new-cluster.*{REPAIR}",
           force_the_sound_member),
    Advice("salvage", r"(its own files suffice|or go on from entry).*util salvage", salvage),
    Advice("restore a backup", r"can't repair itself.*; restore a backup", restore_a_backup),
    Advice("join the other cluster", r"has stood down.*aside, remove this member.*add it with", replace),
    # The peers may only be starting.
    Advice("replace a member that finds no peer", r"member list from any peer.*add it again", replace, restarts=3),
    Advice("replace the member", r"[Rr]emove (it|the member).* add it again", replace),
    # The operator wants neither choice that this message offers, since the original serves.
    Advice("give up the copy", r"is a copy of member \w+, which runs at", replace),
    Advice("copy or delete a file",
           r"copy it from another initial member, or delete it if there is none \[(?P<path>.*)\]", copy_or_delete),
    Advice("add it as a new member", r"add it as a new member|add it first", replace),
]


def find_advice(text: str) -> Optional[tuple[Advice, re.Match[str]]]:
    return next(((advice, words) for advice in ADVICE if (words := re.search(advice.words, text))), None)
