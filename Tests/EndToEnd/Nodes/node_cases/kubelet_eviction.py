"""Whom kubelet evicts, in which order, and what the pods and the Node say afterwards."""

import json

from api import is_ready, manifest
from harness import Failure, wait_until
from node_case import NodeCase, container, quick

# If its containers exit with 0, kubelet reports an evicted pod as Succeeded. Martlet's node reports it as Failed in any case.
STUBBORN = "sleep 100000"
MEMORY_TAINT = "node.kubernetes.io/memory-pressure"


def is_evicted(pod):
    return pod["status"]["reason"] == "Evicted" and pod["status"]["phase"] == "Failed"


class KubeletEviction(NodeCase):
    def small_node(self, *flags):
        """Returns a node with these flags of kubelet, which has 600 MiB for its pods."""
        node = self.own_node()
        total = int(node.sh("awk '/^MemTotal/ { print $2 }' /proc/meminfo"))
        node.flags = [flag if self.kind == "kubelet" else f"--node-argument={flag}" for flag in flags]
        node.flags.append(f"--system-reserved=memory={total - (600 << 10)}Ki")
        node.start()
        return node

    def fill_memory(self, node):
        """Takes 300 MiB in a critical pod, which no eviction can free."""
        # One volume would hold no more than the node's allocatable memory.
        self.create_pod("critical", node, container(volumeMounts=[{"name": name, "mountPath": f"/{name}"} for name in "ab"]),
                        priorityClassName="system-node-critical", volumes=[{"name": name, "emptyDir": {"medium": "Memory"}} for name in "ab"])
        self.wait_for_pod("critical")
        self.exec("critical", f"head -c {150 << 20} /dev/zero | tee /a/file >/b/file")

    def taints(self, node):
        return {taint["key"] for taint in node.get()["spec"].get("taints", [])}

    @quick("embedded")
    def test_each_limit_of_local_storage_evicts_its_pod(self):
        def writer(path, **fields):
            return container(f"head -c 3000000 /dev/zero >{path}; {STUBBORN}", volumeMounts=[{"name": "data", "mountPath": "/data"}], **fields)

        limited = {"limits": {"ephemeral-storage": "1Mi"}}
        cases = {
            'Usage of EmptyDir volume "data" exceeds the limit "1Mi"': ([writer("/data/file")], {"sizeLimit": "1Mi"}),
            "Pod ephemeral local storage usage exceeds the total limit of containers 1Mi": ([writer("/data/file", resources=limited)], {}),
            'Container main exceeded its local ephemeral storage limit "1Mi"': (
                [writer("/dev/stdout", resources=limited), container(name="other", resources={"limits": {"ephemeral-storage": "100Mi"}})], {}),
        }
        self.create_pod("memory", self.node(), writer("/data/file", resources=limited), volumes=[{"name": "data", "emptyDir": {"medium": "Memory"}}])
        for number, (containers, source) in enumerate(cases.values()):
            self.create_pod(f"p{number}", self.node(), *containers, volumes=[{"name": "data", "emptyDir": source}])
        for number, words in enumerate(cases):
            with self.subTest(words):
                status = self.wait_for_pod(f"p{number}", is_evicted, 150)["status"]
                self.assertIn(words, status["message"])
                # The pod itself is at fault, so a Job's failure policy must not take this for a disruption.
                self.assertNotIn("DisruptionTarget", [condition["type"] for condition in status["conditions"]])
        self.assertTrue(is_ready(self.pod("memory")))

    def test_pressure_evicts_in_order_spares_critical_pods_and_ends(self):
        node = self.small_node("--eviction-hard=memory.available<400Mi", "--eviction-pressure-transition-period=1s")
        self.api.apply(manifest("PriorityClass", self.namespace, value=10))
        self.create_pod("modest", node, container(STUBBORN, resources={"requests": {"memory": "64Mi"}}))
        self.create_pod("important", node, container(STUBBORN), priorityClassName=self.namespace)
        self.create_pod("plain", node, container(STUBBORN))
        order = ["plain", "important", "modest"]

        def are_measured():
            pods = json.loads(self.api.text(f"/api/v1/nodes/{node.name}/proxy/stats/summary"))["pods"]
            return set(order) <= {pod["podRef"]["name"] for pod in pods if pod.get("memory", {}).get("workingSetBytes")}

        # kubelet evicts a pod without statistics before all others.
        wait_until("the pods are measured", are_measured, tolerate=(Failure,))
        self.fill_memory(node)
        pods = [self.wait_for_pod(name, is_evicted, 150) for name in order]
        self.assertEqual([pod["metadata"]["name"] for pod in sorted(pods, key=lambda pod: int(pod["metadata"]["resourceVersion"]))], order)
        self.assertIn("The node was low on resource: memory. Threshold quantity: ", pods[0]["status"]["message"])
        self.assertIn(("DisruptionTarget", "TerminationByKubelet"), [(one["type"], one.get("reason")) for one in pods[0]["status"]["conditions"]])
        self.wait_for_event("plain", "Evicted: The node was low on resource")
        (facts,) = [event["metadata"]["annotations"] for event in self.api.items("Event", self.namespace)
                    if (event["involvedObject"]["name"], event["reason"]) == ("plain", "Evicted")]
        self.assertEqual((facts["starved_resource"], facts["offending_containers"]), ("memory", "main"))
        self.assertIn(MEMORY_TAINT, self.taints(node))

        self.create_pod("refused", node, nodeName=node.name)
        self.assertIn("The node had condition: [MemoryPressure]", self.wait_for_pod("refused", is_evicted)["status"]["message"])
        self.assertTrue(is_ready(self.pod("critical")))
        self.exec("critical", "rm /a/file /b/file")
        wait_until("the taint is gone", lambda: MEMORY_TAINT not in self.taints(node))
        self.assertTrue(is_evicted(self.pod("plain")))

    def test_a_soft_threshold_waits_for_its_period_and_shortens_the_pods_own(self):
        # kubelet applies a soft threshold to the pods' share of the memory only under this name.
        signal = "allocatableMemory.available" if self.kind == "kubelet" else "memory.available"
        node = self.small_node(f"--eviction-soft={signal}<400Mi", f"--eviction-soft-grace-period={signal}=40s", "--eviction-max-pod-grace-period=2")
        self.create_pod("app", node, container(STUBBORN), terminationGracePeriodSeconds=3000)
        self.wait_for_pod("app")
        self.fill_memory(node)
        wait_until("the node is tainted", lambda: MEMORY_TAINT in self.taints(node))
        self.assertTrue(is_ready(self.pod("app")))
        self.wait_for_pod("app", is_evicted, 150)

    def test_a_lack_of_inodes_or_pids_turns_away_even_a_guaranteed_pod(self):
        node = self.small_node("--eviction-hard=nodefs.inodesFree<1T,pid.available<1T")
        wanted = {"node.kubernetes.io/disk-pressure", "node.kubernetes.io/pid-pressure"}
        wait_until("the node is tainted", lambda: wanted <= self.taints(node))
        self.create_pod("app", node, container(resources={"limits": {"cpu": "10m", "memory": "16Mi"}}), nodeName=node.name)
        self.assertRegex(self.wait_for_pod("app", is_evicted)["status"]["message"], "had condition: .*DiskPressure")
