"""A step that needs a pool of huge pages, which belongs to the whole kernel, and the hugetlb controller."""

from .bench import BOX, Bench, eventually, expect, pod


def limits(bench: Bench) -> None:
    bench.vm.run("sysctl vm.drop_caches=3 vm.compact_memory=1 vm.nr_hugepages=8")
    eventually("the pool is advertised", lambda: expect(
        "the huge pages", bench.api.get("Node", BOX)["status"]["allocatable"]["hugepages-2Mi"], "16Mi"))
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in ("one", "two")]
    user = pod("huge", volumeMounts=mounts, resources={"limits": {"memory": "64Mi", "hugepages-2Mi": "4Mi"}})
    user["spec"]["volumes"] = [{"name": mount["name"], "emptyDir": {"medium": "HugePages"}} for mount in mounts]
    bench.api.apply(user, pod("plain"))
    for name, limit in ("huge", 4 << 20), ("plain", 0):
        bench.wait_for_pod(name)
        found = bench.in_pod(name, "cd /sys/fs/cgroup; cat hugetlb.2MB.max hugetlb.2MB.rsvd.max")
        expect(f"the limits of {name}", found, f"{limit}\n{limit}")
    # The second volume has room, so only the cgroup can refuse.
    script = f"fallocate -l {4 << 20} /one/file && echo taken; fallocate -l {2 << 20} /two/file || echo refused"
    expect("pages within and beyond the limit", bench.in_pod("huge", script), "taken\nrefused")
    bench.kubectl("delete", "pod", "huge", "plain")
    eventually("the pages are free", lambda: expect(
        "free pages", bench.vm.run("cat /sys/kernel/mm/hugepages/hugepages-2048kB/free_hugepages"), "8"))
    bench.vm.run("sysctl vm.nr_hugepages=0")
