"""The usage that the quota controller reports, and what admission then refuses."""

import itertools

from author import step
from manifests import change, claim_spec, container, create, node, pod, requests
from objects import DAY, own


def quota(a):
    def new_pod():
        setup = container("setup", resources=requests(a.pick(50, 900), 10), **a.sometimes(0.5, restartPolicy="Always"))
        spec = a.sometimes(0.8, containers=[container(resources=requests(a.pick(200, 500), 100))]) | a.sometimes(0.25, initContainers=[setup])
        spec |= a.sometimes(0.4, activeDeadlineSeconds=DAY) | a.sometimes(0.5, priorityClassName=a.pick("low", "high"))
        return ["create", "pods", next(names), pod(nodeName=own("n0"), **spec)]

    names = (f"o{index}" for index in itertools.count())
    by_priority = {"scopeName": "PriorityClass", **a.pick({"operator": "Exists"}, {"operator": a.pick("In", "NotIn"), "values": ["low"]})}
    scope = a.pick({}, {"scopes": [a.pick("NotBestEffort", "Terminating", "NotTerminating")]}, {"scopeSelector": {"matchExpressions": [by_priority]}})
    hard = dict(a.sample([("pods", "4"), ("count/pods", "5"), ("cpu", "2"), ("requests.memory", "350Mi")], 2))
    yield step(node("n0"), new_pod(), new_pod())
    yield step(
        create("resourcequotas", "compute", {"hard": hard, **scope}),
        create("resourcequotas", "storage", {"hard": {"persistentvolumeclaims": "2", "requests.storage": "5Gi"}}),
    )
    yield from a.wander(a.pod_moves() | {
        lambda: step(new_pod()): 12,
        lambda: step(create("persistentvolumeclaims", next(names), claim_spec(a.randint(1, 4), storageClassName=""))): 4,
        lambda: a.with_any("delete", "persistentvolumeclaims"): 2,
        lambda: step(change("resourcequotas", "compute", hard={"pods": a.pick("2", "6", None)})): 2,
    })


FAMILIES = (quota,)
