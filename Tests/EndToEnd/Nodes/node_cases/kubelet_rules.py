"""Rules of kubelet that its documentation doesn't state."""

import json
import subprocess

from api import is_ready, manifest
from harness import wait_until
from node_case import IDLE, NodeCase, container, only, quick

DATA = [{"name": "data", "mountPath": "/data"}]


class KubeletRules(NodeCase):
    def device(self, script):
        """Returns a loop device that `script`, which finds it in $1, has prepared."""
        image = self.node().machine.disk / f"{self.namespace}.image"
        image.write_bytes(bytes(32 << 20))
        loop = subprocess.check_output(["losetup", "--find", "--show", image], text=True).strip()
        self.addCleanup(subprocess.run, ["losetup", "--detach", loop])
        subprocess.run(["sh", "-ec", script, "-", loop], check=True, capture_output=True)
        return loop

    def local_claim(self, path, read_only=False, label="kubernetes.io/hostname", **fields):
        here = {"key": label, "operator": "In", "values": [self.node().name]}
        common = {"storageClassName": self.namespace, "accessModes": ["ReadWriteOnce"]}
        self.api.apply(
            manifest("PersistentVolume", self.namespace, spec={
                "local": {"path": path}, "capacity": {"storage": "1Gi"}, **common, **fields,
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}}}),
            manifest("PersistentVolumeClaim", "data", self.namespace, spec={
                "resources": {"requests": {"storage": "1Gi"}}, "volumeName": self.namespace, **common}))
        return [{"name": "data", "persistentVolumeClaim": {"claimName": "data", "readOnly": read_only}}]

    def test_a_volume_is_mounted_inside_a_config_map(self):
        self.api.apply(manifest("ConfigMap", "outer", self.namespace, data={"outer": "outer"}))
        mounts = [{"name": "outer", "mountPath": "/conf"}, {"name": "inner", "mountPath": "/conf/a/b"}]
        volumes = [{"name": "outer", "configMap": {"name": "outer"}}, {"name": "inner", "emptyDir": {}}]
        script = "echo inner >/conf/a/b/file; cat /conf/a/b/file /conf/outer"
        self.assertEqual(self.run_pod("app", self.node(), container(script, volumeMounts=mounts), volumes=volumes), "inner\nouter")

    # Under a kubelet this container doesn't start: it makes a directory where runc needs a file.
    @quick("embedded")
    @only("embedded", "containerd")
    def test_a_file_mounted_inside_a_config_map_survives_its_update(self):
        self.api.apply(*(manifest("ConfigMap", name, self.namespace, data={name: name}) for name in ("outer", "inner")))
        mounts = [{"name": "outer", "mountPath": "/conf"}, {"name": "inner", "mountPath": "/conf/inner", "subPath": "inner"}]
        self.create_pod("app", self.node(), container(volumeMounts=mounts),
                        volumes=[{"name": name, "configMap": {"name": name}} for name in ("outer", "inner")])
        self.wait_for_pod("app")
        self.api.patch("ConfigMap", "outer", {"data": {"outer": "changed"}}, self.namespace)
        # An update of the pod makes kubelet refresh its volumes now.
        self.api.patch("Pod", "app", {"metadata": {"annotations": {"a": "b"}}}, self.namespace)
        wait_until("the folder is updated", lambda: self.exec("app", "cat /conf/outer") == "changed", 180)
        self.assertEqual(self.exec("app", "cat /conf/inner"), "inner")

    @quick("embedded")
    @only("embedded", "containerd")
    def test_a_secrets_files_join_and_replace_those_of_a_config_map(self):
        self.api.apply(manifest("ConfigMap", "outer", self.namespace, data={"outer": "outer", "old": "placeholder"}),
                       manifest("Secret", "inner", self.namespace, stringData={"key": "secret"}))
        mounts = [{"name": "inner", "mountPath": f"/conf/{name}", "subPath": "key"} for name in ("old", "new")]
        self.create_pod("app", self.node(), container(volumeMounts=[{"name": "outer", "mountPath": "/conf"}, *mounts]),
                        volumes=[{"name": "outer", "configMap": {"name": "outer"}}, {"name": "inner", "secret": {"secretName": "inner"}}])
        self.wait_for_pod("app")
        self.api.patch("ConfigMap", "outer", {"data": {"outer": "changed"}}, self.namespace)
        wait_until("the folder is updated", lambda: self.exec("app", "cat /conf/outer") == "changed", 180)
        self.assertEqual(self.exec("app", "cat /conf/old /conf/new"), "secretsecret")

    @only("embedded", "containerd")
    def test_a_mount_among_the_keys_of_a_subdirectory_survives_an_update(self):
        self.api.apply(manifest("ConfigMap", "outer", self.namespace, data={"key": "old"}))
        mounts = [{"name": "outer", "mountPath": "/conf"}, {"name": "inner", "mountPath": "/conf/sub/inner"}]
        outer = {"name": "outer", "items": [{"key": "key", "path": "sub/key"}]}
        self.create_pod("app", self.node(), container(volumeMounts=mounts),
                        volumes=[{"name": "outer", "configMap": outer}, {"name": "inner", "emptyDir": {}}])
        self.wait_for_pod("app")
        self.exec("app", "touch /conf/sub/inner/file")
        self.api.patch("ConfigMap", "outer", {"data": {"key": "new"}}, self.namespace)
        wait_until("the folder is updated", lambda: self.exec("app", "cat /conf/sub/key") == "new", 180)
        self.assertEqual(self.exec("app", "ls /conf/sub/inner"), "file\n")

    def test_thousands_of_variables_come_from_one_secret(self):
        self.api.apply(manifest("Secret", "big", self.namespace, stringData={"key": "value"}))
        env = [{"name": f"V{number}", "valueFrom": {"secretKeyRef": {"name": "big", "key": "key"}}} for number in range(5000)]
        self.assertEqual(self.run_pod("app", self.node(), container("env | grep -c =value", env=env)), "5000\n")

    def test_only_the_first_pod_of_a_local_volume_applies_its_group(self):
        self.node().sh(f"mkdir -p /var/lib/{self.namespace}")
        volumes = self.local_claim(f"/var/lib/{self.namespace}")
        self.create_pod("first", self.node(), container(f"umask 077; echo >/data/key; {IDLE}", volumeMounts=DATA), volumes=volumes,
                        securityContext={"fsGroup": 1000})
        wait_until("the key is written", lambda: self.wait_for_pod("first") and self.exec("first", "ls /data"))
        reader = container("stat -c '%a %g' /data/key", volumeMounts=DATA)
        self.assertEqual(self.run_pod("second", self.node(), reader, volumes=volumes, securityContext={"fsGroup": 2000}), "600 1000\n")

    def test_a_volume_needs_its_node_affinity_and_gives_its_group(self):
        node = self.node()
        node.sh(f"mkdir -p /var/lib/{self.namespace}")
        volumes = self.local_claim(f"/var/lib/{self.namespace}", label=self.namespace)
        self.api.patch("PersistentVolume", self.namespace, {"metadata": {"annotations": {"pv.beta.kubernetes.io/gid": "4321"}}})
        self.create_pod("app", node, container(volumeMounts=DATA), volumes=volumes, nodeName=node.name)
        self.wait_for_event("app", f'FailedMount: MountVolume.NodeAffinity check failed for volume "{self.namespace}" : no matching')
        self.api.patch("Node", node.name, {"metadata": {"labels": {self.namespace: node.name}}})
        self.wait_for_pod("app")
        self.assertIn("4321", self.exec("app", "id -G").split())

    def test_a_restarted_container_keeps_a_local_volume_that_the_host_has_unmounted(self):
        folder = f"/var/lib/{self.namespace}"
        self.node().sh(f"mkdir {folder}; mount -t tmpfs tmpfs {folder}; echo disk >{folder}/file")
        script = "[ -e /data/stop ] && exec cat /data/file; until [ -e /data/stop ]; do sleep 0.1; done; exit 1"
        self.create_pod("app", self.node(), container(script, volumeMounts=DATA), volumes=self.local_claim(folder), restartPolicy="OnFailure")
        self.wait_for_pod("app")
        self.node().sh(f"umount {folder}")
        self.exec("app", "touch /data/stop", check=False)
        self.wait_for_pod("app", lambda pod: pod["status"]["phase"] == "Succeeded")
        self.assertEqual(self.log("app").strip(), "disk")
        self.delete_pod("app")

    def test_a_running_pods_local_directory_follows_its_volumes_capacity(self):
        self.node().sh(f"mkdir -p /var/lib/{self.namespace}")
        self.create_pod("app", self.node(), container(volumeMounts=DATA), volumes=self.local_claim(f"/var/lib/{self.namespace}"))
        self.wait_for_pod("app")
        self.api.patch("PersistentVolume", self.namespace, {"spec": {"capacity": {"storage": "2Gi"}}})
        wait_until("the claim has grown",
                   lambda: self.api.get("PersistentVolumeClaim", "data", self.namespace)["status"]["capacity"] == {"storage": "2Gi"}, 180)
        self.delete_pod("app")

    def test_a_read_only_claim_reports_that_it_cannot_grow(self):
        self.api.apply(manifest("StorageClass", self.namespace, provisioner="kubernetes.io/no-provisioner", allowVolumeExpansion=True))
        volumes = self.local_claim(self.device("mkfs.ext4 -q $1"), read_only=True)
        wait_until("the claim is bound", lambda: self.api.get("PersistentVolumeClaim", "data", self.namespace)["status"]["phase"] == "Bound")
        self.api.patch("PersistentVolume", self.namespace, {"spec": {"capacity": {"storage": "2Gi"}}})
        self.api.patch("PersistentVolumeClaim", "data", {"spec": {"resources": {"requests": {"storage": "2Gi"}}}}, self.namespace)
        self.run_pod("app", self.node(), container("true", volumeMounts=DATA), volumes=volumes)
        self.wait_for_event("app", "FileSystemResizeFailed", "requested read-only file system")
        self.delete_pod("app")

    @quick("embedded")
    def test_a_local_directory_reports_its_new_size(self):
        self.api.apply(manifest("StorageClass", self.namespace, provisioner="kubernetes.io/no-provisioner", allowVolumeExpansion=True))
        self.node().sh(f"mkdir -p /var/lib/{self.namespace}")
        volumes = self.local_claim(f"/var/lib/{self.namespace}")

        def status():
            return self.api.get("PersistentVolumeClaim", "data", self.namespace)["status"]

        wait_until("the claim is bound", lambda: status()["phase"] == "Bound")
        self.api.patch("PersistentVolume", self.namespace, {"spec": {"capacity": {"storage": "2Gi"}}})
        self.api.patch("PersistentVolumeClaim", "data", {"spec": {"resources": {"requests": {"storage": "2Gi"}}}}, self.namespace)
        self.run_pod("app", self.node(), container("true", volumeMounts=DATA), volumes=volumes)
        self.assertEqual(status()["capacity"], {"storage": "2Gi"})
        self.delete_pod("app")

    def test_the_node_repairs_its_object_and_reports_a_reboot(self):
        node = self.own_node()
        node.start()
        self.api.patch("Node", node.name, {"metadata": {"labels": {"kubernetes.io/os": None}}})
        wait_until("the label is back", lambda: node.get()["metadata"]["labels"].get("kubernetes.io/os") == "linux", 60)

        def overwrite_boot_id():
            changed = node.get()
            changed["status"]["nodeInfo"]["bootID"] = "earlier"
            del changed["metadata"]["resourceVersion"]
            self.api.text(f"/api/v1/nodes/{node.name}/status", "PUT", changed)

        def reports(words):
            events = json.loads(self.api.text("/api/v1/events"))["items"]
            start = f"Node {node.name} {words}"
            return sum(event.get("count") or 1 for event in events if event.get("message", "").startswith(start))

        rebooted, has_memory = "has been rebooted", "status is now: NodeHasSufficientMemory"
        overwrite_boot_id()
        wait_until("the boot ID is back", lambda: node.get()["status"]["nodeInfo"]["bootID"] != "earlier", 60)
        wait_until("the running agent reports the reboot", lambda: reports(rebooted), 60)
        node.stop_agent()
        overwrite_boot_id()
        before = {words: reports(words) for words in (rebooted, has_memory)}
        node.start()
        for words, count in before.items():
            wait_until(f"the start reports '{words}'", lambda w=words, n=count: reports(w) > n, 60)

    def test_volumes_in_memory_have_statistics(self):
        node = self.node()
        self.create_pod("app", node, container(f"head -c 1048576 /dev/zero >/data/file; {IDLE}", volumeMounts=DATA),
                        volumes=[{"name": "data", "emptyDir": {"medium": "Memory", "sizeLimit": "8Mi"}}])

        def sizes():
            pods = json.loads(self.api.text(f"/api/v1/nodes/{node.name}/proxy/stats/summary"))["pods"]
            return [(volume["usedBytes"], volume["capacityBytes"]) for pod in pods if pod["podRef"]["namespace"] == self.namespace
                    for volume in pod.get("volume", []) if volume["name"] == "data"]

        wait_until("the volume is measured", lambda: sizes() == [(1 << 20, 8 << 20)], 180)

    def test_a_deferred_resize_gets_the_room_of_a_deleted_pod_at_once(self):
        most = {"requests": {"memory": f"{int(self.node().sh('grep MemTotal /proc/meminfo').split()[1]) * 6 // 10}Ki"}}
        for name, resources in ("large", most), ("app", {"requests": {"memory": "1Mi"}}):
            self.create_pod(name, self.node(), container(resources=resources))
            self.wait_for_pod(name)
        self.api.text(f"/api/v1/namespaces/{self.namespace}/pods/app/resize", "PUT", manifest(
            "Pod", "app", self.namespace, spec={"containers": [container(resources=most)]}))
        self.wait_for_pod("app", lambda pod: "Deferred" in str(pod["status"]["conditions"]))
        self.delete_pod("large")
        self.wait_for_pod("app", lambda pod: pod["status"]["containerStatuses"][0]["allocatedResources"] != {"memory": "1Mi"}, 5)

    def test_a_damaged_file_system_is_not_mounted(self):
        loop = self.device("mkfs.ext4 -q $1; printf 'clri <2>\\nssv state 2\\n' | debugfs -w -f - $1")
        self.create_pod("app", self.node(), container(volumeMounts=DATA), volumes=self.local_claim(loop))
        self.wait_for_event("app", "FailedMount", "fsck")
        self.delete_pod("app")

    @only("embedded", "containerd")
    def test_a_read_only_claim_leaves_its_device_unchanged(self):
        loop = self.device("mkfs.ext4 -q $1")
        before = subprocess.check_output(["sha256sum", loop])
        self.run_pod("app", self.node(), container("ls /data", volumeMounts=DATA), volumes=self.local_claim(loop, read_only=True))
        self.delete_pod("app")
        self.assertEqual(subprocess.check_output(["sha256sum", loop]), before)

    @only("embedded", "containerd")
    def test_a_wiped_device_is_formatted_once_its_class_allows_it(self):
        loop = self.device("mkfs.ext4 -q $1; wipefs -a $1")
        self.api.apply(manifest("StorageClass", self.namespace, provisioner="kubernetes.io/no-provisioner"))
        self.create_pod("app", self.node(), container(volumeMounts=DATA), volumes=self.local_claim(loop))
        self.wait_for_event("app", "FailedMount", "martlet.io/format-unrecognized-devices")
        self.api.patch("StorageClass", self.namespace, {"metadata": {"annotations": {"martlet.io/format-unrecognized-devices": "true"}}})
        self.wait_for_pod("app")
        self.delete_pod("app")

    def test_corrected_mount_options_end_the_wait(self):
        volumes = self.local_claim(self.device("mkfs.ext4 -q $1"), mountOptions=["nonsense"])
        self.create_pod("app", self.node(), container(volumeMounts=DATA), volumes=volumes)
        self.wait_for_event("app", "FailedMount", "nonsense")
        self.api.patch("PersistentVolume", self.namespace, {"spec": {"mountOptions": ["noatime"]}})
        if self.kind == "kubelet":
            # kubelet keeps the volume that it has read for as long as the pod exists.
            self.delete_pod("app")
            self.create_pod("app", self.node(), container(volumeMounts=DATA), volumes=volumes)
        self.wait_for_pod("app", is_ready)
        self.delete_pod("app")

    @only("embedded", "containerd")
    def test_logs_are_rotated_as_the_flags_say(self):
        node = self.own_node("--container-log-max-size=64Ki", "--container-log-max-files=2")
        node.start()
        self.create_pod("app", node, container("while :; do seq 5000; sleep 1; done"))
        self.wait_for_pod("app")
        seen = set()

        def has_rotated_often():
            names = node.sh(f"ls /var/log/pods/{self.namespace}_app_*/main").split()
            seen.update(names)
            return len(seen) >= 4 and len(names) == 2

        wait_until("the log is rotated, and one old file is kept", has_rotated_often, 60)
