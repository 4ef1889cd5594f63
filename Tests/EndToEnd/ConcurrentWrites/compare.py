"""Lets seeded clients write the same objects through two API servers, on Martlet and on Kubernetes 1.34, and checks each history.

Docs/Internals/Testing/ConcurrentWrites.md describes the checks.
"""

import argparse
import collections
import concurrent.futures
import pathlib
import sys
import threading
import time

SUITES = pathlib.Path(__file__).resolve().parents[1]
sys.path += [str(SUITES), str(SUITES / "APIComparison"), str(SUITES.parents[1] / "Scripts/prepare")]
import clients  # noqa: E402
import model  # noqa: E402
from session import Session  # noqa: E402
from testkit.cluster import LocalCluster  # noqa: E402
from testkit.paths import DEFAULT_PROGRAM_HELP, default_program  # noqa: E402

# Timing decides about a rarer kind of answer, so the other side may never give it.
COMMON = 10


class Watch(threading.Thread):
    """Collects one kind's events at one server, by the object's name, until the object `last` appears."""

    def __init__(self, port, kind):
        super().__init__(daemon=True)
        self.session, self.kind, self.events = Session(port), kind, collections.defaultdict(list)
        self.version = self.session.send("GET", kind.path).body["metadata"]["resourceVersion"]
        self.start()

    def run(self):
        # A server may end a watch at any time, and the next one must go on without a gap.
        while True:
            for event in self.session.watch(f"{self.kind.path}?timeoutSeconds=60&resourceVersion={self.version}"):
                assert event["type"] != "ERROR", event
                metadata = event["object"]["metadata"]
                self.version = metadata["resourceVersion"]
                self.events[metadata["name"]].append((event["type"], model.State.of(event["object"])))
                if metadata["name"] == "last":
                    return


def prepare(sessions):
    assert sessions[0].send("POST", "/api/v1/namespaces", {"metadata": {"name": "compared"}}).status == 201
    assert sessions[0].send("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", clients.DEFINITION).status == 201
    for session in sessions[:2]:
        session.wait(200, "GET", clients.KINDS[-1].path)


def run_side(side, martlet, seeds):
    """Returns how often each verb got each answer, and the number of failed seeds."""
    is_real = side == "kubernetes"
    with LocalCluster(martlet) as servers, concurrent.futures.ThreadPoolExecutor(clients.MOST_CLIENTS) as pool:
        ports = [(servers.real() if is_real else servers.ours()).port for _ in range(2)]
        sessions = [Session(ports[number % 2]) for number in range(clients.MOST_CLIENTS)]
        prepare(sessions)
        watches = {kind.name: [Watch(port, kind) for port in ports] for kind in clients.KINDS}
        start = time.monotonic()
        histories = {seed: clients.history(seed, sessions, pool) for seed in seeds}
        seconds = time.monotonic() - start
        for kind in clients.KINDS:
            sessions[0].send(*clients.request(kind, "last", model.Call("create", ("creator", "0")), None))
            for watch in watches[kind.name]:
                watch.join(60)
                assert "last" in watch.events, f"{side}: a watch of {kind.name} has not delivered its last event"
    failures = races = 0
    for seed, calls in histories.items():
        kind, _ = clients.plan(seed)
        first, second = (watch.events[f"seed-{seed}"] for watch in watches[kind.name])
        problems = list(model.watch_problems(calls, first))
        if first != second:
            problems.append("the two servers sent different events")
        if not model.is_linearizable(kind, calls, has_races=False):
            if is_real and model.is_linearizable(kind, calls, has_races=True):
                races += 1
            else:
                problems.append("no order of the requests explains their answers")
        if problems:
            failures += 1
            print(f"{side}, seed {seed}, {kind.name}:", *problems, *sorted(calls, key=lambda call: call.start), sep="\n  ")
    answers = collections.Counter((call.verb, *call.answer) for calls in histories.values() for call in calls)
    print(f"{side}: {len(seeds)} seeds, {answers.total()} requests in {seconds:.0f} s; {failures} failed, {races} with a known race")
    return answers, failures


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--martlet", default=default_program(), help=DEFAULT_PROGRAM_HELP)
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=500)
    parser.add_argument("--only", choices=["martlet", "kubernetes"], help="check the histories of one side")
    options = parser.parse_args()
    seeds = range(options.first, options.first + options.seeds)
    if options.only:
        return run_side(options.only, options.martlet, seeds)[1] > 0
    (ours, our_failures), (real, real_failures) = (run_side(side, options.martlet, seeds) for side in ("martlet", "kubernetes"))
    differing = {key for key in ours | real if min(ours[key], real[key]) == 0 and max(ours[key], real[key]) >= COMMON}
    print(f"{'':34}{'Martlet':>8}{'Kubernetes':>12}")
    for key in sorted(ours | real):
        print(f"{' '.join(map(str, key)):34}{ours[key]:8}{real[key]:12}{'  DIFFERS' * (key in differing)}")
    return bool(our_failures or real_failures or differing)


if __name__ == "__main__":
    sys.exit(main())
