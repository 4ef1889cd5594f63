"""Clusters of one test machine whose data is on a device of its own: Martlet, and Kubernetes 1.34 with etcd and containerd."""

import contextlib
import json
import os
import re
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

sys.path += [str(Path(__file__).resolve().parents[2] / folder) for folder in ("Scripts/prepare", "Tests/EndToEnd/Machines", "Tests/EndToEnd/Nodes")]
import harness
import nodes
from api import is_ready
from cluster import CLUSTER_READY, Build
from real_kubernetes import Kubernetes
from testkit.client import APIClient, APIError
from testkit.paths import PEERS
from testkit.processes import kill_process

API_PORT = 6443
NAMESPACE = "/api/v1/namespaces/default"
# What the pods run. Kubernetes' pause containers do, too.
WORKLOAD = "sleep"


class Device:
    """An ext4 file system on a loop device, whose writes the kernel counts."""

    def __init__(self, folder: Path, flush_ms: int) -> None:
        self.folder, image = folder, folder.with_suffix(".image")
        folder.mkdir()
        subprocess.run(["truncate", "--size=16G", image], check=True)
        # Otherwise the kernel would write the tables of inodes while the cluster rests.
        subprocess.run(["mkfs.ext4", "-q", "-N", "262144", "-E", "lazy_itable_init=0,lazy_journal_init=1", image], check=True)
        self._server = None
        if flush_ms:
            slow = folder.with_suffix(".slow")
            self._server = subprocess.Popen([sys.executable, Path(__file__).with_name("slow_file.py"), image, slow, str(flush_ms)], stdout=subprocess.PIPE)
            if not self._server.stdout or not self._server.stdout.readline():
                raise harness.Failure("a slow disk needs FUSE")
            image = slow
        subprocess.run(["mount", "-o", "loop,noinit_itable", image, folder], check=True)

    def counts(self) -> tuple[int, int]:
        """The bytes written and the flushes so far."""
        fields = Path(f"/sys/block/loop{os.minor(self.folder.stat().st_dev)}/stat").read_text().split()
        return int(fields[6]) * 512, int(fields[15])

    def close(self) -> None:
        subprocess.run(["umount", self.folder], check=True)
        if self._server:
            kill_process(self._server)


class SmallCluster:
    """A machine that is on. A subclass starts the cluster, and puts `pki/ca.crt` and `pki/admin.token` into `data`."""

    pod_settings: dict[str, Any] = {}

    def __init__(self, site: harness.Site, flush_ms: int) -> None:
        name = f"small{len(site.machines)}"
        self.device = Device(harness.scratch() / f"{name}-device", flush_ms)
        self.data = self.device.folder / "data"
        self.machine = site.add(name)

    def start(self) -> None:
        raise NotImplementedError

    def close(self) -> None:
        self.machine.lose_power()
        self.device.close()

    @property
    def api(self) -> APIClient:
        return APIClient.from_pki(self.data / "pki", port=API_PORT, seconds=300, new_socket=self.machine.new_socket)

    def wait_until_ready(self) -> None:
        def is_open() -> bool:
            self.api.request("GET", f"{NAMESPACE}/serviceaccounts/default")
            node = self.api.request("GET", f"/api/v1/nodes/{self.machine.name}").json()
            return is_ready(node) and not node["spec"].get("taints")

        harness.wait_until(f"{self.machine} takes pods", is_open, 240, (OSError, APIError), interval=0.5)

    def pids(self) -> list[int]:
        """All processes of the machine, but for its init and the pods' own."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                program = Path((process / "cmdline").read_text().split("\0")[0]).name
                is_inside = re.search(f"/{self.machine.disk.name}(/|$)", (process / "cgroup").read_text(), re.MULTILINE)
                if is_inside and program not in ("", WORKLOAD, Path(sys.executable).name):
                    found.append(int(process.name))
        return found

    def mebibytes(self, kind: str) -> float:
        """Sums a line of `smaps_rollup`, such as Pss."""
        total = 0
        for pid in self.pids():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                total += sum(map(int, re.findall(rf"^{kind}:\s+(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text(), re.MULTILINE)))
        return total / 1024


class MartletCluster(SmallCluster):
    def __init__(self, site: harness.Site, flush_ms: int, program: Path, flags: Sequence[str] = ()) -> None:
        super().__init__(site, flush_ms)
        self.flags = flags
        # Each machine gets its own copy, or they would share the program's pages.
        Build(program).install(self.machine)

    def start(self) -> None:
        command = ["martlet", "up", "--data-dir", str(self.data), "--preload-image", str(nodes.busybox_image("busybox")), *self.flags]
        self.machine.start(command, "up").wait_for_text(CLUSTER_READY, 240)


class KubernetesCluster(SmallCluster):
    """Has no proxy, DNS, Ingress or backups, and its pods use the machine's network."""

    pod_settings = {"hostNetwork": True}

    def start(self) -> None:
        real = Kubernetes(self.data, API_PORT)
        real.prepare()
        self._prepare_machine()
        self.machine.start(["containerd", "--config", self.data / "containerd.toml"], "containerd").wait_for_text("containerd successfully booted")
        for layout in nodes.busybox_image("busybox"), nodes.busybox_image("pause", "localhost/pause:1", f'["{WORKLOAD}","2147483647"]'):
            self.machine.run(["sh", "-ec", f"tar -cC {layout} . | ctr -n k8s.io images import -"])
        self.machine.start([PEERS / "etcd", "--data-dir", self.data / "etcd"], "etcd")
        self.machine.start(real.api_server("http://127.0.0.1:2379"), "apiserver")
        harness.wait_until("kube-apiserver is ready", lambda: self.api.request("GET", "/readyz"), 240, (OSError, APIError), interval=0.5)
        self.machine.start(real.scheduler(), "scheduler")
        self.machine.start(real.controller_manager(), "controllers")
        self.machine.start([real.programs / "kubelet", "--config", self.data / "kubelet.json", "--kubeconfig", self.data / "kubeconfig",
                            "--root-dir", self.data / "kubelet"], "kubelet")

    def _prepare_machine(self) -> None:
        (self.data / "containerd.toml").write_text(f'root = "{self.data}/containerd"\n' + nodes.CONTAINERD_CONFIGURATION)
        (self.data / "kubelet.json").write_text(json.dumps({
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "cgroupDriver": "cgroupfs", "failSwapOn": False,
            "containerRuntimeEndpoint": nodes.CONTAINERD_SOCKET, "authentication": {"x509": {"clientCAFile": str(self.data / "pki/ca.crt")}}}))
        # A node without a pod network isn't ready.
        (self.data / "pods.conflist").write_text(json.dumps({
            "cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}))
        self.machine.run(["install", "-D", self.data / "pods.conflist", "/etc/cni/net.d/pods.conflist"])
        for name, value in nodes.KUBELET_SYSCTLS.items():
            self.machine.run(["sh", "-ec", f"f=$(mktemp -p /run); echo {value} >$f; mount --bind $f /proc/sys/{name}"])
