"""A real Kubernetes control plane whose state is in the store under test: API server, scheduler, controller manager.

It runs a Deployment on nodes that only say that they are there, loses a member of the store and its API server while it
works, and shows that nothing went missing. Usage: control_plane.py MEMBER-PID FOLDER ENDPOINT...
"""
import json
import os
import pathlib
import signal
import ssl
import sys
import threading
import time
import urllib.error
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent.parent.parent / "Scripts/prepare"))
sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
import real_kubernetes
from testkit.polling import Failure, wait_until
from testkit.processes import start_process

victim, folder, endpoints = int(sys.argv[1]), pathlib.Path(sys.argv[2]), sys.argv[3:]
plane = real_kubernetes.Kubernetes(folder, 6443)
plane.prepare()
token = (plane.pki / "admin.token").read_text()
trust = ssl.create_default_context(cafile=plane.pki / "ca.crt")
core, apps = "/api/v1", "/apis/apps/v1"


def launch(name, command):
    return start_process(command, folder / f"{name}.log", append=True)


def start_api_server():
    return launch("api", plane.api_server(
        ",".join(endpoints), "--etcd-compaction-interval", "5s", "--event-ttl", "10s"))


def open_request(method, path, body=None, kind="application/json", timeout=30):
    request = urllib.request.Request(
        f"https://127.0.0.1:{plane.port}{path}", method=method, data=None if body is None else json.dumps(body).encode(),
        headers={"Authorization": f"Bearer {token}", "Content-Type": kind})
    return urllib.request.urlopen(request, timeout=timeout, context=trust)


def ask(method, path, body=None, kind="application/json"):
    """Status and answer."""
    try:
        with open_request(method, path, body, kind) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def claim(text, is_true):
    print(f"{text}: {'yes' if is_true else 'no'}", flush=True)


def eventually(condition, seconds=60):
    try:
        return bool(wait_until("a claim", condition, seconds, (OSError, KeyError, ValueError), interval=0.1))
    except Failure:
        return False


def is_ready():
    with open_request("GET", "/readyz", timeout=5) as answer:
        return answer.read() == b"ok"


def node(name):
    amounts = {"cpu": "32", "memory": "256Gi", "pods": "110"}
    return {"kind": "Node", "apiVersion": "v1", "metadata": {"name": name}, "status": {
        "capacity": amounts, "allocatable": amounts,
        "conditions": [{"type": "Ready", "status": "True", "reason": "Here", "message": "here"}]}}


def deployment(replicas, image="registry.example/web:1"):
    labels = {"app": "web"}
    return {"kind": "Deployment", "apiVersion": "apps/v1", "metadata": {"name": "web"}, "spec": {
        "replicas": replicas, "selector": {"matchLabels": labels}, "template": {
            "metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": image}]}}}}


def config_map(name):
    return {"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": name}, "data": {"name": name}}


def items(path):
    return ask("GET", path)[1]["items"]


api = start_api_server()
claim("the API server is ready", eventually(is_ready))
clients = {"scheduler": plane.scheduler(), "controllers": plane.controller_manager()}
processes = {name: launch(name, command) for name, command in clients.items()}
leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
claim("scheduler and controllers lead", eventually(
    lambda: {"kube-scheduler", "kube-controller-manager"} <= {lease["metadata"]["name"] for lease in items(leases)}))

for name in ["a", "b"]:
    ask("POST", f"{core}/nodes", node(name))
ask("POST", f"{core}/namespaces", {"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": "n"}})
inside, pods = f"{core}/namespaces/n", f"{core}/namespaces/n/pods"
claim("a namespace gets its service account",
      eventually(lambda: ask("GET", f"{inside}/serviceaccounts/default")[0] == 200))
ask("POST", f"{apps}/namespaces/n/deployments", deployment(60))
claim("60 pods are made and bound", eventually(
    lambda: sum("nodeName" in pod["spec"] for pod in items(pods)) == 60))
events = f"{inside}/events"
happened = {event["metadata"]["name"] for event in items(events)}
claim("there are events", happened)

# A watch from here on sees each of what follows once and in order, whatever happens to a member of the store.
start = ask("GET", f"{inside}/configmaps")[1]["metadata"]["resourceVersion"]
seen = []


def watch():
    version = start
    while len(seen) < 300:
        try:
            with open_request("GET", f"{inside}/configmaps?watch=1&resourceVersion={version}") as stream:
                for line in stream:
                    event = json.loads(line)
                    version = event["object"]["metadata"]["resourceVersion"]
                    seen.append((event["type"], event["object"]["metadata"]["name"]))
                    if len(seen) == 300:
                        return
        except (OSError, KeyError):
            time.sleep(0.1)


watcher = threading.Thread(target=watch, daemon=True)
watcher.start()
codes = []
for number in range(300):
    if number == 100:
        os.kill(victim, signal.SIGKILL)
    codes.append(ask("POST", f"{inside}/configmaps", config_map(f"c{number:03}"))[0])
present = {entry["metadata"]["name"] for entry in items(f"{inside}/configmaps")}
acknowledged = [f"c{number:03}" for number, code in enumerate(codes) if code == 201]
claim("a member dies and nearly all writes succeed", len(acknowledged) >= 290)
claim("all that was acknowledged is there", set(acknowledged) <= present)
watcher.join(20)
order = [name for kind, name in seen if kind == "ADDED" and name in acknowledged]
claim("a watch saw each once and in order", order == acknowledged)

page = ask("GET", f"{inside}/configmaps?limit=70")[1]
names = [entry["metadata"]["name"] for entry in page["items"]]
while page["metadata"].get("continue"):
    page = ask("GET", f"{inside}/configmaps?limit=70&continue={page['metadata']['continue']}")[1]
    names += [entry["metadata"]["name"] for entry in page["items"]]
claim("lists come in pages", names == sorted(present))
claim("a stale update is refused", ask("PUT", f"{inside}/configmaps/c000", config_map("c000") | {
    "metadata": {"name": "c000", "resourceVersion": "1"}})[0] == 409)

api.terminate()
api.wait(60)
api = start_api_server()
claim("the API server starts anew", eventually(is_ready))
# Both end when they can't renew their leases; whoever runs them starts them again.
for name, command in clients.items():
    processes[name].terminate()
    processes[name].wait(60)
    launch(name, command)
claim("and has everything", {entry["metadata"]["name"] for entry in items(f"{inside}/configmaps")} == present)
claim("history is compacted", eventually(
    lambda: ask("GET", f"{inside}/configmaps?limit=1&resourceVersion={start}&resourceVersionMatch=Exact")[0] == 410))
ask("PATCH", f"{apps}/namespaces/n/deployments/web", {"spec": {"replicas": 5}}, "application/merge-patch+json")
claim("a Deployment shrinks", eventually(
    lambda: sum("deletionTimestamp" not in pod["metadata"] for pod in items(pods)) == 5))

definition = {
    "kind": "CustomResourceDefinition", "apiVersion": "apiextensions.k8s.io/v1", "metadata": {"name": "birds.zoo.example"},
    "spec": {"group": "zoo.example", "scope": "Namespaced", "names": {"plural": "birds", "kind": "Bird"}, "versions": [{
        "name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {
            "type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]}}
ask("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
bird = {"kind": "Bird", "apiVersion": "zoo.example/v1", "metadata": {"name": "martlet"}, "feet": 0}
claim("custom kinds work", eventually(
    lambda: ask("POST", "/apis/zoo.example/v1/namespaces/n/birds", bird)[0] == 201))
claim("events expire with their leases", eventually(
    lambda: not happened & {event["metadata"]["name"] for event in items(events)}))

# Nobody runs the pods, so nobody but us confirms their end.
ask("DELETE", inside)
eventually(lambda: all("deletionTimestamp" in pod["metadata"] for pod in items(pods)))
for pod in items(pods):
    ask("DELETE", f"{pods}/{pod['metadata']['name']}", {"gracePeriodSeconds": 0})
claim("a namespace goes with all that was in it", eventually(lambda: ask("GET", inside)[0] == 404))
