"""The administrator's client, with the kinds and verbs that node cases need."""

import http.client
import json
from collections.abc import Iterator

from api import API, KINDS, APIError, Object

KINDS |= {
    "Endpoints": ("api/v1", "endpoints"),
    "PersistentVolume": ("api/v1", "persistentvolumes"),
    "DaemonSet": ("apis/apps/v1", "daemonsets"),
    "ClusterTrustBundle": ("apis/certificates.k8s.io/v1", "clustertrustbundles"),
    "PodCertificateRequest": ("apis/certificates.k8s.io/v1", "podcertificaterequests"),
    "RuntimeClass": ("apis/node.k8s.io/v1", "runtimeclasses"),
    "PriorityClass": ("apis/scheduling.k8s.io/v1", "priorityclasses"),
    "DeviceClass": ("apis/resource.k8s.io/v1", "deviceclasses"),
    "ResourceClaim": ("apis/resource.k8s.io/v1", "resourceclaims"),
    "ResourceClaimTemplate": ("apis/resource.k8s.io/v1", "resourceclaimtemplates"),
    "ResourceSlice": ("apis/resource.k8s.io/v1", "resourceslices"),
    "DeviceTaintRule": ("apis/resource.k8s.io/v1", "devicetaintrules"),
    "CSIDriver": ("apis/storage.k8s.io/v1", "csidrivers"),
    "CSINode": ("apis/storage.k8s.io/v1", "csinodes"),
    "StorageClass": ("apis/storage.k8s.io/v1", "storageclasses"),
    "VolumeAttachment": ("apis/storage.k8s.io/v1", "volumeattachments"),
}


class NotFound(APIError):
    pass


class Client(API):
    def text(self, path: str, method: str = "GET", body: Object | None = None) -> str:
        """Sends a request, and returns the response's body. A PATCH is a merge patch."""
        connection = http.client.HTTPSConnection(self.address, self.PORT, timeout=60, context=self._tls)
        headers = {"Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}
        try:
            connection.request(method, path, json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            raise APIError(f"{method} {path}: {error!r}") from None
        finally:
            connection.close()
        if response.status >= 300:
            raise (NotFound if response.status == 404 else APIError)(f"{method} {path}: {response.status} {text[:500]}")
        return text

    def watch(self, kind: str) -> Iterator[Object]:
        """Yields the watch events of all namespaces, until the server ends the watch."""
        connection = http.client.HTTPSConnection(self.address, self.PORT, timeout=3600, context=self._tls)
        connection.request("GET", f"{self._path(kind, None)}?watch=true")
        yield from map(json.loads, connection.getresponse())

    def patch(self, kind: str, name: str, change: Object, namespace: str | None = None) -> Object:
        """`name` may end in /status."""
        return json.loads(self.text(f"{self._path(kind, namespace)}/{name}", "PATCH", change))

    def find(self, kind: str, name: str, namespace: str | None = None) -> Object | None:
        try:
            return json.loads(self.text(f"{self._path(kind, namespace)}/{name}"))
        except NotFound:
            return None

    def remove(self, kind: str, name: str, namespace: str | None = None) -> None:
        """Deletes the object if it exists."""
        try:
            self.text(f"{self._path(kind, namespace)}/{name}", "DELETE")
        except NotFound:
            pass
