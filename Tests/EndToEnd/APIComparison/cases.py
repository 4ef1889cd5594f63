"""Requests about built-in kinds. No response may depend on timing, so a case must wait until the server's caches are current."""

import copy
import datetime
import itertools
import pathlib
import time

import api_servers
import yaml
from session import APPLY, JSON_PATCH, MERGE, STRATEGIC, Answer, url

SAMPLES = yaml.safe_load(pathlib.Path(__file__).with_name("samples.yaml").read_text())
MAPS, PODS = url("v1/*/configmaps"), url("v1/*/pods")
POD = "{metadata: {name: %s}, spec: {containers: [{name: a, image: a}]}}"
DRY = "?dryRun=All"
BAD_REQUEST = ("status of a malformed request", 400)


def sample(collection, **spec):
    value = copy.deepcopy(SAMPLES[collection])
    value.setdefault("metadata", {}).setdefault("name", "sample")
    value.get("spec", {}).update(spec)
    return value


def variants(value):
    """Yields copies of `value` with one field changed, each as (description of the change, copy)."""
    if isinstance(value, dict):
        for key, member in value.items():
            yield f".{key} left out", {name: other for name, other in value.items() if name != key}
            for change, changed in variants(member):
                yield f".{key}{change}", value | {key: changed}
    elif isinstance(value, list):
        for index, element in enumerate(value):
            for change, changed in variants(element):
                yield f"[{index}]{change}", value[:index] + [changed] + value[index + 1:]
    elif not isinstance(value, bool):
        yield " spoilt", "Not valid!" if isinstance(value, str) else -1


def prepare(session):
    session.wait(201, "POST", url("v1/namespaces"), "{metadata: {name: compared}}")
    session.wait(201, "POST", url("v1/*/serviceaccounts"), "{metadata: {name: default}}")
    session.wait(201, "POST", PODS + DRY, POD % "a")
    session.wait(201, "POST", url("v1/*/services") + DRY, sample("v1/*/services"))
    session.ask("POST", url("admissionregistration.k8s.io/v1/validatingadmissionpolicies"), """{metadata: {name: deny}, spec: {
        matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps]}]},
        validations: [{expression: "object.metadata.name != 'denied'", reason: Forbidden}]}}""")
    session.ask("POST", url("admissionregistration.k8s.io/v1/validatingadmissionpolicybindings"),
                "{metadata: {name: deny}, spec: {policyName: deny, validationActions: [Deny]}}")
    session.wait(403, "POST", MAPS + DRY, "{metadata: {name: denied}}")


def fields(session):
    for collection in SAMPLES:
        answer = session.ask("POST", url(collection) + DRY, sample(collection), label=collection)
        assert answer["kind"] != "Status", answer
        for change, value in variants(sample(collection)):
            label = f"{collection} {change}"
            if change != ".metadata left out":
                session.ask("POST", url(collection) + DRY, value, label=label)
    for collection, spec in [("batch/v1/*/cronjobs", {"schedule": "0 3 * * 7"}),
                             ("coordination.k8s.io/v1/*/leases", {"renewTime": "2026-01-01T00:00:00Z"})]:
        session.ask("POST", url(collection) + DRY, sample(collection, **spec), differs=("more is accepted", 201))
    claims = "v1/*/persistentvolumeclaims"
    for spec in {"dataSource": {}}, {"dataSource": None, "dataSourceRef": {"kind": "Other", "name": "a"}}:
        session.ask("POST", url(claims) + DRY, sample(claims, **spec))
    session.ask("POST", url("v1/*/services") + DRY, sample("v1/*/services", ports=[{"port": 80, "nodePort": 80}]),
                differs=("dry runs", 422))


def creates(session):
    for name, query in itertools.product(["denied", "Invalid", "versioned"], ["", DRY]):
        session.ask("POST", MAPS + query, {"metadata": {"name": name, "resourceVersion": "7"}},
                    differs=("dry runs", 201) if (name, query) == ("versioned", DRY) else ())
    for body in ["{metadata: {name: a, resourceVersion: '0', labels: {tier: web}}, data: {k: v}}", "{metadata: {name: a}}",
                 "{metadata: {name: b}, unknown: 1}", "{metadata: {name: c, namespace: other}}", "{kind: Secret}",
                 "{apiVersion: v9}", "[]", b"{", "{data: {k: 1}}"]:
        session.ask("POST", MAPS, body)
    for mode in "Strict", "Warn", "Ignore", "Other":
        session.ask("POST", f"{MAPS}{DRY}&fieldValidation={mode}", b'{"metadata":{"name":"c"},"x":1,"data":{"k":"","k":""}}')
    session.ask("POST", MAPS, b"text", "text/plain")
    session.ask("POST", url("v1/namespaces/missing/configmaps"), "{metadata: {name: a}}")
    # Some kinds are created by an update.
    for collection in "v1/*/configmaps", "v1/*/endpoints", "v1/*/services", "v1/*/limitranges", "v1/*/events", \
            "coordination.k8s.io/v1/*/leases", "rbac.authorization.k8s.io/v1/*/roles", "node.k8s.io/v1/runtimeclasses":
        session.ask("PUT", url(collection) + "/sample" + DRY, sample(collection), label="PUT a missing one of " + collection)


def updates(session):
    one = MAPS + "/b"
    for metadata in "name: b", "name: c", "name: b, uid: other", "name: b, resourceVersion: '1'", \
            "name: b, creationTimestamp: '2020-01-01T00:00:00Z'":
        session.ask("PUT", one, "{metadata: {%s}, data: {k: v}}" % metadata)
        session.ask("PATCH", one, "{metadata: {%s}}" % metadata, MERGE)
        session.ask("PATCH", one + "?fieldManager=m", "{apiVersion: v1, kind: ConfigMap, metadata: {%s}}" % metadata, APPLY)
    session.ask("PUT", one, "{metadata: {name: b, resourceVersion: x}}", differs=BAD_REQUEST)
    for body, content in [("{data: {k: null, l: w}}", MERGE), ("{data: {k: 1}}", MERGE), ("{data: {k: 1}}", STRATEGIC), ("[]", MERGE),
                          ("[{op: move, from: /data/l, path: /data/k}]", JSON_PATCH), ("[{op: remove, path: /x}]", JSON_PATCH),
                          ("{}", JSON_PATCH), ("{}", api_servers.JSON)]:
        session.ask("PATCH", one, body, content)
    for query in "", "?fieldManager=m", "?fieldManager=m&force=true":
        session.ask("PATCH", one + query, "{apiVersion: v1, kind: ConfigMap, metadata: {name: b}, data: {k: applied}}", APPLY)
    for collection, patches in {
        "apps/v1/*/deployments": [
            ("", "{spec: {selector: {matchLabels: {app: null}}}}"), ("/scale", "{spec: {replicas: 4}}"),
            ("/scale", "{spec: {replicas: -4}}"), ("/status", "{status: {replicas: 1}, spec: {paused: true}}"),
            ("/status", "{status: {availableReplicas: -1}}"), ("", "{spec: {strategy: {$retainKeys: [type], type: Recreate}}}")],
        "v1/*/services": [
            ("", "{spec: {clusterIP: 192.0.2.9}}"), ("", "{spec: {type: NodePort, loadBalancerSourceRanges: null}}"),
            ("", "{spec: {type: ExternalName, externalName: example.com}}")],
        "v1/nodes": [("", "{spec: {podCIDR: 10.2.0.0/24}}"), ("/status", "{status: {nodeInfo: null}}")],
    }.items():
        session.ask("POST", url(collection), sample(collection))
        for subresource, patch in patches:
            session.ask("PATCH", f"{url(collection)}/sample{subresource}", patch, STRATEGIC)
    for body in "{kind: Deployment, apiVersion: apps/v1, metadata: {name: sample}}", "{metadata: {name: other}}", \
            "{metadata: {name: sample, uid: other}}", "{metadata: {name: sample}, spec: {replicas: 1}}":
        session.ask("PUT", url("apps/v1/*/deployments/sample/scale"), body)


def pods(session):
    one = PODS + "/a"
    session.ask("POST", PODS, POD % "a")
    for subresource, patch in [("", "{spec: {containers: [{name: a, image: b}]}}"), ("", "{spec: {hostname: b}}"),
                               ("/ephemeralcontainers", "{spec: {ephemeralContainers: [{name: b, image: b}]}}")]:
        session.ask("PATCH", one + subresource, patch, STRATEGIC)
    for kind in "Secret", "Binding", "Binding":
        session.ask("POST", one + "/binding", {"apiVersion": "v1", "kind": kind, "metadata": {"name": "a"}, "target": {"name": "none"}})
    for extra in "apiVersion: v1, kind: Secret", "deleteOptions: {dryRun: All}", "deleteOptions: {dryRun: [all]}", \
            "deleteOptions: {preconditions: {resourceVersion: '1'}}", "deleteOptions: {preconditions: {uid: other}}", \
            "apiVersion: policy/v1beta1, kind: Eviction, deleteOptions: {dryRun: [All]}":
        session.ask("POST", one + "/eviction", "{metadata: {name: a}, %s}" % extra)
    session.ask("PATCH", one + "/status", "{metadata: {uid: other}, status: {phase: Failed}}", STRATEGIC)
    session.ask("PATCH", one + "/status", "{status: {phase: Running, podIP: 10.1.0.5}}", STRATEGIC)
    version = session.send("GET", one).body["metadata"]["resourceVersion"]
    session.ask("POST", one + "/eviction", {"metadata": {"name": "a"}, "deleteOptions": {"preconditions": {"resourceVersion": version}}},
                label="an eviction of the current version")
    for query in "", "?gracePeriodSeconds=900", "?gracePeriodSeconds=0", "":
        session.ask("DELETE", one + query)


def removed_pods(session):
    for name, node, queries in [("unbound", "", [DRY, ""]), ("forced", "none", ["?gracePeriodSeconds=0"]),
                                ("graceful", "none", ["", "?gracePeriodSeconds=0"])]:
        pod = yaml.safe_load(POD % name)
        pod["spec"]["nodeName"] = node
        version = session.send("POST", PODS, pod).body["metadata"]["resourceVersion"]
        events = session.watch(f"{PODS}?resourceVersion={version}")
        for query in queries:
            session.ask("DELETE", f"{PODS}/{name}{query}")
        seen = [next(events)]
        while seen[-1]["type"] != "DELETED":
            seen.append(next(events))
        session.note(f"the last event of pod {name}", Answer(200, seen[-1]["object"]))
        session.note(f"the events of pod {name}", Answer(200, {"kind": "Pod", "events": len(seen)}))

    # A shorter grace period counts from the first deletion.
    session.send("POST", PODS, pod)
    first = session.send("DELETE", PODS + "/graceful?gracePeriodSeconds=900").body
    time.sleep(2)
    second = session.send("DELETE", PODS + "/graceful?gracePeriodSeconds=899").body
    ends = [datetime.datetime.fromisoformat(answer["metadata"]["deletionTimestamp"]) for answer in (first, second)]
    session.note("a shortened grace period", Answer(200, (ends[0] - ends[1]).total_seconds()))
    session.ask("DELETE", PODS + "/graceful?gracePeriodSeconds=2")
    session.ask("DELETE", PODS + "?gracePeriodSeconds=0")


def deletes(session):
    one = MAPS + "/held"
    session.ask("POST", MAPS, "{metadata: {name: held, finalizers: [example.com/a]}}")
    for path, kind in itertools.product([one, MAPS], ["Unknown", "ConfigMap"]):
        session.ask("DELETE", path, {"apiVersion": "v1", "kind": kind}, differs=BAD_REQUEST)
    for version in "v1", "meta.k8s.io/v1", "apps/v1", "example.com/v1":
        session.ask("DELETE", one, {"apiVersion": version, "kind": "DeleteOptions", "dryRun": ["All"]})
    for body in "{preconditions: {uid: other}}", "{propagationPolicy: Other}", "{propagationPolicy: Orphan}", "{orphanDependents: false}":
        session.ask("DELETE", one, body)
    for finalizers in ["example.com/b"], None, None:
        session.ask("PATCH", one, {"metadata": {"finalizers": finalizers}}, MERGE)
    for path in "v1/namespaces/default", "v1/*" + DRY, "v1/*/services/sample", "v1/nodes/sample", "apps/v1/*/deployments":
        session.ask("DELETE", url(path))


def reads(session):
    for query in ["", "labelSelector=tier", "labelSelector=tier+notin+(web)", "labelSelector=tier+in+web", "fieldSelector=data=a",
                  "fieldSelector=metadata.name!=a", "limit=1", "limit=x", "continue=x", "resourceVersion=x",
                  "resourceVersionMatch=Exact", "resourceVersion=1&resourceVersionMatch=Other", "sendInitialEvents=true"]:
        session.ask("GET", f"{MAPS}?{query}")
    listed = session.send("GET", MAPS).body["items"]
    api_servers.wait_until("the cache is current", lambda: session.send("GET", MAPS + "?resourceVersion=0").body["items"] == listed)
    session.ask("GET", MAPS + "?resourceVersion=0&limit=1")
    events = itertools.islice(session.watch(MAPS + "?resourceVersion=0"), len(listed))
    session.note("a watch's first events", Answer(200, {event["object"]["metadata"]["name"]: event for event in events}))
    for bookmarks, following in ("true", "BOOKMARK"), ("false", "MODIFIED"):
        watch = session.watch(f"{MAPS}?sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks={bookmarks}")
        types = [next(watch)["type"] for _ in listed]
        if following == "MODIFIED":
            session.send("PATCH", MAPS + "/a", "{data: {k: changed}}", MERGE)
        event = next(watch)
        assert types + [event["type"]] == ["ADDED"] * len(listed) + [following], event
        session.note("the event after the initial ones", Answer(200, event))
    forms = [f"application/json;g=meta.k8s.io;v=v1;as={form}" for form in ["Table", "PartialObjectMetadata", "PartialObjectMetadataList"]]
    for path, accept in itertools.product([MAPS, MAPS + "/a"], forms + ["application/yaml", "text/html"]):
        is_misfit = accept == forms[1 if path == MAPS else 2]
        session.ask("GET", path, Accept=accept, differs=("more is accepted", 200) if is_misfit else ())
    for method, path in [("GET", MAPS + "/missing"), ("GET", "/api/v1/missing"), ("GET", "/apis/missing/v1/missing"),
                         ("OPTIONS", MAPS), ("PUT", MAPS), ("GET", "/version")]:
        session.ask(method, path)


def access(session):
    for body in "{spec: {audiences: [a]}}", "{spec: {expirationSeconds: 5}}", "{apiVersion: v1, kind: Secret}", "{metadata: {uid: other}}":
        session.ask("POST", url("v1/*/serviceaccounts/default/token"), body)
    session.ask("POST", url("authentication.k8s.io/v1/selfsubjectreviews"), "{}")
    session.ask("POST", url("authentication.k8s.io/v1/tokenreviews"), "{spec: {token: wrong}}")
    session.ask("POST", url("authorization.k8s.io/v1/subjectaccessreviews"), "{spec: {user: a, resourceAttributes: {verb: get}}}")
    for headers in {"Authorization": "Bearer wrong"}, {"Authorization": ""}, {"Impersonate-User": "a"}, {"Impersonate-Group": "a"}:
        session.ask("GET", MAPS, **headers)


def health(session):
    for endpoint in "healthz", "livez", "readyz":
        # The store's checks fail for a moment on a busy machine.
        path = f"/{endpoint}?verbose&exclude=etcd&exclude=etcd-readiness&exclude=missing"
        answer = session.send("GET", path)
        session.note(path, Answer(answer.status, dict.fromkeys(answer.body.splitlines(), True)))
        session.ask("GET", f"/{endpoint}/poststarthook/rbac/bootstrap-roles")


SECTIONS = [fields, creates, updates, pods, removed_pods, deletes, reads, access, health]
