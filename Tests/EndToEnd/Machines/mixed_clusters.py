"""Clusters of Martlet's parts and Kubernetes' own, on made machines. As root.

    mixed_clusters.py real-node|real-control-plane|static-pod|move-in MARTLET KUBERNETES-PROGRAMS BUSYBOX-IMAGE

real-node            a kubelet with containerd and kube-proxy joins `martlet up` by `kubeadm join`
real-control-plane   `martlet node`, `proxy` and `dns` join a control plane that kubeadm has configured
static-pod           a kubelet runs kubeadm's pod for etcd with the store's image
move-in              `martlet up` takes over from kubeadm's control plane and etcd, under a running kubelet
"""

import base64
import json
import re
import shlex
import socket
import ssl
import subprocess
import sys
import time
from pathlib import Path

import yaml

import harness
import images
from harness import CommandFailed, Machine, Process

SCENARIO, MARTLET, PROGRAMS, IMAGE = sys.argv[1], *(Path(word).resolve() for word in sys.argv[2:])
VERSION = "v1.34.3"
STARTED = time.monotonic()
KUBELET_SETTINGS = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "cgroupDriver": "cgroupfs",
    "failSwapOn": False, "evictionHard": {"nodefs.available": "0%"}, "imageGCHighThresholdPercent": 100,
    "nodeStatusUpdateFrequency": "1s", "nodeLeaseDurationSeconds": 8}
KUBELET = [
    "kubelet", "--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf",
    "--kubeconfig=/etc/kubernetes/kubelet.conf", "--config=/var/lib/kubelet/config.yaml"]


def wait_until(what: str, condition):
    result = harness.wait_until(what, condition, tolerate=(CommandFailed, KeyError, IndexError, OSError))
    print(f"{time.monotonic() - STARTED:5.1f} s  {what}")
    return result


def write(machine: Machine, path: str, text: str) -> None:
    source = machine.disk / "written"
    source.write_text(text)
    machine.run(["install", "-D", source, path])


class AdminClient:
    """The administrator's view."""

    def __init__(self, control: Machine, kubeconfig: Path) -> None:
        self.control, self.kubeconfig = control, kubeconfig

    def kubectl(self, words: str, check: bool = True) -> str:
        command = [PROGRAMS / "kubectl", "--kubeconfig", self.kubeconfig, *shlex.split(words)]
        outcome = self.control.run(command, check=check)
        return outcome.output if check else outcome.output + outcome.errors

    def get(self, path: str) -> dict:
        return json.loads(self.kubectl(f"get --raw {path}"))

    def create(self, *objects: dict) -> None:
        file = self.control.disk / "objects.json"
        file.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
        self.kubectl(f"create --validate=false -f {file}")

    def requests(self, signer: str) -> list[dict]:
        found = self.get("/apis/certificates.k8s.io/v1/certificatesigningrequests")["items"]
        return [request for request in found if request["spec"]["signerName"] == signer]


def is_ready(thing: dict) -> bool:
    return any(c["type"] == "Ready" and c["status"] == "True" for c in thing["status"]["conditions"])


def start_web(cluster: AdminClient) -> str:
    """A web server behind two services. Returns its pod's address."""
    container = {"image": "busybox", "imagePullPolicy": "Never"}
    selects = {"selector": {"app": "web"}, "ports": [{"name": "http", "port": 80, "targetPort": 8080}]}
    wait_until("pods can be made", lambda: cluster.get("/api/v1/namespaces/default/serviceaccounts/default"))
    cluster.create(
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "site"}, "data": {"index.html": "hello\n"}},
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": selects},
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "all"}, "spec": {**selects, "clusterIP": "None"}},
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "labels": {"app": "web"}}, "spec": {
            "terminationGracePeriodSeconds": 0, "resources": {"limits": {"memory": "64Mi"}},
            "volumes": [{"name": "site", "configMap": {"name": "site"}}],
            "initContainers": [{**container, "name": "first", "command": ["true"]}],
            "containers": [{**container, "name": "web", "volumeMounts": [{"name": "site", "mountPath": "/site"}],
                            "command": ["sh", "-c", "echo serving; exec httpd -f -p 8080 -h /site"]}]}})
    wait_until("the pod is ready", lambda: is_ready(cluster.get("/api/v1/namespaces/default/pods/web")))
    return cluster.get("/api/v1/namespaces/default/pods/web")["status"]["podIP"]


def read_log_of_waiting_pod(cluster: AdminClient) -> None:
    cluster.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "waiting"}, "spec": {
        "nodeSelector": {"nowhere": "true"}, "containers": [{"name": "main", "image": "busybox"}]}})
    assert cluster.kubectl("logs waiting") == ""


def has_log(cluster: AdminClient) -> bool:
    # kubectl would name the container.
    return cluster.kubectl("get --raw /api/v1/namespaces/default/pods/web/log") == "serving\n"


def use_web(cluster: AdminClient) -> None:
    wait_until("its log is read", lambda: has_log(cluster))
    read_log_of_waiting_pod(cluster)
    assert cluster.kubectl("exec web -c web -- cat /site/index.html") == "hello\n"
    # At this level kubectl tells when a WebSocket is refused and it falls back to SPDY.
    kubectl = f"{PROGRAMS}/kubectl --kubeconfig {cluster.kubeconfig} -v 4"
    counted = cluster.control.run(
        ["sh", "-c", f"seq 100000 | {kubectl} exec -i web -c web -- sh -c 'wc -l; echo done >&2; exit 3'"], check=False)
    assert (counted.status, counted.output) == (3, "100000\n") and "done\n" in counted.errors, counted
    assert "fallback" not in counted.errors, counted
    terminal = cluster.control.run(["script", "-qec", f"{kubectl} exec -it web -c web -- tty", "/dev/null"]).output
    assert "/dev/pts/" in terminal and "fallback" not in terminal, terminal
    limits = "/sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes"
    assert str(64 << 20) in cluster.kubectl(f"exec web -c web -- cat {limits}", check=False)
    token = cluster.kubectl("exec web -c web -- cat /var/run/secrets/kubernetes.io/serviceaccount/token")
    assert token.count(".") == 2, token
    forward = cluster.control.start([*kubectl.split(), "port-forward", "web", "18080:8080"], log="forward")
    forward.wait_for_text("Forwarding from")
    wait_until("its port is forwarded", lambda: fetch(cluster.control, "127.0.0.1:18080") == "hello\n")
    assert "fallback" not in forward.text, forward.text
    forward.send(15)
    events = "/apis/events.k8s.io/v1/namespaces/default/events"
    wait_until("its start is told", lambda: "Started" in [event["reason"] for event in cluster.get(events)["items"]])
    lease = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/worker"
    owner = wait_until("the lease has an owner", lambda: cluster.get(lease)["metadata"]["ownerReferences"][0])
    assert owner["uid"] == cluster.get("/api/v1/nodes/worker")["metadata"]["uid"]
    pod = cluster.get("/api/v1/namespaces/default/pods/web")
    assert pod["status"].get("observedGeneration") == pod["metadata"].get("generation"), pod


def fetch(machine: Machine, place: str) -> str:
    return machine.run(["busybox", "timeout", "2", "busybox", "wget", "-qO-", f"http://{place}/"]).output


def use_service(cluster: AdminClient, worker: Machine) -> None:
    address = cluster.get("/api/v1/namespaces/default/services/web")["spec"]["clusterIP"]
    wait_until("the service answers", lambda: fetch(worker, address) == "hello\n")


def approve_serving_request(cluster: AdminClient) -> str:
    """Returns the certificate."""
    signer = "kubernetes.io/kubelet-serving"
    request = wait_until("the node asks for a serving certificate", lambda: cluster.requests(signer)[0])
    assert not request["status"], "only people approve names"
    cluster.kubectl(f"certificate approve {request['metadata']['name']}")
    signed = wait_until("it is signed", lambda: cluster.requests(signer)[0]["status"]["certificate"])
    return base64.b64decode(signed).decode()


def serves_signed_certificate(worker: Machine, authority: Path) -> bool:
    with socket.create_connection((worker.address, 10250), timeout=5) as connection:
        ssl.create_default_context(cafile=authority).wrap_socket(connection, server_hostname=worker.address).close()
    return True


def assert_never_refused(*processes: Process) -> None:
    for process in processes:
        lines = [line for line in process.text.splitlines() if "forbidden" in line.lower() or "was lost" in line]
        assert not lines, lines


# A real node


def start_containerd(worker: Machine, pod_cidr: str) -> None:
    write(worker, "/etc/containerd/config.toml", """
        version = 2
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "localhost/pause:1"
        restrict_oom_score_adj = true
        disable_apparmor = true
        disable_hugetlb_controller = true
        cni.bin_dir = "/usr/lib/cni"
        containerd.snapshotter = "native"
        [plugins."io.containerd.internal.v1.opt"]
        path = "/run/containerd/opt"
        """)
    write(worker, "/etc/cni/net.d/pods.conflist", json.dumps({"cniVersion": "0.4.0", "name": "pods", "plugins": [
        {"type": "bridge", "isDefaultGateway": True, "ipam": {"type": "host-local", "subnet": pod_cidr}}]}))
    worker.start(["containerd"], log="containerd").wait_for_text("containerd successfully booted")
    pause = worker.disk / "pause"
    make = images.REPOSITORY / "Scripts/prepare/make-busybox-image"
    subprocess.run([make, pause, "localhost/pause:1", '["sleep","2147483647"]'], check=True, capture_output=True)
    for layout in (IMAGE, pause):
        worker.run(["sh", "-c", f"tar -cC {layout} . | ctr -n k8s.io images import --snapshotter native -"])


def keep_kubelet_from_the_host(worker: Machine) -> None:
    """A kubelet sets these for the whole kernel, unless it reads the values that it wants."""
    for name, value in {
        "vm/overcommit_memory": 1, "vm/panic_on_oom": 0, "kernel/panic": 10, "kernel/panic_on_oops": 1,
        "kernel/keys/root_maxkeys": 1_000_000, "kernel/keys/root_maxbytes": 25_000_000,
    }.items():
        worker.run(["sh", "-c", f"f=$(mktemp -p /run) && echo {value} >$f && mount --bind $f /proc/sys/{name}"])


def join_kubelet(cluster: AdminClient, worker: Machine, token: str, pin: str) -> Process:
    """The test machines have no systemd, so the kubelet is started here once kubeadm has written its files."""
    worker.run(["ln", "-s", PROGRAMS / "kubelet", worker.programs])
    worker.run(["rm", "-f", "/usr/bin/systemctl"])
    worker.run(["sysctl", "net.ipv4.ip_forward=1"])
    joining = worker.start(
        [PROGRAMS / "kubeadm", "join", f"{cluster.control.address}:6443", "--token", token,
         "--discovery-token-ca-cert-hash", pin, "--ignore-preflight-errors", "all"], log="kubeadm")
    joining.wait_for_text("Starting the kubelet")
    kubelet = worker.start(KUBELET, log="kubelet")
    assert joining.wait() == 0, joining.text
    wait_until("the node is ready", lambda: is_ready(cluster.get("/api/v1/nodes/worker")))
    return kubelet


def real_node(control: Machine, worker: Machine) -> None:
    data = control.disk / "data"
    up_command = [MARTLET, "up", "--no-node", "--data-dir", data, "--store-ports", "2379", "--emulated-version=1.34"]
    up = control.start(up_command, log="up")
    keep_kubelet_from_the_host(worker)
    start_containerd(worker, "10.244.0.0/24")
    up.wait_for_text("KUBECONFIG")
    cluster = AdminClient(control, data / "kubeconfig")
    configuration = control.disk / "kubeadm.yaml"
    configuration.write_text("\n---\n".join(map(json.dumps, [
        {"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "ClusterConfiguration", "kubernetesVersion": VERSION}, KUBELET_SETTINGS])))
    kubeadm = [PROGRAMS / "kubeadm", "--kubeconfig", cluster.kubeconfig]
    control.run([*kubeadm, "init", "phase", "upload-config", "all", "--config", configuration])
    brief = control.run([*kubeadm, "token", "create", "--ttl", "5s"]).output[:6]
    join = control.run([MARTLET, "token", "create", "--kubeconfig", cluster.kubeconfig, "--print-join-command"]).output
    token, pin = (join.split()[join.split().index(flag) + 1] for flag in ("--token", "--ca-cert-hash"))
    kubelet = join_kubelet(cluster, worker, token, pin)

    proxy = worker.start(
        [PROGRAMS / "kube-proxy", "--kubeconfig", proxy_kubeconfig(cluster, data / "pki/ca.crt"), "--proxy-mode",
         "nftables", "--conntrack-max-per-core", "0"], log="kube-proxy")
    start_web(cluster)
    use_web(cluster)
    use_service(cluster, worker)
    assert cluster.get("/api/v1/nodes/worker/proxy/stats/summary")["node"]["nodeName"] == "worker"
    assert_never_refused(kubelet, proxy)
    wait_until("a token that has ended is gone, with its signature", lambda: brief not in cluster.kubectl(
        "get secrets,configmaps --all-namespaces -o json"))

    up.send(15)
    up.wait()
    verifying = f"apiserver.kubelet-certificate-authority={data}/pki/ca.crt"
    control.start([*up_command, "--extra-config", verifying], log="up").wait_for_text("KUBECONFIG")
    assert "failed to verify certificate" in (refusal := cluster.kubectl("logs web", check=False)), refusal
    kubelet.send(15)
    kubelet.wait()
    worker.start([*KUBELET, "--rotate-server-certificates"], log="kubelet")
    approve_serving_request(cluster)
    wait_until("the kubelet serves it", lambda: serves_signed_certificate(worker, data / "pki/ca.crt"))
    wait_until("the log is read again", lambda: has_log(cluster))


def proxy_kubeconfig(cluster: AdminClient, authority: Path) -> Path:
    cluster.kubectl("create serviceaccount -n kube-system kube-proxy")
    cluster.kubectl("create clusterrolebinding proxy --clusterrole system:node-proxier "
                    "--serviceaccount kube-system:kube-proxy")
    path = cluster.control.disk / "proxy.kubeconfig"
    path.write_text(json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "it",
        "clusters": [{"name": "it", "cluster": {
            "server": f"https://{cluster.control.address}:6443", "certificate-authority": str(authority)}}],
        "users": [{"name": "it", "user": {"token": cluster.kubectl("create token -n kube-system kube-proxy").strip()}}],
        "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}]}))
    return path


# A real control plane


def start_real_control_plane(control: Machine, store: tuple = (MARTLET, "store"), **settings: dict) -> AdminClient:
    """Runs the commands of kubeadm's static pods. `settings` replace parts of its ClusterConfiguration."""
    configuration = control.disk / "kubeadm.yaml"
    configuration.write_text(json.dumps({
        "apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "ClusterConfiguration", "kubernetesVersion": VERSION,
        "encryptionAlgorithm": "ECDSA-P256", "networking": {"podSubnet": "10.244.0.0/16"},
        "etcd": {"external": {"endpoints": ["http://127.0.0.1:2379"]}}} | settings))

    def phase(*words: str) -> None:
        control.run([PROGRAMS / "kubeadm", "init", "phase", *words, "--config", configuration])

    control.start([*store, "--data-dir", "store"], log="store")
    for name in ("certs", "kubeconfig", "control-plane"):
        phase(name, "all")
    etc = control.disk / "changes/etc/kubernetes"
    cluster = AdminClient(control, etc / "super-admin.conf")
    for name in ("kube-apiserver", "kube-controller-manager", "kube-scheduler"):
        command = yaml.safe_load((etc / f"manifests/{name}.yaml").read_text())["spec"]["containers"][0]["command"]
        if name == "kube-controller-manager":
            # Each controller begins with a service account and a token of its own, which takes its time.
            command = [word for word in command if not word.startswith("--controllers=")]
            command.append("--controllers=bootstrapsigner,csrapproving,csrsigning,endpoint,endpointslice,nodeipam,"
                           "nodelifecycle,root-ca-cert-publisher,serviceaccount,serviceaccount-token")
        control.start([PROGRAMS / name, *command[1:]], log=name)
        if name == "kube-apiserver":
            wait_until("the API server is ready", lambda: cluster.kubectl("get --raw /readyz"))
    phase("bootstrap-token")
    return cluster


def real_control_plane(control: Machine, worker: Machine) -> None:
    cluster = start_real_control_plane(control)
    authority = cluster.kubeconfig.parent / "pki/ca.crt"
    _, _, server, _, token, _, pin = control.run(
        [PROGRAMS / "kubeadm", "token", "create", "--print-join-command"]).output.split()
    worker.run([MARTLET, "image", "import", IMAGE, "--image-dir", "node/images"])
    command = [MARTLET, "node", "--join", f"https://{server}", "--data-dir", "node", "--log-level", "debug"]
    node = worker.start([*command, "--token", token, "--ca-cert-hash", pin], log="node")
    wait_until("the node is ready", lambda: is_ready(cluster.get("/api/v1/nodes/worker")))
    dns = worker.start([MARTLET, "dns", "--kubeconfig", "node/node.kubeconfig"], log="dns")
    proxy = worker.start([MARTLET, "proxy", "--kubeconfig", proxy_kubeconfig(cluster, authority)], log="proxy")
    address = start_web(cluster)
    use_web(cluster)
    use_service(cluster, worker)
    dns.wait_for_text("serving DNS")
    wait_until("a pod finds the service by name",
               lambda: cluster.kubectl("exec web -c web -- wget -qO- http://web.default/") == "hello\n")
    wait_until("and the pods of a headless one",
               lambda: address in cluster.kubectl("exec web -c web -- nslookup all.default.svc.cluster.local"))
    assert "martlet.io/serving-key" in cluster.get("/api/v1/nodes/worker")["metadata"]["annotations"]

    node.send(15)
    node.wait()
    worker.start([*command, "--rotate-server-certificates", "--node-status-update-frequency", "1s"], log="node")
    approve_serving_request(cluster)
    wait_until("the node serves it", lambda: serves_signed_certificate(worker, authority))
    wait_until("and announces no key any more", lambda: "serving-key" not in cluster.kubectl("get node worker -o json"))
    assert has_log(cluster)
    cluster.kubectl("delete pod web")
    assert_never_refused(node, dns, proxy)


def move_in(control: Machine, worker: Machine) -> None:
    peers, data, keys = images.REPOSITORY / ".cache/peers", control.disk / "data", control.disk / "encryption.json"
    provider = {"aescbc": {"keys": [{"name": "one", "secret": base64.b64encode(bytes(range(32))).decode()}]}}
    keys.write_text(json.dumps({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
                                "resources": [{"resources": ["secrets"], "providers": [provider]}]}))
    cluster = start_real_control_plane(
        control, (peers / "etcd",), networking={"podSubnet": "10.40.0.0/14", "serviceSubnet": "10.50.0.0/16"},
        apiServer={"extraArgs": [{"name": "encryption-provider-config", "value": str(keys)}]}, encryptionAlgorithm="RSA-2048")
    configuration = control.disk / "kubeadm.yaml"
    configuration.write_text(f"{configuration.read_text()}\n---\n{json.dumps(KUBELET_SETTINGS)}")
    for phase in "upload-config all", "addon kube-proxy":
        control.run([PROGRAMS / "kubeadm", "init", "phase", *phase.split(), "--config", configuration])
    *_, token, _, pin = control.run([PROGRAMS / "kubeadm", "token", "create", "--print-join-command"]).output.split()
    keep_kubelet_from_the_host(worker)
    start_containerd(worker, "10.40.0.0/24")
    join_kubelet(cluster, worker, token, pin)
    start_web(cluster)
    cluster.kubectl("create secret generic login --from-literal=password=kept")
    cluster.kubectl("create service loadbalancer pending --tcp=8080")
    account = cluster.kubectl("create token default").strip()
    container = cluster.get("/api/v1/namespaces/default/pods/web")["status"]["containerStatuses"][0]["containerID"]

    control.run([peers / "etcdctl", "snapshot", "save", "etcd.snap"])
    control.lose_power()
    control.power_on()
    checksum = ["sh", "-c", "tar -c --sort=name /etc/kubernetes etcd.snap | cksum"]
    before = control.run(checksum).output
    restore = [MARTLET, "snapshot", "restore", "etcd.snap", "--pki", "/etc/kubernetes/pki", "--data-dir", data]
    assert "give --encryption-provider-config" in (refusal := control.run(restore, check=False)).errors, refusal
    restore += ["--encryption-provider-config", keys]
    said = control.run([*restore, "--dry-run"]).output
    assert all(part in said for part in ("10.40.0.0/14", "10.50.0.0/16", "kube-system/kube-proxy")) and not data.exists(), said
    control.run(restore)
    control.start([MARTLET, "up", "--no-node", "--data-dir", data], log="up").wait_for_text("KUBECONFIG")
    assert control.run(checksum).output == before

    # The client still uses kubeadm's kubeconfig.
    cluster.kubectl("delete daemonset -n kube-system kube-proxy")
    assert cluster.get("/api/v1/namespaces/default/secrets/login")["data"] == {"password": "a2VwdA=="}
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": account}}
    (control.disk / "review.json").write_text(json.dumps(review))
    assert cluster.kubectl("create -f review.json --validate=false -o jsonpath={.status.authenticated}") == "true"
    wait_until("the log is read", lambda: has_log(cluster))
    cluster.kubectl("run later --image=busybox --image-pull-policy=Never -- sleep 600")
    wait_until("the kubelet runs a later pod", lambda: is_ready(cluster.get("/api/v1/namespaces/default/pods/later")))
    assert cluster.get("/api/v1/namespaces/default/pods/web")["status"]["containerStatuses"][0]["containerID"] == container
    assert cluster.kubectl("create service clusterip later --tcp=80 -o jsonpath={.spec.clusterIP}").startswith("10.50.")
    wait_until("the load balancer leaves the Service pending",
               lambda: "martlet.io/keep-pending" in cluster.kubectl("get service pending -o jsonpath={.status.conditions}"))


def static_pod(control: Machine, _: Machine) -> None:
    keep_kubelet_from_the_host(control)
    start_containerd(control, "10.244.0.0/24")
    control.run([*"ctr -n k8s.io images import --snapshotter native".split(), images.store(MARTLET.with_name("martlet-store"))])
    printed = (images.REPOSITORY / "Docs/Store/Containers.md").read_text().split("```yaml")[1].split("```")[0]
    printed = re.sub(r'(?<=imageTag: ")[\d.]+', control.run([MARTLET, "--version"]).output.split()[1], printed)
    write(control, "/etc/kubeadm.yaml", f"{printed}kubernetesVersion: {VERSION}\nencryptionAlgorithm: ECDSA-P256\n")
    for phase in "certs all", "etcd local":
        control.run([PROGRAMS / "kubeadm", "init", "phase", *phase.split(), "--config", "/etc/kubeadm.yaml"])
    etcd = control.start([images.REPOSITORY / ".cache/peers/etcd", "--data-dir", "/var/lib/etcd"], log="etcd")
    etcd.wait_for_text("ready to serve")
    etcd.send(15)
    etcd.wait()
    checksum = ["sh", "-c", "tar -cC /var/lib/etcd --sort=name . | cksum"]
    before = control.run(checksum).output
    write(control, "/etc/kubelet.yaml", json.dumps({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "cgroupDriver": "cgroupfs", "failSwapOn": False,
        "evictionHard": {"nodefs.available": "0%"}, "imageGCHighThresholdPercent": 100, "staticPodPath": "/etc/kubernetes/manifests",
        "authentication": {"webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"}, "readOnlyPort": 10255}))
    control.start([PROGRAMS / "kubelet", "--config=/etc/kubelet.yaml"], log="kubelet")
    wait_until("etcd's data is refused", lambda: control.run(["grep", "-r", '"fatal".*etcdutl import', "/var/log/pods"]))
    assert control.run(checksum).output == before
    control.run(["mv", "/var/lib/etcd/member", "/var/lib/former-member"])

    def passed_probes() -> set[str]:
        lines = control.run(["curl", "-fsS", "http://127.0.0.1:10255/metrics/probes"]).output.splitlines()
        return {line.split('probe_type="')[1].split('"')[0] for line in lines if 'result="successful"' in line}

    wait_until("all probes pass", lambda: passed_probes() == {"Startup", "Liveness", "Readiness"})
    pod = json.loads(control.run(["curl", "-fsS", "http://127.0.0.1:10255/pods"]).output)["items"][0]
    container, pki = pod["status"]["containerStatuses"][0]["containerID"].split("/")[-1], "/etc/kubernetes/pki/etcd"
    put = f"etcdctl --cacert {pki}/ca.crt --cert {pki}/healthcheck-client.crt --key {pki}/healthcheck-client.key put a 1"
    assert control.run(f"ctr -n k8s.io tasks exec --exec-id put {container} {put}".split()).output == "OK\n"


harness.go_outside()
with harness.Site() as site:
    try:
        {"real-node": real_node, "real-control-plane": real_control_plane, "static-pod": static_pod, "move-in": move_in}[SCENARIO](
            site.add("control"), site.add("worker"))
    except Exception:
        for machine in site.machines:
            for log in sorted([*machine.disk.glob("*.log"), *machine.disk.glob("data/logs/*.log")]):
                print(f"--- {machine} {log.name}", *log.read_text(errors="replace").splitlines()[-25:], sep="\n")
        raise
