"""What add-ons and images expect of a cluster, on machines whose umask is 027."""

import json
import os
import socket
import ssl

import images
import shop
from api import APIError, manifest
from harness import wait_until

from .case import NAMESPACE, Case, traces, wait_for_pod

ROLE = "node-role.kubernetes.io/control-plane"
KUBE_DNS = "kube-dns.kube-system.svc.cluster.local"


class AddOns(Case):
    @classmethod
    def setUpClass(cls):
        cls.addClassCleanup(os.umask, os.umask(0o022))
        images.first_versions()
        super().setUpClass()
        os.umask(0o027)
        cls.first, cls.worker = cls.cluster.install("first"), cls.cluster.install("worker")
        os.umask(0o022)
        cls.fresh = traces(cls.first.machine)
        # The worker has run a kubelet before.
        cls.worker.machine.run(["mkdir", "-p", "/var/log/pods/a_b_c", "/var/log/containers"])
        # The hardening guides set this, and the worker's certificates must still be signed.
        cls.first.flags += ["--extra-config", "controllers.use-service-account-credentials=true"]
        cls.cluster.found(cls.first)
        cls.cluster.join_worker(cls.worker)
        cls.api = cls.first.api
        shop.make_namespace(cls.api, NAMESPACE)

    def start(self, name, container=None, **spec):
        box = {"name": "box", "image": images.reference("back", 1), "imagePullPolicy": "Never"}
        box |= {"command": ["sh", "-c", f"echo from {name}; sleep 999"], **(container or {})}
        spec |= {"containers": [box], "terminationGracePeriodSeconds": 1}
        self.api.apply(manifest("Pod", name, NAMESPACE, spec=spec))
        wait_for_pod(self.api, name)

    def shell(self, pod, script):
        return self.first.kubectl("exec", "-n", NAMESPACE, pod, "--", "sh", "-ec", script).output

    def test_a_shipper_finds_the_logs(self):
        for node in "first", "worker":
            name = f"shipper-{node}"
            mounts = {"volumeMounts": [{"name": "log", "mountPath": "/var/log", "readOnly": True}]}
            self.start(name, mounts, nodeName=node, volumes=[{"name": "log", "hostPath": {"path": "/var/log"}}])
            self.start("talker", nodeName=node)
            pod = self.api.get("Pod", "talker", NAMESPACE)
            container = pod["status"]["containerStatuses"][0]["containerID"].split("/")[-1]
            link = f"/var/log/containers/talker_{NAMESPACE}_box-{container}.log"
            target, line = self.shell(name, f"readlink {link}; cat {link}").splitlines()
            self.assertEqual(target, f"/var/log/pods/{NAMESPACE}_talker_{pod['metadata']['uid']}/box/0.log")
            self.assertRegex(line, "Z stdout F from talker$")
            self.first.kubectl("delete", "pod", "-n", NAMESPACE, "talker")
            self.assertNotIn("talker", self.shell(name, "ls /var/log/pods /var/log/containers"))
        self.assertIn("from shipper-first", self.first.machine.run(["sh", "-c", "cat /var/log/containers/*"]).output)
        self.assertEqual(self.worker.machine.run(["ls", "/var/log/pods"]).output, "a_b_c\n")

    def test_kube_dns_answers(self):
        address = self.api.get("Service", "kube-dns", "kube-system")["spec"]["clusterIP"]
        query = b"id\1\0\0\1\0\0\0\0\0\0\x0bdns-version\7cluster\5local\0\0\x10\0\1"
        framed = "".join(f"\\{byte:03o}" for byte in bytes([0, len(query)]) + query)
        for host in self.first, self.worker:
            name = f"asker-{host}"
            self.start(name, nodeName=host.name)
            lookup = f"nslookup -type=A {KUBE_DNS}"
            self.assertIn(f"Address: {address}\n", self.shell(name, f"{lookup} {KUBE_DNS}"))
            self.assertIn(f"Address: {address}\n", host.machine.run(["busybox", *lookup.split(), address]).output)
            self.assertEqual(self.shell(name, f"printf '{framed}' | nc {address} 53 | tail -c 5"), "1.1.0")

    def test_an_own_kube_dns_takes_over(self):
        ports = [{"name": "dns", "port": 53, "protocol": "UDP"}, {"name": "dns-tcp", "port": 53, "protocol": "TCP"}]
        spec = {"selector": {"k8s-app": "kube-dns"}, "clusterIP": "10.96.0.10", "ports": ports}
        file = self.first.machine.disk / "own.json"
        file.write_text(json.dumps(manifest("Service", "kube-dns", "kube-system", spec=spec)))
        self.first.kubectl("apply", "-f", str(file))
        wait_until("our slice goes", lambda: "built-in" not in self.first.kubectl("get", "endpointslices", "-A").output)
        self.first.wait_for_verdict("The Service kube-dns has no ready pod")
        self.start("own-asker", nodeName="first")
        self.assertEqual(self.shell("own-asker", "grep nameserver /etc/resolv.conf"), "nameserver 10.96.0.10\n")
        self.first.kubectl("delete", "-f", str(file))
        self.first.kubectl("create", "-f", str(file))
        self.first.kubectl("delete", "-f", str(file))
        wait_until("ours comes back", lambda: "built-in" in self.first.kubectl("get", "endpointslices", "-A").output)

    def test_a_pod_that_sees_the_machine_finds_a_kubelet(self):
        def kubelets():
            return [words for words in self.worker.machine.processes().values() if words[0] == "kubelet"]

        self.assertEqual(kubelets(), [])
        self.start("searcher", nodeName="worker", hostPID=True)
        self.assertIn("kubelet\0--root-dir=/var/lib/kubelet\0", self.shell("searcher", "cat /proc/[0-9]*/cmdline || :"))
        self.start("second-searcher", nodeName="worker", hostPID=True)
        self.assertEqual(len(kubelets()), 1)

    def test_one_node_gets_no_bridge(self):
        self.assertNotIn(": mup", self.first.machine.run(["ip", "-o", "link"]).output)

    def test_only_the_control_plane_has_the_label(self):
        found = {node["metadata"]["name"]: node["metadata"]["labels"].get(ROLE) for node in self.api.items("Node")}
        self.assertEqual(found, {"first": "", "worker": None})

    def test_a_claim_gets_local_path(self):
        self.assertNotIn("local-path", self.first.kubectl("get", "storageclasses").output)
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
        spec["storageClassName"] = "local-path"
        self.api.apply(manifest("PersistentVolumeClaim", "c", NAMESPACE, spec=spec))
        volumes = [{"name": "c", "persistentVolumeClaim": {"claimName": "c"}}]
        self.start("keeper", {"volumeMounts": [{"name": "c", "mountPath": "/data"}]}, volumes=volumes)
        self.assertEqual(self.shell("keeper", "echo kept >/data/file; cat /data/file"), "kept\n")

    def test_an_unlisted_user(self):
        self.assertEqual(self.first.machine.run(["sh", "-c", "umask"]).output, "0027\n")
        mounts = [{"name": "v", "mountPath": "/whole"}, {"name": "v", "mountPath": "/part", "subPath": "a/b"}]
        user = {"runAsUser": 4321, "runAsGroup": 4321, "fsGroup": 77}
        self.start("user", {"volumeMounts": mounts}, securityContext=user, volumes=[{"name": "v", "emptyDir": {}}])
        self.assertEqual(self.shell("user", "touch /whole/a/x /part/y; echo $HOME"), "/\n")
        self.assertIn("HOME=/\0", self.shell("user", "cat /proc/1/environ"))
        self.assertEqual(self.shell("user", "cat /proc/sys/net/ipv4/ping_group_range"), "0\t2147483647\n")
        serve = "echo low >/part/y; httpd -p 80 -h /part >/dev/null 2>&1; wget -qO- 127.0.0.1/y"
        self.assertEqual(self.shell("user", serve), "low\n")

    def test_tun_opens(self):
        self.start("vpn", securityContext={"runAsUser": 0})
        self.assertEqual(self.shell("vpn", "mknod /dev/tun c 10 200; exec 3<>/dev/tun; echo open"), "open\n")

    def test_attach_ends_with_its_input(self):
        self.start("reader", {"command": ["cat"], "stdin": True})
        kubectl = f"{images.REPOSITORY}/.cache/peers/kubectl --kubeconfig {self.first.kubeconfig} -n {NAMESPACE}"
        for sockets in "true", "false":
            script = f"echo {sockets} | KUBECTL_REMOTE_COMMAND_WEBSOCKETS={sockets} {kubectl} attach -i reader"
            self.first.machine.run(["sh", "-c", script], seconds=30)
        wait_until("logged", lambda: self.first.kubectl("logs", "-n", NAMESPACE, "reader").output == "true\nfalse\n")

    def test_a_certificate_names_only_proven_addresses(self):
        trust = ssl.create_default_context(cafile=self.first.data / "pki/ca.crt")

        def certificate():
            plain = socket.create_connection((self.worker.address, 10250), 10)
            with trust.wrap_socket(plain, server_hostname=self.worker.address) as secure:
                return secure.getpeercert()

        own = (("IP Address", self.worker.address),)
        self.assertEqual(wait_until("it verifies", certificate, 90, (OSError,))["subjectAltName"], own)
        other = self.site.add("bystander").address
        self.worker.martlet("down", "--data-dir", self.worker.data)
        next(self.worker.data.rglob("node-serving.crt")).unlink()
        self.worker.launch([*self.worker.joined_by, "--node-external-ip", other])
        wait_until("it is claimed", lambda: other in str(self.api.get("Node", "worker")["status"]), 90, (APIError,))
        self.assertEqual(wait_until("it verifies", certificate, 90, (OSError,))["subjectAltName"], own)

    def test_down_leaves_nothing(self):
        self.first.martlet("down", "--data-dir", self.first.data)
        self.assert_no_traces(self.first.machine, self.fresh)
        self.assertFalse({"pods", "containers"} & set(self.first.machine.run(["ls", "/var/log"]).output.split()))
