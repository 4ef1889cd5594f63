"""The step for containerd with the systemd cgroup driver, on cgroup v2."""

from . import resources
from .bench import BOX, Bench, eventually, expect
from .paths import check_paths

_CONFIGURATION = """version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
containerd.runtimes.runc = { runtime_type = "io.containerd.runc.v2", options = { SystemdCgroup = true } }
"""


def systemd_driver(bench: Bench) -> None:
    server = f"http://{bench.site.network.gateway}"
    bench.vm.run(f"""martlet down
        busybox wget -q {server}/loopback; install -D loopback /opt/cni/bin/loopback; install -D loopback /usr/lib/cni/loopback
        echo '{_CONFIGURATION}' >/etc/containerd/config.toml; systemctl restart containerd
        busybox wget -qO- {server}/pause.tar | ctr -n k8s.io images import -""")
    bench.start("--container-runtime-endpoint=/run/containerd/containerd.sock", "--pod-max-pids=90",
                "--system-reserved=cpu=250m")
    for name in "client", "near":
        eventually(f"containerd runs {name}", lambda name=name: bench.wait_for_pod(name)["containerStatuses"][0][
            "containerID"].startswith("containerd://") and bench.in_pod(name, "hostname"))
    limits = bench.vm.run("systemctl daemon-reload; cd /sys/fs/cgroup/martlet.slice; cat cpu.weight */pids.max")
    expect("the slices' limits", limits.split(), ["30", "90", "90"])
    bench.start("--container-runtime-endpoint=/run/containerd/containerd.sock")
    eventually("the slice has the weight of all CPUs", lambda: bench.vm.run("cat /sys/fs/cgroup/martlet.slice/cpu.weight") == "39")
    check_paths(bench)
    resources.limits(bench)
    resources.terminals(bench)
    bench.vm.run("martlet down")
    expect(f"what is left on {BOX}", bench.vm.run("ctr -n k8s.io c ls -q; find /sys/fs/cgroup -name 'martlet*.slice'"), "")
    bench.close()
