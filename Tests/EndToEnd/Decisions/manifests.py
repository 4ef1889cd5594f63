"""Builds the objects that several families of scenarios create."""

from objects import DAY, DRIVER, HOST, OWN, REGION, ZONE, own

PRIORITIES = ("low", "medium", "high", "top")
FINALIZER = "example.com/keep"
NOT_READY = "node.kubernetes.io/not-ready"


def create(resource, name, spec, **metadata):
    return ["create", resource, name, {"metadata": metadata, "spec": spec}]


def change(resource, name="app", **spec):
    return ["patch", resource, name, {"spec": spec}]


def node(name, **options):
    return ["add_node", name, options]


def node_object(name, cpu=100, memory=100, zone="a", labels=None, taints=()):
    """A scenario's nodes are a region of their own, so their health doesn't affect evictions in other scenarios."""
    capacity = {"cpu": str(cpu), "memory": f"{memory}Gi", "pods": "100", f"example.com/{name}": "1"}
    metadata = {"labels": {REGION: OWN, HOST: own(name), **({ZONE: zone} if zone else {}), **(labels or {})}}
    metadata["annotations"] = {"volumes.kubernetes.io/controller-managed-attach-detach": "true"}
    status = {"capacity": capacity, "allocatable": capacity, "conditions": [{"type": "Ready", "status": "True"}]}
    return {"metadata": metadata, "spec": {"taints": taints}, "status": status}


def requests(cpu, memory=None):
    return {"requests": {"cpu": f"{cpu}m"} | ({"memory": f"{memory}Mi"} if memory else {})}


def container(name="main", image="v1", **more):
    return {"name": name, "image": image, **more}


def toleration(key, seconds=None):
    return {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds}


def pod(app="app", labels=None, tolerations=(), **spec):
    """Returns a pod or a template. Its grace period and its toleration of an unready node outlast the test."""
    if all(one.get("key") != NOT_READY for one in tolerations):
        tolerations = [*tolerations, toleration(NOT_READY, DAY)]
    defaults = {"containers": [container()], "nodeSelector": {REGION: OWN}, "tolerations": tolerations}
    defaults |= {"terminationGracePeriodSeconds": DAY, "automountServiceAccountToken": False}
    return {"metadata": {"labels": {"app": app, **(labels or {})}}, "spec": defaults | spec}


def selector(app="app"):
    return {"matchLabels": {"app": app}}


def workload(resource, name="app", **spec):
    selects = {"app": name} if resource == "replicationcontrollers" else selector(name)
    return create(resource, name, {"selector": selects, "template": pod(name), **spec})


def owner(name, **flags):
    """Refers to a ConfigMap. `Actions.create` fills in its UID."""
    return {"apiVersion": "v1", "kind": "ConfigMap", "name": name, **flags}


def storage_class(mode, provisioner=DRIVER, reclaim="Delete"):
    return ["create", "storageclasses", own("disks"), {"provisioner": provisioner, "volumeBindingMode": mode, "reclaimPolicy": reclaim}]


def claim_spec(size=1, mode="ReadWriteOnce", **more):
    return {"storageClassName": own("disks"), "accessModes": [mode], "resources": {"requests": {"storage": f"{size}Gi"}}, **more}


def volume_spec(name, size, modes, host=None):
    spec = {"storageClassName": own("disks"), "capacity": {"storage": size}, "accessModes": modes, "csi": {"driver": DRIVER, "volumeHandle": name}}
    if host:
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": HOST, "operator": "In", "values": [host]}]}]}}
    return spec
