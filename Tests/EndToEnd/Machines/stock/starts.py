"""Steps in which the machine or the whole cluster starts. Nobody types a command after a boot."""

import json
import time

from .bench import BOX, Bench, eventually, expect
from .paths import check_paths
from .resources import part_scores


def _is_back(bench: Bench) -> str:
    boot = bench.vm.run("cat /proc/sys/kernel/random/boot_id")
    eventually("the service is active", lambda: bench.vm.run("systemctl is-active martlet"), seconds=1800)
    eventually("the node reports this boot", lambda: bench.api.get("Node", BOX)["status"]["nodeInfo"]["bootID"] == boot)
    expect("the service's restarts", bench.vm.run("systemctl show --value -p NRestarts martlet"), "0")
    return check_paths(bench, 600)


def reboot(bench: Bench) -> str:
    bench.vm.reboot()
    return _is_back(bench)


def power_cut(bench: Bench) -> str:
    bench.vm.lose_power()
    bench.vm.power_on()
    return _is_back(bench)


def config(bench: Bench) -> None:
    """The service starts in another directory than its installer, and must find the file all the same."""

    def takes(pods: int) -> None:
        eventually("the node reports it", lambda: bench.api.get("Node", BOX)["status"]["capacity"]["pods"] == str(pods))

    bench.vm.run("echo 'max-pods: 77' >up.yaml")
    bench.start("--config", "up.yaml")
    takes(77)
    bench.vm.run("echo 'max-pods: 88' >up.yaml; systemctl restart martlet", seconds=1800)
    takes(88)
    bench.start()
    takes(110)


def up(bench: Bench) -> str:
    parts = part_scores(bench)
    exposed = {name: parts[name] for name in ("store", "apiserver", "node", "shim") if max(parts[name]) >= -997}
    expect("parts that the kernel may kill before a Guaranteed pod", exposed, {})
    return check_paths(bench)


def _findings(bench: Bench) -> dict[str, str]:
    """The causes of the doctor's failed and skipped checks, by their reasons."""
    report = json.loads(bench.vm.run("martlet doctor --json --timeout 120 2>/dev/null", check=False))
    return {one["reason"]: one["cause"] for one in report["findings"] if one["status"] in ("failure", "skipped")}


def doctor(bench: Bench) -> None:
    # For some minutes after the start the one CPU is overloaded, and the doctor is right to complain.
    eventually("the doctor finds nothing", lambda: expect("its findings", _findings(bench), {}))


def clock(bench: Bench) -> str:
    bench.vm.lose_power()
    bench.vm.power_on(days_behind=30)
    expect("days behind", round((time.time() - int(bench.vm.run("date +%s"))) / 86_400), 30)
    eventually("the service names the clock", lambda: "clock" in bench.vm.run("journalctl -b -u martlet"))
    findings = _findings(bench)
    expect(f"the clock is among {findings}", "ClockBehind" in findings, True)
    bench.vm.run(f"date --set @{time.time():.0f}")
    return _is_back(bench)
