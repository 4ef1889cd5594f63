"""Every server that checks credentials: either Martlet's, or etcd's and Kubernetes' with the same flags."""

import contextlib
import json
import secrets
import subprocess

from client_certificates import Certificate, replace_file
from connections import HTTP1, NO_CERTIFICATE, Port
from real_kubernetes import PEERS, Kubernetes
from testkit.polling import wait_until
from testkit.processes import free_port, kill_process, start_process
from testkit.store import member_flags


def url(port):
    return f"https://127.0.0.1:{port.number}"


class Servers(contextlib.ExitStack):
    def __init__(self, folder, company, martlet=None):
        super().__init__()
        self.folder, self.company, self.martlet = folder, company, martlet
        self.root, self.second_root = Certificate("CN=root"), Certificate("CN=second root")
        self.api = Port("API server", free_port(), "/api/v1/namespaces/kube-public/secrets", has_http2=True)
        self.controllers = Port("controllers", free_port(), "/metrics")
        # A real kubelet doesn't start without a container runtime.
        self.cluster_ports = [self.api, *([Port("kubelet", free_port(), "/pods", has_http2=True)] if martlet else [])]
        paths = {"client": "/version", "peer": "/version", "metrics": "/health"}
        # A peer port soon closes a connection that carries no Raft messages.
        self.store_ports = [Port(f"store's {name}", free_port(), path, keeps_connections=name != "peer") for name, path in paths.items()]
        self.simple, self.jwt = (Port("store's client", free_port(), "/v3/kv/range", {"key": "YQ=="}) for _ in range(2))
        self.kubernetes = Kubernetes(folder, self.api.number)
        self.kubernetes.prepare()
        self.admin = "Bearer " + (folder / "pki/admin.token").read_text()
        (folder / "jwt.key").write_text(secrets.token_hex())
        self.trust(self.root, self.second_root)
        self.set_revocations(self.root.revoke())

    def trust(self, *roots):
        # etcd's gateway calls its own member with the server's certificate.
        replace_file(self.folder / "clients.crt", (self.folder / "pki/ca.crt").read_bytes() + b"".join(each.pem for each in roots))

    def set_revocations(self, content):
        replace_file(self.folder / "crl", content)

    def launch(self, name, *command):
        process = start_process(command, self.folder / f"{name}.log", cwd=self.folder)
        self.callback(kill_process, process)

    def send(self, port, path, body=None, authorization=None, method=None):
        status, answer = HTTP1(port, NO_CERTIFICATE).send(path, body, authorization, method)
        assert status < 300, (path, status, answer)
        return json.loads(answer) if answer.startswith(b"{") else answer

    def call(self, method, path, body=None):
        return self.send(self.api, path, body, self.admin, method)

    def wait_for(self, port, path, authorization=None):
        wait_until(f"the {port.name} port is ready", lambda: self.send(port, path, None, authorization), 240, (OSError, AssertionError))

    def start_store(self, name, clients, peer, *flags):
        program = [self.martlet, "store"] if self.martlet else [PEERS / "etcd"]
        self.launch(name, *program, *member_flags(name, name, clients, peer, f"{name}={peer}"), "--cert-file=pki/api.crt",
                    "--key-file=pki/api.key", "--bcrypt-cost=4", *flags)

    def start(self):
        (client, peer, metrics), plain = map(url, self.store_ports), f"http://127.0.0.1:{free_port()}"
        self.start_store("store", f"{client},{plain}", peer, f"--listen-metrics-urls={metrics}", "--client-cert-auth",
                         "--trusted-ca-file=clients.crt", "--client-crl-file=crl", "--peer-cert-file=pki/api.crt",
                         "--peer-key-file=pki/api.key", "--peer-client-cert-auth", "--peer-trusted-ca-file=clients.crt", "--peer-crl-file=crl")
        for name, port, options in ("simple", self.simple, ""), ("jwt", self.jwt, ",sign-method=HS256,priv-key=jwt.key,ttl=1h"):
            self.start_store(name, url(port), f"http://127.0.0.1:{free_port()}", f"--auth-token={name}{options}")
        program, *flags = self.kubernetes.api_server(
            plain, "--enable-bootstrap-token-auth=true", f"--oidc-issuer-url={self.company.issuers['plain'].url}",
            "--oidc-client-id=cluster", f"--oidc-ca-file={self.company.ca}")
        flags[flags.index("--client-ca-file") + 1] = "clients.crt"
        self.launch("apiserver", *([self.martlet, "apiserver"] if self.martlet else [program]), *flags)
        self.wait_for(self.api, "/readyz", self.admin)
        self.wait_for(self.api, "/api/v1/namespaces/default", self.admin)
        self.call("POST", "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", {
            "metadata": {"name": "everybody"}, "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
            "subjects": [{"kind": "Group", "name": "system:authenticated"}]})
        program = [self.martlet, "controllers"] if self.martlet else [
            self.kubernetes.programs / "kube-controller-manager", "--controllers=serviceaccount-token", "--authentication-skip-lookup",
            "--authentication-token-webhook-cache-ttl=0s", "--tls-cert-file=pki/api.crt", "--tls-private-key-file=pki/api.key"]
        self.launch("controllers", *program, *(f"--{use}kubeconfig=kubeconfig" for use in ("", "authentication-", "authorization-")),
                    "--leader-elect=false", f"--secure-port={self.controllers.number}", "--service-account-private-key-file=pki/accounts.key")
        for port in self.cluster_ports[1:]:
            node = [self.martlet, "node", f"--data-dir={self.folder}/node", f"--cgroup-root=/{self.folder.parent.name}", "--root-dir=private"]
            self.callback(subprocess.run, [*node, "--cleanup"], check=True, capture_output=True, timeout=120)
            self.launch("node", *node, "--kubeconfig=kubeconfig", "--node-name=node", f"--port={port.number}", "--pod-cidr=10.244.0.0/24",
                        "--client-ca-file=clients.crt", "--tls-cert-file=pki/api.crt", "--tls-private-key-file=pki/api.key")
        for port in self.simple, self.jwt:
            self.wait_for(port, "/health")
            self.add_root(port, "root")
            self.send(port, "/v3/auth/enable", {})
        for port in self.controllers, *self.cluster_ports:
            self.wait_for(port, port.path, self.admin)

    def log_in(self, port, name):
        return self.send(port, "/v3/auth/authenticate", {"name": name, "password": "old"})["token"]

    def add_root(self, port, name, token=None):
        self.send(port, "/v3/auth/user/add", {"name": name, "password": "old"}, token)
        self.send(port, "/v3/auth/user/grant", {"user": name, "role": "root"}, token)
