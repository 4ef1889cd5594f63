"""The command lines and credentials of a real Kubernetes control plane.

`Scripts/prepare/fetch-peers` fetches 1.34.
"""

import json
import pathlib
import secrets
import subprocess

PEERS = pathlib.Path(__file__).resolve().parent.parent.parent / ".cache" / "peers"
# "1.20" is the name that earlier releases had for the folder of `build-kubernetes`.
PROGRAMS = {"1.20": PEERS / "kubernetes", "1.34": PEERS / "kubernetes-1.34" / "bin"}


class Kubernetes:
    """One API server, scheduler and controller manager on loopback, with the flags that they can't do without.

    directory: for `kubeconfig` and everything else they keep. port: the API server's; the two next ones are used too.
    """

    def __init__(self, directory, port, version="1.34"):
        self.version, self.programs = version, PROGRAMS[version]
        self.directory, self.port = directory, port
        self.pki = directory / "pki"

    def prepare(self):
        """Makes certificates, an administrator's token and `kubeconfig`."""
        self.pki.mkdir(parents=True)
        token = secrets.token_hex(16)
        (self.pki / "admin.token").write_text(token)
        (self.pki / "tokens.csv").write_text(f'{token},admin,admin,"system:masters"\n')
        (self.pki / "names").write_text("subjectAltName=IP:127.0.0.1\n")
        (self.directory / "kubeconfig").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "it",
            "clusters": [{"name": "it", "cluster": {
                "server": f"https://127.0.0.1:{self.port}", "certificate-authority": str(self.pki / "ca.crt")}}],
            "users": [{"name": "it", "user": {"token": token}}],
            "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}]}))
        for arguments in [
            "req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.crt -days 30 -subj /CN=ca",
            "req -newkey rsa:2048 -nodes -keyout api.key -out api.csr -subj /CN=api",
            "x509 -req -in api.csr -CA ca.crt -CAkey ca.key -CAcreateserial -out api.crt -days 30 -extfile names",
            "genrsa -out accounts.key 2048",
        ]:
            subprocess.run(["openssl", *arguments.split()], cwd=self.pki, check=True, capture_output=True)

    def api_server(self, endpoints, *flags):
        """endpoints: the store's, with commas between."""
        return [
            str(self.programs / "kube-apiserver"), "--etcd-servers", endpoints, "--secure-port", str(self.port),
            # It must advertise something that isn't loopback, but nobody is told.
            "--bind-address", "127.0.0.1", "--advertise-address", "192.0.2.1", "--endpoint-reconciler-type", "none",
            "--tls-cert-file", str(self.pki / "api.crt"), "--tls-private-key-file", str(self.pki / "api.key"),
            "--client-ca-file", str(self.pki / "ca.crt"), "--token-auth-file", str(self.pki / "tokens.csv"),
            "--authorization-mode", "Node,RBAC", "--service-cluster-ip-range", "10.96.0.0/16",
            "--service-account-issuer", "https://kubernetes.default.svc",
            "--service-account-signing-key-file", str(self.pki / "accounts.key"),
            "--service-account-key-file", str(self.pki / "accounts.key"), *flags]

    def scheduler(self):
        return [str(self.programs / "kube-scheduler"), *self._client("scheduler", 1)]

    def controller_manager(self):
        return [str(self.programs / "kube-controller-manager"), *self._client("controllers", 2),
                "--service-account-private-key-file", str(self.pki / "accounts.key"),
                "--root-ca-file", str(self.pki / "ca.crt")]

    def _client(self, name, offset):
        # Their own limits, 20 and 50 requests a second, would be all that is seen.
        return ["--kubeconfig", str(self.directory / "kubeconfig"), "--bind-address", "127.0.0.1",
                "--secure-port", str(self.port + offset), "--cert-dir", str(self.directory / name),
                "--kube-api-qps", "10000", "--kube-api-burst", "10000"]
