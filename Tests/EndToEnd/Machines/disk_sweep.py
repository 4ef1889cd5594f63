"""Lets each kind of write fail in turn, and damages each kind of file, on test machines. Needs root.

After each fault a running pod must still have its process, a failure must name its cause, and the same operation must
work when it is repeated. A start that refuses a damaged file must name it, and the remedy that it prints is tried.
`found` is a new control plane's first start, and `start` a later one.
`store` fails the writes and damages the files of one of three store members, which must become healthy again.
"""

import argparse
import collections
import errno
import functools
import itertools
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tarfile
from pathlib import Path

import harness
import registry
import shop
from api import APIError, manifest
from cases.case import NAMESPACE, run_back, wait_for_pod
from cluster import CLUSTER_READY, NODE_READY, SHORT_TIMEOUTS, Build, MachineCluster
from company_day import existing_file
from harness import Failure, wait_until
from testkit.paths import DEFAULT_PROGRAM_HELP, default_program

OPERATIONS = ["start", "pull", "pod", "join", "snapshot", "files", "store", "found"]
ERRORS = [errno.ENOSPC, errno.EROFS, errno.EIO]
DAMAGES = {
    "truncate": lambda path: os.truncate(path, path.stat().st_size // 2),
    "empty": lambda path: os.truncate(path, 0),
    "remove": os.unlink,
}
# Files that are never damaged: other store members' files, snapshots, users' files, images' content, and a running program.
SPARED = re.compile(r"^store/(?!m1/)|^snapshots/|registries.yaml|/upper/|/layers/|/blobs/|/pause$")
# Files whose removal (True) or damage (False) invalidates credentials, and doesn't stop a start.
WARNED = {("pki/admin.token", False)}


class Refusal(Failure):
    """A command has failed, or a pod got warnings. The message is the text that the user sees."""


class Sweep:
    def __init__(self, site, binary, has_three_members):
        self.cluster = MachineCluster(site, Build(binary), SHORT_TIMEOUTS)
        self.control = harness.scratch() / "faults"
        self.control.mkdir()
        # failing_writes.c derives a write's kind from its path, and a number of another length could change the kind.
        self.numbers = itertools.count(1000)
        self.first = self.install("first")
        self.first.flags += ["--root-dir", "private"]
        if not has_three_members:
            self.first.flags += ["--store-ports", "2379"]
        registry.serve(self.first)
        self.api = self.cluster.found(self.first).api
        run_back(self.api, "bystander", "first", 30080)
        self.joining = None
        # The network has fewer addresses than there are new machines.
        self.spare_address = site.new_address()
        self.outcomes = collections.Counter()

    def install(self, name, address=None):
        host = self.cluster.install(name, address=address)
        library = host.machine.disk / "failing_writes.so"
        subprocess.run([Path(shutil.which("swift")).resolve().with_name("clang"), "-shared", "-fPIC", "-o", library,
                        f'-DDATA="{host.data}"', f'-DCONTROL="{self.control}"', Path(__file__).with_name("failing_writes.c")], check=True)
        # Shims and crun don't inherit the environment, so LD_PRELOAD wouldn't reach them.
        host.machine.run(["sh", "-c", f"echo {library} >/etc/ld.so.preload"])
        return host

    def launch(self, host):
        host.launch(host.joined_by or ["martlet", "up"])
        try:
            host.service.wait_for_text(NODE_READY if host.joined_by else CLUSTER_READY)
        except Failure:
            if host.service.poll() is not None:
                raise Refusal(host.service.text) from None
            raise

    def start(self):
        self.first.stop(signal.SIGTERM)
        self.launch(self.first)

    def pod(self, version=1, node="first"):
        name, spec = f"pod-{next(self.numbers)}", shop.pod_spec("front", version) | {"nodeName": node}
        spec["containers"][0]["imagePullPolicy"] = "IfNotPresent"
        self.api.apply(manifest("Pod", name, NAMESPACE, spec=spec))
        try:
            wait_for_pod(self.api, name)
        finally:
            self.api.delete("Pod", name, NAMESPACE)
        wait_until(f"{name} is gone", lambda: all(pod["metadata"]["name"] != name for pod in self.api.items("Pod")), 60, (APIError,))
        events = [event for event in self.api.items("Event", NAMESPACE) if event["involvedObject"]["name"] == name]
        if warnings := [event["message"] for event in events if event["reason"].startswith("Failed")]:
            raise Refusal("\n".join(warnings))

    def pull(self):
        self.pod(version=next(self.numbers))

    def join(self):
        host = self.joining = self.joining or self.install(f"worker-{next(self.numbers)}", self.spare_address)
        host.flags, host.joined_by = [], self.first.join_command()
        self.launch(host)
        self.drop_new_machine()
        self.api.delete("Node", host.name)

    def found(self):
        host = self.joining = self.joining or self.install(f"founder-{next(self.numbers)}", self.spare_address)
        host.flags = ["--no-node", "--store-ports", "2379"]
        self.launch(host)
        host.api.items("Namespace")
        self.drop_new_machine()

    def drop_new_machine(self):
        if self.joining:
            self.joining.machine.lose_power()
            shutil.rmtree(self.joining.data, ignore_errors=True)
        self.joining = None

    def snapshot(self):
        shutil.rmtree(self.first.data / "snapshots", ignore_errors=True)
        outcome = self.first.martlet("snapshot", "save", "--data-dir", self.first.data, check=False)
        if outcome.status:
            raise Refusal(outcome.errors)

    def store(self):
        self.start()
        self.wait_for_store()

    def wait_for_store(self):
        wait_until("all members are healthy", lambda: not self.first.martlet("ctl", "endpoint", "health", "--cluster", check=False).status)

    def write_faults(self, name):
        operation, kinds = getattr(self, name), self.control / "kinds"
        kinds.touch()
        operation()
        # crun keeps its state in memory.
        found = [kind for kind in dict.fromkeys(kinds.read_text().splitlines()) if "/memory/crun/" not in kind]
        found = [kind for kind in found if (" store/" in kind) == (name == "store") or name == "found"]
        kinds.unlink()
        if name == "pull":
            found = [kind for kind in found if "images/" in kind]
        return {f"{name}: {errno.errorcode[number]} at {kind}": functools.partial(self.fail_write, operation, number, kind)
                for kind in found for number in ERRORS}

    def fail_write(self, operation, number, kind):
        fault = self.control / "fault"
        fault.symlink_to(f"{number} {kind}")
        try:
            operation()
            return "not reached" if fault.is_symlink() else "unaffected"
        except Refusal as refusal:
            operation()
            # crun writes below /rootfs/ and reports no errno, so Martlet can only list the likely causes.
            is_hinted = "/rootfs/" in kind and "full, read-only or failing" in str(refusal)
            if os.strerror(number).lower() not in str(refusal).lower() and not is_hinted:
                raise Failure(f"the cause is not named: {refusal}") from None
            return "reported, and recovered"
        finally:
            fault.unlink(missing_ok=True)

    def faults(self, name):
        if name == "found":
            # The first machine's store would trigger the faults that are meant for the new control plane.
            self.first.stop(signal.SIGTERM)
        if name == "store":
            return self.write_faults(name) | self.file_faults(name, [self.first])
        if name != "files":
            return self.write_faults(name)
        worker = self.cluster.join_worker(self.cluster.install("worker"))
        run_back(self.api, "other-bystander", "worker", 30081)
        self.snapshot()
        return self.file_faults(name, [self.first, worker])

    def file_faults(self, name, hosts):
        return {f"{name}: {damage} {host}/{kind}": functools.partial(self.damage, host, kind, DAMAGES[damage])
                for host in hosts for kind in self.files(host) if kind.startswith("store/") == (name == "store") for damage in DAMAGES}

    @staticmethod
    def files(host):
        names = [str(path.relative_to(host.data)) for path in sorted(host.data.rglob("*")) if path.is_file() and not path.is_symlink()]
        return {re.sub(r"[0-9a-f-]{8,}|\d+", "#", name): host.data / name for name in names if not SPARED.search(name)}

    def damage(self, host, kind, harm):
        def content():
            return path.read_bytes() if path.exists() else None

        host.stop(signal.SIGTERM)
        if not (path := self.files(host).get(kind)):
            self.launch(host)
            return "not reached"
        intact = shutil.copy(path, self.control / "intact")
        harm(path)
        damaged = content()
        try:
            self.launch(host)
            self.pod(node=host.name)
            self.wait_for_store()
            if (kind, damaged is None) in WARNED and kind not in host.service.text:
                raise Failure(f"the start doesn't name the file: {host.service.text}")
            return "recovered"
        except Refusal as refusal:
            if path.name not in str(refusal):
                raise Failure(f"the file is not named: {refusal}") from None
            if "from a snapshot" in str(refusal):
                with tarfile.open(max(self.first.data.glob("snapshots/[!.]*"), key=os.path.getmtime)) as archive:
                    path.write_bytes(archive.extractfile(str(path.relative_to(host.data))).read())
                self.launch(host)
                return "refused, and restored from a snapshot"
            return "refused: " + str(refusal).splitlines()[-1].replace(f"{host.data}/", "")
        finally:
            if not kind.startswith("store/") and content() == damaged and path.parent.exists():
                shutil.copy(intact, path)
            if host.service.poll() is not None:
                self.launch(host)

    def run(self, label, trial):
        def bystanders():
            return {(host, container) for host in self.cluster.hosts for container in host.containers() if container[0] == "back"}

        before = bystanders()
        try:
            outcome = trial()
            if not before or bystanders() != before:
                raise Failure(f"the running containers were {before}, and are {bystanders()}")
            self.outcomes[outcome.partition(":")[0]] += 1
            print(f"ok     {label}: {outcome}")
        except Failure as failure:
            self.outcomes["failed"] += 1
            print(f"FAILED {label}: {failure}")
            self.drop_new_machine()


def main():
    parser = argparse.ArgumentParser(prog="Tests/Long/disk-faults", description=__doc__)
    parser.add_argument("--binary", type=existing_file, default=str(default_program()), help=DEFAULT_PROGRAM_HELP)
    parser.add_argument("--only", nargs="+", choices=OPERATIONS, default=OPERATIONS)
    parser.add_argument("--filter", type=re.compile, default="", metavar="REGEX", help="run the faults whose lines match")
    parser.add_argument("--sample", type=int, metavar="N", help="run so many faults of each operation, drawn at random")
    parser.add_argument("--one-variant", action="store_true", help="draw one error for each write, and one damage for each file")
    arguments = parser.parse_args()
    harness.go_outside()
    with harness.Site() as site:
        sweep = Sweep(site, arguments.binary, "store" in arguments.only)
        for name in sorted(arguments.only, key=OPERATIONS.index):
            faults = sweep.faults(name)
            labels = list(filter(arguments.filter.search, faults))
            if arguments.one_variant:
                labels = sorted({label.split(maxsplit=2)[2]: label for label in random.sample(labels, len(labels))}.values())
            print(f"{name}: {len(labels)} faults")
            for label in random.sample(labels, min(arguments.sample, len(labels))) if arguments.sample else labels:
                sweep.run(label, faults[label])
    print("; ".join(f"{count} {outcome}" for outcome, count in sweep.outcomes.most_common()))
    sys.exit(sweep.outcomes["failed"] > 0 or sweep.outcomes.total() == sweep.outcomes["not reached"])


if __name__ == "__main__":
    main()
