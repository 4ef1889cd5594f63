"""A control plane from kubeadm's files, of which each part is Kubernetes' own or Martlet's."""

import base64
import json
import os
import re
import ssl
import threading
import time

from ingress_cluster import eventually, run
from testkit.client import APIClient
from testkit.processes import start_process

ADDRESS = "10.9.9.1"
NODE = "cp"
CONFIGURATION = f"""
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: {ADDRESS}}}
nodeRegistration: {{name: {NODE}, criSocket: "unix:///none.sock"}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.0
networking: {{podSubnet: 10.244.0.0/16}}
"""


def until(what, condition):
    # Go programs start slowly on a busy machine.
    return eventually(what, condition, seconds=180)


class Client:
    """Somebody who calls an HTTPS port: with a file of certificate and key, with a token, or with nothing."""

    def __init__(self, certificate=None, token=None, host=ADDRESS, port=6443):
        self.api = APIClient(port, ssl._create_unverified_context(certfile=certificate), token, host, keep_alive=True)
        self.threads = threading.local()

    def call(self, method, path, body=None):
        """Status and answer; 0 where nobody listens."""
        if not hasattr(self.threads, "api"):
            self.threads.api = self.api.copy()
        try:
            response = self.threads.api.send(method, path, body)
        except OSError:
            return 0, ""
        return response.status, response.json() if response.body.startswith(b"{") else response.body.decode()

    def must(self, method, path, body=None):
        status, answer = self.call(method, path, body)
        assert 200 <= status < 300, (method, path, status, answer)
        return answer

    def status(self, path):
        return self.call("GET", path)[0]

    def items(self, path):
        return self.must("GET", path)["items"]

    def make(self, path, name, **fields):
        return self.must("POST", path, {**fields, "metadata": {"name": name, **fields.get("metadata", {})}})


class KubeadmCluster:
    def __init__(self, folder, martlet, kubeadm):
        self.folder, self.martlet, self.programs = folder, martlet, os.path.dirname(kubeadm)
        self.processes = {}
        # The flags that give Martlet's parts and Kubernetes' the same features.
        self.our_flags, self.their_flags = ["--emulated-version=1.34"], []
        run("ip", "link", "set", "lo", "up")
        run("ip", "address", "add", f"{ADDRESS}/32", "dev", "lo")
        # For iptables' lock.
        run("mount", "-t", "tmpfs", "run", "/run")
        self.write("kubeadm.yaml", CONFIGURATION)
        for phase in ("certs", "kubeconfig", "control-plane"):
            self.kubeadm(phase, "all")
        self.admin = self.user("super-admin")

    def write(self, name, text):
        with open(f"{self.folder}/{name}", "w") as file:
            file.write(text)
        return file.name

    def read(self, name):
        with open(f"{self.folder}/{name}") as file:
            return file.read()

    def kubeadm(self, *phase):
        run(f"{self.programs}/kubeadm", "--rootfs", self.folder, "init", "phase", *phase, "--config", "/kubeadm.yaml")

    def user(self, name):
        """Whom one of kubeadm's kubeconfig files names."""
        parts = re.findall(r"client-\w+-data: (\S+)", self.read(f"etc/kubernetes/{name}.conf"))
        return Client(self.write(f"{name}.pem", "".join(base64.b64decode(part).decode() for part in parts)))

    def start(self, name, *command):
        self.processes[name] = start_process(command, f"{self.folder}/{name}.log", cwd=self.folder)

    def start_part(self, name, is_ours, *more):
        """Starts the command of a static pod. Martlet takes a program's place by a link of its name."""
        flags = re.findall(r"^ +- (--\S+)$", self.read(f"etc/kubernetes/manifests/{name}.yaml"), re.MULTILINE)
        program = f"{self.folder if is_ours else self.programs}/{name}"
        if is_ours:
            os.symlink(self.martlet, program)
        flags += self.our_flags if is_ours else self.their_flags
        self.start(name, program, *(flag.replace("=/etc/", f"={self.folder}/etc/") for flag in flags), *more)

    def start_server(self, is_ours):
        pki = f"{self.folder}/etc/kubernetes/pki/etcd"
        self.start(
            "store", self.martlet, "store", "--data-dir=store", "--listen-client-urls=https://127.0.0.1:2379",
            "--advertise-client-urls=https://127.0.0.1:2379", f"--cert-file={pki}/server.crt",
            f"--key-file={pki}/server.key", f"--trusted-ca-file={pki}/ca.crt", "--client-cert-auth=true")  # fmt: skip
        rules = [{"level": "Metadata", "omitStages": ["RequestReceived"]}]
        policy = self.write(
            "audit.json", json.dumps({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": rules})
        )
        self.start_part("kube-apiserver", is_ours, f"--audit-policy-file={policy}", "--audit-log-path=audit")
        self.wait_for("kube-apiserver", Client(), "/readyz")

    def wait_for(self, name, client, path):
        def is_up():
            assert self.processes[name].poll() is None, f"{name} has ended"
            return client.status(path) == 200

        until(name, is_up)

    def refusals(self):
        """What the API server has refused to the parts of the control plane."""
        events = [json.loads(line) for line in self.read("audit").split("\n")[:-1]]
        parts = ("system:kube-", "system:serviceaccount:kube-system:")
        return {
            (event["user"]["username"], event["verb"], event["requestURI"])
            for event in events
            if event.get("annotations", {}).get("authorization.k8s.io/decision") == "forbid"
            and event["user"]["username"].startswith(parts)
        }

    def run_node(self):
        """Plays a kubelet, with its rights: pods of Jobs succeed, others get ready, and deleted ones go."""
        kubelet, room = self.user("kubelet"), {"cpu": "8", "memory": "8Gi", "pods": "100"}
        kubelet.make("/api/v1/nodes", NODE, status={"capacity": room, "allocatable": room})

        def serve():
            addresses, beat = {}, 0
            while True:
                if time.time() > beat + 5:
                    beat = time.time()
                    ready = {
                        "type": "Ready",
                        "status": "True",
                        "lastHeartbeatTime": time.strftime("%FT%TZ", time.gmtime()),
                    }
                    status = {"conditions": [ready], "addresses": [{"type": "InternalIP", "address": ADDRESS}]}
                    kubelet.call("PATCH", f"/api/v1/nodes/{NODE}/status", {"status": status})
                code, pods = kubelet.call("GET", f"/api/v1/pods?fieldSelector=spec.nodeName={NODE}")
                for pod in pods["items"] if code == 200 else []:
                    metadata = pod["metadata"]
                    path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}"
                    if "deletionTimestamp" in metadata and metadata["deletionGracePeriodSeconds"]:
                        kubelet.call("DELETE", path + "?gracePeriodSeconds=0")
                    elif pod["status"]["phase"] == "Pending":
                        address = addresses.setdefault(metadata["uid"], f"10.244.0.{len(addresses) + 2}")
                        status = {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}]}
                        status["conditions"] = [{"type": "Ready", "status": "True"}]
                        is_job = pod["spec"]["restartPolicy"] == "Never"
                        kubelet.call(
                            "PATCH", path + "/status", {"status": {"phase": "Succeeded"} if is_job else status}
                        )
                time.sleep(0.2)

        threading.Thread(target=serve, daemon=True).start()
        return kubelet
