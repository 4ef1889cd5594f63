#!/usr/bin/env -S python3 -B
"""Shows every shape of certificate to every part of Martlet that speaks TLS, and to kubectl, which stands for Go. Needs root.

    trust.py MARTLET KUBECTL
"""

import base64
import concurrent.futures
import contextlib
import http.client
import json
import os
import pathlib
import re
import socket
import ssl
import subprocess
import sys
import threading

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "Browser"))
from certificate_shapes import HOST, all_shapes
from page_cluster import PageCluster
from testkit.polling import wait_until
from testkit.processes import enter_own_network, free_port, kill_process, start_process
from testkit.store import member_flags

MARTLET, KUBECTL = (os.path.abspath(path) for path in sys.argv[1:3])
DEFAULT = "/api/v1/namespaces/default"


def lenient(context):
    """OpenSSL itself would refuse to present a certificate that is signed with SHA-1."""
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    return context


class Server:
    """Presents a shape, and notes whether a client went on to send a request."""

    def __init__(self, shape):
        self.shape, self.is_trusted = shape, None
        self.tls = lenient(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))
        self.tls.load_cert_chain(shape.chain, shape.key)
        self.tls.set_alpn_protocols(["http/1.1", "h2"])
        self.listener = socket.create_server((HOST, 0))
        self.port = self.listener.getsockname()[1]
        self.address = f"{HOST}:{self.port}"
        self.bundle = base64.b64encode(shape.bundle.read_bytes()).decode()
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            plain = self.listener.accept()[0]
            plain.settimeout(20)
            with contextlib.suppress(OSError), self.tls.wrap_socket(plain, server_side=True) as connection:
                if connection.recv(65536):
                    self.is_trusted = True
                    connection.sendall(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
            self.is_trusted = bool(self.is_trusted)


def run(*command):
    environment = os.environ | {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "NO_PROXY": "*", "no_proxy": "*"}
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=environment, timeout=120).stdout


def kubeconfig(cluster, server):
    path = cluster.folder / f"{server.port}.kubeconfig"
    path.write_text(json.dumps({
        "current-context": "a", "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": f"https://{server.address}", "certificate-authority-data": server.bundle}}],
        "users": [{"name": "a", "user": {"token": "a"}}]}))
    return f"--kubeconfig={path}"


def service(cluster, server):
    name = f"s{server.port}"
    cluster.call("POST", f"{DEFAULT}/services", {"metadata": {"name": name}, "spec": {"ports": [{"port": 443}]}})
    cluster.call("POST", "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", {
        "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}}, "addressType": "IPv4",
        "endpoints": [{"addresses": [HOST]}], "ports": [{"name": "", "port": server.port}]})
    return name


def tried(server, attempt):
    """Repeats an attempt until it has reached the server, since a new setting takes a moment. Returns its last result."""
    return wait_until(f"{server.shape.name} is tried", lambda: (result := attempt(), server.is_trusted is not None)[1] and [result])[0]


# Each caller makes its part connect to the server, and returns the part's error if a user sees one at once.


def kubectl(cluster, server):
    run(KUBECTL, kubeconfig(cluster, server), "get", "--raw=/")


def client_with_kubeconfig(cluster, server):
    return run(MARTLET, "status", kubeconfig(cluster, server))


def client_of_the_store(_, server):
    return run(MARTLET, "ctl", f"--endpoints=https://{server.address}", f"--cacert={server.shape.bundle}", "--dial-timeout=1s",
               "--command-timeout=1s", "get", "a")


def bucket(cluster, server):
    return run(MARTLET, "snapshot", "list", f"--data-dir={cluster.data}", "--etcd-s3", f"--etcd-s3-endpoint={server.address}",
               "--etcd-s3-bucket=a", f"--etcd-s3-endpoint-ca={server.shape.bundle}", "--etcd-s3-timeout=1s")


def webhook(cluster, server):
    labels = {"hook": server.shape.name}
    cluster.call("POST", "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations", {
        "metadata": {"name": server.shape.name}, "webhooks": [{
            "name": "hook.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "objectSelector": {"matchLabels": labels}, "clientConfig": {"url": f"https://{server.address}/", "caBundle": server.bundle},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"], "operations": ["CREATE"]}]}]})
    body = {"metadata": {"name": "a", "labels": labels}}

    def error():
        answer = cluster.send("POST", f"{DEFAULT}/configmaps?dryRun=All", body)
        return answer.status >= 400 and json.loads(answer.body)["message"]

    return wait_until("the webhook is called", error)


def api_service(cluster, server):
    name = service(cluster, server)
    cluster.call("POST", "/apis/apiregistration.k8s.io/v1/apiservices", {"metadata": {"name": f"v1.{name}.example"}, "spec": {
        "group": f"{name}.example", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1, "caBundle": server.bundle,
        "service": {"namespace": "default", "name": name}}})
    tried(server, lambda: cluster.send("GET", f"/apis/{name}.example/v1/things"))
    cluster.call("DELETE", f"/apis/apiregistration.k8s.io/v1/apiservices/v1.{name}.example")


def openid_provider(cluster, server):
    parts = [{"alg": "RS256"}, {"iss": f"https://{server.address}", "aud": "a", "sub": "a", "exp": 1 << 32}, "signature"]
    token = ".".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in parts)
    tried(server, lambda: cluster.send("GET", DEFAULT, headers={"Authorization": f"Bearer {token}"}))


def registry(cluster, server):
    cluster.call("POST", f"{DEFAULT}/pods", {"metadata": {"name": server.shape.name}, "spec": {
        "hostNetwork": True, "automountServiceAccountToken": False, "containers": [{"name": "a", "image": f"{server.address}/a"}]}})

    def error():
        status = cluster.call("GET", f"{DEFAULT}/pods/{server.shape.name}")["status"]
        return status["containerStatuses"][0]["state"]["waiting"]["message"]

    return wait_until("the pull fails", error, 120, (KeyError,))


def ingress_backend(cluster, server):
    name = service(cluster, server)
    backend = {"service": {"name": name, "port": {"number": 443}}}
    cluster.call("POST", "/apis/networking.k8s.io/v1/namespaces/default/ingresses", {
        "metadata": {"name": name, "annotations": {"nginx.ingress.kubernetes.io/backend-protocol": "HTTPS"}},
        "spec": {"rules": [{"host": name, "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}]}})

    def request():
        with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection("127.0.0.1", timeout=20)) as connection:
            connection.request("GET", "/", headers={"Host": name})
            connection.getresponse()

    tried(server, request)


CALLERS = [kubectl, client_with_kubeconfig, client_of_the_store, bucket, webhook, api_service, openid_provider, registry, ingress_backend]


def faults_of_caller(cluster, caller, server):
    error, shape = caller(cluster, server), server.shape
    wait_until(f"{caller.__name__} tries {shape.name}", lambda: server.is_trusted is not None)
    # Like ingress-nginx by default, the Ingress doesn't verify its back ends.
    if server.is_trusted != (shape.refusal is None or caller is ingress_backend):
        return [f"{caller.__name__} {'trusts' if server.is_trusted else 'refuses'} {shape.name}: {error}"]
    if error and shape.refusal and not re.search(shape.refusal, error):
        return [f"{caller.__name__} doesn't say why it refuses {shape.name}: {error}"]
    return []


def faults_of_store(folder, shape, own):
    """Presents a shape as a client's certificate at both ports of a store."""
    ports = {"": free_port(), "peer-": free_port()}
    client, peer = (f"https://127.0.0.1:{port}" for port in ports.values())
    flags = member_flags("a", folder / f"store-{shape.name}", client, peer, f"a={peer}")
    for prefix in ports:
        flags += [f"--{prefix}cert-file={own.chain}", f"--{prefix}key-file={own.key}", f"--{prefix}trusted-ca-file={shape.bundle}",
                  f"--{prefix}client-cert-auth"]
    tls = lenient(ssl._create_unverified_context())
    tls.load_cert_chain(shape.chain, shape.key)

    def is_served(port):
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", port, context=tls, timeout=20)) as connection:
            try:
                connection.request("GET", "/version")
                return [bool(connection.getresponse().status)]
            except (ssl.SSLError, ConnectionResetError, BrokenPipeError):
                return [False]

    store = start_process([MARTLET, "store", *flags, "--peer-skip-client-san-verification"], folder / f"store-{shape.name}.log")
    try:
        return [f"the store's {prefix}port errs about {shape.name}" for prefix, port in ports.items()
                if wait_until("the store listens", lambda port=port: is_served(port), 60, (OSError,)) != [shape.suits_clients]]
    finally:
        kill_process(store)


def main():
    enter_own_network()
    subprocess.run(["ip", "address", "add", f"{HOST}/32", "dev", "lo"], check=True)
    cluster = PageCluster(MARTLET, "--extra-config", "apiserver.authentication-config=openid.json")
    shapes = all_shapes(cluster.folder)
    servers = {caller: [Server(shape) for shape in shapes] for caller in CALLERS}
    (cluster.folder / "openid.json").write_text(json.dumps({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration", "jwt": [{
            "issuer": {"url": f"https://{each.address}", "audiences": ["a"], "certificateAuthority": each.shape.bundle.read_text()},
            "claimMappings": {"username": {"claim": "sub", "prefix": "a:"}}} for each in servers[openid_provider]]}))
    cluster.data.mkdir(mode=0o700)
    (cluster.data / "registries.yaml").write_text(json.dumps(
        {"configs": {each.address: {"tls": {"ca_file": str(each.shape.bundle)}} for each in servers[registry]}}))
    with cluster, concurrent.futures.ThreadPoolExecutor(8) as pool:
        runs = [pool.submit(faults_of_caller, cluster, caller, server) for caller in CALLERS for server in servers[caller]]
        runs += [pool.submit(faults_of_store, cluster.folder, shape, shapes[0]) for shape in shapes]
        faults = [fault for each in runs for fault in each.result()]
    print(f"{len(shapes)} shapes, {len(CALLERS)} callers and the store's two ports", *faults, sep="\n")
    sys.exit(bool(faults))


if __name__ == "__main__":
    main()
