"""A control plane without nodes, for `martlet ingress` alone. For its test and its benchmark.

It must run in a network namespace of its own: it takes the usual ports, and gives the loopback the addresses of pods.
"""

import base64
import functools
import json
import pathlib
import ssl
import subprocess
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from testkit.client import CONNECTION_ERRORS, APIClient
from testkit.cluster import LocalCluster
from testkit.polling import wait_until

PATHS = {
    "Ingress": "/apis/networking.k8s.io/v1/namespaces/default/ingresses",
    "IngressClass": "/apis/networking.k8s.io/v1/ingressclasses",
    "EndpointSlice": "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices",
    "Service": "/api/v1/namespaces/default/services",
    "Secret": "/api/v1/namespaces/default/secrets",
    "Event": "/api/v1/namespaces/default/events",
    "Node": "/api/v1/nodes",
    "Pod": "/api/v1/namespaces/default/pods",
    "NetworkPolicy": "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies",
    "ClusterRole": "/apis/rbac.authorization.k8s.io/v1/clusterroles",
    "ClusterRoleBinding": "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
}
# Endpoints can't be in 127.0.0.0/8. All of this /24 is local.
POD = "192.0.2.10"
eventually = functools.partial(wait_until, seconds=60, tolerate=CONNECTION_ERRORS, interval=0.02)


def run(*command):
    return subprocess.run([str(word) for word in command], check=True, capture_output=True).stdout


def backend(service, port=80):
    return {"service": {"name": service, "port": {"number" if isinstance(port, int) else "name": port}}}


def rule(host, service, path="/"):
    return {"host": host, "http": {"paths": [{"path": path, "pathType": "Prefix", "backend": backend(service)}]}}


def api_connections(process):
    lines = run("ss", "-Htnp", "state", "established", "dport", "=", ":6443").decode().splitlines()
    return sum(f"pid={process.pid}," in line for line in lines)


class IngressCluster(LocalCluster):
    def set_up(self):
        run("ip", "link", "set", "lo", "up")
        run("ip", "address", "add", "192.0.2.1/24", "dev", "lo")
        self.data, self.identities = self.folder, {}
        self.start_up("--no-node", "--store-ports", 2379)
        self.sign("admin", "/O=system:masters/CN=admin")
        self.sign("node", "/O=system:nodes/CN=system:node:a")
        server = {"server": "https://127.0.0.1:6443", "certificate-authority": f"{self.folder}/pki/ca.crt"}
        user = {"client-certificate": f"{self.folder}/node.crt", "client-key": f"{self.folder}/node.key"}
        (self.folder / "node.kubeconfig").write_text(json.dumps({
            "current-context": "a", "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
            "clusters": [{"name": "a", "cluster": server}], "users": [{"name": "a", "user": user}]}))
        eventually("the controllers have made the class", lambda: self.get("IngressClass", "martlet"))

    def start(self, name, *command):
        process = super().start(name, *command)
        process.log = self.logs[process]
        return process

    def start_ingress(self, *flags):
        return self.start("ingress", self.martlet, "ingress", "--kubeconfig", self.folder / "node.kubeconfig", *flags)

    def key_pair(self, name, *flags, rsa=False):
        """Makes NAME.crt and NAME.key."""
        kind = ["rsa:2048"] if rsa else ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
        files = self.folder / f"{name}.crt", self.folder / f"{name}.key"
        run("openssl", "req", "-x509", "-nodes", "-newkey", *kind, "-out", files[0], "-keyout", files[1], *flags)
        return files

    def sign(self, name, subject):
        pki = self.folder / "pki"
        files = self.key_pair(
            name,
            "-subj",
            subject,
            "-CA",
            pki / "ca.crt",
            "-CAkey",
            pki / "ca.key",
            "-addext",
            "basicConstraints=CA:FALSE",
            "-addext",
            "extendedKeyUsage=clientAuth",
        )
        tls = ssl.create_default_context(cafile=pki / "ca.crt")
        tls.load_cert_chain(*files)
        self.identities[name] = APIClient(tls=tls, seconds=30)

    def call(self, method, path, body=None, user="admin"):
        response = self.identities[user].send(method, path, body)
        self.warnings = response.headers.get_all("Warning", [])
        return response.status, response.json()

    def get(self, kind, name=""):
        status, body = self.call("GET", f"{PATHS[kind]}/{name}".rstrip("/"))
        return body if status == 200 else None

    def delete(self, kind, name):
        assert self.call("DELETE", f"{PATHS[kind]}/{name}")[0] == 200

    def apply(self, kind, name, metadata=None, **fields):
        body = {"metadata": {"name": name, **(metadata or {})}, **fields}
        status, answer = self.call("POST", PATHS[kind], body)
        if status == 409:
            status, answer = self.call("PATCH", f"{PATHS[kind]}/{name}", body)
        assert status < 300, answer

    def service(self, name, port, addresses=(POD,), **more):
        self.apply("Service", name, spec={"ports": [{"name": "web", "port": 80, **more}]})
        self.apply(
            "EndpointSlice",
            name,
            {"labels": {"kubernetes.io/service-name": name}},
            addressType="IPv4",
            ports=[{"name": "web", "port": port}],
            endpoints=[{"addresses": [each]} for each in addresses],
        )

    def tls_secret(self, name, certificate, key):
        data = {"tls.crt": certificate, "tls.key": key}
        self.apply(
            "Secret",
            name,
            type="kubernetes.io/tls",
            data={field: base64.b64encode(file.read_bytes()).decode() for field, file in data.items()},
        )
