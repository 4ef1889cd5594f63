"""A pod through the failures of its node."""

from api import is_ready
from node_case import IDLE, NodeCase, container, quick


class Restarts(NodeCase):
    def start_counting_pod(self):
        node = self.node()
        counting = container(f"echo started >>/data/starts; {IDLE}",
                             volumeMounts=[{"name": "data", "mountPath": "/data"}],
                             readinessProbe={"exec": {"command": ["cat", "/data/starts"]}, "periodSeconds": 1})
        self.create_pod("counter", node, counting, volumes=[{"name": "data", "emptyDir": {}}])
        self.wait_for_pod("counter")
        return node

    @quick("embedded")
    def test_a_pod_outlives_the_agent(self):
        node = self.start_counting_pod()
        node.restart_agent()
        self.assertEqual(self.run_pod("next", node, container("echo hello")), "hello\n")
        self.wait_for_pod("counter")
        self.assertEqual(self.exec("counter", "cat /data/starts"), "started\n")

    def test_a_pod_starts_again_after_a_power_cut(self):
        node = self.start_counting_pod()
        node.lose_power()
        node.start()
        self.wait_for_pod("counter", lambda pod: is_ready(pod) and pod["status"]["containerStatuses"][0]["restartCount"])
        self.assertEqual(self.exec("counter", "cat /data/starts"), "started\n" * 2)
