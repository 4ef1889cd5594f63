"""Restores beside the cluster that they come from, machines that return afterwards, and servers that all move."""

import functools
import re
import shlex
import signal
from pathlib import Path

import shop
from api import is_ready, manifest
from cluster import CLUSTER_READY, HEALTHY, NODE_READY, Host
from harness import Failure, wait_until

from .case import NAMESPACE, Case, run_back, wait_for_pod

STOOD_DOWN = "this machine has stood down"
SPLIT = "cluster is split"


def command(host: Host, *words: str | Path) -> str:
    return host.martlet(*words, "--data-dir", host.data).output


def has(host: Host, name: str) -> bool:
    return name in {found["metadata"]["name"] for found in host.api.items("ConfigMap", "default")}


def write(host: Host, name: str) -> None:
    """Writes with the machine's own kubeconfig, wherever that leads."""
    wait_until(f"{host} writes {name}", lambda: host.kubectl("create", "configmap", name), tolerate=(Failure,))


def rejoin(host: Host, *flags: str, ready: str | None = CLUSTER_READY) -> None:
    """Gives none of the machine's flags, which the command must remember."""
    host.service = host.machine.start(["martlet", "rejoin", *flags, "--data-dir", host.data], "up")
    if ready:
        host.service.wait_for_text(ready)


def url(host: Host) -> str:
    return f"https://{host.address}:6443"


class ThreeAndAWorker(Case):
    """The machines a, c and w each have a pod with a file in a volume."""

    hosts: dict[str, Host]

    @classmethod
    def found(cls, *flags: str) -> None:
        first = cls.cluster.install("a")
        first.flags += flags
        cls.cluster.found(first)
        for name in "b", "c":
            cls.cluster.join(cls.cluster.install(name))
        cls.cluster.join_worker(cls.cluster.install("w"))
        cls.hosts = {host.name: host for host in cls.cluster.hosts}
        shop.make_namespace(first.api, NAMESPACE)
        for name in "a", "c", "w":
            claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
            spec = shop.pod_spec("back") | {"nodeSelector": {"kubernetes.io/hostname": name}}
            spec["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
            spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]
            first.api.apply(
                manifest("PersistentVolumeClaim", name, NAMESPACE, spec=claim),
                manifest("Pod", name, NAMESPACE, spec=spec),
            )
            wait_for_pod(first.api, name)
            first.kubectl("exec", "-n", NAMESPACE, name, "--", "sh", "-c", f"echo of-{name} >/data/file")

    def assert_whole(self) -> None:
        self.cluster.wait_until_whole()
        host = self.cluster.control_plane[0]
        for name in "a", "c", "w":
            read = functools.partial(host.kubectl, "exec", "-n", NAMESPACE, name, "--", "cat", "/data/file")
            self.assertEqual(wait_until(f"pod {name} reads its file", read, tolerate=(Failure,)).output, f"of-{name}\n")
        self.cluster.wait_for_verdict(HEALTHY)


class Rehearsals(ThreeAndAWorker):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.address = cls.site.network.addresses(200)[0]
        cls.found(f"--virtual-ip={cls.address}")
        a = cls.hosts["a"]
        run_back(a.api, "served", "w", 30070)
        cls.backup = a.machine.disk / "backup.tar"
        command(a, "snapshot", "save", cls.backup)
        write(a, "newer")

    def test_a_rehearsal_on_a_spare_reaches_nothing_of_the_original(self):
        a, spare, helper = self.hosts["a"], self.cluster.install("spare"), self.cluster.install("helper")
        shared = a.machine.disk / "shared"
        self.assertIn("This is a REHEARSAL", command(spare, "snapshot", "restore", self.backup, "--dry-run"))
        command(spare, "snapshot", "restore", self.backup)
        for _ in range(2):
            spare.up(f"--virtual-ip={self.address}", "--etcd-snapshot-dir", shared)
            self.assertNotIn(self.address, spare.kubeconfig.read_text())
            self.assertFalse(spare.part("node"))
            spare.stop(signal.SIGINT)
        spare.up("--rehearsal-pods")
        self.assertTrue(spare.part("node"))
        joining = [*spare.join_command("--control-plane"), "--etcd-snapshot-dir", shared]
        helper.launch(joining).wait_for_text("as a REHEARSAL")
        helper.wait_for_verdict("REHEARSAL")
        self.assertFalse(helper.part("node"))
        write(helper, "rehearsed")
        self.assertEqual((has(spare, "rehearsed"), has(a, "rehearsed"), has(spare, "newer")), (True, False, False))
        self.assertNotEqual(spare.kubectl("logs", "-n", NAMESPACE, "served", check=False).status, 0)
        self.assertNotIn(a.address, spare.kubectl("get", "endpointslices", "-A", "-o", "json").output)
        self.assertEqual([one.get("endpoints") or [] for one in spare.api.items("EndpointSlice", NAMESPACE)], [[]])
        for host in spare, helper:
            self.assertNotIn(f"via {a.address}", host.machine.run(["ip", "route", "show", "table", "all"]).output)
            self.assertFalse(host.part("snapshot"))
            host.machine.lose_power()
        self.assertFalse(shared.exists())
        self.assert_whole()

    def test_a_restore_on_a_server_of_the_running_cluster_leaves_its_workers_and_volumes_alone(self):
        a, c, worker = (self.hosts[name] for name in "acw")
        before = worker.containers()
        command(c, "down")
        self.assertIn("This is a REHEARSAL", command(c, "snapshot", "restore", self.backup))
        c.up("--rehearsal-pods")
        c.kubectl("delete", "pod", "-n", NAMESPACE, "c", "--grace-period=1")
        c.kubectl("delete", "pvc", "-n", NAMESPACE, "c")
        c.kubectl("delete", "pod", "-n", NAMESPACE, "served", "--force")
        self.assertIn("of a real cluster", c.martlet("down", "--purge", "--data-dir", c.data, check=False).errors)
        worker.stop(signal.SIGTERM)
        worker.launch(worker.joined_by).wait_for_text(NODE_READY)
        self.assertEqual(worker.containers(), before)
        self.assertIn("<none>", c.kubectl("get", "node", "w", "-o", "custom-columns=A:.status.addresses").output)
        rejoin(c)
        self.assertTrue(has(c, "newer") and is_ready(a.api.get("Pod", "served", NAMESPACE)))
        self.assert_whole()

    def test_an_original_that_is_found_at_the_first_start_makes_it_a_rehearsal(self):
        late = self.cluster.install("late")
        self.addCleanup(late.machine.lose_power)
        late.machine.cut_off()
        self.assertIn("This replaces the cluster", command(late, "snapshot", "restore", self.backup))
        late.machine.reconnect()
        late.launch(["martlet", "up", "--no-node"]).wait_for_text("as a REHEARSAL")
        self.cluster.wait_for_verdict(HEALTHY)

    def test_a_cluster_that_kept_serving_is_stopped_only_by_replace(self):
        a, fresh = self.hosts["a"], self.cluster.install("fresh")
        fresh.machine.cut_off()
        command(fresh, "snapshot", "restore", self.backup)
        fresh.up()
        fresh.machine.reconnect()
        for host in a, fresh:
            host.wait_for_verdict(SPLIT)
            findings = host.martlet("doctor", "store", "--json", "--data-dir", host.data, check=False)
            self.assertIn("ClusterSplit", findings.output)
        wait_until("it gives the address up", lambda: self.address not in fresh.kubeconfig.read_text())
        write(a, "in-the-split")
        self.assertTrue(has(a, "in-the-split"))
        command(fresh, "down")
        command(fresh, "snapshot", "restore", self.backup, "--replace")
        fresh.up()
        for host in self.cluster.control_plane:
            host.service.wait_for_text(STOOD_DOWN)
            self.assertEqual(host.service.wait(), 1)
            rejoin(host)
        self.cluster.control_plane.insert(0, fresh)
        self.assert_whole()
        self.assertFalse(has(a, "in-the-split"))


class Replacements(ThreeAndAWorker):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.found()
        cls.backup = cls.hosts["a"].machine.disk / "backup.tar"
        command(cls.hosts["a"], "snapshot", "save", cls.backup)

    def refusal(self, host: Host) -> str:
        host.launch(["martlet", "up"]).wait_for_text(STOOD_DOWN)
        assert host.service
        self.assertEqual(host.service.wait(), 1)
        self.assertNotIn(CLUSTER_READY, host.service.text)
        return host.service.text

    def test_the_old_machines_stand_down_and_come_back_with_their_volumes(self):
        a, b, c, worker = self.cluster.hosts
        write(a, "mistake")
        for host in reversed(self.cluster.hosts):
            command(host, "down")
        self.assertIn("This replaces the cluster", command(b, "snapshot", "restore", self.backup))
        b.up()
        for _ in range(2):
            said = self.refusal(a)
        self.assertEqual(shlex.split(said.split("'")[1]), ["martlet", "rejoin", "--data-dir", str(a.data)])
        worker.launch(worker.joined_by).wait_for_text(NODE_READY)

        # The old ones serve while the restored one is off, but the worker stays away from them.
        command(b, "down")
        self.refusal(a)
        command(a, "reinstate")
        a.launch(["martlet", "up"])
        c.up()
        self.assertTrue(has(c, "mistake"))
        self.cluster.control_plane = [c, a]
        self.cluster.wait_until_lost(worker, 60)
        self.assertEqual((worker.data / "api-servers").read_text().split(), [url(b)])

        # A second restore, on a machine that none of them knows.
        for host in a, c:
            command(host, "down")
        fresh = self.cluster.install("fresh")
        command(fresh, "snapshot", "restore", self.backup)
        fresh.up()
        self.refusal(a)
        rejoin(a)
        c.launch(fresh.join_command("--control-plane")).wait_for_text(CLUSTER_READY)
        rejoin(b, "--server", url(fresh))
        self.cluster.control_plane = [fresh, a, b, c]
        self.assert_whole()
        self.assertFalse(has(a, "mistake"))
        self.assertEqual(len(list(a.data.glob("former-cluster-*/store/m1/wal"))), 1)

    def test_a_removed_machine_that_leaves_spares_its_successor(self):
        first, worker = self.cluster.control_plane[0], self.hosts["w"]
        worker.machine.lose_power()
        command(first, "remove", "w")
        successor = self.cluster.install("successor")
        successor.flags = ["--node-name=w"]
        successor.launch(first.join_command()).wait_for_text(NODE_READY)
        uid = first.api.get("Node", "w")["metadata"]["uid"]
        worker.machine.power_on()
        self.assertIn("node w had already been deleted", command(worker, "leave"))
        self.assertEqual(first.api.get("Node", "w")["metadata"]["uid"], uid)


class RemovalsAfterTheBackup(Case):
    def test_a_removal_holds_whichever_server_is_restored(self):
        a = self.cluster.install("a")
        self.cluster.found(a)
        for name in "b", "c":
            self.cluster.join(self.cluster.install(name))
        self.cluster.join_worker(self.cluster.install("w"))
        a, b, c, worker = self.cluster.hosts
        backup, held = a.machine.disk / "backup.tar", worker.data / "node.kubeconfig"

        def is_refused(host: Host) -> bool:
            words = ["kubectl", "--kubeconfig", held, "--server", url(host), "get", "--raw", "/api/v1/services"]
            done = worker.machine.run(words, check=False)
            self.assertTrue(done.status == 0 or "certificate is revoked" in done.errors, done.errors)
            return done.status != 0

        command(a, "snapshot", "save", backup)
        command(worker, "down")
        command(c, "down")
        command(a, "remove", "w", "--yes")
        for host in a, b:
            command(host, "down")

        # c was off during the removal, so only a machine that rejoins knows of it.
        command(c, "snapshot", "restore", backup)
        c.up()
        self.assertFalse(is_refused(c))
        rejoin(a)
        self.assertIn("removed after the backup: w", a.service.text)
        self.assertTrue(is_refused(a) and is_refused(c))

        for host in a, c:
            command(host, "down")
        self.assertIn("stay revoked: w", command(b, "snapshot", "restore", backup))
        b.up()
        self.assertTrue(is_refused(b))
        self.assertFalse(is_ready(b.api.get("Node", "w")))
        command(worker, "leave")
        worker.launch(b.join_command()).wait_for_text(NODE_READY)
        self.assertFalse(is_refused(b))


class RestoresOnEveryServer(ThreeAndAWorker):
    def test_one_of_them_goes_on_and_the_others_rejoin_it(self):
        self.found(f"--virtual-ip={self.site.network.addresses(200)[0]}")
        servers, backup = list(self.cluster.control_plane), self.hosts["a"].machine.disk / "backup.tar"
        command(servers[0], "snapshot", "save", backup)
        for host in servers:
            command(host, "down")
        for host in servers:
            command(host, "snapshot", "restore", backup)
        for host in servers:
            host.launch(["martlet", "up"])

        for host in servers:
            host.service.wait_for_text(CLUSTER_READY)
        # One that had stood down instead would have lost the writes that it took meanwhile.
        (winner,) = (host for host in servers if "as a REHEARSAL" not in host.service.text)
        write(winner, "kept")
        for host in servers:
            if host is not winner:
                rejoin(host)
        self.assert_whole()
        self.assertEqual([has(host, "kept") for host in servers], [True] * 3)

    def test_a_rehearsal_takes_no_needed_store_and_gives_back_the_one_that_it_took(self):
        a, b, c = self.cluster.control_plane
        backup = a.machine.disk / "backup.tar"
        command(c, "down")
        for _ in range(2):
            command(c, "snapshot", "restore", backup, "--rehearse")
            c.up()
            command(c, "down")
        write(a, "meanwhile")
        command(b, "down")
        wait_until("the quorum is lost", lambda: a.kubectl("get", "--raw=/readyz", "--request-timeout=3s", check=False).status)
        refusal = b.martlet("snapshot", "restore", backup, "--rehearse", "--data-dir", b.data, check=False)
        self.assertIn("nothing was changed", refusal.errors)
        self.assertIn("martlet reinstate", c.martlet("rejoin", "--data-dir", c.data, check=False).errors)
        command(c, "reinstate")
        c.up()
        self.assertTrue(has(c, "meanwhile"))
        b.up()
        self.assert_whole()


class ReusedVolumes(Case):
    def claim(self, host: Host, namespace: str) -> None:
        """Runs a pod that appends its namespace to a file in the only volume."""
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}, "storageClassName": ""}
        spec = shop.pod_spec("back") | {"terminationGracePeriodSeconds": 1}
        spec["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
        host.api.apply(manifest("PersistentVolumeClaim", "data", namespace, spec=claim), manifest("Pod", "db", namespace, spec=spec))
        self.run_in(host, namespace, f"echo {namespace} >/data/file")

    def run_in(self, host: Host, namespace: str, script: str) -> str:
        run = functools.partial(host.kubectl, "exec", "-n", namespace, "db", "--", "sh", "-c", script)
        return wait_until(f"the pod of {namespace} runs", run, tolerate=(Failure,)).output

    def test_a_restore_keeps_a_claim_from_the_files_of_a_later_one(self):
        host = self.cluster.install("a")
        self.cluster.found(host)
        backup, place = host.machine.disk / "backup.tar", {"path": str(host.machine.disk / "files")}
        spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Mi"}}
        host.api.apply(manifest("PersistentVolume", "disk", spec=spec | {"hostPath": place | {"type": "DirectoryOrCreate"}}))
        for namespace in "first", "second":
            shop.make_namespace(host.api, namespace)
        self.claim(host, "first")
        command(host, "snapshot", "save", backup)
        host.kubectl("delete", "-n", "first", "pod/db", "pvc/data")
        host.kubectl("patch", "pv", "disk", "-p", '{"spec": {"claimRef": null}}')
        self.claim(host, "second")
        command(host, "down")
        said = command(host, "snapshot", "restore", backup)
        self.assertRegex(said, "DON'T GET THEIR VOLUMES BACK.*first/data")
        host.up()
        wait_until("the pod waits", lambda: re.search("not bound", host.kubectl("get", "events", "-n", "first").output))
        self.assertEqual(host.containers(), set())
        revision = re.search(r"undelete pvc data -n second --revision (\d+)", said)[1]
        manifests = host.machine.disk / "claim.yaml"
        manifests.write_text(command(host, "undelete", "pvc", "data", "-n", "second", "--revision", revision))
        host.kubectl("apply", "-f", str(manifests))
        wait_until("it is bound", lambda: host.api.get("PersistentVolumeClaim", "data", "second")["status"]["phase"] == "Bound")

        command(host, "down")
        command(host, "snapshot", "restore", backup, "--bind-volume=disk")
        host.up()
        self.assertEqual(self.run_in(host, "first", "cat /data/file"), "second\n")


class NewAddresses(ThreeAndAWorker):
    def test_all_machines_move_and_lose_nothing(self):
        self.found()
        a, b, c, worker = self.cluster.hosts
        write(c, "last")
        for host in self.cluster.hosts:
            host.machine.lose_power()
        for host in self.cluster.hosts:
            host.machine.power_on(self.site.new_address())
            host.launch(worker.joined_by if host is worker else ["martlet", "up"])
        for host, other in (a, b), (b, c), (c, a):
            host.service.wait_for_text("martlet rejoin --server https://ADDRESS:6443")
            rejoin(host, "--server", url(other), ready=None)
        for host in a, b, c:
            host.service.wait_for_text(CLUSTER_READY)
        worker.service.wait_for_text("martlet rejoin --server https://ADDRESS:6443")
        rejoin(worker, "--server", url(b), ready=NODE_READY)
        self.assert_whole()
        self.assertTrue(has(a, "last"))
