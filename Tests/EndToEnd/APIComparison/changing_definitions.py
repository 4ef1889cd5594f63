"""Changes CustomResourceDefinitions at random while they have objects and watches, in kube-apiserver 1.34 and in Martlet.

Each seed has a definition in a group of its own, so many seeds share one pair of servers. A seed fails at the first response,
event or stored object that differs in a way that Docs/Reference/APIFields.md doesn't list.
"""

import argparse
import base64
import collections
import concurrent.futures
import contextlib
import json
import pathlib
import random
import sys
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "Scripts/prepare"))
import api_servers
import differences
from custom_cases import DEFINITIONS, start_converter
from random_definitions import Definition, Renamer
from session import APPLY, JSON_PATCH, MERGE, Answer, Session, documented
from testkit.client import CONNECTION_ERRORS
from testkit.cluster import LocalCluster
from testkit.paths import DEFAULT_PROGRAM_HELP, default_program
from testkit.polling import Failure, wait_until

NAMES, FINALIZER = ["a", "b", "c"], "example.com/hold"
# Only this object has field managers, and takes server-side applies. See `Life.prepare_managers`.
MANAGED = "c"
NO_MANAGERS = {"metadata": {"managedFields": [{}]}}
EXPLAINED = documented("Differences in responses")


class Side:
    """One seed's connections to one API server and its store."""

    def __init__(self, server, store):
        self.session, self.store = Session(server.port), store.copy()
        self.revisions, self.watches = {}, []

    def close(self):
        for connection in [self.session.api.connection, self.store.connection, *(watch for _, watch in self.watches)]:
            connection.close()

    def send(self, *request):
        # kube-apiserver rebuilds a resource's cache after each change of its definition, and refuses requests meanwhile.
        return wait_until(f"an answer to {request[:2]}", lambda: (answer := self.session.send(*request)).status not in (429, 504) and answer)

    def comparable(self, value):
        """Numbers the objects' resource versions as they appear, so that a write on only one side shows."""
        if isinstance(value, list):
            return [self.comparable(element) for element in value]
        if not isinstance(value, dict):
            return value
        result = {key: self.comparable(member) for key, member in value.items()}
        # The response to the write that removes an object has the removal's resource version only in Martlet.
        is_removed = "deletionTimestamp" in value and not value.get("finalizers")
        if "uid" in value and "resourceVersion" in value and not is_removed:
            result["revision"] = self.revisions.setdefault(value["resourceVersion"], len(self.revisions))
        if "fieldsV1" in value:
            result["manager"] += " in " + value["apiVersion"]
            # In Martlet, nobody owns the mark for deletion.
            owned = result["fieldsV1"].pop("f:metadata", {})
            result["fieldsV1"]["f:metadata"] = {key: member for key, member in owned.items() if not key.startswith("f:deletion")}
        return result

    def open_watch(self, path):
        def attempt():
            response = self.session.api.open(path + "&watch=1&timeoutSeconds=100")
            return response if response.status != 429 else response.close()
        return wait_until("a watch of " + path, attempt)

    def stored(self, group):
        start, end = (base64.b64encode(f"/registry/{group}{last}".encode()).decode() for last in "/0")
        found = self.store.request("POST", "/v3/kv/range", {"key": start, "range_end": end}).json().get("kvs", [])
        objects = [json.loads(base64.b64decode(pair["value"])) for pair in found]
        return Answer(200, [value | {"metadata": value["metadata"]["name"]} for value in objects])


class Life:
    """One seed: a definition from its creation to its removal, with each step taken on both servers."""

    def __init__(self, seed, sides, webhook):
        self.random, self.sides, self.group = random.Random(seed), sides, f"seed{seed}.example.com"
        self.definition, self.path = Definition(self.random, self.group, webhook), f"{DEFINITIONS}/things.{self.group}"
        self.steps, self.counts = [], collections.Counter()
        self.managers_version = None

    def both(self, label, action):
        """Takes a step on both sides, and returns kube-apiserver's answer."""
        self.steps.append(label)
        known = len(self.sides[0].revisions)
        real, ours = (Answer(answer.status, side.comparable(answer.body), answer.warnings) for side in self.sides for answer in [action(side)])
        # Martlet doesn't validate a write that changes nothing, so it has no warning about a rule that the object fails. Such a write
        # may still renew the stored form, and then it has a new resource version.
        is_unstored = isinstance(real.body, dict) and real.body.get("metadata", {}).get("revision", known) < known
        is_write_back = label.endswith((" unchanged", json.dumps(NO_MANAGERS)))
        if (is_unstored or is_write_back) and not any("failed rule" in warning for warning in ours.warnings):
            real = Answer(real.status, real.body, [warning for warning in real.warnings if "failed rule" not in warning])
        self.counts["comparisons"] += 1
        for kind, path, theirs, mine in differences.between(real, ours):
            if kind not in EXPLAINED:
                raise Failure(f"{path}\n  kube-apiserver {json.dumps(theirs):.900}\n  Martlet        {json.dumps(mine):.900}")
            self.counts[kind] += 1
        return real

    def ask(self, method, path, body=None, content=api_servers.JSON):
        return self.both(f"{method} {path} {json.dumps(body) if body else ''}", lambda side: side.send(method, path, body, content))

    def url(self, version, name=""):
        namespace = "/namespaces/default" if self.definition.spec["scope"] == "Namespaced" else ""
        return f"/apis/{self.group}/{version}{namespace}/things" + (name and "/" + name)

    def manifest(self, version, name, spec):
        return {"apiVersion": f"{self.group}/{version}", "kind": "Thing", "metadata": {"name": name}, "spec": spec}

    # Objects

    def prepare_managers(self, version, name):
        """Clears an object's managers if they wrote in another version. kube-apiserver loses them all if the schemas differ."""
        if name == MANAGED and self.managers_version != version:
            status = self.ask("PATCH", self.url(version, name), NO_MANAGERS, MERGE).status
            if status not in (200, 404):
                return False
            self.managers_version = version
        return True

    def create(self, version, name):
        value = self.manifest(version, name, self.definition.content(version))
        if self.random.random() < 0.4:
            value["metadata"]["finalizers"] = [FINALIZER]
        if self.ask("POST", self.url(version), value).status != 201:
            return
        if name == MANAGED:
            self.managers_version = version
        else:
            self.ask("PATCH", self.url(version, name), NO_MANAGERS, MERGE)

    def replace(self, version, name, spec=None):
        def action(side):
            read = side.send("GET", self.url(version, name))
            return side.send("PUT", self.url(version, name), read.body | ({"spec": spec} if spec else {})) if read.status == 200 else read
        return self.both(f"GET and PUT {self.url(version, name)} {json.dumps(spec) if spec else 'unchanged'}", action)

    def write(self):
        version, name, choice = self.random.choice(self.definition.served), self.random.choice(NAMES), self.random.choice
        path, content = self.url(version, name), self.definition.content

        def delete():
            # In any other version, kube-apiserver's mark for deletion drops the fields that this version lacks.
            # A second deletion would rewrite the object there.
            stored = self.url(self.definition.storage, name)
            if self.definition.storage in self.definition.served and "deletionTimestamp" not in self.ask("GET", stored).body["metadata"]:
                self.ask("DELETE", stored)

        def apply():
            self.ask("PATCH", f"{path}?fieldManager={choice(['one', 'two'])}&force={choice(['true', 'false'])}",
                     self.manifest(version, name, content(version, only_known=True)), APPLY)

        if not self.prepare_managers(version, name):
            return
        choice([
            lambda: self.create(version, name),
            lambda: self.replace(version, name),
            lambda: self.replace(version, name, content(version)),
            lambda: self.ask("PATCH", path, {}, MERGE),
            lambda: self.ask("PATCH", path + choice(["", "?fieldValidation=Strict", "?dryRun=All"]), {"spec": content(version)}, MERGE),
            lambda: self.ask("PATCH", path, {"spec": dict.fromkeys(content(version))}, MERGE),
            lambda: self.ask("PATCH", path, {"metadata": choice([{"labels": {"team": "x"}}, {"labels": None}, {"finalizers": None}])}, MERGE),
            lambda: self.ask("PATCH", path + "/status", {"status": {"phase": choice(["Ready", "Failed"])}}, MERGE),
            delete,
            *[apply] * 5 * (name == MANAGED),
        ])()

    def selector(self, version):
        is_selectable = "selectableFields" in self.definition.version(version)
        return self.random.choice(["", "", "labelSelector=team"] + ["fieldSelector=spec.colour=red"] * 2 * is_selectable)

    def read(self):
        """A list also waits until kube-apiserver's watches of its version have every event."""
        for version in self.definition.served:
            self.ask("GET", f"{self.url(version)}?{self.selector(version)}")
        self.ask("GET", self.url(self.random.choice(self.definition.served), self.random.choice(NAMES)))
        self.both("the stored objects", lambda side: side.stored(self.group))

    # Watches

    def watch(self):
        for version in self.random.sample(self.definition.served, min(2, len(self.definition.served))):
            path, is_from_list = f"{self.url(version)}?{self.selector(version)}", self.random.random() < 0.5
            for side in self.sides:
                start = side.send("GET", path).body["metadata"]["resourceVersion"]
                side.watches.append(((version, start), side.open_watch(path + f"&resourceVersion={start}" * is_from_list)))

    def end_of_watches(self):
        """The watches end by themselves once a server has the changed definition."""
        def events(side, index):
            began = time.monotonic()
            found = [json.loads(line) for line in side.watches[index][1]]
            if time.monotonic() - began > 50:
                raise Failure(f"a watch of {'kube-apiserver' if side is self.sides[0] else 'Martlet'} ran until its timeout")
            # Each object's events are in order. kube-apiserver's initial events and its clean-up have no order among objects.
            return Answer(200, {"events": sorted(found, key=lambda event: event["object"]["metadata"].get("name", ""))})
        for index, ((version, _), _) in enumerate(self.sides[0].watches):
            self.counts["events"] += len(self.both(f"the events of {version}", lambda side, index=index: events(side, index)).body["events"])

    def resume_watch(self):
        """A client that watches again from before the change must get 410, so that it lists."""
        def first(side):
            (version, start), _ = side.watches[0]
            side.send("GET", self.url(version))
            with contextlib.closing(side.open_watch(f"{self.url(version)}?resourceVersion={start}")) as response:
                event = json.loads(response.readline())
            return Answer(response.status, {"type": event.get("type"), "code": event.get("object", event).get("code")})
        if self.sides[0].watches[0][0][0] in self.definition.served:
            self.both("a watch from before the change", first)
        for side in self.sides:
            while side.watches:
                side.watches.pop()[1].close()

    # The definition

    def state(self, side, reason):
        """The definition once a condition has a reason. kube-apiserver's controllers set the conditions after the write."""
        def attempt():
            value = side.send("GET", self.path).body
            conditions = {each["type"]: [each["status"], each["reason"]] for each in value["status"].get("conditions") or []}
            return any(found == reason for _, found in conditions.values()) and Answer(200, {
                "generation": value["metadata"]["generation"], "spec": value["spec"], "status": value["status"] | {"conditions": conditions}})
        return wait_until(f"a condition with the reason {reason}", attempt)

    def write_definition(self, label, *request):
        def action(side):
            answer = side.send(*request)
            return answer if answer.status >= 400 else Answer(answer.status, {}, answer.warnings)
        return self.both(label, action).status < 400

    def migrate(self):
        """Kubernetes' procedure for retiring stored versions. An object that can't be written back stops it."""
        version = self.random.choice(self.definition.served)
        if all(self.prepare_managers(version, name) and self.replace(version, name).status in (200, 404) for name in NAMES):
            self.counts["migrations"] += self.write_definition(
                "drop the old stored versions", "PATCH", self.path + "/status", {"status": {"storedVersions": [self.definition.storage]}}, MERGE)

    def change(self):
        while True:
            old = self.definition.change()
            patch = [{"op": "replace", "path": "/spec", "value": self.definition.spec}]
            if self.write_definition("change to " + self.summary(), "PATCH", self.path, patch, JSON_PATCH):
                break
            self.definition.spec = old
        self.counts["changes"] += 1
        self.end_of_watches()
        self.resume_watch()
        self.both("the definition", lambda side: self.state(side, "InitialNamesAccepted"))

    def summary(self):
        return f"{self.definition.spec['conversion']['strategy']} {json.dumps(self.definition.spec['versions'])}"

    def release(self, version, name):
        self.prepare_managers(version, name)
        self.ask("PATCH", self.url(version, name), {"metadata": {"finalizers": None}}, MERGE)

    def remove(self):
        version = self.definition.served[0]
        held = []
        for metadata in [item["metadata"] for item in self.ask("GET", self.url(version)).body["items"]]:
            if "deletionTimestamp" in metadata:
                # kube-apiserver's clean-up would delete this object a second time, which rewrites it.
                self.release(version, metadata["name"])
            elif "finalizers" in metadata:
                held.append(metadata["name"])
        self.read()
        self.write_definition("delete the definition", "DELETE", self.path)
        if held:
            self.both("the definition", lambda side: self.state(side, "InstanceDeletionInProgress"))
            for side in self.sides:
                wait_until("all objects are deleted or marked", lambda side=side: all(
                    "deletionTimestamp" in item["metadata"] for item in side.send("GET", self.url(version)).body["items"]))
            self.create(version, "late")
            self.read()
            for name in held:
                self.release(version, name)
        self.end_of_watches()
        self.both("the stored objects", lambda side: side.stored(self.group))
        self.ask("GET", self.path)

    def run(self, changes):
        body = {"metadata": {"name": f"things.{self.group}"}, "spec": self.definition.spec}
        self.write_definition("define " + self.summary(), "POST", DEFINITIONS, body)
        self.both("the definition", lambda side: self.state(side, "InitialNamesAccepted"))
        wait_until("the resource is served", lambda: self.sides[0].send("GET", self.url(self.definition.served[0])).status == 200)
        self.watch()
        for name in NAMES:
            self.create(self.random.choice(self.definition.served), name)
        for _ in range(changes):
            self.read()
            self.change()
            self.read()
            self.watch()
            self.write_definition("label the definition", "PATCH", self.path, {"metadata": {"labels": {"step": str(len(self.steps))}}}, MERGE)
            for _ in range(self.random.randint(2, 6)):
                self.write()
            if self.random.random() < 0.4:
                self.migrate()
        self.remove()


def run_seed(seed, servers, webhook, options):
    life = Life(seed, [Side(*pair) for pair in servers], webhook)
    try:
        life.run(options.changes)
        life.counts["same"] += 1
    except (Failure, *CONNECTION_ERRORS) as failure:
        life.counts["different"] += 1
        steps = life.steps if options.verbose else [f"{life.steps[-1]:.300}"]
        print(f"seed {seed}, step {len(life.steps)}: " + "\n".join(steps) + f"\n  {failure}")
    finally:
        for side in life.sides:
            side.close()
    return life.counts


def seed_range(text):
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", nargs="*", type=seed_range, default=[range(500)], help="such as 7 or 0-99 (default: 0-499)")
    parser.add_argument("--binary", default=default_program(), help=DEFAULT_PROGRAM_HELP)
    parser.add_argument("--changes", type=int, default=4, help="how often each definition changes (default: 4)")
    parser.add_argument("--at-once", type=int, default=32, help="how many seeds run at the same time (default: 32)")
    parser.add_argument("--verbose", action="store_true", help="print all steps of a seed that fails")
    options = parser.parse_args()
    seeds = sorted({seed for seeds in options.seeds for seed in seeds})
    with LocalCluster(options.binary) as theirs, LocalCluster(options.binary) as ours:
        servers = [(theirs.real(), theirs.store), (ours.ours(), ours.store)]
        webhook = start_converter(ours, Renamer)
        with concurrent.futures.ThreadPoolExecutor(options.at_once) as pool:
            counts = sum(pool.map(lambda seed: run_seed(seed, servers, webhook, options), seeds), collections.Counter())
    print(f"{len(seeds)} seeds: {dict(counts)}")
    sys.exit(counts["same"] != len(seeds))


main()
