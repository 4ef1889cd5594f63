"""A `martlet up` cluster for the page's test, screenshot and measurement. It takes the usual ports, so it needs a
network namespace of its own."""

import http.client
import json
import os
import pathlib
import re
import ssl
import subprocess
import tempfile

from chromium import eventually
from testkit.paths import ROOT
from testkit.processes import start_process

RBAC = "/apis/rbac.authorization.k8s.io/v1"


def container(name, script, cpu="10m", memory="16Mi"):
    # A shell that is process 1 would ignore SIGTERM.
    command = ["sh", "-c", f"trap exit TERM; ({script}) & wait $!"]
    resources = {"requests": {"cpu": cpu, "memory": memory}}
    return {
        "name": name,
        "image": "busybox",
        "imagePullPolicy": "IfNotPresent",
        "command": command,
        "resources": resources,
    }


class PageCluster:
    def __init__(self, martlet, *flags):
        self.martlet, self.flags = str(martlet), [str(flag) for flag in flags]
        if "--no-node" not in flags:
            self.flags += ["--preload-image", str(ROOT / ".build/images/busybox"), "--node-name", "node"]
        self.temporary = tempfile.TemporaryDirectory(prefix="martlet-page-")
        self.folder = pathlib.Path(self.temporary.name)
        self.data = self.folder / "data"

    def __enter__(self):
        output = self.folder / "up.txt"
        environment = {name: value for name, value in os.environ.items() if name != "JOURNAL_STREAM"}
        command = [self.martlet, "up", "--data-dir", self.data, *self.flags]
        self.up = start_process(command, output, cwd=self.folder, env=environment, stdin=subprocess.DEVNULL)
        try:
            eventually("the cluster is ready", lambda: "Logs are in" in output.read_text() or self.up.poll(), seconds=180)
            assert self.up.poll() is None, output.read_text()
            self.greeting_link = re.search(r"https://\S+#link=\S+", output.read_text())[0]
        except BaseException:
            self.__exit__()
            raise
        self.tls = ssl.create_default_context(cafile=self.data / "pki/ca.crt")
        self.admin = (self.data / "pki/admin.token").read_text().strip()
        return self

    def __exit__(self, *_):
        self.up.terminate()
        self.up.wait(120)
        self.temporary.cleanup()

    def link(self):
        command = [self.martlet, "ui", "--data-dir", self.data]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()

    def pid(self, *words):
        """Of the part of this cluster whose command line has these words."""
        for task in pathlib.Path(f"/proc/{self.up.pid}/task").iterdir():
            for child in (task / "children").read_text().split():
                if set(words) <= set(pathlib.Path(f"/proc/{child}/cmdline").read_text().split("\0")):
                    return int(child)
        raise AssertionError(f"no process with {words}")

    def connect(self, port=6443):
        return http.client.HTTPSConnection("127.0.0.1", port, context=self.tls, timeout=90)

    def send(self, method, path, body=None, headers=None, port=6443):
        """The response, with its `body`. Without headers the request is the administrator's."""
        headers = {"Authorization": f"Bearer {self.admin}"} if headers is None else headers
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        connection = self.connect(port)
        connection.request(method, path, body and json.dumps(body), {"Content-Type": kind, **headers})
        response = connection.getresponse()
        response.body = response.read()
        connection.close()
        return response

    def call(self, method, path, body=None):
        response = self.send(method, path, body)
        assert response.status < 300, (method, path, response.body)
        return json.loads(response.body)

    def namespace(self, name):
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        eventually(
            "its account", lambda: self.send("GET", f"/api/v1/namespaces/{name}/serviceaccounts/default").status == 200
        )

    def deploy(self, namespace, name, replicas, *containers):
        template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": containers}}
        spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
        self.call(
            "POST", f"/apis/apps/v1/namespaces/{namespace}/deployments", {"metadata": {"name": name}, "spec": spec}
        )

    def bind(self, namespace, role, /, **subject):
        self.call(
            "POST",
            f"{RBAC}/namespaces/{namespace}/rolebindings",
            {
                "metadata": {"generateName": "binding-"},
                "roleRef": {"kind": "ClusterRole", "name": role},
                "subjects": [subject],
            },
        )

    def viewer(self, namespace, name):
        """The token of a new service account that may view one namespace."""
        accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
        self.call("POST", accounts, {"metadata": {"name": name}})
        self.bind(namespace, "view", kind="ServiceAccount", name=name, namespace=namespace)
        token = self.call("POST", f"{accounts}/{name}/token", {"spec": {}})["status"]["token"]
        bearer = {"Authorization": f"Bearer {token}"}
        eventually("the binding counts", lambda: self.send("GET", accounts, headers=bearer).status == 200)
        return token
