"""IPv6-only and dual-stack clusters of two control-plane machines and a worker, and all network paths to a pod."""

import signal
from ipaddress import ip_address

import images
import shop
from api import manifest
from cluster import DEFAULT_TIMEOUTS
from harness import CommandFailed, url_host, wait_until

from .case import NAMESPACE, Case, ask, traces, wait_for_pod

NODE_PORT, HOST_PORT, BALANCER_PORT = 30080, 8081, 8082


def versions(addresses):
    return tuple(ip_address(address).version for address in addresses)


class PodCase(Case):
    """Each node runs a pod that has the node's name. API requests go to the machine `first`."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster.timeouts = DEFAULT_TIMEOUTS

    @classmethod
    def run_pods(cls, *nodes):
        """Runs a pod on each node. The Service `back` selects the last node's pod."""
        api = cls.first.api
        shop.make_namespace(api, NAMESPACE)
        for node in nodes:
            pod = manifest("Pod", node, NAMESPACE, spec=shop.pod_spec("back") | {"nodeName": node})
            pod["metadata"]["labels"] = {"app": node}
            pod["spec"]["containers"][0]["ports"][0]["hostPort"] = HOST_PORT
            api.apply(pod)
        service = shop.service(
            "back", NAMESPACE, nodes[-1], BALANCER_PORT, type="LoadBalancer", ipFamilyPolicy="PreferDualStack"
        )
        service["spec"]["ports"][0]["nodePort"] = NODE_PORT
        api.apply(service)
        for node in nodes:
            wait_for_pod(api, node)

    def pod_ips(self, name):
        return [entry["ip"] for entry in self.first.api.get("Pod", name, NAMESPACE)["status"]["podIPs"]]

    def cluster_ips(self, name="back"):
        return self.first.api.get("Service", name, NAMESPACE)["spec"]["clusterIPs"]

    def in_pod(self, name, script):
        return self.first.kubectl("exec", "-n", NAMESPACE, name, "--", "sh", "-c", script + "; true").output

    def reaches(self, pod, host, port=images.PORT):
        return self.in_pod(pod, f"timeout 3 wget -q -O - http://{url_host(host)}:{port}/ready") == "ready\n"

    def assert_reaches(self, pod, host, port=images.PORT):
        wait_until(f"pod {pod} reaches {host}, port {port}", lambda: self.reaches(pod, host, port), 40)

    def assert_reaches_api(self, pod):
        script = "nc -w 3 $KUBERNETES_SERVICE_HOST 443 -e true && echo open"
        wait_until(f"pod {pod} reaches the API", lambda: self.in_pod(pod, script) == "open\n", 40)

    def assert_machine_reaches(self, machine, host, port):
        command = ["busybox", "wget", "-q", "-O-", f"http://{url_host(host)}:{port}/ready"]
        wait_until(f"{machine} reaches {host}", lambda: machine.run(command, seconds=5), 40, (CommandFailed,))


class IPv6Alone(PodCase):
    families = (6,)
    # Flags that only the first machine gets.
    flags = ()

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.first = cls.cluster.install("a")
        cls.first.flags += cls.flags
        cls.before = traces(cls.first.machine)
        cls.cluster.found(cls.first)
        cls.cluster.join(cls.cluster.install("b"))
        cls.cluster.join_worker(cls.cluster.install("c", default_route=False))
        cls.run_pods("a", "b", "c")

    def test_nodes_have_their_machines_addresses(self):
        for host in self.cluster.hosts:
            node = self.first.api.get("Node", host.name)
            internal = [entry["address"] for entry in node["status"]["addresses"] if entry["type"] == "InternalIP"]
            self.assertEqual(internal, host.machine.addresses)
            self.assertNotRegex(host.service.text, "warning|network is not")

    def test_the_api_and_the_store(self):
        hosts = self.cluster.control_plane
        members = {member["peerURLs"][0] for member in self.first.store_members() if not member.get("isLearner")}
        self.assertEqual(members, {f"https://{url_host(host.address)}:2380" for host in hosts})
        for address in hosts[1].machine.addresses:
            logs = self.first.kubectl(f"--server=https://{url_host(address)}:6443", "logs", "-n", NAMESPACE, "c")
            self.assertEqual(logs.output, "back is listening\n")
        path = f"/api/v1/namespaces/{NAMESPACE}/pods/c:{images.PORT}/proxy/ready"
        self.assertEqual(self.first.kubectl("get", "--raw", path).output, "ready\n")
        self.assertIn(f"https://{url_host(hosts[1].address)}:6443", (self.first.data / "api-servers").read_text())
        self.assert_reaches_api("c")

    def test_pods_reach_each_other_and_the_outside(self):
        for source, target in "ab", "bc", "ca":
            self.assertEqual(versions(self.pod_ips(target)), self.families)
            for address in self.pod_ips(target):
                self.assert_reaches(source, address)
        for address in self.site.network.addresses(1):
            self.assertIn("1 packets received", self.in_pod("a", f"busybox ping -c 1 {address}"))

    def test_services_and_their_names(self):
        self.assertEqual(versions(self.cluster_ips()), self.families)
        for address, family in zip(self.cluster_ips(), self.families, strict=True):
            self.first.api.apply(shop.service(f"v{family}", NAMESPACE, "b", 80, ipFamilies=[f"IPv{family}"]))
            self.assertEqual(versions(self.cluster_ips(f"v{family}")), (family,))
            self.assert_reaches("a", f"v{family}", 80)
            self.assertIn(address, self.in_pod("b", f"nslookup back.{NAMESPACE}.svc.cluster.local"))
            for host in self.cluster.hosts:
                self.assert_reaches(host.name, address, BALANCER_PORT)
                self.assert_machine_reaches(host.machine, address, BALANCER_PORT)

    def test_clients_outside(self):
        ingress = shop.ingress("back", NAMESPACE, shop.HOST_NAME, "back", "")
        del ingress["spec"]["tls"]
        self.first.api.apply(ingress)
        for port in NODE_PORT, HOST_PORT, BALANCER_PORT, shop.HTTP:
            with self.subTest(port=port):
                for address in (address for host in self.cluster.hosts for address in host.machine.addresses):
                    self.assertEqual(ask(address, port), ["back"])

    def test_a_policy(self):
        a, c = ({"podSelector": {"matchLabels": {"app": name}}} for name in "ac")
        self.first.api.apply(manifest("NetworkPolicy", "only-a", NAMESPACE, spec=c | {"ingress": [{"from": [a]}]}))
        self.addCleanup(self.first.api.delete, "NetworkPolicy", "only-a", NAMESPACE)
        for address in self.pod_ips("c"):
            wait_until(f"{address} is closed to b", lambda address=address: not self.reaches("b", address), 40)
            self.assert_reaches("a", address)

    def test_a_restart_without_flags_keeps_the_pods(self):
        containers, addresses = self.first.containers(), self.pod_ips("a")
        self.first.stop(signal.SIGTERM)
        self.first.flags = []
        self.first.up()
        self.assertNotIn("overlaps", self.first.service.text)
        self.assertEqual((self.first.containers(), self.pod_ips("a")), (containers, addresses))
        for address in addresses:
            self.assert_reaches("b", address)

    def test_a_snapshot_brings_the_ranges_to_a_machine_with_two_nodes(self):
        snapshot, services = self.first.machine.disk / "snapshot.tar", self.cluster_ips()
        self.first.kubectl("delete", "pods", "--all", "-n", NAMESPACE)
        self.first.martlet("snapshot", "save", snapshot, "--data-dir", self.first.data)
        self.first.martlet("down", "--data-dir", self.first.data)
        self.assert_no_traces(self.first.machine, self.before)
        self.assertNotRegex(self.first.machine.run(["ip", "-6", "route"]).output, "(?m)^fd")
        for host in self.cluster.hosts:
            host.machine.lose_power()
        fresh = type(self).first = self.cluster.install("d")
        fresh.martlet("snapshot", "restore", snapshot, "--data-dir", fresh.data)
        fresh.flags.append("--nodes=2")
        self.cluster.found(fresh)
        self.run_pods("d-1", "d-2")
        for address in services:
            self.assert_reaches("d-1", address, BALANCER_PORT)
        for address in self.pod_ips("d-1"):
            self.assert_reaches("d-2", address)
        self.assert_reaches_api("d-2")


class DualStack(IPv6Alone):
    families = (4, 6)
    flags = ("--cluster-cidr=10.42.0.0/16,fd00:42::/56", "--service-cidr=10.43.0.0/16,fd00:43::/112")


class DualStackByVXLAN(IPv6Alone):
    families = (6, 4)
    flags = ("--cluster-cidr=fd00:42::/56,10.42.0.0/16", "--pod-network=vxlan")
