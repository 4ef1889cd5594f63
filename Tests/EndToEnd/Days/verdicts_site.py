"""The applications that the observer uses, and the mistakes that a user can make in their manifests."""

import copy
from collections.abc import Iterator

import images
import shop
from api import Object, manifest

NAMESPACE = "observed"
Field = tuple[str | int, ...]


def _workload(kind: str, name: str, image: str, **spec: object) -> Object:
    pod = shop.pod_spec(image) | {"terminationGracePeriodSeconds": 1}
    pod["containers"][0]["readinessProbe"]["periodSeconds"] = 3
    template = {"metadata": {"labels": {"app": name}}, "spec": pod}
    selector = {"matchLabels": {"app": name}}
    return manifest(kind, name, NAMESPACE, spec={"selector": selector, "template": template, **spec})


def _ingress(name: str, host: str, backend: str) -> Object:
    return shop.ingress(name, NAMESPACE, host, backend, "tls")


def site() -> list[Object]:
    """A site whose front asks its back by name. A rolling update would hide a mistake behind the old pods."""
    recreate = {"type": "Recreate"}
    ingress = _ingress("site", shop.HOST_NAME, "front")
    ingress["spec"]["ingressClassName"] = "martlet"
    return [
        _workload("Deployment", "front", "front", replicas=2, strategy=recreate),
        _workload("Deployment", "back", "back", replicas=2, strategy=recreate),
        shop.service("front", NAMESPACE, "front", 80),
        shop.service("balancer", NAMESPACE, "front", shop.BALANCER, type="LoadBalancer"),
        shop.service("back", NAMESPACE, "back", 80),
        ingress,
    ]


def others(nodes: int) -> list[Object]:
    """A pod that asks the back, and one with a volume, for each node; and what is idle on purpose."""
    ledger = shop.ledger(NAMESPACE)
    apart = {"labelSelector": ledger["spec"]["selector"], "topologyKey": "kubernetes.io/hostname"}
    ledger["spec"] |= {"replicas": nodes, "podManagementPolicy": "Parallel"}
    pod = ledger["spec"]["template"]["spec"]
    pod["affinity"] = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]}}
    pod["containers"][0]["readinessProbe"]["periodSeconds"] = 3
    foreign = _ingress("foreign", "foreign.example", "nobody")
    foreign["spec"]["ingressClassName"] = "other"
    idle = _ingress("idle", "idle.example", "idle")
    del idle["spec"]["tls"]
    return [
        shop.tls_secret(NAMESPACE), _workload("DaemonSet", "asker", "front"), ledger,
        _workload("Deployment", "idle", "back", replicas=0), shop.service("idle", NAMESPACE, "idle", images.PORT), idle,
        manifest("IngressClass", "other", spec={"controller": "other.example/ingress"}), foreign,
    ]


def fields(node: object, path: Field = ()) -> Iterator[Field]:
    """The paths of a manifest's strings and numbers that can be mistyped."""
    if isinstance(node, dict | list):
        for key, child in node.items() if isinstance(node, dict) else enumerate(node):
            if path or key == "spec":
                yield from fields(child, (*path, key))
    # A Service's port and a path are what the clients are given. With others the manifest is right, for other clients.
    elif path[-1] != "path" or "httpGet" in path:
        if path[1:] != ("ports", 0, "port"):
            yield path


def mistyped(original: Object, path: Field) -> Object:
    changed = copy.deepcopy(original)
    parent = changed
    for key in path[:-1]:
        parent = parent[key]
    value = parent[path[-1]]
    parent[path[-1]] = value + 1 if isinstance(value, int) else value[:2] + value[1:]
    return changed
