"""Martlet's node with containerd: failures of either, images, handlers, and the change of runtime."""

import json
import signal
import subprocess
import sys

import images
from api import is_ready, manifest
from harness import Failure, wait_until
from node_case import IDLE, NodeCase, container, only, quick
from node_cases.pod_features import SERVER, first
from nodes import CONTAINERD_SOCKET

RUNTIMES = '[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.{}]\nruntime_type = "io.containerd.runc.v2"\n'
REGISTRY = "127.0.0.1:5000"


def start_registry(node, *repositories):
    """Starts a registry, and pushes a different image to each repository. The password is "secret"."""
    hashed = subprocess.check_output([sys.executable, "-Wignore", "-c", "import crypt; print(crypt.crypt("
                                      "'secret', crypt.mksalt(crypt.METHOD_BLOWFISH, rounds=16)))"], text=True)
    node.write("/run/users", f"user:{hashed}")
    node.write("/run/registry.yaml", json.dumps({
        "version": "0.1", "storage": {"inmemory": {}}, "http": {"addr": REGISTRY},
        "auth": {"htpasswd": {"realm": "tests", "path": "/run/users"}}}))
    program = images.REPOSITORY / ".cache/peers/docker-registry"
    node.registry = node.machine.start([program, "serve", "/run/registry.yaml"], "registry")
    node.registry.wait_for_text("listening on")
    push = images.REPOSITORY / "Tests/EndToEnd/Orchestrator/push-image.py"
    return [node.sh(f"python3 {push} {images.layout('front', number)} {REGISTRY} {name} 1 user secret").strip()
            for number, name in enumerate(repositories)]


class Containerd(NodeCase):
    def wait_until_not_ready(self, node, words):
        def is_told():
            (ready,) = [condition for condition in node.get()["status"]["conditions"] if condition["type"] == "Ready"]
            if ready["status"] != "False" or words not in ready["message"]:
                raise Failure(json.dumps(ready))
            return True

        wait_until(f"{node} says {words}", is_told, tolerate=(Failure, KeyError, ValueError))

    def stop_containerd(self, node):
        node.containerd.send(signal.SIGKILL)
        node.containerd.wait()

    def traces(self, node):
        """Returns the traces that pods have left on the machine: processes, links, CNI files, mounts and nftables tables."""
        text = node.sh("ps -eo args; ip link; ls /etc/cni/net.d /usr/lib/cni/*; cat /proc/self/mountinfo; nft list tables")
        words = ["sleep 100000", "martlet0", "00-martlet", "cni/martlet", "/volumes/", "hostports"]
        return [word for word in words if word in text]

    @only("containerd")
    @quick("containerd")
    def test_pods_outlive_containerd_and_the_agent(self):
        node = self.node()
        self.create_pod("stays", node)
        self.create_pod("ends", node, container("exec sleep 54321"), restartPolicy="Never")
        before = self.wait_for_pod("stays")["status"]
        self.wait_for_pod("ends")
        self.stop_containerd(node)
        for pid in wait_until("it sleeps", lambda: [one for one, words in node.machine.processes().items()
                                                    if words == ["sleep", "54321"]]):
            node.machine.kill(pid)
        for pid in node.part("node"):
            node.machine.kill(pid)
        self.wait_until_not_ready(node, "container runtime is down")
        node.start()
        # containerd 2 loses the exit code, and reports 255.
        self.wait_for_pod("ends", lambda pod: first(pod)["state"]["terminated"]["exitCode"] in (137, 255))
        self.assertEqual(self.wait_for_pod("stays")["status"]["containerStatuses"], before["containerStatuses"])
        self.assertEqual(self.exec("stays", "hostname -i").strip(), before["podIP"])

    @only("containerd")
    def test_a_hung_containerd_fails_no_probe(self):
        node = self.node()
        probe = {"exec": {"command": ["true"]}, "periodSeconds": 1, "timeoutSeconds": 100, "failureThreshold": 1}
        self.create_pod("probed", node, container(livenessProbe=probe))
        self.wait_for_pod("probed")
        node.containerd.send(signal.SIGSTOP)
        self.wait_until_not_ready(node, "no response")
        self.assertIn("container runtime is down", node.martlet("doctor", "--data-dir", node.data, check=False).output)
        self.stop_containerd(node)
        node.start()
        self.assertEqual(first(self.wait_for_pod("probed"))["restartCount"], 0)
        self.assertRegex(node.martlet("doctor", "--data-dir", node.data, check=False).output, r"(?i)ok +service")

    @only("containerd")
    def test_a_lost_link_and_a_lost_sandbox_are_made_again(self):
        node = self.node()
        self.create_pod("web", node, container(SERVER))
        address = self.wait_for_pod("web")["status"]["podIP"]
        node.sh("for link in $(ls /sys/class/net/martlet0/brif) martlet0; do ip link delete $link || true; done")
        node.restart_agent()
        wait_until("the pod answers", lambda: node.sh(f"curl -sm 2 {address}:8080", False) == "served\n")
        self.assertEqual(first(self.pod("web"))["restartCount"], 0)
        selector = f'labels."io.cri-containerd.kind"==sandbox,labels."io.kubernetes.pod.namespace"=={self.namespace}'
        node.sh(f"ctr -n k8s.io tasks kill -s KILL $(ctr -n k8s.io containers list -q '{selector}')")
        self.wait_for_pod("web", lambda pod: first(pod)["restartCount"] == 1 and is_ready(pod))
        self.assertEqual(self.exec("web", "cat /var/run/secrets/*/*/namespace"), self.namespace)

    @only("containerd")
    def test_a_node_says_why_it_has_no_network(self):
        node = self.own_node()
        node.sh("mv /usr/lib/cni/loopback /usr/lib/cni/away")
        node.write("/etc/cni/net.d/0-other.conf", json.dumps({"cniVersion": "0.4.0", "name": "other", "type": "ptp"}))
        node.start(wait=False)
        self.wait_until_not_ready(node, "'loopback' in /usr/lib/cni")
        node.sh("mv /usr/lib/cni/away /usr/lib/cni/loopback")
        self.wait_until_not_ready(node, 'the network "other" comes first')
        node.sh("rm /etc/cni/net.d/0-other.conf")
        self.assertEqual(self.run_pod("late", node, container("echo hello")), "hello\n")

    @only("containerd")
    def test_a_sandbox_that_cannot_be_removed_does_not_block_its_pod(self):
        node = self.own_node()
        node.sh("mv /usr/lib/cni/loopback /usr/lib/cni/real")
        node.write("/usr/lib/cni/loopback", """#!/bin/sh
            [ -e /run/broken ] || echo $CNI_CONTAINERID >/run/broken
            ! grep -q $CNI_CONTAINERID /run/broken && exec /usr/lib/cni/real""", "755")
        node.start()
        self.run_pod("second", node, container("true"))
        self.wait_for_event("second", "FailedCreatePodSandBox", "loopback")
        broken = node.sh("cat /run/broken").strip()
        self.assertIn(broken, node.sh("ctr -n k8s.io containers list -q; ctr -n k8s.io sandboxes list", check=False))
        node.sh(">/run/broken")
        wait_until("its namespace is gone", lambda: not node.sh("ls /run/netns"))

    @only("containerd")
    def test_down_ends_pods_with_and_without_containerd(self):
        node = self.own_node("--pod-max-pids", "77")
        node.start()
        self.create_pod("job", node, restartPolicy="Never", terminationGracePeriodSeconds=30)
        self.create_pod("web", node, container(ports=[{"containerPort": 80, "hostPort": 18080}]))
        self.wait_for_pod("job")
        for count in (0, 1):
            self.wait_for_pod("web", lambda pod, count=count: first(pod)["restartCount"] == count and is_ready(pod))
            self.assertEqual(len(self.traces(node)), 6)
            self.assertIn("77\n", node.sh("cd /sys/fs/cgroup; cat martlet/*/pids.max pids/martlet/*/pids.max", False))
            if count:
                self.stop_containerd(node)
            node.martlet("down", "--data-dir", node.data)
            node.service.wait()
            self.assertEqual(self.traces(node), [])
            node.start()
        # The container exits with 0 on SIGTERM, but hasn't finished its work, so it must be reported as killed.
        self.wait_for_pod("job", lambda pod: first(pod)["state"]["terminated"]["exitCode"] == 143)
        self.delete_pod("web")
        wait_until("containerd has nothing", lambda: not node.sh("ctr -n k8s.io containers list -q"))

    @only("containerd")
    def test_a_node_changes_its_runtime_only_after_a_drain(self):
        node = self.own_node(kind="embedded")
        node.start()
        self.api.apply(manifest("DaemonSet", "daemon", self.namespace, spec={
            "selector": {"matchLabels": {"app": "daemon"}},
            "template": {"metadata": {"labels": {"app": "daemon"}}, "spec": {
                "nodeSelector": {"kubernetes.io/hostname": node.name}, "containers": [container(f"echo up; {IDLE}")]}}}))
        daemon = wait_until("it has a pod", lambda: self.api.items("Pod", self.namespace))[0]["metadata"]["name"]
        for count, (kind, prefix) in enumerate([("containerd", "containerd://"), ("embedded", "crun://")], 1):
            self.create_pod("plain", node)
            self.wait_for_pod("plain")
            node.stop_agent()
            earlier, node.kind = node.kind, kind
            node.start(wait=False)
            node.service.wait_for_text(f"pods still run ({self.namespace}/plain)")
            if node.service.poll() is None:
                node.stop_agent()
            node.kind = earlier
            node.start()
            self.assertEqual(self.exec("plain", "echo alive"), "alive\n")
            self.assertEqual(first(self.pod("plain"))["restartCount"], 0)
            self.kubectl("drain", node.name, "--ignore-daemonsets", "--force")
            node.stop_agent()
            node.kind = kind
            node.start()
            self.kubectl("uncordon", node.name)
            pod = self.wait_for_pod(daemon, lambda pod, n=count: first(pod)["restartCount"] == n and is_ready(pod))
            self.assertTrue(first(pod)["containerID"].startswith(prefix))
            self.assertEqual(self.kubectl("logs", "--previous", daemon), "up\n")
            self.assertEqual(list(node.machine.processes().values()).count(["sleep", "100000"]), 1)
        self.assertEqual(node.sh("ctr -n k8s.io containers list -q; ls /etc/cni/net.d"), "")

    @only("containerd")
    def test_wrong_flags_are_refused(self):
        for flags, words in [(["tcp://127.0.0.1:1"], "must be a socket"), ([CONTAINERD_SOCKET, "--nodes", "2"], "one node")]:
            self.assertIn(words, self.lab.control.martlet("up", "--container-runtime-endpoint", *flags, check=False).errors)

    @only("containerd", "kubelet")
    def test_a_runtime_class_picks_its_handler(self):
        node = self.own_node()
        node.write("/usr/bin/other-runtime", '#!/bin/sh\necho "$@" >>/run/calls\nexec runc "$@"\n', "755")
        node.containerd_configuration += RUNTIMES.format("runc") + RUNTIMES.format("other")
        node.containerd_configuration += 'options.BinaryName = "/usr/bin/other-runtime"\n'
        node.start()
        self.api.apply(manifest("RuntimeClass", "other", handler="other"))
        self.run_pod("usual", node, container("true"))
        node.sh("! grep -w create /run/calls")
        self.run_pod("other", node, container("true"), runtimeClassName="other")
        node.sh("grep -w create /run/calls")

    @only("containerd")
    def test_newer_features_work_or_are_refused_as_the_node_says(self):
        node = self.own_node()
        # While the test machine's boot ID is mounted over /proc, runc can't mount a new /proc in a user namespace.
        node.sh("umount /proc/sys/kernel/random/boot_id")
        node.start()
        status = node.get()["status"]
        has_users = any(one["features"]["userNamespaces"] for one in status.get("runtimeHandlers", []))
        for name, is_there, spec, script in [
            ("users", has_users, {"hostUsers": False}, "grep -w 65536 /proc/1/uid_map && cat /var/run/secrets/*/*/token"),
            ("groups", status["features"]["supplementalGroupsPolicy"],
             {"securityContext": {"supplementalGroupsPolicy": "Strict", "supplementalGroups": [7]}}, "id -G | grep -x '0 7'"),
        ]:
            print(f"{name}: {'supported' if is_there else 'refused'}", end=" ")
            if is_there:
                self.run_pod(name, node, container(script), **spec)
            else:
                self.create_pod(name, node, **spec)
                self.wait_for_event(name, "the container runtime does not support")

    @only("containerd")
    def test_images_are_pulled_imported_and_collected(self):
        node = self.own_node("--extra-config=node.image-credential-provider-config=/etc/provider.json",
                             "--extra-config=node.image-credential-provider-bin-dir=/usr/bin")
        digests = start_registry(node, "private", "provided", "mirrored")
        login, version = {"username": "user", "password": "secret"}, "credentialprovider.kubelet.k8s.io/v1"
        node.write("/etc/provider.json", json.dumps({
            "apiVersion": "kubelet.config.k8s.io/v1", "kind": "CredentialProviderConfig", "providers": [
                {"name": "provider", "matchImages": [f"{REGISTRY}/provided"], "defaultCacheDuration": "0s",
                 "apiVersion": version}]}))
        answer = {"apiVersion": version, "kind": "CredentialProviderResponse", "cacheKeyType": "Image",
                  "auth": {REGISTRY: login}}
        node.write("/usr/bin/provider", f"#!/bin/sh\necho '{json.dumps(answer)}'\n", "755")
        node.write("/etc/martlet/registries.yaml", json.dumps({
            "mirrors": {"shop.example": {"endpoint": ["http://localhost:5000"]}},
            "configs": {"localhost:5000": {"auth": login}}}))
        node.start()
        for word in ("wrong", "secret"):
            self.kubectl("create", "secret", "docker-registry", word, f"--docker-server={REGISTRY}",
                         "--docker-username=user", f"--docker-password={word}")
        self.create_pod("stranger", node, container(image=f"{REGISTRY}/private:1", imagePullPolicy="Always"))
        self.wait_for_event("stranger", "Failed to pull image", "authoriz")
        repositories = [f"{REGISTRY}/private", f"{REGISTRY}/provided", "shop.example/mirrored"]
        for repository, digest in zip(repositories, digests):
            name = repository.partition("/")[2]
            self.run_pod(name, node, container("true", image=f"{repository}:1", imagePullPolicy="Always"),
                         imagePullSecrets=[{"name": "wrong"}, {"name": "secret"}] if name == "private" else [])
            self.assertEqual(first(self.pod(name))["imageID"], f"{repository}@{digest}")
        self.create_pod("imported", node, container("true", image=images.reference("back")), restartPolicy="Never")
        self.wait_for_event("imported", "ErrImageNeverPull")
        node.martlet("image", "import", images.layout("back"), "--data-dir", node.data)
        self.wait_for_pod("imported", lambda pod: pod["status"]["phase"] == "Succeeded")
        self.create_pod("user", node, container(image=f"{REGISTRY}/provided:1"))
        self.wait_for_pod("user")

        node.stop_agent()
        node.flags += [f"--extra-config=node.{setting}" for setting in (
            "image-gc-high-threshold=0", "image-gc-low-threshold=0", "minimum-image-ttl-duration=1ms")]
        node.start()
        kept = {f"{REGISTRY}/provided:1", "docker.io/library/busybox:latest", "localhost/pause:1", images.reference("back")}
        wait_until("unused images are gone",
                   lambda: set(node.sh("ctr -n k8s.io images list -q | grep -v sha256:").split()) == kept)
