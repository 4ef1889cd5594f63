"""Reduces objects to facts that two control planes can agree on: without generated names, hashes, UIDs and times.

A fact has a key, `GRADE|TOPIC|SUBJECT`, and a sorted list of values, one for each object that the subject describes.
"""

import collections
import json
import re

from objects import HOUR, OWN, conditions, field, holds, image, is_bound, is_live, is_terminating, timestamp

GRADES = ("decision", "choice", "verdict", "status", "metadata", "event")
RANDOM_VALUES = re.compile("hash|uid")
# These status fields hold generated names, or samples of one moment.
UNCOMPARED = {"conditions", "currentRevision", "updateRevision", "disruptedPods", "currentMetrics", "lastPhaseTransitionTime"}
# Which of these reasons a progressing Deployment keeps depends on how many changes one sync sees.
PROGRESS_REASONS = ("NewReplicaSetCreated", "FoundNewReplicaSet", "ReplicaSetUpdated")


def grade_of(key):
    return key.partition("|")[0]


def node_alias(name):
    """Nodes named any0, any1 and so on share an alias, for scenarios in which Kubernetes picks nodes at random."""
    return re.sub(r"^any\d+", "any", name.partition(".")[2])


def pod_alias(pod):
    metadata = pod["metadata"]
    if "generateName" not in metadata or "statefulset.kubernetes.io/pod-name" in metadata.get("labels", {}):
        return metadata["name"]
    job, index = (field(metadata, "labels", f"batch.kubernetes.io/{key}") for key in ("job-name", "job-completion-index"))
    return (job or metadata["generateName"].split("-")[0]) + (f"-{index}-*" if index else "-*")


def portrait(pod):
    """Describes a pod. Steps treat pods with the same portrait as interchangeable."""
    words = [pod_alias(pod), image(pod), pod["status"]["phase"]]
    if is_bound(pod):
        words.append("on " + node_alias(pod["spec"]["nodeName"]))
    elif nominated := pod["status"].get("nominatedNodeName"):
        words.append("nominated for " + node_alias(nominated))
    is_ready = holds(pod, "Ready")
    marks = {
        "ready": is_ready,
        "recently": is_ready and conditions(pod)["Ready"]["lastTransitionTime"] > timestamp(HOUR),
        "restarted": any(one["restartCount"] for one in pod["status"].get("containerStatuses", [])),
        "terminating": is_terminating(pod),
        "unowned": not pod["metadata"].get("ownerReferences"),
        "unlabelled": not field(pod, "metadata", "labels", "app"),
    }
    return " ".join(words + [mark for mark, applies in marks.items() if applies])


def subject_of(resource, item):
    name = item["metadata"]["name"]
    if resource == "pods":
        return portrait(item)
    if resource == "nodes":
        return node_alias(name)
    if resource in ("replicasets", "controllerrevisions"):
        return name.split("-")[0] + " " + image(item.get("data", item)["spec"]["template"])
    if resource == "endpointslices":
        return item["metadata"]["labels"]["kubernetes.io/service-name"]
    if resource == "volumeattachments":
        return item["spec"]["source"]["persistentVolumeName"]
    return name


def existence(item):
    yield "decision", "exists", "terminating" if is_terminating(item) else "yes"


def metadata(item):
    for part in ("labels", "annotations"):
        for key, value in item["metadata"].get(part, {}).items():
            if not key.startswith("example.com/") and not key.endswith("/last-change-trigger-time"):
                yield "metadata", key, "set" if RANDOM_VALUES.search(key) else value
    for finalizer in item["metadata"].get("finalizers", []):
        yield "metadata", "finalizers", finalizer
    for owner in item["metadata"].get("ownerReferences", []):
        flags = [flag for flag in ("controller", "blockOwnerDeletion") if owner.get(flag)]
        yield "metadata", "owners", " ".join([owner["kind"], owner["name"].split("-")[0], *flags])


def status_conditions(item):
    for name, one in conditions(item).items():
        reason = one.get("reason", "")
        yield "status", name, f"{one['status']} {PROGRESS_REASONS[-1] if reason in PROGRESS_REASONS else reason}".strip()


def status(item):
    yield from status_conditions(item)
    for name, value in item.get("status", {}).items():
        if name == "observedGeneration":
            yield "status", name, "current" if value == item["metadata"].get("generation") else "stale"
        elif name == "active" and isinstance(value, list):
            yield from (("status", name, job["name"]) for job in value)
        elif value and name not in UNCOMPARED:
            yield "status", name, "set" if name.endswith("Time") and name != "lastScheduleTime" else value


def replicas(item):
    yield "decision", "replicas", item["spec"]["replicas"]


def rollout(item):
    """Yields what `kubectl rollout status` would report."""
    spec, counts = item["spec"], collections.Counter(item.get("status", {}))
    if field(spec, "updateStrategy", "type") == "OnDelete":
        return
    if item["kind"] == "Deployment":
        updated = counts["updatedReplicas"]
        lags = [updated < spec["replicas"], updated < counts["replicas"], counts["availableReplicas"] < updated]
    elif item["kind"] == "DaemonSet":
        lags = [counts[name] < counts["desiredNumberScheduled"] for name in ("updatedNumberScheduled", "numberAvailable")]
    else:
        has_two_revisions = counts["currentRevision"] != counts["updateRevision"]
        yield "status", "has two revisions", has_two_revisions
        partition = field(spec, "updateStrategy", "rollingUpdate", "partition")
        lags = [counts["readyReplicas"] < spec["replicas"]]
        lags.append(has_two_revisions if partition is None else counts["updatedReplicas"] + partition < spec["replicas"])
    if counts["observedGeneration"] < item["metadata"]["generation"]:
        yield "verdict", "rollout", "waiting"
    elif field(conditions(item), "Progressing", "reason") == "ProgressDeadlineExceeded":
        yield "verdict", "rollout", "failed"
    else:
        yield "verdict", "rollout", "waiting" if any(lags) else "complete"


def job_outcome(job):
    for name in ("SuccessCriteriaMet", "Complete", "FailureTarget", "Failed"):
        if holds(job, name):
            yield "decision", "outcome", name


def revision(item):
    yield "status", "revision", item["revision"]


def node_state(node):
    for taint in node["spec"].get("taints", []):
        yield "decision", "taints", f"{taint['key']}:{taint['effect']}"
    for volume in node["status"].get("volumesAttached") or []:
        yield "status", "volumesAttached", volume["name"]


def target_alias(endpoint):
    name = field(endpoint, "targetRef", "name") or "no pod"
    return re.sub(r"-.*\w{5}$", "-*", name)


def slice_routes(item):
    ports = sorted(f"{port['name']}:{port.get('port')}" for port in item.get("ports") or [])
    for endpoint in item.get("endpoints") or []:
        states = sorted(name for name, value in endpoint["conditions"].items() if value)
        place = {name: endpoint[name] for name in ("hostname", "zone", "hints") if name in endpoint}
        yield "decision", "routes", [target_alias(endpoint), *ports, *states, place]


def endpoints_routes(item):
    for subset in item.get("subsets") or []:
        for state in ("addresses", "notReadyAddresses"):
            for address in subset.get(state, []):
                yield from (("decision", state, f"{target_alias(address)}:{port.get('port')}") for port in subset.get("ports", [{}]))


def claim_binding(claim):
    notes = claim["metadata"].get("annotations", {})
    yield "decision", "volume", [field(claim, "status", "phase"), claim["spec"].get("volumeName")]
    yield "decision", "provisioning", [notes.get(f"volume.kubernetes.io/{key}") for key in ("storage-provisioner", "selected-node")]


def volume_binding(volume):
    yield "decision", "claim", [field(volume, "status", "phase"), field(volume, "spec", "claimRef", "name")]


def attachment(item):
    yield "decision", "node", node_alias(item["spec"]["nodeName"])


READERS = {
    "pods": (existence, metadata, status_conditions),
    "deployments": (existence, metadata, status, replicas, rollout),
    "replicasets": (existence, metadata, status, replicas),
    "replicationcontrollers": (existence, status, replicas),
    "statefulsets": (existence, status, replicas, rollout),
    "daemonsets": (existence, status, rollout),
    "controllerrevisions": (metadata, revision),
    "jobs": (existence, metadata, status, job_outcome),
    "cronjobs": (existence, status),
    "horizontalpodautoscalers": (status,),
    "poddisruptionbudgets": (status,),
    "resourcequotas": (status,),
    "services": (existence,),
    "endpointslices": (metadata, slice_routes),
    "endpoints": (metadata, endpoints_routes),
    "nodes": (node_state,),
    "configmaps": (existence, metadata),
    "persistentvolumeclaims": (existence, metadata, status, claim_binding),
    "persistentvolumes": (existence, metadata, volume_binding),
    "volumeattachments": (attachment,),
    "events": (),
}


def read(resource, item):
    """Returns the pairs of key and value for one object."""
    if resource == "events":
        return [(f"event|{item['involvedObject'].get('kind')} {item['reason']}|", item.get("type", ""))]
    subject = subject_of(resource, item)
    return [
        (f"{grade}|{resource} {topic}|{subject}", value if isinstance(value, str) else json.dumps(value, sort_keys=True))
        for reader in READERS[resource]
        for grade, topic, value in reader(item)
    ]


def snapshot(view):
    """Returns all facts of a scenario."""
    table = collections.defaultdict(list)
    for key, value in view.fact_pairs():
        table[key.replace(view.namespace, OWN)].append(value.replace(view.namespace, OWN))
    for node, count in collections.Counter(pod["spec"]["nodeName"] for pod in view.all("pods") if is_live(pod)).items():
        if node_alias(node) == "any":
            table["choice|pods on each node|"].append(str(count))
    return {key: sorted(set(values) if grade_of(key) in ("metadata", "event") else values) for key, values in table.items()}


def differing(left, right):
    """Returns the keys whose values differ. Two samples of a pod's best nodes agree if they share a node."""
    keys = (key for key in left.keys() | right.keys() if left.get(key) != right.get(key))
    return {key for key in keys if not key.startswith("choice|best_nodes") or set(left.get(key, [])).isdisjoint(right.get(key, []))}
