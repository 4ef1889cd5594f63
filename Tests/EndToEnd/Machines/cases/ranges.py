"""How `martlet up` handles the machine's networks: address ranges that collide, a firewall, a NAT."""

import json
import signal
import subprocess
from pathlib import Path

import images
from cluster import CLUSTER_READY, NODE_READY, Host, MachineCluster
from harness import Site

from .case import NAMESPACE, Case, quick, traces
from .families import BALANCER_PORT, PodCase


def network(host):
    return json.loads((host.data / "machine.json").read_text())["network"]


class Ranges(Case):
    """The LAN lies in the default service range."""

    @classmethod
    def setUpClass(cls):
        cls.site = cls.enterClassContext(Site(prefix="10.100.0"))
        cls.cluster = MachineCluster(cls.site, cls.build)
        cls.first = cls.cluster.install("first")
        for route in "0.0.0.0/1", "10.244.7.0/24 table 52":
            cls.first.machine.run(["ip", "route", "add", *route.split(), "via", cls.site.network.gateway])
        cls.first.up("--vxlan-port=4790")

    def newcomer(self, name="newcomer"):
        host = self.cluster.install(name)
        self.addCleanup(host.machine.lose_power)
        return host

    def assert_refused(self, host, command, cause):
        before = traces(host.machine)
        outcome = host.machine.run([*command, "--data-dir", host.data], check=False, seconds=60)
        self.assertGreater(outcome.status, 0, outcome)
        self.assertIn(cause, outcome.errors)
        self.assert_no_traces(host.machine, before)

    @quick
    def test_a_new_cluster_avoids_the_machines_networks(self):
        self.assertEqual(self.first.api.get("Node", "first")["spec"]["podCIDR"], "10.245.0.0/24")
        self.assertEqual(self.first.api.get("Service", "kubernetes", "default")["spec"]["clusterIP"], "10.246.0.1")
        self.first.machine.run(["busybox", "ping", "-c", "1", self.site.network.gateway])

    @quick
    def test_a_join_that_collides_is_refused(self):
        host = self.newcomer()
        host.machine.run(["ip", "address", "add", "10.246.3.4/24", "dev", "eth0"])
        for flags in [], ["--control-plane"]:
            self.assert_refused(host, self.first.join_command(*flags), "overlaps the subnet 10.246.3.0/24 on eth0")
        self.assertEqual(list(host.data.rglob("*.key")), [])
        self.assertEqual(len(self.first.store_members()), 3)
        self.assert_refused(host, [*self.first.join_command(), "--vxlan-port=1"], "the cluster's 4790")
        self.assert_refused(host, ["martlet", "up", "--service-cidr=10.96.0.0/12"], "the subnet 10.100.0.0/24")

    @quick
    def test_a_worker_learns_the_network(self):
        host = self.newcomer("worker")
        host.launch(self.first.join_command()).wait_for_text(NODE_READY)
        self.assertEqual(network(host), network(self.first))
        words = {word for pid in host.part("node") for word in host.machine.processes()[pid]}
        self.assertLessEqual({"10.246.0.0/16", "--vxlan-port=4790"}, words)
        self.assertNotIn("network is not", host.service.text)
        host.martlet("leave", "--data-dir", host.data)

    def test_a_second_cluster_on_the_machine(self):
        second = Host(self.site.add("unused"), self.build)
        second.machine = self.first.machine
        second.up("--store-ports=3379", "--api-port=7443")
        self.addCleanup(second.stop, signal.SIGINT)
        self.assertEqual(network(second), {"cluster-cidr": "10.247.0.0/16", "service-cidr": "10.248.0.0/16"})
        for address in "10.245.0.1", "10.247.0.1":
            second.machine.run(["busybox", "ping", "-c", "1", address])

    def test_a_range_is_fixed_and_the_store_remembers_it(self):
        recorded = network(self.first)
        self.first.stop(signal.SIGINT)
        self.assert_refused(self.first, ["martlet", "up", "--cluster-cidr=10.7.0.0/16"], "the cluster's 10.245.0.0/16")
        (self.first.data / "machine.json").unlink()
        self.first.up()
        self.assertEqual(network(self.first), recorded)


class ClosedPorts(PodCase):
    def test_nodes_in_namespaces_pass_the_machines_firewall(self):
        host = type(self).first = self.cluster.install("n")
        self.addCleanup(host.machine.lose_power)
        for hook in "input", "forward":
            rules = f"type filter hook {hook} priority 0; policy drop; iif lo accept;"
            rules += "iif eth0 tcp dport 6443 accept;"
            host.machine.run(["nft", f"table inet filter {{ chain {hook} {{ {rules} }}; }}"])
        before = host.machine.run(["nft", "list ruleset"]).output
        host.up("--nodes=2", "--isolate-network", "--preload-image", images.layout("back"))
        self.run_pods("n-1", "n-2")
        self.assert_reaches("n-1", "back", BALANCER_PORT)
        self.assert_reaches_api("n-2")
        self.assertIn("1 packets received", self.in_pod("n-1", f"busybox ping -c 1 {self.site.network.gateway}"))
        host.stop(signal.SIGINT)
        self.assertEqual(host.machine.run(["nft", "list ruleset"]).output, before)

    def test_up_names_a_dead_path_and_the_commands_that_open_the_ports(self):
        first = type(self).first = self.cluster.install("a")
        first.flags.append("--pod-network=vxlan")
        self.cluster.found(first)
        worker, member = self.cluster.install("b"), self.cluster.install("c")
        rules = "type filter hook input priority 0; policy drop; iif lo accept; ct state established accept;"
        for host in worker, member:
            host.machine.run(["nft", f"table inet filter {{ chain input {{ {rules} }}; }}"])
        text = self.cluster.join_worker(worker).service.text
        self.assertRegex(text, r"but the pods' network is not:\s+the path to a .*8472")
        for line in text.splitlines():
            if line.startswith("  nft "):
                worker.machine.run(line.split())
        self.run_pods("b", "a")
        self.assert_reaches("b", "back", BALANCER_PORT)

        service = member.launch(first.join_command("--control-plane"))
        service.wait_for_text("dport 8472 accept")
        member.machine.run(["sh", "-c", service.text.split("must allow the cluster's traffic: ")[1].split(";")[0]])
        service.wait_for_text(CLUSTER_READY)


class ExternalAddresses(PodCase):
    def test_two_machines_that_reach_each_other_only_through_a_nat(self):
        first = type(self).first = self.cluster.install("a")
        worker = Host(self.enterContext(Site()).add("b"), self.build)
        external = {first: "198.51.100.1", worker: "198.51.100.2"}
        inward = "".join(f"ip daddr {address} dnat to {host.address};" for host, address in external.items())
        outward = "".join(f"ip saddr {host.address} snat to {address};" for host, address in external.items())
        # The test's own network namespace is the NAT router. It has no hairpin NAT: a machine can't reach its own external address.
        rules = f"""table ip cloud {{
            chain in {{ type nat hook prerouting priority -100; {inward} }}
            chain out {{ type nat hook postrouting priority 100; {outward} }}
            chain between {{
                type filter hook forward priority 0; policy drop
                ip saddr {first.address} ip daddr {first.address} drop
                ct status dnat accept
            }}
        }}"""
        subprocess.run(["nft", "-f", "-"], input=rules, text=True, check=True)
        self.addCleanup(subprocess.run, ["nft", "delete table ip cloud"], check=True)
        forwarding = Path("/proc/sys/net/ipv4/ip_forward")
        self.addCleanup(forwarding.write_text, forwarding.read_text())
        forwarding.write_text("1")

        first.flags += [f"--node-external-ip={external[first]}", "--flannel-external-ip=true"]
        command = self.cluster.found(first).join_command()
        self.assertIn(f"https://{external[first]}:6443", command)
        self.assertIn(f"https://{first.address}:6443", first.join_command("--control-plane"))
        command += ["--node-external-ip", external[worker], "--preload-image", images.layout("back")]
        worker.launch(command).wait_for_text(NODE_READY)
        self.run_pods("b", "a")
        for name in "ab":
            self.assertEqual(first.kubectl("logs", "-n", NAMESPACE, name).output, "back is listening\n")
            self.assert_reaches_api(name)
        self.assert_reaches("b", "back", BALANCER_PORT)
        self.assertEqual((worker.data / "api-servers").read_text(), f"https://{external[first]}:6443\n")
