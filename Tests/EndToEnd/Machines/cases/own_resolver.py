"""A machine that runs dnsmasq on port 53, as Pi-hole does, and uses it as its resolver."""

import signal
import sys
from pathlib import Path

import images
import shop
from api import manifest
from cluster import HEALTHY
from harness import wait_until

from .case import NAMESPACE, Case, quick, traces, wait_for_pod

OUTSIDE = "192.0.2.77"
API_NAME = "kubernetes.default.svc.cluster.local"
# Serves an OCI image layout as a registry.
REGISTRY = """
import http.server, json, pathlib, sys
layout = pathlib.Path(sys.argv[1])
entry = json.loads((layout / "index.json").read_text())["manifests"][0]
class Registry(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        digest = self.path if "/blobs/" in self.path else entry["digest"]
        self.send_response(200)
        self.send_header("Content-Type", entry["mediaType"])
        self.end_headers()
        self.wfile.write((layout / "blobs/sha256" / digest[-64:]).read_bytes())
server = http.server.HTTPServer(("127.0.0.3", 5000), Registry)
print("listening", flush=True)
server.serve_forever()
"""


class OwnResolver(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.host = cls.cluster.install("pihole")
        cls.machine = cls.host.machine
        cls.fresh = traces(cls.machine)
        cls.machine.run(["sh", "-c", "echo nameserver ::1 >/etc/resolv.conf"])
        cls.start_dnsmasq()
        mirrors = cls.machine.disk / "registries.yaml"
        mirrors.write_text('mirrors: {registry.test: {endpoint: ["http://registry.test:5000"]}}')
        cls.host.flags += [f"--extra-config=node.private-registry={mirrors}"]
        cls.cluster.found(cls.host)
        shop.make_namespace(cls.host.api, NAMESPACE)
        for name, policy in ("usual", "ClusterFirst"), ("plain", "Default"):
            cls.host.api.apply(manifest("Pod", name, NAMESPACE, spec=shop.pod_spec("back") | {"dnsPolicy": policy}))
        for name in "usual", "plain":
            wait_for_pod(cls.host.api, name)

    @classmethod
    def start_dnsmasq(cls, *flags):
        command = ["dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", f"--address=/test/{OUTSIDE}"]
        cls.dnsmasq = cls.machine.start([*command, *flags], "dnsmasq")
        cls.dnsmasq.wait_for_text("started")

    def stop_dnsmasq(self):
        self.dnsmasq.send(signal.SIGKILL)
        self.dnsmasq.wait()

    def in_pod(self, script, pod="usual"):
        return self.host.kubectl("exec", "-n", NAMESPACE, pod, "--", "sh", "-c", script, check=False).output

    def resolves(self):
        address = self.host.api.get("Service", "kubernetes", "default")["spec"]["clusterIP"]
        found = self.in_pod(f"nslookup {API_NAME}; nslookup -type=A far.test")
        return address in found and OUTSIDE in found

    def assert_both_work(self):
        self.assertTrue(self.resolves())
        lookup = ["busybox", "nslookup", "-type=A", "far.test", self.machine.address]
        self.assertIn(OUTSIDE, self.machine.run(lookup).output)

    @quick
    def test_dnsmasq_came_first(self):
        self.assert_both_work()
        self.assertIn(OUTSIDE, self.in_pod("nslookup -type=A far.test", "plain"))

    @quick
    def test_tcp_reaches_cluster_dns(self):
        query = b"id\1\0\0\1\0\0\0\0\0\0\x0bdns-version\7cluster\5local\0\0\x10\0\1"
        framed = "".join(f"\\{byte:03o}" for byte in bytes([0, len(query)]) + query)
        server = "$(sed -n 's/nameserver //p' /etc/resolv.conf)"
        self.assertEqual(self.in_pod(f"printf '{framed}' | nc {server} 53 | tail -c 5"), "1.1.0")

    @quick
    def test_dnsmasq_comes_second(self):
        for flags in ["--bind-dynamic"], ["--bind-interfaces"], []:
            self.stop_dnsmasq()
            self.start_dnsmasq(*flags)
            self.assert_both_work()

    def test_the_verdict_names_a_dead_upstream_server(self):
        self.host.wait_for_verdict(HEALTHY)
        self.stop_dnsmasq()
        self.in_pod("nslookup -type=A unknown.test")
        self.host.wait_for_verdict("Pods on pihole get no answer from the name servers ::1", 40)
        self.start_dnsmasq()
        self.host.wait_for_verdict(HEALTHY, 20)

    def test_a_published_port_takes_no_queries(self):
        rule = "fib daddr type local udp dport 53 redirect to :5300"
        chain = f"chain c {{ type nat hook prerouting priority -100; {rule}; }}"
        self.machine.run(["nft", f"table ip other {{ {chain}; }}"])
        self.addCleanup(self.machine.run, ["nft", "delete table ip other"])
        self.assertTrue(self.resolves())

    def test_cleared_rules_come_back(self):
        for command in "flush ruleset", "flush table inet martlet-dns":
            self.machine.run(["nft", command])
            wait_until("names resolve", self.resolves)

    def test_policies_see_port_53(self):
        for port in 10253, 53:
            spec = {"podSelector": {}, "egress": [{"ports": [{"port": port, "protocol": "UDP"}]}]}
            self.host.api.apply(manifest("NetworkPolicy", "dns", NAMESPACE, spec=spec))
            wait_until("the policy counts", lambda allowed=port == 53: self.resolves() == allowed)

    @quick
    def test_a_pull_does_not_wait_for_a_dead_name_server(self):
        self.stop_dnsmasq()
        for program in [Path(__file__).parent.parent / "name_servers.py"], ["-c", REGISTRY, images.layout("back")]:
            server = self.machine.start([sys.executable, *program], "servers")
            self.addCleanup(server.send, signal.SIGKILL)
            server.wait_for_text("listening")
        settings = r"nameserver 127.0.0.2\nnameserver 127.0.0.3\noptions timeout:30\n"
        self.machine.run(["sh", "-c", f"printf '{settings}' >/etc/resolv.conf"])
        spec = shop.pod_spec("back")
        spec["containers"][0] |= {"image": "registry.test/back:1", "imagePullPolicy": "Always"}
        self.host.api.apply(manifest("Pod", "pulled", NAMESPACE, spec=spec))
        wait_until("it runs", lambda: self.host.api.get("Pod", "pulled", NAMESPACE)["status"]["phase"] == "Running", 28)

    @quick
    def test_down_leaves_nothing(self):
        # A server that is killed can't remove its rules.
        for part in "up", "node", "dns":
            for pid in self.host.part(part):
                self.machine.run(["sh", "-c", f"kill -9 {pid}"], check=False)
        # As if `martlet up` had been killed between starting a component and writing its pid file.
        (record,) = Path(self.host.data).glob("run/ingress-*.pid")
        record.unlink()
        self.host.martlet("down", "--data-dir", self.host.data)
        self.stop_dnsmasq()
        self.assert_no_traces(self.machine, self.fresh)
