"""A workload with two other features at once. A feature may edit the workload's spec, and returns its objects and its moves."""

import itertools

from author import step
from manifests import change, claim_spec, container, create, node, pod, requests, selector, storage_class, workload
from objects import is_live

from .storage import BINDING_MODES, CLAIMS, provisioner
from .workloads import claim_templates, daemon_strategy, deployment_spec, release, scale


def budget(a, resource, spec):
    limit = {a.pick("minAvailable", "maxUnavailable"): a.pick(0, 1, 2, "34%", "50%")} | a.sometimes(0.3, unhealthyPodEvictionPolicy="AlwaysAllow")
    return [create("poddisruptionbudgets", "app", {"selector": selector(), **limit})], {lambda: a.with_pod(is_live, "evict"): 5}


def service(a, resource, spec):
    options = a.sometimes(0.5, clusterIP="None") | a.sometimes(0.2, publishNotReadyAddresses=True)
    return [create("services", "app", {"selector": {"app": "app"}, "ports": [{"name": "http", "port": 80}], **options})], {}


def quota(a, resource, spec):
    """The quota admits all new pods or none. Pods would race for a last place, and Kubernetes sometimes gives it to two."""
    limits = itertools.cycle(["0", "99"])
    return [create("resourcequotas", "pods", {"hard": {"pods": "99"}})], {lambda: step(change("resourcequotas", "pods", hard={"pods": next(limits)})): 5}


def volumes(a, resource, spec):
    objects = [storage_class(a.choice(BINDING_MODES))]
    if resource == "statefulsets":
        spec |= claim_templates(a)
    else:
        spec["template"]["spec"]["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": "shared"}}]
        objects.append(create(CLAIMS, "shared", claim_spec()))
    return objects, {lambda: provisioner(a): 20}


def maintenance(a, resource, spec):
    return [], {a.taint: 3, a.cordon: 2}


def intruder(a, resource, spec):
    """A pod of higher priority takes the whole node, and leaves again."""
    def come_or_go():
        body = pod("intruder", containers=[container(resources=requests(100_000))], priorityClassName="top")
        return step(["delete", "pods", "intruder"] if a.view.get("pods", "intruder") else ["create", "pods", "intruder", body])

    spec["template"]["spec"]["containers"] = [container(resources=requests(100))]
    return [], {come_or_go: 4}


def with_two_features(a, resource, spec):
    spec["template"] = pod()
    objects, moves = [], a.pod_moves() | {lambda: release(a, resource, ("v1", "v2", "v3", "bad")): 5}
    if "replicas" in spec:
        moves[lambda: scale(a, resource, 4)] = 4
    for feature in a.sample([budget, service, quota, volumes, maintenance, intruder], 2):
        more_objects, more_moves = feature(a, resource, spec)
        objects += more_objects
        moves |= more_moves
    yield step(node("n0"), *objects)
    yield step(workload(resource, **spec))
    yield from a.catch_up(2)
    yield from a.wander(moves, 13)


def deployment_pairs(a):
    return with_two_features(a, "deployments", deployment_spec(a) | {"replicas": a.randint(1, 4)})


def set_pairs(a):
    stateful = ("statefulsets", {"replicas": a.randint(1, 3), "serviceName": "app", "podManagementPolicy": a.pick("OrderedReady", "Parallel")})
    daemons = ("daemonsets", {"updateStrategy": daemon_strategy(a, 1)})
    return with_two_features(a, *a.pick(stateful, stateful, stateful, daemons))


FAMILIES = (deployment_pairs, set_pairs)
