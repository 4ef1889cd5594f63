"""Steps in which the machine or the whole cluster starts. Nobody types a command after a boot."""

import re
import time

from .bench import BOX, DATA, Bench, eventually, expect
from .paths import check_paths
from .resources import part_scores


def _is_back(bench: Bench) -> str:
    boot = bench.vm.run("cat /proc/sys/kernel/random/boot_id")
    eventually("the service is active", lambda: bench.vm.run("systemctl is-active martlet"), 1800)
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


def up(bench: Bench) -> str:
    parts = part_scores(bench)
    exposed = {name: parts[name] for name in ("store", "apiserver", "node", "shim") if max(parts[name]) >= -997}
    expect("parts that the kernel may kill before a Guaranteed pod", exposed, {})
    check_paths(bench)
    return power_cut(bench)


def doctor(bench: Bench) -> None:
    bench.vm.run(f"martlet doctor --data-dir {DATA}")


def clock(bench: Bench) -> str:
    bench.vm.reboot(days_behind=30)
    expect("days behind", round((time.time() - int(bench.vm.run("date +%s"))) / 86_400), 30)
    eventually("the service names the clock", lambda: "clock" in bench.vm.run("journalctl -b -u martlet"))
    report = bench.vm.run(f"! martlet doctor --data-dir {DATA}")
    expect(f"doctor blames the clock in\n{report}\n", bool(re.search(r"(?im)^\W*(fail|error).*clock", report)), True)
    bench.vm.run(f"date --set @{time.time():.0f}")
    return _is_back(bench)
