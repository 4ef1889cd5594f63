"""Scaling to zero, `maxUnavailable` and unused claims: Martlet at 1.37, or Kubernetes 1.34 with the gates that it has."""

import itertools
import json

from components_autoscaler import APPS, AUTOSCALERS, CORE, INGRESS, VALUES, metric, start_adapter
from components_cluster import until

GATES = "--feature-gates=HPAScaleToZero=true,MaxUnavailableStatefulSet=true"
FIRST = AUTOSCALERS.replace("/v2/", "/v1/")
HITS = "ingresses.networking.k8s.io/front/hits"


def make_set(admin, name, **spec):
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "none"}]}}
    return admin.make(f"{APPS}/statefulsets", name, spec={"selector": {"matchLabels": labels}, "template": template, **spec})


def condition(admin, path, kind):
    conditions = admin.must("GET", path).get("status", {}).get("conditions", [])
    return next((one for one in conditions if one["type"] == kind), {})


def check_zero(admin, is_ours):
    sources = {"external": metric("External", "work", "averageValue"), "object": metric("Object", "hits", "value", **INGRESS)}
    maximums = itertools.count(10)

    def spec(name):
        return {"minReplicas": 0, "maxReplicas": 9, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": name}}

    def demand(value):
        VALUES["work"], VALUES[HITS] = {"1": value}, {"front": value}
        # An edit spares Martlet the wait for the next period.
        for name in sources:
            admin.must("PATCH", f"{AUTOSCALERS}/{name}", {"spec": {"maxReplicas": next(maximums)}})

    def size(name):
        return admin.must("GET", f"{APPS}/statefulsets/{name}")["spec"]["replicas"]

    def expect(kind, reason):
        for name in sources if is_ours else []:
            until(reason, lambda name=name: condition(admin, f"{AUTOSCALERS}/{name}", kind).get("reason") == reason)

    for path in (AUTOSCALERS, FIRST):
        status, answer = admin.call("POST", path, {"metadata": {"name": "cpu"}, "spec": spec("cpu")})
        assert status == 422 and answer["message"].endswith("to support scaling to zero replicas"), answer
    flat = [{"type": "External", "external": {"metricName": "work", "targetAverageValue": "10"}}]
    annotations = {"autoscaling.alpha.kubernetes.io/metrics": json.dumps(flat)}
    admin.make(FIRST, "first", metadata={"annotations": annotations}, spec=spec("absent"))
    assert admin.must("GET", f"{AUTOSCALERS}/first")["spec"]["metrics"] == [sources["external"]]

    for name, source in sources.items():
        make_set(admin, name)
        behavior = {"scaleDown": {"stabilizationWindowSeconds": 0}}
        admin.make(AUTOSCALERS, name, spec={**spec(name), "metrics": [source], "behavior": behavior})
    demand("0")
    until("zero", lambda: not any(map(size, sources)))
    expect("ScaledToZero", "ScaledToZero")
    demand("10")
    until("one pod", lambda: set(map(size, sources)) == {1})
    expect("ScaledToZero", "NotScaledToZero")
    # Kubernetes 1.34 leaves a user's zero too.
    if is_ours:
        for name in sources:
            admin.must("PATCH", f"{APPS}/statefulsets/{name}/scale", {"spec": {"replicas": 0}})
        demand("30")
        expect("ScalingActive", "ScalingDisabled")
        assert not any(map(size, sources))
        autoscaler = admin.must("GET", f"{AUTOSCALERS}/object")
        assert autoscaler["metadata"]["generation"] == autoscaler["status"]["observedGeneration"] == 4, autoscaler


def check_unavailable(admin):
    """No node suits the new pods, so each update stops at its limit."""
    assert make_set(admin, "plain", replicas=0)["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"] == 1
    for policy, limit in (("OrderedReady", 2), ("Parallel", "70%")):
        name, strategy = policy.lower(), {"rollingUpdate": {"maxUnavailable": limit}}
        path = f"{APPS}/statefulsets/{name}"
        make_set(admin, name, replicas=4, podManagementPolicy=policy, updateStrategy=strategy)
        until("four pods", lambda path=path: admin.must("GET", path)["status"].get("availableReplicas") == 4)
        admin.must("PATCH", path, {"spec": {"template": {"spec": {"nodeSelector": {"no": "node"}}}}})
        # In order, the second new pod waits for the first.
        wanted = [False, False, True] + [True] * (policy == "Parallel")
        pods = f"{CORE}/pods?labelSelector=app={name}"
        until(policy, lambda p=pods, w=wanted: ["nodeSelector" in pod["spec"] for pod in admin.items(p)] == w)


def check_unused(admin):
    size, path = {"accessModes": ["ReadWriteOnce"], "storageClassName": "idle"}, f"{CORE}/persistentvolumeclaims"
    admin.make("/api/v1/persistentvolumes", "idle", spec={**size, "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/d"}})
    admin.make(path, "idle", spec={**size, "resources": {"requests": {"storage": "1Gi"}}})

    def expect(reason):
        until(reason, lambda: condition(admin, f"{path}/idle", "Unused").get("reason") == reason)

    expect("NoPodsUsingPVC")
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "idle"}}]
    spec = {"containers": [{"name": "c", "image": "none"}], "volumes": volumes, "nodeSelector": {"no": "node"}}
    admin.make(f"{CORE}/pods", "waiting", spec=spec)
    expect("PodUsingPVC")
    admin.must("PATCH", f"{CORE}/pods/waiting/status", {"status": {"phase": "Failed"}})
    expect("NoPodsUsingPVC")


def check_scaling(cluster, is_ours):
    admin = cluster.admin
    admin.make("/api/v1/namespaces", "scale")
    until("the default account", lambda: admin.status(f"{CORE}/serviceaccounts/default") == 200)
    start_adapter(cluster)
    check_zero(admin, is_ours)
    check_unavailable(admin)
    if is_ours:
        check_unused(admin)
