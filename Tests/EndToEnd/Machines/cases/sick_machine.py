"""A machine whose disk or network breaks under running pods."""

import os
import signal
import time

import registry
import shop
from api import manifest
from cluster import HEALTHY, NODE_READY, kubectl_path
from harness import wait_until

from .case import NAMESPACE, Case, ask, quick, run_back, wait_for_pod


class SickMachine(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.host = cls.cluster.install("sick")
        cls.host.flags += ["--store-ports", "2379"]
        registry.serve(cls.host)
        cls.api = cls.cluster.found(cls.host).api
        run_back(cls.api, "bystander", "sick", 30080)
        cls.bystander = cls.host.containers()

    def tearDown(self):
        self.assertEqual(ask(self.host.address, 30080), ["back"])
        self.assertEqual({each for each in self.host.containers() if each[0] == "back"}, self.bystander)

    def shell(self, script):
        self.host.machine.run(["sh", "-ec", script])

    def ready_condition(self, status, seconds=60):
        def find():
            conditions = self.api.get("Node", "sick")["status"]["conditions"]
            return next((each for each in conditions if (each["type"], each["status"]) == ("Ready", status)), None)

        condition = wait_until(f"Ready is {status}", find, seconds)
        self.host.wait_for_verdict(HEALTHY if status == "True" else "1 node is not ready")
        return condition

    @quick
    def test_the_network_is_restored(self):
        for damage in "echo 0 >/proc/sys/net/ipv4/ip_forward", "ip link set martlet0 down", "ip link delete martlet0":
            self.shell(damage)
            self.assertEqual(ask(self.host.address, 30080), ["back"])

    @quick
    def test_a_read_only_disk_is_reported_until_it_recovers(self):
        self.ready_condition("True")
        (folder,) = self.host.data.glob("*/runtime")
        self.shell(f"mount --bind -o ro {folder} {folder}")
        try:
            condition = self.ready_condition("False")
        finally:
            self.shell(f"umount --lazy {folder}")
        self.assertEqual(condition["reason"], "MachineProblem")
        self.assertIn("Read-only file system", condition["message"])
        self.ready_condition("True")

    @quick
    def test_pods_and_images_outlive_their_damaged_records(self):
        self.host.stop(signal.SIGTERM)
        for name in "sandbox.json", "shim.json", "container.json", "index.json", "nodes.json":
            (path,) = self.host.data.rglob(name)
            path.write_text("")
        self.host.up()
        self.assertIn("shop.example/back:1", self.host.martlet("image", "list", "--data-dir", self.host.data).output)

    @quick
    def test_a_pull_repairs_a_truncated_file(self):
        spec = shop.pod_spec("front", 7) | {"nodeName": "sick"}
        spec["containers"][0]["imagePullPolicy"] = "Always"
        self.api.apply(manifest("Pod", "before", NAMESPACE, spec=spec))
        wait_for_pod(self.api, "before")
        (program,) = (path for path in self.host.data.rglob("images/layers/*/app/www/cgi-bin/app") if "front 7" in path.read_text())
        program.write_text("")
        self.api.apply(manifest("Pod", "after", NAMESPACE, spec=spec))
        wait_for_pod(self.api, "after")
        self.assertIn("front 7", program.read_text())

    def test_a_hung_disk_is_reported_until_it_answers(self):
        # Opening a pipe blocks until it has a reader.
        (probe,) = self.host.data.glob("*/runtime/write-test")
        self.shell(f"mkfifo {probe}.new; mv {probe}.new {probe}")
        try:
            self.assertIn("does not answer", self.ready_condition("False", 180)["message"])
        finally:
            self.addCleanup(os.close, os.open(probe, os.O_RDONLY | os.O_NONBLOCK))
            probe.unlink()
        self.ready_condition("True")

    def test_a_vanished_client_loses_its_shells(self):
        scripts = {"read line; true", "while sleep 1; do date; done"}

        def shells():
            return {words[-1] for words in self.host.machine.processes().values()} & scripts

        laptop = self.cluster.install("laptop")
        (laptop.machine.disk / "kubeconfig").write_text(self.host.kubeconfig.read_text())
        for script in scripts:
            laptop.machine.start(["sh", "-c", 'sleep 600 | "$@"', "sh", kubectl_path(), "--kubeconfig", laptop.machine.disk / "kubeconfig",
                                  f"--server=https://{self.host.address}:6443", "exec", "-i", "-n", NAMESPACE, "bystander",
                                  "--", "sh", "-c", script], "exec")
        wait_until("both shells run", lambda: shells() == scripts)
        laptop.machine.cut_off()
        wait_until("both shells have ended", lambda: not shells(), 300)

    def test_a_worker_names_its_expired_certificate_and_a_remedy_that_works(self):
        worker = self.cluster.join_worker(self.cluster.install("worker"))
        worker.stop(signal.SIGTERM)
        (certificate,) = worker.data.rglob("node-client.crt")
        worker.machine.run(["openssl", "x509", "-in", certificate, "-out", certificate, "-signkey", certificate.with_suffix(".key"), "-days", "0"])
        expiry = time.time()
        wait_until("the certificate has expired", lambda: time.time() > expiry + 2)
        position = worker.joined_by.index("--token")
        refused = worker.launch(worker.joined_by[:position] + worker.joined_by[position + 2:])
        self.assertNotEqual(refused.wait(), 0)
        self.assertRegex(refused.text, "node-client.crt expired on .* 'martlet token create --print-join-command'")
        worker.launch(self.host.join_command()).wait_for_text(NODE_READY)

        # A worker that has lost its CA file must still refuse to join another cluster.
        worker.stop(signal.SIGTERM)
        certificate.with_name("ca.crt").unlink()
        other = self.cluster.install("other")
        other.flags += ["--store-ports", "2379"]
        other.up()
        refused = worker.launch(other.join_command())
        self.assertNotEqual(refused.wait(), 0)
        self.assertIn("belongs to a different cluster", refused.text)
        worker.launch(self.host.join_command()).wait_for_text(NODE_READY)
        for host in worker, other:
            host.machine.lose_power()
