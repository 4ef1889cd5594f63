"""What a node does for pods since Kubernetes 1.35. The peer kubelet is older."""

import json
import signal
from pathlib import Path

import images
from api import is_ready
from harness import Failure, wait_until
from node_case import IDLE, NodeCase, container, only, quick
from node_cases.cri import REGISTRY, start_registry
from node_cases.pod_features import SERVER, first, mount

BOTH = ("embedded", "containerd")
DATA = [mount("data", "/data")]
# Prints the CPU quota, CPU period and memory limit of the cgroup $1, under cgroup v1 or v2.
LIMITS = ("cd /sys/fs/cgroup; cat ./$1/cpu.max ./$1/memory.max cpu/$1/cpu.cfs_quota_us cpu/$1/cpu.cfs_period_us "
          "memory/$1/memory.limit_in_bytes 2>/dev/null || true")


def rule(action, code):
    return {"restartPolicy": "Never",
            "restartPolicyRules": [{"action": action, "exitCodes": {"operator": "In", "values": [code]}}]}


def from_file(key, **fields):
    return {"name": key, "valueFrom": {"fileKeyRef": {"volumeName": "data", "path": "env", "key": key, **fields}}}


def image_volume(reference, policy="IfNotPresent"):
    return [{"name": "image", "image": {"reference": reference, "pullPolicy": policy}}]


def restarts(pod):
    return [one["restartCount"] for one in pod["status"]["initContainerStatuses"] + pod["status"]["containerStatuses"]]


def conditions(pod):
    return {condition["type"]: condition for condition in pod["status"]["conditions"]}


def size(millicores, mebibytes):
    return {part: {"cpu": f"{millicores}m", "memory": f"{mebibytes}Mi"} for part in ("limits", "requests")}


class NewerPodFeatures(NodeCase):
    def wait_for_reason(self, name, reason):
        return first(self.wait_for_pod(name, lambda pod: first(pod)["state"]["waiting"]["reason"] == reason))

    def resize(self, name, **spec):
        self.kubectl("patch", "pod", name, "--subresource=resize", "-p", json.dumps({"spec": spec}))

    def limits(self, node, name, container_name="main"):
        """Returns the cgroup limits of the container, and those of its pod."""
        printed = [self.kubectl("exec", name, "-c", container_name, "--", "sh", "-c", LIMITS),
                   node.sh(f"set -- 'martlet*/pod{self.pod(name)['metadata']['uid']}*'; {LIMITS}")]
        return [[int(word) for word in text.split() if word != "max"] for text in printed]

    @quick(*BOTH)
    @only(*BOTH)
    def test_restart_rules_env_files_and_hostname(self):
        node = self.node()
        setup = container("""echo >>/data/runs; echo "RUNS='$(wc -l </data/runs)'" >/data/env""", "setup",
                          volumeMounts=DATA)
        main = container(env=[from_file("RUNS"), from_file("OTHER", optional=True)])
        trigger = container(f"mkdir /data/once && exit 42; {IDLE}", "trigger", volumeMounts=DATA,
                            **rule("RestartAllContainers", 42))
        self.create_pod("gang", node, main, trigger, initContainers=[setup], restartPolicy="Never", subdomain="lost",
                        hostnameOverride="gang.example", volumes=[{"name": "data", "emptyDir": {"medium": "Memory"}}])
        self.create_pod("retry", node, container("mkdir /data/once && exit 7", volumeMounts=DATA, **rule("Restart", 7)),
                        volumes=[{"name": "data", "emptyDir": {}}])
        pod = self.wait_for_pod("gang", lambda pod: is_ready(pod) and restarts(pod) == [1, 1, 1])
        self.assertEqual(conditions(pod)["AllContainersRestarting"]["status"], "False")
        self.assertEqual(self.exec("gang", "echo $RUNS ${OTHER-unset} $(hostname) $(hostname -f)"),
                         "2 unset gang.example gang.example\n")
        failed = first(self.wait_for_pod("retry", lambda pod: pod["status"]["phase"] == "Failed"))
        self.assertEqual((failed["restartCount"], failed["state"]["terminated"]["exitCode"]), (1, 1))

    @quick(*BOTH)
    @only(*BOTH)
    def test_image_volumes_and_credentials(self):
        node, private, secrets = self.node(), f"{REGISTRY}/private:1", [{"name": "login"}]
        start_registry(node, "private")
        self.kubectl("create", "secret", "docker-registry", "login", f"--docker-server={REGISTRY}",
                     "--docker-username=user", "--docker-password=secret")
        reader = container("cat /whole/app/www/ready /www/ready /file; ls /whole/bin/sh; touch /www/x 2>&1; true",
                           volumeMounts=[mount("image", "/whole"), mount("image", "/www", subPath="app/www"),
                                         mount("image", "/file", subPath="app/www/ready")])
        log = self.run_pod("reader", node, reader, volumes=image_volume(private, "Always"), imagePullSecrets=secrets)
        self.assertEqual(log, "ready\n" * 3 + "/whole/bin/sh\ntouch: /www/x: Read-only file system\n")
        self.create_pod("stranger", node, reader, volumes=image_volume(private))
        self.create_pod("never", node, container(image=private))
        self.wait_for_event("stranger", f'Failed to pull image "{private}"')
        self.wait_for_reason("never", "ErrImageNeverPull")
        node.registry.send(signal.SIGKILL)
        self.run_pod("known", node, container("true", image=private), imagePullSecrets=secrets)
        wait_until("no image stays mounted", lambda: "/parts/" not in node.sh("cat /proc/self/mountinfo"))

    @quick(*BOTH)
    @only(*BOTH)
    def test_pods_and_init_containers_are_resized(self):
        node = self.node()
        restarted = container(name="restarted",
                              resizePolicy=[{"resourceName": "cpu", "restartPolicy": "RestartContainer"}])
        self.create_pod("whole", node, container(), restarted, resources=size(300, 64))
        self.create_pod("early", node, initContainers=[container(name="setup", resources=size(200, 32))])
        self.assertEqual(first(self.wait_for_pod("whole"))["resources"], {})
        for count, (millicores, mebibytes) in enumerate([(500, 128), (400, 48)], 1):
            new = size(millicores, mebibytes)
            self.resize("whole", resources=new)
            status = self.wait_for_pod("whole", lambda pod, new=new: pod["status"]["resources"] == new
                                       and "PodResizeInProgress" not in conditions(pod))["status"]
            self.assertEqual(status["allocatedResources"], new["requests"])
            self.assertEqual([one["restartCount"] for one in status["containerStatuses"]], [0, count])
            self.assertEqual(self.limits(node, "whole"), [[millicores * 100, 100_000, mebibytes << 20]] * 2)
        self.resize("whole", resources={"limits": {"memory": "10Ki"}, "requests": {"memory": "10Ki"}})
        self.wait_for_event("whole", "ResizeError", "pod memory limit (10240) below current usage")

        self.wait_for_pod("early", lambda pod: pod["status"]["initContainerStatuses"][0]["state"]["running"])
        self.resize("early", initContainers=[{"name": "setup", "resources": size(300, 64)}])
        self.wait_for_pod("early", lambda pod: pod["status"]["initContainerStatuses"][0]["resources"] == size(300, 64))
        self.assertEqual(self.limits(node, "early", "setup")[0], [30_000, 100_000, 64 << 20])

    @only(*BOTH)
    def test_the_agent_restarts(self):
        node, path = self.node(), f"/run/{self.namespace}"
        probe = {"httpGet": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 10}
        self.create_pod("steady", node, container(SERVER, readinessProbe=probe, startupProbe=probe))
        trigger = container("until rm /data/exit; do sleep 0.2; done; exit 42", "trigger", volumeMounts=DATA,
                            **rule("RestartAllContainers", 42))
        setup = container("while [ -e /data/hold ]; do sleep 0.2; done", "setup", volumeMounts=DATA)
        self.create_pod("gang", node, container(), trigger, initContainers=[setup], restartPolicy="Never",
                        volumes=[{"name": "data", "hostPath": {"path": path}}])
        steady, address = self.wait_for_pod("steady"), self.wait_for_pod("gang")["status"]["podIP"]
        node.stop_agent()
        node.sh(f"touch {path}/hold {path}/exit")
        node.start()
        self.wait_for_pod("gang", lambda pod: restarts(pod) == [1, 0, 0])
        node.restart_agent()
        node.sh(f"rm {path}/hold")
        pod = self.wait_for_pod("gang")
        self.assertEqual((restarts(pod), pod["status"]["podIP"]), ([1, 1, 1], address))
        self.assertEqual(self.pod("steady"), steady)

    @only(*BOTH)
    def test_a_mounted_image_is_not_collected(self):
        node = self.own_node()
        start_registry(node, "kept", "unused")
        node.start()
        self.kubectl("create", "secret", "docker-registry", "login", f"--docker-server={REGISTRY}",
                     "--docker-username=user", "--docker-password=secret")
        for name in ("kept", "unused"):
            self.create_pod(name, node, container(volumeMounts=[mount("image", "/image")]),
                            volumes=image_volume(f"{REGISTRY}/{name}:1"), imagePullSecrets=[{"name": "login"}])
            self.wait_for_pod(name)
        wait_until("the node lists it", lambda: "unused" in str(node.get()["status"]["images"]))
        self.delete_pod("unused")
        node.stop_agent()
        node.flags += [f"--extra-config=node.{setting}" for setting in (
            "image-gc-high-threshold=0", "image-gc-low-threshold=0", "minimum-image-ttl-duration=1ms")]
        node.start()
        wait_until("it is collected", lambda: "unused" not in str(node.get()["status"]["images"]))
        self.assertIn("kept", str(node.get()["status"]["images"]))
        self.assertEqual(self.exec("kept", "cat /image/app/www/ready"), "ready\n")

    @only(*BOTH)
    def test_imported_images_and_what_is_missing(self):
        node, volumes = self.node(), image_volume(images.reference("ledger"), "Never")
        owner = container("stat -c %u /app/start", volumeMounts=[mount("image", "/app", subPath="app")])
        self.create_pod("waiting", node, owner, volumes=volumes, restartPolicy="Never",
                        hostUsers=self.kind != "embedded")
        self.wait_for_reason("waiting", "ErrImageNeverPull")
        node.martlet("image", "import", images.layout("ledger"), "--data-dir", node.data)
        self.wait_for_pod("waiting", lambda pod: pod["status"]["phase"] == "Succeeded")
        self.assertEqual(self.log("waiting"), "0\n")
        self.create_pod("path", node, container(volumeMounts=[mount("image", "/x", subPath="none")]),
                        volumes=image_volume("busybox", "Never"))
        self.wait_for_event("path", "subPath", "none", "No such file")
        self.create_pod("key", node, container(env=[from_file("A")]), volumes=[{"name": "data", "emptyDir": {}}],
                        initContainers=[container(">/data/env", "setup", volumeMounts=DATA)])
        self.assertIn('key "A" not found', str(self.wait_for_reason("key", "CreateContainerConfigError")))

    @only(*BOTH)
    def test_settings_of_the_node(self):
        node = self.own_node("--extra-config=node.max-container-restart-period=2s",
                             "--extra-config=node.cpu-cfs-quota-period=20ms")
        node.start()
        self.create_pod("crasher", node, container("exit 1"))
        self.create_pod("limited", node, resources=size(500, 64))
        probe = {"httpGet": {"port": 80}, "periodSeconds": 1}
        self.create_pod("probed", node, container("sleep 1000 | nc -lp 80", readinessProbe=probe))
        self.assertIn("back-off 2s", str(self.wait_for_reason("crasher", "CrashLoopBackOff")))
        self.wait_for_pod("crasher", lambda pod: first(pod)["restartCount"] >= 6)
        self.wait_for_pod("limited")
        self.assertEqual(self.limits(node, "limited"), [[10_000, 20_000, 64 << 20]] * 2)
        version = json.loads(self.api.text("/version"))["minor"]
        self.assertEqual(node.get()["status"]["nodeInfo"]["kubeletVersion"], f"v1.{version}.0")
        wait_until("the probe names it", lambda: f"kube-probe/1.{version}" in self.log("probed"), tolerate=(Failure,))

        node.sh("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=guest "
                "-keyout guest.key -out guest.crt")
        request = f"curl -sk --cert guest.crt --key guest.key https://{node.address}:10250/pods"
        self.assertNotIn("user=guest", node.sh(request, check=False))
        node.sh(f"cat guest.crt >>{node.data}/pki/ca.crt")
        wait_until("the new client CA counts", lambda: "user=guest" in node.sh(request, check=False))

    @only(*BOTH)
    def test_the_pods_api_and_a_tuned_sysctl(self):
        node = self.node()
        self.create_pod("tuned", node, securityContext={"sysctls": [{"name": "net.ipv4.tcp_notsent_lowat", "value": "16384"}]})
        uid = self.wait_for_pod("tuned")["metadata"]["uid"]
        self.assertEqual(self.exec("tuned", "cat /proc/sys/net/ipv4/tcp_notsent_lowat"), "16384\n")
        client = node.start_python(Path(__file__).parents[1] / "plugins/pods_client.py", uid, log="pods-client")
        client.wait_for_text("synced")
        self.delete_pod("tuned")
        self.assertEqual(client.wait(), 0)
        self.assertRegex(client.text, r"listed True\nrunning True\nadded\nsynced\n(modified\n)+deleted\n")
