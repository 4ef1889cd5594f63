"""The scheduler's filters, scores, queue and preemption."""

from author import step
from manifests import PRIORITIES, change, container, create, node, pod, requests, selector, workload
from objects import DAY, HOST, ZONE, is_bound, is_live, is_terminating, own

HARD, SOFT = (f"{kind}DuringSchedulingIgnoredDuringExecution" for kind in ("required", "preferred"))
APPS = ("web", "db")


def uneven_nodes(a, effect):
    def one(name):
        taints = [{"key": key, "effect": effect} for key in ("reserved", "old") if a.odds(0.12)]
        size = {"cpu": a.pick(3, 4, 6, 8), "memory": a.pick(4, 6, 16)}
        return node(name, **size, zone=a.pick(*"aabbcc", None), labels=a.sometimes(0.7, rack=str(a.randint(1, 3))), taints=taints)

    return step(*(one(f"n{index}") for index in range(4)))


def node_term(a):
    rack = a.pick({"operator": a.pick("Exists", "DoesNotExist")}, {"operator": a.pick("Gt", "Lt", "NotIn"), "values": ["2"]})
    return {"matchExpressions": [a.pick({"key": "rack", **rack}, {"key": ZONE, "operator": "In", "values": a.sample("abc", 2)})]}


def pod_term(a):
    keys = a.sometimes(0.2, **{a.pick("matchLabelKeys", "mismatchLabelKeys"): ["track"]})
    return {"labelSelector": selector(a.choice(APPS)), "topologyKey": a.pick(HOST, HOST, ZONE, ZONE, "rack"), **keys}


def spread(a, when):
    def constraint(key):
        options = a.sometimes(0.25, nodeTaintsPolicy="Honor") | a.sometimes(0.2, matchLabelKeys=["track"])
        options |= a.sometimes(0.2 * (when == "DoNotSchedule"), minDomains=a.randint(2, 5))
        return {"topologyKey": key, "maxSkew": a.pick(1, 1, 2), "whenUnsatisfiable": when, "labelSelector": selector(a.choice(APPS)), **options}

    return [constraint(key) for key in a.sample([HOST, ZONE], a.pick(1, 1, 2))]


def any_pod(a, **spec):
    return pod(a.choice(APPS), {"track": a.pick("a", "b")}, **a.sometimes(0.3, tolerations=[{"key": "reserved", "operator": "Exists"}]), **spec)


def ask_and_place(a, question, new_pod, count):
    """Asks where each pod would go, and puts it on one of Kubernetes' answers, so that both sides go on from the same state."""
    placement = []
    for index in range(count):
        body = new_pod()
        yield step(*placement, [question, body])
        nodes = [name for key, names in a.facts.items() if question in key for name in names if name != "none"]
        placement = [["create", "pods", f"p{index}", body | {"spec": body["spec"] | {"nodeName": own(a.choice(nodes))}}]] if nodes else []


def filters(a):
    def new_pod():
        port = {"containerPort": 53, "hostPort": 53, "protocol": a.pick("TCP", "TCP", "UDP"), "hostIP": a.pick("", "127.0.0.1", "127.0.0.2")}
        main = container(resources=requests(a.pick(200, 900, 2000), a.pick(200, 2500)), **a.sometimes(0.25, ports=[port]))
        setup = [container(name, resources=requests(a.pick(400, 2200)), **a.sometimes(0.5, restartPolicy="Always")) for name in ("first", "second")]
        affinity = a.sometimes(0.25, nodeAffinity={HARD: {"nodeSelectorTerms": [node_term(a) for _ in range(a.randint(1, 2))]}})
        for kind in ("podAffinity", "podAntiAffinity"):
            affinity |= a.sometimes(0.2, **{kind: {HARD: [pod_term(a) for _ in range(a.pick(1, 1, 2))]}})
        options = a.sometimes(0.15, initContainers=setup) | a.sometimes(0.4, topologySpreadConstraints=spread(a, "DoNotSchedule"))
        return any_pod(a, containers=[main], affinity=affinity, **options)

    yield uneven_nodes(a, "NoSchedule")
    yield from ask_and_place(a, "feasible_nodes", new_pod, 10)


def scores(a):
    def new_pod():
        affinity = a.sometimes(0.2, nodeAffinity={SOFT: [{"weight": a.randint(1, 100), "preference": node_term(a)} for _ in range(2)]})
        for kind in ("podAffinity", "podAntiAffinity"):
            affinity |= a.sometimes(0.15, **{kind: {SOFT: [{"weight": a.randint(1, 100), "podAffinityTerm": pod_term(a)}]}})
        affinity |= a.sometimes(0.05, podAffinity={HARD: [pod_term(a)]})
        main = container(**a.sometimes(share_with_requests, resources=requests(a.pick(150, 400, 1000), a.pick(None, 300, 1500))))
        return any_pod(a, containers=[main], affinity=affinity, **a.sometimes(0.25, topologySpreadConstraints=spread(a, "ScheduleAnyway")))

    share_with_requests = a.pick(1, 0.5)
    yield uneven_nodes(a, "PreferNoSchedule")
    if a.odds(0.3):
        yield step(create("services", "web", {"selector": {"app": "web"}, "ports": [{"port": 80}]}))
    yield from ask_and_place(a, "best_nodes", new_pod, 9)


def spreading(a):
    """A burst of equal pods on equal nodes, of which one may already have a small pod."""
    count, resource = a.randint(4, 12), a.pick("pods", "jobs", "replicasets", "replicationcontrollers")
    spec = a.sometimes(0.4, containers=[container(resources=requests(200, 400))])
    yield step(*(node(f"any{index}", cpu=2, memory=4) for index in range(a.randint(2, 4))))
    if a.odds(0.6):
        yield step(["create", "pods", "small", pod("small", nodeName=own("any0"), containers=[container(resources=requests(50, 100))])])
    if resource == "pods":
        yield step(*(["create", "pods", f"p{index}", pod(**spec)] for index in range(count)))
    elif resource == "jobs":
        yield step(create("jobs", "app", {"parallelism": count, "template": pod(restartPolicy="Never", **spec)}))
    else:
        yield step(workload(resource, replicas=count, template=pod(**spec)))
        yield step(change(resource, replicas=count + a.randint(1, 5)), restart=a.odds(0.5))


def queue(a):
    """Gated pods and a node with room for one. Other scenarios' events reorder Kubernetes' queue, so pods only compete after a restart."""
    def big_pod(priority, **spec):
        return pod(containers=[container(resources=requests(700))], priorityClassName=priority, **spec)

    def is_gated(one):
        return one["spec"].get("schedulingGates")

    def admit_one():
        if all(is_gated(one) or is_bound(one) for one in a.view.all("pods")):
            return a.with_pod(is_gated, "patch_pod", {"spec": {"schedulingGates": None}})

    yield step(node("n0", cpu=1))
    yield step(*(["create", "pods", name, big_pod(name, schedulingGates=[{"name": "example.com/wait"}])] for name in (*PRIORITIES, "polite")))
    yield from a.wander({
        admit_one: 6,
        a.kubelets: 4,
        lambda: a.with_pod(is_live, "report", {"exit_code": 0}): 1,
        lambda: a.with_pod(is_live, "delete_pod"): 1,
        a.cordon: 1,
    }, 8, may_restart=False)
    yield step(*(["delete", "pods", name] for name in a.names("pods", lambda one: not is_bound(one))))
    rivals = [["create", "pods", f"p{index}", big_pod(name, nodeSelector={HOST: own("n1")})] for index, name in enumerate(a.sample(PRIORITIES, 3))]
    yield step(node("n1", cpu=1))
    yield step(*rivals, restart=True)


def preemption(a):
    """All nodes are full and all start times differ, so the rules leave one set of victims."""
    def sized_pod(cores, priority, **spec):
        return any_pod(a, containers=[container(resources=requests(cores * 1000))], priorityClassName=priority, **spec)

    def repulsion(probability):
        return a.sometimes(probability, affinity={"podAntiAffinity": {HARD: [pod_term(a)]}})

    hostility = a.pick(0, 0.1, 0.5)
    yield step(*(node(f"n{index}", cpu=5, zone=zone) for index, zone in enumerate("abb")))
    places = [(name, cores) for name in a.names("nodes") for cores in a.pick((1, 1, 1, 2), (1, 2, 2), (2, 3), (1, 1, 3), (5,))]
    a.shuffle(places)
    yield step(*(
        ["run_pod", f"p{index}", sized_pod(cores, a.pick("low", *PRIORITIES[:3]), nodeName=name, **repulsion(hostility)), {"ready": True, "age": DAY + index}]
        for index, (name, cores) in enumerate(places)
    ))
    if a.odds(0.5):
        yield step(create("poddisruptionbudgets", "db", {"selector": selector("db"), "minAvailable": a.randint(1, 4)}))
    for priority in PRIORITIES[1:]:
        rules = repulsion(hostility + 0.2) | a.sometimes(0.1, affinity={"podAffinity": {HARD: [pod_term(a)]}})
        rules |= a.sometimes(0.2, topologySpreadConstraints=spread(a, "DoNotSchedule"))
        yield step(["create", "pods", priority, sized_pod(a.randint(2, 4), priority, **rules)])
        if priority == "top" and a.odds(0.4):
            yield step(restart=True)
        if a.names("pods", is_terminating):
            yield step(["stop_pods"])
        if is_bound(a.view.get("pods", priority)):
            yield a.with_pod(lambda one: one["status"]["phase"] == "Pending", "report", {"ready": True, "age": DAY - 1 - PRIORITIES.index(priority)})
        else:
            yield step(["delete", "pods", priority])


FAMILIES = (filters, scores, spreading, queue, preemption)
