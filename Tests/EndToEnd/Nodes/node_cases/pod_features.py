"""What a pod gets from its node, on every container runtime."""

import json
import signal

from api import is_ready, manifest
from harness import Failure, wait_until
from images import REPOSITORY
from node_case import IDLE, NodeCase, container, only, quick

SERVER = f"mkdir -p /www; echo served >/www/index.html; httpd -p 8080 -h /www; {IDLE}"


def first(pod):
    return pod["status"]["containerStatuses"][0]


def mount(name, path, **fields):
    return {"name": name, "mountPath": path, **fields}


class PodFeatures(NodeCase):
    def wait_for_output(self, pod, script, expected):
        wait_until(f"{script} prints {expected}", lambda: expected in self.exec(pod, script, check=False))

    @quick("containerd")
    def test_volumes_users_and_exec(self):
        node = self.node()
        self.api.apply(manifest("Secret", "words", self.namespace, stringData={"word": "sesame"}))
        mounts = [mount("secret", "/secret"), mount("secret", "/word", subPath="word"),
                  mount("host", "/part", subPath="a/b"), mount("memory", "/memory")]
        node.sh(f"mkdir -m 777 /run/{self.namespace}")
        security = {"runAsUser": 1000, "runAsGroup": 2000, "readOnlyRootFilesystem": True,
                    "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"},
                    "allowPrivilegeEscalation": False}
        self.create_pod("user", node, container(volumeMounts=mounts, securityContext=security),
                        securityContext={"fsGroup": 3000}, hostAliases=[{"ip": "192.0.2.9", "hostnames": ["alias"]}],
                        volumes=[{"name": "secret", "secret": {"secretName": "words", "defaultMode": 0o400}},
                                 {"name": "host", "hostPath": {"path": f"/run/{self.namespace}"}},
                                 {"name": "memory", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}])
        pod = self.wait_for_pod("user")
        self.assertRegex(first(pod)["containerID"], "^crun://" if self.kind == "embedded" else "^containerd://")
        # kubelet reports a container's user only with containerd 2.0.
        if self.kind != "kubelet":
            self.assertEqual(first(pod)["user"], {"linux": {"uid": 1000, "gid": 2000, "supplementalGroups": [2000, 3000]}})
        printed = self.exec("user", """
            id -u; id -G; cat /secret/word /word; echo; stat -fc '%T' /secret; stat -fc '%T %b' /memory; hostname -i
            grep alias /etc/hosts; grep -E '^(CapBnd|NoNewPrivs|Seccomp):' /proc/self/status | cut -f2
            touch /tmp/x 2>/dev/null || echo read-only; echo kept >/part/file; exit 3""", check=False)
        self.assertEqual(printed.splitlines(), [
            "1000", "2000 3000", "sesamesesame", "tmpfs", "tmpfs 256", pod["status"]["podIP"], "192.0.2.9\talias",
            "0" * 16, "1", "2", "read-only", "command terminated with exit code 3"])
        self.delete_pod("user")
        self.assertEqual(node.sh(f"cat /run/{self.namespace}/a/b/file"), "kept\n")
        wait_until("nothing is mounted", lambda: pod["metadata"]["uid"] not in node.sh("cat /proc/self/mountinfo"))

    def test_how_containers_end(self):
        hungry = container("sleep 1; exec tail /dev/zero", "hungry", resources={"limits": {"memory": "24Mi"}})
        self.create_pod("ends", self.node(), container("printf said >/dev/termination-log", "file"), hungry,
                        container("echo logged; exit 7", "log", terminationMessagePolicy="FallbackToLogsOnError"),
                        container(name="missing", command=["/missing"]), restartPolicy="Never")
        pod = self.wait_for_pod("ends", lambda pod: pod["status"]["phase"] == "Failed")
        ends = [status["state"]["terminated"] for status in pod["status"]["containerStatuses"]]
        self.assertEqual([(end["exitCode"], end["reason"]) for end in ends],
                         [(0, "Completed"), (137, "OOMKilled"), (7, "Error"), (128, "StartError")])
        self.assertEqual([ends[0]["message"], ends[2]["message"]], ["said", "logged\n"])

    def test_probes_and_hooks(self):
        def shell(script):
            return {"exec": {"command": ["sh", "-c", script]}}

        probed = container(
            f"echo begun; {SERVER}", volumeMounts=[mount("data", "/data")],
            lifecycle={"postStart": shell("echo start >>/data/hooks"), "preStop": shell("echo stop >>/data/hooks")},
            readinessProbe={"httpGet": {"port": 8080}, "periodSeconds": 1},
            livenessProbe={**shell("[ ! -e /sick ] || exec sleep 100"), "periodSeconds": 1, "timeoutSeconds": 5,
                           "failureThreshold": 1})
        self.create_pod("probed", self.node(), probed, volumes=[{"name": "data", "emptyDir": {}}],
                        terminationGracePeriodSeconds=30)
        self.wait_for_pod("probed")
        self.exec("probed", "touch /sick")
        self.wait_for_event("probed", "Liveness probe failed", "timed out")
        self.wait_for_pod("probed", lambda pod: first(pod)["restartCount"] == 1 and is_ready(pod))
        self.assertEqual(self.exec("probed", "cat /data/hooks").split(), ["start", "stop", "start"])
        self.assertEqual(self.kubectl("logs", "--previous", "probed"), "begun\n")

    def test_statistics_resize_and_log_rotation(self):
        node = self.node()
        noisy = container(f"head -c 2000000 /dev/zero >/file; yes $(seq 300) | head -c 11000000; {IDLE}",
                          resources={"limits": {"cpu": "500m", "memory": "64Mi"}})
        self.create_pod("noisy", node, noisy)
        self.wait_for_pod("noisy")
        wait_until("the log is rotated", lambda: node.sh(f"ls /var/log/pods/{self.namespace}_*/main/0.log.*", False))
        self.exec("noisy", "echo later >/proc/1/fd/1")
        wait_until("the new log is written", lambda: self.log("noisy").endswith("later\n"))

        def is_measured():
            pods = json.loads(self.api.text(f"/api/v1/nodes/{node.name}/proxy/stats/summary"))["pods"]
            own = [pod for pod in pods if pod["podRef"]["namespace"] == self.namespace][0]["containers"][0]
            return own["rootfs"]["usedBytes"] >= 2000000 and own["memory"]["workingSetBytes"] > 0

        wait_until("the container is measured", is_measured, tolerate=(KeyError, IndexError, Failure))
        size = {"cpu": "500m", "memory": "128Mi"}
        patch = {"spec": {"containers": [{"name": "main", "resources": {"limits": size, "requests": size}}]}}
        self.kubectl("patch", "pod", "noisy", "--subresource=resize", "-p", json.dumps(patch))
        pod = self.wait_for_pod("noisy", lambda pod: first(pod)["resources"]["limits"] == size)
        self.wait_for_output("noisy", "cd /sys/fs/cgroup; cat memory.max memory/memory.limit_in_bytes", str(128 << 20))
        self.assertEqual(first(pod)["restartCount"], 0)

    def test_terminals_attach_port_forward_and_debug(self):
        self.create_pod("web", self.node(), container(SERVER), container("read l; echo got $l", "reader", stdin=True,
                                                                        stdinOnce=True), restartPolicy="Never")
        self.wait_for_pod("web")
        control = self.lab.control
        kubectl = f"{REPOSITORY}/.cache/peers/kubectl --kubeconfig {control.kubeconfig} -n {self.namespace}"

        def output(script):
            return control.machine.run(["sh", "-c", script], check=False).output

        self.assertEqual(output(f"head -c 3000000 /dev/zero | {kubectl} exec -i web -- cat | wc -c"), "3000000\n")
        sized = "until stty size | grep 33.99; do sleep 0.1; done"
        self.assertIn("33 99", output(f"""script -qc "stty rows 33 cols 99; {kubectl} exec -it web -- sh -c '{sized}'" """))
        output(f"echo line | {kubectl} attach -i web -c reader")
        wait_until("the reader has its line", lambda: self.log("web", "reader") == "got line\n")
        forward = control.machine.start([*kubectl.split(), "port-forward", "web", "18080:8080"], "forward")
        self.addCleanup(forward.send, signal.SIGTERM)
        wait_until("the port is forwarded", lambda: output("curl -sm 5 127.0.0.1:18080") == "served\n")
        self.kubectl("debug", "web", "--image=busybox", "--image-pull-policy=Never", "--target=main", "-c=look", "--", "ps")
        wait_until("it sees the server", lambda: "httpd" in self.log("web", "look"), tolerate=(Failure,))

    # On a test machine, a kubelet takes the images' folder for a disk of its own, and then doesn't count a container's files.
    @only("embedded", "containerd")
    def test_a_pod_that_writes_too_much_is_evicted(self):
        self.create_pod("writer", self.node(), container(f"head -c 3000000 /dev/zero >/file; {IDLE}",
                                                         resources={"limits": {"ephemeral-storage": "1Mi"}}))
        self.wait_for_pod("writer", lambda pod: pod["status"]["reason"] == "Evicted")

    def test_what_is_refused_does_not_run(self):
        self.api.apply(manifest("RuntimeClass", "unknown", handler="unknown"))
        self.create_pod("handler", self.node(), runtimeClassName="unknown")
        self.create_pod("root", self.node(), securityContext={"runAsNonRoot": True})
        self.wait_for_event("handler", "FailedCreatePodSandBox", 'no runtime for "unknown" is configured')
        self.wait_for_event("root", "has runAsNonRoot and image will run as root")
        self.assertEqual([self.pod(name)["status"]["phase"] for name in ("handler", "root")], ["Pending"] * 2)

    @only("embedded", "containerd")
    def test_namespaces_and_mounts_of_the_node(self):
        node, path = self.node(), f"/run/{self.namespace}"
        node.sh(f"mkdir -p {path}/below {path}/new; mount -t tmpfs tmpfs {path}/below")
        spaces = "for name in net pid ipc; do readlink /proc/self/ns/$name; done"
        script = f"{spaces}; touch /ro/below/x 2>/dev/null || echo read-only; mount -t tmpfs tmpfs /rw/new; >/rw/new/x"
        mounts = [mount("host", "/ro", readOnly=True, recursiveReadOnly="Enabled"),
                  mount("host", "/rw", mountPropagation="Bidirectional")]
        log = self.run_pod("agent", node, container(script, securityContext={"privileged": True}, volumeMounts=mounts),
                           hostNetwork=True, hostPID=True, hostIPC=True,
                           volumes=[{"name": "host", "hostPath": {"path": path}}])
        self.assertEqual(log, node.sh(spaces) + "read-only\n")
        self.delete_pod("agent")
        node.sh(f"mountpoint {path}/below; touch {path}/below/x; ls {path}/new/x")

    @only("embedded", "containerd")
    def test_memory_pressure_evicts(self):
        node = self.own_node()
        node.start()
        self.create_pod("victim", node)
        self.wait_for_pod("victim")
        node.stop_agent()
        node.flags += ["--node-argument=--eviction-hard=memory.available<1Pi"]
        node.start()
        self.wait_for_pod("victim", lambda pod: pod["status"]["reason"] == "Evicted" and first(pod)["state"]["terminated"])

    @only("embedded", "containerd")
    def test_names_services_host_ports_and_policies(self):
        node, other = self.node(), self.lab.shared_node("embedded", 1)
        self.create_pod("web", node, container(SERVER, ports=[{"containerPort": 8080, "hostPort": 18080}]))
        self.api.patch("Pod", "web", {"metadata": {"labels": {"app": "web"}}}, self.namespace)
        self.api.apply(manifest("Service", "site", self.namespace,
                                spec={"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": 8080}]}))
        self.create_pod("near", node)
        self.create_pod("far", other)
        for pod, host in [("web", "site"), ("near", "site"), ("far", "site"), ("far", f"{node.address}:18080")]:
            self.wait_for_output(pod, f"timeout 3 wget -qO- {host}", "served")
        self.api.apply(manifest("NetworkPolicy", "closed", self.namespace, spec={"podSelector": {}}))
        for pod in ("near", "far"):
            self.wait_for_output(pod, "timeout 3 wget -qO- site || echo closed", "closed")
