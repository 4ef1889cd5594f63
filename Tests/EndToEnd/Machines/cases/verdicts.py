"""The verdict on a machine that was stopped on purpose, or that lacks a part."""

import shop
from cluster import HEALTHY
from harness import wait_until

from .case import NAMESPACE, Case, run_back


class Verdicts(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.host = cls.cluster.install("solo")
        cls.host.flags += ["--store-ports", "2379"]
        cls.api = cls.cluster.found(cls.host).api
        run_back(cls.api, "back", "solo", 30080)

    def restart(self, *flags):
        self.host.martlet("down", "--data-dir", self.host.data)
        self.host.up(*flags)

    def wait_for_restarts(self, count):
        def has_restarted():
            (status,) = self.api.get("Pod", "back", NAMESPACE)["status"]["containerStatuses"]
            return status["ready"] and status["restartCount"] >= count

        wait_until(f"the container has restarted {count} times", has_restarted)

    def test_planned_stops_are_no_crashes(self):
        for count in 1, 2:
            self.restart()
            self.wait_for_restarts(count)
        self.host.wait_for_verdict(HEALTHY, 3)
        ((_, pid),) = self.host.containers()
        self.host.machine.kill(pid)
        self.wait_for_restarts(3)
        self.host.wait_for_verdict("killed by signal 9", 3)
        self.host.kubectl("delete", "pod", "-n", NAMESPACE, "back")

    def test_an_ingress_that_no_node_serves(self):
        def addresses():
            return self.api.get("Ingress", "site", NAMESPACE)["status"]["loadBalancer"].get("ingress")

        site = shop.ingress("site", NAMESPACE, shop.HOST_NAME, "back", "")
        del site["spec"]["tls"]
        # A site without a pod is failing.
        run_back(self.api, "back", "solo", 30080)
        self.api.apply(site)
        wait_until("the Ingress has an address", addresses)
        self.restart("--no-ingress")
        self.host.wait_for_verdict("Every ready node runs with --no-ingress")
        wait_until("the Ingress has no address", lambda: not addresses())
        self.restart()
        self.host.wait_for_verdict(HEALTHY)
        wait_until("the Ingress has an address", addresses)

    def test_a_virtual_ip_that_no_machine_can_hold(self):
        self.restart(f"--virtual-ip={self.site.network.addresses(200)[0]}")
        self.host.wait_for_verdict(HEALTHY)
        self.host.machine.run(["mv", "/usr/sbin/keepalived", "/usr/sbin/hidden"])
        self.restart()
        self.host.wait_for_verdict("On solo, the virtual IP needs keepalived")
        self.host.wait_for_verdict("No machine can hold the virtual IP")
        self.host.machine.run(["mv", "/usr/sbin/hidden", "/usr/sbin/keepalived"])
        self.restart()
        self.host.wait_for_verdict(HEALTHY)
