"""Faults that no object shows. The verdict on every machine must name each, and be healthy again after it."""

import contextlib
import json
import signal
import time
from collections.abc import Iterator

import images
import shop
from api import manifest
from cluster import HEALTHY, Host, kubectl_path
from harness import wait_until

from .case import NAMESPACE, Case, run_back
from .doctor import changed, dropping


class Evidence(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.first = cls.cluster.install("a")
        cls.first.flags += ["--store-ports", "2379"]
        cls.api = cls.cluster.found(cls.first).api
        cls.worker = cls.cluster.join_worker(cls.cluster.install("worker"))
        run_back(cls.api, "back", "worker", 30080)
        site = shop.ingress("site", NAMESPACE, shop.HOST_NAME, "back", "")
        del site["spec"]["tls"]
        cls.api.apply(site, shop.service("balancer", NAMESPACE, "back", shop.BALANCER, type="LoadBalancer"))
        cls.first_checks = time.monotonic() + 20

    def setUp(self):
        self.expect(HEALTHY)

    def tearDown(self):
        self.expect(HEALTHY)

    def expect(self, *texts: str) -> None:
        for text in texts:
            self.first.wait_for_verdict(text, 60)

    def shown_elsewhere(self) -> tuple[str, str, list[str]]:
        """What the worker's doctor says, and the verdicts that are 1 in the metrics."""
        report = self.worker.martlet("doctor", "--json", "--data-dir", self.worker.data, "cluster", check=False).output
        lines = self.first.kubectl("get", "--raw=/metrics").output.splitlines()
        levels = [line.split('"')[1] for line in lines if line.startswith("martlet_cluster_verdict{") and line[-1] == "1"]
        (finding,) = json.loads(report)["findings"]
        return finding["status"], finding["cause"].partition(". On worker, ")[0], levels

    @contextlib.contextmanager
    def stopped(self, host: Host, *parts: str) -> Iterator[None]:
        pids = " ".join(str(pid) for part in parts for pid in host.part(part))
        with changed(host, f"kill -STOP {pids}", f"kill -CONT {pids}"):
            yield

    def test_stopped_parts_are_named_wherever_the_verdict_is_shown(self):
        self.assertEqual(self.shown_elsewhere(), ("ok", HEALTHY, ["healthy"]))
        with self.stopped(self.worker, "ingress", "proxy"), self.stopped(self.first, "snapshot"):
            self.expect("On worker, the process proxy-worker is stopped", "the Ingress of worker, at port 80, doesn't answer")
            self.expect("On a, the process snapshots is stopped")
            shown = "failure", "2 machines are failing", ["failing"]
            wait_until("all agree", lambda: self.shown_elsewhere() == shown, 20)

    def test_a_firewall_that_was_opened_as_advised_raises_no_alarm_for_an_idle_load_balancer(self):
        time.sleep(max(0, self.first_checks - time.monotonic()))
        rules = "type filter hook input priority 0; policy drop; iif lo accept; ct state established accept;"
        with changed(self.worker, f"nft 'table inet own {{ chain in {{ {rules} }}; }}'", "nft delete table inet own"):
            report = self.worker.martlet("doctor", "--json", "--data-dir", self.worker.data, "firewall").output
            self.worker.machine.run(["sh", "-ec", json.loads(report)["findings"][0]["remedy"].split(": ", 1)[1]])
            labels = {"app": "asleep"}
            template = {"metadata": {"labels": labels}, "spec": shop.pod_spec("back")}
            idle = {"replicas": 0, "selector": {"matchLabels": labels}, "template": template}
            self.api.apply(manifest("Deployment", "asleep", NAMESPACE, spec=idle))
            self.api.apply(shop.service("balancer", NAMESPACE, "asleep", shop.BALANCER, type="LoadBalancer"))
            # A failure would show after a round of checks and their tolerance.
            time.sleep(25)
            status = self.first.martlet("status", "--data-dir", self.first.data, check=False).output
            self.api.apply(shop.service("balancer", NAMESPACE, "back", shop.BALANCER, type="LoadBalancer"))
        self.assertIn(HEALTHY, status)

    def test_ports_that_only_others_cannot_reach(self):
        # A port counts once it has answered.
        time.sleep(max(0, self.first_checks - time.monotonic()))
        ports = f"meta l4proto {{ tcp, udp }} th dport {{ 53, 80, {shop.BALANCER} }}"
        with dropping(self.worker, "prerouting", f"iifname != lo {ports}"):
            self.expect("port 80 of worker doesn't answer", f"port {shop.BALANCER} of worker doesn't answer")
            self.expect("of worker is cut: the DNS of worker at")
        with dropping(self.worker, "forward", "iifname eth0"):
            self.expect("of worker is cut: no ping is answered")

    def test_a_site_whose_only_pod_is_never_ready_fails_within_a_minute(self):
        pod = shop.pod_spec("back")
        pod["containers"][0]["readinessProbe"]["httpGet"]["port"] = images.PORT + 1
        labels = {"app": "unready"}
        spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
        self.api.apply(manifest("Deployment", "unready", NAMESPACE, spec=spec))
        self.api.apply(shop.service("unready", NAMESPACE, "unready", images.PORT))
        self.expect("1 application is failing", "Readiness probe failed")
        self.api.delete("Deployment", "unready", NAMESPACE)

    def test_mistyped_fields_fail_and_an_idle_backend_does_not(self):
        service = shop.service("back", NAMESPACE, "back", images.PORT, type="NodePort")
        service["spec"]["ports"][0]["targetPort"] = images.PORT + 1
        self.api.apply(service)
        self.expect(f"Nothing listens at port {images.PORT + 1} of back")
        self.api.apply(shop.service("back", NAMESPACE, "bakc", images.PORT, type="NodePort"))
        self.expect("has the labels app=bakc")
        labels = {"app": "bakc"}
        template = {"metadata": {"labels": labels}, "spec": shop.pod_spec("back")}
        idle = {"replicas": 0, "selector": {"matchLabels": labels}, "template": template}
        self.api.apply(manifest("Deployment", "idle", NAMESPACE, spec=idle))
        self.expect(HEALTHY)
        self.api.apply(shop.service("back", NAMESPACE, "back", images.PORT, type="NodePort"))

    def test_a_refused_claim_that_no_pod_uses(self):
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}, "storageClassName": "no"}
        self.api.apply(manifest("PersistentVolumeClaim", "lone", NAMESPACE, spec=spec))
        self.expect(f"PersistentVolumeClaim {NAMESPACE}/lone: ProvisioningFailed")
        self.api.delete("PersistentVolumeClaim", "lone", NAMESPACE)

    def test_a_node_reports_for_no_other_machine(self):
        file = self.worker.machine.disk / "record.json"
        file.write_text(json.dumps({"name": "a"}))
        (credentials,) = self.worker.data.rglob("node.kubeconfig")
        command = ["create", "--raw=/ui/machine", "-f", str(file), f"--kubeconfig={credentials}"]
        self.assertIn("orbidden", self.worker.machine.run([kubectl_path(), *command], check=False).errors)

    def test_a_silent_supervisor_is_unknown(self):
        self.worker.service.send(signal.SIGSTOP)
        try:
            self.expect("worker has not reported for")
            status = self.first.martlet("status", "-o", "json", "--data-dir", self.first.data, check=False)
        finally:
            self.worker.service.send(signal.SIGCONT)
        self.assertEqual((status.status, json.loads(status.output)["verdict"]), (1, "unknown"))

    def test_a_part_that_is_killed_in_a_loop(self):
        for _ in range(3):
            (pid,) = wait_until("the proxy runs", lambda: self.worker.part("proxy"))
            self.worker.machine.kill(pid, signal.SIGKILL)
            wait_until("it has ended", lambda pid=pid: pid not in self.worker.part("proxy"))
        self.expect("On worker, the process proxy-worker keeps exiting, last with signal 9")
