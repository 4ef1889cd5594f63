"""Seeded days of an operator of the store: the manual's procedures and their likely mistakes, while clients write.

Needs root, for a network namespace of its own. Docs/Internals/Testing/OperatorDays.md describes the checks.
"""

import argparse
import os
import re
import shlex
import signal
from collections.abc import Callable
from typing import Any

from frame import Actions, Violation, absolute_path, main
from store_day import StoreDay
from store_machine import Machine
from store_model import Cluster
from store_operator import member_list
from testkit.processes import enter_own_network

ACTIONS = Actions()


def on_a_cluster(weight: float = 1, when: Callable[[Cluster], object] = lambda cluster: True) -> Callable[[Any], Any]:
    """Registers an action on production or the test cluster, whichever meets the condition."""

    def register(act: Callable[[StoreDay, Cluster], None]) -> Any:
        def run(day: StoreDay) -> None:
            possible = list(filter(when, day.clusters))
            cluster = day.random.choices(possible, [2, 1][:len(possible)])[0]
            day.correct_peer_url(cluster)
            act(day, cluster)

        run.__name__ = act.__name__
        ACTIONS.add(weight, lambda day: any(map(when, day.clusters)))(run)
        return act

    return register


def is_whole(cluster: Cluster) -> bool:
    return not cluster.absent


def can_spare_one(cluster: Cluster) -> bool:
    return cluster.can_spare_one


def any_member(day: StoreDay, cluster: Cluster) -> Machine:
    """Favours the oldest member, whose flags and files differ from those of members that joined."""
    return day.random.choice([cluster.running[0], *cluster.running])


def meanwhile(day: StoreDay, cluster: Cluster) -> None:
    """Lets up to three restarts or changes of the leader happen between two steps of a procedure."""
    for _ in range(day.random.choice([0, 1, 2, 3])):
        day.random.choice([restart, move_leader])(day, cluster)
    day.settle(cluster)


# Routine


@on_a_cluster()
def restart(day: StoreDay, cluster: Cluster) -> None:
    member = day.random.choice(cluster.running)
    day.take_out(cluster, member)
    day.start(cluster, member)
    day.settle(cluster)


@on_a_cluster(0.3)
def move_leader(day: StoreDay, cluster: Cluster) -> None:
    followers = [member for member in day.shuffled(cluster.running) if not member.raises("etcd_server_is_leader")]
    if followers and (entry := day.listed(cluster).get(followers[0].peer_url)):
        day.note(f"   move-leader to {followers[0]}")
        day.etcdctl(cluster, "move-leader", entry[0], asked=cluster.running)


@on_a_cluster(0.6)
def cut_the_power(day: StoreDay, cluster: Cluster) -> None:
    day.stop_all(cluster, signal.SIGKILL)
    day.boot(cluster, cluster.members, may_leave_one=True)


@on_a_cluster(1, can_spare_one)
def switch_off(day: StoreDay, cluster: Cluster) -> None:
    day.take_out(cluster, day.random.choice(cluster.running))


@on_a_cluster(3, lambda cluster: cluster.absent)
def switch_on(day: StoreDay, cluster: Cluster) -> None:
    day.start(cluster, day.random.choice(cluster.absent))


@on_a_cluster(0.6)
def back_up(day: StoreDay, cluster: Cluster) -> None:
    day.save(cluster)
    day.copy_data(cluster, any_member(day, cluster))


@on_a_cluster(0.4)
def rename(day: StoreDay, cluster: Cluster) -> None:
    member = any_member(day, cluster)
    day.stop(cluster, member)
    old, member.member_name = member.member_name, f"{member.member_name}x"
    member.initial_cluster = member.initial_cluster.replace(f"{old}=", f"{member.member_name}=")
    day.start(cluster, member)


@on_a_cluster(0.8, lambda cluster: cluster.can_spare_one or len(cluster.members) == 1)
def readdress(day: StoreDay, cluster: Cluster) -> None:
    member, address = any_member(day, cluster), day.new_address()
    old_url, new_url = member.peer_url, f"http://{address}:2380"
    variant = day.choose("member update before the move", "member update after the move", "member update much later")
    if variant == "member update before the move":
        member.has_run_since_check = False
        day.update_peer_url(cluster, old_url, new_url)
    day.stop(cluster, member)
    if len(cluster.members) > 1 and day.chance(0.4):
        # The data moves to another machine, and the old one may be switched on again.
        old = day.new_machine()
        old.address, old.member_name, old.peers = member.address, f"{member.member_name}o", member.peers
        old.initial_cluster = member.initial_cluster.replace(f"{member.member_name}=", f"{old.member_name}=")
        old.is_joining = member.is_joining
        day.put_in_place(day.copy_data(cluster, member), old)
        cluster.former.append(old)
    member.address, member.initial_cluster = address, member.initial_cluster.replace(old_url, new_url)
    day.start(cluster, member)
    if variant != "member update before the move":
        day.linger(member)
        if variant == "member update much later":
            day.wait("no advice", member.last_messages,
                     lambda: member.served > member.switched_on or "member update" in member.output())
        day.update_peer_url(cluster, old_url, new_url)


@on_a_cluster(0.5, lambda cluster: is_whole(cluster) and len(cluster.members) > 1)
def readdress_all(day: StoreDay, cluster: Cluster) -> None:
    listed, old_urls = day.listed(cluster), {member: member.peer_url for member in cluster.members}
    day.stop_all(cluster)
    for member in cluster.members:
        member.address = day.new_address()
        member.initial_cluster = member.initial_cluster.replace(old_urls[member], member.peer_url)
    for member in day.shuffled(cluster.members):
        hints = [f"{listed[url][0]}={other.peer_url}" for other, url in old_urls.items() if other is not member]
        day.start(cluster, member, f"--peer-hints={','.join(hints)}")
    day.settle(cluster)
    for member, url in old_urls.items():
        day.update_peer_url(cluster, url, member.peer_url)
    for member in day.shuffled(cluster.members):
        day.take_out(cluster, member)
        day.start(cluster, member)
        day.settle(cluster)


@ACTIONS.add(0.8, lambda day: day.options.older_binary)
def go_back_and_forward(day: StoreDay) -> None:
    cluster = day.production
    members = day.shuffled(cluster.running)[:day.random.choice([1, 2, 5])]
    for binary in (day.options.older_binary, day.options.binary):
        day.roll(cluster, members, binary)
        if binary == day.options.older_binary:
            # The previous release can't be expected to catch mistakes, so the operator makes none.
            day.random.choice([meanwhile, back_up])(day, cluster)
            if cluster.can_spare_one and day.chance(0.4):
                day.replace(cluster, day.random.choice(cluster.running))
            day.settle(cluster)


# Members


@on_a_cluster(3, lambda cluster: is_whole(cluster) and len(cluster.members) < 3)
def add(day: StoreDay, cluster: Cluster) -> None:
    while len(cluster.members) < 3 and is_whole(cluster):
        machine = day.new_machine()
        variant = day.choose(
            "add a voter", "add a learner", "add twice", "start without member add", "add, and start later")
        if variant == "start without member add":
            machine.initial_cluster, machine.is_joining = member_list([*cluster.members, machine]), True
            cluster.members.append(machine)
        else:
            for _ in range(1 + (variant == "add twice")):
                day.announce(cluster, machine, *["--learner"] * (variant == "add a learner"))
        if variant == "add, and start later" and cluster.is_majority(len(cluster.running)):
            return
        day.start(cluster, machine)
        if variant == "add a learner":
            learner, _ = day.listed(cluster)[machine.peer_url]
            day.etcdctl(cluster, "member", "promote", learner, done_if="a learner member$")
        day.settle(cluster)
        if day.chance(0.25):
            return


@on_a_cluster(0.5, lambda cluster: len(cluster.members) > 1)
def remove(day: StoreDay, cluster: Cluster) -> None:
    member = day.random.choice(cluster.absent or cluster.members)
    day.strike_off(cluster, member)
    if member.is_on:
        day.wait("a removed member runs on", member.last_messages, lambda: member.exits)
    day.stop(cluster, member)
    cluster.members.remove(member)
    cluster.former.append(member)


@on_a_cluster(0.8, lambda cluster: cluster.can_spare_one or cluster.absent)
def replace(day: StoreDay, cluster: Cluster) -> None:
    member = day.random.choice(cluster.absent or cluster.members)
    variant = day.choose("replace in place", "replace, but keep the data", "replace, but keep the flags")
    flags = member.initial_cluster, member.is_joining
    day.stop(cluster, member)
    day.strike_off(cluster, member)
    if variant != "replace, but keep the data":
        day.move_data_away(member)
    day.announce(cluster, member)
    if variant == "replace, but keep the flags":
        member.initial_cluster, member.is_joining = flags
    day.start(cluster, member)


@on_a_cluster(1.2, can_spare_one)
def wipe(day: StoreDay, cluster: Cluster) -> None:
    member = any_member(day, cluster)
    day.take_out(cluster, member)
    day.move_data_away(member)
    day.start(cluster, member)


@on_a_cluster(3, lambda cluster: is_whole(cluster) and returning(cluster))
def former_members_return(day: StoreDay, cluster: Cluster) -> None:
    """Their writes count as the cluster's, since clients still have their addresses."""
    machines = day.shuffled(returning(cluster))[:day.random.choice([1, 2, 2])]
    for machine in machines:
        day.start(cluster, machine)
        if day.chance(0.5):
            day.linger(machine)
    for machine in machines:
        day.wait_for_advice(machine)
    day.settle(cluster)
    for machine in machines:
        cluster.former.remove(machine)
        if len(cluster.members) < 3:
            cluster.members.append(machine)
            day.settle(cluster)
        else:
            day.stop(cluster, machine)


def returning(cluster: Cluster) -> list[Machine]:
    """Returns the former members that know a running member's address. The others can't find the cluster."""
    addresses = {member.address for member in cluster.running}
    return [machine for machine in cluster.former if machine.peers & addresses and machine.data.exists()]


# Copies


def begin_test_cluster(day: StoreDay, machines: list[Machine], sent: set[str]) -> Cluster:
    for cluster in day.clusters[1:]:
        day.discard(cluster)
    day.clusters.append(test := Cluster("the test cluster", machines, sent))
    test.fall_back_on_disks()
    return test


@ACTIONS.add(1.5)
def clone(day: StoreDay) -> None:
    production, machine = day.production, day.new_machine()
    source = any_member(day, production)
    day.put_in_place(copy := day.copy_data(production, source), machine)
    is_forced = day.choose("clone, forced", "clone, forced", "clone, at first not forced") == "clone, forced"
    if not is_forced and len(production.members) > 1:
        # Until it is forced, the copy claims to be a member of production, which owes what it acknowledges.
        day.start(production, machine)
        day.linger(machine)
        meanwhile(day, production)
        day.stop(production, machine)
        copy.sent, is_forced = production.sent.copy(), True
    test = begin_test_cluster(day, [machine], copy.sent)
    if is_forced:
        day.force(test, machine)
    else:
        day.start(test, machine)
    day.settle(test)
    stale_url, is_updated = next(iter(day.listed(test))), day.chance(0.7)
    if is_updated:
        day.correct_peer_url(test)
    if day.chance(0.4):
        day.announce(test, second := day.new_machine())
        day.start(test, second)
        if not is_updated:
            # The settings that `member add` has printed lead the new member to production.
            day.linger(second)
            day.update_peer_url(test, stale_url, machine.peer_url)
            day.replace(test, second)
        day.settle(test)
    meanwhile(day, test)


@on_a_cluster(1, lambda cluster: cluster.can_spare_one or len(cluster.members) == 1)
def put_one_copy_back(day: StoreDay, cluster: Cluster) -> None:
    member = any_member(day, cluster)
    older = [copy for copy in cluster.copies if copy.source is member and len(cluster.members) > 1]
    if older and day.chance(0.7):
        copy = day.random.choice(older)
    else:
        is_mixed_up = day.chance(0.25)
        copy = day.copy_data(cluster, day.random.choice(cluster.running) if is_mixed_up else member)
        meanwhile(day, cluster)
    day.take_out(cluster, member)
    day.put_in_place(copy, member)
    if len(cluster.members) == 1:
        cluster.fall_back_on_disks()
    day.start(cluster, member)


@on_a_cluster(1, lambda cluster: is_whole(cluster) and len(cluster.members) > 1)
def put_all_copies_back(day: StoreDay, cluster: Cluster) -> None:
    copies, order = [], day.shuffled(cluster.members)
    for member in order:
        copies.append(day.copy_data(cluster, member))
        meanwhile(day, cluster)
    day.stop_all(cluster)
    if day.chance(0.4):
        day.note(f"   {copies.pop().source} keeps its data")
    for copy in copies:
        day.put_in_place(copy, copy.source)
    cluster.fall_back_on_disks()
    day.boot(cluster, order, may_leave_one=True)


# Restores and forced starts


def any_snapshot(day: StoreDay, cluster: Cluster) -> Any:
    return day.random.choice(cluster.snapshots) if cluster.snapshots and day.chance(0.5) else day.save(cluster)


@on_a_cluster(1.3)
def restore(day: StoreDay, cluster: Cluster) -> None:
    day.wait_for_history(cluster)
    snapshot, founders = any_snapshot(day, cluster), day.shuffled(cluster.members)
    variant = day.choose("restore all", "restore all", "restore all but one", "restore as a cluster of one")
    if variant == "restore as a cluster of one":
        del founders[1:]
    restored = founders[:-1] if variant == "restore all but one" and len(founders) > 2 else founders
    for member in cluster.running:
        # A member that is forgotten may still be running.
        if member in restored or member not in founders or day.chance(0.5):
            day.stop(cluster, member)
    day.restore(snapshot, restored, founders, *["--bump-revision=0", "--no-mark-compacted"] * day.chance(0.2))
    day.go_on_with(cluster, founders)
    day.boot(cluster, restored, may_leave_one=restored is founders)


@ACTIONS.add(1.5, lambda day: day.archive)
def restore_from_the_archive(day: StoreDay) -> None:
    cluster = day.production
    owed = cluster.acknowledged()
    if not (history := day.check_archive(owed)):
        return
    day.stop_all(cluster)
    source = ["--dir", str(day.archive), "--history", history, "--to-latest"]
    for member in cluster.members:
        printed = day.restore_member(member, cluster.members, owed, *source)
        if advice := re.search(r"Restore the other members with .*?(--history .*)\.", printed):
            source = ["--dir", str(day.archive), *shlex.split(advice[1])]
    day.go_on_with(cluster, cluster.members)
    day.boot(cluster, cluster.members, may_leave_one=True)


@ACTIONS.add(0.8)
def rehearse(day: StoreDay) -> None:
    snapshot = any_snapshot(day, day.production)
    machines = [day.new_machine() for _ in range(day.random.choice([1, 1, 3]))]
    day.restore(snapshot, machines, machines)
    day.boot(begin_test_cluster(day, machines, snapshot.sent), machines, may_leave_one=True)


@on_a_cluster(0.6, can_spare_one)
def restore_one_member(day: StoreDay, cluster: Cluster) -> None:
    """The manual says to replace a single member, but the operator restores it."""
    snapshot, member = any_snapshot(day, cluster), any_member(day, cluster)
    day.take_out(cluster, member)
    day.restore(snapshot, [member], cluster.members)
    day.start(cluster, member)


@on_a_cluster(0.8, lambda cluster: len(cluster.members) > 1)
def force_new_cluster(day: StoreDay, cluster: Cluster) -> None:
    survivor = any_member(day, cluster)
    day.wait_for_history(cluster)
    day.stop_all(cluster)
    day.go_on_with(cluster, [survivor])
    day.force(cluster, survivor)


@on_a_cluster(0.8, can_spare_one)
def split(day: StoreDay, cluster: Cluster) -> None:
    """The operator takes the majority for lost, and makes one member a cluster of its own while the others serve."""
    member = any_member(day, cluster)
    # A member that was forced before refuses the flag beside a cluster that serves.
    ways = ["split by a restore"] + ([] if (member.data / "force-flag").exists() else ["split by force"])
    snapshot = day.save(cluster) if day.choose(*ways) == "split by a restore" else None
    day.take_out(cluster, member)
    if snapshot:
        day.restore(snapshot, [member], [member])
    side = Cluster("the split-off member", [member], cluster.sent)
    side.fall_back_on_disks()
    if snapshot:
        day.start(side, member)
    else:
        day.force(side, member)
    day.settle(side)
    day.wait_for_report_of_split([member])
    day.wait_for_report_of_split(cluster.steady)
    day.settle(side)
    day.replace(cluster, member)


@on_a_cluster(0.6, lambda cluster: is_whole(cluster) and cluster.can_spare_one)
def reinstate(day: StoreDay, cluster: Cluster) -> None:
    """The operator replaces a cluster that is only switched off, and goes back to it when its members stand down."""
    snapshot, member = any_snapshot(day, cluster), any_member(day, cluster)
    others = [other for other in cluster.members if other is not member]
    day.stop_all(cluster)
    side = Cluster("the successor", [member], cluster.sent)
    if day.choose("undo a restore", "undo a forced start") == "undo a restore":
        day.restore(snapshot, [member], [member])
        side.fall_back_on_disks()
        day.start(side, member)
    else:
        side.fall_back_on_disks()
        day.force(side, member)
    day.settle(side)
    for other in others:
        other.is_sound = False
        day.start(side, other)
    messages = {other: day.wait_for_advice(other) for other in others}
    day.settle(side)
    day.stop(side, member)
    for other, message in messages.items():
        if not (command := re.search(r"[`']\S+ (util reinstate [^`']*)", message)):
            raise Violation("no advice", f"{other} doesn't say how to go on with its own cluster: {message}")
        day.stop(side, other)
        day.must(other.binary, *shlex.split(command[1]))
    day.boot(cluster, others)
    day.replace(cluster, member)


@on_a_cluster(0.3, lambda cluster: len(cluster.members) > 2)
def found_again(day: StoreDay, cluster: Cluster) -> None:
    """The operator gives up all data and begins afresh. A member that is off keeps its data."""
    if is_whole(cluster) and day.chance(0.6):
        day.take_out(cluster, any_member(day, cluster))
    founders = cluster.running
    day.stop_all(cluster)
    for member in cluster.members:
        member.has_vote = member in founders
    for founder in founders:
        day.move_data_away(founder)
        founder.initial_cluster, founder.is_joining = member_list(cluster.members), False
    cluster.fall_back_on_disks()
    day.boot(cluster, founders)
    day.wait_for_history(cluster)
    cluster.snapshots, cluster.former = [day.save(cluster)], []


# Damage


@on_a_cluster(1.6, is_whole)
def damage_the_log(day: StoreDay, cluster: Cluster) -> None:
    member = any_member(day, cluster)
    if day.chance(0.4):
        day.stop_all(cluster, signal.SIGKILL)
    else:
        day.take_out(cluster, member)
    if day.damage_log(member):
        variant = day.choose("start it damaged", "salvage at once", "salvage at once", "repair by hand")
        if variant == "salvage at once":
            day.salvage(cluster, member)
        elif variant == "repair by hand" and cluster.is_majority(len(cluster.running)):
            day.note(f"   repair {member}")
            endpoints = ",".join(other.endpoint for other in cluster.running)
            day.must(member.binary, "util", "repair", "--data-dir", member.data, "--endpoints", endpoints)
    day.boot(cluster, cluster.absent)


@on_a_cluster(0.6, is_whole)
def damage_another_file(day: StoreDay, cluster: Cluster) -> None:
    member = any_member(day, cluster)
    day.save(cluster)
    day.take_out(cluster, member)
    files = [*member.data.iterdir(), *member.data.glob("snap/*")]
    if files := sorted(file for file in files if file.is_file() and file.stat().st_size):
        file = day.random.choice(files)
        day.flip_bit(member, file, int(day.random.random() * file.stat().st_size))
    day.start(cluster, member)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--older-binary", type=absolute_path, help="the previous release, to go back to")
    # The longest wait that the manual names is 30 s, for a majority that could repair a member.
    parser.add_argument("--timeout", type=int, default=60, metavar="SECONDS", help="for each wait (default: 60)")
    # The manual promises the alert after three minutes without progress.
    parser.add_argument(
        "--alert-timeout", type=int, default=200, metavar="SECONDS", help="for the archive's alert (default: 200)")


if __name__ == "__main__":
    enter_own_network()
    os.environ.update(no_proxy="*", NO_COLOR="1")
    main(StoreDay, ACTIONS, __doc__, add_options)
