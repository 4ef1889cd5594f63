"""Puts odd names and boundary numbers into every field of each sample, and lets controllers and scheduler act on them.

    odd_fields.py MARTLET [SEED]

Fails if a part exits, if the API server answers 500, if a name shapes a URL that a part requests, or if the parts stop working.
`OddNameTests` follows such values further, into the node's files, mounts and nftables programs.
"""

import json
import pathlib
import random
import re
import sys
import urllib.parse

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "Scripts/prepare"))
import api_servers
import yaml
from cases import SAMPLES
from guards.subresources import merged
from session import Session, url

STORED, REFERENCES = (yaml.safe_load((pathlib.Path(__file__).parent / name).read_text()) for name in ["guards/stored.yaml", "references.yaml"])
# Each name has the word MARK behind the character that a careless client would take for syntax.
MARK = "oddity"
NAMES = [f"a{syntax}{MARK}" for syntax in ["?", "?watch=1&", "&", "#", " ", ",", "=", "/", "/../", "%2F", "/\u0301", "\n", "\0", "\\", '"']]
NUMBERS = [-2**63, -2**31, -1, 0, 65535, 65536, 2**32 - 1]
# Objects of these kinds would refuse the test's own requests.
SKIPPED = re.compile("admissionregistration|apiregistration|apiextensions|flowcontrol|example.com|resourcequotas|limitranges")
# The kinds of owners whose names may hold any text, one without a namespace, and one with strict names.
OWNERS = [("rbac.authorization.k8s.io/v1", "Role"), ("rbac.authorization.k8s.io/v1", "ClusterRole"), ("apps/v1", "ReplicaSet")]


def variants(value, chance):
    """Yields copies of `value`, each with one odd string or number. Every number gets the largest values of both widths."""
    if isinstance(value, dict):
        for key, member in value.items():
            yield from (value | {key: changed} for changed in variants(member, chance))
    elif isinstance(value, list):
        for index, element in enumerate(value):
            yield from (value[:index] + [changed] + value[index + 1:] for changed in variants(element, chance))
    elif not isinstance(value, bool):
        yield from [chance.choice(NAMES)] if isinstance(value, str) else [chance.choice(NUMBERS), 2**31 - 1, 2**63 - 1]


def odd_objects(chance):
    for collection, sample in [*merged(SAMPLES, STORED).items(), *REFERENCES.items()]:
        if not SKIPPED.search(collection):
            yield from ((collection, body) for body in variants({key: sample[key] for key in sample if key != "status"}, chance))
    for version, kind in OWNERS:
        owner = {"apiVersion": version, "kind": kind, "name": "a", "uid": "1"}
        for number, odd in enumerate([*variants(owner, chance), *(owner | {"name": name} for name in NAMES)]):
            yield "v1/*/configmaps", {"metadata": {"ownerReferences": [odd | {"uid": f"{odd['uid']}{kind}{number}"}]}}


def is_intact(target):
    """Whether each odd name in a request's target is still whole, within one segment or one value."""
    path, _, query = target.partition("?")
    parameters = urllib.parse.parse_qsl(query, keep_blank_values=True)
    pieces = [urllib.parse.unquote(segment) for segment in path.split("/")]
    for key, value in parameters:
        pieces += [key, *(re.sub(r"\\(.)", r"\1", term) for term in re.split(r"(?<!\\)[,=]", value))]
    return all(MARK not in piece or any(name in piece for name in NAMES) for piece in pieces)


def check_progress(session):
    """A Deployment gets a pod, which the scheduler judges and the garbage collector removes again."""
    deployments, pods = "/apis/apps/v1/namespaces/default/deployments", "/api/v1/namespaces/default/pods"
    session.wait(201, "POST", deployments, """{metadata: {name: plain}, spec: {selector: {matchLabels: {a: b}}, template: {
        metadata: {labels: {a: b}}, spec: {nodeSelector: {absent: node}, containers: [{name: c, image: i}]}}}}""")
    api_servers.wait_until("the scheduler judges a pod", lambda: "PodScheduled" in json.dumps(session.send("GET", pods).body))
    session.wait(200, "DELETE", deployments + "/plain")
    api_servers.wait_until("the pod is collected", lambda: not session.send("GET", pods).body["items"])


def main():
    chance = random.Random(int(sys.argv[2]) if sys.argv[2:] else 1)
    with api_servers.Servers(sys.argv[1]) as servers:
        (servers.folder / "policy").write_text("{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}")
        server = servers.api_server(servers.martlet, "apiserver", "--data-dir=.", "--audit-policy-file=policy", "--audit-log-path=audit")
        parts = [servers.start(part, servers.martlet, part, f"--kubeconfig={name}.kubeconfig", "--secure-port=0", "--leader-elect=false")
                 for part, name in [("controllers", "controller-manager"), ("scheduler", "scheduler")]]
        session = Session(server.port)
        session.wait(201, "POST", url("v1/namespaces"), "{metadata: {name: compared}}")
        session.wait(200, "GET", url("v1/*/serviceaccounts/default"))
        # Some samples now ask for two billion replicas.
        session.wait(201, "POST", url("v1/*/resourcequotas"), "{metadata: {name: bound}, spec: {hard: {pods: 300, persistentvolumeclaims: 100}}}")
        api_servers.wait_until("the quota counts", lambda: session.send("GET", url("v1/*/resourcequotas/bound")).body["status"].get("used"))
        # A sample that is refused as it stands would test nothing.
        for collection, sample in REFERENCES.items():
            answer = session.send("POST", url(collection), merged(sample, {"metadata": {"name": "reference"}}))
            assert answer.status == 201, answer.body
        statuses = []
        for number, (collection, body) in enumerate(odd_objects(chance)):
            answer = session.send("POST", url(collection), merged(body, {"metadata": {"name": f"n{number}"}}))
            assert answer.status < 500, (collection, body, answer.body)
            statuses.append(answer.status)

        def odd_targets():
            lines = (servers.folder / "audit").read_text().split("\n")[:-1]
            return {target for line in lines if MARK in line and MARK in (target := json.loads(line)["requestURI"])}

        try:
            check_progress(session)
        finally:
            assert [part.poll() for part in parts] == [None, None], f"a part has exited: {parts}"
        targets = api_servers.wait_until("odd names are looked up", odd_targets)
        broken = [target for target in targets if not is_intact(target)]
        assert not broken, broken
        print(f"{len(statuses)} objects, {statuses.count(201)} stored; {len(targets)} URLs with odd names")


main()
