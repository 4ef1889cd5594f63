"""The paths of API objects, and readers of their fields."""

import time

HOST, ZONE, REGION = "kubernetes.io/hostname", "topology.kubernetes.io/zone", "topology.kubernetes.io/region"
DRIVER = "disks.example.com"
# Steps and facts have this placeholder for the namespace, so that copies of a scenario can run side by side.
OWN = "$ns"
HOUR, DAY = 3600, 86400
GROUPS = {
    "apps/v1": ("deployments", "replicasets", "statefulsets", "daemonsets", "controllerrevisions"),
    "batch/v1": ("jobs", "cronjobs"),
    "autoscaling/v2": ("horizontalpodautoscalers",),
    "policy/v1": ("poddisruptionbudgets",),
    "discovery.k8s.io/v1": ("endpointslices",),
    "storage.k8s.io/v1": ("storageclasses", "volumeattachments"),
    "scheduling.k8s.io/v1": ("priorityclasses",),
    "apiregistration.k8s.io/v1": ("apiservices",),
}
CLUSTER_SCOPED = {"namespaces", "nodes", "persistentvolumes", "storageclasses", "volumeattachments", "priorityclasses", "apiservices"}
STARTED = time.time()


def path(resource, namespace=None, name=None):
    root = next((f"/apis/{group}" for group, resources in GROUPS.items() if resource in resources), "/api/v1")
    scope = f"/namespaces/{namespace}" if namespace and resource not in CLUSTER_SCOPED else ""
    return f"{root}{scope}/{resource}" + (f"/{name}" if name else "")


def own(name):
    """Returns the name of a scenario's cluster-scoped object."""
    return f"{OWN}.{name}"


def timestamp(age=0):
    """Ages count from the start of the test, so that equal ages give equal times. Zero is the present."""
    return time.strftime("%FT%TZ", time.gmtime(STARTED - age if age else None))


def field(item, *keys):
    for key in keys:
        item = (item or {}).get(key)
    return item


def conditions(item):
    return {one["type"]: one for one in field(item, "status", "conditions") or []}


def holds(item, condition):
    return field(conditions(item), condition, "status") == "True"


def image(pod):
    return pod["spec"]["containers"][0]["image"]


def is_terminating(item):
    return "deletionTimestamp" in item["metadata"]


def is_bound(pod):
    return "nodeName" in pod["spec"]


def has_ended(pod):
    return pod["status"]["phase"] in ("Succeeded", "Failed")


def is_live(pod):
    return is_bound(pod) and not is_terminating(pod) and not has_ended(pod)


def is_running(pod):
    return is_live(pod) and pod["status"]["phase"] == "Running"
