"""Drives a store with etcd's own `benchmark`, which uses Go's etcd client and grpc-go, as nearly all of etcd's users do."""

import re
import subprocess
import sys
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[2] / "Tests/EndToEnd"))
from testkit.paths import ROOT

FOLDER = ROOT / ".cache/go-client"
# Random keys out of so many hardly ever repeat.
DISTINCT_KEYS = "--key-size 24 --key-space-size 1000000000000"
WARM_UP_REQUESTS_PER_CLIENT = 20


def prepare() -> None:
    """Builds the program, and fetches the etcd of its version, unless they are there."""
    if not (FOLDER / "benchmark").exists():
        subprocess.run([ROOT / "Scripts/prepare/build-etcd-benchmark", FOLDER], check=True)


def _send(cluster: Any, endpoints: list[str], arguments: list[str], total: int) -> dict[str, Any]:
    command = [str(FOLDER / "benchmark"), *arguments, f"--total={total}", "--precise", f"--endpoints={','.join(endpoints)}"]
    cpu = cluster.cpu_seconds()
    done = subprocess.run(command + (cluster.security.client_flags if cluster.security else []), capture_output=True, text=True, timeout=600)
    cpu = cluster.cpu_seconds() - cpu
    rate = re.search(r"Requests/sec:\s*(\S+)", done.stdout)
    if done.returncode != 0 or not rate or "Error distribution" in done.stdout:
        sys.exit(f"{' '.join(command)}\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    latency = {f"p{share}": float(seconds) * 1e3 for share, seconds in re.findall(r"(\d+)% in (\S+) secs", done.stdout)}
    return {"cpuMicrosecondsPerRequest": cpu * 1e6 / total, "requestsPerSecond": float(rate[1]), "latency": latency, "errors": {}}


def run(cluster: Any, endpoints: list[str], arguments: str, seconds: float) -> dict[str, Any]:
    """Returns a report in the format of martlet-bench. The CPU time includes the connections' handshakes.

    The program takes a number of requests and no duration, so a warm-up run finds out how many fit into `seconds`.
    """
    words = arguments.split()
    clients = int(words[words.index("--clients") + 1])
    rate = _send(cluster, endpoints, words, max(200, clients * WARM_UP_REQUESTS_PER_CLIENT))["requestsPerSecond"]
    return _send(cluster, endpoints, words, max(clients, round(rate * seconds)))
