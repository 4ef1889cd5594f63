"""What a case is, and what it can do. A case only acts: the expected result is kubelet's timeline."""

import hashlib
import inspect
import itertools
import signal
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import datagrams
import images
from api import Object, manifest
from containers import PORT, REPORT, poll
from harness import Failure, Machine, Process, wait_until
from nodes import Node
from observer import final_facts
from timeline import Recorder, Timeline
from witness import SlowRegistry, Target, Witness

CASES: list["Case"] = []
_image_versions = itertools.count(1)


@dataclass(frozen=True)
class Case:
    name: str
    act: Callable[["Run"], None]
    # How long the case is observed after its first container's start.
    seconds: int
    # Cases with the same word share a node.
    node: str
    # Seconds of tolerance beyond the usual ones.
    slack: int
    fingerprint: str


def case(seconds: int, node: str = "shared", slack: int = 0) -> Callable:
    def register(act: Callable[["Run"], None]) -> None:
        source = inspect.getsource(act) + Path(__file__).with_name("containers.py").read_text()
        CASES.append(Case(act.__name__.replace("_", "-"), act, seconds, node, slack, hashlib.sha256(source.encode()).hexdigest()))

    return register


class Run:
    """One case on one node."""

    def __init__(self, case: Case, node: Node, witness: Witness) -> None:
        self.case, self.node, self.api, self.namespace = case, node, node.lab.api, case.name
        self.facts: dict[str, Any] = {}
        self._witness = witness
        self._witness_url = f"http://{witness.server_address[0]}:{witness.server_port}/{case.name}"
        self._recorder = witness.recorders[case.name] = Recorder()
        self._processes: list[Process] = []

    def record(self) -> Timeline:
        try:
            self.api.apply(manifest("Namespace", self.namespace))
            wait_until("the service account exists", lambda: self.api.find("ServiceAccount", "default", self.namespace))
            self.case.act(self)
            self.at(self.case.seconds)
            tracks = self._recorder.tracks(self._origin())
            return Timeline(self.case.fingerprint, self.case.seconds, tracks, final_facts(self.api, self.namespace) | self.facts)
        except Failure as failure:
            return Timeline(self.case.fingerprint, 0, {}, {}, str(failure))
        finally:
            for process in self._processes:
                process.send(signal.SIGKILL)
            self.api.text(f"/api/v1/namespaces/{self.namespace}/pods?gracePeriodSeconds=1", "DELETE")

    def _origin(self) -> float:
        return wait_until("a container starts", lambda: self._recorder.first_start, 60)

    def at(self, seconds: float) -> None:
        """Waits until the case's clock shows `seconds`."""
        time.sleep(max(0, self._origin() + seconds - time.monotonic()))

    def pod(self, *containers: Object, name: str = "pod", init: tuple[Object, ...] = (), grace: int = 30, **spec: Any) -> None:
        """Creates a pod whose containers share an emptyDir at /scratch."""

        def complete(container: Object) -> Object:
            variables = {"WITNESS": self._witness_url, "POD": name, "TRACK": f"{name}.{container['name']}"}
            env = [{"name": key, "value": value} for key, value in variables.items()] + container.get("env", [])
            return container | {"env": env, "volumeMounts": [{"name": "scratch", "mountPath": "/scratch"}]}

        pod = manifest("Pod", name, self.namespace, spec={
            "nodeName": self.node.name, "terminationGracePeriodSeconds": grace, "dnsPolicy": "Default", "automountServiceAccountToken": False,
            "initContainers": [*map(complete, init)], "containers": [*map(complete, containers)],
            "volumes": [{"name": "scratch", "emptyDir": {}}], **spec})
        pod["metadata"]["labels"] = {"app": "case", "pod": name}
        self.api.apply(pod)

    def patch(self, change: Object, name: str = "pod") -> None:
        self.api.patch("Pod", name, change, self.namespace)

    def delete(self, name: str = "pod", grace: int | None = None) -> None:
        query = "" if grace is None else f"?gracePeriodSeconds={grace}"
        self.api.delete("Pod", name + query, self.namespace)

    def service(self, name: str = "service", **spec: Any) -> Object:
        """Creates or changes a Service for the case's pods, and returns its spec."""
        defaults = {"selector": {"app": "case"}, "ports": [{"port": 80, "targetPort": PORT}]}
        self.api.apply(manifest("Service", name, self.namespace, spec=defaults | spec))
        return self.api.get("Service", name, self.namespace)["spec"]

    def endpoints(self, address: str, *conditions: Object, service: str = "service", port: int = PORT, protocol: str = "TCP") -> None:
        """Writes the case's own EndpointSlice, which lists `address` once for each of `conditions`."""
        written = manifest("EndpointSlice", "written", self.namespace, addressType="IPv4", ports=[{"port": port, "protocol": protocol}],
                           endpoints=[{"addresses": [address], "conditions": one} for one in conditions])
        written["metadata"]["labels"] = {"kubernetes.io/service-name": service}
        self.api.apply(written)

    def poll(self, address: str, track: str = "answer", machine: Machine | None = None) -> None:
        """Records from now on who answers HTTP requests that the node, or else `machine`, sends to `address`."""
        variables = {"WITNESS": self._witness_url, "TRACK": track}
        command = ["busybox", "sh", "-c", REPORT + poll(f"http://{address}")]
        self._processes.append((machine or self.node.machine).start(command, "clients", variables))

    def start_udp_server(self, port: int, name: str) -> None:
        """Starts a server on the control plane's machine."""
        self._processes.append(self.node.lab.control.machine.start([sys.executable, datagrams.__file__, "serve", port, name], "clients"))

    def poll_udp(self, address: str, port: int, track: str = "answer") -> None:
        command = [sys.executable, datagrams.__file__, "poll", address, port, f"{self._witness_url}/{track}"]
        self._processes.append(self.node.machine.start(command, "clients"))

    def target(self, name: str, request: Object | None = None, **behaviour: Any) -> Target:
        """A path of the witness for a probe or a hook. `request` has further fields of `httpGet`."""
        host, port = self._witness.server_address
        handler = {"httpGet": {"host": host, "port": port, "path": f"/{self.case.name}/{name}", **(request or {})}}
        self._witness.targets[self.case.name, name] = Target(handler, **behaviour)
        return self._witness.targets[self.case.name, name]

    def wait_for_request(self, target: Target) -> dict[str, str]:
        """Waits until a request has been answered, and returns its headers."""
        return wait_until(f"{target.handler} is requested", lambda: target.last_headers, 30, interval=0.02)

    def new_image(self) -> str:
        """The name of an image that only the registry has."""
        return images.reference("back", next(_image_versions))

    def delay_pulls(self, image: str, seconds: float) -> None:
        SlowRegistry.silent_until[image.rpartition(":")[2]] = time.monotonic() + seconds
