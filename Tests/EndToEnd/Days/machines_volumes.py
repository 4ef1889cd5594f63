"""Applications that write numbered lines into their volumes, and the checks of those lines.

Each namespace has one claim and one pod. The pod appends "NAMESPACE RUN NUMBER" to a ledger every second, and serves
that file. A line counts as written once the operator has read it through the cluster.
"""

import dataclasses

import images
from api import Object, manifest
from frame import Violation
from machines_clients import Client
from machines_host import DayHost

CLAIM = "data"
POD = "writer-0"
LEDGER = "ledger"
WRITER = f"""trap 'exit 0' TERM
read -r run </proc/sys/kernel/random/uuid
httpd -p {images.PORT} -h /data
while :; do
  echo "$NAMESPACE ${{run%%-*}} $((number += 1))" >>/data/{LEDGER}
  sleep 1 & wait $!
done
"""


@dataclasses.dataclass(eq=False)
class Volume:
    name: str
    host: DayHost
    # The host's node name, and the number of its wipes, when the volume was made.
    node: str
    wipes: int
    lines: set[str] = dataclasses.field(default_factory=set)

    @property
    def is_wiped(self) -> bool:
        return self.host.wipes != self.wipes

    @property
    def is_usable(self) -> bool:
        """Volumes are bound to nodes by name, so a renamed machine's files stay on its disk, out of the pods' reach."""
        return not self.is_wiped and self.host.name == self.node

    def lines_on_disk(self) -> set[str]:
        """Returns the lines of the file that has most of this volume's, wherever the machine keeps it."""
        ledgers = []
        for file in self.host.files_named(LEDGER):
            try:
                ledgers.append(set(file.read_text().splitlines()))
            except FileNotFoundError:
                # The node has just moved it into or out of its trash.
                return self.lines_on_disk()
        return max(ledgers, key=lambda lines: len(lines & self.lines), default=set())


@dataclasses.dataclass
class App:
    namespace: str
    is_retained: bool
    # The volume that the pod must have, or had before the deletion. With None, it must get an empty one.
    volume: Volume | None = None
    storage_class: str = "local"
    is_deleted: bool = False
    # Whether the operator has also deleted the retained PersistentVolume, which leaves its files.
    is_volume_deleted: bool = False
    # Other namespaces' lines in a volume that the operator gave to this one.
    given: frozenset[str] = frozenset()
    # The disks, as hosts with their numbers of wipes, whose archives have seen the deletion.
    witnesses: tuple[tuple[DayHost, int], ...] = ()

    @property
    def has_given_volume_away(self) -> bool:
        return any(not line.startswith(f"{self.namespace} ") for line in self.volume.lines - self.given)

    def claim(self) -> Object:
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
        spec |= {"storageClassName": self.storage_class}
        spec |= {"volumeName": self.volume.name} if self.volume else {}
        return manifest("PersistentVolumeClaim", CLAIM, self.namespace, spec=spec)

    def workload(self, preferred_node: str) -> Object:
        name = {"key": "kubernetes.io/hostname", "operator": "In", "values": [preferred_node]}
        preference = {"weight": 100, "preference": {"matchExpressions": [name]}}
        container = {
            "name": "writer", "image": images.reference("back"), "imagePullPolicy": "Never",
            "command": ["sh", "-c", WRITER.replace("$(", "$$(")],
            "env": [{"name": "NAMESPACE", "value": self.namespace}],
            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        }
        pod = {
            "containers": [container], "terminationGracePeriodSeconds": 1, "automountServiceAccountToken": False,
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": CLAIM}}],
            "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [preference]}},
        }
        return manifest("StatefulSet", "writer", self.namespace, spec={
            "serviceName": "writer", "selector": {"matchLabels": {"app": "writer"}},
            "template": {"metadata": {"labels": {"app": "writer"}}, "spec": pod},
        })

    def read(self, client: Client) -> set[str]:
        """Returns the ledger as the pod sees it, which must have no other namespace's lines."""
        text = client.send("GET", f"/api/v1/namespaces/{self.namespace}/pods/{POD}:{images.PORT}/proxy/{LEDGER}")
        lines = set(text.split("\n")[:-1])
        if foreign := sorted(line for line in lines - self.given if not line.startswith(f"{self.namespace} ")):
            raise Violation("no foreign files", f"{self.namespace} reads {len(foreign)} lines such as '{foreign[0]}'")
        return lines


def retaining_class(name: str) -> Object:
    fields = {"provisioner": "martlet.io/local", "reclaimPolicy": "Retain", "volumeBindingMode": "WaitForFirstConsumer"}
    return manifest("StorageClass", name, **fields)


def check_lines(volume: Volume, found: set[str], place: str) -> None:
    if lost := sorted(volume.lines - found):
        detail = f"{place} lacks {len(lost)} of the {len(volume.lines)} lines of {volume.name}, such as '{lost[0]}'"
        raise Violation("no file is lost", detail)
