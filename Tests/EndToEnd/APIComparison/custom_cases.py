"""Requests about custom resources."""

import base64
import http.server
import itertools
import json
import ssl
import subprocess
import threading

import yaml
from cases import DRY, variants
from session import APPLY, MERGE, STRATEGIC, Answer, url

DEFINITIONS, WIDGETS = url("apiextensions.k8s.io/v1/customresourcedefinitions"), url("example.com/v1/*/widgets")
OLD, NEW = url("example.com/v1/*/sockets"), url("example.com/v2/*/sockets")
WIDGET = yaml.safe_load("""
status: {type: object, properties: {size: {type: integer}}}
spec:
  type: object
  required: [size]
  x-kubernetes-validations: [{rule: "self.size != 13", message: unlucky}]
  properties:
    size: {type: integer, minimum: 0}
    colour: {type: string, enum: [red, blue], default: red}
    code: {type: string, pattern: "^[a-z]+$"}
    since: {type: string, format: date-time}
    tags: {type: array, x-kubernetes-list-type: set, items: {type: string, maxLength: 4}}
""")


def version(name, properties, **more):
    return {"name": name, "served": True, "storage": name == "v1",
            "schema": {"openAPIV3Schema": {"type": "object", "properties": properties}}, **more}


def definition(kind, *versions, **more):
    plural = kind.lower() + "s"
    return {"metadata": {"name": plural + ".example.com"}, "spec": {
        "group": "example.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": versions, **more}}


class Converter(http.server.BaseHTTPRequestHandler):
    """The conversion webhook of the custom resource Socket, which has an `address` in v1, and a `host` and a `port` in v2."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def convert(self, value, _version):
        if "address" in value:
            value["host"], value["port"] = value.pop("address").split(":")
        elif "host" in value:
            value["address"] = value.pop("host") + ":" + value.pop("port", "")

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        for value in request["objects"]:
            self.convert(value, request["desiredAPIVersion"])
            value["apiVersion"] = request["desiredAPIVersion"]
        review["response"] = {"uid": request["uid"], "result": {"status": "Success"}, "convertedObjects": request["objects"]}
        body = json.dumps(review).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def start_converter(servers, converter=Converter):
    certificate, key = servers.folder / "webhook.crt", servers.folder / "webhook.key"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=webhook",
                    "-addext", "subjectAltName=IP:127.0.0.1", "-out", certificate, "-keyout", key], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), converter, bind_and_activate=False)
    server.request_queue_size = 256
    server.server_bind()
    server.server_activate()
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return {"url": f"https://127.0.0.1:{server.server_port}/", "caBundle": base64.b64encode(certificate.read_bytes()).decode()}


def prepare(session, servers):
    session.wait(201, "POST", DEFINITIONS, definition("Widget", version("v1", WIDGET, subresources={
        "status": {}, "scale": {"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size"}})))
    versions = [version(name, dict.fromkeys(fields, {"type": "string"}), selectableFields=[{"jsonPath": "." + field} for field in fields])
                for name, fields in [("v1", ["address"]), ("v2", ["host", "port"])]]
    session.wait(201, "POST", DEFINITIONS, definition("Socket", *versions, conversion={
        "strategy": "Webhook", "webhook": {"clientConfig": start_converter(servers), "conversionReviewVersions": ["v1"]}}))
    for path in WIDGETS, OLD, NEW:
        session.wait(200, "GET", path + "?resourceVersion=0")


def rules(session):
    def define(rule, **more):
        schema = {"type": "array", "maxItems": 5, "items": {"type": "integer"}, "x-kubernetes-validations": [{"rule": rule}]}
        session.ask("POST", DEFINITIONS + DRY, definition("Rule", version("v1", {"spec": schema})), label=rule, **more)
    for rule in "self.isSorted()", "self.all(i, n, i < n)", "sets.contains(self, oldSelf)", "self.sum()", "self.missing", "self ==":
        define(rule)
    define("self.sort() == self", differs=("more is accepted", 201))


def widgets(session):
    head = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a"}}
    spec = {"size": 1, "colour": "blue", "code": "a", "since": "2026-01-01T00:00:00Z", "tags": ["a"], "unknown": 1}
    for change, value in variants(spec):
        session.ask("POST", WIDGETS + DRY, head | {"spec": value}, label="a Widget's spec" + change)
    session.ask("POST", WIDGETS, head | {"spec": spec})
    session.ask("PUT", WIDGETS + "/a", head | {"spec": spec})
    for place, patch, content in [
            ("", "{spec: {size: 13}}", MERGE), ("", "{spec: {tags: [b, b]}}", MERGE), ("", "{}", STRATEGIC),
            ("/status", "{status: {size: 1}}", MERGE), ("/scale", "{spec: {replicas: 3}}", MERGE),
            ("?fieldManager=m", head | {"spec": {"tags": ["c"]}}, APPLY), ("?fieldManager=m", head | {"spec": {"code": "b"}}, APPLY)]:
        session.ask("PATCH", WIDGETS + "/a" + place, patch, content)
    session.ask("GET", WIDGETS)
    session.ask("DELETE", WIDGETS + "/a")


def converted_selectors(session):
    """What Kubernetes' conformance test of custom resources' field selectors does: lists, watches, a deletecollection."""
    selections = {NEW + "?fieldSelector=host=a": ["first", "second"], NEW + "?fieldSelector=host=a,port=80": ["first"],
                  OLD + "?fieldSelector=address=a:80": ["first"], OLD + "?fieldSelector=address=a:81": ["second"]}

    def create(name, **fields):
        session.ask("POST", NEW, {"apiVersion": "example.com/v2", "kind": "Socket", "metadata": {"name": name}, **fields})

    watches = []
    for path in selections:
        # An informer lists first, and watches from the list's resource version.
        start = session.ask("GET", path + "&resourceVersion=0&limit=500")["metadata"]["resourceVersion"]
        watches += [(path, session.watch(path)), (path, session.watch(f"{path}&resourceVersion={start}"))]
    create("first", host="a", port="80")
    create("second", host="a", port="81")
    create("third", host="b")
    for path, names in selections.items():
        assert [item["metadata"]["name"] for item in session.ask("GET", path)["items"]] == names, path
    session.ask("DELETE", NEW + "?fieldSelector=host=a,port=80", "{kind: DeleteOptions, apiVersion: v1, gracePeriodSeconds: 0}")
    session.ask("PUT", NEW + "/second", session.send("GET", NEW + "/second").body | {"host": "b"}, label="a Socket changes its host")
    for path in selections:
        assert session.ask("GET", path)["items"] == [], path
    for path, watch in watches:
        expected = list(itertools.product(["ADDED", "DELETED"], selections[path]))
        events = list(itertools.islice(watch, len(expected)))
        assert [(event["type"], event["object"]["metadata"]["name"]) for event in events] == expected, events
        session.note("watch " + path, Answer(200, events))
    session.ask("GET", OLD + "?fieldSelector=host=a")


SECTIONS = [rules, widgets, converted_selectors]
