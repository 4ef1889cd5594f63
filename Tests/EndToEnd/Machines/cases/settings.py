"""A machine with a small MTU, a dead name server and a wrong clock; and the flags that describe a node."""

import signal
import sys
from pathlib import Path

import shop
from api import manifest
from harness import wait_until

from .case import NAMESPACE, Case, quick, wait_for_pod


class Settings(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.host = cls.cluster.install("odd")
        machine = cls.host.machine
        machine.run(["ip", "link", "set", machine.INTERFACE, "mtu", "1400"])
        cls.upstream = machine.start([sys.executable, Path(__file__).parent.parent / "name_servers.py"], "name-servers")
        cls.upstream.wait_for_text("listening")
        resolver = machine.disk / "resolv.conf"
        resolver.write_bytes(b"\xef\xbb\xbfnameserver 127.0.0.2\r\nnameserver 127.0.0.3\r\nsearch .\r\n")
        cls.host.flags += [
            f"--resolv-conf={resolver}", "--stub-domain=corp=127.0.0.4:5353", "--node-label=disk=ssd,empty=",
            "--node-taint=team=a:NoSchedule", "--max-pods=7", f"--node-ip={machine.address}", "--tls-san=api.corp",
        ]
        cls.cluster.found(cls.host)
        shop.make_namespace(cls.host.api, NAMESPACE)
        cls.host.api.apply(manifest("Pod", "back", NAMESPACE, spec=shop.pod_spec("back") | {"nodeName": "odd"}))
        wait_for_pod(cls.host.api, "back")

    def in_pod(self, script):
        return self.host.kubectl("exec", "-n", NAMESPACE, "back", "--", "sh", "-ec", script).output

    @quick
    def test_a_pod_has_the_mtu_of_the_link(self):
        self.assertIn(" mtu 1400 ", self.in_pod("ip link show eth0"))

    @quick
    def test_a_dead_name_server_is_avoided_and_answers_are_cached(self):
        found = self.in_pod("for n in $(seq 20); do nslookup -type=A new$n.test; nslookup -type=A same.test; done")
        self.assertEqual(found.count("127.0.0.3"), 40, found)
        # Each of the node's two DNS processes detects the dead server by itself, and the client may repeat a slow query.
        self.assertIn(self.upstream.text.count("127.0.0.2 new"), range(1, 5))
        self.assertIn(self.upstream.text.count("127.0.0.3 same"), range(1, 5))

    @quick
    def test_a_stub_domain_has_its_own_server(self):
        found = self.in_pod("for n in $(seq 10); do nslookup -type=A secret$n.corp; done")
        self.assertEqual(found.count("127.0.0.4"), 10, found)
        self.assertNotRegex(self.upstream.text, r"127\.0\.0\.[23] secret")

    @quick
    def test_the_root_is_no_search_domain(self):
        self.assertIn("svc.cluster.local cluster.local\n", self.in_pod("cat /etc/resolv.conf"))

    @quick
    def test_the_node_is_as_the_flags_say(self):
        node = self.host.api.get("Node", "odd")
        self.assertEqual([node["metadata"]["labels"][key] for key in ("disk", "empty")], ["ssd", ""])
        self.assertIn({"key": "team", "value": "a", "effect": "NoSchedule"}, node["spec"]["taints"])
        self.assertEqual(node["status"]["allocatable"]["pods"], "7")

    @quick
    def test_the_certificate_has_the_name(self):
        for name, works in ("api.corp", True), ("other.corp", False):
            outcome = self.host.kubectl("--tls-server-name", name, "get", "--raw", "/readyz", check=False)
            self.assertEqual(outcome.output == "ok", works)

    def test_a_taint_that_comes_too_late_is_reported(self):
        self.host.stop(signal.SIGTERM)
        self.host.up("--node-taint=late:NoSchedule")
        wait_until("the event", lambda: any("lacks late:" in event["message"] for event in self.host.api.items("Event")))

    @quick
    def test_a_clock_in_the_past_is_named(self):
        self.host.stop(signal.SIGTERM)
        service = self.host.launch(["faketime", "-m", "--exclude-monotonic", "-f", "-30d", "martlet", "up"])
        service.wait_for_text("waiting for this machine's clock")
        self.assertEqual(self.host.part("store"), set())
