"""The trash of deleted volumes, on a small disk that fills."""

import json
import re
import shlex
import time

import shop
from api import manifest
from cluster import HEALTHY
from harness import wait_until

from .case import NAMESPACE, Case, wait_for_pod


class Trash(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.host = cls.cluster.install("small")
        cls.host.flags += ["--store-ports", "2379"]
        cls.host.machine.run(["sh", "-ec", f"mkdir {cls.host.data}; mount -t tmpfs -o size=2g small {cls.host.data}"])
        # Only the machine sees the mount.
        cls.host.up(*cls.cluster.preloads())
        cls.host.kubeconfig = cls.host.machine.disk / "kubeconfig"
        cls.host.machine.run(["cp", cls.host.data / "kubeconfig", cls.host.kubeconfig])
        cls.api = cls.host.api
        shop.make_namespace(cls.api, NAMESPACE)

    def run_pod(self, name):
        spec = shop.pod_spec("back") | {"terminationGracePeriodSeconds": 0}
        spec["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]
        self.api.apply(manifest("Pod", name, NAMESPACE, spec=spec))
        wait_for_pod(self.api, name)

    def run_writer(self, name, mebibytes):
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        self.api.apply(manifest("PersistentVolumeClaim", name, NAMESPACE, spec=claim))
        self.run_pod(name)
        self.write(name, mebibytes)

    def write(self, pod, mebibytes):
        self.host.kubectl("exec", "-n", NAMESPACE, pod, "--", "sh", "-c", f"busybox head -c {mebibytes << 20} /dev/zero >>/data/file")

    def delete(self, name):
        self.host.kubectl("delete", "-n", NAMESPACE, "pod,pvc", name)
        wait_until(f"{name} is in the trash", lambda: name in self.claims())

    def claims(self):
        rows = self.host.martlet("trash", "--data-dir", self.host.data).output
        return [word.partition("/")[2] for word in rows.split() if word.startswith(f"{NAMESPACE}/")]

    def on_a_terminal(self, answer, *words):
        command = shlex.join(["martlet", *words, "--data-dir", str(self.host.data)])
        return self.host.machine.run(["sh", "-c", f"echo {answer} | script -qec {shlex.quote(command)} /dev/null"], check=False)

    def test_a_volume_expires(self):
        self.run_writer("brief", 1)
        volume = self.api.get("PersistentVolumeClaim", "brief", NAMESPACE)["spec"]["volumeName"]
        self.host.kubectl("annotate", "--overwrite", "pv", volume, "martlet.io/trash-retention=8s")
        self.delete("brief")
        deleted = time.monotonic()
        wait_until("it has expired", lambda: not self.claims(), 30)
        self.assertGreater(time.monotonic() - deleted, 4)
        wait_until("its files are gone", lambda: not self.host.machine.run(["find", self.host.data / "node/volumes", "-name", "file"]).output)

    def test_a_restore_prints_the_command_for_a_later_volume(self):
        data = "--data-dir", self.host.data
        self.run_writer("again", 1)
        self.delete("again")
        self.host.martlet("snapshot", "save", "earlier.tar", *data)
        self.run_writer("again", 2)
        self.host.martlet("down", *data)
        said = self.host.martlet("snapshot", "restore", "earlier.tar", "--store-ports=2379", *data).output
        self.host.up(*self.cluster.preloads())
        words = re.search(r"'martlet (undelete pvc .*?)' prints the manifests", said)[1].replace("NAMESPACE", NAMESPACE).replace("NAME", "again")
        (self.host.machine.disk / "back.yaml").write_text(self.host.martlet(*words.split(), *data).output)
        self.host.kubectl("apply", "-f", "back.yaml")
        self.run_pod("again")
        self.assertEqual(self.host.kubectl("exec", "-n", NAMESPACE, "again", "--", "sh", "-c", "wc -c </data/file").output, f"{2 << 20}\n")
        self.host.martlet("trash", "empty", *data)

    def test_a_volume_that_another_claim_has_had_does_not_come_back(self):
        data = "--data-dir", self.host.data

        def offer(claim):
            self.host.kubectl("delete", "-n", NAMESPACE, "pod,pvc", claim)
            self.host.kubectl("patch", "pv", volume, "-p", json.dumps({"spec": {"claimRef": None}}))

        self.run_writer("first", 1)
        volume = self.api.get("PersistentVolumeClaim", "first", NAMESPACE)["spec"]["volumeName"]
        self.host.kubectl("patch", "pv", volume, "-p", json.dumps({"spec": {"persistentVolumeReclaimPolicy": "Retain"}}))
        self.host.martlet("snapshot", "save", "first.tar", *data)
        offer("first")
        self.run_writer("second", 1)
        self.assertEqual(self.api.get("PersistentVolumeClaim", "second", NAMESPACE)["spec"]["volumeName"], volume)
        offer("second")
        printed = self.host.martlet("undelete", "pvc", "first", "-n", NAMESPACE, *data)
        self.assertIn(f"has since been used by the claim {NAMESPACE}/second", printed.errors)
        preview = self.host.martlet("snapshot", "restore", "first.tar", "--dry-run", "--store-ports=2379", *data).output
        self.assertIn(f"{NAMESPACE}/first ({volume}, since used by {NAMESPACE}/second)", preview)
        (self.host.machine.disk / "first.yaml").write_text(printed.output)
        self.host.kubectl("apply", "-f", "first.yaml")
        self.run_pod("first")
        self.assertEqual(self.host.kubectl("exec", "-n", NAMESPACE, "first", "--", "sh", "-c", "echo /data/*").output, "/data/*\n")
        self.host.kubectl("delete", "pv", volume)

    def test_the_oldest_volume_gives_way_to_a_living_one(self):
        for name in "older", "younger":
            self.run_writer(name, 400)
            self.delete(name)
        self.host.wait_for_verdict("2 deleted volumes, 839 MB")
        self.run_writer("living", 1)
        while "older" in self.claims():
            self.write("living", 25)
            time.sleep(0.5)
        self.assertEqual(self.claims(), ["younger"])
        events = wait_until("an event", lambda: [each for each in self.api.items("Event") if each["reason"] == "VolumeErasedEarly"])
        self.assertIn(f"{NAMESPACE}/older", events[0]["message"])
        self.assertNotRegex(json.dumps(self.api.items("Event")), "Evict|NodeHasDiskPressure")
        self.host.wait_for_verdict(HEALTHY)

    def test_commands_that_destroy_ask_on_a_terminal(self):
        self.run_writer("unwanted", 1)
        self.delete("unwanted")
        before = self.claims()
        for words, text in (("trash", "empty"), "unwanted"), (("down", "--purge"), "THE ONLY COPY"):
            refusal = self.on_a_terminal("no", *words)
            self.assertRegex(refusal.output, f"(?s){text}.*nothing was changed")
            self.assertEqual((refusal.status, self.claims()), (1, before))
        self.host.wait_for_verdict(HEALTHY)
        self.assertEqual(self.on_a_terminal("yes", "trash", "empty", f"{NAMESPACE}/unwanted").status, 0)
        undeleted = self.host.martlet("undelete", "pvc", "unwanted", "-n", NAMESPACE, "--data-dir", self.host.data)
        self.assertIn("IS GONE", undeleted.errors)
        self.assertEqual(self.claims(), before[:-1])
        self.assertEqual(self.on_a_terminal("yes", "down", "--purge").status, 0)
        self.assertEqual(self.host.machine.run(["ls", "-A", self.host.data]).output, "")
