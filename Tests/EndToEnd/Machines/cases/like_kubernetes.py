"""Details of kubelet, kube-proxy and kube-apiserver on which backup agents and Kubernetes' own tests rely."""

import json
import os
import signal
import subprocess

import images
import shop
from api import manifest
from harness import CommandFailed, wait_until

from .case import NAMESPACE, Case, quick, run_back, traces, wait_for_pod

PODS = "/var/lib/kubelet/pods"


class LikeKubernetes(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.host = cls.cluster.install("one")
        cls.host.flags += ["--store-ports", "2379"]
        cls.fresh = traces(cls.host.machine)
        cls.api = cls.cluster.found(cls.host).api
        shop.make_namespace(cls.api, NAMESPACE)

    def kubectl(self, *words):
        return self.host.kubectl("-n", NAMESPACE, *words).output

    def shell(self, script, pod=None):
        return self.kubectl("exec", pod, "--", "sh", "-ec", script) if pod else self.host.machine.run(["sh", "-ec", script]).output

    def start(self, name, volumes, limits=({},), waits=True, **spec):
        box = {"image": images.reference("back", 1), "command": ["sleep", "999"],
               "volumeMounts": [{"name": key, "mountPath": f"/{key}", "mountPropagation": "HostToContainer" if key == "pods" else "None"}
                                for key in volumes]}
        self.api.apply(manifest("Pod", name, NAMESPACE, spec={
            "containers": [box | {"name": f"c{number}", "resources": {"limits": each}} for number, each in enumerate(limits)],
            "volumes": [{"name": key, **source} for key, source in volumes.items()], "terminationGracePeriodSeconds": 1, **spec}))
        if waits:
            wait_for_pod(self.api, name)
        return self.api.get("Pod", name, NAMESPACE)["metadata"]["uid"]

    def claim(self, name, size="32Mi", device=None, kind="ext4"):
        spec = {"accessModes": ["ReadWriteOnce"]}
        if device:
            spec["storageClassName"] = "disks"
            here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
            self.api.apply(
                manifest("StorageClass", "disks", provisioner="kubernetes.io/no-provisioner", allowVolumeExpansion=True),
                manifest("PersistentVolume", name, spec=spec | {
                    "capacity": {"storage": size}, "local": {"path": device, "fsType": kind},
                    "nodeAffinity": {"required": {"nodeSelectorTerms": [here]}}}))
        self.api.apply(manifest("PersistentVolumeClaim", name, NAMESPACE, spec=spec | {"resources": {"requests": {"storage": size}}}))
        return {"data": {"persistentVolumeClaim": {"claimName": name}}}

    def device(self, name, content):
        file = self.host.machine.disk / name
        file.write_bytes(content)
        device = subprocess.check_output(["losetup", "--find", "--show", file], text=True).strip()
        self.addCleanup(subprocess.run, ["losetup", "--detach", device], check=True)
        return file, device

    @quick
    def test_a_backup_agent_reads_the_volumes(self):
        agent = self.start("agent", {"pods": {"hostPath": {"path": PODS}}})
        self.api.apply(manifest("ConfigMap", "c", NAMESPACE, data={"f": "settings\n"}))
        uid = self.start("app", self.claim("kept") | {
            "disk": {"emptyDir": {}}, "memory": {"emptyDir": {"medium": "Memory"}}, "settings": {"configMap": {"name": "c"}}})
        self.shell("for name in data disk memory; do echo $name >/$name/f; done", "app")
        volume = self.api.get("PersistentVolumeClaim", "kept", NAMESPACE)["spec"]["volumeName"]
        read = f"cd /pods/{agent}/../{uid}/volumes; cat *~local-volume/{volume}/f *~empty-dir/*/f *~configmap/settings/f"
        self.assertEqual(self.shell(read, "agent").split(), ["data", "disk", "memory", "settings"])

        # Remove the pod's kubelet-style volume folder, which an earlier release didn't create.
        self.host.stop(signal.SIGTERM)
        self.shell(f"cd {PODS}/{uid}/volumes; umount *~[lec]*/*; rmdir */* * ../volumes; rm {self.host.data}/*/pods/{uid}/kubelet-folder")
        self.host.up()
        self.assertEqual(len(wait_until("the folder is back", lambda: self.shell(read, "agent"), 60, (CommandFailed,)).split()), 4)
        self.assertEqual(self.api.get("Pod", "app", NAMESPACE)["status"]["containerStatuses"][0]["restartCount"], 0)
        self.kubectl("delete", "pod", "app")
        self.assertNotIn(uid, self.shell(f"ls {PODS}; cat /proc/mounts"))
        self.assertEqual(self.shell(f"cat {self.host.data}/*/volumes/{volume}/f"), "data\n")

    @quick
    def test_a_blank_device_is_formatted_once(self):
        volumes = self.claim("blank", device=self.device("blank", bytes(32 << 20))[1])
        for name in "first", "second":
            self.start(name, volumes, securityContext={"runAsUser": 7, "fsGroup": 77})
            self.shell(f"echo {name} >>/data/f", name)
        self.kubectl("delete", "pod", "first", "second")
        self.assertNotIn("local-volume/blank", self.shell("cat /proc/mounts"))
        self.start("third", volumes)
        self.assertEqual(self.shell("cat /data/f; stat -c %g /data/f", "third").split(), ["first", "second", "77"])
        self.kubectl("delete", "pod", "third")

    def test_a_device_grows(self):
        """Needs XFS and xfsprogs: growing ext4 takes CAP_SYS_RESOURCE, which containers often lack."""
        file, device = self.device("growing", bytes(320 << 20))
        self.start("growing", self.claim("growing", "320Mi", device, "xfs"))
        os.truncate(file, 900 << 20)
        subprocess.run(["losetup", "--set-capacity", device], check=True)
        self.claim("growing", "900Mi", device, "xfs")
        wait_until("the claim has grown", lambda: "900Mi" in self.kubectl("get", "pvc/growing", "-o", "jsonpath={.status.capacity}"), 60)
        self.assertGreater(int(self.shell("df -m /data", "growing").split()[-5]), 800)
        self.kubectl("delete", "pod", "growing")

    @quick
    def test_a_device_with_unknown_content_is_left_alone(self):
        content = bytes((32 << 20) - 4) + b"data"
        file, device = self.device("raw", content)
        self.start("refused", self.claim("raw", device=device), waits=False)
        wait_until("an event says why", lambda: "is formatted only if" in self.kubectl("get", "events"))
        self.kubectl("delete", "pod", "refused")
        self.assertTrue(file.read_bytes() == content)

    @quick
    def test_a_pod_has_the_sum_of_its_limits(self):
        uid = self.start("sum", {}, [{"cpu": "200m", "memory": "32Mi"}] * 2)
        read = (f"cd /sys/fs/cgroup; p=martlet/pod{uid}; "
                "cut -d' ' -f1 $p/cpu.max $p/memory.max || cat cpu/$p/cpu.cfs_quota_us memory/$p/memory.limit_in_bytes")
        self.assertEqual(self.shell(read).split(), ["40000", str(64 << 20)])
        for cpu, memory in (500, 100), (100, 24):
            amounts = {"cpu": f"{cpu}m", "memory": f"{memory}Mi"}
            patch = {"spec": {"containers": [{"name": "c1", "resources": {"limits": amounts, "requests": amounts}}]}}
            self.kubectl("patch", "pod/sum", "--subresource=resize", "-p", json.dumps(patch))
            expected = [str((200 + cpu) * 100), str((32 + memory) << 20)]
            wait_until(f"the pod has {expected}", lambda expected=expected: self.shell(read).split() == expected, 60)

    @quick
    def test_a_headless_slice_has_names_and_no_rules(self):
        run_back(self.api, "back", "one", 30080)
        self.api.apply(shop.service("all", NAMESPACE, "back", 80, clusterIP="None"))
        pod, service = self.api.get("Pod", "back", NAMESPACE)["status"]["podIP"], self.api.get("Service", "back", NAMESPACE)["spec"]["clusterIP"]
        for address, name in (pod, ".all.cases.svc"), (service, "back.cases.svc"):
            self.assertIn(name, wait_until("PTR", lambda address=address: self.shell(f"nslookup {address}", "back"), 60, (CommandFailed,)))
        extra = manifest("EndpointSlice", "extra", NAMESPACE, addressType="IPv4", ports=[{"name": "http", "port": 80}],
                         endpoints=[{"addresses": ["192.0.2.77"]}])
        extra["metadata"]["labels"] = {"kubernetes.io/service-name": "back"}
        self.api.apply(extra)
        wait_until("the slice has rules", lambda: "192.0.2.77" in self.shell("nft list ruleset"))
        self.kubectl("label", "endpointslice/extra", "service.kubernetes.io/headless=")
        wait_until("it has none", lambda: "192.0.2.77" not in self.shell("nft list ruleset"))

    @quick
    def test_a_bookmark_of_any_table_has_one_row(self):
        query = "watch=1&sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan&timeoutSeconds=2"
        kinds = [line.split() for line in self.kubectl("api-resources", "--verbs=watch", "--no-headers").splitlines()]
        urls = [f"https://127.0.0.1:6443/{'apis' if '/' in kind[-3] else 'api'}/{kind[-3]}/{kind[0]}?{query}" for kind in kinds]
        self.host.machine.run([
            "curl", "--parallel", "--parallel-max", "100", "--cacert", self.host.data / "pki/ca.crt",
            "-H", "Accept: application/json;as=Table;g=meta.k8s.io;v=v1", "--oauth2-bearer", (self.host.data / "pki/admin.token").read_text().strip(),
            *(word for number, url in enumerate(urls) for word in (url, "-o", f"watch-{number}"))])
        self.assertGreater(len(urls), 50)
        for number in range(len(urls)):
            events = map(json.loads, (self.host.machine.disk / f"watch-{number}").read_text().splitlines())
            (row,) = next(event for event in events if event["type"] == "BOOKMARK")["object"]["rows"]
            self.assertEqual(row["object"]["metadata"]["annotations"], {"k8s.io/initial-events-end": "true"})

    @quick
    def test_down_unmounts_and_keeps_the_data(self):
        self.start("last", self.claim("last"))
        self.shell("echo kept >/data/last", "last")
        self.host.martlet("down", "--data-dir", self.host.data)
        self.assert_no_traces(self.host.machine, self.fresh)
        self.assertEqual(self.shell(f"test ! -e {PODS}; cat {self.host.data}/*/volumes/*/last"), "kept\n")
