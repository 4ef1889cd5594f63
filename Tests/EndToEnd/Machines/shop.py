"""The company's application.

    client ─▶ Ingress (80, 443) ────┬▶ front ×3 ─┬▶ back ×3
           ─▶ LoadBalancer (8080) ──┘            └▶ ledger ×1, whose data is in a claim

The front finds the others by their DNS names, at each request. Policies deny all but these arrows and DNS. A stranger
in another namespace tries the rest.
"""

import functools
import http.client
import socket
import ssl
import subprocess
from pathlib import Path

import images
from api import API, APIError, Object, is_ready, manifest
from cluster import Host
from harness import Failure, scratch, wait_until

NAMESPACE = "shop"
HOST_NAME = "shop.example"
HTTP, HTTPS, BALANCER = 80, 443, 8080
PATH = "/cgi-bin/app"
REPLICAS = 3
# A request that takes longer has failed.
REQUEST_SECONDS = 5
# What a request can fail with.
REQUEST_ERRORS = (OSError, http.client.HTTPException, Failure)


@functools.cache
def _certificate() -> tuple[Path, Path]:
    certificate, key = scratch() / "shop.crt", scratch() / "shop.key"
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
        + ["-subj", f"/CN={HOST_NAME}", "-addext", f"subjectAltName=DNS:{HOST_NAME}"]
        + ["-out", str(certificate), "-keyout", str(key)],
        check=True, capture_output=True,
    )
    return certificate, key


@functools.cache
def _client_tls() -> ssl.SSLContext:
    return ssl.create_default_context(cafile=_certificate()[0])


class Connection(http.client.HTTPConnection):
    """A customer's connection to one machine, as if the shop's name led there."""

    def __init__(self, address: str, port: int) -> None:
        super().__init__(HOST_NAME, port, timeout=REQUEST_SECONDS)
        self._address = address

    def connect(self) -> None:
        self.sock = socket.create_connection((self._address, self.port), REQUEST_SECONDS)
        if self.port == HTTPS:
            self.sock = _client_tls().wrap_socket(self.sock, server_hostname=HOST_NAME)

    def get(self, path: str = PATH) -> list[str]:
        """The lines of a good answer."""
        self.request("GET", path, headers={"Host": HOST_NAME})
        response = self.getresponse()
        text = response.read().decode(errors="replace")
        if response.status != 200:
            raise Failure(f"{response.status} {text.strip()[:200]}")
        return text.splitlines()

    def visit(self) -> int:
        """Asks the front, which asks the back. Returns the front's version."""
        match self.get():
            case [front, "back"] if front.startswith("front "):
                return int(front.split()[1])
            case lines:
                raise Failure(f"a wrong answer: {lines}")


def get(address: str, port: int, path: str = PATH) -> list[str]:
    connection = Connection(address, port)
    try:
        return connection.get(path)
    finally:
        connection.close()


def pod_spec(service: str, version: int = 1) -> Object:
    probe = {"httpGet": {"path": "/ready", "port": "http"}, "periodSeconds": 1, "timeoutSeconds": 5}
    container = {
        "name": service, "image": images.reference(service, version), "imagePullPolicy": "Never",
        "ports": [{"name": "http", "containerPort": images.PORT}], "readinessProbe": probe,
    }
    return {"containers": [container]}


def service(name: str, namespace: str, app: str, port: int, **spec: object) -> Object:
    ports = [{"name": "http", "port": port, "targetPort": "http"}]
    return manifest("Service", name, namespace, spec={"selector": {"app": app}, "ports": ports, **spec})


def tls_secret(namespace: str) -> Object:
    certificate, key = (file.read_text() for file in _certificate())
    return manifest("Secret", "tls", namespace, type="kubernetes.io/tls", stringData={"tls.crt": certificate, "tls.key": key})


def ledger(namespace: str) -> Object:
    spec = pod_spec("ledger")
    spec["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    return manifest("StatefulSet", "ledger", namespace, spec={
        "serviceName": "ledger", "selector": {"matchLabels": {"app": "ledger"}},
        "template": {"metadata": {"labels": {"app": "ledger"}}, "spec": spec},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    })


def ingress(name: str, namespace: str, host: str, backend: str, secret: str) -> Object:
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": backend, "port": {"name": "http"}}}}
    return manifest("Ingress", name, namespace, spec={
        "tls": [{"hosts": [host], "secretName": secret}], "rules": [{"host": host, "http": {"paths": [path]}}],
    })


def _deployment(name: str, version: int, surge: int = 1) -> Object:
    selector = {"matchLabels": {"app": name}}
    spec = pod_spec(name, version)
    # Until all nodes know that the pod is leaving, they send it requests.
    spec["containers"][0]["lifecycle"] = {"preStop": {"exec": {"command": ["sleep", "4"]}}}
    spec["topologySpreadConstraints"] = [{
        "maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": selector, "matchLabelKeys": ["pod-template-hash"], "nodeTaintsPolicy": "Honor",
    }]
    return manifest("Deployment", name, NAMESPACE, spec={
        "replicas": REPLICAS, "selector": selector,
        "strategy": {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": 0}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": spec},
    })


def _policies() -> list[Object]:
    def policy(name: str, selector: Object, **spec: object) -> Object:
        return manifest("NetworkPolicy", name, NAMESPACE, spec={"podSelector": selector, **spec})

    front = {"matchLabels": {"app": "front"}}
    behind = {"matchExpressions": [{"key": "app", "operator": "In", "values": ["back", "ledger"]}]}
    http_port = [{"port": "http"}]
    dns_ports = [{"port": 53, "protocol": protocol} for protocol in ("UDP", "TCP")]
    return [
        policy("default-deny", {}, policyTypes=["Ingress", "Egress"]),
        policy(
            "front", front, ingress=[{"ports": http_port}],
            egress=[{"ports": dns_ports}, {"to": [{"podSelector": behind}], "ports": http_port}],
        ),
        policy("behind-front", behind, ingress=[{"from": [{"podSelector": front}], "ports": http_port}]),
    ]


def make_namespace(api: API, name: str) -> None:
    api.apply(manifest("Namespace", name))
    wait_until(f"{name} has its account", lambda: api.get("ServiceAccount", "default", name), tolerate=(APIError,))


class Shop:
    """The application as it should be: which front runs, and what the ledger holds."""

    def __init__(self) -> None:
        self.version = 1
        self.entries: list[str] = []

    def deploy(self, api: API) -> None:
        make_namespace(api, NAMESPACE)
        make_namespace(api, "strangers")
        stranger = _deployment("back", 1)
        stranger["metadata"] = {"name": "stranger", "namespace": "strangers"}
        stranger["spec"]["replicas"] = 1
        # The front's label must not help it: the policies speak of their own namespace.
        stranger["spec"]["selector"] = {"matchLabels": {"app": "front"}}
        stranger["spec"]["template"] = {"metadata": {"labels": {"app": "front"}}, "spec": pod_spec("back")}
        api.apply(
            *_policies(),
            tls_secret(NAMESPACE),
            service("front", NAMESPACE, "front", 80),
            service("front-balancer", NAMESPACE, "front", BALANCER, type="LoadBalancer"),
            service("back", NAMESPACE, "back", 80),
            service("ledger", NAMESPACE, "ledger", images.PORT, clusterIP="None"),
            ingress("shop", NAMESPACE, HOST_NAME, "front", "tls"),
            manifest("PodDisruptionBudget", "front", NAMESPACE,
                     spec={"minAvailable": REPLICAS - 1, "selector": {"matchLabels": {"app": "front"}}}),
            _deployment("front", self.version), _deployment("back", 1), ledger(NAMESPACE), stranger,
        )

    def update(self, api: API, surge: int) -> None:
        self.version += 1
        api.apply(_deployment("front", self.version, surge))

    def wait_until_complete(self, api: API) -> None:
        """Waits until all pods that should be there are ready, and there are no others."""
        expected = [images.reference("front", self.version), images.reference("back")] * REPLICAS
        expected += [images.reference("ledger"), images.reference("back")]

        def is_complete() -> bool:
            pods = self.pods(api)
            if sorted(pod["spec"]["containers"][0]["image"] for pod in pods) == sorted(expected):
                if all(is_ready(pod) and "deletionTimestamp" not in pod["metadata"] for pod in pods):
                    return True
            raise Failure("; ".join(map(_describe, pods)))

        wait_until("the application's pods are ready", is_complete, tolerate=(Failure,))

    @staticmethod
    def pods(api: API) -> list[Object]:
        return [pod for pod in api.items("Pod") if pod["metadata"]["namespace"] in (NAMESPACE, "strangers")]

    def addresses(self, api: API) -> dict[str, str]:
        return {pod["metadata"]["name"]: pod["status"].get("podIP", "") for pod in self.pods(api)}

    def wait_until_served(self, host: Host) -> None:
        """What a load balancer's health check does before it takes a machine in."""

        def is_served() -> bool:
            return all(get(host.address, port) == [f"front {self.version}", "back"] for port in (HTTP, HTTPS, BALANCER))

        wait_until(f"{host} serves the shop", lambda: is_served() and is_served(), tolerate=REQUEST_ERRORS)

    @staticmethod
    def wait_for_addresses(api: API, hosts: list[Host]) -> None:
        def are_published() -> bool:
            for kind, name in (("Service", "front-balancer"), ("Ingress", "shop")):
                status = api.get(kind, name, NAMESPACE).get("status", {}).get("loadBalancer", {})
                if {entry.get("ip") for entry in status.get("ingress", [])} != {host.address for host in hosts}:
                    raise Failure(f"{kind} {name} has {status}")
            return True

        wait_until("the machines' addresses are published", are_published, tolerate=(Failure,))

    def record(self, host: Host, entry: str) -> None:
        """Adds a line to the ledger, and checks that all earlier ones are there."""
        self.entries.append(entry)
        path = f"{PATH}/ledger?{entry}"
        found = wait_until("the ledger answers", lambda: get(host.address, HTTPS, path), 30, REQUEST_ERRORS)[1:]
        if found != self.entries:
            raise Failure(f"the ledger holds {found} instead of {self.entries}")

    def check_policies(self, host: Host) -> None:
        """The stranger reaches the front, so its tools work, and no pod behind the front."""
        pods = self.pods(host.api)
        stranger = next(pod["metadata"]["name"] for pod in pods if pod["metadata"]["namespace"] == "strangers")
        closed = [pod["status"]["podIP"] for pod in pods if pod["metadata"]["labels"]["app"] != "front"]
        script = "".join(f"timeout 1 wget -q -O - http://{address}:{images.PORT}/ready & " for address in closed)
        script += f"wget -q -O - http://front.{NAMESPACE}{PATH} & wait"
        answer = host.kubectl("exec", "-n", "strangers", stranger, "--", "sh", "-c", script)
        if answer.output.splitlines() != [f"front {self.version}", "back"]:
            raise Failure(f"the stranger should reach the front alone, and got {answer.output!r} {answer.errors!r}")


def _describe(pod: Object) -> str:
    states = [status.get("state") for status in pod.get("status", {}).get("containerStatuses", [])]
    state = "leaving" if "deletionTimestamp" in pod["metadata"] else "ready" if is_ready(pod) else f"unready {states}"
    return f"{pod['metadata']['name']} on {pod['spec'].get('nodeName')}: {state}"
