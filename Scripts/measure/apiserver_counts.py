"""Counts an API server's instructions for a pod's life and for a lease's renewal. `counts` calls it.

A count is that of the whole process: the request over TLS, the store's transaction, the watch cache and one watcher.
"""

import datetime
import pathlib
import re
import subprocess
import sys
import threading
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "prepare"))
import api_servers
from testkit.cluster import Server

PODS = "/api/v1/namespaces/default/pods"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
WARM_UP, COUNTED = 10, 50


def send(server: Server, method: str, path: str, body: dict, patch: str = "") -> None:
    content = f"application/{patch}-patch+json" if patch else api_servers.JSON
    response = server.send(method, path, body, {"Accept": api_servers.JSON, "Content-Type": content})
    if response.status not in (200, 201):
        sys.exit(f"counts: {method} {path}: {response.status} {response.body!r}")


def create(server: Server, name: str) -> None:
    send(server, "POST", PODS + "?fieldManager=controller",
         {"metadata": {"name": name, "labels": {"app": "web"}}, "spec": {"containers": [api_servers.CONTAINER]}})


def bind(server: Server, name: str) -> None:
    send(server, "POST", f"{PODS}/{name}/binding", {"metadata": {"name": name}, "target": {"kind": "Node", "name": "node"}})


def report(server: Server, name: str) -> None:
    send(server, "PATCH", f"{PODS}/{name}/status?fieldManager=kubelet", {"status": api_servers.RUNNING}, "strategic-merge")


def delete(server: Server, name: str) -> None:
    """Deletes a pod in two requests: gracefully as its controller does, then at once as its kubelet does."""
    send(server, "DELETE", f"{PODS}/{name}", {})
    send(server, "DELETE", f"{PODS}/{name}", {"gracePeriodSeconds": 0})


def renew(server: Server, _: str) -> None:
    now = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    send(server, "PATCH", LEASES + "/node?fieldManager=kubelet", {"spec": {"renewTime": now}}, "merge")


OPERATIONS: dict[str, Callable[[Server, str], None]] = {
    "pod-create": create, "pod-binding": bind, "pod-status": report, "pod-deletion": delete, "lease-renewal": renew}


def watch(server: Server, path: str) -> None:
    connection = server.connect()
    connection.request("GET", path + "?watch=true", headers={"Authorization": "Bearer admin"})
    threading.Thread(target=lambda: connection.sock.makefile("rb").read(), daemon=True).start()


def count(martlet: str, folder: str) -> dict[str, dict[str, float]]:
    """Leaves callgrind's profile of each operation in the folder."""
    found = {}
    with api_servers.Servers(martlet) as servers:
        server = servers.ours(
            "valgrind", "--tool=callgrind", "--instr-atstart=no", f"--callgrind-out-file={folder}/api", like_real=False)

        def tell(*command: str) -> None:
            subprocess.run(["vgdb", f"--pid={server.process.pid}", *command], check=True, capture_output=True, timeout=120)
        api_servers.create_default_account(server)
        send(server, "POST", LEASES + "?fieldManager=kubelet",
             {"metadata": {"name": "node"}, "spec": {"holderIdentity": "node", "leaseDurationSeconds": 40}})
        for path in (PODS, LEASES):
            watch(server, path)
        tell("instrumentation", "on")
        for dump, (name, operation) in enumerate(OPERATIONS.items(), 1):
            for number in range(WARM_UP + COUNTED):
                if number == WARM_UP:
                    tell("zero")
                operation(server, f"web-{number}")
            tell("dump")
            (total,) = re.findall(r"^totals: (\d+)", pathlib.Path(f"{folder}/api.{dump}").read_text(), re.MULTILINE)
            found[name] = {"instructions": int(total) / COUNTED}
    return found
