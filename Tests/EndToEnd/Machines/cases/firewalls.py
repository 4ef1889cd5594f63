"""Firewalls on the machines: the pods' traffic passes, and nothing else."""

import socket

from harness.machine import ip

from .pod_paths import PodPaths


class Firewalls(PodPaths):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster.found(cls.cluster.install("a"))
        cls.cluster.join_worker(cls.cluster.install("b"))
        cls.deploy()

    def on_all(self, script):
        return [host.machine.run(["sh", "-ec", script]).output for host in self.cluster.hosts]

    def assert_only_pods_pass(self, guards_ports=True):
        self.assert_traffic(60)
        host, pod = self.cluster.hosts[0], self.pod_address("a")
        ip(f"route replace {pod} via {host.address}")
        self.assertRaises(OSError, socket.create_connection, (pod, 8080), 1)
        health = self.in_pod("client", f"timeout 2 wget -qO- http://{host.address}:10256/livez", check=False)
        self.assertEqual(health.status != 0, guards_ports)

    def test_docker(self):
        for program in ("iptables-nft", "iptables-legacy"):
            self.on_all(f"{program} -N DOCKER-USER; {program} -A FORWARD -j DOCKER-USER; {program} -P FORWARD DROP")
            self.assert_only_pods_pass(guards_ports=False)

    def test_the_operators_rules_come_first(self):
        rule = f"FORWARD -d {self.pod_address('b')} -j REJECT"
        self.on_all(f"iptables -P FORWARD DROP; iptables -F FORWARD; iptables -A {rule}")
        self.addCleanup(self.on_all, f"iptables -D {rule}")
        self.on_all("until iptables -S FORWARD | grep martlet-pods; do sleep 0.2; done")
        self.assertIn("refused", self.in_pod("client", f"wget -O- {self.pod_address('b')}:8080", check=False).errors)

    def test_nftables_and_its_reload(self):
        self.addCleanup(self.on_all, "nft delete table inet filter")
        for _ in range(2):
            self.on_all("""nft 'flush ruleset; table inet filter {
                chain input { type filter hook input priority 0; ip protocol icmp drop
                    ct state established,related accept; iif lo accept; tcp dport { 6443, 10250 } accept; counter reject; }
                chain forward { type filter hook forward priority 0; policy drop; }; }'""")
            self.assert_only_pods_pass()
        self.wait_for_paths(state="up", transport="routes")

    def test_ufw_and_its_reload(self):
        self.on_all("ufw logging off; ufw allow 6443,10250/tcp; ufw --force enable")
        self.assert_only_pods_pass()
        self.on_all("ufw reload")
        self.assert_only_pods_pass()

    def test_down_takes_the_rules_back(self):
        self.on_all("iptables -P FORWARD DROP; until iptables -S FORWARD | grep martlet-pods; do sleep 0.2; done")
        for host in reversed(self.cluster.hosts):
            host.martlet("down", "--data-dir", host.data)
        for rules in self.on_all("iptables-nft -S; iptables-legacy -S; ip6tables -S; nft list ruleset"):
            self.assertNotIn("martlet", rules)
            self.assertIn("-P FORWARD DROP", rules)
