"""The steps of bench-applications. Each does work in proportion to the number of nodes, and keeps what earlier steps made."""

import functools
import http.client
import json
import pathlib
import ssl
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "Tests/EndToEnd"))
from testkit.polling import wait_until

HOST, ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"
GROUPS = {"deployments": "apps", "statefulsets": "apps", "daemonsets": "apps", "jobs": "batch", "poddisruptionbudgets": "policy",
          "storageclasses": "storage.k8s.io", "priorityclasses": "scheduling.k8s.io",
          **dict.fromkeys(["deviceclasses", "resourceslices", "resourceclaimtemplates"], "resource.k8s.io")}
Object = dict[str, Any]
wait = functools.partial(wait_until, seconds=600, error=SystemExit)


def labels(name: str) -> Object:
    return {"app.kubernetes.io/instance": "shop", "app.kubernetes.io/name": name}


def template(name: str, cpu: str = "10m", **spec: Any) -> Object:
    container = {"name": "main", "image": "app:1", "resources": {"requests": {"cpu": cpu}}}
    return {"metadata": {"labels": labels(name)}, "spec": {"containers": [container], "terminationGracePeriodSeconds": 0, **spec}}


class ApplicationMix:
    def __init__(self, nodes: int, port: int, pki: pathlib.Path, settle: Callable[[], object]) -> None:
        """`settle` returns once the control plane is idle."""
        self.nodes, self.settle = nodes, settle
        self.connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=ssl.create_default_context(cafile=pki / "ca.crt"))
        self.token = (pki / "admin.token").read_text().strip()
        self.namespace = "default"
        # The time until each small probe pod is bound, while other pods wait and preempt.
        self.binding_seconds: list[float] = []

    def request(self, method: str, plural: str, rest: str = "", body: Object | None = None, namespace: str | None = None) -> Object:
        namespace = self.namespace if namespace is None else namespace
        path = f"/apis/{GROUPS[plural]}/v1" if plural in GROUPS else "/api/v1"
        path += (f"/namespaces/{namespace}" if namespace else "") + f"/{plural}{rest}"
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        self.connection.request(method, path, json.dumps(body) if body else None, {"Authorization": f"Bearer {self.token}", "Content-Type": kind})
        response = self.connection.getresponse()
        answer: Object = json.load(response)
        if response.status >= 300:
            raise SystemExit(f"{method} {path}: {answer.get('message')}")
        return answer

    def create(self, plural: str, name: str, namespace: str | None = None, **fields: Any) -> None:
        self.request("POST", plural, body=fields | {"metadata": fields.get("metadata", {}) | {"name": name}}, namespace=namespace)

    def enter(self, namespace: str) -> None:
        self.create("namespaces", namespace, "")
        self.namespace = namespace
        wait("the service account", lambda: self.request("GET", "serviceaccounts")["items"], interval=0.02)

    def workload(self, plural: str, pod: Object, **spec: Any) -> None:
        own = pod["metadata"]["labels"]
        self.create(plural, own["app.kubernetes.io/name"], spec={"selector": {"matchLabels": own}, "template": pod, **spec})

    def expose(self, name: str) -> None:
        self.create("services", name, spec={"selector": labels(name), "ports": [{"port": 80}]})
        self.create("poddisruptionbudgets", name, spec={"selector": {"matchLabels": labels(name)}, "maxUnavailable": 1})

    def pods(self, count: int, selector: str = "spec.nodeName!=") -> list[str]:
        """Waits until `count` pods match, and returns their names. Lists cost CPU time, so each waits for an idle control plane."""
        names: list[str] = []

        def are_there() -> bool:
            self.settle()
            self.connection.close()
            names[:] = [pod["metadata"]["name"] for pod in self.request("GET", "pods", f"?fieldSelector={selector}")["items"]]
            return len(names) == count

        wait(f"{count} pods in {self.namespace}", are_there, interval=0)
        return names

    def report(self, pods: list[str], phase: str = "Running") -> None:
        for number, name in enumerate(pods):
            address = f"10.42.{number // 200}.{number % 200 + 1}"
            ready = {"type": "Ready", "status": str(phase == "Running")}
            status = {"phase": phase, "podIP": address, "podIPs": [{"ip": address}], "conditions": [ready]}
            self.request("PATCH", "pods", f"/{name}/status", {"status": status})

    def steps(self) -> Iterator[str]:
        """Yields each step's name after its requests."""
        room = {"cpu": "4", "memory": "16Gi", "pods": "110"}
        for number in range(self.nodes):
            self.create("nodes", f"n{number}", "", metadata={"labels": {HOST: f"n{number}", ZONE: f"z{number % 3}"}},
                        status={"capacity": room, "allocatable": room, "conditions": [{"type": "Ready", "status": "True"}]})
        yield "N nodes"
        for part in self.applications, self.large_workloads, self.volumes, self.devices, self.full_cluster:
            yield from part()

    def applications(self) -> Iterator[str]:
        self.enter("applications")
        for name in (f"app-{number}" for number in range(self.nodes)):
            own = {"labelSelector": {"matchLabels": labels(name)}}
            apart = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "podAffinityTerm": {"topologyKey": HOST, **own}}]}
            spread = {"topologyKey": ZONE, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule", **own}
            self.expose(name)
            self.workload("deployments", template(name, affinity={"podAntiAffinity": apart}, topologySpreadConstraints=[spread]), replicas=3)
        pods = self.pods(3 * self.nodes)
        yield "N applications of 3 pods"
        self.report(pods)
        yield "their pods become ready"
        for number in range(self.nodes):
            self.create("namespaces", f"team-{number}", "")
        yield "N namespaces"

    def large_workloads(self) -> Iterator[str]:
        self.enter("large")
        self.expose("large")
        self.workload("deployments", template("large"), replicas=5 * self.nodes)
        self.report(self.pods(5 * self.nodes))
        yield "one Service of 5N ready pods"
        self.enter("daemons")
        self.workload("daemonsets", template("daemon"))
        self.report(self.pods(self.nodes))
        yield "a DaemonSet"
        self.enter("stateful")
        self.workload("statefulsets", template("member"), replicas=self.nodes, podManagementPolicy="Parallel")
        self.report(self.pods(self.nodes))
        yield "a StatefulSet of N pods"
        self.enter("batch")
        self.create("jobs", "task", spec={"completions": self.nodes, "parallelism": self.nodes, "completionMode": "Indexed",
                                          "template": template("task", restartPolicy="Never")})
        self.report(self.pods(self.nodes), "Succeeded")
        wait("the Job's end", lambda: self.request("GET", "jobs", "/task")["status"].get("completionTime"), interval=0.5)
        yield "an indexed Job of N pods"

    def volumes(self) -> Iterator[str]:
        self.enter("volumes")
        self.create("storageclasses", "disks", "", provisioner="kubernetes.io/no-provisioner", volumeBindingMode="WaitForFirstConsumer")
        kind, size = {"storageClassName": "disks", "accessModes": ["ReadWriteOnce"]}, {"storage": "1Gi"}
        for number in range(self.nodes):
            terms = [{"matchExpressions": [{"key": HOST, "operator": "In", "values": [f"n{number}"]}]}]
            self.create("persistentvolumes", f"disk-{number}", "",
                        spec={**kind, "capacity": size, "local": {"path": "/disk"}, "nodeAffinity": {"required": {"nodeSelectorTerms": terms}}})
        self.workload("statefulsets", template("database"), replicas=self.nodes // 5, podManagementPolicy="Parallel",
                      volumeClaimTemplates=[{"metadata": {"name": "data"}, "spec": {**kind, "resources": {"requests": size}}}])
        self.pods(self.nodes // 5)
        yield "N/5 pods choose among N volumes"

    def devices(self) -> Iterator[str]:
        self.enter("devices")
        driver = "gpu.example.com"
        self.create("deviceclasses", "gpu", "", spec={"selectors": [{"cel": {"expression": f"device.driver == '{driver}'"}}]})
        for node in (f"n{number}" for number in range(self.nodes)):
            self.create("resourceslices", node, "", spec={
                "driver": driver, "nodeName": node, "pool": {"name": node, "generation": 1, "resourceSliceCount": 1},
                "devices": [{"name": f"gpu-{number}"} for number in range(4)]})
        self.create("resourceclaimtemplates", "gpu", spec={"spec": {"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "gpu"}}]}}})
        self.workload("deployments", template("model", resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": "gpu"}]), replicas=self.nodes)
        self.pods(self.nodes)
        yield "N pods choose among 4N devices"

    def full_cluster(self) -> Iterator[str]:
        self.create("priorityclasses", "urgent", "", value=1000)
        self.enter("quota")
        self.create("resourcequotas", "quota", spec={"hard": {"pods": "100k", "requests.cpu": "100k"}})
        wait("the quota's first count", lambda: self.request("GET", "resourcequotas", "/quota").get("status", {}).get("used"), interval=0.1)
        self.workload("deployments", template("small"), replicas=self.nodes)
        small = self.pods(self.nodes)
        yield "N pods under a quota"
        self.enter("heavy")
        self.workload("deployments", template("heavy", "3"), replicas=2 * self.nodes)
        self.pods(self.nodes, "spec.nodeName=")
        yield "N pods fill the nodes, N more wait"
        self.namespace = "quota"
        for name in small[:self.nodes // 10]:
            self.request("DELETE", "pods", f"/{name}")
            time.sleep(0.2)
        self.pods(self.nodes)
        yield "meanwhile N/10 small pods go"
        self.enter("urgent")
        self.workload("deployments", template("urgent", "3", priorityClassName="urgent"), replicas=self.nodes // 5)
        for number in range(self.nodes // 100 + 1):
            self.time_binding(f"probe-{number}")
        self.pods(self.nodes // 5)
        yield "N/5 pods preempt"

    def time_binding(self, name: str) -> None:
        time.sleep(0.05)
        began = time.monotonic()
        self.create("pods", name, "default", **template("probe"))
        wait("a binding", lambda: self.request("GET", "pods", f"/{name}", namespace="default")["spec"].get("nodeName"), interval=0.01)
        self.binding_seconds.append(time.monotonic() - began)
