"""A copy of the cluster's objects, fed by one watch for each resource and divided by scenario."""

import collections
import threading
import time

import facts
from objects import field, path
from testkit.polling import Failure


class View:
    """The objects of one scenario: those in its namespace, and cluster-scoped ones named NAMESPACE.NAME."""

    def __init__(self, namespace):
        self.namespace = namespace
        # When a fact last changed. Writes that change no fact, such as repeated events, don't count.
        self.changed = 0
        # What the metrics server reports; see `Actions.load`.
        self.load = (0, 0)
        self._objects = collections.defaultdict(dict)
        self._facts = {}
        self._update = threading.Condition()

    def all(self, resource):
        with self._update:
            return list(self._objects[resource].values())

    def get(self, resource, name):
        with self._update:
            return self._objects[resource].get(name)

    def fact_pairs(self):
        with self._update:
            return [pair for pairs in self._facts.values() for pair in pairs]

    def wait_for(self, what, condition):
        with self._update:
            if not self._update.wait_for(condition, timeout=120):
                raise Failure(f"timed out: {what}")

    def apply(self, resource, item, is_deleted):
        name, pairs = item["metadata"]["name"], [] if is_deleted else facts.read(resource, item)
        source = pairs[0] if resource == "events" and pairs else (resource, name)
        with self._update:
            self._objects[resource][name] = item
            if is_deleted:
                del self._objects[resource][name]
            if self._facts.get(source) != pairs:
                self._facts[source], self.changed = pairs, time.monotonic()
            self._update.notify_all()


class Mirror:
    def __init__(self, client):
        self.client, self.views = client, {}
        # Why a watch has ended. The copy is stale from then on.
        self.failure = None
        for resource in facts.READERS:
            version = client.must("GET", path(resource))["metadata"]["resourceVersion"]
            threading.Thread(target=self._follow, args=(resource, version), daemon=True).start()

    def add_view(self, namespace):
        return self.views.setdefault(namespace, View(namespace))

    def _follow(self, resource, version):
        try:
            while True:
                for change in self.client.api.copy(seconds=7260).watch(f"{path(resource)}?timeoutSeconds=7200&resourceVersion={version}"):
                    assert change.get("type") in ("ADDED", "MODIFIED", "DELETED"), change
                    version = change["object"]["metadata"]["resourceVersion"]
                    self._deliver(resource, change["object"], change["type"])
        except Exception as error:
            self.failure = f"the watch of {resource} has failed: {error!r}"

    def _deliver(self, resource, item, change):
        item["metadata"].pop("managedFields", None)
        about = item.get("involvedObject", item["metadata"])
        namespace = about.get("namespace") or (field(item, "spec", "nodeName") or about.get("name", "")).partition(".")[0]
        if view := self.views.get(namespace):
            view.apply(resource, item, change == "DELETED")
        # Kubernetes does nothing else with a volume while it waits for the attacher, so attaching can't be a step of its own.
        if resource == "volumeattachments" and change == "ADDED":
            self.client.call("PATCH", path(resource, name=about["name"]) + "/status", {"status": {"attached": True}})
