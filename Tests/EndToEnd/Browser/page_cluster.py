"""A `martlet up` cluster for the page's test, screenshot and measurement. It takes the usual ports, so it needs a
network namespace of its own."""

import pathlib
import subprocess

from chromium import eventually
from testkit.cluster import LocalCluster
from testkit.paths import ROOT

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


class PageCluster(LocalCluster):
    def __init__(self, martlet, *flags):
        super().__init__(martlet)
        self.flags = list(flags)
        if "--no-node" not in flags:
            self.flags += ["--preload-image", str(ROOT / ".build/images/busybox"), "--node-name", "node"]

    def set_up(self):
        self.start_up(*self.flags)
        assert "#link=" not in self.logs[self.up].read_text(), "the log of `martlet up` has a sign-in link"
        self.first_link = self.link()
        self.admin, self.api.seconds = self.api.token, 90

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

    def send(self, method, path, body=None, headers=None, port=6443):
        """Without headers the request is the administrator's."""
        return self.api.copy(port=port, token=self.admin if headers is None else None).send(method, path, body, headers)

    def call(self, method, path, body=None):
        return self.api.request(method, path, body).json()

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
