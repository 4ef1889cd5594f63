"""Nodes' conditions and taints, evictions, and the pods of nodes that are gone."""

from author import step
from manifests import NOT_READY, node, pod, toleration, workload
from objects import DAY, is_live, own


def taints(a):
    def tolerations():
        return [toleration(key, a.pick(None, 0, DAY)) for key in a.choices(["reserved", NOT_READY], k=a.randint(0, 3))]

    def pressure():
        condition = a.pick("MemoryPressure", "DiskPressure", "PIDPressure", "NetworkUnavailable")
        return step(["node_condition", a.node(), condition, str(a.odds(0.6))])

    yield step(node("n0"), node("n1"))
    pods = [["run_pod", f"p{index}", pod(nodeName=a.node(), tolerations=tolerations()), {"ready": True}] for index in range(6)]
    yield step(*pods, workload("daemonsets", "agent", template=pod("agent", hostNetwork=a.odds(0.3))))
    yield a.kubelets()
    yield from a.wander({
        a.flip_readiness: 4,
        a.taint: 4,
        a.cordon: 1,
        pressure: 3,
        lambda: step(["stop_pods"]): 2,
        lambda: a.with_pod(is_live, "report", {"exit_code": 0}): 1,
    })


def outage(a):
    """Nodes fail one by one. Evictions stop while most of a zone is down, and go on once all of it is."""
    zones = "a" * a.randint(2, 5) + "b" * a.randint(1, 2)
    names = [f"n{index}" for index in range(len(zones))]
    yield step(*(node(name, zone=zone) for name, zone in zip(names, zones)))
    yield step(*(["run_pod", f"on{name}", pod(nodeName=own(name), tolerations=[toleration(NOT_READY, a.pick(0, DAY))]), {"ready": True}] for name in names))
    failed = a.sample(names, a.randint(2, len(names)))
    for name in failed:
        yield step(["node_condition", own(name), "Ready", "False"])
    # The pod garbage collector looks every 20 s, and then gives a missing node 40 s to come back.
    if a.odds(0.25):
        yield step(["delete", "nodes", own(failed[0])], quiet=85)
    elif a.odds(0.3):
        yield step(["taint", own(failed[0]), "node.kubernetes.io/out-of-service", "NoExecute"], quiet=30)
    else:
        yield from a.wander({a.flip_readiness: 1}, 4)


FAMILIES = (taints, outage)
