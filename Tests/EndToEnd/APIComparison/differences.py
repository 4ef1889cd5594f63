"""Finds the differences between two responses, and classifies each by the kinds that Docs/Reference/APIFields.md lists."""

import re

ABSENT, UNKNOWN = "(absent)", "unknown"
# Fields whose values each server chooses. Only their presence is compared.
PICKED = {"uid", "resourceVersion", "continue", "token", "nodePort", "healthCheckNodePort"}
PICKED_TEXT = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|\d{4}-\d\d-\d\dT[\d:.]+Z|(?<=kube-api-access-)\w+"
                         r"|\b10\.(9[6-9]|1[01]\d)\.\d+\.\d+")

# A kind of difference, and a pattern for the field paths that belong to it. A path begins with the response's `kind`.
PATHS = [
    ("early status", r"ValidatingAdmissionPolicy\.status\.(observedGeneration|typeChecking)"),
    ("early status", r"CustomResourceDefinition\.status\.(acceptedNames\.\w+|conditions)"),
    ("the server itself", r"\.(compiler|git\w+|goVersion|buildDate)"),
    ("the server itself", r"\.\[\+\](watch-cache|poststarthook/(start-system-namespaces|start-kube-apiserver-identity-lease-\S+)) ok"),
    ("the server itself", r"\.\[\+\]poststarthook/storage-readiness ok"),
    ("wording", r"Table\.columnDefinitions\.\d+\.description"),
    ("managed fields", r"(\w+Review|TokenRequest)\.metadata\.managedFields"),
    ("managed fields", r"DaemonSet\.metadata\.managedFields\..*\.fieldsV1\.f:metadata"),
    ("managed fields", r"\w+\.metadata\.managedFields\..*\.f:(podIPs|serviceName|podFailurePolicy\.(\.|f:rules))"),
]
# Kinds of difference that cover only exact values: (path, kube-apiserver's value, Martlet's value).
VALUES = [
    ("the server itself", ("PersistentVolumeClaim.spec.storageClassName", ABSENT, "local")),
    ("removed pods", ("Pod.events", 2, 1)),
    ("removed pods", ("Pod.events", 3, 2)),
    ("wording", ("Status.group", ABSENT, "events.k8s.io")),
]


def masked(value, key=""):
    if key in PICKED and value:
        return "*"
    if key == "managedFields":
        # The entries' order depends on the second in which each was written, so compare them as a map.
        return {"/".join(entry.get(name, "") for name in ["manager", "operation", "subresource"]): masked(entry) for entry in value}
    if key == "cells":
        return value[:-1]  # The last cell is the age.
    if isinstance(value, dict):
        return {name: masked(member, name) for name, member in value.items()}
    if isinstance(value, list):
        return [masked(element) for element in value]
    return PICKED_TEXT.sub("*", value) if isinstance(value, str) else value


def unequal(path, theirs, ours):
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for key in theirs | ours:
            yield from unequal(f"{path}.{key}", theirs.get(key, ABSENT), ours.get(key, ABSENT))
    elif isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours):
        for index, pair in enumerate(zip(theirs, ours)):
            yield from unequal(f"{path}.{index}", *pair)
    elif theirs != ours:
        yield path, theirs, ours


def kind_of(path, theirs, ours):
    if theirs is None and ours == ABSENT:
        return "nulls"
    for kind, difference in VALUES:
        if difference == (path, theirs, ours):
            return kind
    return next((kind for kind, pattern in PATHS if re.fullmatch(pattern, path)), UNKNOWN)


def between_errors(theirs, ours):
    """Compares two error responses by what programs read: the reason, the object's name and the fields at fault."""
    def causes(status):
        # kube-apiserver confuses the name and the namespace of a webhook's Service.
        return sorted({(cause["field"].replace("service.namespace", "service.name"), cause.get("reason", ""))
                       for cause in status.get("details", {}).get("causes", []) if "field" in cause})

    def facts(status):
        return {"reason": status.get("reason")} | {key: value for key, value in status.get("details", {}).items() if key != "causes"}

    if isinstance(theirs, str):
        yield "wording", "text", theirs, ours
        return
    for difference in unequal("Status", facts(theirs), facts(ours)):
        yield kind_of(*difference), *difference
    if causes(theirs) != causes(ours):
        yield "follow-up errors" if set(causes(theirs)) & set(causes(ours)) else UNKNOWN, "causes", causes(theirs), causes(ours)
    elif theirs["message"] != ours["message"]:
        yield "wording", "message", theirs["message"], ours["message"]


def between(real, ours):
    """(kind, path, kube-apiserver's value, Martlet's) for each difference."""
    theirs, mine = masked(real.body), masked(ours.body)
    if real.status != ours.status:
        kind, status = ours.differs or (UNKNOWN, 0)
        yield kind if status == ours.status else UNKNOWN, "status", *(
            [answer.status, answer.body.get("message") if isinstance(answer.body, dict) else answer.body] for answer in (real, ours))
    elif real.status >= 400:
        yield from between_errors(theirs, mine)
    else:
        if real.warnings != ours.warnings:
            yield UNKNOWN, "warnings", real.warnings, ours.warnings
        for difference in unequal(theirs.get("kind", "") if isinstance(theirs, dict) else "", theirs, mine):
            is_echo = difference[0].endswith(".resourceVersion") and ours.differs == ("dry runs", ours.status)
            yield "dry runs" if is_echo else kind_of(*difference), *difference
