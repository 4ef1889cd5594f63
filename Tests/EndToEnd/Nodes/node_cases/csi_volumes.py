"""CSI volumes, with a driver that runs in a pod as real drivers do. The expected behavior is kubelet's."""

import base64
import hashlib
import json
import os
import subprocess
from pathlib import Path

from api import APIError, is_ready, manifest
from harness import wait_until
from node_case import IDLE, NodeCase, container, only, quick
from nodes import PYTHON
from storage_array import StorageArray

ROOT = "/var/lib/kubelet"
PLUGINS = Path(__file__).resolve().parent.parent / "plugins"
DATA = [{"name": "data", "mountPath": "/data"}]
MARTLET = ("embedded", "containerd")


def sha256(text):
    return hashlib.sha256(text.encode()).hexdigest()


def claimed(name, **fields):
    return [{"name": "data", "persistentVolumeClaim": {"claimName": name, **fields}}]


class CSIVolumes(NodeCase):
    def setUp(self):
        super().setUp()
        self.driver = f"{self.namespace}.csi.example"
        self.array = StorageArray(self.api, self.driver, self.namespace)
        self.addCleanup(self.array.stop)
        self.api.apply(manifest("StorageClass", self.driver, provisioner=self.driver, allowVolumeExpansion=True))

    def tearDown(self):
        self.assertEqual((self.array.path / "violations").read_text(), "")

    def install(self, node, features="stage stats expand", shared=(f"{ROOT}/pods", f"{ROOT}/plugins"), **policy):
        """Runs the driver on the node. Its pod has the mounts of common drivers' manifests, and the machine's Python."""
        self.api.apply(manifest("CSIDriver", self.driver, spec=policy))
        # The machine's /dev is the host's, in which the runtime would create files.
        node.sh("[ -d dev ] || { mkdir -p dev/pts dev/shm; cd /dev; cp -a null zero full tty *random ptmx $OLDPWD/dev; }")
        python = PYTHON.parent.resolve() / PYTHON.name
        same = [*shared, "/sys", "/lib", "/usr/lib", *Path("/").glob("lib64"), python.parents[1], python.resolve().parents[1]]
        paths = {str(path): path for path in same} | {
            "/csi": f"{ROOT}/plugins/{self.driver}", "/registration": f"{ROOT}/plugins_registry",
            "/dev": node.machine.disk / "dev", "/array": self.array.path, "/plugins": PLUGINS,
        } | ({"/host": "/"} if "/host" in shared else {})
        mounts = [{"name": f"v{index}", "mountPath": path, "mountPropagation": "Bidirectional" if path in shared else "None"}
                  for index, path in enumerate(paths)]
        volumes = [{"name": f"v{index}",
                    "hostPath": {"path": str(paths[path]), "type": "DirectoryOrCreate" if path == "/csi" else "Directory"}}
                   for index, path in enumerate(paths)]
        script = f"PATH=/bin exec {python} -Bu /plugins/csi_driver.py {self.driver} {node.name} {features}"
        self.create_pod(f"driver-{node.name}", node,
                        container(script, volumeMounts=mounts, securityContext={"privileged": True}), volumes=volumes,
                        hostNetwork=True, tolerations=[{"operator": "Exists"}], terminationGracePeriodSeconds=30)
        self.wait_for_pod(f"driver-{node.name}")
        wait_until("the driver is registered", lambda: self.registered(node), tolerate=(APIError,))
        return node

    def registered(self, node):
        drivers = self.api.get("CSINode", node.name)["spec"].get("drivers") or []
        return [entry for entry in drivers if entry["name"] == self.driver]

    def claim_spec(self, **fields):
        return {"storageClassName": self.driver, "accessModes": ["ReadWriteOnce"],
                "resources": {"requests": {"storage": "1Gi"}}, **fields}

    def claim(self, name, **fields):
        self.api.apply(manifest("PersistentVolumeClaim", name, self.namespace, spec=self.claim_spec(**fields)))
        wait_until(f"{name} is bound", lambda: self.claim_status(name)["phase"] == "Bound")
        return claimed(name)

    def claim_status(self, name):
        """Leaves out the condition Unused, which every bound claim has from 1.37 on."""
        status = self.api.get("PersistentVolumeClaim", name, self.namespace)["status"]
        conditions = [found for found in status.pop("conditions", []) if found["type"] != "Unused"]
        return status | ({"conditions": conditions} if conditions else {})

    def secret(self, name):
        self.api.apply(manifest("Secret", name, self.namespace, stringData={"key": name}))
        return {"name": name, "namespace": self.namespace}

    def start_writer(self, name, node, volumes, **spec):
        self.create_pod(name, node, container(f"echo {name} >>/data/log; {IDLE}", volumeMounts=DATA), volumes=volumes, **spec)

    def wait_for_data(self, volume, text):
        file = self.array.path / f"volumes/{volume}/log"
        wait_until(f"{volume} holds {text!r}", lambda: file.exists() and file.read_text() == text)

    def in_use(self, node):
        return [name.partition("^")[2] for name in node.get()["status"].get("volumesInUse", []) if self.driver in name]

    def wait_until_released(self, node):
        """Waits until the node has no volume attached, and none of its processes has one mounted."""
        wait_until("nothing is in use or attached",
                   lambda: not self.in_use(node) and not any(name.endswith(node.name) for name in self.array.attached()))
        wait_until("nothing is mounted",
                   lambda: not node.sh(f"grep -hs {self.driver}/volumes/ /proc/[0-9]*/mountinfo", check=False))

    @quick("embedded")
    def test_a_volume_from_registration_to_detachment(self):
        node = self.install(self.node(), podInfoOnMount=True)
        self.assertEqual(self.registered(node), [{
            "name": self.driver, "nodeID": f"id-{node.name}", "topologyKeys": [f"{self.driver}/rack"],
            "allocatable": {"count": 7}}])
        ids = node.get()["metadata"]["annotations"]["csi.volume.kubernetes.io/nodeid"]
        self.assertEqual(json.loads(ids)[self.driver], f"id-{node.name}")
        self.array.source |= {"volumeAttributes": {"tier": "fast"}, "nodeStageSecretRef": self.secret("stage"),
                              "nodePublishSecretRef": self.secret("publish")}
        with self.array.fault("Attach", "disk", "hang"):
            self.start_writer("first", node, self.claim("disk"), securityContext={"runAsUser": 7, "fsGroup": 2000})
            wait_until("the volume is listed", lambda: self.in_use(node) == ["disk"])
            self.assertEqual(self.array.calls("NodeStageVolume"), [])
        uid = self.wait_for_pod("first")["metadata"]["uid"]
        self.wait_for_data("disk", "first\n")
        self.assertEqual((self.array.path / "volumes/disk/log").stat().st_gid, 2000)

        staging = f"{ROOT}/plugins/kubernetes.io/csi/{self.driver}/{sha256('disk')}/globalmount"
        folder = f"{ROOT}/pods/{uid}/volumes/kubernetes.io~csi/{self.namespace}-disk"
        common = {"id": "disk", "publish_context": {"lun": "3"},
                  "capability": {"mount": {"fs_type": "ext4", "flags": ["noatime"]}, "mode": {"code": 1}}}
        facts = {"pod.name": "first", "pod.namespace": self.namespace, "pod.uid": uid, "ephemeral": "false",
                 "serviceAccount.name": "default"}
        self.assertEqual(self.array.calls("NodePublishVolume"), [common | {
            "staging": staging, "path": f"{folder}/mount", "secrets": {"key": "publish"},
            "context": {"tier": "fast"} | {f"csi.storage.k8s.io/{key}": fact for key, fact in facts.items()}}])
        self.assertEqual(json.loads(node.sh(f"cat {folder}/vol_data.json")), {
            "attachmentID": "csi-" + sha256(f"disk{self.driver}{node.name}"), "driverName": self.driver,
            "nodeName": node.name, "specVolID": f"{self.namespace}-disk", "volumeHandle": "disk",
            "volumeLifecycleMode": "Persistent"})

        # This pod stays in the API after it has finished, and must release the volume all the same.
        reader = container("cat /data; ! { echo >/data; } 2>/dev/null", volumeMounts=[DATA[0] | {"subPath": "log"}])
        self.assertEqual(self.run_pod("second", node, reader, volumes=claimed("disk", readOnly=True)), "first\n")
        self.assertTrue(self.array.calls("NodePublishVolume")[-1]["readonly"])
        self.delete_pod("first")
        self.wait_until_released(node)
        self.assertEqual(self.array.calls("NodeStageVolume"),
                         [common | {"path": staging, "secrets": {"key": "stage"}, "context": {"tier": "fast"}}])
        self.assertEqual(self.array.calls("NodeUnstageVolume"), [{"id": "disk", "path": staging}])
        node.sh(f"test ! -e {folder}; test ! -e {staging}")
        self.wait_for_data("disk", "first\n")
        self.api.remove("Pod", f"driver-{node.name}", self.namespace)
        wait_until("the driver is withdrawn", lambda: not self.registered(node))

    @only(*MARTLET)
    def test_tokens_go_into_the_secrets_if_the_driver_asks(self):
        node = self.install(self.node(), "", volumeLifecycleModes=["Ephemeral"], tokenRequests=[{"audience": "vault"}],
                            serviceAccountTokenInSecrets=True)
        source = {"driver": self.driver, "nodePublishSecretRef": {"name": self.secret("own")["name"]}}
        self.start_writer("inline", node, [{"name": "data", "csi": source}])
        self.wait_for_pod("inline")
        (call,) = self.array.calls("NodePublishVolume")
        self.assertEqual(list(json.loads(call["secrets"].pop("csi.storage.k8s.io/serviceAccount.tokens"))), ["vault"])
        self.assertEqual((call["secrets"], call.get("context")), ({"key": "own"}, None))
        self.delete_pod("inline")

    @only(*MARTLET)
    def test_the_volume_limit_follows_the_driver_and_a_pod_beyond_it_fails(self):
        node = self.install(self.node(), nodeAllocatableUpdatePeriodSeconds=10)
        (self.array.path / "limit").write_text("5")
        wait_until("the limit is 5", lambda: self.registered(node)[0]["allocatable"] == {"count": 5})
        self.api.patch("CSIDriver", self.driver, {"spec": {"nodeAllocatableUpdatePeriodSeconds": 3600}})
        (self.array.path / "limit").write_text("1")
        with self.array.fault("Attach", "disk", "hang"):
            self.start_writer("late", node, self.claim("disk"))
            (name,) = wait_until("the volume is to be attached", lambda: [
                one["metadata"]["name"] for one in self.api.items("VolumeAttachment") if one["spec"]["attacher"] == self.driver])
            self.api.patch("VolumeAttachment", f"{name}/status", {"status": {"attachError": {"message": "full", "errorCode": 8}}})
            status = self.wait_for_pod("late", lambda pod: pod["status"]["phase"] == "Failed")["status"]
            self.assertEqual(status["reason"], "VolumeAttachmentLimitExceeded")
            self.assertNotIn("DisruptionTarget", [condition["type"] for condition in status["conditions"]])
            self.assertEqual(self.registered(node)[0]["allocatable"], {"count": 1})
            self.wait_until_released(node)

    def test_an_inline_volume_is_republished_with_tokens(self):
        node = self.install(self.node(), "stage stats group writers", volumeLifecycleModes=["Ephemeral"], requiresRepublish=True,
                            tokenRequests=[{"audience": "vault"}, {"audience": "", "expirationSeconds": 600}])
        source = {"driver": self.driver, "fsType": "xfs", "nodePublishSecretRef": {"name": self.secret("own")["name"]},
                  "volumeAttributes": {"secretFile": "key"}}
        self.start_writer("inline", node, [{"name": "data", "csi": source}], securityContext={"fsGroup": 2000})
        uid = self.wait_for_pod("inline")["metadata"]["uid"]
        call = self.array.calls("NodePublishVolume")[0]
        tokens = json.loads(call["context"].pop("csi.storage.k8s.io/serviceAccount.tokens"))
        self.assertEqual({audience: set(token) for audience, token in tokens.items()},
                         dict.fromkeys(["vault", ""], {"token", "expirationTimestamp"}))
        self.assertEqual(call, {
            "id": "csi-" + sha256(uid + "data"), "path": f"{ROOT}/pods/{uid}/volumes/kubernetes.io~csi/data/mount",
            "capability": {"mount": {"fs_type": "xfs", "group": "2000"}, "mode": {"code": 7}},
            "context": {"secretFile": "key"}, "secrets": {"key": "own"}})
        self.assertEqual(self.exec("inline", "stat -c %g /data"), "0\n")
        self.start_writer("persistent", node, self.claim("disk"))
        self.wait_for_event("persistent", "FailedMount", f'volume mode "Persistent" not supported by driver {self.driver}')
        with self.array.fault("NodePublishVolume", call["id"], "UNAVAILABLE"):
            wait_until("it is published again", lambda: len(self.array.calls("NodePublishVolume")) > 1)
            wait_until("it is measured although that fails", lambda: len(self.array.calls("NodeGetVolumeStats")) > 1)
            self.api.patch("Secret", "own", {"data": {"key": base64.b64encode(b"rotated").decode()}}, self.namespace)
        wait_until("a republish succeeds, and the pod sees its result",
                   lambda: self.exec("inline", "cat /data/key /data/log") == "rotatedinline\n")
        again = self.array.calls("NodePublishVolume")[1]
        self.assertEqual(json.loads(again["context"]["csi.storage.k8s.io/serviceAccount.tokens"]), tokens)
        self.delete_pod("inline")
        self.delete_pod("persistent")
        self.wait_until_released(node)

    def test_a_pod_waits_for_a_late_driver_object_and_for_a_secret_that_a_later_volume_causes(self):
        node = self.install(self.node(), "", volumeLifecycleModes=["Ephemeral"])
        self.api.remove("CSIDriver", self.driver)
        volumes = [{"name": "a", "secret": {"secretName": "synced"}}, {"name": "data", "csi": {"driver": self.driver}}]
        self.create_pod("app", node, container(volumeMounts=[*DATA, {"name": "a", "mountPath": "/a"}]), volumes=volumes)
        self.wait_for_event("app", "FailedMount")
        self.api.apply(manifest("CSIDriver", self.driver, spec={"volumeLifecycleModes": ["Ephemeral"]}))
        wait_until("the driver is called, although the Secret is missing", lambda: self.array.calls("NodePublishVolume"), 180)
        self.secret("synced")
        self.wait_for_pod("app", seconds=180)
        self.delete_pod("app")

    def test_a_block_volume(self):
        image = self.array.path / "image"
        image.write_bytes(bytes(1 << 20))
        loop = subprocess.check_output(["losetup", "--find", "--show", image], text=True).strip()
        self.addCleanup(subprocess.run, ["losetup", "--detach", loop])
        node = self.install(self.node())
        self.array.source = {"volumeAttributes": {"device": str(os.stat(loop).st_rdev)}}
        writer = container("echo raw | dd of=/dev/disk conv=fsync", volumeDevices=[{"name": "data", "devicePath": "/dev/disk"}])
        self.run_pod("raw", node, writer, volumes=self.claim("disk", volumeMode="Block"))
        self.assertEqual(image.read_bytes()[:4], b"raw\n")
        self.wait_for_event("raw", "SuccessfulMountVolume: MapVolume.MapPodDevice succeeded")
        call, devices = self.array.calls("NodePublishVolume")[0], f"{ROOT}/plugins/kubernetes.io/csi/volumeDevices"
        self.assertEqual((call["capability"], call["staging"], call["path"]), (
            {"block": {}, "mode": {"code": 1}}, f"{devices}/staging/{self.namespace}-disk",
            f"{devices}/publish/{self.namespace}-disk/{self.pod('raw')['metadata']['uid']}"))
        self.wait_until_released(node)
        node.sh(f"test ! -e {call['path']}")

        here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}
        self.api.apply(manifest("PersistentVolume", self.namespace, spec={
            "local": {"path": loop}, "volumeMode": "Block", "storageClassName": self.namespace,
            "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}}}))
        local = self.claim("local", volumeMode="Block", storageClassName=self.namespace)
        reader = container("head -c 4 /dev/disk", volumeDevices=writer["volumeDevices"], securityContext={"privileged": True})
        self.assertEqual(self.run_pod("local", node, reader, volumes=local), "raw\n")
        self.delete_pod("local")

    def test_expansion_and_statistics_of_a_generic_ephemeral_volume(self):
        node = self.install(self.node(), attachRequired=False)
        self.array.source["nodeExpandSecretRef"] = self.secret("expand")
        self.start_writer("grow", node, [{"name": "data", "ephemeral": {"volumeClaimTemplate": {"spec": self.claim_spec()}}}])
        self.wait_for_pod("grow")
        self.assertEqual((self.in_use(node), self.array.attached()), ([], []))
        self.api.patch("PersistentVolumeClaim", "grow-data", {"spec": {"resources": {"requests": {"storage": "2Gi"}}}},
                       self.namespace)
        wait_until("the claim has grown", lambda: self.claim_status("grow-data")["capacity"] == {"storage": "2Gi"})
        self.assertEqual(set(self.claim_status("grow-data")), {"phase", "accessModes", "capacity", "allocatedResources"})
        self.assertEqual(self.array.calls("NodeExpandVolume"), [
            self.array.calls("NodePublishVolume")[0] | {"range": {"required": str(2 << 30)}, "secrets": {"key": "expand"}}])
        self.wait_for_event("grow", "FileSystemResizeSuccessful")

        def measured():
            pods = json.loads(self.api.text(f"/api/v1/nodes/{node.name}/proxy/stats/summary"))["pods"]
            return [one for pod in pods for one in pod.get("volume", []) if one.get("pvcRef", {}).get("name") == "grow-data"]

        (found,) = wait_until("the volume is measured", measured, 180)
        keys = "capacityBytes", "usedBytes", "availableBytes", "inodes", "inodesUsed", "inodesFree"
        self.assertEqual([found[key] for key in keys], [1000, 300, 600, 50, 20, 30])
        self.assertIn(f'kubelet_volume_stats_used_bytes{{namespace="{self.namespace}",persistentvolumeclaim="grow-data"}} 300',
                      self.api.text(f"/api/v1/nodes/{node.name}/proxy/metrics"))
        self.delete_pod("grow")
        self.wait_until_released(node)

    def test_a_failed_expansion_recovers_with_a_lower_request(self):
        def request(size):
            change = {"spec": {"resources": {"requests": {"storage": size}}}}
            self.api.patch("PersistentVolumeClaim", "disk", change, self.namespace)

        node = self.install(self.node())
        self.start_writer("app", node, self.claim("disk"))
        self.wait_for_pod("app")
        with self.array.fault("NodeExpandVolume", "disk", "PERMISSION_DENIED"):
            request("9Gi")
            wait_until("the expansion has failed", lambda: "NodeResizeError" in str(self.claim_status("disk")))
            self.assertEqual(self.claim_status("disk")["allocatedResourceStatuses"], {"storage": "NodeResizeInProgress"})
            self.wait_for_event("app", "VolumeResizeFailed")
            request("5Gi")
            wait_until("the resizer starts over", lambda: self.claim_status("disk")["allocatedResources"] == {"storage": "5Gi"})
        wait_until("the claim has grown", lambda: self.claim_status("disk")["capacity"] == {"storage": "5Gi"})
        self.assertNotIn("conditions", self.claim_status("disk"))
        self.delete_pod("app")
        self.wait_until_released(node)

    def test_a_volume_is_held_by_its_one_pod_and_then_by_a_foreign_mount(self):
        node = self.install(self.node())
        self.start_writer("app", node, self.claim("disk", accessModes=["ReadWriteOncePod"]))
        self.wait_for_pod("app")
        self.start_writer("rival", node, claimed("disk"), nodeName=node.name)
        self.wait_for_event("rival", "FailedMount",
                            "volume uses the ReadWriteOncePod access mode and is already in use by another pod")
        self.delete_pod("rival")
        staging = self.array.calls("NodeStageVolume")[0]["path"]
        node.sh(f"mkdir -p /run/backup; mount --bind {staging} /run/backup")
        self.delete_pod("app")
        if self.kind in MARTLET:
            self.wait_for_event("app", "FailedUnMount", "still mounted by other references", "/run/backup")
        self.assertEqual(self.array.calls("NodeUnstageVolume"), [])
        with self.array.fault("NodeUnstageVolume", "disk", "NOT_FOUND"):
            node.sh(f"umount {staging} /run/backup")
            wait_until("the node tries again", lambda: len(self.array.calls("NodeUnstageVolume")) > 1)
            self.assertEqual(self.in_use(node), ["disk"])
        self.wait_until_released(node)

    def test_a_failing_driver_costs_only_its_pods(self):
        node = self.install(self.node())
        with self.array.fault("NodeStageVolume", "slow", "hang"), self.array.fault("NodePublishVolume", "bad", "INTERNAL"):
            for name in "slow", "bad", "good":
                self.start_writer(name, node, self.claim(name))
            self.wait_for_event("bad", "FailedMount", "MountVolume.SetUp failed", "code = Internal desc = the array is on fire")
            self.wait_for_data("good", "good\n")
            self.delete_pod("bad")
            self.assertFalse(is_ready(self.pod("slow")))
        self.wait_for_data("slow", "slow\n")
        self.delete_pod("slow")
        # kubelet believes a driver that reports success and leaves the mount.
        with self.array.fault("NodeUnpublishVolume", "good", "INTERNAL" if self.kind == "kubelet" else "lie"):
            self.kubectl("delete", "pod", "good", "--force", "--grace-period=0")
            wait_until("the node tries again",
                       lambda: sum(call["id"] == "good" for call in self.array.calls("NodeUnpublishVolume")) > 2)
            self.assertIn("good", self.in_use(node))
        self.wait_until_released(node)
        self.wait_for_data("good", "good\n")

    def test_mounts_outlive_the_agent_and_the_driver(self):
        node = self.install(self.node(), shared=[ROOT])
        for name in "stays", "goes":
            self.start_writer(name, node, self.claim(name))
            self.wait_for_data(name, f"{name}\n")
        self.delete_pod(f"driver-{node.name}")
        node.stop_agent()
        self.kubectl("delete", "pod", "goes", "--force", "--grace-period=0")
        node.start()
        self.start_writer("new", node, self.claim("new"))
        self.wait_for_event("new", "FailedMount", f"{self.driver} not found in the list of registered CSI drivers")
        self.assertLessEqual({"stays", "goes"}, set(self.in_use(node)))
        self.install(node, shared=[ROOT, "/host"])
        wait_until("the forgotten volume is released", lambda: self.in_use(node) == ["new", "stays"])
        self.exec("stays", "echo more >>/data/log")
        for name, text in {"stays": "stays\nmore\n", "goes": "goes\n", "new": "new\n"}.items():
            self.wait_for_data(name, text)
            self.delete_pod(name)
        self.wait_until_released(node)

    def test_data_follows_a_stateful_set(self):
        first, second = self.own_node(), self.own_node()
        for node in first, second:
            node.start()
            self.install(node)
        log = []

        def expect_start_on(node):
            log.append(f"{node.name}\n")
            self.wait_for_data("data-db-0", "".join(log))
            self.assertEqual(self.array.attached(), [f"data-db-0@id-{node.name}"])

        self.kubectl("cordon", second.name)
        writer = container(f"echo $NODE >>/data/log; {IDLE}", volumeMounts=DATA,
                           env=[{"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}])
        self.api.apply(manifest("StatefulSet", "db", self.namespace, spec={
            "selector": {"matchLabels": {"app": "db"}},
            "template": {"metadata": {"labels": {"app": "db"}}, "spec": {"containers": [writer]}},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": self.claim_spec()}]}))
        expect_start_on(first)
        first.lose_power()
        first.start()
        expect_start_on(first)

        self.kubectl("cordon", first.name)
        self.kubectl("uncordon", second.name)
        with self.array.fault("NodeUnstageVolume", "data-db-0", "hang"):
            self.api.remove("Pod", "db-0", self.namespace)
            self.wait_for_event("db-0", "Multi-Attach error")
            self.assertEqual(self.array.calls("NodeStageVolume", second.name), [])
        expect_start_on(second)

        self.kubectl("uncordon", first.name)
        second.lose_power()
        self.kubectl("taint", "node", second.name, "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute")
        expect_start_on(first)
        second.start()
        self.wait_until_released(second)
        self.assertEqual(len(self.array.calls("NodePublishVolume", second.name)), 1)
        self.wait_for_data("data-db-0", "".join(log))

    @only(*MARTLET)
    def test_a_container_never_gets_the_directory_under_a_lost_mount(self):
        node = self.install(self.node())
        self.start_writer("app", node, self.claim("disk"))
        self.wait_for_data("disk", "app\n")
        node.sh(f"umount {self.array.calls('NodePublishVolume')[0]['path']}")
        self.exec("app", "kill 1", check=False)
        self.wait_for_data("disk", "app\napp\n")
        self.delete_pod("app")
        self.wait_until_released(node)

    @only("embedded")
    def test_a_node_beside_a_kubelet_is_purged_with_a_volume_mounted(self):
        node = self.own_node()
        node.write(f"{ROOT}/cpu_manager_state", "{}")
        node.sh("mount --make-rprivate /")
        node.start()
        self.install(node)
        self.start_writer("app", node, self.claim("disk"))
        self.wait_for_data("disk", "app\n")
        self.assertEqual(node.sh(f"ls {ROOT}"), "cpu_manager_state\n")
        node.stop_agent()
        node.martlet("down", "--purge", "--data-dir", node.data)
        self.assertEqual(self.array.calls("exit"), [{"mounts": []}])
        self.assertNotIn(self.driver, node.sh("cat /proc/self/mountinfo"))
        self.wait_for_data("disk", "app\n")

    @only("embedded")
    def test_a_node_that_shuts_down_releases_its_volumes(self):
        node = self.own_node()
        node.sh("mount --make-rprivate /")
        node.start()
        self.install(node)
        self.start_writer("app", node, self.claim("disk"))
        self.wait_for_data("disk", "app\n")
        node.write("/usr/local/bin/systemctl", "#!/bin/sh\necho stopping", mode="755")
        node.sh("mkdir -p /run/systemd/system")
        node.stop_agent()
        node.lose_power()
        self.assertEqual((len(self.array.calls("NodeUnstageVolume")), self.in_use(node)), (1, []))
        node.start()
        self.wait_for_data("disk", "app\napp\n")
