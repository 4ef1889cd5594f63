"""Autoscalers on an adapter's metrics. Every expected value is also kube-controller-manager's."""

# `until` calls each lambda before the loop goes on.
# ruff: noqa: B023

import http.server
import json
import ssl
import threading
import urllib.parse

from components_cluster import ADDRESS, until

CORE, APPS = "/api/v1/namespaces/scale", "/apis/apps/v1/namespaces/scale"
AUTOSCALERS = "/apis/autoscaling/v2/namespaces/scale/horizontalpodautoscalers"
CUSTOM, EXTERNAL = "custom.metrics.k8s.io/v1beta2", "external.metrics.k8s.io/v1beta1"
# The adapter's metrics. Maps a request's path after the namespace to each object's value.
VALUES = {
    "pods/*/load?labelSelector=app=pods&metricLabelSelector=q=a": {"pods-0": "10", "pods-1": "25001m"},
    "pods/*/load?labelSelector=app=silent": {"silent-0": "15"},
    "ingresses.networking.k8s.io/front/hits": {"front": "25"},
    "metrics/hits": {"scale": "31"},
    "queue?labelSelector=q=a": {"1": "20", "2": "5"},
    "near": {"1": "11"},
    "idle": {"1": "0"},
    "empty": {},
}


class Adapter(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        version, _, target = urllib.parse.unquote(self.path).removeprefix("/apis/").partition("/namespaces/scale/")
        status, answer = 404, {"kind": "Status", "apiVersion": "v1", "status": "Failure", "message": "no such metric"}
        if target in VALUES:
            items = [{"describedObject": {"name": name}, "value": value} for name, value in VALUES[target].items()]
            kind = "MetricValueList" if version == CUSTOM else "ExternalMetricValueList"
            status, answer = 200, {"kind": kind, "apiVersion": version, "items": items}
        elif not target and (version := version.partition("?")[0]) in (CUSTOM, EXTERNAL):
            resource = {"name": "load", "namespaced": True, "kind": "MetricValueList", "verbs": ["get"]}
            status = 200
            answer = {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": version, "resources": [resource]}
        body = json.dumps(answer).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def start_adapter(cluster):
    admin, pki = cluster.admin, f"{cluster.folder}/etc/kubernetes/pki"
    server, context = http.server.ThreadingHTTPServer((ADDRESS, 0), Adapter), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{pki}/apiserver.crt", f"{pki}/apiserver.key")
    server.socket.listen(64)
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    admin.make(f"{CORE}/services", "adapter", spec={"type": "ExternalName", "externalName": ADDRESS})
    for api in (CUSTOM, EXTERNAL):
        group, version = api.split("/")
        spec = {"group": group, "version": version, "groupPriorityMinimum": 100, "versionPriority": 100}
        spec["service"] = {"namespace": "scale", "name": "adapter", "port": server.server_port}
        spec["insecureSkipTLSVerify"] = True
        admin.make("/apis/apiregistration.k8s.io/v1/apiservices", f"{version}.{group}", spec=spec)
        until(api, lambda: admin.status(f"/apis/{api}") == 200)


def metric(kind, name, target, selects=False, **source):
    source["metric"] = {"name": name, **({"selector": {"matchLabels": {"q": "a"}}} if selects else {})}
    source["target"] = {"type": target[0].upper() + target[1:], target: "10"}
    return {"type": kind, kind.lower(): source}


INGRESS = {"describedObject": {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": "front"}}
OTHER_NAMESPACE = {"describedObject": {"apiVersion": "v1", "kind": "Namespace", "name": "kube-system"}}
QUEUE, BROKEN = metric("External", "Queue", "averageValue", True), metric("External", "broken", "value")
IDLE = metric("External", "idle", "value")
SELECTOR = "&LabelSelector{MatchLabels:map[string]string{q: a,},MatchExpressions:[]LabelSelectorRequirement{},}"
# Each case starts with two ready pods: (metrics, expected replicas, expected current values, end of ScalingActive's message).
CASES = {
    "pods": ([metric("Pods", "load", "averageValue", True)], 4, ["17500m"], "from pods metric load"),
    "silent": ([metric("Pods", "load", "averageValue")], 2, ["15"], "from pods metric load"),
    "object": ([metric("Object", "hits", "value", **INGRESS)], 5, ["25"], "from Ingress metric hits"),
    "namespace": ([metric("Object", "hits", "averageValue", **OTHER_NAMESPACE)], 4, ["15500m"], "metric hits(nil)"),
    "up": ([BROKEN, QUEUE], 3, [None, "12500m"], f"from external metric Queue({SELECTOR})"),
    "near": ([metric("External", "near", "value")], 2, ["11"], "from external metric near(nil)"),
    "down": ([IDLE], 1, ["0"], "from external metric idle(nil)"),
    "held": ([IDLE, BROKEN], 2, ["0", None], "unable to fetch metrics from external metrics API: no such metric"),
    "empty": (
        [metric("External", "empty", "value")],
        2,
        [None],
        "unable to get external metric scale/empty/nil: no metrics returned from external metrics API",
    ),
}


def outcome(admin, name):
    status, values = admin.must("GET", f"{AUTOSCALERS}/{name}").get("status", {}), []
    for one in status.get("currentMetrics") or []:
        values += one[one["type"].lower()]["current"].values() if one["type"] else [None]
    message = "".join(one["message"] for one in status.get("conditions", []) if one["type"] == "ScalingActive")
    return admin.must("GET", f"{APPS}/statefulsets/{name}")["spec"]["replicas"], values, message


def check_autoscalers(cluster):
    admin = cluster.admin
    admin.make("/api/v1/namespaces", "scale")
    start_adapter(cluster)
    for name in CASES:
        labels = {"app": name}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "none"}]}}
        spec = {"replicas": 2, "selector": {"matchLabels": labels}, "template": template}
        admin.make(f"{APPS}/statefulsets", name, spec=spec)
    until("pods", lambda: all(one["status"].get("readyReplicas") == 2 for one in admin.items(f"{APPS}/statefulsets")))
    # A quota forbids new pods, so that every later round of an autoscaler decides as its first did.
    admin.make(f"{CORE}/resourcequotas", "full", spec={"hard": {"pods": "0"}})
    until("the quota", lambda: admin.must("GET", f"{CORE}/resourcequotas/full").get("status", {}).get("used"))
    for name, (metrics, *_) in CASES.items():
        spec = {"maxReplicas": 9, "metrics": metrics, "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}}
        spec["scaleTargetRef"] = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": name}
        admin.make(AUTOSCALERS, name, spec=spec)
    for name, (_, size, values, ending) in CASES.items():
        try:
            until(name, lambda: (found := outcome(admin, name))[:2] == (size, values) and found[2].endswith(ending))
        except AssertionError:
            raise AssertionError((name, outcome(admin, name))) from None
    table = cluster.user("super-admin").api.request("GET", AUTOSCALERS, headers={"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"})
    shown = {row["cells"][0]: row["cells"][2] for row in table.json()["rows"]}
    wanted = {"pods": "17500m/10", "object": "25/10", "up": "<unknown>/10, 12500m/10 (avg)"}
    assert wanted.items() <= shown.items(), shown
