"""Network policies on two machines: a new pod, the Ingress, and a pod that forges its source address."""

import signal
import socket
import struct
from ipaddress import ip_network

import images
import shop
from api import is_ready, manifest
from harness import url_host, wait_until

from .case import NAMESPACE, ask, quick, wait_for_pod
from .families import NODE_PORT, PodCase

INGRESS = {
    "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}},
    "podSelector": {"matchLabels": {"k8s-app": "martlet-ingress"}},
}


class Policies(PodCase):
    flags = ()

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.first, cls.worker = cls.cluster.install("a"), cls.cluster.install("b")
        cls.first.flags += cls.flags
        cls.cluster.found(cls.first)
        cls.cluster.join_worker(cls.worker)
        cls.run_pods("a", "b")

    def isolate(self, app, **spec):
        spec["podSelector"] = {"matchLabels": {"app": app}}
        self.first.api.apply(manifest("NetworkPolicy", app, NAMESPACE, spec=spec))

    def is_isolated(self, name):
        return f'"{NAMESPACE}/{name} ' in self.worker.machine.run(["nft", "list ruleset"]).output

    def create_pod(self, name, node, **container):
        pod = manifest("Pod", name, NAMESPACE, spec=shop.pod_spec("back") | {"nodeName": node})
        pod["metadata"]["labels"] = {"app": name}
        del pod["spec"]["containers"][0]["readinessProbe"]
        pod["spec"]["containers"][0] |= container
        self.first.api.apply(pod)

    def gets_answer(self, address, port):
        """Whether a client outside gets any answer within half a second."""
        try:
            with socket.create_connection((address, port), 0.5) as client:
                client.sendall(f"GET {shop.PATH} HTTP/1.0\r\nHost: {shop.HOST_NAME}\r\n\r\n".encode())
                return b" 200 " in client.recv(100)
        except TimeoutError:
            return False

    def check_a_new_pod(self):
        self.isolate("held", policyTypes=["Egress"])
        (proxy,) = self.worker.part("proxy")
        self.worker.machine.kill(proxy, signal.SIGSTOP)
        try:
            self.create_pod("held", "b")
            self.create_pod("free", "b")
            wait_for_pod(self.first.api, "free")
            wait_until("the selected pod waits", lambda: any(
                event["reason"] == "WaitingForNetworkPolicy" for event in self.first.api.items("Event", NAMESPACE)))
            self.assertFalse(is_ready(self.first.api.get("Pod", "held", NAMESPACE)))
        finally:
            self.worker.machine.kill(proxy, signal.SIGCONT)
        wait_for_pod(self.first.api, "held")

        self.first.kubectl("delete", "pod", "held", "-n", NAMESPACE, "--force")
        self.isolate("free")
        wait_until("the proxy has written new rules", lambda: self.is_isolated("free"))
        self.assertTrue(self.is_isolated("held"), "a pod loses its rules during its grace period")

    def check_the_ingress(self):
        self.isolate("b")
        wait_until("the policy holds", lambda: self.is_isolated("b"))
        ingress = shop.ingress("back", NAMESPACE, shop.HOST_NAME, "back", "")
        del ingress["spec"]["tls"]
        self.first.api.apply(ingress)
        wait_until("the port is open", lambda: [self.gets_answer(self.worker.address, shop.HTTP)], tolerate=(OSError,))
        self.assertFalse(self.gets_answer(self.worker.address, shop.HTTP), "the pod's own node passes the policy")

        self.isolate("b", ingress=[{"from": [INGRESS]}])
        for host in self.cluster.hosts:
            self.assertEqual(ask(host.address, shop.HTTP), ["back"])
            block = self.first.api.get("Node", host.name)["spec"]["podCIDR"]
            source = "".join(f"{word:08X}" for (word,) in struct.iter_unpack("=I", ip_network(block)[-1].packed))
            self.assertIn(f"{source}:", self.in_pod("b", "cat /proc/net/tcp /proc/net/tcp6"), f"no client in {block}")
        self.assertFalse(self.gets_answer(self.first.address, NODE_PORT), "a node port passes as the Ingress")

    def check_forged_sources(self):
        def arrives(source, target):
            """Whether the pod `a` gets the forger's pings. A health check may ping it too, but not this often."""
            counters = "awk '/^Icmp: [0-9]/ {n += $10} /^Icmp6InEchos/ {n += $2} END {print n}' /proc/net/snmp /proc/net/snmp6"
            before = int(self.in_pod("a", f"busybox {counters}"))
            self.in_pod("forger", f"busybox ip address add {source} dev lo; "
                        f"timeout 0.4 busybox ping -c 20 -i 0.001 -I {source} {target}")
            return int(self.in_pod("a", f"busybox {counters}")) - before >= 10

        self.create_pod("forger", "a", securityContext={"capabilities": {"add": ["NET_ADMIN"]}})
        self.create_pod("neighbour", "a")
        for name in "forger", "neighbour":
            wait_for_pod(self.first.api, name)
        for target, own, neighbour, remote in zip(*map(self.pod_ips, ["a", "forger", "neighbour", "b"]), strict=True):
            wait_until("its own address passes", lambda own=own, target=target: arrives(own, target))
            self.assertFalse(arrives(neighbour, target))
            self.assertFalse(arrives(remote, target))
            self.first.machine.run(["busybox", "wget", "-qO-", f"http://{url_host(neighbour)}:{images.PORT}/ready"])


class ByRoutes(Policies):
    @quick
    def test_a_selected_pod_starts_after_its_rules(self):
        self.check_a_new_pod()

    @quick
    def test_policies_see_the_ingress_as_a_pod(self):
        self.check_the_ingress()

    @quick
    def test_a_pod_sends_only_from_its_own_address(self):
        self.check_forged_sources()


class DualStackByVXLAN(Policies):
    families = (6, 4)
    flags = ("--cluster-cidr=fd00:42::/56,10.42.0.0/16", "--pod-network=vxlan")

    def test_all_of_it(self):
        self.check_a_new_pod()
        self.check_the_ingress()
        self.check_forged_sources()
