"""`nfs` volumes with a stand-in for mount.nfs. The step `nfs` of stock-machines has a real client and server."""

import json

from api import manifest
from harness import wait_until
from node_case import NodeCase, container, only

HELPER = """#!/bin/sh
echo "$@" >>/run/mounted
case $1 in
  silent:*) exec sleep 1234 ;;
  # A FUSE file system whose server never reads a request.
  frozen:*) exec 3<>/dev/fuse; setsid sleep 9999 >/dev/null 2>&1 &
    exec mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 frozen "$2" ;;
  strict:*) echo "mount.nfs: access denied by server" >&2; exit 32 ;;
esac
exec mount --bind "/var/lib/kubelet${1##*:}" "$2"
"""
DATA = [{"name": "data", "mountPath": "/data"}]


def share(server, **fields):
    return [{"name": "data", "nfs": {"server": server, "path": "/export", **fields}}]


class NFSVolumes(NodeCase):
    def client(self, node):
        node.start()
        node.write("/sbin/mount.nfs", HELPER, mode="755")
        node.sh("mkdir -p /var/lib/kubelet/export; echo kept >/var/lib/kubelet/export/file; : >/run/mounted")
        return node

    def test_inline_and_persistent_volumes(self):
        node = self.client(self.node())
        size, common = {"storage": "1Gi"}, {"accessModes": ["ReadWriteMany"], "storageClassName": self.namespace}
        self.api.apply(
            manifest("PersistentVolume", self.namespace, spec={
                **common, "capacity": size, "nfs": share("nas")[0]["nfs"], "mountOptions": ["hard", "nfsvers=4.1"]}),
            manifest("PersistentVolumeClaim", "share", self.namespace, spec={**common, "resources": {"requests": size}}))
        self.run_pod("writer", node, container("echo more >>/data/file", volumeMounts=DATA),
                     volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "share"}}])
        reader = container("cat /data/file; ! touch /data/file 2>/dev/null", volumeMounts=DATA)
        self.assertEqual(self.run_pod("reader", node, reader, volumes=share("2001:db8::1", readOnly=True)), "kept\nmore\n")
        first, second = (f"/var/lib/kubelet/pods/{self.pod(name)['metadata']['uid']}/volumes/kubernetes.io~nfs"
                         for name in ("writer", "reader"))
        self.assertEqual(node.sh("cat /run/mounted").splitlines(), [
            f"nas:/export {first}/{self.namespace} -o rw,hard,nfsvers=4.1", f"[2001:db8::1]:/export {second}/data -o ro"])
        self.create_pod("denied", node, container(volumeMounts=DATA), volumes=share("strict"))
        self.wait_for_event("denied", "FailedMount", "exit status 32", "access denied by server")
        for name in "writer", "reader", "denied":
            self.delete_pod(name)
        wait_until("nothing is mounted", lambda: "io~nfs" not in node.sh("cat /proc/self/mountinfo"))
        self.assertEqual(node.sh("cat /var/lib/kubelet/export/file"), "kept\nmore\n")

    @only("embedded", "containerd")
    def test_a_server_that_hangs_blocks_only_its_pods(self):
        node = self.client(self.own_node())
        for server in "silent", "nas":
            self.create_pod(server, node, container(volumeMounts=DATA), volumes=share(server))
        target = f"/var/lib/kubelet/pods/{self.wait_for_pod('nas')['metadata']['uid']}/volumes/kubernetes.io~nfs/data"
        self.delete_pod("silent")
        self.assertEqual(node.sh("pgrep -xf 'sleep 1234'", check=False), "")
        node.sh(f"mount --make-private {target}; /sbin/mount.nfs frozen:/ {target}")
        self.assertEqual(node.sh(f"timeout -s KILL 1 stat -f {target} || echo hangs"), "hangs\n")
        for name, part in ("whole", ""), ("part", "inner"):
            self.create_pod(name, node, container(volumeMounts=[DATA[0] | {"subPath": part}]), volumes=share("frozen"))
            self.wait_for_event(name, "Pulled")
        node.restart_agent()
        self.assertEqual(self.run_pod("other", node, container("cat /data/file", volumeMounts=DATA), volumes=share("nas")),
                         "kept\n")
        for _ in range(6):
            self.assertIn("rlimit", json.loads(self.api.text(f"/api/v1/nodes/{node.name}/proxy/stats/summary"))["node"])
        self.delete_pod("nas")
        self.assertNotIn(target, node.sh("cat /proc/self/mountinfo"))
        node.stop_agent()
        node.martlet("down", "--data-dir", node.data)
        self.assertNotIn("io~nfs", node.sh("cat /proc/self/mountinfo"))
