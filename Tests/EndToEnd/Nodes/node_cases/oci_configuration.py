"""Compares the OCI configuration that crun gets from Martlet with the one that runc gets from kubelet and containerd."""

import collections
import json
import re

from node_case import NodeCase, container, only, quick

VOLUMES = [{"name": "disk", "emptyDir": {}}, {"name": "memory", "emptyDir": {"medium": "Memory"}},
           {"name": "host", "hostPath": {"path": "/opt"}}, {"name": "file", "hostPath": {"path": "/etc/hostname"}}]
LIMITS = {"cpu": "100m", "memory": "64Mi"}


def secured(name, **context):
    return container(name=name, securityContext=context)


def mounting(name, *mounts, **fields):
    return container(name=name, **fields, volumeMounts=[
        {"name": volume, "mountPath": path, **rest} for volume, path, rest in mounts])


PODS = {
    "processes": {"containers": [
        container(name="plain"),
        container(name="terminal", tty=True, stdin=True, workingDir="/tmp", args=["$(A)", "$$(A)"],
                  env=[{"name": "A", "value": "1"}, {"name": "PATH", "value": "/bin"}],
                  terminationMessagePath="/tmp/last"),
        secured("privileged", privileged=True),
        secured("user", runAsUser=1000),
        secured("added", capabilities={"add": ["NET_ADMIN"], "drop": ["CHOWN"]}),
        secured("all", capabilities={"add": ["ALL"], "drop": ["SYS_ADMIN"]}),
        secured("restricted", runAsUser=1000, runAsGroup=2000, readOnlyRootFilesystem=True,
                allowPrivilegeEscalation=False, seccompProfile={"type": "RuntimeDefault"},
                capabilities={"add": ["NET_BIND_SERVICE"], "drop": ["ALL"]})]},
    "volumes": {"volumes": VOLUMES, "securityContext": {"fsGroup": 7, "supplementalGroups": [9, 7]}, "containers": [
        mounting("nested", ("memory", "/a/b", {}), ("disk", "/a", {}), ("disk", "/part", {"subPath": "x/y"}),
                 ("host", "/host", {"readOnly": True})),
        mounting("covering", ("memory", "/dev/shm", {}), ("file", "/etc/hosts", {})),
        mounting("following", ("host", "/host", {"mountPropagation": "HostToContainer"})),
        mounting("sharing", ("host", "/host", {"mountPropagation": "Bidirectional"}),
                 securityContext={"privileged": True})]},
    "machine": {"volumes": [{"name": path[-3:], "hostPath": {"path": path}} for path in ("/opt/dev", "/sys")],
                "containers": [mounting("driver", ("dev", "/dev", {}), ("sys", "/sys", {}),
                                        terminationMessagePath="/tmp/last", securityContext={"privileged": True})]},
    "host": {"hostNetwork": True, "hostPID": True, "hostIPC": True, "containers": [container()]},
    "guaranteed": {"shareProcessNamespace": True, "containers": [container(resources={"limits": LIMITS})]},
    "burstable": {"hostname": "a", "containers": [container(resources={"requests": LIMITS, "limits": {"cpu": "1"}})]},
}

# Lines of `facts` that only one side may have, and why.
KNOWN = {
    r" ociVersion| linux.cgroupsPath| annotations.*(sandbox-id|sandbox-uid|image-name)": "each side has its own names",
    r"^host/.* HOSTNAME=": "the node's name",
    r"^host/.* theirs linux.namespaces": "containerd reaches the node's namespaces through its pause container",
    r" ours process.env HOME=/$": "runc adds it later",
    r" ours linux.resources.devices .*(\"m\"|\"major\": (1|5|10|136),)": "runc adds them later",
    r" theirs linux.resources.cpu.period 100000": "the kernel's default",
    r" linux.resources.unified| linux.resources.memory.swap 0": "the shim writes these files",
    r" linux.resources.hugepageLimits| process.apparmorProfile": "turned off in the tests' containerd",
    r" linux.devices .*/dev/loop": "other tests add loop devices meanwhile",
    r" theirs linux.seccomp.syscalls io_uring": "containerd 2 refuses them too",
    r" ours linux.seccomp.syscalls (arm_.*|breakpoint|cacheflush|set_tls|sync_file_range2)$": "other architectures",
    r" ours linux.seccomp.syscalls (.*xattrat|futex_.*|lsm_.*|process_vm_.*|(list|stat)mount|mseal|uretprobe|cachestat"
    r"|fchmodat2|map_shadow_stack|name_to_handle_at)$": "the profile is newer than containerd 1.6",
}


def lines(value, path=()):
    if isinstance(value, dict):
        for key, member in value.items():
            yield from lines(member, (*path, key))
    elif value is not False:
        for one in value if isinstance(value, list) else [value]:
            yield f"{'.'.join(path)} {one if isinstance(one, str) else json.dumps(one, sort_keys=True)}"


def facts(document):
    """A line for each setting, without pids and the paths of data directories."""
    linux = document["linux"]
    document["process"]["args"] = json.dumps(document["process"]["args"])
    linux["namespaces"] = [f"{'joined' if 'path' in one else 'new'} {one['type']}" for one in linux["namespaces"]]
    for mount in document["mounts"]:
        mount["options"].sort()
        if re.search("/pods/|/sandboxes/", mount["source"]):
            del mount["source"]
    if profile := linux.get("seccomp"):
        allowed = {name for rule in profile["syscalls"] if rule["action"] == "SCMP_ACT_ALLOW" for name in rule["names"]}
        linux["seccomp"] = {"defaultAction": profile["defaultAction"], "syscalls": list(allowed)}
    return collections.Counter(lines(document))


def configuration(node, identifier):
    if node.kind == "kubelet":
        return node.sh(f"cat /run/containerd/*.task/k8s.io/{identifier}/config.json")
    # Martlet's config.json is in a tmpfs in the shim's mount namespace.
    return node.sh(f"""cd $(find {node.data} -maxdepth 3 -name sandboxes)/*/containers/{identifier}
                       cat /proc/$(jq .pid ../../shim.json)/root$PWD/config.json""")


class OCIConfiguration(NodeCase):
    def facts_by_container(self, node):
        node.sh("mkdir -p /opt/dev; cp -a /dev/null /dev/zero /opt/dev; mount --make-shared /opt")
        for name, spec in PODS.items():
            self.create_pod(name, node, **spec)
        found = {f"{name}/{status['name']}": facts(json.loads(configuration(node, status["containerID"].split("/")[2])))
                 for name in PODS for status in self.wait_for_pod(name)["status"]["containerStatuses"]}
        for name in PODS:
            self.api.remove("Pod", name, self.namespace)
        return found

    @quick("kubelet")
    @only("kubelet")
    def test_the_same_pods_get_the_same_configuration(self):
        embedded = self.own_node(kind="embedded")
        embedded.start(wait=False)
        theirs = self.facts_by_container(self.node())
        for name in PODS:
            self.delete_pod(name)
        ours = self.facts_by_container(embedded)
        differences = [f"{name} {side} {line}" for name in ours
                       for side, one, other in (("ours", ours, theirs), ("theirs", theirs, ours))
                       for line in one[name] - other[name]]
        unknown = [line for line in differences if not any(re.search(pattern, line) for pattern in KNOWN)]
        self.assertFalse(len(unknown), "\n".join(unknown))
