"""What users, kubelets and a storage driver do to one scenario. An action is a list: a method's name and its arguments."""

import itertools
import json
import time

from facts import node_alias, portrait
from manifests import node_object, volume_spec
from objects import DAY, DRIVER, OWN, conditions, field, has_ended, image, is_bound, is_terminating, own, path, timestamp
from testkit.polling import Failure

SELECTED_NODE = "volume.kubernetes.io/selected-node"


class Actions:
    def __init__(self, client, view, samples_ties=False):
        self.client, self.view, self.samples_ties = client, view, samples_ties
        self.serials, self.volume_serials = itertools.count(1), itertools.count(1)
        # The API server's response to each creation, by resource and name. The view may not have the object yet.
        self.created = {}
        # The seconds that kubelets take for each pod that they start or stop.
        self.kubelet_delay = 0

    def perform(self, actions):
        """Returns the actions' results as facts."""
        results = {}
        for index, (name, *arguments) in enumerate(json.loads(json.dumps(actions).replace(OWN, self.view.namespace))):
            if result := getattr(self, name)(*arguments):
                results[f"{'choice' if name == 'best_nodes' else 'decision'}|{name}|action {index + 1}"] = result
        return results

    def _request(self, method, resource, name, body):
        """Returns a refusal as a fact's values, or None. A malformed or failed request is an error of the test."""
        status, answer = self.client.call(method, path(resource, self.view.namespace, name), body)
        if status in (403, 404, 409, 429):
            return [f"refused with {status}"]
        if not 200 <= status < 300:
            raise Failure(f"{method} {resource} {name or ''}: {status} {answer}")
        if method == "POST" and not name:
            self.created[resource, body["metadata"]["name"]] = answer

    def _pod(self, wanted):
        """Returns the oldest pod with a portrait."""
        for pod in self.view.all("pods"):
            if portrait(pod) == wanted:
                return pod
        raise Failure(f"no pod is '{wanted}' any more")

    # Users

    def namespace(self):
        self.create("namespaces", self.view.namespace, {})
        self.create("serviceaccounts", "default", {})

    def create(self, resource, name, body):
        for owner in field(body, "metadata", "ownerReferences") or []:
            owner["uid"] = self.created[owner["kind"].lower() + "s", owner["name"]]["metadata"]["uid"]
        return self._request("POST", resource, None, {**body, "metadata": {"name": name, **body.get("metadata", {})}})

    def patch(self, resource, name, body):
        return self._request("PATCH", resource, name, body)

    def delete(self, resource, name, policy="Background"):
        return self._request("DELETE", resource, name, {"propagationPolicy": policy})

    def remove_finalizer(self, resource, name, finalizer):
        present = field(self.view.get(resource, name), "metadata", "finalizers") or []
        return self.patch(resource, name, {"metadata": {"finalizers": [one for one in present if one != finalizer]}})

    def taint(self, node, key, effect):
        taints = [one for one in self.view.get("nodes", node)["spec"].get("taints", []) if one["key"] != key]
        return self.patch("nodes", node, {"spec": {"taints": taints + ([{"key": key, "effect": effect}] if effect else [])}})

    def evict(self, pod):
        name = self._pod(pod)["metadata"]["name"]
        return self._request("POST", "pods", f"{name}/eviction", {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})

    def delete_pod(self, pod):
        return self.delete("pods", self._pod(pod)["metadata"]["name"])

    def patch_pod(self, pod, body):
        return self.patch("pods", self._pod(pod)["metadata"]["name"], body)

    def pass_progress_deadline(self, name):
        backdated = [one | {"lastUpdateTime": timestamp(DAY)} for one in conditions(self.view.get("deployments", name)).values()]
        return self.patch("deployments", f"{name}/status", {"status": {"conditions": backdated}})

    def touch(self, resource):
        """Makes a controller look at its objects again."""
        for item in self.view.all(resource):
            self.patch(resource, item["metadata"]["name"], {"metadata": {"annotations": {"example.com/touch": str(next(self.serials))}}})

    # Kubelets

    def _write_status(self, pod, ready=False, age=DAY, exit_code=None, restarts=0):
        when, metadata = timestamp(age), pod["metadata"]
        if exit_code is None:
            phase, state = "Running", {"running": {"startedAt": when}}
        else:
            phase, state = "Failed" if exit_code else "Succeeded", {"terminated": {"exitCode": exit_code, "finishedAt": when}}
        readiness = {"Ready": {"type": "Ready", "status": str(ready), "lastTransitionTime": when}}
        container = {"imageID": "", "image": image(pod), "state": state, "ready": ready, "restartCount": restarts}
        status = {"phase": phase, "conditions": list((conditions(pod) | readiness).values())}
        status["containerStatuses"] = [container | {"name": one["name"]} for one in pod["spec"]["containers"]]
        if "podIP" not in pod["status"]:
            address = "10.244.{}.{}".format(*divmod(next(self.serials), 256))
            status |= {"startTime": when, "podIP": address, "podIPs": [{"ip": address}]}
        self.patch("pods", metadata["name"] + "/status", {"metadata": {"uid": metadata["uid"]}, "status": status})

    def report(self, pod, state):
        self._write_status(self._pod(pod), **state)

    def run_pod(self, name, body, state):
        return self.create("pods", name, body) or self._write_status(self.created["pods", name], **state)

    def start_pods(self):
        for pod in sorted(self.view.all("pods"), key=portrait):
            if is_bound(pod) and not is_terminating(pod) and pod["status"]["phase"] == "Pending":
                self._write_status(pod, ready=image(pod) != "bad")
                time.sleep(self.kubelet_delay)

    def stop_pods(self):
        for pod in sorted(self.view.all("pods"), key=portrait):
            if is_bound(pod) and is_terminating(pod):
                if not has_ended(pod):
                    self._write_status(pod, exit_code=143)
                self._remove(pod)
                time.sleep(self.kubelet_delay)

    def _remove(self, pod):
        self._request("DELETE", "pods", pod["metadata"]["name"], {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}})

    def add_node(self, name, options):
        self.perform([["create", "nodes", own(name), node_object(name, **options)]])

    def node_condition(self, node, name, status):
        change = {name: {"type": name, "status": status, "lastHeartbeatTime": timestamp(), "lastTransitionTime": timestamp()}}
        self.patch("nodes", f"{node}/status", {"status": {"conditions": list((conditions(self.view.get("nodes", node)) | change).values())}})

    def break_node_of(self, pod):
        self.node_condition(self._pod(pod)["spec"]["nodeName"], "Ready", "False")

    def load(self, total, unmeasured):
        """The running pods share `total` millicores and MiB, and the first `unmeasured` of them have no metrics."""
        self.view.load = (total, unmeasured)

    # The storage driver

    def provision(self):
        """Deletes the driver's released volumes, and creates those that claims have asked it for."""
        for volume in self.view.all("persistentvolumes"):
            if volume["status"]["phase"] == "Released" and volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete":
                self.delete("persistentvolumes", volume["metadata"]["name"])
        for claim in sorted(self.view.all("persistentvolumeclaims"), key=lambda one: one["metadata"]["name"]):
            notes, wish = claim["metadata"].get("annotations", {}), claim["spec"]
            if notes.get("volume.kubernetes.io/storage-provisioner") != DRIVER or wish.get("volumeName"):
                continue
            storage_class = self.created["storageclasses", wish["storageClassName"]]
            if storage_class["volumeBindingMode"] == "Immediate" or SELECTED_NODE in notes:
                name = f"{self.view.namespace}.provisioned{next(self.volume_serials)}"
                spec = volume_spec(name, wish["resources"]["requests"]["storage"], wish["accessModes"], notes.get(SELECTED_NODE))
                spec |= {"storageClassName": wish["storageClassName"], "persistentVolumeReclaimPolicy": storage_class["reclaimPolicy"]}
                spec["claimRef"] = {key: claim["metadata"][key] for key in ("namespace", "name", "uid")}
                self.create("persistentvolumes", name, {"metadata": {"annotations": {"pv.kubernetes.io/provisioned-by": DRIVER}}, "spec": spec})

    # Questions to the scheduler

    def _try_pod(self, body):
        name = f"trial{next(self.serials)}"
        self.create("pods", name, body)
        self.view.wait_for("the scheduler's answer", lambda: "PodScheduled" in conditions(self.view.get("pods", name)))
        pod = self.view.get("pods", name)
        self._remove(pod)
        return node_alias(pod["spec"]["nodeName"]) if is_bound(pod) else "none"

    def feasible_nodes(self, body):
        """Pins the pod to each node in turn by an extended resource, since a node selector would change its topology domains."""
        found = set()
        for node in self.view.all("nodes"):
            pin = {"name": "pin", "image": "v1", "resources": {"limits": {"example.com/" + node_alias(node["metadata"]["name"]): "1"}}}
            found.add(self._try_pod({**body, "spec": body["spec"] | {"containers": [*body["spec"]["containers"], pin]}}))
        return sorted(found - {"none"})

    def best_nodes(self, body):
        """Kubernetes breaks ties at random, so it is asked six times for each node that it has named."""
        answers = [self._try_pod(body)]
        while self.samples_ties and len(answers) < 6 * len(set(answers)):
            answers.append(self._try_pod(body))
        return sorted(set(answers))
