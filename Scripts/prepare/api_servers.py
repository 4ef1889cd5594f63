"""A store and API servers on loopback, for scripts that ask them: Martlet's, and the real kube-apiserver 1.34."""

import base64
import contextlib
import functools
import http.client
import json
import os
import pathlib
import ssl
import subprocess
import sys
import tempfile

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "Tests/EndToEnd"))
from testkit import polling
from testkit.paths import ROOT
from testkit.processes import free_port
from testkit.store import member_flags

KUBERNETES = ROOT / ".cache/peers/kubernetes-1.34/bin"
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
wait_until = functools.partial(polling.wait_until, tolerate=(OSError, http.client.HTTPException), interval=0.1, error=SystemExit)


class Endpoint:
    """One connection to a process."""

    def __init__(self, process, port, secure=True):
        self.process, self.port = process, port
        self.connection = (
            http.client.HTTPSConnection("127.0.0.1", port, context=ssl._create_unverified_context())
            if secure else http.client.HTTPConnection("127.0.0.1", port))

    def call(self, method, path, body=None, accept=JSON, content=JSON):
        """The status and the body of an administrator's request."""
        headers = {"Accept": accept, "Content-Type": content}
        if isinstance(self.connection, http.client.HTTPSConnection):
            headers["Authorization"] = "Bearer admin"
        try:
            self.connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = self.connection.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException):
            self.connection.close()
            raise


def create_default_account(server: Endpoint) -> None:
    """Pods need it, and no controller runs."""
    wait_until("a service account is made", lambda: server.call(
        "POST", "/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "default"}})[0] in (201, 409))


class Servers(contextlib.ExitStack):
    """Starts a store. All that is started ends with the `with`."""

    def __init__(self, martlet):
        super().__init__()
        self.martlet = os.path.abspath(martlet)

    def __enter__(self):
        self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory()))
        (self.folder / "tokens").write_text('admin,admin,1,"system:masters"\n')
        port, peer = free_port(), f"http://127.0.0.1:{free_port()}"
        self.url = f"http://127.0.0.1:{port}"
        self.store = Endpoint(self.start(
            self.martlet, "store", *member_flags("default", "store", self.url, peer, f"default={peer}")), port, secure=False)
        wait_until("the store answers", lambda: self.store.call("GET", "/health")[0] == 200)
        return self

    def start(self, *command):
        process = subprocess.Popen(command, cwd=self.folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def api_server(self, *command):
        port = free_port()
        server = Endpoint(self.start(
            *command, f"--etcd-servers={self.url}", f"--secure-port={port}", "--token-auth-file=tokens"), port)
        wait_until(f"{command[0]} is ready", lambda: server.call("GET", "/readyz")[0] == 200)
        return server

    def ours(self, *wrapper, like_real=True):
        flags = ["--emulated-version=1.34"] if like_real else []
        return self.api_server(*wrapper, self.martlet, "apiserver", "--data-dir=apiserver", *flags)

    def real(self, *flags):
        if not (KUBERNETES / "kube-apiserver").exists():
            sys.exit("Kubernetes 1.34 is missing: run Scripts/prepare/fetch-peers")
        subprocess.run(["openssl", "genrsa", "-out", self.folder / "key", "2048"], check=True, capture_output=True)
        return self.api_server(
            KUBERNETES / "kube-apiserver", "--bind-address=127.0.0.1", "--advertise-address=192.0.2.1",
            "--cert-dir=real", "--service-account-key-file=key", "--service-account-signing-key-file=key",
            "--service-account-issuer=https://kubernetes.default.svc", "--service-cluster-ip-range=10.96.0.0/12", *flags)

    def put(self, key, value):
        """Writes to the store, past every API server."""
        pair = {"key": base64.b64encode(key.encode()).decode(), "value": base64.b64encode(value).decode()}
        assert self.store.call("POST", "/v3/kv/put", pair)[0] == 200

    def remove(self, key):
        assert self.store.call("POST", "/v3/kv/deleterange", {"key": base64.b64encode(key.encode()).decode()})[0] == 200
