"""Runs the real Kubernetes 1.34 on a store, and measures the latency of its requests and the store's CPU time."""

import http.client
import json
import re
import signal
import ssl
import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.path += [str(Path(__file__).resolve().parents[2] / folder) for folder in ("Tests/EndToEnd", "Scripts/prepare")]
from real_kubernetes import Kubernetes
from testkit.polling import wait_until
from testkit.processes import start_process, stop_processes

Rows = dict[str, dict[str, float]]
NAMESPACE = "/api/v1/namespaces/default"
REST_SECONDS = 3


class Client:
    """An administrator with one connection to the API server."""

    def __init__(self, kubernetes: Kubernetes) -> None:
        context = ssl.create_default_context(cafile=kubernetes.pki / "ca.crt")
        self.connection = http.client.HTTPSConnection("127.0.0.1", kubernetes.port, context=context, timeout=30)
        self.headers = {"Authorization": f"Bearer {(kubernetes.pki / 'admin.token').read_text()}", "Content-Type": "application/json"}

    def send(self, method: str, path: str, body: Any = None) -> str:
        try:
            self.connection.request(method, path, body and json.dumps(body), self.headers)
            response = self.connection.getresponse()
            text = response.read().decode()
        except OSError:
            self.connection.close()
            raise
        if response.status >= 300:
            raise OSError(f"{method} {path}: {response.status} {text}")
        return text

    def wait_for(self, path: str) -> None:
        wait_until(f"Kubernetes serves {path}", lambda: self.send("GET", path), 120, (OSError,), interval=0.3, error=SystemExit)

    def probe(self, phase: str, goes_on: Callable[[], bool]) -> Rows:
        """Reads and updates a ConfigMap in turn. Both go to the store."""
        times: dict[str, list[float]] = {"GET": [], "PUT": []}
        while goes_on():
            for method, body in ("GET", None), ("PUT", {"metadata": {"name": "probe"}, "data": {"time": str(time.time())}}):
                time.sleep(0.005)
                start = time.monotonic()
                self.send(method, f"{NAMESPACE}/configmaps/probe", body)
                times[method].append((time.monotonic() - start) * 1e3)
        return {f"{phase}, {method} of a ConfigMap": {"p50, ms": statistics.median(each), "p99, ms": sorted(each)[len(each) * 99 // 100]}
                for method, each in times.items()}

    def store_requests(self) -> list[float]:
        """The total seconds and the number of the API server's requests to the store, by its own metrics."""
        page = self.send("GET", "/metrics")
        return [sum(map(float, re.findall(rf"^etcd_request_duration_seconds_{part}\S* (\S+)", page, re.M))) for part in ("sum", "count")]


def measure(cluster: Any, generator: Path, port: int, pods: int) -> Rows:
    kubernetes, tls = Kubernetes(cluster.directory / "api", port), cluster.security
    kubernetes.prepare()
    client, processes = Client(kubernetes), []

    def launch(command: list[str]) -> None:
        processes.append(start_process(command, cluster.directory / f"{Path(command[0]).name}.log"))

    try:
        launch(kubernetes.api_server(",".join(f"https://{endpoint}" for endpoint in cluster.endpoints), f"--etcd-cafile={tls.authority}",
                                     f"--etcd-certfile={tls.certificate}", f"--etcd-keyfile={tls.key}"))
        client.wait_for("/readyz")
        launch(kubernetes.scheduler())
        launch(kubernetes.controller_manager())
        client.wait_for(f"{NAMESPACE}/serviceaccounts/default")
        client.send("POST", f"{NAMESPACE}/configmaps", {"metadata": {"name": "probe"}})
        time.sleep(1)
        end = time.monotonic() + REST_SECONDS
        rows = client.probe("at rest", lambda: time.monotonic() < end)

        def totals() -> list[float]:
            return [*client.store_requests(), cluster.cpu_seconds(), cluster.leader()[1]]

        before = totals()
        launch([str(generator), "cluster", f"--kubeconfig={kubernetes.directory}/kubeconfig", "--nodes=100", f"--replicas={pods}", "--timeout=200"])
        rows |= client.probe("busy", lambda: processes[-1].poll() is None)
        if processes[-1].returncode != 0:
            sys.exit(f"the pods weren't started and deleted; see {cluster.directory}/*.log")
        seconds, requests, cpu, writes = (last - first for first, last in zip(before, totals()))
        return rows | {"busy, all requests to the store": {"mean, ms": seconds / requests * 1e3, "CPU per write, µs": cpu / writes * 1e6}}
    finally:
        stop_processes(*processes, seconds=10, how=signal.SIGKILL)
