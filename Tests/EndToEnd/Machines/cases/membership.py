"""Three machines of the control plane and a worker; then fewer."""

import json
import signal

from api import manifest
from cluster import CLUSTER_READY, HEALTHY, NODE_READY, Host
from harness import Failure

from .case import NAMESPACE, Case, ask, quick, run_back, traces


class Membership(Case):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.cluster.found(cls.cluster.install("a"))
        for name in ("b", "c"):
            cls.cluster.join(cls.cluster.install(name))
        cls.cluster.join_worker(cls.cluster.install("worker"))
        cls.cluster.wait_until_whole()

    def assert_members(self) -> None:
        """Nodes and store are those of the cluster's machines, all members vote, and the store takes writes."""
        first = self.cluster.control_plane[0]
        self.cluster.wait_until_whole()
        names = {node["metadata"]["name"] for node in first.api.items("Node")}
        self.assertEqual(names, {host.name for host in self.cluster.hosts})
        members = first.store_members()
        addresses = [member["peerURLs"][0].split("//")[1].split(":")[0] for member in members]
        self.assertCountEqual(addresses, [host.address for host in self.cluster.control_plane])
        self.assertEqual([member for member in members if member.get("isLearner")], [])
        first.api.apply(manifest("ConfigMap", "written", "default", data={"by": self.id()}))
        self.cluster.wait_for_verdict(HEALTHY)

    def test_each_machine_is_one_voting_member(self) -> None:
        self.assert_members()

    def test_status_on_a_worker_says_where_to_ask(self) -> None:
        (worker,) = self.cluster.workers
        self.assertIn("this machine is a worker", worker.martlet("status", "--data-dir", worker.data, check=False).errors)

    def test_a_worker_goes_on_when_the_machine_that_it_joined_is_lost(self) -> None:
        a, b, _, worker = self.cluster.hosts
        a.machine.lose_power()
        try:
            self.cluster.wait_until_lost(a, 90)
            self.cluster.wait_for_verdict("a: NotReady")
            run_back(b.api, "meanwhile", "worker", 30080)
            self.assertEqual(ask(worker.address, 30080), ["back"])
            self.assertEqual(b.kubectl("logs", "-n", NAMESPACE, "meanwhile").output, "back is listening\n")
            # Its unit file holds the join command, which names the lost machine.
            worker.stop(signal.SIGKILL)
            worker.launch(worker.joined_by).wait_for_text(NODE_READY)
            run_back(b.api, "afterwards", "worker", 30081)
            self.assertEqual(ask(worker.address, 30081), ["back"])
        finally:
            a.machine.power_on()
            a.up()
        self.assert_members()

    def test_a_dead_machine_is_removed_and_another_takes_its_name(self) -> None:
        a, _, dead = self.cluster.control_plane
        dead.machine.lose_power()
        self.cluster.wait_until_lost(dead, 90)
        self.cluster.wait_for_verdict(f"{dead}: no answer")
        a.martlet("remove", dead.name, "--kubeconfig", a.kubeconfig)
        self.cluster.control_plane.remove(dead)
        self.assert_members()
        self.cluster.join(self.cluster.install(dead.name))
        self.assert_members()

    def test_removing_a_name_that_nobody_has_changes_nothing(self) -> None:
        a = self.cluster.control_plane[0]
        outcome = a.martlet("remove", "nobody", "--kubeconfig", a.kubeconfig, check=False)
        self.assertGreater(outcome.status, 0, outcome)
        self.assertIn("nobody", outcome.errors)
        self.assert_members()

    def leave(self, host: Host, group: list[Host]) -> None:
        host.martlet("leave", "--data-dir", host.data)
        group.remove(host)
        self.assert_members()
        left = traces(host.machine)
        host.machine.lose_power()
        host.machine.power_on()
        self.assertEqual(left, traces(host.machine))

    def test_a_worker_leaves(self) -> None:
        # A node may not delete itself.
        self.leave(self.cluster.workers[0], self.cluster.workers)

    def test_the_first_machine_leaves(self) -> None:
        self.leave(self.cluster.control_plane[0], self.cluster.control_plane)


class NamesOfMembers(Case):
    """The first machine calls its members m1, m2 and m3, and other machines may have these names."""

    def test_machines_named_like_members_join_and_are_removed(self) -> None:
        a = self.cluster.found(self.cluster.install("a"))
        m2, m1 = (self.cluster.join(self.cluster.install(name)) for name in ("m2", "m1"))
        self.cluster.wait_until_whole()
        self.cluster.wait_for_verdict(HEALTHY)
        m1.machine.lose_power()
        m2.martlet("remove", "m1", "--data-dir", m2.data)
        self.assertIn("is that of a", m2.martlet("remove", "m1", "--data-dir", m2.data, check=False).errors)
        self.assertCountEqual([member["name"] for member in m2.store_members()], ["m1", "m2"])
        m2.machine.lose_power()
        a.machine.lose_power()
        a.machine.power_on()
        a.launch(["martlet", "up"])
        a.wait_for_verdict(f"The store has no leader, and no answer from m2 at {m2.address}")


class RemovedWorker(Case):
    def test_it_stops_and_returns_only_by_a_new_join_command(self) -> None:
        first, worker = self.cluster.found(self.cluster.install("a")), self.cluster.install("w")
        command = first.join_command()
        running = worker.launch(command)
        running.wait_for_text(NODE_READY)
        run_back(first.api, "stale", "w", 30081)
        self.assertIn("--yes", first.martlet("remove", "w", "--data-dir", first.data, check=False).errors)
        self.assertIn("revoked the certificate of w", first.martlet("remove", "w", "--yes", "--data-dir", first.data).output)
        running.wait_for_text("this machine was removed from the cluster")
        running.wait()
        self.assertEqual(worker.containers(), set())
        self.assertIn("machine was removed", worker.martlet("doctor", "--data-dir", worker.data, check=False).output)
        for start in command, ["martlet", "up"]:
            refused = worker.launch(start)
            refused.wait_for_text("this machine was removed from the cluster")
            refused.wait()
        worker.launch(first.join_command()).wait_for_text(NODE_READY)
        first.martlet("remove", "w", "--yes", "--data-dir", first.data)
        self.assertIn("node w had already been deleted", worker.martlet("leave", "--data-dir", worker.data).output)


class OnlyServer(Case):
    """What must hold when a cluster of one server gets another."""

    @quick
    def test_its_copy_joins_after_a_refusal_and_gets_the_admission_file(self) -> None:
        a, copy = (self.cluster.install(name) for name in ("a", "copy"))
        rules = a.machine.disk / "admission.yaml"
        security = {"apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration",
                    "defaults": {"enforce": "restricted"}}
        rules.write_text(json.dumps({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration",
                                     "plugins": [{"name": "PodSecurity", "configuration": security}]}))
        policy = a.machine.disk / "audit.yaml"
        policy.write_text(json.dumps({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "Metadata", "verbs": ["create"]}]}))
        flags = ("--no-node", f"--extra-config=apiserver.admission-control-config-file={rules}",
                 f"--extra-config=apiserver.audit-policy-file={policy}", "--extra-config=apiserver.audit-log-path=-",
                 "--extra-config=apiserver.audit-log-mode=blocking")
        a.up(*flags)
        a.stop(signal.SIGTERM)
        copy.machine.run(["cp", "-a", a.data, copy.data])
        a.up(*flags)
        rules.unlink()
        join = [*a.join_command("--control-plane"), "--no-node"]
        refused = copy.launch(join)
        refused.wait_for_text(f"the same data directory as the one at {a.address}")
        refused.wait()
        copy.martlet("leave", "--local", "--data-dir", copy.data)
        copy.launch(join).wait_for_text(CLUSTER_READY)
        self.assertEqual(len(a.store_members()), 2)
        with self.assertRaisesRegex(Failure, "violates PodSecurity"):
            copy.kubectl("run", "plain", "--image=none")
        self.assertIn("violates PodSecurity", (copy.data / "logs/apiserver-audit.log").read_text())


class StatusAfterRemoval(Case):
    def test_a_removed_control_plane_machine_says_why_it_has_stopped(self) -> None:
        a, b = self.cluster.control_plane = [self.cluster.install(name) for name in "ab"]
        a.up("--no-node")
        joined = b.launch([*a.join_command("--control-plane"), "--no-node"])
        joined.wait_for_text(CLUSTER_READY)
        self.assertIn("rotate-ca", a.martlet("remove", "b", "--yes", "--data-dir", a.data).output)
        joined.wait_for_text("this machine was removed from the cluster")
        for command in "status", "doctor":
            self.assertIn("machine was removed", b.martlet(command, "--data-dir", b.data, check=False).output)


class RemovalByMistake(Case):
    def test_ctrl_c_saves_a_running_machine_that_has_no_node(self) -> None:
        a, b = self.cluster.control_plane = [self.cluster.install(name) for name in "ab"]
        a.up("--no-node")
        b.launch([*a.join_command("--control-plane"), "--no-node"]).wait_for_text(CLUSTER_READY)
        members = [member["name"] for member in a.store_members()]
        self.assertIn("b", members)
        # `script` gives the command a terminal, and passes the interruption on as a key press.
        typist = "(timeout 30 sh -c 'until grep -qs undone screen; do sleep 0.1; done' && printf '\\003')"
        outcome = a.machine.run(["sh", "-c", f"{typist} | script -qfec 'martlet remove b --data-dir {a.data}' screen"], check=False)
        self.assertIn("The store member of b is running", outcome.output)
        self.assertEqual(outcome.status, 128 + signal.SIGINT)
        self.assertCountEqual([member["name"] for member in a.store_members()], members)
