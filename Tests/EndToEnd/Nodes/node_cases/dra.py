"""Dynamic resource allocation, from a claim's template to its release. The expected behavior is kubelet's.

containerd 1.6 has no CDI. There the pod-resources socket alone reports which devices a container has.
"""

import itertools
import json
import signal
from pathlib import Path

from api import is_ready, manifest
from harness import wait_until
from images import REPOSITORY
from node_case import IDLE, NodeCase, container, only, quick
from nodes import PYTHON

PLUGINS = Path(__file__).parents[1] / "plugins"
SHOW = "echo has $(env | grep ^WIDGET_ | cut -c 8 | sort)"
MARTLET = ("embedded", "containerd")
_numbers = itertools.count(1)


def user(*claims, script=IDLE, **fields):
    """Returns a container that uses these claims, each given as NAME or NAME/REQUEST."""
    entries = [dict(zip(("name", "request"), claim.split("/"), strict=False)) for claim in claims]
    return container(f"{SHOW}; {script}", resources={"claims": entries}, **fields)


class Driver:
    """A driver with its DeviceClass. Each device is a letter."""

    def __init__(self, case, node, devices, version="v1", **settings):
        self.case, self.node, self.name = case, node, f"dra{next(_numbers)}.example.com"
        self.has_cdi = node.kind == "embedded" or " 1." not in node.sh("containerd --version")
        self.instances = []
        self._file = node.machine.disk / f"{self.name}.json"
        control = case.lab.control
        kubectl = [f"{REPOSITORY}/.cache/peers/kubectl", f"--kubeconfig={control.kubeconfig}",
                   f"--server=https://{control.address}:6443"]
        self._settings = {"name": self.name, "pool": node.name, "kubectl": kubectl, "cdi": self.has_cdi}
        self.change(**settings)
        self.start(version)
        self.publish(devices)
        case.api.apply(manifest("DeviceClass", self.name, spec={
            "selectors": [{"cel": {"expression": f"device.driver == '{self.name}'"}}]}))
        case.addCleanup(self._remove)

    def change(self, **settings):
        self._settings |= settings
        self._file.with_suffix(".new").write_text(json.dumps(self._settings))
        self._file.with_suffix(".new").rename(self._file)

    def start(self, version="v1", outcome="is registered"):
        number = str(len(self.instances))
        process = self.node.start_python(PLUGINS / "dra_driver.py", self._file, number, version, log=f"{self.name}-{number}")
        self.instances.append(process)
        process.wait_for_text(outcome)

    def stop(self, index=-1, by=signal.SIGTERM):
        self.instances[index].send(by)
        self.instances[index].wait()

    def publish(self, devices, **fields):
        self.case.api.apply(manifest("ResourceSlice", self.name, spec={
            "driver": self.name, "nodeName": self.node.name,
            "pool": {"name": self.node.name, "generation": 1, "resourceSliceCount": 1},
            "devices": [{"name": name, "attributes": {"letter": {"string": name}}, **fields} for name in devices]}))

    def request(self, name, devices, **fields):
        choice = f"'{devices}'.contains(device.attributes['{self.name}'].letter)"
        return {"name": name, "exactly": {
            "deviceClassName": self.name, "count": len(devices), "selectors": [{"cel": {"expression": choice}}], **fields}}

    def calls(self, index=-1):
        return [line[5:] for line in self.instances[index].text.splitlines() if line.startswith("call ")]

    def _remove(self):
        # Delete the pods first: they can't terminate without their driver.
        if running := [process for process in self.instances if process.poll() is None]:
            self.change(faults={})
            self.case.kubectl("delete", "pods", "--all", "--timeout=60s", check=False)
        for process in running:
            process.send(signal.SIGTERM)


class DynamicResources(NodeCase):
    def claim(self, name, *requests):
        self.api.apply(manifest("ResourceClaim", name, self.namespace, spec={"devices": {"requests": requests}}))
        return {"name": name, "resourceClaimName": name}

    def template(self, name, *requests):
        self.api.apply(manifest("ResourceClaimTemplate", name, self.namespace, spec={
            "metadata": {"labels": {"team": "blue"}}, "spec": {"devices": {"requests": requests}}}))
        return {"name": name, "resourceClaimTemplateName": name}

    def start_user(self, name, driver, device, script=IDLE, request=(), **spec):
        """The pod and its claim have the same name."""
        claim = self.claim(name, driver.request("one", device, **dict(request)))
        self.create_pod(name, driver.node, user(name, script=script), resourceClaims=[claim], **spec)

    def claims(self):
        return {claim["metadata"]["name"]: claim for claim in self.api.items("ResourceClaim", self.namespace)}

    def exported(self, node, pod):
        answers = node.machine.run([PYTHON, "-B", PLUGINS / "device_plugin.py", "resources", self.namespace, pod]).output
        return {one["name"]: "".join(sorted(held["device"] for claim in one.get("claims", []) for held in claim["devices"]))
                for one in json.loads(answers)["Get"]["pod"]["containers"]}

    def assert_devices(self, driver, pod, **expected):
        self.wait_for_pod(pod)
        if driver.has_cdi:
            logs = {name: wait_until(f"{pod} prints its devices", lambda name=name: self.log(pod, name)) for name in expected}
            self.assertEqual({name: "".join(log.split()[1:]) for name, log in logs.items()}, expected)
        # kubelet exports all devices of a claim, whichever request the container names.
        elif self.kind in MARTLET or len(expected) == 1:
            self.assertEqual(self.exported(driver.node, pod), expected)

    def wait_for_health(self, name, *expected):
        def is_reported(pod):
            (resource,) = pod["status"]["containerStatuses"][0]["allocatedResourcesStatus"]
            return [" ".join([resource["name"], one["health"], one.get("message", "")]).strip()
                    for one in resource["resources"]] == list(expected)

        self.wait_for_pod(name, is_reported)

    @quick("embedded", "containerd", "kubelet")
    def test_claims_from_creation_to_release(self):
        node = self.node()
        driver = Driver(self, node, "abcd")
        own = self.template("own", driver.request("pair", "ab"), driver.request("single", "c"))
        shared = self.claim("shared", driver.request("one", "d"))
        self.create_pod("first", node, user("own"), user("own/single", "shared", name="part"), user(name="none"),
                        resourceClaims=[own, shared])
        self.assert_devices(driver, "first", main="abc", part="cd", none="")
        exported = self.exported(node, "first")
        self.assertEqual((exported["main"], exported["none"]), ("abc", ""))
        (generated,) = self.claims().keys() - {"shared"}
        self.assertRegex(generated, "^first-own-[a-z0-9]{5}$")
        self.assertEqual(self.claims()[generated]["metadata"]["labels"], {"team": "blue"})
        # No scheduler reserves the claim for this pod.
        self.create_pod("second", node, user("shared"), resourceClaims=[shared], nodeName=node.name)
        self.assert_devices(driver, "second", main="d")
        described = {"driver": driver.name, "pool": node.name, "device": "d", "data": {"serial": 7}}
        self.api.patch("ResourceClaim", "shared/status", {"status": {"devices": [described]}}, self.namespace)
        self.delete_pod("first")
        self.assertCountEqual(driver.calls(), [f"prepare {generated}", "prepare shared", f"unprepare {generated}"])
        self.delete_pod("second")
        self.assertEqual(driver.calls()[3:], ["unprepare shared"])
        wait_until("all is released", lambda: [
            (claim["status"], claim["metadata"].get("finalizers", [])) for claim in self.claims().values()] == [({}, [])])

    @quick("embedded")
    def test_prepared_claims_outlive_the_agent_and_need_no_driver(self):
        node = self.node()
        driver = Driver(self, node, "a", "v1beta1")
        self.start_user("user", driver, "a", "exec sleep 54322")
        self.assert_devices(driver, "user", main="a")
        driver.stop()
        node.restart_agent()
        (pid,) = (pid for pid, command in node.machine.processes().items() if command == ["sleep", "54322"])
        node.machine.kill(pid)
        self.wait_for_pod("user", lambda pod: is_ready(pod) and pod["status"]["containerStatuses"][0]["restartCount"])
        self.assert_devices(driver, "user", main="a")
        driver.start()
        self.delete_pod("user")
        self.assertEqual((driver.calls(0), driver.calls(1)), (["prepare user"], ["unprepare user"]))

    def test_a_pod_has_ended_only_when_its_devices_are_unprepared(self):
        node = self.node()
        driver = Driver(self, node, "a", faults={"prepare": "fail"})
        self.create_pod("job", node, user("late", script="true"), restartPolicy="Never",
                        resourceClaims=[{"name": "late", "resourceClaimTemplateName": "late"}])
        self.wait_for_event("job", "FailedResourceClaimCreation", 'template "late"')
        self.template("late", driver.request("one", "a"))
        self.wait_for_event("job", "FailedPrepareDynamicResources", "the widget is jammed")
        driver.change(faults={"unprepare": "skip" if self.kind in MARTLET else "hang"})
        if self.kind in MARTLET:
            self.wait_for_event("job", "FailedUnprepareDynamicResources", driver.name, "skips")
            self.wait_for_pod("job", lambda pod: pod["status"]["containerStatuses"][0]["state"]["terminated"])
        else:
            wait_until("the driver is called", lambda: len(driver.calls()) == 2)
        self.assertIn(self.pod("job")["status"]["phase"], ("Pending", "Running"))
        self.assertEqual([len(claim["status"]["reservedFor"]) for claim in self.claims().values()], [1])
        driver.change(faults={})
        self.wait_for_pod("job", lambda pod: pod["status"]["phase"] == "Succeeded")
        wait_until("the generated claim is deleted", lambda: not self.claims())

    def test_a_rolling_update_and_the_removal_of_drivers(self):
        node = self.node()
        killed, removed, driver = Driver(self, node, "x"), Driver(self, node, "y"), Driver(self, node, "a")
        driver.start()
        self.start_user("user", driver, "a")
        self.assert_devices(driver, "user", main="a")
        driver.stop()
        killed.stop(by=signal.SIGKILL)
        removed.stop()
        self.assertTrue(self.api.find("ResourceSlice", removed.name))
        wait_until("their slices are gone", lambda: not any(self.api.find("ResourceSlice", one.name) for one in (killed, removed)))
        self.assertTrue(self.api.find("ResourceSlice", driver.name))
        self.delete_pod("user")
        self.assertEqual((driver.calls(1), driver.calls(0)), (["prepare user"], ["unprepare user"]))
        driver.start("v9", outcome="is refused")

    def test_a_claim_of_two_drivers_is_prepared_again_after_a_power_cut(self):
        node = self.node()
        one, other = Driver(self, node, "a"), Driver(self, node, "b")
        both = self.claim("both", one.request("one", "a"), other.request("other", "b"))
        self.create_pod("user", node, user("both"), resourceClaims=[both])
        self.assert_devices(one, "user", main="ab")
        node.lose_power()
        node.start()
        self.wait_for_event("user", "FailedPrepareDynamicResources", "is not registered")
        one.start()
        other.start()
        self.wait_for_pod("user", lambda pod: is_ready(pod) and pod["status"]["containerStatuses"][0]["restartCount"])
        self.assert_devices(one, "user", main="ab")
        self.assertEqual((one.calls(), other.calls()), (["prepare both"], ["prepare both"]))

    @only(*MARTLET)
    def test_a_preparation_whose_answer_was_lost_is_undone_before_the_device_is_used_again(self):
        node = self.node()
        driver, other = Driver(self, node, "a", faults={"prepare": "hang"}), Driver(self, node, "b")
        self.start_user("old", driver, "a")
        wait_until("the driver is called", driver.calls)
        self.start_user("other", other, "b")
        self.assert_devices(other, "other", main="b")
        node.stop_agent()
        self.kubectl("delete", "pod", "old", "--force")
        driver.change(faults={"unprepare": "fail"})
        node.start()
        self.start_user("new", driver, "a")
        self.wait_for_event("new", f"device {driver.name}/{node.name}/a is still prepared")
        driver.change(faults={})
        self.assert_devices(driver, "new", main="a")
        self.assertEqual(driver.calls()[-3:], ["prepare old", "unprepare old", "prepare new"])

    @only(*MARTLET)
    def test_a_pod_that_could_not_be_prepared_leaves_without_its_driver(self):
        driver = Driver(self, self.node(), "a")
        driver.stop(by=signal.SIGKILL)
        self.start_user("bound", driver, "a", nodeName=driver.node.name)
        self.start_user("user", driver, "a")
        self.wait_for_event("bound", "FailedPrepareDynamicResources", "it is not allocated")
        self.wait_for_event("user", "FailedPrepareDynamicResources", f"DRA driver {driver.name} is not listening")
        self.delete_pod("bound")
        self.delete_pod("user")

    def test_a_status_has_the_health_that_the_driver_reports(self):
        node = self.own_node("--feature-gates=ResourceHealthStatus=true") if self.kind == "kubelet" else self.node()
        node.start()
        driver = Driver(self, node, "a", health={"a": {"state": "HEALTHY"}})
        self.start_user("user", driver, "a")
        self.wait_for_health("user", "claim:user Healthy")
        driver.change(health={"a": {"state": "UNHEALTHY", "timeout": 1}})
        self.wait_for_health("user", "claim:user Unhealthy")
        if self.kind in MARTLET:
            driver.change(health={})
            self.wait_for_health("user", "claim:user Unknown")

    @only(*MARTLET)
    @quick("embedded")
    def test_an_extended_resource_is_served_until_its_device_is_tainted(self):
        node = self.node()
        driver = Driver(self, node, "ab", health={"b": {"state": "UNHEALTHY", "message": "too hot"}})
        resource = f"{driver.name}/widget"
        self.api.patch("DeviceClass", driver.name, {"spec": {"extendedResourceName": resource}})
        # A device plug-in that is gone leaves its resource in the Node, with a capacity of 0.
        self.api.patch("Node", f"{node.name}/status", {"status": {"capacity": {resource: "0"}, "allocatable": {resource: "0"}}})
        self.start_user("tolerant", driver, "a", request={"tolerations": [{"key": "hot", "operator": "Exists"}]})
        self.wait_for_pod("tolerant")
        self.create_pod("user", node, container(f"{SHOW}; {IDLE}", resources={"limits": {resource: 1}}), user(name="none"))
        self.assert_devices(driver, "user", main="b", none="")
        self.wait_for_health("user", f"{resource} Unhealthy too hot")
        driver.publish("ab", taints=[{"key": "hot", "effect": "NoExecute"}])
        self.wait_for_event("user", "DeviceTaintManagerEviction")
        wait_until("the pod's claim is gone", lambda: list(self.claims()) == ["tolerant"])
        self.assertNotIn("deletionTimestamp", self.pod("tolerant")["metadata"])

    @only(*MARTLET)
    def test_a_taint_rule_previews_and_then_evicts(self):
        driver = Driver(self, self.node(), "ab")
        self.start_user("tainted", driver, "a")
        self.start_user("other", driver, "b")
        self.wait_for_pod("tainted")
        self.wait_for_pod("other")

        def message():
            return self.api.get("DeviceTaintRule", driver.name)["status"].get("conditions", [{"message": ""}])[0]["message"]

        self.api.apply(manifest("DeviceTaintRule", driver.name, spec={
            "deviceSelector": {"driver": driver.name, "device": "a"}, "taint": {"key": "repair", "effect": "None"}}))
        self.addCleanup(self.api.delete, "DeviceTaintRule", driver.name)
        wait_until("the rule has a preview", lambda: "1 pod would be evicted in 1 namespace" in message())
        self.api.patch("DeviceTaintRule", driver.name, {"spec": {"taint": {"effect": "NoExecute"}}})
        wait_until("the pod is evicted", lambda: message() == "1 pod evicted since starting the controller.")
        self.create_pod("next", driver.node, user("new"), resourceClaims=[self.claim("new", driver.request("one", "a"))])
        self.wait_for_event("next", "FailedScheduling", "untolerated taint repair")
        self.api.patch("DeviceTaintRule", driver.name, {"spec": {"taint": {"effect": "None"}}})
        self.wait_for_pod("next")
        self.assertNotIn("deletionTimestamp", self.pod("other")["metadata"])
