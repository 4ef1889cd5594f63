"""The cluster's version of Kubernetes, over restarts, a raise and a restore."""

import json
import signal

from cluster import Host
from harness import wait_until

from .case import NAMESPACE, Case, run_back


def served(host: Host) -> str:
    return json.loads(host.kubectl("get", "--raw", "/version").output)["gitVersion"]


def command(host: Host, *words: str) -> str:
    outcome = host.martlet(*words, "--data-dir", host.data, check=False)
    return outcome.output + outcome.errors


class Versions(Case):
    def test_one_command_raises_the_version_of_all_machines(self) -> None:
        a, b, c, worker, fresh = (self.cluster.install(name) for name in ("a", "b", "c", "worker", "fresh"))
        a.flags.append("--emulated-version=1.34")
        self.cluster.found(a)
        refusal = command(b, *a.join_command("--control-plane")[1:], "--emulated-version=1.37")
        self.assertIn("the cluster serves Kubernetes 1.34: join without", refusal)
        self.cluster.join(b)
        self.cluster.join(c)
        self.cluster.join_worker(worker)
        run_back(a.api, "back", "worker", 30080)
        self.assertIn(f"{a.address}:6443 has --emulated-version=1.34", command(b, "version", "raise"))
        a.stop(signal.SIGTERM)
        self.assertIn(f"{a.address}:2380 is down", command(b, "version", "raise"))
        a.flags.pop()
        a.up()
        self.assertIn("serves Kubernetes 1.34.\nAll machines can serve 1.37", command(a, "version"))
        snapshot = fresh.machine.disk / "snapshot.tar"
        a.martlet("snapshot", "save", a.machine.disk / snapshot.name, "--data-dir", a.data)
        snapshot.write_bytes((a.machine.disk / snapshot.name).read_bytes())

        before = worker.containers(), worker.part("node"), c.part("apiserver")
        raised = command(b, "version", "raise")
        self.assertIn("serves Kubernetes 1.37", raised)
        self.assertIn("you can go back to release 0.4 at any time", command(b, "version"))
        wait_until("all machines follow", lambda: {"v1.37.0"} == {served(host) for host in (a, b, c)} | {
            node["status"]["nodeInfo"]["kubeletVersion"] for node in a.api.items("Node")})
        self.assertEqual((worker.containers(), worker.part("node"), c.part("apiserver")), before)
        self.assertEqual(a.api.get("Pod", "back", NAMESPACE)["status"]["containerStatuses"][0]["restartCount"], 0)
        self.assertIn("can't be lowered", command(b, "version", "raise", "1.35"))
        a.stop(signal.SIGTERM)
        self.assertIn("can't be lowered", command(a, "up", "--emulated-version=1.34"))

        fresh.martlet("snapshot", "restore", snapshot, "--data-dir", fresh.data)
        fresh.up("--no-node")
        self.assertEqual(served(fresh), "v1.34.0")
