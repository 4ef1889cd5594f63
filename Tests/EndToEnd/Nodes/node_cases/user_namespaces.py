"""Pods with hostUsers: false. They need Linux 6.3."""

from api import is_ready
from harness import Failure, wait_until
from node_case import NodeCase, container, only, quick


class UserNamespaces(NodeCase):
    def first_id(self, pod):
        inside, outside, length = map(int, self.exec(pod, "cat /proc/self/uid_map").split())
        self.assertEqual((inside, length), (0, 65536))
        self.assertGreaterEqual(outside, 65536)
        return outside

    @only("embedded")
    @quick("embedded")
    def test_the_pods_root_is_not_the_nodes_and_files_keep_their_owners(self):
        node = self.node()
        null_owner = node.sh("stat -c %u:%g /dev/null")
        disk = node.machine.disk / self.namespace
        node.sh(f"mkdir -m 700 {disk}; touch {disk}/old; chown 5:6 {disk}/old")
        mounts = [{"name": "disk", "mountPath": "/disk"}, {"name": "disk", "mountPath": "/ro", "readOnly": True},
                  {"name": "memory", "mountPath": "/part", "subPath": "a/b"}]
        powers = {"capabilities": {"add": ["NET_ADMIN"]}, "procMount": "Unmasked"}
        self.create_pod("root", node, container(volumeMounts=mounts, securityContext=powers), hostUsers=False, volumes=[
            {"name": "disk", "hostPath": {"path": str(disk)}}, {"name": "memory", "emptyDir": {"medium": "Memory"}}])
        self.create_pod("user", node, container(tty=True), hostUsers=False, shareProcessNamespace=True, securityContext={
            "runAsUser": 1000, "fsGroup": 7, "sysctls": [{"name": "kernel.shm_rmid_forced", "value": "1"}]})
        address = self.wait_for_pod("user")["status"]["podIP"]
        self.wait_for_pod("root")
        self.assertEqual(node.sh("stat -c %u:%g /dev/null"), null_owner)
        self.assertNotEqual(self.first_id("root"), self.first_id("user"))
        self.assertEqual(self.exec("root", f"""set -e
            touch /disk/new /part/new /bin/new /dev/shm/new; ip link set lo mtu 2000; ping -c 1 {address} >/dev/null
            stat -c %u:%g /disk/old /bin/busybox /etc/hosts / >/dev/stdout
            touch /ro/x || echo read-only
            grep -c ' /proc/' /proc/mounts || true""").split(), ["5:6", "0:0", "0:0", "0:0", "read-only", "0"])
        self.assertEqual(node.sh(f"stat -c %u:%g {disk}/new"), "0:0\n")
        self.assertEqual(self.exec("user", """set -e; id -u; grep -q . /var/run/secrets/*/*/token
            cd /proc; cat 1/comm sys/kernel/shm_rmid_forced sys/net/ipv4/ping_group_range
            grep -c ' /proc/sys ' mounts""").split(), ["1000", "pause", "1", "0", "65535", "1"])
        self.assertEqual(node.sh("stat -c %u:%g /dev/null"), null_owner)

    @only("embedded")
    def test_the_range_outlives_agent_shim_and_machine(self):
        node = self.node()
        self.create_pod("kept", node, hostUsers=False)
        self.wait_for_pod("kept")
        first = self.first_id("kept")

        def wait_for_restarts(count):
            self.wait_for_pod(
                "kept", lambda pod: is_ready(pod) and pod["status"]["containerStatuses"][0]["restartCount"] == count)
            self.assertEqual(self.first_id("kept"), first)

        node.restart_agent()
        self.create_pod("next", node, container(securityContext={"privileged": True}), hostUsers=False)
        self.wait_for_pod("next")
        self.assertNotEqual(self.first_id("next"), first)
        for shim in node.part("shim"):
            node.machine.kill(shim)
        wait_until("a new shim answers", lambda: self.first_id("kept"), tolerate=(Failure,))
        self.exec("kept", "kill 1", check=False)
        wait_for_restarts(1)
        node.lose_power()
        node.start()
        wait_for_restarts(2)

    @only("embedded")
    def test_what_cannot_be_mapped_does_not_start(self):
        node = self.node()
        self.create_pod("volume", node, container(volumeMounts=[{"name": "v", "mountPath": "/v"}]), hostUsers=False,
                        volumes=[{"name": "v", "hostPath": {"path": "/proc"}}])
        self.create_pod("user", node, hostUsers=False, securityContext={"runAsUser": 70000})
        self.wait_for_event("volume", "idmapped mounts", "/proc")
        self.wait_for_event("user", "65535: 70000")
