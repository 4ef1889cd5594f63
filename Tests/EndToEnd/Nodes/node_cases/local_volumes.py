"""The volumes that a node provisions itself."""

from api import manifest
from harness import wait_until
from node_case import NodeCase, container, only


class LocalVolumes(NodeCase):
    def claim(self, name, **fields):
        self.api.apply(manifest("PersistentVolumeClaim", name, self.namespace, spec={
            "accessModes": ["ReadWriteOncePod"], "resources": {"requests": {"storage": "1Gi"}}, **fields}))
        return [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]

    def run_on(self, volumes, name, script):
        mounts = [{"name": "data", "mountPath": "/data"}]
        return self.run_pod(name, self.node(), container(script, volumeMounts=mounts), volumes=volumes)

    @only("embedded", "containerd")
    def test_a_retained_volume_gets_a_new_claim_and_goes_with_that(self):
        first = self.claim("first")
        self.run_on(first, "writer", "echo kept >/data/file")
        self.assertEqual(self.run_on(first, "beside", "cat /data/file"), "kept\n")
        name = self.api.get("PersistentVolumeClaim", "first", self.namespace)["spec"]["volumeName"]
        volume = self.api.patch("PersistentVolume", name, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
        self.api.remove("PersistentVolumeClaim", "first", self.namespace)
        clone = self.claim("clone", dataSource={"kind": "PersistentVolumeClaim", "name": "first"})
        self.create_pod("clone", self.node(), volumes=clone)
        self.wait_for_event("clone", "ProvisioningFailed", "dataSource is not supported")
        late = container(volumeMounts=[{"name": "data", "mountPath": "/data"}])
        self.create_pod("late", self.node(), late, volumes=first, nodeName=self.node().name)
        self.wait_for_event("late", "FailedMount", "PVC is being deleted")
        self.api.remove("PersistentVolumeClaim", "clone", self.namespace)
        for pod in "writer", "beside", "clone", "late":
            self.delete_pod(pod)
        wait_until("the volume is released", lambda: self.api.get("PersistentVolume", name)["status"]["phase"] == "Released")

        # For a moment the volume has both the phase Released and the reclaim policy Delete. Its data must survive that.
        self.api.patch("PersistentVolume", name, {"spec": {"claimRef": None, "persistentVolumeReclaimPolicy": "Delete"}})
        self.assertEqual(self.run_on(self.claim("second", volumeName=name), "reader", "cat /data/file"), "kept\n")
        self.api.remove("PersistentVolume", name)
        self.api.remove("PersistentVolumeClaim", "second", self.namespace)
        self.delete_pod("reader")
        wait_until("the volume is gone", lambda: not self.api.find("PersistentVolume", name))
        folder = volume["spec"]["local"]["path"].removesuffix(name)
        wait_until("its files are in the trash", lambda: not self.node().sh(f"ls {folder}"))
        self.assertEqual(self.node().sh(f"cat {folder}.trash/*-{name}/file"), "kept\n")

        # A PersistentVolume that comes back gets its directory back. Without a trash, it then goes for good.
        reference = {"namespace": self.namespace, "name": "third"}
        again = manifest("PersistentVolume", name, spec=volume["spec"] | {"claimRef": reference, "persistentVolumeReclaimPolicy": "Delete"})
        again["metadata"] |= {"labels": volume["metadata"]["labels"],
                              "annotations": volume["metadata"]["annotations"] | {"martlet.io/trash-retention": "0"}}
        self.api.apply(again)
        self.assertEqual(self.run_on(self.claim("third", volumeName=name), "last", "cat /data/file"), "kept\n")
        self.api.remove("PersistentVolumeClaim", "third", self.namespace)
        self.delete_pod("last")
        wait_until("its files are gone", lambda: not self.node().sh(f"find {folder} -name file"))
