"""Steps for AppArmor and user namespaces, which depend on the kernel and on crun's version."""

import json

from .bench import Bench, expect, pod

_MOUNT = "mount -t tmpfs none /tmp 2>/dev/null && echo mounted || echo refused"


def apparmor(bench: Bench) -> None:
    bench.vm.run("echo 'profile own flags=(attach_disconnected) { file, signal, capability, }' | apparmor_parser -rK")
    cases = {
        "unset": ({}, "martlet-default", "refused"),
        "default": ({"appArmorProfile": {"type": "RuntimeDefault"}}, "martlet-default", "refused"),
        "local": ({"appArmorProfile": {"type": "Localhost", "localhostProfile": "own"}}, "own", "refused"),
        "unconfined": ({"appArmorProfile": {"type": "Unconfined"}}, "unconfined", "mounted"),
        "privileged": ({"privileged": True}, "unconfined", "mounted"),
        # With no_new_privs crun may stack its own profile on the container's.
        "restricted": ({"allowPrivilegeEscalation": False, "capabilities": {}}, "martlet-default", "refused"),
    }
    script = f"cat /proc/self/attr/current; {_MOUNT}; sleep 999 & kill $!"
    for name, (context, profile, mount) in cases.items():
        powers = {"capabilities": {"add": ["SYS_ADMIN"]}}
        bench.api.apply(pod(name, script, restart="Never", securityContext=powers | context))
        bench.wait_for_pod(name, "Succeeded")
        log = bench.kubectl("logs", name)
        expect(f"{log!r} of pod {name} has {profile} and {mount}", profile in log and mount in log, True)
    expect("an exec is confined", "martlet-default" in bench.in_pod("client", "cat /proc/self/attr/current"), True)
    absent = {"appArmorProfile": {"type": "Localhost", "localhostProfile": "absent"}}
    bench.api.apply(pod("absent", "true", restart="Never", securityContext=absent))
    bench.wait_for_pod("absent", "Failed")
    bench.kubectl("delete", "pod", "absent", *cases)


def user_namespaces(bench: Bench) -> str:
    is_supported = tuple(map(int, bench.vm.run("uname -r").split(".")[:2])) >= (6, 3)
    mapped = pod("mapped", restart="Never", resources={"limits": {"memory": "64Mi"}})
    mapped["spec"] |= {"hostUsers": False, "shareProcessNamespace": True}
    bench.api.apply(mapped)
    if is_supported:
        bench.wait_for_pod("mapped")
        script = "cat /proc/1/uid_map /sys/fs/cgroup/memory.max; stat -Lc %u /bin/sh /var/run/secrets/*/*/token"
        _, first, *rest = bench.in_pod("mapped", script).split()
        expect(f"{first} is no id of the machine", int(first) >= 65536, True)
        expect("length, limit and owners", rest, ["65536", str(64 << 20), "0", "0"])
    else:
        expect("the cause is named", "Linux 6.3" in json.dumps(bench.wait_for_pod("mapped", "Failed")), True)
    bench.kubectl("delete", "pod", "mapped")
    return "" if is_supported else "refused: the kernel is too old"
