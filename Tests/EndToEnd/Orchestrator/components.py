"""Martlet's parts beside Kubernetes' own: components.py MARTLET KUBEADM CASE, in namespaces of its own.

CI runs the cases their_parts and our_parts. `mixed SERVER PARTS CHECK...` runs checks on any mix: SERVER and PARTS are
ours or theirs; a CHECK is storage, autoscalers, allocation, exchange, or the path of an earlier martlet to upgrade
from. `scaling SIDE` checks the workloads' features of 1.37 on ours or theirs.
"""

import base64
import json
import os
import re
import sys
import tempfile


from components_allocation import check_allocation
from components_autoscaler import check_autoscalers
from components_cluster import ADDRESS, NODE, Client, KubeadmCluster, until
from components_exchange import MANAGER, check_exchange
from components_scaling import GATES, check_scaling
from components_storage import Storage, check_storage
from ingress_cluster import run

CORE, APPS, BATCH = (f"{root}/namespaces/shop" for root in ("/api/v1", "/apis/apps/v1", "/apis/batch/v1"))
RBAC = "/apis/rbac.authorization.k8s.io/v1"


def workload(name, restart="Always", **more):
    labels = {"app": name}
    pod = {"containers": [{"name": "c", "image": "none"}], "restartPolicy": restart}
    selector = {"selector": {"matchLabels": labels}} if restart == "Always" else {}
    return {"template": {"metadata": {"labels": labels}, "spec": pod}, **selector, **more}


def start_parts(cluster, is_ours):
    """Scheduler and controllers, up to where kubeadm's probes are content."""
    for name in ("kube-scheduler", "kube-controller-manager"):
        cluster.start_part(name, is_ours)
    cluster.wait_for("kube-scheduler", Client(host="127.0.0.1", port=10259), "/livez")
    cluster.wait_for("kube-scheduler", Client(host="127.0.0.1", port=10259), "/readyz")
    cluster.wait_for("kube-controller-manager", Client(host="127.0.0.1", port=10257), "/healthz")


def make_workloads(admin):
    """Gives most controllers something to do. Returns the address of a Service with two pods."""
    admin.make("/api/v1/namespaces", "shop")
    until("the default account", lambda: admin.status(f"{CORE}/serviceaccounts/default") == 200)
    size = {"accessModes": ["ReadWriteOnce"], "storageClassName": "disks"}
    admin.make(
        "/api/v1/persistentvolumes", "disk", spec={**size, "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/d"}}
    )
    claim = {"metadata": {"name": "data"}, "spec": {**size, "resources": {"requests": {"storage": "1Gi"}}}}
    retention = {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}
    admin.make(f"{APPS}/statefulsets", "db", spec=workload("db", volumeClaimTemplates=[claim], **retention))
    admin.make(f"{APPS}/deployments", "web", spec=workload("web", replicas=2))
    admin.make(f"{APPS}/daemonsets", "agent", spec=workload("agent"))
    admin.make(f"{BATCH}/jobs", "once", spec=workload("once", "Never"))
    admin.make(f"{BATCH}/jobs", "brief", spec=workload("brief", "Never", ttlSecondsAfterFinished=0))
    budgets = "/apis/policy/v1/namespaces/shop/poddisruptionbudgets"
    admin.make(budgets, "web", spec={"maxUnavailable": 1, "selector": {"matchLabels": {"app": "web"}}})
    service = admin.make(f"{CORE}/services", "web", spec={"selector": {"app": "web"}, "ports": [{"port": 80}]})
    admin.make(f"{CORE}/resourcequotas", "few", spec={"hard": {"count/replicationcontrollers": "1"}})

    for path, field, wanted in [
        (f"{APPS}/deployments/web", "readyReplicas", 2),
        (f"{APPS}/statefulsets/db", "readyReplicas", 1),
        (f"{APPS}/daemonsets/agent", "numberReady", 1),
        (f"{BATCH}/jobs/once", "succeeded", 1),
        (f"{budgets}/web", "disruptionsAllowed", 1),
        (f"{CORE}/persistentvolumeclaims/data-db-0", "phase", "Bound"),
        (f"{CORE}/resourcequotas/few", "used", {"count/replicationcontrollers": "0"}),
    ]:
        until(f"{field} of {path}", lambda: admin.must("GET", path).get("status", {}).get(field) == wanted)
    assert {pod["spec"]["nodeName"] for pod in admin.items(f"{CORE}/pods?labelSelector=app=web")} == {NODE}
    annotations = admin.must("GET", f"{APPS}/deployments/web")["metadata"]["annotations"]
    assert annotations["deployment.kubernetes.io/revision"] == "1"
    slices = "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices"
    until("endpoints", lambda: sum(len(one["endpoints"] or []) for one in admin.items(slices)) == 2)
    until("the end of a finished job", lambda: admin.status(f"{BATCH}/jobs/brief") == 404)
    until("the authority for pods", lambda: admin.status(f"{CORE}/configmaps/kube-root-ca.crt") == 200)
    until("a pod CIDR", lambda: admin.must("GET", f"/api/v1/nodes/{NODE}")["spec"].get("podCIDR") == "10.244.0.0/24")
    until("events", lambda: {"Scheduled", "ScalingReplicaSet"} <= {e["reason"] for e in admin.items(f"{CORE}/events")})
    # Only system:aggregate-to-view has it.
    until("admin's rules", lambda: "pods/log" in json.dumps(admin.must("GET", f"{RBAC}/clusterroles/admin")["rules"]))
    return service["spec"]["clusterIP"]


def remove_workloads(cluster):
    admin = cluster.admin
    admin.must("DELETE", f"{APPS}/deployments/web")
    until("garbage collection", lambda: not admin.items(f"{CORE}/pods?labelSelector=app=web"))
    admin.must("DELETE", "/api/v1/namespaces/shop")
    until("the namespace's end", lambda: admin.status("/api/v1/namespaces/shop") == 404)
    assert not cluster.refusals(), cluster.refusals()
    for name, process in cluster.processes.items():
        assert process.poll() is None, f"{name} has ended"
        assert not re.search(r"forbidden: User", cluster.read(f"{name}.log")), f"{name} was refused something"


def secret_token(admin):
    """The token that the controllers write into the Secret shop/token."""
    metadata = {"annotations": {"kubernetes.io/service-account.name": "default"}}
    admin.make(f"{CORE}/secrets", "token", type="kubernetes.io/service-account-token", metadata=metadata)
    token = until("a token", lambda: admin.must("GET", f"{CORE}/secrets/token").get("data", {}).get("token"))
    return base64.b64decode(token).decode()


def bind(admin, path, role, subject):
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role}
    admin.make(path, "test", roleRef=reference, subjects=[subject])


def start_proxy(cluster):
    """kube-proxy with kubeadm's configuration and account, but without its changes to the machine's conntrack."""
    cluster.kubeadm("addon", "kube-proxy")
    system = "/api/v1/namespaces/kube-system"
    files = cluster.admin.must("GET", f"{system}/configmaps/kube-proxy")["data"]
    token = cluster.admin.must("POST", f"{system}/serviceaccounts/kube-proxy/token", {"spec": {}})["status"]["token"]
    cluster.write("token", token)
    cluster.write("ca.crt", cluster.read("etc/kubernetes/pki/ca.crt"))
    kubeconfig = files["kubeconfig.conf"].replace("/var/run/secrets/kubernetes.io/serviceaccount", cluster.folder)
    cluster.write("kubeconfig.conf", kubeconfig)
    text = (
        files["config.conf"].replace("/var/lib/kube-proxy", cluster.folder).replace("maxPerCore: null", "maxPerCore: 0")
    )
    text = re.sub(r"(tcp\w+Timeout): null", r"\1: 0s", text).replace("oomScoreAdj: null", "oomScoreAdj: 0")
    assert "maxPerCore: 0" in text
    path = cluster.write("config.conf", text)
    cluster.start("kube-proxy", f"{cluster.programs}/kube-proxy", f"--config={path}", f"--hostname-override={NODE}")


def check_strangers(cluster):
    """Who shows nothing learns that the server lives, and how to join with a token."""
    nobody, system = Client(), "/api/v1/namespaces/kube-system"
    status, answer = nobody.call("GET", "/api/v1/pods")
    reason = 'User "system:anonymous" cannot list resource "pods" in API group "" at the cluster scope'
    assert (status, answer["message"]) == (403, f"pods is forbidden: {reason}"), answer
    for path in ("/", "/api", "/apis", "/openapi/v2", "/metrics", "/openid/v1/jwks", f"{system}/configmaps"):
        assert nobody.status(path) == 403, path
    for path in ("/healthz", "/livez", "/version"):
        assert nobody.status(path) == 200, path
    assert Client(token="wrong").status("/api") == 401
    information = "/api/v1/namespaces/kube-public/configmaps/cluster-info"
    until("a signature", lambda: "jws-kubeconfig-" in json.dumps(nobody.must("GET", information)["data"]))

    told = cluster.admin.must("GET", f"{system}/configmaps/extension-apiserver-authentication")["data"]
    assert told["client-ca-file"] == cluster.read("etc/kubernetes/pki/ca.crt")
    assert told["requestheader-client-ca-file"] == cluster.read("etc/kubernetes/pki/front-proxy-ca.crt")
    assert told["requestheader-allowed-names"] == '["front-proxy-client"]'
    assert not os.path.exists(f"{cluster.folder}/martlet-apiserver"), "the server has made an authority of its own"


def check_legacy_token(admin):
    holder = Client(token=secret_token(admin))
    assert holder.status(f"{CORE}/pods") == 403
    bind(admin, f"{RBAC}/namespaces/shop/rolebindings", "view", {"kind": "ServiceAccount", "name": "default"})
    until("the binding", lambda: holder.status(f"{APPS}/deployments/web/status") == 200)
    assert holder.status("/apis/metrics.k8s.io/v1beta1/namespaces/shop/pods") == 200
    assert holder.status(f"{CORE}/secrets") == 403
    assert "kubernetes.io/legacy-token-last-used" in admin.must("GET", f"{CORE}/secrets/token")["metadata"]["labels"]
    admin.must("DELETE", f"{CORE}/secrets/token")
    until("the token's end", lambda: holder.status("/api") == 401)


def check_kubelet(admin, kubelet):
    """A node gets what belongs to it, and nothing of others."""
    storage, slices = "/apis/storage.k8s.io/v1", "/apis/resource.k8s.io/v1/resourceslices"
    kubelet.make(f"{storage}/csinodes", NODE, spec={"drivers": []})
    for node in (NODE, "other"):
        source = {"persistentVolumeName": "disk"}
        admin.make(
            f"{storage}/volumeattachments", node, spec={"attacher": "a.example", "nodeName": node, "source": source}
        )
    for method, own, other in [
        ("GET", f"{storage}/csinodes/{NODE}", f"{storage}/csinodes/other"),
        ("GET", f"{storage}/volumeattachments/{NODE}", f"{storage}/volumeattachments/other"),
        ("GET", f"{CORE}/serviceaccounts/default", "/api/v1/namespaces/default/serviceaccounts/default"),
        ("DELETE", f"{slices}?fieldSelector=spec.nodeName={NODE}", f"{slices}?fieldSelector=spec.nodeName=other"),
    ]:
        assert (kubelet.call(method, own)[0], kubelet.call(method, other)[0]) == (200, 403), own
    own, other = (f"{CORE}/persistentvolumeclaims/{name}/status" for name in ("data-db-0", "other"))
    assert [kubelet.call("PATCH", path, {"status": {}})[0] for path in (own, other)] == [200, 403]
    assert kubelet.status(own) == 403
    assert kubelet.call("DELETE", slices)[0] == 403


def their_parts(cluster):
    cluster.start_server(is_ours=True)
    cluster.kubeadm("bootstrap-token")
    kubelet = cluster.run_node()
    start_proxy(cluster)
    start_parts(cluster, is_ours=False)
    address = make_workloads(cluster.admin)
    pod = cluster.admin.items(f"{CORE}/pods?labelSelector=app=web")[0]["status"]["podIP"]
    wanted = (f"-d {address}/32", f"--to-destination {pod}:80", f"--to-destination {ADDRESS}:6443")
    until("kube-proxy's rules", lambda: all(rule in run("iptables-save", "-t", "nat").decode() for rule in wanted))
    check_strangers(cluster)
    check_legacy_token(cluster.admin)
    check_kubelet(cluster.admin, kubelet)
    check_allocation(cluster)
    remove_workloads(cluster)
    check_exchange(cluster, [None, cluster.martlet, f"{cluster.programs}/{MANAGER}"])
    Storage(cluster).check_node_rights()


def standard_roles(client):
    found = {}
    for plural in ("clusterroles", "clusterrolebindings", "roles", "rolebindings"):
        for item in client.items(f"{RBAC}/{plural}"):
            metadata = item.pop("metadata")
            content = {key: value for key, value in item.items() if value and key not in ("kind", "apiVersion")}
            key = (plural, metadata.get("namespace"), metadata["name"])
            found[key] = (content, metadata["labels"], metadata["annotations"])
    return found


def check_roles(cluster):
    """Before controllers have aggregated any."""
    store = "http://127.0.0.1:3379"
    urls = (
        f"--listen-client-urls={store}",
        f"--advertise-client-urls={store}",
        "--listen-peer-urls=http://127.0.0.1:3380",
    )
    cluster.start("own-store", cluster.martlet, "store", "--data-dir=own-store", *urls)
    flags = (f"--etcd-servers={store}", "--data-dir=own", "--secure-port=7443", "--anonymous-auth=false")
    cluster.start("own", cluster.martlet, "apiserver", "--emulated-version=1.34", *flags)
    until("401 for strangers", lambda: Client(host="127.0.0.1", port=7443).status("/livez") == 401)
    admin = Client(token=cluster.read("own/pki/admin.token").strip(), host="127.0.0.1", port=7443)
    cluster.wait_for("own", admin, "/readyz")
    ours, theirs = standard_roles(admin), standard_roles(cluster.admin)
    del ours["clusterroles", None, "martlet:aggregate-metrics-to-view"]
    for key in ours.keys() | theirs.keys():
        assert ours.get(key) == theirs.get(key), (key, ours.get(key), theirs.get(key))
    # Helm would not install metrics-server.
    assert admin.status("/apis/apiregistration.k8s.io/v1/apiservices/v1beta1.metrics.k8s.io") == 404
    for name in ("own", "own-store"):
        cluster.processes.pop(name).kill()


def check_metrics_port(admin):
    token = secret_token(admin)
    statuses = [Client(token=one, host="127.0.0.1", port=10257).status("/metrics") for one in (None, "wrong", token)]
    assert statuses == [403, 401, 403], statuses
    subject = {"kind": "ServiceAccount", "name": "default", "namespace": "shop"}
    bind(admin, f"{RBAC}/clusterrolebindings", "system:monitoring", subject)
    until("metrics", lambda: Client(token=token, host="127.0.0.1", port=10257).status("/metrics") == 200)


def check_quota_release(admin):
    """kube-apiserver only adds to a quota's usage, so the controller must follow deletions."""
    brief = {"metadata": {"name": "brief"}, "spec": {"replicas": 0, "template": {
        "metadata": {"labels": {"app": "brief"}}, "spec": {"containers": [{"name": "c", "image": "none"}]}}}}
    for _ in range(3):
        # kube-apiserver admits by its cache of the quota, which may not have the last release yet.
        until("room in the quota", lambda: admin.call("POST", f"{CORE}/replicationcontrollers", brief)[0] == 201)
        admin.must("DELETE", f"{CORE}/replicationcontrollers/brief?propagationPolicy=Background")
        until("the quota's release", lambda: "0" in admin.must("GET", f"{CORE}/resourcequotas/few")["status"]["used"].values())


def our_parts(cluster):
    cluster.start_server(is_ours=False)
    check_roles(cluster)
    cluster.run_node()
    start_parts(cluster, is_ours=True)
    make_workloads(cluster.admin)
    for name in ("kube-scheduler", "kube-controller-manager"):
        lease = cluster.admin.must("GET", f"/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/{name}")
        assert f"_{cluster.processes[name].pid}_" in lease["spec"]["holderIdentity"], lease
    check_metrics_port(cluster.admin)
    check_quota_release(cluster.admin)
    check_allocation(cluster)
    remove_workloads(cluster)
    check_autoscalers(cluster)
    check_storage(cluster)
    assert not cluster.refusals(), cluster.refusals()


def mixed(cluster, server, parts, *checks):
    cluster.start_server(is_ours=server == "ours")
    cluster.run_node()
    start_parts(cluster, is_ours=parts == "ours")
    turns = [cluster.martlet, f"{cluster.programs}/{MANAGER}", cluster.martlet]
    for check in checks:
        if check == "exchange":
            check_exchange(cluster, turns)
        elif os.path.isabs(check):
            check_exchange(cluster, [check, *turns], has_old_revisions=True)
        else:
            {"storage": check_storage, "autoscalers": check_autoscalers, "allocation": check_allocation}[check](cluster)
        print(f"{check}: passed", flush=True)


def scaling(cluster, side):
    is_ours = side == "ours"
    cluster.our_flags, cluster.their_flags = [], [GATES]
    cluster.start_server(is_ours)
    cluster.run_node()
    start_parts(cluster, is_ours)
    check_scaling(cluster, is_ours)
    assert not cluster.refusals(), cluster.refusals()
    print("scaling: passed", flush=True)


def main():
    martlet, kubeadm, case, *arguments = sys.argv[1:]
    with tempfile.TemporaryDirectory() as folder:
        cluster = KubeadmCluster(folder, os.path.abspath(martlet), kubeadm)
        try:
            cases = {"their_parts": their_parts, "our_parts": our_parts, "mixed": mixed, "scaling": scaling}
            cases[case](cluster, *arguments)
        except BaseException:
            for name in cluster.processes:
                print(f"--- {name}", *cluster.read(f"{name}.log").splitlines()[-30:], sep="\n")
            raise
        finally:
            for process in cluster.processes.values():
                process.kill()
                process.wait()


if __name__ == "__main__":
    main()
