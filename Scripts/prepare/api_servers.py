"""Sample objects and direct writes to the store, for scripts that call the API servers of `testkit.cluster`."""

import base64
import functools
import pathlib
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "Tests/EndToEnd"))
from testkit import polling
from testkit.client import CONNECTION_ERRORS, APIClient
from testkit.cluster import LocalCluster

JSON, PROTOBUF = "application/json", "application/vnd.kubernetes.protobuf"
# A typical pod's container, and the status that its kubelet reports.
CONTAINER = {"name": "web", "image": "registry.example/web:1.0", "ports": [{"containerPort": 8080}],
             "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}}}
START = "2026-01-01T00:00:00Z"
RUNNING = {"phase": "Running", "hostIP": "192.0.2.1", "podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}], "startTime": START,
           "conditions": [{"type": kind, "status": "True", "lastTransitionTime": START}
                          for kind in ("Initialized", "Ready", "ContainersReady", "PodScheduled")],
           "containerStatuses": [{"name": "web", "image": CONTAINER["image"], "imageID": "sha256:0", "ready": True,
                                  "containerID": "none://ID", "restartCount": 0, "state": {"running": {"startedAt": START}}}]}
wait_until = functools.partial(polling.wait_until, tolerate=CONNECTION_ERRORS, interval=0.1, error=SystemExit)


def create_default_account(server: APIClient) -> None:
    """Pods need it, and no controller runs."""
    wait_until("a service account is made", lambda: server.send(
        "POST", "/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "default"}}).status in (201, 409))


class Servers(LocalCluster):
    def put(self, key, value):
        """Writes to the store, past every API server."""
        pair = {"key": base64.b64encode(key.encode()).decode(), "value": base64.b64encode(value).decode()}
        assert self.store.send("POST", "/v3/kv/put", pair).status == 200

    def remove(self, key):
        assert self.store.send("POST", "/v3/kv/deleterange", {"key": base64.b64encode(key.encode()).decode()}).status == 200
