"""Three machines and a worker, with a virtual IP and a DNS domain. The verdict names each fault, and is healthy between them."""

import contextlib
import json
import signal
import socket
import time

import shop
from api import API
from cluster import HEALTHY, NODE_READY, MachineCluster
from harness import Failure, wait_until

from .case import NAMESPACE, Case, run_back


class OneAddress(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.address = cls.site.network.addresses(200)[0]
        first = cls.cluster.install("a")
        first.flags.append("--cluster-domain=corp.example")
        cls.cluster.found(first)
        for name in "b", "c":
            cls.cluster.join(cls.cluster.install(name))

    def holders(self):
        hosts = [host for host in self.cluster.control_plane if host.machine.is_on]
        return [host for host in hosts if f" {self.address}/" in host.machine.run(["ip", "address"]).output]

    def holder(self):
        return wait_until("one machine holds the address", lambda: len(found := self.holders()) == 1 and found[0])

    def seconds_until_served(self):
        began = time.monotonic()

        def is_served():
            with contextlib.closing(shop.Connection(self.address, shop.BALANCER)) as connection:
                connection.sock = socket.create_connection((self.address, shop.BALANCER), 0.3)
                return connection.get() == ["back"]

        wait_until("the address serves", is_served, tolerate=shop.REQUEST_ERRORS, interval=0.05)
        return time.monotonic() - began

    def test_joined_machines_are_healthy_and_have_the_domain(self):
        self.cluster.wait_for_verdict(HEALTHY)
        b = self.cluster.control_plane[1]
        run_back(b.api, "inside", "b", 30070)
        self.assertIn("svc.corp.example", b.kubectl("exec", "-n", NAMESPACE, "inside", "--", "cat", "/etc/resolv.conf").output)
        b.kubectl("get", "--raw=/version", "--tls-server-name=kubernetes.default.svc.corp.example")
        b.kubectl("delete", "pod", "-n", NAMESPACE, "inside")

    def test_the_address_is_added_later_on_one_machine(self):
        a, b, _ = self.cluster.control_plane
        b.stop(signal.SIGTERM)
        refusal = b.martlet("up", "--data-dir", b.data, "--virtual-ip=203.0.113.9", check=False)
        self.assertIn("not a host's address in the subnet", refusal.errors)
        refusal = b.martlet("up", "--data-dir", b.data, f"--virtual-ip={self.site.network.gateway}", check=False)
        self.assertIn("another host has the virtual IP", refusal.errors)
        b.up(f"--virtual-ip={self.address}")
        for host in self.cluster.control_plane:
            wait_until(f"{host} has it", lambda host=host: self.address in host.kubeconfig.read_text())
        self.holder()
        self.assertIn(f"https://{self.address}:6443", wait_until("a join command", a.join_command, tolerate=(Failure,)))
        worker = self.cluster.join_worker(self.cluster.install("worker"))
        self.cluster.wait_until_whole()
        run_back(a.api, "back", worker.name, 30080)
        a.api.apply(shop.service("balancer", NAMESPACE, "back", shop.BALANCER, type="LoadBalancer"))
        site = shop.ingress("site", NAMESPACE, shop.HOST_NAME, "back", "")
        del site["spec"]["tls"]
        a.api.apply(site)
        for kind, name in ("Service", "balancer"), ("Ingress", "site"):
            def published(kind=kind, name=name):
                return [each["ip"] for each in a.api.get(kind, name, NAMESPACE)["status"]["loadBalancer"].get("ingress", [])]
            wait_until(f"the {kind} has the address alone", lambda: published() == [self.address])
        self.seconds_until_served()
        self.assertEqual(shop.get(self.address, shop.HTTP), ["back"])
        self.cluster.wait_for_verdict(HEALTHY)

    def test_it_outlasts_a_power_cut_and_a_planned_stop(self):
        lost = self.holder()
        lost.machine.lose_power()
        self.assertLess(self.seconds_until_served(), 5)
        self.cluster.wait_for_verdict("1 store member does not answer")
        lost.machine.power_on()
        lost.up()
        self.cluster.wait_for_verdict(HEALTHY)
        stopped = self.holder()
        stopped.stop(signal.SIGTERM)
        self.assertLess(self.seconds_until_served(), 1)
        self.assertIsNot(self.holder(), stopped)
        stopped.up()
        killed = self.holder()
        killed.stop(signal.SIGKILL)
        wait_until("another machine has it", lambda: self.holder() is not killed)
        killed.up()

    def test_it_leaves_a_machine_whose_part_hangs(self):
        for part in "apiserver", "ingress":
            host = self.holder()
            with self.hung([host], part):
                wait_until(f"it leaves the hung {part}", lambda host=host: self.holder() is not host, 20)
            self.cluster.wait_for_verdict(HEALTHY)

    @contextlib.contextmanager
    def hung(self, hosts, part):
        processes = [(host, pid) for host in hosts for pid in host.part(part)]
        for host, pid in processes:
            host.machine.kill(pid, signal.SIGSTOP)
        try:
            yield
        finally:
            for host, pid in processes:
                host.machine.kill(pid, signal.SIGCONT)

    def test_sites_stay_without_a_quorum(self):
        with self.hung(self.cluster.control_plane[:2], "store"):
            time.sleep(15)
            self.holder()
            self.assertEqual(shop.get(self.address, shop.HTTP), ["back"])
        self.cluster.wait_for_verdict(HEALTHY)

    def test_the_verdict_names_hung_controllers_a_dead_webhook_and_a_certificates_end(self):
        a = self.cluster.control_plane[0]
        with self.hung(self.cluster.control_plane, "controllers"):
            self.cluster.wait_for_verdict("No controller manager is working")
        self.cluster.wait_for_verdict(HEALTHY)
        rule = {"apiGroups": ["example.com"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}
        hook = {"name": "check.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"], "rules": [rule],
                "clientConfig": {"service": {"namespace": NAMESPACE, "name": "absent"}}}
        file = a.machine.disk / "hook.json"
        file.write_text(json.dumps({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
                                    "metadata": {"name": "check"}, "webhooks": [hook]}))
        a.kubectl("apply", "-f", str(file))
        self.cluster.wait_for_verdict("The webhook check.example.com refuses")
        a.kubectl("delete", "-f", str(file))
        a.api.apply(shop.ingress("site", NAMESPACE, shop.HOST_NAME, "back", "tls"))
        self.cluster.wait_for_verdict('Secret "tls" not found')
        a.api.apply(shop.tls_secret(NAMESPACE))
        self.cluster.wait_for_verdict("expires at")
        self.cluster.wait_for_verdict(HEALTHY)

    def test_the_verdict_names_a_manifest_until_it_is_mended_or_deleted(self):
        files = [host.data / "manifests/mine.yaml" for host in self.cluster.control_plane]
        good = json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "mine", "namespace": "default"}})
        for mend in lambda file: file.write_text(good), lambda file: file.write_text(good), lambda file: file.unlink():
            for file in files:
                file.write_text("kind: [")
            self.cluster.wait_for_verdict("A manifest can't be applied")
            for file in files:
                mend(file)
            self.cluster.wait_for_verdict(HEALTHY)

    def test_a_copy_of_a_worker_is_refused_and_a_move_is_not(self):
        (worker,) = self.cluster.workers
        copy = self.cluster.install("copy")
        copy.machine.run(["cp", "-a", worker.data, copy.data], check=False)
        for _ in range(2):
            refusal = copy.martlet("up", "--data-dir", copy.data, check=False)
            self.assertIn(f"the same data directory as the one at {worker.address}", refusal.errors)
        self.assertEqual(copy.containers(), set())
        self.assertIn("the same data directory", copy.martlet("leave", "--data-dir", copy.data, check=False).errors)
        worker.machine.lose_power()
        worker.machine.power_on(self.site.new_address())
        worker.launch(["martlet", "up"]).wait_for_text(NODE_READY)
        self.cluster.wait_until_whole()

    def test_a_member_takes_its_place_back_from_a_copy(self):
        a, _, c = self.cluster.control_plane
        copy = self.cluster.install("twin")
        c.stop(signal.SIGTERM)
        copy.machine.run(["cp", "-a", c.data, copy.data], check=False)
        c.machine.lose_power()
        copy.up()
        c.machine.power_on()
        self.assertIn("its volumes may be the newer ones", c.martlet("up", "--data-dir", c.data, check=False).errors)
        copy.machine.lose_power()
        (c.data / ".martlet-copy-of").unlink()
        c.up()
        self.assertIn([f"https://{c.address}:2380"], [member["peerURLs"] for member in a.store_members()])
        self.cluster.wait_for_verdict(HEALTHY)

    def test_it_avoids_a_machine_whose_port_is_taken(self):
        host = self.holder()
        host.martlet("down", "--data-dir", host.data)
        stranger = host.machine.start(["busybox", "httpd", "-f", "-p", "80"], log="httpd")
        host.up()
        self.cluster.wait_for_verdict("Another program has port 80")
        wait_until("its priority is low", lambda: (host.data / "run/keepalived.priority").read_text() == "40\n")
        stranger.send(signal.SIGKILL)
        self.cluster.wait_for_verdict(HEALTHY)

    def test_the_first_machine_is_removed_by_name_after_its_node(self):
        a, b, _ = self.cluster.control_plane
        a.machine.lose_power()
        self.seconds_until_served()
        wait_until("the Node is deleted", lambda: b.kubectl("delete", "node", "a"), tolerate=(Failure,))
        b.martlet("remove", "a", "--data-dir", b.data)
        self.assertCountEqual([member["name"] for member in b.store_members()], ["b", "c"])

    def test_an_unchanged_flag_does_not_bring_a_removed_address_back(self):
        _, b, c = self.cluster.control_plane
        for host, setting in (b, self.address), (c, "none"):
            host.stop(signal.SIGTERM)
            host.up(f"--virtual-ip={setting}")
        wait_until("nobody has the address", lambda: self.address not in b.kubeconfig.read_text() and not self.holders())
        b.stop(signal.SIGTERM)
        b.up(f"--virtual-ip={self.address}")
        self.assertIn("has since changed --virtual-ip to none", b.service.text)
        self.assertNotIn(self.address, b.kubeconfig.read_text())


class TwoClustersByIPv6(Case):
    """Two clusters share a LAN without IPv4, and each has a virtual IP."""

    families = (6,)

    def test_each_address_stays_with_its_cluster(self):
        def holders(address):
            machines = [machine for machine in self.site.machines if machine.is_on]
            return [machine.name for machine in machines if f" {address}/" in machine.run(["ip", "address"]).output]

        def answers(host, address):
            return wait_until(f"{address} answers", lambda: API(address, host.kubeconfig).items("Node"), tolerate=(Failure,))

        ours, theirs = (self.site.network.addresses(number)[0] for number in (200, 201))
        other = MachineCluster(self.site, self.build)
        for cluster, name, address in (self.cluster, "a", ours), (other, "x", theirs):
            first = cluster.install(name)
            first.flags.append(f"--virtual-ip={address}")
            cluster.found(first)
        b = self.cluster.join(self.cluster.install("b"))
        self.cluster.join(self.cluster.install("c"))
        self.assertIn(f"https://[{ours}]:6443", b.kubeconfig.read_text())
        self.assertEqual(len(answers(b, ours)), 3)
        (name,) = holders(ours)
        next(host for host in self.cluster.hosts if host.name == name).machine.lose_power()
        wait_until("another machine has the address", lambda: holders(ours), 5)
        self.assertEqual(len(answers(b, ours)), 3)
        self.assertEqual((len(holders(ours)), holders(theirs)), (1, ["x"]))
        self.assertEqual(len(answers(other.hosts[0], theirs)), 1)
        other.wait_for_verdict(HEALTHY)
