"""A HorizontalPodAutoscaler on a Deployment. Windows and periods are zero or outlast the test, so each load has one outcome."""

from author import step
from manifests import container, create, node, pod, requests, workload
from objects import is_running

# An autoscaler has come to rest when it has changed nothing for longer than its period of 15 s.
REST = 18


def metric(a):
    resource, unit = a.pick(("cpu", "m"), ("cpu", "m"), ("memory", "Mi"))
    target = {"type": "Utilization", "averageUtilization": a.pick(40, 50, 75)} if a.odds(0.7) else {"type": "AverageValue", "averageValue": f"100{unit}"}
    if a.odds(0.2):
        return {"type": "ContainerResource", "containerResource": {"name": resource, "container": "main", "target": target}}
    return {"type": "Resource", "resource": {"name": resource, "target": target}}


def scaling_rules(a):
    amounts = a.sample([("Pods", a.randint(1, 4)), ("Percent", a.pick(20, 50, 200))], a.randint(1, 2))
    rules = {"policies": [{"type": kind, "value": value, "periodSeconds": 1800} for kind, value in amounts]}
    return rules | {"stabilizationWindowSeconds": 3600 * a.odds(0.2)} | a.sometimes(0.3, selectPolicy=a.pick("Min", "Min", "Disabled"))


def autoscaler(a):
    def load():
        return ["load", size * a.pick(10, 60, 95, 108, 130, 220, 500), int(a.odds(0.2))]

    size, resources = a.randint(1, 6), requests(200, 200)
    sidecars = [container("sidecar", **a.sometimes(0.7, resources=requests(100, 100)))] if a.odds(0.25) else []
    template = pod(resources=resources) if a.odds(0.15) else pod(containers=[container(resources=resources), *sidecars])
    yield step(node("n0"))
    yield step(workload("deployments", replicas=size, template=template, progressDeadlineSeconds=36000))
    yield a.kubelets()
    if a.odds(0.4):
        yield a.with_pod(is_running, "report", a.pick({"ready": False}, {"ready": False, "age": 0}, {"exit_code": 1}))
    spec = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "app"}, "minReplicas": a.pick(1, 1, 3), "maxReplicas": a.pick(4, 8, 12)}
    spec |= {"metrics": [metric(a) for _ in range(a.pick(1, 1, 2))]} | a.sometimes(0.7, behavior={"scaleUp": scaling_rules(a), "scaleDown": scaling_rules(a)})
    yield step(load(), create("horizontalpodautoscalers", "app", spec), quiet=REST)
    if "behavior" in spec:
        yield step(load() if a.odds(0.85) else create("horizontalpodautoscalers", "rival", spec), quiet=REST)


FAMILIES = (autoscaler,)
