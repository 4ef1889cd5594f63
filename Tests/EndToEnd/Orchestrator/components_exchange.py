"""Controller managers take each other's place, and no pod is replaced."""

# `until` calls each lambda before the loop goes on.
# ruff: noqa: B023

import json
import os

from components_cluster import NODE, until

CORE, APPS = "/api/v1/namespaces/swap", "/apis/apps/v1/namespaces/swap"
KINDS = {"daemonsets": "numberReady", "statefulsets": "readyReplicas", "deployments": "readyReplicas"}
MANAGER = "kube-controller-manager"
# A pod spec with values that Go serializes differently from how they are written here.
POD = {
    "nodeName": NODE,
    "hostNetwork": False,
    "containers": [
        {
            "name": "c",
            "image": "none",
            "args": ["a && b <in >out", "é\u2028\t\x01"],
            "env": [
                {"name": "EMPTY", "value": ""},
                {"name": "CPU", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu", "divisor": "1000m"}}},
            ],
            "resources": {"limits": {"cpu": "0.01"}},
            "readinessProbe": {"httpGet": {"port": 80, "httpHeaders": [{"name": "Empty"}]}},
            "livenessProbe": {"grpc": {"port": 80}},
        }
    ],
    "volumes": [
        {"name": "memory", "emptyDir": {"sizeLimit": "1024Mi"}},
        {"name": "nothing", "projected": {}},
        {
            "name": "clone",
            "ephemeral": {
                "volumeClaimTemplate": {
                    "spec": {
                        "accessModes": ["ReadWriteOnce"],
                        "storageClassName": "none",
                        "resources": {"requests": {"storage": "1Gi"}},
                        "dataSource": {"kind": "PersistentVolumeClaim", "name": "original"},
                    }
                }
            },
        },
    ],
}


def settle(admin, turn):
    """Makes the running controllers look at every workload, without a change of its template."""
    paths = [(f"{APPS}/{kind}/{one['metadata']['name']}", ready)
             for kind, ready in KINDS.items() for one in admin.items(f"{APPS}/{kind}")]  # fmt: skip
    for path, ready in paths:
        generation = admin.must("PATCH", path, {"spec": {"revisionHistoryLimit": 20 + turn}})["metadata"]["generation"]
        wanted = {"observedGeneration": generation, ready: 1}
        wanted["updatedNumberScheduled" if ready == "numberReady" else "updatedReplicas"] = 1
        until(path, lambda: wanted.items() <= admin.must("GET", path)["status"].items())


def identities(admin, paths):
    found = [one["metadata"] for path in paths for one in admin.items(path)]
    return {(one["name"], one["uid"], one.get("deletionTimestamp")) for one in found}


def check_exchange(cluster, programs, has_old_revisions=False):
    """Each controller manager takes over its predecessors' workloads, and adds its own. None stands for the running manager."""
    admin = cluster.admin
    admin.make("/api/v1/namespaces", "swap")
    kept = [f"{CORE}/pods", f"{APPS}/replicasets"] + ([] if has_old_revisions else [f"{APPS}/controllerrevisions"])
    for turn, program in enumerate(programs):
        before = identities(admin, kept)
        if program:
            old = cluster.processes[MANAGER]
            old.kill()
            old.wait()
            os.mkdir(f"{cluster.folder}/{turn}")
            os.symlink(program, link := f"{cluster.folder}/{turn}/{MANAGER}")
            flags = [flag.replace("--leader-elect=true", "--leader-elect=false") for flag in old.args[1:]]
            cluster.start(MANAGER, link, *flags)
        settle(admin, 2 * turn)
        for kind in KINDS:
            labels = {"app": f"{kind}-{turn}"}
            template = {"metadata": {"labels": labels}, "spec": POD}
            admin.make(f"{APPS}/{kind}", labels["app"], spec={"selector": {"matchLabels": labels}, "template": template})
        settle(admin, 2 * turn + 1)
        if has_old_revisions:
            # Replace the DaemonSet's pod, so that one pod dates from after a change that left the template alone.
            admin.must("DELETE", f"{CORE}/pods?labelSelector=app=daemonsets-{turn}&gracePeriodSeconds=0")
            until("a new pod", lambda: admin.items(f"{CORE}/pods?labelSelector=app=daemonsets-{turn}"))
        after = {one for one in identities(admin, kept) if one[0].split("-")[1] != str(turn)}
        assert after == before, (program, after ^ before, json.dumps(admin.items(f"{APPS}/controllerrevisions")))
