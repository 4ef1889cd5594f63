"""Plays many scenarios on one control plane, in rounds: each takes a step, and then all wait until none of them changes.

A quiet scenario may only be waiting in a controller's queue. A quiet cluster has empty queues, however slow the machine is.
"""

import concurrent.futures
import json
import time

import facts
from actions import Actions
from author import Author
from control_plane import KUBERNETES
from families import FAMILIES
from objects import OWN
from testkit.polling import Failure

# The seconds without a change that end a round. Kubernetes' batching, back-offs and periods take up to two.
QUIET = 2.6
# The seconds after which a scenario that still changes has failed.
SETTLE_TIMEOUT = 180
# The seconds without a change after which a replay stops waiting for an expected fact. Other grades get one more round.
TIMEOUTS = {"decision": 15, "verdict": 8}


class Run:
    """One scenario on one side. It leaves a trace: its steps, the facts after each, and an error if it couldn't go on."""

    def __init__(self, name):
        self.trace = {"name": name, "steps": [], "facts": [], "error": None}
        self.view = self.actions = self.steps = None
        # The next step, or the one that is settling; None at the end.
        self.step = None
        # When the step's actions ended, and their results; None before the step.
        self.acted = self.results = None

    def begin(self, plane, namespace):
        self.view = plane.mirror.add_view(namespace)
        self.actions = Actions(plane.admin, self.view, samples_ties=plane.side == KUBERNETES)
        self.actions.namespace()
        self.steps = self.script()
        self.step = next(self.steps, None)

    def act(self):
        self.trace["steps"].append(self.step)
        try:
            self.results = self.actions.perform(self.step["actions"])
        except Failure as error:
            self.fail(str(error))
        self.acted = time.monotonic()

    def fail(self, reason):
        self.trace["error"], self.step = reason, None

    def quiet_for(self):
        return time.monotonic() - max(self.acted, self.view.changed)

    def observe(self):
        if self.quiet_for() >= self.step.get("quiet", QUIET):
            found = facts.snapshot(self.view) | self.results
            if self.accepts(found):
                self.trace["facts"].append(found)
                self.acted, self.step = None, next(self.steps, None)
        elif self.view.changed - self.acted > SETTLE_TIMEOUT:
            self.fail("the cluster doesn't settle")


class Recording(Run):
    """Takes its steps from its family."""

    def script(self):
        author = Author(self.trace["name"])
        author.view = self.view
        for step in FAMILIES[self.trace["name"].partition(":")[0]](author):
            if step:
                yield json.loads(json.dumps(step).replace(self.view.namespace, OWN))
                author.facts = self.trace["facts"][-1]

    def accepts(self, found):
        return True


class Replay(Run):
    """Takes its steps from a trace. It ends at the first decision that differs, since later steps build on that decision."""

    def __init__(self, model, last_kubelet_delay=0):
        super().__init__(model["name"])
        self.model, self.last_kubelet_delay = model, last_kubelet_delay
        # The keys that differed at the last look.
        self.differing = set()

    def script(self):
        steps = self.model["steps"][: len(self.model["facts"])]
        for step in steps:
            if step is steps[-1]:
                self.actions.kubelet_delay = self.last_kubelet_delay
            yield step
            if "decision" in map(facts.grade_of, self.differing):
                return

    def accepts(self, found):
        earlier, self.differing = self.differing, facts.differing(found, self.model["facts"][len(self.trace["facts"])])
        if any(facts.grade_of(key) == "status" for key in self.differing - earlier):
            return False
        return all(self.quiet_for() >= TIMEOUTS.get(facts.grade_of(key), 0) for key in self.differing)


def in_parallel(function, items):
    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        list(pool.map(function, items))


def await_quiet(plane, runs, seconds):
    began = time.monotonic()
    while time.monotonic() - max([began, *(run.view.changed for run in runs)]) < seconds and time.monotonic() - began < SETTLE_TIMEOUT:
        time.sleep(0.1)
    plane.check()


def resync(plane, run):
    """Stands in for retries and resyncs that would take minutes."""
    resources = set()
    if plane.side == KUBERNETES:
        # Kubernetes misses some changes of nodes and workloads that these two statuses depend on.
        resources |= {"daemonsets", "poddisruptionbudgets"}
    if run.view.get("resourcequotas", "pods"):
        # On both sides, only a growing back-off retries a pod that a quota has refused.
        resources |= {"replicasets", "replicationcontrollers", "statefulsets", "daemonsets", "jobs"}
    for resource in resources:
        run.actions.touch(resource)


def play_round(plane, runs):
    # A restart hits all scenarios, so it waits until those that don't ask for it have ended.
    is_restart = all(run.step.get("restart") and not run.acted for run in runs)
    due = [run for run in runs if not run.acted and (is_restart or not run.step.get("restart"))]
    if is_restart:
        plane.kill_parts()
    in_parallel(Run.act, due)
    if is_restart:
        plane.start_parts()
        for run in due:
            run.acted = time.monotonic()
    settling = [run for run in runs if run.step and run.acted]
    prompt = [run for run in settling if "quiet" not in run.step]
    await_quiet(plane, prompt, QUIET if is_restart else 0.4)
    in_parallel(lambda run: resync(plane, run), settling)
    await_quiet(plane, prompt, QUIET)
    for run in settling:
        run.observe()


def play(plane, side, runs, batch_size):
    """Returns the runs' traces."""
    for first in range(0, len(runs), batch_size):
        batch, began = runs[first : first + batch_size], time.monotonic()
        print(f"{side}: runs {first + 1} to {first + len(batch)} of {len(runs)}. Unfinished:", end="")
        with plane.running(side):
            in_parallel(lambda pair: pair[1].begin(plane, f"scenario{pair[0]:05}"), enumerate(batch))
            while unfinished := [run for run in batch if run.step]:
                print("", len(unfinished), end="")
                play_round(plane, unfinished)
        print(f" 0, after {time.monotonic() - began:.0f} s")
    return [run.trace for run in runs]
