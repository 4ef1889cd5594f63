"""A cluster of one machine: what it serves, how it grows, and how it ends."""

import re
import shutil
import signal
from typing import Callable, ClassVar

import images
import shop
from api import APIError, manifest
from cluster import Host, ready_nodes
from harness import wait_until

from .case import NAMESPACE, Case, ask, files, quick, run_back, traces

NODE_PORT = 30080
LEDGER_PORT = 30081


class Running(Case):
    host: ClassVar[Host]
    fresh_traces: ClassVar[dict[str, set[str]]]
    fresh_files: ClassVar[set[str]]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.host = cls.cluster.install("solo", default_route=False)
        cls.fresh_traces, cls.fresh_files = traces(cls.host.machine), files(cls.host.machine)
        cls.cluster.found(cls.host)
        run_back(cls.host.api, "back", "solo", NODE_PORT)

    def warnings(self, name: str) -> str:
        return " ".join(
            f"{event['reason']}: {event['message']}" for event in self.host.api.items("Event", NAMESPACE)
            if event["involvedObject"]["name"] == name and event["type"] == "Warning"
        )

    @quick
    def test_the_greeting_names_every_port_that_other_machines_reach(self) -> None:
        assert self.host.service
        table = self.host.service.text.split("Who can reach what:")[1].split("\n\n")[1]
        named = {port for ports in re.findall(r":([0-9,]+)", table) for port in ports.split(",")}
        listening = self.host.machine.run(["ss", "--no-header", "--listening", "--tcp", "--numeric"]).output
        places = [line.split()[3].rsplit(":", 1) for line in listening.splitlines()]
        reached = {port for host, port in places if host in (self.host.address, "0.0.0.0", "*", "[::]")}
        self.assertIn("6443", reached)
        self.assertEqual(reached - named - {str(NODE_PORT)}, set(), table)
        self.assertIn("martlet ctl put greeting hello", self.host.service.text)

    @quick
    def test_a_node_port_answers_at_the_address_and_the_loopback(self) -> None:
        self.assertEqual(ask(self.host.address, NODE_PORT), ["back"])
        for address in (self.host.address, "127.0.0.1"):
            answer = self.host.machine.run(["busybox", "wget", "-qO-", f"http://{address}:{NODE_PORT}{shop.PATH}"])
            self.assertEqual(answer.output, "back\n")

    @quick
    def test_an_ingress_that_names_what_is_not_there_gets_events(self) -> None:
        self.host.api.apply(shop.ingress("broken", NAMESPACE, shop.HOST_NAME, "no-service", "no-secret"))
        for name in ("no-service", "no-secret"):
            wait_until(f"a warning names {name}", lambda: name in self.warnings("broken"), 60)
        with self.assertRaisesRegex(AssertionError, "^50[23] "):
            shop.get(self.host.address, shop.HTTP)

    def test_a_policy_that_names_what_is_not_there_gets_events_and_opens_nothing(self) -> None:
        rule = {"from": [{"podSelector": {"matchLabels": {"app": "nobody"}}}], "ports": [{"port": "no-port"}]}
        self.host.api.apply(manifest("NetworkPolicy", "odd", NAMESPACE, spec={"podSelector": {}, "ingress": [rule]}))
        self.addCleanup(self.host.api.delete, "NetworkPolicy", "odd", NAMESPACE)
        for reason in ("NoPeerSelected", "PortNotFound"):
            wait_until(f"the policy has a warning {reason}", lambda: reason in self.warnings("odd"), 60)
        with self.assertRaises(shop.REQUEST_ERRORS):
            shop.get(self.host.address, NODE_PORT)

    @quick
    def test_pods_outlive_kill_9_of_up_and_the_next_start_takes_them_over(self) -> None:
        ask(self.host.address, NODE_PORT)
        containers = self.host.containers()
        self.host.stop(signal.SIGKILL)
        self.assertEqual(shop.get(self.host.address, NODE_PORT), ["back"])
        self.host.up()
        self.assertEqual(shop.get(self.host.address, NODE_PORT), ["back"])
        self.assertEqual(self.host.containers(), containers)
        self.assertEqual(self.host.kubectl("logs", "-n", NAMESPACE, "back").output, "back is listening\n")

    def test_a_second_up_is_refused_and_disturbs_nothing(self) -> None:
        before = {part: self.host.part(part) for part in ("store", "apiserver", "node", "dns")}
        second = self.host.martlet("up", "--data-dir", self.host.data, check=False)
        self.assertNotEqual(second.status, 0)
        self.assertRegex(second.errors, "already|in use|running")
        self.assertEqual({part: self.host.part(part) for part in before}, before)
        self.assertEqual(ask(self.host.address, NODE_PORT), ["back"])

    def test_an_interface_that_goes_away_is_told_and_nothing_is_lost(self) -> None:
        service, containers = self.host.service, self.host.containers()
        assert service
        said = len(service.text)
        self.host.machine.remove_interface()
        try:
            wait_until("`up` names the address that has gone", lambda: self.host.address in service.text[said:], 30)
        finally:
            self.host.machine.add_interface()
        self.assertEqual(ask(self.host.address, NODE_PORT), ["back"])
        self.cluster.wait_until_whole()
        self.assertIsNone(service.poll())
        self.assertEqual(self.host.containers(), containers)

    def test_one_node_becomes_three_and_one_again(self) -> None:
        service = shop.service("ledger", NAMESPACE, "ledger", images.PORT, type="NodePort")
        service["spec"]["ports"][0]["nodePort"] = LEDGER_PORT
        self.host.api.apply(shop.ledger(NAMESPACE), service)
        entries = ["first"]
        self.assertEqual(ask(self.host.address, LEDGER_PORT, "first"), entries)
        for count in (3, 1):
            self.assertEqual(self.host.stop(signal.SIGINT), 0)
            self.host.up("--nodes", str(count))
            self.assertEqual(len(self.host.api.items("Node")), count)
            self.assertEqual(ready_nodes(self.host.api)["solo"], self.host.address)
            entries.append(f"nodes-{count}")
            self.assertEqual(ask(self.host.address, LEDGER_PORT, entries[-1]), entries)

    def test_a_claim_of_a_further_node_is_found_after_going_back_to_one(self) -> None:
        self.host.stop(signal.SIGINT)
        self.host.up("--nodes", "2")
        self.host.kubectl("cordon", "solo")
        shop.make_namespace(self.host.api, "further")
        service = shop.service("ledger", "further", "ledger", images.PORT, type="NodePort")
        service["spec"]["ports"][0]["nodePort"] = port = LEDGER_PORT + 4
        self.host.api.apply(shop.ledger("further"), service)
        self.assertEqual(ask(self.host.address, port, "first"), ["first"])
        volume = self.host.api.get("PersistentVolumeClaim", "data-ledger-0", "further")["spec"]["volumeName"]
        self.assertTrue((self.host.data / "node-2/volumes" / volume).exists())
        self.host.kubectl("uncordon", "solo")
        self.host.stop(signal.SIGINT)
        self.host.up()
        self.assertEqual(ask(self.host.address, port, "second"), ["first", "second"])
        moved = self.host.data / "node/volumes" / volume
        self.assertTrue(moved.exists())
        self.host.kubectl("delete", "namespace", "further", "--wait=false")
        wait_until("the volume goes with its claim", lambda: not moved.exists(), 90)

    def test_further_nodes_keep_subnet_and_pods_after_kill_9_of_up(self) -> None:
        self.host.stop(signal.SIGTERM)
        self.host.up("--nodes", "2")
        nodes = ready_nodes(self.host.api)
        run_back(self.host.api, "further", next(name for name in nodes if name != "solo"), NODE_PORT + 2)
        ask(self.host.address, NODE_PORT + 2)
        containers = self.host.containers()
        self.host.stop(signal.SIGKILL)
        self.assertEqual(shop.get(self.host.address, NODE_PORT + 2), ["back"])
        self.host.up("--nodes", "2")
        self.assertEqual(ready_nodes(self.host.api), nodes)
        self.assertEqual(self.host.containers(), containers)
        self.assertEqual(shop.get(self.host.address, NODE_PORT + 2), ["back"])

    @quick
    def test_down_purge_leaves_no_trace(self) -> None:
        self.host.martlet("down", "--purge", "--data-dir", self.host.data)
        self.assert_no_traces(self.host.machine, self.fresh_traces)
        self.assertFalse(self.host.data.exists())
        # That one is crun's own folder, which other users of crun share.
        self.assertEqual(files(self.host.machine) - self.fresh_files - {"/run/crun"}, set())


class NodePorts(Case):
    @quick
    def test_no_service_is_assigned_a_port_of_the_store(self) -> None:
        host = self.cluster.install("solo")
        flags = ["service-node-port-range=32378-32382", "reserved-node-ports=32382"]
        host.up("--no-node", *(f"--extra-config=apiserver.{flag}" for flag in flags))
        for name in "ab":
            host.api.apply(shop.service(name, "default", name, 80, type="NodePort"))
        ports = [host.api.get("Service", name, "default")["spec"]["ports"][0]["nodePort"] for name in "ab"]
        self.assertCountEqual(ports, [32378, 32381])
        with self.assertRaisesRegex(APIError, "range is full"):
            host.api.apply(shop.service("c", "default", "c", 80, type="NodePort"))


class Stopping(Case):
    """Each way to end a cluster of two nodes leaves only its data, which the next one finds."""

    host: ClassVar[Host]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.host = Host(cls.site.add("solo"), cls.build)

    def check(self, end: Callable[[], object], *flags: str) -> None:
        before = traces(self.host.machine)
        self.addCleanup(self.host.machine.power_on)
        self.addCleanup(self.host.machine.lose_power)
        self.host.up("--nodes", "2", "--preload-image", images.layout("back"), *flags)
        for number, node in enumerate(sorted(ready_nodes(self.host.api))):
            run_back(self.host.api, f"back-{number}", node, NODE_PORT + number)
            self.assertEqual(ask(self.host.address, NODE_PORT + number), ["back"])
        end()
        self.assert_no_traces(self.host.machine, before)
        self.assertTrue(self.host.kubeconfig.exists())

    def down(self) -> None:
        self.host.martlet("down", "--data-dir", self.host.data)

    def test_ctrl_c(self) -> None:
        self.check(lambda: self.assertEqual(self.host.stop(signal.SIGINT), 0), "--keep-pods")

    def test_sigterm_without_keep_pods(self) -> None:
        self.check(lambda: self.assertEqual(self.host.stop(signal.SIGTERM), 0))

    def test_down_while_up_runs(self) -> None:
        self.check(self.down, "--keep-pods")

    def test_down_after_kill_9_of_up(self) -> None:
        def end() -> None:
            self.host.stop(signal.SIGKILL)
            self.down()

        self.check(end)

    def test_a_first_start_refuses_the_users_kubeconfig_and_misses_no_key(self) -> None:
        self.host.martlet("down", "--purge", "--data-dir", self.host.data, check=False)
        self.addCleanup(shutil.rmtree, self.host.data)
        self.addCleanup(self.host.martlet, "down", "--data-dir", self.host.data, check=False)
        self.host.data.mkdir(exist_ok=True)
        self.host.kubeconfig.write_text("mine")
        refusal = self.host.martlet("up", "--no-node", "--data-dir", self.host.data, check=False)
        self.assertIn("would overwrite or delete: kubeconfig.", refusal.errors)
        self.assertEqual(self.host.kubeconfig.read_text(), "mine")
        self.host.kubeconfig.unlink()
        self.host.up("--no-node")
        self.down()
        (self.host.data / "pki/sa.key").unlink()
        start = self.host.launch(["martlet", "up", "--no-node"])
        self.assertEqual(start.wait(), 1)
        self.assertIn("pki/sa.key is missing", start.text)

    def test_purge_leaves_the_users_own_files(self) -> None:
        self.host.martlet("down", "--purge", "--data-dir", self.host.data, check=False)
        earlier = ["images/cat.png", "images/staging/cat.png", "logs/app.log", "node/pods/web/pod.yaml", "run/script", "prod.kubeconfig"]
        later = ["staging.kubeconfig", "node-x.kubeconfig", "volumes/notes", "manifests/shop.txt", "snapshots/dump.sql"]

        def write(names: list[str]) -> None:
            for name in names:
                (self.host.data / name).parent.mkdir(parents=True, exist_ok=True)
                (self.host.data / name).write_text(name)

        write(earlier)
        self.host.up()
        write(later)
        said = self.host.martlet("down", "--purge", "--data-dir", self.host.data).output
        for name in earlier + later:
            self.assertEqual((self.host.data / name).read_text(), name)
        tops = sorted({name.split("/")[0] for name in earlier + later})
        self.assertEqual(sorted(path.name for path in self.host.data.iterdir()), tops)
        self.assertIn(", ".join(tops), said)
