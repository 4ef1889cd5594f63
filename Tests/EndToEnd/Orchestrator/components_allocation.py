"""The same claims get the same devices: each case runs under kube-scheduler and under Martlet's scheduler.

Each case has one slice, since kube-scheduler takes slices in no fixed order.
"""

from components_cluster import NODE, until
from ingress_cluster import run

API = "/apis/resource.k8s.io/v1"
PODS, CLAIMS = "/api/v1/namespaces/default/pods", f"{API}/namespaces/default/resourceclaims"
UNMET = "cannot allocate all claims"
DEVICES = [
    {
        "name": name,
        "attributes": {"gpu.test/numa": {"int": numa}, "gpu.test/cuda": {"version": cuda}},
        "capacity": {"gpu.test/memory": {"value": memory}},
    }
    for name, numa, cuda, memory in [("a", 0, "12.10.0", "80Gi"), ("b", 1, "12.9.0", "8Gi"), ("c", 1, "11.0.0", "8Gi")]
]
LOCAL = {"nodeSelectorTerms": [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [NODE]}]}]}
RACK = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "rack", "operator": "DoesNotExist"}]}]}
LOCATIONS = {"everywhere": {"allNodes": True}, "rack": {"nodeSelector": RACK}}


def where(expression):
    return {"selectors": [{"cel": {"expression": expression}}]}


def setting(name, *requests):
    opaque = {"driver": "gpu.test", "parameters": {"name": name, "kind": "Setting"}}
    return {"opaque": opaque, **({"requests": requests} if requests else {})}


LARGE = where("device.capacity['gpu.test'].memory.compareTo(quantity('40Gi')) >= 0")
OLD = where("cel.bind(a, device.attributes['gpu.test'], a.cuda.isLessThan(semver('12.10.0')))")
NO_DOMAIN = where("!has(device.attributes['x.test'].y) && !('x.test' in device.attributes)")
ALL, SAME = {"allocationMode": "All"}, [{"matchAttribute": "gpu.test/numa"}]
SETTINGS = [setting("for-all"), setting("unused", "r0/s0"), setting("used", "r0/s1")]
# Each case is a list of pods that are created in order. A pod is (its claim's requests, the claim's other fields, the expected devices
# and settings or the reason for getting none). A list among the requests holds alternatives; None shares the first pod's claim.
CASES = {
    "counts": [([{"count": 2}], {}, "r0=a r0=b"), ([{"count": 2}], {}, UNMET), ([{}], {}, "r0=c")],
    "backtracking": [([{}, LARGE], {}, "r0=b r1=a")],
    "all": [([ALL | OLD], {}, "r0=b r0=c"), ([ALL], {}, UNMET), ([ALL | where("false")], {}, UNMET)],
    "constraint": [([{}, {}], {"constraints": SAME}, "r0=b r1=c")],
    "conflict": [([LARGE, {}], {"constraints": SAME}, UNMET)],
    "alternatives": [([[LARGE | {"count": 2}, OLD]], {"config": SETTINGS}, "r0/s1=b for-all used")],
    "tied-alternatives": [([[LARGE, {}], OLD], {"constraints": SAME}, "r0/s1=b r1=c")],
    "shared": [([LARGE], {}, "r0=a"), (None, {}, "r0=a")],
    "admin": [([{}], {}, "r0=a"), ([ALL | {"adminAccess": True}], {}, "r0=a r0=b r0=c"), ([{}], {}, "r0=b")],
    "error": [([where("device.attributes['gpu.test'].absent")], {}, "selector #0: CEL runtime error: no such key")],
    "everywhere": [([NO_DOMAIN], {}, "r0=a")],
    "rack": [([{"count": 2}], {}, "r0=a r0=b")],
}


def publish(admin, case):
    driver = f"{case}.test"
    pool = {"name": "pool", "generation": 1, "resourceSliceCount": 1}
    location = LOCATIONS.get(case, {"nodeName": NODE})
    admin.make(f"{API}/resourceslices", case, spec={"driver": driver, "pool": pool, "devices": DEVICES, **location})
    admin.make(f"{API}/deviceclasses", case, spec={**where(f"device.driver == '{driver}'"), "config": [setting(case)]})


def request(case, name, wanted):
    if isinstance(wanted, dict):
        return {"name": name, "exactly": {"deviceClassName": case, **wanted}}
    choices = [{"name": f"s{index}", "deviceClassName": case, **one} for index, one in enumerate(wanted)]
    return {"name": name, "firstAvailable": choices}


def check_outcome(admin, case, pod, claim, expected):
    is_met = expected.startswith("r0")

    def is_decided():
        found = admin.must("GET", f"{PODS}/{pod}")
        return "nodeName" in found["spec"] or expected in str(found["status"])

    until(f"a decision for {pod}", is_decided)
    found = admin.must("GET", f"{CLAIMS}/{claim}")
    allocation = found["status"].get("allocation")
    assert bool(allocation) == is_met, found
    if not is_met:
        return
    results = [f"{one['request']}={one['device']}" for one in allocation["devices"]["results"]]
    settings = [(one["source"], one["opaque"]["parameters"]["name"]) for one in allocation["devices"]["config"]]
    assert settings[0] == ("FromClass", case), found
    assert results + [name for source, name in settings if source == "FromClaim"] == expected.split(), found
    assert allocation.get("nodeSelector") == LOCATIONS.get(case, {"nodeSelector": LOCAL}).get("nodeSelector"), found
    assert pod in [one["name"] for one in found["status"]["reservedFor"]], found
    assert found["metadata"]["finalizers"] == ["resource.kubernetes.io/delete-protection"], found


def check_allocation(cluster):
    admin = cluster.admin
    labels = {"resource.kubernetes.io/admin-access": "true"}
    admin.must("PATCH", "/api/v1/namespaces/default", {"metadata": {"labels": labels}})
    until("the default account", lambda: admin.status("/api/v1/namespaces/default/serviceaccounts/default") == 200)
    for case in CASES:
        publish(admin, case)
    for turn in range(max(map(len, CASES.values()))):
        outcomes = []
        for case in (case for case, pods in CASES.items() if turn < len(pods)):
            wanted, fields, expected = CASES[case][turn]
            pod, claim = f"{case}-{turn}", f"{case}-{turn if wanted else 0}"
            if wanted:
                requests = [request(case, f"r{index}", one) for index, one in enumerate(wanted)]
                admin.make(CLAIMS, claim, spec={"devices": {"requests": requests, **fields}})
            claims = [{"name": "gpu", "resourceClaimName": claim}]
            admin.make(PODS, pod, spec={"containers": [{"name": "c", "image": "none"}], "resourceClaims": claims})
            outcomes.append((case, pod, claim, expected))
        for outcome in outcomes:
            check_outcome(admin, *outcome)
    kubeconfig = f"--kubeconfig={cluster.folder}/etc/kubernetes/super-admin.conf"
    for pod, line in [("counts-0", "request r0 of counts-0: counts.test/pool/b"), ("counts-1", "devices are in use")]:
        text = run(cluster.martlet, "explain", pod, kubeconfig).decode()
        assert line in text, text
    admin.must("DELETE", f"{PODS}/counts-0")
    check_outcome(admin, "counts", "counts-1", "counts-1", "r0=a r0=b")
    admin.must("DELETE", PODS)
    until("the release of all devices", lambda: not any(claim["status"] for claim in admin.items(CLAIMS)))
