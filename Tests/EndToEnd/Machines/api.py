"""A small client of the Kubernetes API, for an administrator outside the machines."""

import base64
import re
import ssl
import tempfile
from pathlib import Path
from typing import Any

from harness import scratch
from testkit.client import APIClient
from testkit.client import APIError as APIError

Object = dict[str, Any]

# Group and version, and the plural, of the kinds that the tests use.
KINDS = {
    "ConfigMap": ("api/v1", "configmaps"),
    "Event": ("api/v1", "events"),
    "Namespace": ("api/v1", "namespaces"),
    "Node": ("api/v1", "nodes"),
    "PersistentVolume": ("api/v1", "persistentvolumes"),
    "PersistentVolumeClaim": ("api/v1", "persistentvolumeclaims"),
    "Pod": ("api/v1", "pods"),
    "Secret": ("api/v1", "secrets"),
    "Service": ("api/v1", "services"),
    "ServiceAccount": ("api/v1", "serviceaccounts"),
    "DaemonSet": ("apis/apps/v1", "daemonsets"),
    "Deployment": ("apis/apps/v1", "deployments"),
    "StatefulSet": ("apis/apps/v1", "statefulsets"),
    "Lease": ("apis/coordination.k8s.io/v1", "leases"),
    "EndpointSlice": ("apis/discovery.k8s.io/v1", "endpointslices"),
    "StorageClass": ("apis/storage.k8s.io/v1", "storageclasses"),
    "Ingress": ("apis/networking.k8s.io/v1", "ingresses"),
    "IngressClass": ("apis/networking.k8s.io/v1", "ingressclasses"),
    "NetworkPolicy": ("apis/networking.k8s.io/v1", "networkpolicies"),
    "PodDisruptionBudget": ("apis/policy/v1", "poddisruptionbudgets"),
}


def manifest(kind: str, name: str, namespace: str | None = None, **fields: Any) -> Object:
    metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
    return {"apiVersion": KINDS[kind][0].split("/", 1)[1], "kind": kind, "metadata": metadata, **fields}


def is_ready(node_or_pod: Object) -> bool:
    conditions = node_or_pod.get("status", {}).get("conditions", [])
    return any(condition["type"] == "Ready" and condition["status"] == "True" for condition in conditions)


class API:
    """Asks one machine, and demands that its certificate names the address."""

    PORT = 6443

    def __init__(self, address: str, kubeconfig: Path) -> None:
        self.address = address
        fields = re.findall(r'([a-z-]+)-data"?: "?([A-Za-z0-9+/=]+)', kubeconfig.read_text())
        pem = {name: base64.b64decode(value) for name, value in fields}
        self._tls = ssl.create_default_context(cadata=pem["certificate-authority"].decode())
        with tempfile.NamedTemporaryFile(dir=scratch()) as file:
            file.write(pem["client-certificate"] + b"\n" + pem["client-key"])
            file.flush()
            self._tls.load_cert_chain(file.name)

    @property
    def client(self) -> APIClient:
        return APIClient(self.PORT, self._tls, address=self.address, seconds=30)

    def get(self, kind: str, name: str, namespace: str | None = None) -> Object:
        return self._request("GET", f"{self._path(kind, namespace)}/{name}")

    def items(self, kind: str, namespace: str | None = None) -> list[Object]:
        found = self._request("GET", self._path(kind, namespace))
        return [{"apiVersion": found["apiVersion"], "kind": kind} | item for item in found["items"]]

    def apply(self, *manifests: Object) -> None:
        for one in manifests:
            path = f"{self._path(one['kind'], one['metadata'].get('namespace'))}/{one['metadata']['name']}"
            self._request("PATCH", f"{path}?fieldManager=machines&force=true&fieldValidation=Strict", one)

    def delete(self, kind: str, name: str, namespace: str | None = None) -> None:
        self._request("DELETE", f"{self._path(kind, namespace)}/{name}")

    @staticmethod
    def _path(kind: str, namespace: str | None) -> str:
        version, plural = KINDS[kind]
        return f"/{version}/namespaces/{namespace}/{plural}" if namespace else f"/{version}/{plural}"

    def _request(self, method: str, path: str, body: Object | None = None) -> Object:
        headers = {"Content-Type": "application/apply-patch+yaml"} if body else {}
        return dict(self.client.request(method, path, body, headers).json())
