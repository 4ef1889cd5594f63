"""What clients that aren't written in Go send and rely on, and objects at the edge of their size."""

import json

from cases import DRY, MAPS, POD, PODS
from custom_cases import DEFINITIONS, definition, version
from session import Answer, url

BOOLEANS = ["True", "TRUE", "1", "yes", "", "False", "0", "no"]


def spellings(session):
    session.send("POST", PODS, POD % "spelt")
    for flag in BOOLEANS:
        # A pod without a node has an empty log, and refuses streams only after it has checked their options.
        session.ask("GET", f"{PODS}/spelt/log?follow={flag}&timestamps={flag}&previous={flag}&insecureSkipTLSVerifyBackend={flag}")
        session.ask("GET", f"{PODS}/spelt/exec?command=a&stdout={flag}&tty={flag}")
        session.ask("DELETE", f"{PODS}/spelt{DRY}&orphanDependents={flag}&propagationPolicy=Orphan")
        session.ask("GET", f"{MAPS}?allowWatchBookmarks={flag}&labelSelector=none")
        session.ask("PATCH", f"{PODS}/spelt{DRY}&force={flag}", "{}", "application/merge-patch+json")
    for query in ["sinceTime=2026-01-01T00:00:00%2B00:00", "sinceTime=2026-01-01T01:00:00.5-01:00", "sinceTime=2026-01-01",
                  "sinceTime=", "tailLines=%2B1", "tailLines=1.0", "tailLines=-1", "tailLines=1&tailLines=x", "sinceSeconds=0",
                  "limitBytes=99999999999999999999", "sinceSeconds=1&sinceTime=2026-01-01T00:00:00Z"]:
        session.ask("GET", f"{PODS}/spelt/log?{query}")
    for query in "gracePeriodSeconds=x", "gracePeriodSeconds=%2B5", "uid=other":
        session.ask("DELETE", f"{PODS}/spelt{DRY}&{query}")
    session.send("DELETE", PODS + "/spelt")


def raw(session, path, **headers):
    return session.api.open(path, headers)


def framing(session):
    """Shell scripts and line-based clients rely on more than the JSON's meaning."""
    session.send("POST", MAPS, {"metadata": {"name": "bytes", "labels": {"raw": "yes"}}, "data": {"a": "é\n"}})
    for path in MAPS + "/bytes", MAPS + "?labelSelector=raw", MAPS + "/missing":
        response = raw(session, path)
        body = response.read()
        session.note(f"the bytes of {path}", Answer(200, {
            "type": response.headers["Content-Type"], "cache": response.headers["Cache-Control"], "lines": body.strip().count(b"\n"),
            "start": body[:8].decode(), "utf-8": "é".encode() in body}))
    for flag in "True", "1":
        response = raw(session, f"{MAPS}?labelSelector=raw&timeoutSeconds=1&watch={flag}")
        lines = response.read().split(b"\n")
        session.note(f"the lines of a watch={flag}", Answer(200, {
            "type": response.headers["Content-Type"], "chunked": response.chunked, "end": lines[-1].decode(),
            "keys": [list(json.loads(line)) for line in lines[:-1]]}))
    response = raw(session, MAPS + "?labelSelector=raw&watch=1", Connection="Upgrade", Upgrade="websocket",
                   Origin="https://localhost", **{"Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "A" * 22 + "=="})
    session.note("a watch's WebSocket", Answer(200, {
        "status": response.status, "accept": response.headers["Sec-WebSocket-Accept"], "first": response.fp.read(1).hex()}))
    session.send("DELETE", MAPS + "/bytes")


def sizes(session):
    def note(label, method, path, body=None, value=lambda _: None):
        answer = session.send(method, path, body)
        session.note(label, Answer(200, {"status": answer.status, "value": value(answer.body) if answer.status < 300 else None}))

    def ports(service):
        return len({port["nodePort"] for port in service["spec"]["ports"]})

    def service(name, count, **port):
        entries = [{"name": f"p{number}", "port": number + 1} | (port if number == count - 1 else {}) for number in range(count)]
        return {"metadata": {"name": name}, "spec": {"type": "NodePort", "ports": entries}}

    services = url("v1/*/services")
    note("one node port", "POST", services, service("narrow", 1, nodePort=30001), ports)
    note("many node ports, of which one is taken", "POST", services, service("wide", 200, nodePort=30001))
    for _ in range(2):
        # The range has room for these only if the deletion has freed the ports.
        note("many node ports", "POST", services, service("wide", 1500), ports)
        note("their deletion", "DELETE", services + "/wide")
    session.send("DELETE", services + "/narrow")

    quotes = {"metadata": {"name": "quotes"}, "data": {"a": '"' * 990_000}}
    note("a ConfigMap whose JSON has twice its size", "POST", MAPS, quotes)
    note("its content", "GET", MAPS + "/quotes", value=lambda found: found["data"] == quotes["data"])
    note("its deletion", "DELETE", MAPS + "/quotes")

    schema, deep = {"type": "string"}, "kept"
    for _ in range(100):
        schema, deep = {"type": "object", "properties": {"a": schema}}, {"a": deep}
    note("a deep schema", "POST", DEFINITIONS, definition("Well", version("v1", {"spec": schema})))
    wells = url("example.com/v1/*/wells")
    session.wait(200, "GET", wells)
    well = {"apiVersion": "example.com/v1", "kind": "Well", "metadata": {"name": "a"}, "spec": deep}
    note("its deepest value", "POST", wells + DRY, well, lambda found: found["spec"] == deep)


SECTIONS = [spellings, framing, sizes]
