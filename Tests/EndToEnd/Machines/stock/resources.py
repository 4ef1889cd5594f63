"""Steps for cgroup v2, crun and the OOM killer. Each reads the kernel's own files, or provokes the kernel."""

import json
import os
import re

from .bench import BOX, Bench, eventually, expect, pod

MIB = 1 << 20


def _both(cpu: str, memory: str) -> dict[str, dict[str, str]]:
    return {kind: {"cpu": cpu, "memory": memory} for kind in ("requests", "limits")}


def _hold(mebibytes: int) -> str:
    """Returns a shell command that holds this much memory: dd fills a buffer, and blocks on a pipe that is never read."""
    return f"dd if=/dev/zero bs={mebibytes}M count=1 | sleep 9999"


def _end(bench: Bench, name: str) -> dict[str, str]:
    return dict(bench.wait_for_pod(name, "Failed")["containerStatuses"][0]["state"]["terminated"])


def limits(bench: Bench) -> None:
    expect("swap devices", bench.vm.run("grep -c ^/ /proc/swaps"), "1")
    bench.api.apply(
        pod("busy", f"trap 'exit 0' TERM; {_hold(20)} & while :; do :; done", resources=_both("100m", "64Mi")),
        pod("hungry", _hold(64), restart="Never", resources=_both("500m", "32Mi")),
    )
    expect("the end of a pod over its limit", _end(bench, "hungry")["reason"], "OOMKilled")
    before = bench.wait_for_pod("busy")["containerStatuses"][0]["containerID"]

    def has(quota: int, weight: int, mebibytes: int) -> bool:
        """The weight is kubelet's, also with crun 1.23 and later, which has a formula of its own."""
        found = bench.in_pod("busy", "cd /sys/fs/cgroup; cat cpu.max cpu.weight memory.max memory.swap.max")
        return expect("the limits", found, f"{quota} 100000\n{weight}\n{mebibytes * MIB}\n0")

    def is_measured() -> bool:
        cpu, memory = map(int, re.findall(r"\d+", bench.kubectl("top", "pod", "busy", "--no-headers")))
        return expect(f"{cpu}m and {memory}Mi are plausible", 70 <= cpu <= 130 and 20 <= memory <= 30, True)

    has(10_000, 4, 64)
    eventually("kubectl top shows the pod at its CPU limit", is_measured)
    eventually("kubectl top shows the node", lambda: re.search(r" [1-9]\d*m ", bench.kubectl("top", "node", BOX)))
    patch = {"spec": {"containers": [{"name": "c", "resources": _both("200m", "96Mi")}]}}
    bench.kubectl("patch", "pod", "busy", "--subresource=resize", "--patch", json.dumps(patch))
    eventually("the pod is resized", lambda: has(20_000, 8, 96))
    expect("the resized container", bench.status("busy")["containerStatuses"][0]["containerID"], before)
    bench.kubectl("delete", "pod", "busy", "hungry")


def terminals(bench: Bench) -> None:
    """Versions of crun differ in how they pass a terminal, and in how they apply a seccomp profile."""
    confined = {"seccompProfile": {"type": "RuntimeDefault"}}
    bench.api.apply(pod("tty", "test -t 0 && ! unshare -U true", restart="Never", tty=True, securityContext=confined))
    bench.wait_for_pod("tty", "Succeeded")
    bench.kubectl("delete", "pod", "tty")
    own, terminal = os.openpty()
    with open(own), open(terminal):
        bench.kubectl("exec", "-it", "client", "--", "test", "-t", "0", stdin=terminal)


def part_scores(bench: Bench) -> dict[str, set[int]]:
    """Returns the OOM score adjustments of the running `martlet` processes, by subcommand."""
    found: dict[str, set[int]] = {}
    for score, part in re.findall(r"^ *(-?\d+) \S*martlet (\S+)", bench.vm.run("ps -eo oomadj,args"), re.MULTILINE):
        found.setdefault(part, set()).add(int(score))
    return found


def scores(bench: Bench) -> None:
    probe = {"exec": {"command": ["cp", "/proc/self/oom_score_adj", "/probed"]}, "timeoutSeconds": 60, "periodSeconds": 20}
    memory = int(bench.api.get("Node", BOX)["status"]["capacity"]["memory"].removesuffix("Ki")) << 10
    classes = {
        "guaranteed": (_both("500m", "64Mi"), -997), "best-effort": ({}, 1000),
        "burstable": ({"requests": {"memory": "512Mi"}}, 1000 - 1000 * 512 * MIB // memory),
    }
    bench.api.apply(*(pod(name, resources=asked, startupProbe=probe) for name, (asked, _) in classes.items()))
    for name, (_, score) in classes.items():
        bench.wait_for_pod(name)
        found = bench.in_pod(name, "cat /proc/1/oom_score_adj /proc/self/oom_score_adj /probed")
        expect(f"the scores of container, exec and probe in {name}", found.split(), [str(score)] * 3)
    parts = part_scores(bench)
    expect("the scores of agent and shims", (parts["node"], parts["shim"]), ({-999}, {-998}))
    bench.kubectl("delete", "pod", *classes)


def reservations(bench: Bench) -> None:
    total = int(bench.vm.run("awk '/^MemTotal/ { print $2 }' /proc/meminfo"))
    pids = min(map(int, bench.vm.run("cat /proc/sys/kernel/pid_max /proc/sys/kernel/threads-max").split()))

    def parent_has(*values: object) -> bool:
        found = bench.vm.run("cd /sys/fs/cgroup/martlet; cat cpu.weight memory.max pids.max")
        return expect("the pods' cgroup", found.split(), list(map(str, values)))

    def is_reported() -> bool:
        found = bench.api.get("Node", BOX)["status"]["allocatable"]
        return expect("allocatable", (found["cpu"], found["memory"]), ("750m", "300Mi"))

    # The reservations leave 400 MiB, of which 100 are the eviction threshold.
    bench.start(
        f"--system-reserved=cpu=150m,memory={total - (900 << 10)}Ki,pid=1000", "--kube-reserved=cpu=100m,memory=500Mi",
        "--pod-max-pids=40",
    )
    eventually("the node reports less", is_reported)
    eventually("the running pods are limited", lambda: parent_has(30, 400 * MIB, pids - 1000))
    bench.vm.run("systemctl daemon-reload")
    parent_has(30, 400 * MIB, pids - 1000)
    bench.api.apply(
        pod("large", resources={"requests": {"memory": "301Mi"}}),
        pod("forks", "for n in $(seq 60); do sleep 999 & echo $n >/dev/termination-log; done", restart="Never"),
    )
    expect("a pod beyond the allocatable", bench.wait_for_pod("large", "Failed")["reason"], "OutOfmemory")
    expect("the children of a pod with 40 pids", _end(bench, "forks")["message"], "39\n")
    bench.api.apply(pod("grows", _hold(310), restart="Never"))
    expect("a pod that outgrows the allocatable", bench.wait_for_pod("grows", "Failed").get("reason"), "Evicted")
    bench.kubectl("delete", "pod", "large", "forks", "grows")
    bench.start()
    eventually("the limits have gone with the flags", lambda: parent_has(39, "max", "max"))
    expect("the other pods", [bench.status(name)["phase"] for name in ("client", "near")], ["Running"] * 2)
