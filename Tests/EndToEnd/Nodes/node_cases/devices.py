"""Device plug-ins, CDI and huge pages.

The devices have the major number 60, which no driver takes. Opening one fails with "No such device" if the container may
use it, and with "not permitted" if it may not.
"""

import itertools
import json
import signal
from pathlib import Path

from api import is_ready, manifest
from harness import wait_until
from node_case import IDLE, NodeCase, container, only, quick
from nodes import PYTHON

PROGRAM = Path(__file__).parents[1] / "plugins/device_plugin.py"
SHOW = "echo $DEVICES"
MARTLET = ("embedded", "containerd")
_numbers = itertools.count(1)


def healthy(ids):
    return dict.fromkeys(ids, "Healthy")


class Plugin:
    def __init__(self, case, node, ids, **settings):
        self.node, self._name = node, f"widget{next(_numbers)}"
        self._file = node.machine.disk / f"{self._name}.json"
        self._settings = {"resource": f"example.com/{self._name}", "devices": healthy(ids)}
        self.change(**settings)
        self.resource = self._settings["resource"]
        self.start()
        case.addCleanup(self.kill)

    def change(self, **settings):
        self._settings |= settings
        self._file.with_suffix(".new").write_text(json.dumps(self._settings))
        self._file.with_suffix(".new").rename(self._file)

    def start(self):
        self.process = self.node.start_python(PROGRAM, "serve", self._file, log=self._name)

    def kill(self):
        self.process.send(signal.SIGKILL)
        self.process.wait()

    def calls(self, verb):
        return [line.split()[1] for line in self.process.text.splitlines() if line.startswith(f"{verb} ")]

    def wait_for(self, capacity, allocatable):
        def is_advertised():
            status = self.node.get()["status"]
            found = [status[part].get(self.resource) for part in ("capacity", "allocatable")]
            assert found == [str(capacity), str(allocatable)], f"{found}\n{self.process.text[-1000:]}"
            return True

        wait_until(f"{allocatable} of {capacity} devices are advertised", is_advertised, tolerate=(AssertionError,))
        return self

    def user(self, count=1, script=f"{SHOW}; {IDLE}", **fields):
        return container(script, resources={"limits": {self.resource: count}}, **fields)


class DeviceCase(NodeCase):
    def devices(self, pod, name="main"):
        self.wait_for_pod(pod)
        return wait_until(f"{pod} prints its devices", lambda: self.log(pod, name).strip())

    def rejection(self, name):
        status = self.wait_for_pod(name, lambda pod: pod["status"]["phase"] == "Failed")["status"]
        return f"{status['reason']}: {status['message']}"

    def wait_for_health(self, name, plugin, device, health):
        expected = [{"name": plugin.resource, "resources": [{"resourceID": device, "health": health}]}]
        # kubelet 1.34 doesn't report the health of devices by default.
        if self.kind in MARTLET:
            self.wait_for_pod(name, lambda pod: pod["status"]["containerStatuses"][0]["allocatedResourcesStatus"] == expected)

    def wait_for_node_event(self, reason, word):
        wait_until(f"an event {reason} names {word}", lambda: any(
            event["reason"] == reason and word in event["message"] for event in self.api.items("Event")))


class DevicePlugins(DeviceCase):
    @quick("embedded")
    def test_a_container_gets_what_the_plugin_allocates(self):
        node = self.node()
        node.sh("mkdir /run/vendor; cd /run/vendor; echo library >file; mknod node c 60 3")
        plugin = Plugin(self, node, "abc", allocation={
            "mounts": [{"outside": "/run/vendor/file", "inside": "/vendor/file", "read_only": True},
                       {"outside": "/run/vendor/missing", "inside": "/vendor/made"}],
            "nodes": [{"outside": "/run/vendor/node", "inside": "/dev/widget", "permissions": "r"}]}).wait_for(3, 3)
        script = """exec 2>&1; echo $DEVICES $SET_BY; cat /vendor/file; touch /vendor/file
                    cat /dev/widget; tee /dev/widget; mknod /dev/other c 60 4; cat /dev/other; true"""
        log = self.run_pod("user", node, plugin.user(2, script, env=[{"name": "SET_BY", "value": "pod"}]))
        self.assertEqual([line.rpartition(": ")[2] for line in log.splitlines()], [
            "b,c pod", "library", "Read-only file system", "No such device or address", "Operation not permitted",
            "Operation not permitted"])
        self.assertEqual((plugin.calls("allocated"), plugin.calls("prepared")), (["b,c"], ["b,c"]))
        # A pod that has finished holds no devices.
        self.assertEqual(self.run_pod("next", node, plugin.user(3, SHOW)), "a,b,c\n")

    @quick("embedded")
    def test_init_containers_hand_devices_on_and_exporters_see_who_has_them(self):
        node = self.node()
        plugin = Plugin(self, node, "abcd", registry=True).wait_for(4, 4)
        self.create_pod("user", node, plugin.user(2), initContainers=[
            plugin.user(1, name="sidecar", restartPolicy="Always"), plugin.user(1, SHOW, name="first")])
        self.assertEqual([self.devices("user", name) for name in ("sidecar", "first", "main")], ["d", "c", "b,c"])
        answers = json.loads(node.machine.run([PYTHON, "-B", PROGRAM, "resources", self.namespace, "user"]).output)

        def ids(devices):
            own = [held for held in devices if held["resource"] == plugin.resource]
            self.assertEqual([held["topology"] for held in own], [{"nodes": [{"id": "1"}]}] * len(own))
            return "".join(sorted(name for held in own for name in held["ids"]))

        (listed,) = (pod for pod in answers["List"]["pods"] if pod["namespace"] == self.namespace)
        for pod in listed, answers["Get"]["pod"]:
            self.assertEqual({one["name"]: ids(one["devices"]) for one in pod["containers"]},
                             {"sidecar": "d", "main": "bc"})
        self.assertEqual(ids(answers["GetAllocatableResources"]["devices"]), "abcd")
        self.create_pod("greedy", node, plugin.user(2), nodeName=node.name)
        self.assertEqual(
            self.rejection("greedy"), "UnexpectedAdmissionError: Pod was rejected: Allocate failed due to requested "
            f"number of devices unavailable for {plugin.resource}. Requested: 2, Available: 1, which is unexpected")

    @quick("embedded")
    def test_allocations_outlive_the_agent_and_unhealthy_devices_are_withdrawn(self):
        node = self.node()
        plugin = Plugin(self, node, "abc").wait_for(3, 3)
        self.create_pod("first", node, plugin.user())
        self.assertEqual(self.devices("first"), "c")
        node.restart_agent()
        plugin.change(devices=healthy("ac") | {"b": "Unhealthy"})
        plugin.wait_for(3, 2)
        self.assertEqual(self.run_pod("second", node, plugin.user(1, SHOW)), "a\n")
        self.assertEqual(plugin.calls("allocated"), ["c", "a"])
        self.wait_for_health("first", plugin, "c", "Healthy")
        plugin.change(devices=healthy("ab") | {"c": "Unhealthy"})
        self.wait_for_health("first", plugin, "c", "Unhealthy")
        plugin.kill()
        self.wait_for_health("first", plugin, "c", "Unknown")
        plugin.wait_for(3, 0)
        self.assertEqual(self.wait_for_pod("first")["status"]["containerStatuses"][0]["restartCount"], 0)
        if self.kind in MARTLET:
            self.wait_for_node_event("DevicePluginLost", plugin.resource)

    def test_a_container_restarts_with_its_devices(self):
        node = self.node()
        plugin = Plugin(self, node, "ab").wait_for(2, 2)
        self.create_pod("user", node, plugin.user(1, f"{SHOW}; mkdir /dev/shm/once 2>&- && exit 1; {IDLE}"))
        self.wait_for_pod("user", lambda pod: is_ready(pod) and pod["status"]["containerStatuses"][0]["restartCount"])
        self.assertEqual(self.devices("user"), "b")
        self.assertEqual((plugin.calls("allocated"), plugin.calls("prepared")), (["b"], ["b", "b"]))

    def test_errors_of_the_plugin_reach_the_pod(self):
        node = self.node()
        plugin = Plugin(self, node, "a").wait_for(1, 1)
        named = [plugin.resource] if self.kind in MARTLET else []
        for name, faults, cause in [
            ("prefer", {"GetPreferredAllocation": "fail"}, "the firmware is broken"),
            ("fail", {"Allocate": "fail"}, "rpc error: code = Internal desc = the firmware is broken"),
            ("empty", {"Allocate": "empty"}, "no container"),
        ]:
            plugin.change(faults=faults)
            self.create_pod(name, node, plugin.user())
            self.assertIn(cause, self.rejection(name))
            self.wait_for_event(name, "UnexpectedAdmissionError", *named)
        if self.kind == "kubelet":
            # After an empty response, kubelet doesn't release the device.
            plugin = Plugin(self, node, "a")
        plugin.change(faults={"PreStartContainer": "fail"})
        self.create_pod("user", node, plugin.user())
        self.wait_for_event("user", "the firmware is broken", *named)
        self.wait_for_pod("user", lambda pod: pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"]
                          == "CreateContainerConfigError")
        plugin.change(faults={})
        self.assertEqual(self.devices("user"), "a")

    def test_the_plugin_runs_as_a_daemon_set(self):
        node, resource = self.node(), f"example.com/{self.namespace}"
        node.write("/run/settings.json", json.dumps({"resource": resource, "devices": healthy("a")}))
        # Vendors' manifests have the last two volumes. The machine's root stands in for an image with Python.
        paths = {"root": "/", "dev": "/dev", "plugins": "/var/lib/kubelet/device-plugins"}
        server = container(
            f"exec chroot /image {PYTHON} -Bu {PROGRAM} serve /run/settings.json", securityContext={"privileged": True},
            volumeMounts=[{"name": name, "mountPath": f"/image{path}"} for name, path in paths.items()])
        self.api.apply(manifest("DaemonSet", "plugin", self.namespace, spec={
            "selector": {"matchLabels": {"app": "plugin"}},
            "template": {"metadata": {"labels": {"app": "plugin"}}, "spec": {
                "nodeSelector": {"kubernetes.io/hostname": node.name}, "priorityClassName": "system-node-critical",
                "terminationGracePeriodSeconds": 1, "containers": [server],
                "volumes": [{"name": name, "hostPath": {"path": path}} for name, path in paths.items()]}}}))
        user = container(SHOW, resources={"limits": {resource: 1}})
        self.assertEqual(self.run_pod("before", node, user), "a\n")
        node.restart_agent()
        wait_until("the plug-in registers again", lambda: self.kubectl(
            "logs", "daemonset/plugin", check=False).count("GetDevicePluginOptions") > 1)
        self.assertEqual(self.run_pod("after", node, user), "a\n")

    def test_wrong_registrations_are_refused(self):
        Plugin(self, self.node(), "a", resource="cpu").process.wait_for_text('the ResourceName "cpu" is invalid')
        Plugin(self, self.node(), "a", version="v9").process.wait_for_text("not supported")

    # kubelet admits one pod at a time, and waits for Allocate without a timeout.
    @only(*MARTLET)
    def test_a_plugin_that_hangs_delays_only_its_pods(self):
        node = self.node()
        slow, other = Plugin(self, node, "ab", faults={"Allocate": "hang"}), Plugin(self, node, "a")
        self.create_pod("stuck", node, slow.user())
        slow.process.wait_for_text("Allocate\n")
        self.create_pod("behind", node, slow.user())
        self.assertEqual(self.run_pod("other", node, other.user(1, SHOW)), "a\n")
        self.assertEqual(self.pod("stuck")["status"]["phase"], "Pending")
        self.wait_for_event("behind", "WaitingForDevices", slow.resource)
        self.wait_for_event("stuck", "UnexpectedAdmissionError", slow.resource)
        slow.change(faults={})
        self.assertEqual(self.devices("behind"), "b")

    # kubelet fails a pod whose plug-in is missing after a boot.
    @only(*MARTLET)
    def test_after_a_power_cut_a_pod_waits_for_its_plugin(self):
        node = self.node()
        plugin = Plugin(self, node, "a").wait_for(1, 1)
        self.create_pod("user", node, plugin.user())
        self.assertEqual(self.devices("user"), "a")
        node.lose_power()
        node.start()
        self.wait_for_event("user", plugin.resource, "is not registered")
        plugin.change(devices=healthy("ab"))
        plugin.start()
        self.wait_for_pod("user", lambda pod: is_ready(pod) and pod["status"]["containerStatuses"][0]["restartCount"])
        self.assertEqual((self.devices("user"), plugin.calls("allocated")), ("a", ["a"]))

    @only(*MARTLET)
    def test_a_pod_that_is_deleted_by_force_keeps_its_device_until_it_stops(self):
        node = self.node()
        plugin = Plugin(self, node, "a").wait_for(1, 1)
        self.create_pod("old", node, plugin.user(1, "exec sleep 54321"))
        self.wait_for_pod("old")
        self.create_pod("new", node, plugin.user())
        self.kubectl("delete", "pod", "old", "--force")
        wait_until("the device is allocated again", lambda: len(plugin.calls("allocated")) == 2)
        self.assertNotIn(["sleep", "54321"], node.machine.processes().values())
        self.assertEqual(self.devices("new"), "a")


# containerd 1.6 has no CDI.
class ContainerDeviceInterface(DeviceCase):
    @only("embedded")
    @quick("embedded")
    def test_specifications_are_applied(self):
        node = self.node()
        node.sh("mkdir /run/gpu; cd /run/gpu; echo driver >library.1; mknod card c 60 7")
        # As NVIDIA's hooks do, this hook finds the container's root in the bundle's config.json.
        node.write("/run/gpu/hook", """#!/usr/bin/python3
import json, os, sys
os.chdir(json.load(sys.stdin)["bundle"])
os.symlink(sys.argv[1], json.load(open("config.json"))["root"]["path"] + "/gpu/library")
""", mode="755")
        node.write("/etc/cdi/gpu.yaml", """---
cdiVersion: 0.7.0
kind: example.com/gpu
containerEdits:
  additionalGids: [44]
  mounts: [{hostPath: /run/gpu/library.1, containerPath: /gpu/library.1, options: [ro, nosuid, nodev, bind]}]
  hooks: [{hookName: createContainer, path: /run/gpu/hook, args: [hook, library.1]}]
devices:
- name: "0"
  containerEdits: {deviceNodes: [{path: /dev/dri/card0, hostPath: /run/gpu/card}]}
""")
        node.write("/run/cdi/link.json", json.dumps({"cdiVersion": "0.5.0", "kind": "example.com/link", "devices": [
            {"name": "all", "containerEdits": {"env": ["SET_BY=CDI"]}}]}))
        node.write("/etc/cdi/broken.yaml", "[")
        plugin = Plugin(self, node, "a", allocation={
            "cdi": [{"name": "example.com/gpu=0"}], "annotations": {"cdi.k8s.io/links": "example.com/link=all"}})
        script = "echo $SET_BY $(id -G); cat /gpu/library /dev/dri/card0 2>&1; true"
        log = self.run_pod("user", node, plugin.user(1, script), securityContext={"runAsUser": 7, "runAsGroup": 7})
        self.assertEqual([line.rpartition(": ")[2] for line in log.splitlines()],
                         ["CDI 7 44", "driver", "No such device or address"])
        plugin.change(allocation={"cdi": [{"name": "example.com/gpu=1"}]})
        self.create_pod("wrong", node, plugin.user())
        self.wait_for_event("wrong", "unresolvable CDI devices example.com/gpu=1", "/etc/cdi/broken.yaml")


class HugePages(DeviceCase):
    def test_pools_are_advertised_and_mounted(self):
        plain, node = self.node().get()["status"], self.own_node()
        # The real pool belongs to the host's kernel, so the machine only sees another number.
        node.sh("echo 32 >/run/pages; mount --bind /run/pages /sys/kernel/mm/hugepages/hugepages-2048kB/nr_hugepages")
        node.start()
        status = node.get()["status"]
        self.assertEqual([status[part]["hugepages-2Mi"] for part in ("capacity", "allocatable")], ["64Mi", "64Mi"])
        self.assertEqual(int(plain["allocatable"]["memory"][:-2]) - int(status["allocatable"]["memory"][:-2]), 64 << 10)

        def user(amount):
            return container("grep /huge /proc/mounts", volumeMounts=[{"name": "huge", "mountPath": "/huge"}],
                             resources={"limits": {"memory": "64Mi", "hugepages-2Mi": amount}})

        def volumes(medium):
            return [{"name": "huge", "emptyDir": {"medium": medium}}]

        for medium in "HugePages", "HugePages-2Mi":
            log = self.run_pod(medium.lower(), node, user("8Mi"), volumes=volumes(medium))
            self.assertRegex(log, "/huge hugetlbfs .*pagesize=2M" + (",size=8388608" if self.kind in MARTLET else ""))
            self.delete_pod(medium.lower())
        self.create_pod("other-size", node, user("8Mi"), volumes=volumes("HugePages-1Gi"))
        self.wait_for_event("other-size", "FailedMount", "there is no resource request for huge pages")
        self.create_pod("greedy", node, user("128Mi"), volumes=volumes("HugePages"), nodeName=node.name)
        self.assertRegex(self.rejection("greedy"), "^OutOfhugepages-2Mi")
