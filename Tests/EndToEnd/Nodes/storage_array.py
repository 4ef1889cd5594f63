"""The storage behind plugins/csi_driver.py, and what a driver's provisioner, attacher and resizer do in the API."""

import contextlib
import json
import threading

from api import APIError, Object, manifest
from client import Client
from harness import scratch


class StorageArray:
    """Serves the StorageClass that has the driver's name. A volume's ID is its claim's name."""

    def __init__(self, api: Client, driver: str, namespace: str) -> None:
        self.api, self.driver, self.namespace = api, driver, namespace
        self.path = scratch() / driver
        # The fields of `spec.csi` for new volumes.
        self.source: Object = {"fsType": "ext4"}
        for name in "volumes", "attached", "faults":
            (self.path / name).mkdir(parents=True)
        for name in "calls", "violations":
            (self.path / name).touch()
        (self.path / "limit").write_text("7")
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._stopped.set()
        self._thread.join()

    def calls(self, method: str, node: str | None = None) -> list[Object]:
        lines = map(json.loads, (self.path / "calls").read_text().split("\n")[:-1])
        return [request for caller, name, request in lines if name == method and node in (None, caller)]

    def attached(self) -> list[str]:
        return sorted(file.name for file in (self.path / "attached").iterdir())

    @contextlib.contextmanager
    def fault(self, method: str, volume: str, kind: str):
        file = self.path / f"faults/{method}@{volume}"
        file.write_text(kind)
        try:
            yield
        finally:
            file.unlink()

    def _run(self) -> None:
        while not self._stopped.wait(0.3):
            with contextlib.suppress(APIError):
                for claim in self.api.items("PersistentVolumeClaim", self.namespace):
                    (self._resize if claim["status"]["phase"] == "Bound" else self._provision)(claim)
                for attachment in self.api.items("VolumeAttachment"):
                    if attachment["spec"]["attacher"] == self.driver:
                        self._attach(attachment)

    def _provision(self, claim: Object) -> None:
        metadata, spec = claim["metadata"], claim["spec"]
        name = f"{self.namespace}-{metadata['name']}"
        provisioner = metadata.get("annotations", {}).get("volume.kubernetes.io/storage-provisioner")
        if provisioner != self.driver or self.api.find("PersistentVolume", name):
            return
        rack = {"key": f"{self.driver}/rack", "operator": "In", "values": ["one"]}
        self.api.apply(manifest("PersistentVolume", name, spec={
            **{key: spec[key] for key in ("accessModes", "volumeMode", "storageClassName")},
            "capacity": spec["resources"]["requests"], "mountOptions": ["noatime"],
            "claimRef": {key: metadata[key] for key in ("namespace", "name", "uid")},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [rack]}]}},
            "csi": {"driver": self.driver, "volumeHandle": metadata["name"], **self.source}}))

    def _resize(self, claim: Object) -> None:
        size, status = claim["spec"]["resources"]["requests"], claim["status"]
        if size in (status["capacity"], status.get("allocatedResources")):
            return
        # Like external-resizer, wait until the node has finished or abandoned the previous resize.
        if status.get("allocatedResourceStatuses", {}).get("storage") in ("NodeResizePending", "NodeResizeInProgress"):
            return
        self.api.patch("PersistentVolume", claim["spec"]["volumeName"], {"spec": {"capacity": size}})
        self.api.patch("PersistentVolumeClaim", f"{claim['metadata']['name']}/status", {"status": {
            "allocatedResources": size, "allocatedResourceStatuses": {"storage": "NodeResizePending"},
            "conditions": [{"type": "FileSystemResizePending", "status": "True"}]}}, self.namespace)

    def _attach(self, attachment: Object) -> None:
        name, spec = attachment["metadata"]["name"], attachment["spec"]
        volume = spec["source"]["persistentVolumeName"].removeprefix(f"{self.namespace}-")
        file = self.path / f"attached/{volume}@id-{spec['nodeName']}"
        if "deletionTimestamp" in attachment["metadata"]:
            file.unlink(missing_ok=True)
            self.api.patch("VolumeAttachment", name, {"metadata": {"finalizers": None}})
        elif not attachment["status"]["attached"] and not (self.path / f"faults/Attach@{volume}").exists():
            self.api.patch("VolumeAttachment", name, {"metadata": {"finalizers": [f"{self.driver}/attacher"]}})
            if set(file.parent.glob(f"{volume}@*")) - {file}:
                (self.path / "violations").write_text(f"{volume} is attached to two nodes\n")
            file.touch()
            self.api.patch("VolumeAttachment", f"{name}/status",
                           {"status": {"attached": True, "attachmentMetadata": {"lun": "3"}}})
