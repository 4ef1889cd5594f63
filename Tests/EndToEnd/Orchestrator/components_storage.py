"""The control plane's part of CSI. The test plays sidecars and kubelets; Kubernetes' own programs pass it too."""

import hashlib
import time

from components_cluster import NODE, until

CORE, STORAGE = "/api/v1/namespaces/disks", "/apis/storage.k8s.io/v1"
CLAIMS, VOLUMES = f"{CORE}/persistentvolumeclaims", "/api/v1/persistentvolumes"
DRIVER = "disks.example.com"


class Storage:
    """The nodes a and b, each in a zone of its name. No kubelet reports for them, so the pods tolerate all taints."""

    def __init__(self, cluster):
        self.cluster, self.admin = cluster, cluster.admin
        self.admin.make("/api/v1/namespaces", "disks")
        until("the default account", lambda: self.admin.status(f"{CORE}/serviceaccounts/default") == 200)
        for node in "ab":
            managed = {"volumes.kubernetes.io/controller-managed-attach-detach": "true"}
            metadata, room = {"labels": {"zone": node, "disks": "yes"}, "annotations": managed}, {"pods": "100"}
            self.admin.make("/api/v1/nodes", node, metadata=metadata, status={"capacity": room, "allocatable": room})
            drivers = [{"name": "few.example.com", "nodeID": node, "allocatable": {"count": 1}}]
            self.admin.make(f"{STORAGE}/csinodes", node, spec={"drivers": drivers})
        # Create the CSIDrivers early, so that every cache has them before the first pod.
        for name, spec in [("plain", {"attachRequired": False}), ("small", {"storageCapacity": True})]:
            self.admin.make(f"{STORAGE}/csidrivers", f"{name}.example.com", spec=spec)

    def field(self, path, *keys):
        status, value = self.admin.call("GET", path)
        for key in keys:
            value = value.get(key) if status == 200 and value else None
        return value

    def claim(self, name, mode="ReadWriteOnce", **spec):
        size = {"requests": {"storage": "2Gi"}}
        return self.admin.make(CLAIMS, name, spec={"accessModes": [mode], "resources": size, **spec})

    def volume(self, name, mode="ReadWriteOnce", driver=DRIVER, metadata=None, **spec):
        source = {"driver": driver, "volumeHandle": name}
        spec = {"accessModes": [mode], "capacity": {"storage": "2Gi"}, "csi": source, **spec}
        self.admin.make(VOLUMES, name, metadata=metadata or {}, spec=spec)

    def provision(self, name, claim, **spec):
        """Creates the volume for a claim, as external-provisioner does."""
        reference = {key: claim["metadata"][key] for key in ("name", "namespace", "uid")}
        spec.update(storageClassName=claim["spec"]["storageClassName"], persistentVolumeReclaimPolicy="Delete")
        self.volume(
            name, metadata={"annotations": {"pv.kubernetes.io/provisioned-by": DRIVER}}, claimRef=reference, **spec
        )

    def bound(self, name, mode="ReadWriteOnce", **spec):
        self.volume(name, mode, **spec)
        self.claim(name, mode, volumeName=name, storageClassName="")
        self.wait_for_phase(f"{CLAIMS}/{name}", "Bound")

    def pod(self, name, claim, **spec):
        spec = {"nodeSelector": {"disks": "yes"}, "tolerations": [{"operator": "Exists"}], **spec}
        spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]
        spec["containers"] = [{"name": "c", "image": "none", "volumeMounts": [{"name": "data", "mountPath": "/d"}]}]
        return self.admin.make(f"{CORE}/pods", name, spec=spec)

    def remove(self, pod):
        self.admin.must("DELETE", f"{CORE}/pods/{pod}?gracePeriodSeconds=0")

    def wait_for_phase(self, path, phase):
        until(f"{path} is {phase}", lambda: self.field(path, "status", "phase") == phase)

    def wait_for_event(self, name, text):
        path = f"{CORE}/events?fieldSelector=involvedObject.name={name}"
        until(f"{name}: {text}", lambda: any(text in event["message"] for event in self.admin.items(path)))

    def wait_for_objection(self, pod, text):
        until(f"{pod}: {text}", lambda: text in str(self.field(f"{CORE}/pods/{pod}", "status", "conditions")))

    def node_of(self, pod):
        return until(f"a node for {pod}", lambda: self.field(f"{CORE}/pods/{pod}", "spec", "nodeName"))

    def annotation(self, claim, key):
        return until(f"{key} of {claim}", lambda: self.field(f"{CLAIMS}/{claim}", "metadata", "annotations", key))

    def attachment(self, volume, node, driver=DRIVER):
        return f"{STORAGE}/volumeattachments/csi-" + hashlib.sha256((volume + driver + node).encode()).hexdigest()

    def is_reported(self, volume, node, driver=DRIVER):
        entry = {"name": f"kubernetes.io/csi/{driver}^{volume}", "devicePath": ""}
        return entry in (self.field(f"/api/v1/nodes/{node}", "status", "volumesAttached") or [])

    def attach(self, volume, node, driver=DRIVER):
        """Waits for the volume's VolumeAttachment, and marks it attached as external-attacher does."""
        path = self.attachment(volume, node, driver)
        spec = until(f"an attachment of {volume} to {node}", lambda: self.field(path, "spec"))
        assert spec == {"attacher": driver, "nodeName": node, "source": {"persistentVolumeName": volume}}, spec
        assert not self.is_reported(volume, node, driver)
        self.admin.must("PATCH", path, {"metadata": {"finalizers": ["example.com/attacher"]}})
        self.admin.must("PATCH", f"{path}/status", {"status": {"attached": True, "attachError": None}})
        until(f"{volume} in the status of {node}", lambda: self.is_reported(volume, node, driver))

    def detach(self, volume, node, meanwhile, driver=DRIVER):
        path = self.attachment(volume, node, driver)
        until(f"a request to detach {volume}", lambda: self.field(path, "metadata", "deletionTimestamp"))
        assert not self.is_reported(volume, node, driver)
        stays(meanwhile)
        self.admin.must("PATCH", path, {"metadata": {"finalizers": None}})

    def use(self, node, *volumes):
        names = [f"kubernetes.io/csi/{DRIVER}^{volume}" for volume in volumes]
        self.admin.must("PATCH", f"/api/v1/nodes/{node}/status", {"status": {"volumesInUse": names}})

    def check_one_writer(self):
        self.bound("db")
        self.pod("first", "db", nodeName="a")
        on_a, on_b = self.attachment("db", "a"), self.attachment("db", "b")
        error = {"status": {"attachError": {"message": "no free slot"}}}
        until("an attachment", lambda: self.admin.call("PATCH", f"{on_a}/status", error)[0] == 200)
        self.wait_for_event("first", 'AttachVolume.Attach failed for volume "db" : no free slot')
        self.attach("db", "a")
        self.use("a", "db")
        self.wait_for_event("first", 'AttachVolume.Attach succeeded for volume "db"')
        self.pod("second", "db", nodeName="b")
        self.wait_for_event("second", 'Multi-Attach error for volume "db" Volume is already used by pod(s) first')
        self.remove("first")
        stays(lambda: self.is_reported("db", "a") and not self.field(on_a, "metadata", "deletionTimestamp"))
        self.use("a")
        self.detach("db", "a", meanwhile=lambda: self.admin.status(on_b) == 404)
        self.attach("db", "b")

        # The node b loses power with the volume mounted.
        self.use("b", "db")
        self.pod("third", "db", nodeName="a")
        self.wait_for_event("third", "Multi-Attach")
        self.remove("second")
        stays(lambda: self.is_reported("db", "b"))
        taint = {"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}
        self.admin.must("PATCH", "/api/v1/nodes/b", {"spec": {"taints": [taint]}})
        self.detach("db", "b", meanwhile=lambda: self.admin.status(on_a) == 404)
        self.attach("db", "a")
        self.admin.must("PATCH", "/api/v1/nodes/b", {"spec": {"taints": None}})

    def check_sharing(self):
        self.bound("plain", driver="plain.example.com")
        self.pod("plain", "plain", nodeName="a")
        self.bound("shared", "ReadWriteMany")
        for node in "ab":
            self.pod(f"shared-{node}", "shared", nodeName=node)
            self.attach("shared", node)
        assert self.admin.status(self.attachment("plain", "a", "plain.example.com")) == 404

    def check_binding(self):
        gold, path = f"{STORAGE}/volumeattributesclasses/gold", f"{CLAIMS}/early"
        self.admin.make(f"{STORAGE}/volumeattributesclasses", "gold", driverName=DRIVER, parameters={"iops": "9"})
        self.admin.call("DELETE", f"{STORAGE}/storageclasses/local")
        self.claim("early", volumeAttributesClassName="gold")
        default = {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        classes = f"{STORAGE}/storageclasses"
        self.admin.make(classes, "now", metadata=default, provisioner=DRIVER, allowVolumeExpansion=True)
        for domain in ("volume.kubernetes.io", "volume.beta.kubernetes.io"):
            assert self.annotation("early", f"{domain}/storage-provisioner") == DRIVER
        claim = self.admin.must("GET", path)
        self.provision("made", claim, volumeAttributesClassName="gold")
        self.wait_for_phase(path, "Bound")
        assert self.field(path, "status", "currentVolumeAttributesClassName") == "gold"
        self.provision("surplus", claim)
        self.wait_for_phase(f"{VOLUMES}/surplus", "Released")
        larger = {"spec": {"resources": {"requests": {"storage": "3Gi"}}}}
        self.admin.must("PATCH", path, larger)
        self.wait_for_event("early", "waiting for an external controller to expand this PVC")
        assert self.admin.call("PATCH", f"{CLAIMS}/db", larger)[0] == 403
        self.admin.must("DELETE", gold)
        self.admin.must("DELETE", path)
        self.wait_for_phase(f"{VOLUMES}/made", "Released")
        assert self.admin.status(gold) == 200
        self.admin.must("DELETE", f"{VOLUMES}/made")
        until("the end of the attributes class", lambda: self.admin.status(gold) == 404)

    def check_placement(self):
        selected, classes = "volume.kubernetes.io/selected-node", f"{STORAGE}/storageclasses"
        late = {"volumeBindingMode": "WaitForFirstConsumer"}
        only_b = [{"matchLabelExpressions": [{"key": "zone", "values": ["b"]}]}]
        self.admin.make(classes, "zonal", provisioner=DRIVER, allowedTopologies=only_b, **late)
        self.admin.make(classes, "small", provisioner="small.example.com", **late)
        claim = self.claim("zonal", storageClassName="zonal")
        self.pod("outside", "zonal", nodeSelector={"zone": "a"})
        self.wait_for_objection("outside", "1 node(s) didn't find available persistent volumes to bind")
        self.pod("zonal", "zonal")
        assert self.annotation("zonal", selected) == "b"
        terms = [{"matchExpressions": [{"key": "zone", "operator": "In", "values": ["b"]}]}]
        self.provision("zonal", claim, nodeAffinity={"required": {"nodeSelectorTerms": terms}})
        assert self.node_of("zonal") == "b"

        def publish(zone, **room):
            path, topology = f"{STORAGE}/namespaces/disks/csistoragecapacities", {"matchLabels": {"zone": zone}}
            self.admin.make(path, zone, storageClassName="small", nodeTopology=topology, **room)

        publish("b", capacity="9Gi", maximumVolumeSize="1Gi")
        for name in ("static", "large"):
            self.claim(name, storageClassName="small")
            self.pod(name, name)
            self.wait_for_objection(name, "2 node(s) did not have enough free storage")
            if name == "static":
                self.volume(name, storageClassName="small", nodeAffinity={"required": {"nodeSelectorTerms": terms}})
                assert self.node_of(name) == "b"
        publish("a", capacity="2Gi")
        assert self.annotation("large", selected) == "a"

    def check_limits(self):
        few, on_a = "few.example.com", {"nodeSelector": {"zone": "a"}}
        for name in ("one", "two"):
            self.bound(name, driver=few)
        for name in ("one", "same"):
            self.pod(name, "one", **on_a)
            assert self.node_of(name) == "a"
        self.attach("one", "a", few)
        self.pod("two", "two", **on_a)
        self.wait_for_objection("two", "1 node(s) exceed max volume count")
        for name in ("one", "same"):
            self.remove(name)
        self.detach("one", "a", lambda: not self.field(f"{CORE}/pods/two", "spec", "nodeName"), few)
        assert self.node_of("two") == "a"

        self.bound("alone", "ReadWriteOncePod")
        self.pod("low", "alone", terminationGracePeriodSeconds=0)
        self.node_of("low")
        self.pod("equal", "alone")
        self.wait_for_objection("equal", "2 node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod")
        self.remove("equal")
        self.pod("high", "alone", priorityClassName="system-cluster-critical")
        self.node_of("high")
        assert self.admin.status(f"{CORE}/pods/low") == 404

    def check_node_rights(self):
        """A node gets the Secrets and tokens that its own calls to a driver need, and no others."""
        kubelet, driver = self.cluster.user("kubelet"), "vault.example.com"
        spec = {"attachRequired": False, "tokenRequests": [{"audience": "vault"}]}
        self.admin.make(f"{STORAGE}/csidrivers", driver, spec=spec)
        source = {"driver": driver, "volumeHandle": "keys"}
        for name, field in [("stage", "nodeStageSecretRef"), ("attach", "controllerPublishSecretRef")]:
            self.admin.make(f"{CORE}/secrets", name)
            source[field] = {"name": name, "namespace": "disks"}
        self.bound("keys", csi=source)
        assert kubelet.status(f"{CORE}/secrets/stage") == 403
        uid = self.pod("keys", "keys", nodeName=NODE)["metadata"]["uid"]
        until("the Secret", lambda: kubelet.status(f"{CORE}/secrets/stage") == 200)
        assert kubelet.status(f"{CORE}/secrets/attach") == 403

        def token(*audiences):
            pod = {"apiVersion": "v1", "kind": "Pod", "name": "keys", "uid": uid}
            body = {"spec": {"audiences": audiences, "boundObjectRef": pod}}
            return kubelet.call("POST", f"{CORE}/serviceaccounts/default/token", body)[0]

        until("tokens", lambda: (token(), token("vault"), token("bank")) == (201, 201, 403))
        rbac = "/apis/rbac.authorization.k8s.io/v1"
        rule = {"verbs": ["request-serviceaccounts-token-audience"], "apiGroups": [""], "resources": ["bank"]}
        self.admin.make(f"{rbac}/clusterroles", "bank", rules=[rule])
        role, nodes = {"kind": "ClusterRole", "name": "bank"}, {"kind": "Group", "name": "system:nodes"}
        self.admin.make(f"{rbac}/clusterrolebindings", "bank", roleRef=role, subjects=[nodes])
        until("the granted audience", lambda: token("bank") == 201)

    def close(self):
        for node in "ab":
            self.admin.must("DELETE", f"/api/v1/nodes/{node}")


def stays(condition):
    time.sleep(0.3)
    assert condition()


def check_storage(cluster):
    storage = Storage(cluster)
    storage.check_one_writer()
    storage.check_sharing()
    storage.check_binding()
    storage.check_placement()
    storage.check_limits()
    storage.check_node_rights()
    storage.close()
