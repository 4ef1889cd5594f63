"""A machine whose disk or network breaks under running pods."""

import signal

import registry
import shop
from api import manifest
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

    def ready_condition(self, status):
        def find():
            conditions = self.api.get("Node", "sick")["status"]["conditions"]
            return next((each for each in conditions if (each["type"], each["status"]) == ("Ready", status)), None)

        return wait_until(f"Ready is {status}", find)

    @quick
    def test_the_network_is_restored(self):
        for damage in "echo 0 >/proc/sys/net/ipv4/ip_forward", "ip link set martlet0 down", "ip link delete martlet0":
            self.shell(damage)
            self.assertEqual(ask(self.host.address, 30080), ["back"])

    @quick
    def test_a_read_only_disk_is_reported_until_it_recovers(self):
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
        for name in "sandbox.json", "shim.json", "container.json", "index.json":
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
