"""What a family needs to write a scenario: seeded choices, the cluster's present state, and common moves.

A family is a generator of steps. It resumes when the cluster has settled, so each step can depend on the outcome of the last.
A move is a function that returns a step, or None if it doesn't apply at the moment.
"""

import random

from facts import portrait
from manifests import change
from objects import OWN, holds, is_bound, is_live, is_running, is_terminating


def step(*actions, **options):
    """With `restart`, the actions happen while controllers and scheduler are down. `quiet` is how many seconds a timer may need."""
    return {"actions": list(actions), **options}


class Author(random.Random):
    # The scenario's objects, and its facts after the last step. `Recording` sets both.
    view = facts = None

    def pick(self, *options):
        return self.choice(options)

    def odds(self, probability):
        return self.random() < probability

    def sometimes(self, probability, **fields):
        return fields if self.odds(probability) else {}

    def names(self, resource, condition=bool):
        names = (item["metadata"]["name"] for item in self.view.all(resource) if condition(item))
        return sorted(name.replace(self.view.namespace, OWN) for name in names if name != "kube-root-ca.crt")

    def node(self):
        return self.choice(self.names("nodes"))

    def spec(self, resource):
        return self.view.get(resource, "app")["spec"]

    def wander(self, moves, length=12, may_restart=True):
        """Yields steps from a dictionary of moves and their weights. Every other walk restarts the control plane near its end."""
        restart = length - self.randint(1, 4) if may_restart and self.odds(0.5) else None
        for index in range(length):
            attempts = (move() for move in self.choices(list(moves), list(moves.values()), k=20))
            if chosen := next(filter(None, attempts), None):
                yield chosen | ({"restart": True} if index == restart else {})

    def with_pod(self, condition, action, *arguments):
        if portraits := sorted(portrait(pod) for pod in self.view.all("pods") if condition(pod)):
            return step([action, self.choice(portraits), *arguments])

    def with_any(self, action, resource, *arguments, condition=bool):
        if names := self.names(resource, condition):
            return step([action, resource, self.choice(names), *arguments])

    def kubelets(self):
        """Pods start or stop, but not in one step: the outcome would depend on how much of it a controller sees at once."""
        due = {
            "start_pods": lambda pod: is_live(pod) and not is_running(pod),
            "stop_pods": lambda pod: is_bound(pod) and is_terminating(pod),
        }
        if actions := [action for action, condition in due.items() if self.names("pods", condition)]:
            return step([self.choice(actions)])

    def catch_up(self, limit):
        for _ in range(limit):
            if work := self.kubelets():
                yield work

    def pod_moves(self):
        return {
            self.kubelets: 16,
            lambda: self.with_pod(lambda pod: is_live(pod) and holds(pod, "Ready"), "report", {"ready": False}): 2,
            lambda: self.with_pod(lambda pod: is_live(pod) and not holds(pod, "Ready"), "report", {"ready": True, "age": 0}): 2,
            lambda: self.with_pod(is_live, "report", {"exit_code": self.pick(0, 137, 137)}): 1,
            lambda: self.with_pod(is_live, self.pick("evict", "evict", "delete_pod")): 3,
        }

    def taint(self):
        return step(["taint", self.node(), "reserved", self.pick("NoSchedule", "NoExecute", None, None)])

    def cordon(self):
        name = self.node()
        return step(change("nodes", name, unschedulable=name not in self.names("nodes", lambda node: node["spec"].get("unschedulable"))))

    def flip_readiness(self):
        name = self.node()
        return step(["node_condition", name, "Ready", str(name not in self.names("nodes", lambda node: holds(node, "Ready")))])

    def toggle(self, resource, flag):
        return step(change(resource, **{flag: not self.spec(resource).get(flag)}))
