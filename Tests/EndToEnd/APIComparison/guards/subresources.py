"""Stores an object of each kind, and changes one field at a time, through the object and through each subresource.

Each write is a dry run. Both servers must agree on whether it is allowed, and on whether the change took effect.
"""

import json
import pathlib

import yaml
from cases import SAMPLES
from identities import ROOT_USER, field
from session import JSON_PATCH, url

STORED = yaml.safe_load(pathlib.Path(__file__).with_name("stored.yaml").read_text())
NAME, NAMESPACE = "swept", "sweep"
METADATA = [("labels", {"added": "label"}), ("labels", {"Not valid!": ""}), ("annotations", {"added": "note"}),
            ("finalizers", ["example.com/added"]), ("ownerReferences", [{"apiVersion": "v1", "kind": "Node", "name": "a", "uid": "a"}]),
            ("generateName", "other-"), ("deletionTimestamp", "2026-01-01T00:00:00Z"), ("deletionGracePeriodSeconds", 0)]
# Another valid value, for texts with a format.
OTHER = {"1Gi": "2Gi", "192.0.2.7": "192.0.2.8", "2001:db8::7": "192.0.2.8", "10.1.0.0/24": "10.2.0.0/24",
         "2026-01-01T00:00:00Z": "2026-01-02T00:00:00Z", "2026-01-01T00:00:00.000000Z": "2026-01-02T00:00:00.000000Z",
         "Parallel": "OrderedReady", "Retain": "Delete", "Namespaced": "Cluster", "Indexed": "NonIndexed"}


def merged(base, extra):
    if not isinstance(base, dict) or not isinstance(extra, dict):
        return extra
    return base | {key: merged(base.get(key), value) for key, value in extra.items()}


def compact(value):
    """JSON without spaces, since kube-apiserver compares a ControllerRevision's data as text."""
    return json.dumps(value, separators=(",", ":")).encode()


def changes(value, path=()):
    """Yields (path, new value) for each field: removed, with another value, and with an invalid one."""
    if path:
        yield path, None
    if isinstance(value, dict):
        for key, member in value.items():
            yield from changes(member, (*path, key))
    elif isinstance(value, list):
        # kube-apiserver's port allocator fails with 500 on a repeated Service port, before validation sees it.
        if path != ("spec", "ports"):
            yield path, value + value[:1]
        for index, element in enumerate(value):
            yield from changes(element, (*path, str(index)))
    elif isinstance(value, bool):
        yield path, not value
    else:
        others = [value + 1, -1] if isinstance(value, int) else [OTHER.get(value, "other"), "-1" if value == "1Gi" else "Not valid!"]
        yield from ((path, other) for other in others)


def change(cluster, target, stored, path, value):
    name = ".".join(path)
    patch = [{"op": "remove" if value is None else "replace" if path[-1].isdigit() else "add", "path": "/" + "/".join(path), "value": value}]
    cluster.tries(ROOT_USER, "PATCH", target, patch, JSON_PATCH, label=f"{name} = {value}",
                  shows=lambda result: value is not None and field(result, name) != field(stored, name))


def sweep(cluster, target, sample, subresources):
    stored = cluster.get(target)
    parts = {key: value for key, value in sample.items() if key not in ("apiVersion", "kind", "metadata", "status", "stringData")}
    status = {"status": sample["status"]} if sample.get("status") else {}
    for subresource in subresources:
        own, foreign = (status, parts) if subresource == "/status" else (parts, status)
        cases = list(changes(own)) + [(path, value) for path, value in changes(foreign) if len(path) == 2 and value is not None]
        if subresource in ("/resize", "/ephemeralcontainers"):
            cases = [(path, value) for path, value in cases if len(path) <= 2 or path[1] == "containers"]
        for path, value in cases + [(("metadata", key), value) for key, value in METADATA]:
            change(cluster, target + subresource, stored, path, value)
    del stored["metadata"]["resourceVersion"]
    cluster.tries(ROOT_USER, "PUT", target, compact(stored), label="without a resourceVersion")


def every_field(cluster):
    cluster.namespace(NAMESPACE)
    made = []
    for collection, sample in merged(SAMPLES, STORED).items():
        sample = merged({"metadata": {"name": NAME}}, json.loads(json.dumps(sample).replace("compared", NAMESPACE)))
        path = url(collection).replace("compared", NAMESPACE)
        target = f"{path}/{sample['metadata']['name']}"
        cluster.wait(200, ROOT_USER, "GET", path)
        cluster.create(path, compact(sample))
        made.append(target)
        subresources = ["", "/resize", "/ephemeralcontainers"] if path.endswith("/pods") else [""]
        if "status" in sample:
            cluster.patch(target + "/status", {"status": sample["status"]})
            subresources.append("/status")
        if path.endswith("/customresourcedefinitions"):
            cluster.wait(200, ROOT_USER, "GET", "/apis/example.com/v1/gadgets")
        sweep(cluster, target, sample, subresources)
        if cluster.send(ROOT_USER, "GET", target + "/scale").status == 200:
            for patch in "{spec: {replicas: 3}}", "{spec: {replicas: -1}}", "{status: {replicas: 9}}", "{metadata: {labels: {a: '!'}}}":
                cluster.tries(ROOT_USER, "PATCH", target + "/scale", patch, shows="spec status.replicas metadata.labels")
    for target in reversed(made):
        cluster.delete(target)


def ignored_metadata(cluster):
    namespace = f"/api/v1/namespaces/{cluster.namespace('finalized')}"
    body = "{metadata: {name: finalized, labels: {%s}}, spec: {finalizers: [%s]}}"
    cluster.allows(ROOT_USER, "PUT", namespace + "/finalize", body % ("", "example.com/hold"), shows="spec")
    cluster.refuses(ROOT_USER, "PUT", namespace + "/finalize", body % ("", "unqualified"))
    cluster.allows(ROOT_USER, "PUT", namespace + "/finalize", body % ("added: label", ""), shows="metadata.labels",
                   exception="ignored metadata")


SECTIONS = [every_field, ignored_metadata]
