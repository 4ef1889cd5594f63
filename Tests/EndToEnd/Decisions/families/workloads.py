"""Rollouts and scaling. Most scenarios have one node, which leaves the scheduler no ties."""

from author import step
from manifests import change, claim_spec, container, create, node, owner, pod, workload
from objects import HOUR, OWN, REGION, image, is_live, is_terminating, own


def release(a, resource, versions=("v1", "v2", "v3", "v4", "bad", "bad", "forbidden")):
    """Pods of the version `bad` don't get ready, and admission refuses those of `forbidden`."""
    template = a.spec(resource)["template"]
    version = a.choice([one for one in versions if one != image(template)])
    spec = {"containers": [container(image=version, resources=template["spec"]["containers"][0].get("resources", {}))]}
    spec["runtimeClassName"] = "absent" if version == "forbidden" else None
    return step(change(resource, template={"spec": spec}))


def scale(a, resource, largest=6):
    return step(change(resource, replicas=a.randint(0, largest)))


def history_options(a):
    return a.sometimes(0.2, minReadySeconds=2 * HOUR) | a.sometimes(0.3, revisionHistoryLimit=a.randint(0, 2))


def life(a, resource, moves):
    """Starts the workload's pods, wanders, and sometimes ends with a deletion. A new workload then finds the orphans."""
    yield from a.catch_up(a.pick(0, 3, 3, 3))
    common = {
        lambda: release(a, resource): 7,
        lambda: a.with_pod(is_live, "patch_pod", {"metadata": {"labels": {"app": None}}}): 0.5,
    }
    yield from a.wander(a.pod_moves() | common | moves)
    if a.odds(0.3):
        spec, policy = a.spec(resource), a.pick("Orphan", "Orphan", "Foreground", "Background")
        yield step(["delete", resource, "app", policy])
        yield step(create(resource, "app", spec)) if policy == "Orphan" else a.kubelets()


def deployment_spec(a):
    surge = a.pick(0, 1, 3, "25%", "25%", "100%")
    rolling = {"maxSurge": surge, "maxUnavailable": a.pick(1, 2, "25%", "60%", *([0, 0] if surge else []))}
    strategy = {"rollingUpdate": rolling} if a.odds(0.8) else {"type": "Recreate"}
    return {"replicas": a.pick(0, 1, 2, 3, 4, 7), "strategy": strategy, "progressDeadlineSeconds": 3 * HOUR}


def deployment(a):
    limits = [create("resourcequotas", "sets", {"hard": {"count/replicasets.apps": "1"}})] if a.odds(0.1) else []
    yield step(node("n0"), *limits)
    yield step(workload("deployments", **deployment_spec(a), **history_options(a)))
    yield from life(a, "deployments", {
        lambda: scale(a, "deployments", 9): 5,
        lambda: a.toggle("deployments", "paused"): 2,
        lambda: step(["pass_progress_deadline", "app"]): 3,
    })


def scale_down(a):
    """Which pods a ReplicaSet gives up. Kubernetes compares ages by their logarithm, so each pod is thrice as old as another."""
    resource, pods = a.pick("replicasets", "replicasets", "replicationcontrollers"), []
    yield step(node("n0"), node("n1"), node("n2"), ["create", "configmaps", "parent", {}])
    for index, exponent in enumerate(a.sample(range(8), 8)):
        body = pod(nodeName=a.node())
        body["metadata"] |= a.sometimes(0.3, annotations={"controller.kubernetes.io/pod-deletion-cost": str(a.randint(-2, 2))})
        state = {"ready": index > 2 or a.odds(0.6), "age": 4 * HOUR * 3**exponent, "restarts": index}
        pods.append(["create", "pods", "p0", body] if index == 0 and a.odds(0.5) else ["run_pod", f"p{index}", body, state])
    yield step(*pods)
    adopter = workload(resource, replicas=len(pods))
    adopter[-1]["metadata"] |= a.sometimes(0.7, ownerReferences=[owner("parent", controller=True)])
    yield step(adopter)

    def shrink():
        if (size := a.spec(resource)["replicas"]) > 1:
            return step(change(resource, replicas=size - a.pick(1, 1, 2)))

    yield from a.wander({shrink: 2, lambda: a.names("pods", is_terminating) and step(["stop_pods"]): 1}, 7)


def claim_templates(a, **claim):
    policy = {"whenScaled": a.pick("Delete", "Retain"), "whenDeleted": a.pick("Delete", "Retain")}
    return {"volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim_spec(**claim)}], "persistentVolumeClaimRetentionPolicy": policy}


def statefulset(a):
    def strategy():
        partitioned = {"type": "RollingUpdate", "rollingUpdate": {"partition": a.randint(0, 3)}}
        return a.pick(partitioned, partitioned, {"type": a.pick("RollingUpdate", "OnDelete"), "rollingUpdate": None})

    def change_retention():
        return step(change("statefulsets", persistentVolumeClaimRetentionPolicy={a.pick("whenScaled", "whenDeleted"): a.pick("Delete", "Retain")}))

    # The pods name their node, so they run although no volume exists for their claims.
    spec = {"replicas": a.randint(1, 3), "template": pod(nodeName=own("n0")), "podManagementPolicy": a.pick("OrderedReady", "Parallel")}
    spec |= a.sometimes(0.5, updateStrategy=strategy()) | a.sometimes(0.5, **claim_templates(a, storageClassName=""))
    yield step(node("n0"))
    yield step(workload("statefulsets", serviceName="app", **spec, **history_options(a)))
    yield from life(a, "statefulsets", {
        lambda: scale(a, "statefulsets", 4): 5,
        lambda: step(change("statefulsets", updateStrategy=strategy())): 1,
        lambda: step(change("statefulsets", ordinals={"start": a.randint(0, 2)})): 0.7,
        change_retention: 0.7,
    })


def daemon_strategy(a, amount):
    return {"rollingUpdate": {"maxSurge": amount, "maxUnavailable": 0} if a.odds(0.4) else {"maxUnavailable": amount}}


def daemonset(a):
    """Which nodes get a pod. An update may take all nodes at once, because Kubernetes would pick some at random."""
    def new_node(index):
        return node(f"n{index}", labels={"agent": "yes"})

    template = pod(nodeSelector={REGION: OWN, "agent": "yes"}, **a.sometimes(0.25, tolerations=[{"key": "reserved", "operator": "Exists"}]))
    strategy = daemon_strategy(a, 20) if a.odds(0.8) else {"type": "OnDelete"}
    yield step(*map(new_node, range(a.randint(1, 3))))
    yield step(workload("daemonsets", template=template, updateStrategy=strategy, **history_options(a)))
    yield from life(a, "daemonsets", {
        a.taint: 4,
        a.cordon: 1,
        lambda: step(["patch", "nodes", a.node(), {"metadata": {"labels": {"agent": a.pick("yes", None)}}}]): 2,
        lambda: step(new_node(len(a.names("nodes")))): 1,
    })


def daemon_rollout(a):
    """How many nodes an update takes at a time, also when the new version breaks its node."""
    template = pod(**a.sometimes(0.3, tolerations=[{"operator": "Exists"}]))
    yield step(*(node(f"any{index}") for index in range(a.randint(3, 6))))
    yield step(workload("daemonsets", template=template, updateStrategy=daemon_strategy(a, a.pick(1, 1, 2, "35%"))))
    yield a.kubelets()
    yield release(a, "daemonsets", ("v2", "bad", "bad"))
    yield from a.catch_up(2)
    if a.odds(0.7):
        yield a.with_pod(lambda one: image(one) == "bad" and is_live(one), "break_node_of")
    else:
        yield release(a, "daemonsets", ("v1",))
    yield from a.wander({a.kubelets: 1}, 5)


FAMILIES = (deployment, scale_down, statefulset, daemonset, daemon_rollout)
