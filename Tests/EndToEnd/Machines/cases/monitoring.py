"""Scrapes a cluster from outside, at the ports and with the token that kube-prometheus-stack's ServiceMonitors use."""

import json
import re
import ssl
import urllib.error
import urllib.request

import shop
from api import manifest
from harness import wait_until

from .case import NAMESPACE, Case, quick, wait_for_pod

PROCESS = ["process_cpu_seconds_total", "process_resident_memory_bytes", "kubernetes_build_info git_version=v1.37.0"]
CLIENT = [*PROCESS, "rest_client_requests_total code=200 method=GET", "rest_client_request_duration_seconds_count verb=GET"]
# Scheme, port, and the series that must be above zero: a name, then the labels by which rules select.
JOBS = {
    "apiserver": ("https", 6443, [
        *PROCESS, "apiserver_request_total verb=LIST code=200",
        "apiserver_request_sli_duration_seconds_bucket verb=GET scope=resource le=1",
        "apiserver_request_sli_duration_seconds_bucket verb=LIST scope=cluster le=5",
        "apiserver_request_sli_duration_seconds_bucket verb=LIST scope=cluster le=30",
        "apiserver_client_certificate_expiration_seconds_count"]),
    "kubelet": ("https", 10250, [
        *CLIENT, "kubelet_node_name", "kubelet_running_pods", "kubelet_pod_worker_duration_seconds_bucket le=65.536",
        "kubelet_certificate_manager_client_ttl_seconds", "kubelet_certificate_manager_server_ttl_seconds"]),
    "scheduler": ("https", 10259, [
        *CLIENT, "scheduler_scheduling_attempt_duration_seconds_count",
        "scheduler_scheduling_algorithm_duration_seconds_count", "scheduler_pod_scheduling_sli_duration_seconds_sum"]),
    "controllers": ("https", 10257, [*CLIENT, "workqueue_adds_total", "workqueue_queue_duration_seconds_sum"]),
    "proxy": ("http", 10249, [
        *CLIENT, "kubeproxy_sync_proxy_rules_duration_seconds_sum", "kubeproxy_network_programming_duration_seconds_sum"]),
    "store": ("http", 2381, ["etcd_server_has_leader"]),
}


def total(page: str, selector: str) -> float | None:
    """The sum of the selected series; None without any."""
    name, *wanted = selector.split()
    values = [float(value) for labels, value in re.findall(rf"^{name}(?:{{(.*)}})? (\S+)$", page, re.MULTILINE)
              if set(wanted) <= set(labels.replace('"', "").split(","))]
    return sum(values) if values else None


class Monitoring(Case):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.host = cls.cluster.install("watched")
        cls.host.flags = ["--expose-metrics", "--no-ingress"]
        api = cls.cluster.found(cls.host).api
        shop.make_namespace(api, NAMESPACE)
        api.apply(manifest("Pod", "client", NAMESPACE, spec=shop.pod_spec("back")))
        cls.host.kubectl("create", "clusterrolebinding", "prometheus", "--clusterrole=system:monitoring",
                         f"--serviceaccount={NAMESPACE}:default")
        cls.token = cls.host.kubectl("create", "token", "default", "-n", NAMESPACE).output.strip()
        wait_for_pod(api, "client")

    def scrape(self, job: str, path: str = "/metrics", with_token: bool = True) -> str:
        scheme, port, _ = JOBS[job]
        headers = {"Authorization": f"Bearer {self.token}"} if with_token else {}
        request = urllib.request.Request(f"{scheme}://{self.host.address}:{port}{path}", headers=headers)
        with urllib.request.urlopen(request, timeout=60, context=ssl._create_unverified_context()) as response:
            page = response.read().decode()
        lines = [line.rpartition(" ")[0] for line in page.splitlines() if path.startswith("/metrics")]
        self.assertEqual(len(lines), len(set(lines)), f"{job} repeats a family or a series")
        return page

    def wait_for(self, job: str, selector: str, condition=bool) -> None:
        wait_until(f"{job} has {selector}", lambda: condition(total(self.scrape(job), selector)), tolerate=(OSError,))

    @quick
    def test_every_job_has_what_the_rules_read(self) -> None:
        for job, (scheme, _, selectors) in JOBS.items():
            page = self.scrape(job)
            for selector in selectors:
                if not total(page, selector):
                    self.wait_for(job, selector)
            if job != "store":
                self.assertEqual(total(self.scrape(job, "/metrics/slis"), "kubernetes_healthcheck name=ping type=healthz"), 1)
            if scheme == "https":
                with self.assertRaisesRegex(urllib.error.HTTPError, "40[13]") as refusal:
                    self.scrape(job, with_token=False)
                refusal.exception.close()
        self.assertEqual(total(self.scrape("kubelet"), "kubelet_server_expiration_renew_errors"), 0)

    @quick
    def test_every_component_shows_its_status_and_flags(self) -> None:
        self.host.kubectl("create", "clusterrolebinding", "pages", "--clusterrole=system:kubelet-api-admin",
                          f"--serviceaccount={NAMESPACE}:default")
        for job in JOBS.keys() - {"store"}:
            self.assertIn("Emulation version: 1.37\n", self.scrape(job, "/statusz"), job)
            self.assertIn("\nlog-level=info\n", self.scrape(job, "/flagz"), job)

    @quick
    def test_queries_to_both_name_servers_are_counted(self) -> None:
        script = "for i in $(seq 40); do nslookup -type=srv none.default.svc.cluster.local; done; true"
        self.host.kubectl("exec", "-n", NAMESPACE, "client", "--", "sh", "-c", script)
        # nslookup repeats a slow query, so there may be more than 40.
        for selector in "coredns_dns_requests_total type=SRV proto=udp", "coredns_dns_responses_total rcode=NXDOMAIN":
            self.wait_for("kubelet", selector, lambda count: 40 <= (count or 0) < 80)
        self.wait_for("kubelet", "coredns_dns_requests_total type=SRV server=dns")

    @quick
    def test_each_use_of_a_certificate_near_its_end_is_counted(self) -> None:
        pki = self.host.data / "pki"
        self.host.machine.run(
            f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=brief -days 3 -CA {pki}/ca.crt "
            f"-CAkey {pki}/ca.key -addext basicConstraints=CA:false -keyout brief.key -out brief.crt".split())
        tls = ssl.create_default_context(cafile=pki / "ca.crt")
        tls.load_cert_chain(self.host.machine.disk / "brief.crt", self.host.machine.disk / "brief.key")
        name = "apiserver_client_certificate_expiration_seconds_bucket"
        for uses in 1, 2:
            urllib.request.urlopen(f"https://{self.host.address}:6443/version", context=tls).close()
            page = self.scrape("apiserver")
            self.assertEqual([total(page, f"{name} le={days * 86400}") for days in (2, 4)], [0, uses])

    @quick
    def test_an_api_service_without_a_server_is_reported(self) -> None:
        file = self.host.machine.disk / "service.json"
        file.write_text(json.dumps({
            "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {"name": "v1.example.com"},
            "spec": {"group": "example.com", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
                     "insecureSkipTLSVerify": True, "service": {"namespace": NAMESPACE, "name": "absent"}}}))
        self.host.kubectl("create", "--validate=false", "-f", str(file))
        self.wait_for("apiserver", "aggregator_unavailable_apiservice name=v1.example.com")
        page = self.scrape("apiserver")
        self.assertEqual(total(page, "aggregator_unavailable_apiservice name=v1.apps"), 0)
        self.assertEqual(total(page, "aggregator_unavailable_apiservice_total reason=ServiceNotFound"), 1)
