"""The kinds, and the clients that a seed sends against one object."""

import dataclasses
import random
import threading
import time

from api_servers import JSON
from model import FINALIZER, Call, State
from session import APPLY, JSON_PATCH, MERGE, STRATEGIC, url


@dataclasses.dataclass(frozen=True)
class Kind:
    name: str
    version: str
    content: dict
    creates_on_update: bool = False
    needs_version: bool = False
    is_custom: bool = False

    @property
    def path(self):
        return url(f"{self.version}/*/{self.name.lower()}s")


TEMPLATE = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
KINDS = [
    Kind("ConfigMap", "v1", {}),
    Kind("Deployment", "apps/v1", {"spec": {"selector": {"matchLabels": {"a": "b"}}, "template": TEMPLATE}}),
    Kind("Role", "rbac.authorization.k8s.io/v1", {}, creates_on_update=True),
    Kind("Lease", "coordination.k8s.io/v1", {}, creates_on_update=True, needs_version=True),
    Kind("Service", "v1", {"spec": {"ports": [{"port": 80}]}}, creates_on_update=True),
    Kind("Widget", "example.com/v1", {}, needs_version=True, is_custom=True),
]
DEFINITION = {
    "metadata": {"name": "widgets.example.com"},
    "spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
             "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}]},
}
GUARDED = ["update", "guarded patch", "guarded delete"]
VERBS = ["get", "no-op", "create", "replace", "merge", "strategic", "json", "apply", "hold", "release", "delete", *GUARDED]
MOST_CLIENTS, CALLS = 12, 36


def plan(seed):
    """Returns a kind and each client's verbs. A seed uses few verbs, so that each pair of them meets often in some seed."""
    draw = random.Random(seed)
    kind, count = KINDS[seed % len(KINDS)], draw.choice([2, 3, 4, 6, 9, MOST_CLIENTS])
    verbs = draw.sample([verb for verb in VERBS if verb != "strategic" or not kind.is_custom], draw.randint(2, 6))
    if {"delete", "guarded delete"} & set(verbs):
        verbs += [draw.choice(["create", "apply", "replace"]), *draw.choice([[], ["hold", "release"]])]
    return kind, [draw.choices(verbs, k=CALLS // count) for _ in range(count)]


def request(kind, name, call, seen):
    """Returns the method, path, body and content type of a call. `seen` is the object as the client saw it last."""
    path, (key, value) = f"{kind.path}/{name}", call.note
    notes = {"annotations": {key: value}}
    whole = {"apiVersion": kind.version, "kind": kind.name, **kind.content,
             "metadata": {"name": name, "annotations": {"base": "1", key: value}}}
    guard = {"resourceVersion": str(call.version)}
    if call.verb == "update":
        return "PUT", path, seen | {"metadata": seen["metadata"] | {"annotations": seen["metadata"]["annotations"] | {key: value}}}, JSON
    return {
        "get": ("GET", path, None, JSON),
        "no-op": ("PATCH", path, {"metadata": {"annotations": {"base": "1"}}}, MERGE),
        "create": ("POST", kind.path, whole, JSON),
        "replace": ("PUT", path, whole, JSON),
        "merge": ("PATCH", path, {"metadata": notes}, MERGE),
        "strategic": ("PATCH", path, {"metadata": notes}, STRATEGIC),
        "json": ("PATCH", path, [{"op": "add", "path": f"/metadata/annotations/{key}", "value": value}], JSON_PATCH),
        "apply": ("PATCH", f"{path}?fieldManager={key}&force=true", whole, APPLY),
        "hold": ("PATCH", path, {"metadata": notes | {"finalizers": [FINALIZER]}}, MERGE),
        "release": ("PATCH", path, {"metadata": notes | {"finalizers": None}}, MERGE),
        "guarded patch": ("PATCH", path, {"metadata": notes | guard}, MERGE),
        "delete": ("DELETE", path, None, JSON),
        "guarded delete": ("DELETE", path, {"preconditions": guard}, JSON),
    }[call.verb]


def history(seed, sessions, pool):
    """Runs a seed, and returns its calls. Neighbours among the sessions go to different servers."""
    kind, clients = plan(seed)
    calls, begin, start = [], time.monotonic(), threading.Barrier(len(clients))

    def send(session, verb, note, seen=None):
        call = Call(verb, note, State.of(seen).version if verb in GUARDED else None, start=time.monotonic() - begin)
        answer = session.send(*request(kind, f"seed-{seed}", call, seen))
        call.end, call.shown = time.monotonic() - begin, State.of(answer.body)
        call.answer, call.message = (answer.status, answer.body.get("reason", "")), answer.body.get("message", "")
        calls.append(call)
        return answer.body if call.shown else seen

    def client(number):
        seen = first
        start.wait(60)
        for turn, verb in enumerate(clients[number]):
            seen = send(sessions[number], verb, (f"client-{number}", str(turn)), seen)

    first = send(sessions[0], "create", ("creator", "0"))
    assert first, calls[0]
    list(pool.map(client, range(len(clients))))
    for session in sessions[:2]:
        send(session, "get", ("reader", "0"))
    return calls
