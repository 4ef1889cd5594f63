"""Serves the resource metrics API from the load that each scenario has set."""

import http.server
import json
import ssl
import threading

from components_cluster import ADDRESS, until
from facts import portrait
from objects import is_running, path, timestamp

GROUP, VERSION = "metrics.k8s.io", "v1beta1"
API = f"{GROUP}/{VERSION}"


def pod_metrics(view):
    pods, (total, unmeasured) = sorted(filter(is_running, view.all("pods")), key=portrait), view.load
    for pod in pods[unmeasured:]:
        usage = {"cpu": f"{total // len(pods)}m", "memory": f"{total // len(pods)}Mi"}
        containers = [{"name": one["name"], "usage": usage} for one in pod["spec"]["containers"]]
        yield {"metadata": {"name": pod["metadata"]["name"]}, "timestamp": timestamp(), "window": "30s", "containers": containers}


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        if not self.path.startswith(f"/apis/{API}"):
            return self.send_error(404)
        if view := self.server.views.get(self.path.partition("/namespaces/")[2].partition("/")[0]):
            answer = {"apiVersion": API, "kind": "PodMetricsList", "items": list(pod_metrics(view))}
        else:
            pods = {"name": "pods", "kind": "PodMetrics", "namespaced": True, "verbs": ["list"]}
            answer = {"apiVersion": "v1", "kind": "APIResourceList", "groupVersion": API, "resources": [pods]}
        body = json.dumps(answer).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    def handle(self):
        try:
            super().handle()
        except OSError:
            pass  # The API server is killed after each batch.

    def log_message(self, *_):
        pass


class MetricsServer(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, pki):
        super().__init__((ADDRESS, 0), Handler)
        self.views = {}
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{pki}/apiserver.crt", f"{pki}/apiserver.key")
        self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def register(self, admin, views):
        self.views = views
        admin.make(path("services", "kube-system"), "usage", spec={"type": "ExternalName", "externalName": ADDRESS})
        spec = {"group": GROUP, "version": VERSION, "groupPriorityMinimum": 100, "versionPriority": 100, "insecureSkipTLSVerify": True}
        spec["service"] = {"namespace": "kube-system", "name": "usage", "port": self.server_port}
        admin.make(path("apiservices"), f"{VERSION}.{GROUP}", spec=spec)
        until(API, lambda: admin.status(f"/apis/{API}") == 200)
