#!/usr/bin/env python3
"""Seeded faults on three servers and a worker, while an observer uses the cluster as its users do. Needs root.

Whenever a use has failed for a minute, no machine's verdict may be healthy, and each must name the culprit. Six minutes
after a fault's removal at the latest, all must be healthy. Docs/Internals/Testing/VerdictDays.md describes the judge.
"""

import argparse
import contextlib
import re
import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "Machines"))
import harness
import shop
import verdicts_site
from api import APIError
from frame import Actions, main
from harness.disks import Disk
from machines_host import DayHost
from verdicts_day import VerdictDay, names_machine, names_object

FAULTS = Actions()
HOUR = 3600
SQUATTER = """import socket, sys, time
taken = socket.socket(socket.AF_INET6, socket.SOCK_STREAM if sys.argv[1] == "tcp" else socket.SOCK_DGRAM)
taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, sys.argv[1] == "tcp")
taken.bind(("::", int(sys.argv[2])))
if sys.argv[1] == "tcp":
    taken.listen()
print("taken", flush=True)
time.sleep(3600)
"""


def programs(host: DayHost) -> dict[str, set[int]]:
    """The pids of the programs that run on a machine, so that a new part is drawn without a change here."""
    found: dict[str, set[int]] = {}
    for pid, words in host.machine.processes().items():
        name = Path(words[0]).name
        if name == "martlet" and words[1] not in ("status", "doctor"):
            found.setdefault("martlet up" if pid == host.service.pid else f"martlet {words[1]}", set()).add(pid)
        elif name == "keepalived":
            found.setdefault(name, set()).add(pid)
    return found


def ports(host: DayHost) -> list[str]:
    """The ports at which the machine listens, such as "tcp 6443"."""
    rows = [line.split() for line in host.machine.run(["ss", "-Hlntu"]).output.splitlines()]
    return sorted({f"{row[0]} {row[4].rpartition(':')[2]}" for row in rows})


def pick_host(day: VerdictDay, hosts: list[DayHost] | None = None) -> DayHost:
    """Prefers the machine that has the virtual IP, since its faults reach furthest."""
    hosts = hosts or day.hosts
    host = day.pick(hosts + [each for each in hosts if each.has_address(day.virtual_ip)])
    day.note(f"  on {host}, a {host.role.value}" + ", which has the virtual IP" * host.has_address(day.virtual_ip))
    return host


def send(host: DayHost, number: signal.Signals, pids: set[int]) -> None:
    if pids:
        host.machine.run(["sh", "-c", f"kill -{int(number)} {' '.join(map(str, pids))}"], check=False)


@contextlib.contextmanager
def undone_by(undo: Callable[[], object]) -> Iterator[None]:
    try:
        yield
    finally:
        undo()


def suffer_on(day: VerdictDay, host: DayHost, fault: contextlib.AbstractContextManager[object]) -> None:
    day.suffer(fault, str(host), names_machine(host))


@FAULTS.add(weight=1.5)
def kill_in_a_loop(day: VerdictDay) -> None:
    host = pick_host(day)
    program = day.pick(sorted(programs(host)), "killed")
    # A shim belongs to a pod, which ends with it.
    pods = day.api.items("Pod") if program == "martlet shim" else []
    own_pods = [pod["metadata"]["name"] for pod in pods if pod["spec"].get("nodeName") == host.name]
    day.suffer(
        contextlib.nullcontext(), str(host), names_machine(host, or_pods=own_pods),
        meanwhile=lambda: send(host, signal.SIGKILL, programs(host).get(program, set())),
    )


@FAULTS.add(weight=1.5)
def stop_process(day: VerdictDay) -> None:
    host = pick_host(day)
    pids = programs(host)[day.pick(sorted(programs(host)), "stopped")]
    send(host, signal.SIGSTOP, pids)
    suffer_on(day, host, undone_by(lambda: send(host, signal.SIGCONT, pids)))


@FAULTS.add(weight=0.5)
def stop_application(day: VerdictDay) -> None:
    """Stops the web servers of one application on all machines. Their readiness probes then fail."""
    app, kind = day.pick([("back", "Deployment"), ("ledger", "StatefulSet")])
    day.note(f"  stopped: {app}")
    servers = {}
    for host in day.hosts:
        parents = ",".join(str(pid) for name, pid in host.containers() if name == app)
        servers[host] = set(map(int, host.machine.run(["pgrep", "-P", parents]).output.split())) if parents else set()
        send(host, signal.SIGSTOP, servers[host])
    resume = undone_by(lambda: [send(host, signal.SIGCONT, pids) for host, pids in servers.items()])
    day.suffer(resume, f"the {kind} {app}", names_object(kind, app))


@FAULTS.add()
def take_port(day: VerdictDay) -> None:
    """Another program takes one of the machine's ports while the machine boots."""
    host = pick_host(day)
    port = day.pick(ports(host), "taken")
    day.stop(host, "power cut")
    host.power_on()
    squatter = host.machine.start([sys.executable, "-c", SQUATTER, *port.split()], "squatter")
    squatter.wait_for_text("taken")
    day.start(host)
    suffer_on(day, host, undone_by(lambda: squatter.send(signal.SIGKILL)))


@FAULTS.add(weight=1.5)
def drop_port(day: VerdictDay) -> None:
    host = pick_host(day)
    # No socket listens for a LoadBalancer, for VRRP, or for the Service of the pods' name server.
    port = day.pick(sorted({*ports(host), f"tcp {shop.BALANCER}", "udp 53", "vrrp"}), "dropped")
    match = "ip protocol 112" if port == "vrrp" else port.replace(" ", " dport ")
    outside = f"iifname {host.machine.INTERFACE}"
    scopes = {"everything": "", "other machines": outside, "their new connections": f"{outside} ct state new"}
    scope = scopes[day.pick(list(scopes), "dropped for")]
    # The priority lies between connection tracking and address translation.
    chain = f"chain dropped {{ type filter hook prerouting priority -150; {scope} {match} drop; }}"
    host.machine.run(["nft", f"table inet dropped {{ {chain}; }}"])
    suffer_on(day, host, undone_by(lambda: host.machine.run(["nft", "delete table inet dropped"])))


def pick_disk(day: VerdictDay) -> tuple[DayHost, Disk]:
    host = pick_host(day)
    return host, day.disks[host][day.pick(sorted(day.disks[host]), "disk")]


@FAULTS.add()
def stall_disk(day: VerdictDay) -> None:
    host, disk = pick_disk(day)
    suffer_on(day, host, disk.stalled())


@FAULTS.add()
def make_disk_read_only(day: VerdictDay) -> None:
    host, disk = pick_disk(day)

    def reboot() -> None:
        day.stop(host, "power cut")
        disk.repair()
        day.boot(host)

    disk.fail()
    suffer_on(day, host, undone_by(reboot))


@FAULTS.add()
def move_clock(day: VerdictDay) -> None:
    host = pick_host(day)
    day.set_clock(host, day.pick([40, -40, 600, -600, 25 * HOUR, -25 * HOUR], "seconds on a clock"))
    suffer_on(day, host, undone_by(lambda: day.set_clock(host, 0)))


@FAULTS.add(weight=0.5)
def cut_power(day: VerdictDay) -> None:
    host = pick_host(day)
    day.stop(host, "power cut")
    suffer_on(day, host, undone_by(lambda: day.boot(host)))


@FAULTS.add(weight=2)
def mistype(day: VerdictDay) -> None:
    """Draws fields until the API takes the mistake."""
    while True:
        original = day.pick(verdicts_site.site())
        field = day.pick(list(verdicts_site.fields(original)))
        try:
            day.api.apply(verdicts_site.mistyped(original, field))
            break
        except APIError as error:
            if not re.search(": (400|422) ", str(error)):
                raise
    kind, name = original["kind"], original["metadata"]["name"]
    day.note(f"  mistyped: {'.'.join(map(str, field))} of the {kind} {name}")
    day.count(f"mistyped: {kind}")
    day.suffer(undone_by(lambda: day.api.apply(original)), f"the {kind} {name}", names_object(kind, name))


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.set_defaults(older_binary=None, without=[], timeout=120)


if __name__ == "__main__":
    harness.go_outside()
    main(VerdictDay, FAULTS, __doc__, add_options)
