"""An empty cluster without kubelets, whose controllers and scheduler are Martlet's or Kubernetes'."""

import contextlib
import json
import os
import shutil
import uuid

import manifests
from actions import Actions
from components_cluster import Client, KubeadmCluster, until
from metrics_server import MetricsServer
from mirror import Mirror
from objects import is_bound, path
from testkit.polling import Failure
from testkit.processes import kill_process

# A side is this word, or the path of a `martlet`.
KUBERNETES = "kubernetes"
# Nodes send no heartbeats here, and the conditions that they report must take effect within a round.
NODE_FLAGS = ["--node-monitor-grace-period=24h", "--node-monitor-period=1s", "--node-eviction-rate=50"]
# These flags shorten Kubernetes' waits, and change none of its rules.
PACE_FLAGS = [
    "--kube-api-qps=10000", "--kube-api-burst=10000",
    "--pvclaimbinder-sync-period=2s", "--resource-quota-sync-period=2s", "--horizontal-pod-autoscaler-sync-period=10s",
]  # fmt: skip


class ControlPlane(KubeadmCluster):
    def __init__(self, folder, server, kubeadm):
        super().__init__(folder, server, kubeadm)
        self.pki, self.kubeconfig = f"{folder}/etc/kubernetes/pki", f"{folder}/etc/kubernetes/super-admin.conf"
        self.metrics = MetricsServer(self.pki)
        self.side = self.mirror = None

    @contextlib.contextmanager
    def running(self, side):
        """Each use gets a new store, which is cheaper than deleting what the scenarios leave."""
        self.side, self.admin = side, self.user("super-admin")
        try:
            self._start_api()
            self.mirror = Mirror(self.admin)
            self.metrics.register(self.admin, self.mirror.views)
            for value, name in enumerate(manifests.PRIORITIES, 1):
                self.admin.make(path("priorityclasses"), name, value=value * 100)
            self.admin.make(path("priorityclasses"), "polite", value=1000, preemptionPolicy="Never")
            self.start_parts()
            yield
        except Exception:
            for name in self.processes:
                print(f"--- {name}", *self.read(f"{name}.log").splitlines()[-15:], sep="\n")
            raise
        finally:
            while self.processes:
                kill_process(self.processes.popitem()[1])
        shutil.rmtree(f"{self.folder}/store")
        os.remove(f"{self.folder}/kube-apiserver")

    def _start_api(self):
        """Unlike `start_server`, this neither syncs the store's log nor writes an audit log."""
        url, pki = "https://127.0.0.1:2379", f"{self.pki}/etcd"
        self.start(
            "store", self.martlet, "store", "--data-dir=store", "--unsafe-no-fsync", f"--listen-client-urls={url}",
            f"--advertise-client-urls={url}", f"--cert-file={pki}/server.crt", f"--key-file={pki}/server.key")  # fmt: skip
        self.start_part("kube-apiserver", True)
        self.wait_for("kube-apiserver", Client(), "/readyz")

    def start_parts(self):
        flags = [f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        if self.side == KUBERNETES:
            config = {"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration"}
            config |= {"podMaxBackoffSeconds": 1, "parallelism": 1, "clientConnection": {"kubeconfig": self.kubeconfig, "qps": -1}}
            scheduler = [f"{self.programs}/kube-scheduler", "--config=" + self.write("scheduler.json", json.dumps(config))]
            controllers = [f"{self.programs}/kube-controller-manager", f"--flex-volume-plugin-dir={self.folder}/flex", *PACE_FLAGS]
            # The TTL controller rewrites all nodes as their number grows.
            controllers.append("--controllers=*,-ttl")
        else:
            scheduler, controllers = [self.side, "scheduler"], [self.side, "controllers"]
            flags.append("--emulated-version=1.34")
        self.start("scheduler", *scheduler, *flags)
        self.start("controllers", *controllers, *flags, *NODE_FLAGS)
        self._await_canary()

    def kill_parts(self):
        for name in ("scheduler", "controllers"):
            kill_process(self.processes.pop(name))

    def check(self):
        for name, process in self.processes.items():
            if process.poll() is not None:
                raise Failure(f"{name} has exited with {process.returncode}")
        if self.mirror.failure:
            raise Failure(self.mirror.failure)

    def _await_canary(self):
        """Health checks pass before the caches are filled, so this waits until new workloads are scheduled and then collected."""
        view = self.mirror.add_view(f"canary-{uuid.uuid4().hex[:8]}")
        actions, resources = Actions(self.user("super-admin"), view), ("deployments", "statefulsets", "daemonsets")
        actions.perform([["namespace"], manifests.node("n0"), *(manifests.workload(one, name=one) for one in resources)])
        until("the canary's pods", lambda: self.check() or sum(map(is_bound, view.all("pods"))) == len(resources))
        actions.perform([["delete", "deployments", "deployments"]])
        until("the garbage collector", lambda: self.check() or not view.all("replicasets"))
