"""Machines that join a cluster of one, and machines that must not."""

import hashlib
import json
import shutil
import signal
import time
from pathlib import Path
from typing import Callable, ClassVar

import images
import shop
from cluster import CLUSTER_READY, NODE_READY, Host, ready_nodes

from .case import NAMESPACE, Case, ask, quick, run_back, traces
from .encryption import encrypt, password, put_secret

ROLES = {"worker": [], "control plane": ["--control-plane"]}


def changed(command: list[str], flag: str) -> list[str]:
    """The command with a typing error in the last character of a flag's value."""
    index = command.index(flag) + 1
    wrong = command[index][:-1] + ("1" if command[index][-1] == "0" else "0")
    return [*command[:index], wrong, *command[index + 1:]]


def take(command: list[str], flag: str) -> str:
    """Removes a flag from the command, and returns its value."""
    index = command.index(flag)
    command.pop(index)
    return command.pop(index)


def credentials(directory: Path) -> dict[str, str]:
    files = [file for pattern in ("*.key", "*.crt", "*kubeconfig") for file in directory.rglob(pattern)]
    return {str(file): hashlib.sha256(file.read_bytes()).hexdigest() for file in files}


class Joining(Case):
    first: ClassVar[Host]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.first = cls.cluster.found(cls.cluster.install("first"))

    def newcomer(self, name: str = "newcomer") -> Host:
        host = Host(self.site.add(name), self.build)
        self.addCleanup(host.machine.lose_power)
        return host

    def assert_refused(self, host: Host, command: list[str], cause: str) -> None:
        """The command fails and names the cause. Neither the machine nor the cluster has changed."""
        before, keys = traces(host.machine), credentials(host.data)
        nodes, members = ready_nodes(self.first.api), self.first.store_members()
        outcome = host.machine.run([*command, "--data-dir", host.data], check=False, seconds=60)
        self.assertGreater(outcome.status, 0, outcome)
        self.assertRegex(outcome.errors, f"(?is){cause}")
        self.assert_no_traces(host.machine, before)
        self.assertEqual(credentials(host.data), keys)
        self.assertEqual(ready_nodes(self.first.api), nodes)
        self.assertEqual({node["metadata"]["name"] for node in self.first.api.items("Node")}, set(nodes))
        self.assertEqual(self.first.store_members(), members)

    def assert_hidden(self, host: Host, *secrets: str) -> None:
        shown = f"{host.machine.processes()} {host.machine.environments()}"
        self.assertIn("--join", shown)
        self.assertIn("PATH=", shown)
        for secret in secrets:
            self.assertNotIn(secret, shown)

    def assert_both_refused(self, spoil: Callable[[list[str]], list[str]], cause: str, *flags: str) -> None:
        for role, role_flags in ROLES.items():
            with self.subTest(role):
                self.assert_refused(self.newcomer(), spoil(self.first.join_command(*role_flags, *flags)), cause)

    @quick
    def test_a_wrong_token(self) -> None:
        self.assert_both_refused(lambda command: changed(command, "--token"), "token")

    def test_an_expired_token(self) -> None:
        def expire(command: list[str]) -> list[str]:
            time.sleep(2)
            return command

        self.assert_both_refused(expire, "token.*expired", "--ttl", "1s")

    def test_a_deleted_token(self) -> None:
        def delete(command: list[str]) -> list[str]:
            token = command[command.index("--token") + 1]
            self.first.martlet("token", "delete", token, "--kubeconfig", self.first.kubeconfig)
            return command

        self.assert_both_refused(delete, "token")

    @quick
    def test_a_wrong_hash_of_the_authority(self) -> None:
        self.assert_both_refused(lambda command: changed(command, "--ca-cert-hash"), "hash")

    @quick
    def test_a_wrong_certificate_key(self) -> None:
        command = changed(self.first.join_command("--control-plane"), "--certificate-key")
        self.assert_refused(self.newcomer(), command, "certificate.key")

    @quick
    def test_a_name_that_is_taken(self) -> None:
        self.assert_refused(self.newcomer("first"), self.first.join_command("--control-plane"), "first.*--node-name")

    def test_a_name_that_is_taken_for_a_worker(self) -> None:
        # Not quick: the worker waits 20 s for somebody to approve its certificate.
        self.assert_refused(self.newcomer("first"), self.first.join_command(), "first.*--node-name")

    def test_a_worker_that_is_started_under_another_name(self) -> None:
        host = self.newcomer("named")
        host.launch(self.first.join_command()).wait_for_text("The node is ready")
        host.stop(signal.SIGTERM)
        outcome = host.martlet("up", "--node-name=other", "--data-dir", host.data, check=False)
        self.assertRegex(outcome.errors, "has joined as named, not other.*martlet leave")
        host.launch(["martlet", "up"]).wait_for_text("The node is ready")
        host.martlet("leave", "--data-dir", host.data)
        self.assertIn("has already left", host.martlet("leave", "--data-dir", host.data).output)

    def test_a_clock_that_is_off(self) -> None:
        if not shutil.which("faketime"):
            self.skipTest("Debian's package faketime is missing")
        for role, flags in ROLES.items():
            for offset in ("-2d", "+400d"):
                with self.subTest(role, offset=offset):
                    # Not LD_PRELOAD alone: then the library calls setenv, and Swift no longer finds its arguments.
                    faketime = ["faketime", "-m", "--exclude-monotonic", "-f", offset]
                    self.assert_refused(self.newcomer(), faketime + self.first.join_command(*flags), "clock")

    def test_the_data_directory_of_another_cluster(self) -> None:
        other = self.newcomer("other")
        other.up()
        shop.make_namespace(other.api, "precious")
        other.stop(signal.SIGINT)
        for role, flags in ROLES.items():
            with self.subTest(role):
                self.assert_refused(other, self.first.join_command(*flags), "(other|different|own) cluster")
        other.up()
        self.assertEqual(other.api.get("Namespace", "precious")["status"]["phase"], "Active")

    def test_the_data_directory_of_another_clusters_worker(self) -> None:
        other, worker = self.newcomer("other"), self.newcomer()
        other.up()
        worker.launch(other.join_command()).wait_for_text(NODE_READY)
        worker.stop(signal.SIGINT)
        for role, flags in ROLES.items():
            with self.subTest(role):
                self.assert_refused(worker, self.first.join_command(*flags), "(other|different) cluster")

    @quick
    def test_a_worker_that_was_refused_joins_and_runs_pods(self) -> None:
        # Its host name is no valid node name, and its package has brought an image.
        worker = self.cluster.install("_Worker")
        worker.name = "worker"
        self.assert_refused(worker, changed(self.first.join_command(), "--token"), "token")
        worker.machine.run(["mkdir", "-p", "/usr/share/martlet/images"])
        worker.machine.run(["cp", "-r", images.layout("front", 2), "/usr/share/martlet/images/front"])
        self.cluster.join_worker(worker)
        self.assertIn(images.reference("front", 2), worker.martlet("image", "list", "--data-dir", worker.data).output)
        self.assert_hidden(worker, take(list(worker.joined_by), "--token"))
        self.cluster.wait_until_whole()
        run_back(self.first.api, "there", "worker", 30080)
        run_back(self.first.api, "here", "first", 30081)
        for host in (self.first, worker):
            for port in (30080, 30081):
                self.assertEqual(ask(host.address, port), ["back"])
        self.assertEqual(self.first.kubectl("logs", "-n", NAMESPACE, "there").output, "back is listening\n")
        fetch = ["wget", "-qO-", f"http://here:8080{shop.PATH}"]
        self.assertEqual(self.first.kubectl("exec", "-n", NAMESPACE, "there", "--", *fetch).output, "back\n")

    @quick
    def test_a_command_from_before_encryption_gets_todays_keys_and_its_secrets_are_forgotten(self) -> None:
        command = [*self.first.join_command("--control-plane"), "--no-node"]
        encrypt(self.first, "enable")
        key = put_secret(self.first, "old")
        late = self.newcomer("late")
        # The service's command, as an earlier release stored it.
        stored = json.dumps({"arguments": [*command[1:], "--data-dir", str(late.data)]})
        late.machine.run(["sh", "-c", 'mkdir -p /etc/martlet && echo "$0" >/etc/martlet/service.json', stored])
        token, certificate_key = take(command, "--token"), take(command, "--certificate-key")
        key_file = late.machine.disk / "key"
        key_file.write_text(f"\ufeff{certificate_key}\r\n")
        command += ["--certificate-key-file", str(key_file)]
        late.launch(command, {"MARTLET_TOKEN": token}).wait_for_text(CLUSTER_READY)

        self.assertNotEqual(key, "identity")
        self.assertEqual((password(late, "old"), put_secret(late, "new")), ("old", key))
        self.assert_hidden(late, token, certificate_key)
        kept = json.loads(late.machine.run(["cat", "/etc/martlet/service.json"]).output)["arguments"]
        self.assertEqual(kept, [*command[1:-2], "--data-dir", str(late.data)])
        late.stop(signal.SIGTERM)
        late.machine.start(["martlet", "service", "run"], "service").wait_for_text(CLUSTER_READY)
