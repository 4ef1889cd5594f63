"""What the cases have in common."""

import json
import unittest
from typing import Callable, ClassVar, TypeVar

import images
import shop
from api import API, APIError, is_ready, manifest
from cluster import SHORT_TIMEOUTS, Build, MachineCluster
from harness import Machine, Site, wait_until
from harness.init import HIDDEN

Method = TypeVar("Method", bound=Callable[..., None])
NAMESPACE = "cases"


def quick(method: Method) -> Method:
    """Marks a case for --short, which CI runs."""
    setattr(method, "is_quick", True)
    return method


class Case(unittest.TestCase):
    maxDiff = None
    build: ClassVar[Build]
    site: ClassVar[Site]
    cluster: ClassVar[MachineCluster]
    # Of the site's network.
    families: ClassVar[tuple[int, ...]] = (4,)

    @classmethod
    def setUpClass(cls) -> None:
        cls.site = cls.enterClassContext(Site(cls.families))
        cls.cluster = MachineCluster(cls.site, cls.build, SHORT_TIMEOUTS)

    def assert_no_traces(self, machine: Machine, before: dict[str, set[str]]) -> None:
        def added() -> dict[str, set[str]]:
            return {kind: now - before[kind] for kind, now in traces(machine).items() if now - before[kind]}

        try:
            # The kernel removes the links of a namespace some time after its last process.
            wait_until("nothing is left", lambda: not added(), 10)
        except AssertionError:
            self.fail(f"left on {machine}: {added()}")


def traces(machine: Machine) -> dict[str, set[str]]:
    """What a program can leave on a machine, but for files."""
    commands = {
        "links": "ls /sys/class/net",
        "addresses": "ip -4 -oneline address | cut -d: -f2 | cut -d/ -f1",
        "routes": "ip -4 route",
        "nft tables": "nft list tables",
        "mounts": "cut -d' ' -f2 /proc/self/mounts",
        "ports": "ss --no-header --listening --tcp --udp --numeric",
    }
    outputs = machine.run(["sh", "-ec", "; echo @; ".join(commands.values())]).output.split("@\n")
    found = {kind: set(output.splitlines()) for kind, output in zip(commands, outputs, strict=True)}
    return found | {"processes": {" ".join(words)[:120] for words in machine.processes().values()}}


def files(machine: Machine) -> set[str]:
    """The files that were written on the machine, outside its disk's top folder; and its cgroups."""
    changes = machine.disk / "changes"
    # The overlay marks a hidden folder by a device file. A real folder in its place is a trace.
    hidden = {changes / name for name in HIDDEN if (changes / name).is_char_device()}
    written = {str(path) for path in changes.rglob("*") if path not in hidden}
    return written | set(machine.run(["sh", "-c", "find /run; find /sys/fs/cgroup -type d"]).output.splitlines())


def run_back(api: API, name: str, node: str, node_port: int) -> None:
    """Runs one pod of the back service on `node`, behind a Service of the same name."""
    shop.make_namespace(api, NAMESPACE)
    pod = manifest("Pod", name, NAMESPACE, spec=shop.pod_spec("back") | {"nodeName": node})
    pod["metadata"]["labels"] = {"app": name}
    service = shop.service(name, NAMESPACE, name, images.PORT, type="NodePort")
    service["spec"]["ports"][0]["nodePort"] = node_port
    api.apply(pod, service)
    wait_for_pod(api, name)


def wait_for_pod(api: API, name: str) -> None:
    def is_running() -> bool:
        pod = api.get("Pod", name, NAMESPACE)
        if not is_ready(pod):
            raise APIError(json.dumps(pod.get("status")))
        return True

    wait_until(f"pod {name} is ready", is_running, tolerate=(APIError,))


def ask(address: str, port: int, query: str = "") -> list[str]:
    """The first good answer to a client outside."""
    path = f"{shop.PATH}?{query}"
    return wait_until(f"{address}:{port} answers", lambda: shop.get(address, port, path), 60, shop.REQUEST_ERRORS)
