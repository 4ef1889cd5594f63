"""Turns what the API shows into entries and facts. Each case has a namespace of its own name."""

import threading
from collections.abc import Callable
from typing import Any

from api import Object, is_ready
from client import Client
from timeline import Recorder


def observe(api: Client, recorders: dict[str, Recorder]) -> list[threading.Thread]:
    """Starts the watches. A thread that has ended has missed changes."""

    def follow(kind: str, record: Callable[[Recorder, Object, bool], None]) -> None:
        for event in api.watch(kind):
            if recorder := recorders.get(event["object"]["metadata"].get("namespace")):
                record(recorder, event["object"], event["type"] == "DELETED")

    threads = [threading.Thread(target=follow, args=pair, daemon=True) for pair in (("Pod", _record_pod), ("EndpointSlice", _record_slice))]
    for thread in threads:
        thread.start()
    return threads


def _container_statuses(pod: Object) -> list[Object]:
    return pod["status"].get("initContainerStatuses", []) + pod["status"].get("containerStatuses", [])


def _record_pod(recorder: Recorder, pod: Object, is_removed: bool) -> None:
    name = pod["metadata"]["name"]
    recorder.add_change(f"{name} phase", "removed" if is_removed else pod["status"]["phase"], "Pending")
    recorder.add_change(f"{name} Ready", str(is_ready(pod)), "False")
    for status in _container_statuses(pod):
        recorder.add_change(f"{name}.{status['name']} restarts", str(status["restartCount"]), "0")


def _record_slice(recorder: Recorder, endpoint_slice: Object, is_removed: bool) -> None:
    usable = [
        endpoint["targetRef"]["name"] + ("" if endpoint["conditions"]["ready"] else "(terminating)")
        for endpoint in endpoint_slice.get("endpoints") or []
        if not is_removed and "targetRef" in endpoint and (endpoint["conditions"]["ready"] or endpoint["conditions"]["serving"])
    ]
    service = endpoint_slice["metadata"]["labels"]["kubernetes.io/service-name"]
    recorder.add_change(f"{service} endpoints", "+".join(sorted(usable)) or "none", "none")


def final_facts(api: Client, namespace: str) -> dict[str, Any]:
    facts: dict[str, Any] = {}
    for pod in api.items("Pod", namespace):
        name = pod["metadata"]["name"]
        facts[f"{name} reason"] = pod["status"].get("reason")
        for condition in pod["status"].get("conditions", []):
            facts[f"{name} condition {condition['type']}"] = _join(condition, "status", "reason")
        for status in _container_statuses(pod):
            subject = f"{name}.{status['name']}"
            facts |= {f"{subject} {field}": status.get(field) for field in ("ready", "started")}
            for field in ("state", "lastState"):
                for state, details in status.get(field, {}).items():
                    facts[f"{subject} {field}"] = f"{state} {_join(details, 'reason', 'exitCode')}".strip()
    for event in api.items("Event", namespace):
        if event["involvedObject"]["kind"] == "Pod":
            facts[f"{event['involvedObject']['name']} event {event['reason']}"] = event["type"]
    return facts


def _join(fields: Object, *names: str) -> str:
    return " ".join(str(fields[name]) for name in names if name in fields)
