"""Steps for what shares a machine with Martlet: other services under systemd, and needrestart."""

from .bench import Bench, expect, pod

_LOOP = "while :; do :; done"


def weight(bench: Bench) -> str:
    """With one CPU, kubelet's formula gives the pods a weight of 39, beside the 100 of system.slice."""
    bench.api.apply(pod("busy", f"trap 'exit 0' TERM; {_LOOP}", resources={"requests": {"cpu": "500m"}}))
    bench.wait_for_pod("busy")
    expect("the pods' weight", bench.vm.run("systemctl daemon-reload; cat /sys/fs/cgroup/martlet/cpu.weight"), "39")
    bench.vm.run(f"systemd-run --unit=beside sh -c '{_LOOP}'")
    usage = "awk '/^usage_usec/ { print $2 }' /sys/fs/cgroup/martlet/cpu.stat /sys/fs/cgroup/system.slice/cpu.stat"
    pods, services, pods_later, services_later = map(int, bench.vm.run(f"{usage}; sleep 20; {usage}").split())
    bench.vm.run("systemctl stop beside")
    bench.kubectl("delete", "pod", "busy")
    share = (pods_later - pods) / (pods_later - pods + services_later - services)
    expect(f"a share of {share:.0%} is near 39 of 139", 0.22 < share < 0.34, True)
    return f"the pods got {share:.0%}"


def needrestart(bench: Bench) -> None:
    """Replaces a library as an update does, and runs needrestart as Ubuntu's unattended updates do."""
    main_pid = "systemctl show --value -p MainPID martlet"
    before = bench.vm.run(main_pid)
    bench.vm.run("library=$(realpath /usr/lib/*/libzstd.so.1); cp $library $library.new; mv $library.new $library")
    # Only Martlet may be considered: a restart of sshd or the network would cut the test off.
    bench.vm.run(r"echo '$nrconf{blacklist_rc} = [qr(^(?!martlet))];' >/etc/needrestart/conf.d/only-martlet.conf")
    output = bench.vm.run("needrestart -l -r a 2>&1", seconds=900)
    expect("needrestart names the service", "martlet.service" in output, True)
    expect("the service's process", bench.vm.run(main_pid), before)
