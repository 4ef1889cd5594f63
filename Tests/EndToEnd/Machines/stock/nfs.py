"""`nfs` volumes with Debian's client and server, both in the virtual machine."""

from api import KINDS, Object, manifest

from .bench import BOX, NAMESPACE, Bench, eventually, expect, pod

KINDS["PersistentVolume"] = ("api/v1", "persistentvolumes")


def _start(bench: Bench, name: str, source: Object) -> None:
    user = pod(name, volumeMounts=[{"name": "data", "mountPath": "/data"}])
    user["spec"]["volumes"] = [{"name": "data", **source}]
    bench.api.apply(user)


def _delete(bench: Bench, *names: str) -> None:
    bench.kubectl("delete", "pod", "--grace-period=1", *names)


def volumes(bench: Bench) -> None:
    bench.vm.run(f"""mkdir -p /srv/share; echo '/srv/share {bench.vm.ADDRESS}(rw,no_root_squash,no_subtree_check)' >/etc/exports
        systemctl restart rpcbind nfs-server""")
    share, size = {"server": bench.vm.ADDRESS, "path": "/srv/share"}, {"storage": "1Gi"}
    common = {"accessModes": ["ReadWriteMany"], "storageClassName": "nas"}
    bench.api.apply(
        manifest("PersistentVolume", "share", spec=common | {"capacity": size, "nfs": share, "mountOptions": ["nfsvers=4.1"]}),
        manifest("PersistentVolumeClaim", "share", NAMESPACE, spec=common | {"resources": {"requests": size}}))
    _start(bench, "writer", {"persistentVolumeClaim": {"claimName": "share"}})
    _start(bench, "reader", {"nfs": share | {"readOnly": True}})
    for name in "writer", "reader":
        bench.wait_for_pod(name)
    expect("the option", bench.in_pod("writer", "echo kept >/data/file; grep -o 'vers=4.1' /proc/mounts"), "vers=4.1")
    expect("the reader", bench.in_pod("reader", "cat /data/file; touch /data/x 2>/dev/null || echo ro"), "kept\nro")

    bench.vm.run("""nft 'add table inet dead; add chain inet dead input { type filter hook input priority 0; };
        add rule inet dead input tcp dport 2049 drop'""")
    _start(bench, "late", {"nfs": share})
    _start(bench, "other", {"emptyDir": {}})
    bench.wait_for_pod("other")
    expect("statistics", "rlimit" in bench.kubectl("get", "--raw", f"/api/v1/nodes/{BOX}/proxy/stats/summary"), True)
    _delete(bench, "other", "reader")
    bench.vm.run("nft delete table inet dead")
    bench.wait_for_pod("late")

    _delete(bench, "writer", "late")
    eventually("nothing is mounted", lambda: "io~nfs" not in bench.vm.run("cat /proc/mounts"))
    expect("the data", bench.vm.run("cat /srv/share/file; systemctl stop nfs-server nfsdcld"), "kept")
