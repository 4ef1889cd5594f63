#!/usr/bin/env python3
"""Runs the tutorials and the main procedures as the manual prints them, on test machines with the debug build.

Two commands have stand-ins: `Scripts/run`, which would build a release, and `martlet up --service`, which needs systemd.
Scripts/find-bugs/bare-debian runs the tutorials with the real `Scripts/run`.
"""

import json
import re
import shutil
import signal
import sys
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "Tests/Commands/Machines"))

import harness  # noqa: E402
from cluster import CLUSTER_READY, SHORT_TIMEOUTS  # noqa: E402

RUN = f"""
[ "$1" != store ] || exec {ROOT}/Scripts/prepare/three-members .build/bin/martlet-store "${{@:2}}"
exec .build/bin/martlet up --preload-image {ROOT}/.build/images/busybox {" ".join(SHORT_TIMEOUTS.flags)} "$@"
"""
WITHOUT_SYSTEMD = f"""
[ "$*" = "up --service" ] || exec .build/bin/martlet "$@"
.build/bin/martlet up --keep-pods --data-dir /var/lib/martlet --expose-metrics {" ".join(SHORT_TIMEOUTS.flags)} >service.log 2>&1 &
until grep -q '{CLUSTER_READY}' service.log; do kill -0 $! || {{ cat service.log; exit 1; }}; sleep 0.2; done
"""


def write_script(path, text):
    path.parent.mkdir(exist_ok=True)
    path.write_text("#!/bin/bash" + text)
    path.chmod(0o755)


def run_pages(machine, *pages, **environment):
    print(machine.run([ROOT / "Scripts/find-bugs/run-pages", *pages], seconds=400, environment=environment).output)


def start_store(machine, *flags):
    store = machine.start(["Scripts/run", "store", *flags], log="store")
    store.wait_for_text("The store is ready")
    return store


class Procedures(unittest.TestCase):
    def setUp(self):
        self.site = self.enterContext(harness.Site())

    def machine(self, name):
        """Returns a machine whose working directory looks like a clone after its build."""
        machine = self.site.add(name)
        (machine.disk / "Docs").symlink_to(ROOT / "Docs")
        write_script(machine.disk / "Scripts/run", RUN)
        tools = machine.disk / ".build/bin"
        tools.mkdir(parents=True)
        for path in ".build/debug/martlet", ".build/debug/martlet-store", ".cache/peers/etcdctl", ".cache/peers/kubectl":
            (tools / Path(path).name).symlink_to(ROOT / path)
        machine.environment["PATH"] = f"{machine.programs}:{tools}:{machine.environment['PATH']}"
        return machine

    def test_store(self):
        machine = self.machine("store")
        run_pages(machine, "Docs/Start/StoreTutorial.md:clone")
        (machine.disk / "backup.snap").unlink()
        store = start_store(machine)
        run_pages(machine, "Docs/Store/Members.md", "Docs/Store/Backup.md:save")
        store.send(signal.SIGINT)
        store.wait()

        peers = {"m1": "http://127.0.0.1:2380", "m2": "http://127.0.0.1:22380", "m3": "http://127.0.0.1:32380"}
        cluster = ",".join(f"{name}={url}" for name, url in peers.items())
        for name, url in peers.items():
            run_pages(machine, "Docs/Store/Backup.md:restore", NAME=name, DATA_DIR=f"restored/{name}", PEER_URL=url, CLUSTER=cluster)
        store = start_store(machine, "--data-dir", "restored")
        self.assertEqual(machine.run(["etcdctl", "get", "greeting"]).output, "greeting\nstill here\n")
        self.recover(machine, store, peers, cluster)

    def recover(self, machine, store, peers, cluster):
        def member(name, port):
            return {"DATA_DIR": f"restored/{name}", "FLAGS": (
                f"--name {name} --data-dir restored/{name} --listen-client-urls http://127.0.0.1:{port} --initial-cluster {cluster} "
                f"--listen-peer-urls {peers[name]} --initial-advertise-peer-urls {peers[name]}")}

        written = json.loads(machine.run(["etcdctl", "put", "old/a", "1", "-w", "json"]).output)
        run_pages(machine, "Docs/Store/Recovery.md:quota", PREFIX="old/", REVISION=str(written["header"]["revision"]))
        machine.run(["bash", "-c", "pid=$(cat restored/m3.pid); kill $pid; timeout 60 tail --pid $pid -f /dev/null"])
        run_pages(machine, "Docs/Store/Recovery.md:inspect", **member("m3", 32379))
        for snapshot in (machine.disk / "restored/m3/snap").glob("*.snapshot"):
            snapshot.write_bytes(b"damaged")
        run_pages(machine, "Docs/Store/Recovery.md:repair", OTHER_MEMBERS="127.0.0.1:2379,127.0.0.1:22379", **member("m3", 32379))
        self.assertTrue((machine.disk / "restored/m3/damaged-0").is_dir())
        store.send(signal.SIGINT)
        store.wait()
        run_pages(machine, "Docs/Store/Recovery.md:majority", **member("m1", 2379))

    def test_cluster(self):
        old, new = self.machine("old"), self.machine("node-1")
        (old.disk / "martlet-data").symlink_to("martlet-tutorial")
        run_pages(old, "Docs/Start/ClusterTutorial.md", "Docs/Cluster/Backup.md:save")
        old.lose_power()

        shutil.copy(old.disk / "backup.tar", new.disk)
        write_script(new.programs / "martlet", WITHOUT_SYSTEMD)
        run_pages(new, "Docs/Cluster/Backup.md:restore")
        restored = new.run("kubectl --kubeconfig /var/lib/martlet/kubeconfig set env deployment/web --list".split())
        self.assertIn("VERSION=2", restored.output)
        self.check_ports(new)

    def check_ports(self, machine):
        """The table has exactly the ports that a machine listens on or announces."""
        cells = re.findall(r"^\| (\d[^|]*)", (ROOT / "Docs/Reference/Ports.md").read_text(), re.M)
        log = machine.disk / "service.log"
        harness.wait_until("the greeting is complete", lambda: "Logs are in" in log.read_text())
        announced = re.findall(r":(\d[\d,-]*)(?:/udp)?  ", log.read_text().split(CLUSTER_READY)[1])
        listening = re.findall(r":(\d+) ", machine.run(["ss", "-Hltn"]).output)
        self.assertEqual(set(re.findall(r"\d+", " ".join(cells))), set(re.findall(r"\d+", " ".join(announced + listening))))


if __name__ == "__main__":
    harness.go_outside()
    unittest.main()
