"""A Service's EndpointSlices and Endpoints."""

import itertools

from author import step
from manifests import FINALIZER, change, container, create, node, pod
from objects import is_live


def service(a):
    def ports():
        targets = a.sample([("http", 80, "http"), ("metrics", 90, "metrics"), ("fixed", 70, 7000)], a.randint(1, 2))
        return [{"name": name, "port": port, "targetPort": target} for name, port, target in targets]

    def distribution():
        return a.pick(None, "PreferClose", "PreferSameZone", "PreferSameNode")

    def new_pod():
        name, offered = next(names), {"http": a.pick(8000, 8000, 8001), "metrics": 9000}
        main = container(ports=[{"name": port, "containerPort": number} for port, number in offered.items() if a.odds(0.8)])
        body = pod(containers=[main], nodeName=a.node(), labels={"track": a.pick("a", "b")}, **a.sometimes(0.5, hostname=name, subdomain=a.pick("app", "other")))
        return ["run_pod", name, body, {"ready": a.odds(0.8)}]

    def edit():
        selects = a.pick(None, {"app": "app", "track": "a"}, {"app": "app", "track": None})
        edits = ({"ports": ports()}, {"selector": selects}, {"publishNotReadyAddresses": a.odds(0.5)}, {"trafficDistribution": distribution()})
        return step(change("services", **a.choice(edits)))

    names = (f"p{index}" for index in itertools.count())
    spec = {"selector": {"app": "app"}, "ports": ports(), "publishNotReadyAddresses": a.odds(0.2)}
    spec |= a.sometimes(0.35, clusterIP="None") | a.sometimes(0.4, trafficDistribution=distribution())
    yield step(node("n0"), node("n1", zone="b"), node("n2", zone=a.pick("a", None)))
    yield step(new_pod(), new_pod(), create("services", "app", spec, **a.sometimes(0.2, finalizers=[FINALIZER])))
    yield from a.wander(a.pod_moves() | {
        lambda: step(new_pod()): 5,
        edit: 4,
        lambda: a.with_pod(is_live, "patch_pod", {"metadata": {"labels": {"app": a.pick("app", None)}}}): 1,
        lambda: step(["patch", "services", "app", {"metadata": {"labels": {"team": a.pick("a", None)}}}]): 1,
        lambda: a.with_any("delete", "services"): 0.6,
        lambda: not a.names("services") and step(create("services", "app", spec)): 10,
    })


FAMILIES = (service,)
