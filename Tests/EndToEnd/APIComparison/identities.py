"""Sends requests as each identity to kube-apiserver 1.34 and to Martlet's API server, and compares what they allow.

    identities.py MARTLET [FILE[.SECTION]...]

Each file of `guards/` lists its functions in `SECTIONS`. A section runs once for each server, with a `Cluster`:

    def secrets(cluster):
        secrets = f"/api/v1/namespaces/{cluster.namespace('secrets')}/secrets"
        cluster.create(secrets, "{metadata: {name: a}}")
        cluster.refuses("view", "GET", secrets)
        cluster.allows("edit", "PATCH", secrets + "/a", "{data: {k: YQ==}}", shows="data")

All sections share the servers, so each uses names of its own, and removes the webhooks and policies that it made. No
controllers run. The comparison fails on every difference in a status or a shown value, unless the case names an
`exception` that Docs/Reference/APIFields.md lists. It also fails if kube-apiserver contradicts `allows` or `refuses`,
since that case then tests something else than its author meant.
"""

import base64
import concurrent.futures
import dataclasses
import functools
import importlib
import json
import pathlib
import sys
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "Scripts/prepare"))
import api_servers
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from session import MERGE, Session, documented

RBAC = "/apis/rbac.authorization.k8s.io/v1"
ROOT_USER, ANONYMOUS = "root", "anonymous"
# In each namespace that `Cluster.namespace` makes, the users of these names have the roles of these names.
TEAM = ["view", "edit", "admin"]


@dataclasses.dataclass(frozen=True)
class Token:
    """An identity that signs in with this bearer token."""
    text: str


def node(name):
    """The identity of a node. An identity is a `Token`, a user's name, or a tuple of a name and groups."""
    return f"system:node:{name}", "system:nodes"


def credentials(who):
    """The headers of an identity's request. The administrator impersonates those that have no token."""
    if isinstance(who, Token):
        return {"Authorization": "Bearer " + who.text}
    if who in (ROOT_USER, ANONYMOUS):
        return {} if who == ROOT_USER else {"Authorization": []}
    name, *groups = [who] if isinstance(who, str) else who
    return {"Impersonate-User": name.encode(), "Impersonate-Group": [group.encode() for group in groups]}


def signing_request(subject):
    """A CertificateSigningRequest's `spec.request`, for a subject such as `O=a/CN=b`."""
    kinds = {"O": x509.NameOID.ORGANIZATION_NAME, "CN": x509.NameOID.COMMON_NAME}
    name = x509.Name([x509.NameAttribute(kinds[kind], text) for kind, text in (part.split("=") for part in subject.split("/"))])
    request = x509.CertificateSigningRequestBuilder(name).sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    return base64.b64encode(request.public_bytes(serialization.Encoding.PEM)).decode()


def field(value, path):
    for key in path.split("."):
        value = (dict(zip(map(str, range(len(value))), value)) if isinstance(value, list) else value or {}).get(key)
    return value


@dataclasses.dataclass
class Outcome:
    status: int
    shown: object
    message: str = dataclasses.field(default="", compare=False)
    # Whether the case says that kube-apiserver allows the request; None if it doesn't say.
    allowed: object = dataclasses.field(default=None, compare=False)
    exception: str = dataclasses.field(default="", compare=False)


class Cluster:
    """One of the two API servers, and the outcomes of the cases on it. Bodies are YAML text, objects or bytes."""

    def __init__(self, port, is_real):
        self.session, self.is_real, self.outcomes = Session(port), is_real, []

    def send(self, who, method, path, body=None, content=None, **headers):
        """Sends a request that isn't compared. A PATCH is a merge patch by default."""
        content = content or (MERGE if method == "PATCH" else api_servers.JSON)
        return self.session.send(method, path, body, content, **credentials(who) | headers)

    def must(self, method, path, body=None, content=None, who=ROOT_USER):
        answer = self.send(who, method, path, body, content)
        assert answer.status < 300, f"{'kube-apiserver' if self.is_real else 'Martlet'}: {method} {path}: {answer.body}"
        return answer.body

    create = functools.partialmethod(must, "POST")
    get = functools.partialmethod(must, "GET")
    patch = functools.partialmethod(must, "PATCH")
    delete = functools.partialmethod(must, "DELETE")

    def wait(self, status, who, method, path, body=None, content=None):
        """Repeats a request, as a dry run, until the server's caches give it this status."""
        api_servers.wait_until(f"{status} for {who}: {method} {path}",
                               lambda: self.send(who, method, dry_run(method, path), body, content).status == status,
                               seconds=30, interval=0.02)

    def tries(self, who, method, path, body=None, content=None, *, shows="", dry=True, exception="", label="", allowed=None,
              **headers):
        """Compares a request's status, and on success also what `shows` picks from the response: field paths such as
        `spec.taints.0.key`, separated by spaces, or a function's result. A write is a dry run by default."""
        answer = self.send(who, method, dry_run(method, path) if dry else path, body, content, **headers)
        shown, message = None, ""
        if answer.status < 300:
            shown = shows(answer.body) if callable(shows) else [field(answer.body, name) for name in shows.split()]
        else:
            message = answer.body.get("message", "") if isinstance(answer.body, dict) else answer.body
        self.outcomes.append((f"{who!s:.60}: {method} {path} {label or body or ''} {headers or ''}",
                              Outcome(answer.status, shown, message, allowed, exception)))
        return answer.body

    allows = functools.partialmethod(tries, allowed=True)
    refuses = functools.partialmethod(tries, allowed=False)

    def note(self, label, value, exception=""):
        """Compares any value."""
        self.outcomes.append((label, Outcome(200, value, exception=exception)))

    def namespace(self, name, labels=None):
        """Makes a namespace with its default service account and the users of `TEAM`, and returns its name."""
        self.create("/api/v1/namespaces", {"metadata": {"name": name, "labels": labels or {}}})
        self.create(f"/api/v1/namespaces/{name}/serviceaccounts", "{metadata: {name: default}}")
        for user in TEAM:
            self.bind(user, user, name)
        self.wait(200, TEAM[-1], "GET", f"/api/v1/namespaces/{name}/serviceaccounts/default")
        return name

    def account(self, namespace, role):
        """Binds a role of `TEAM` to a namespace's default service account, and returns that account's token."""
        path = f"/api/v1/namespaces/{namespace}/serviceaccounts/default"
        self.bind(f"system:serviceaccount:{namespace}:default", role, namespace)
        token = Token(self.create(path + "/token", {"spec": {}})["status"]["token"])
        self.wait(200, token, "GET", path)
        return token

    def bind(self, user, role, namespace=None, kind="User"):
        """Binds a ClusterRole. The caller waits until the binding takes effect."""
        self.create(f"{RBAC}/namespaces/{namespace}/rolebindings" if namespace else f"{RBAC}/clusterrolebindings", {
            "metadata": {"generateName": "guard-"}, "roleRef": {"kind": "ClusterRole", "name": role},
            "subjects": [{"kind": kind, "name": user}]})

    def grant(self, user, rules, namespace=None):
        """Gives a user these rules, written as a YAML list, and waits until they take effect."""
        rules = yaml.safe_load(rules)
        role = self.create(f"{RBAC}/clusterroles", {"metadata": {"generateName": "guard-"}, "rules": rules})
        self.bind(user, role["metadata"]["name"], namespace)
        api_servers.wait_until(f"{user} has a role", lambda: rights(rules) <= self.rights(user, namespace or "default"),
                               seconds=30, interval=0.02)

    def rights(self, who, namespace):
        review = self.create("/apis/authorization.k8s.io/v1/selfsubjectrulesreviews", {"spec": {"namespace": namespace}}, who=who)
        return rights(review["status"]["resourceRules"])


def rights(rules):
    """Each verb, group, resource and name that these rules combine."""
    return {(verb, group, resource, name) for rule in rules for verb in rule["verbs"] for group in rule.get("apiGroups", [])
            for resource in rule.get("resources", []) for name in rule.get("resourceNames", [""])}


def dry_run(method, path):
    return path if method == "GET" else f"{path}{'&' if '?' in path else '?'}dryRun=All"


def aggregate_roles(cluster):
    """Fills the roles of `TEAM`, as kube-controller-manager would."""
    for name in TEAM:
        parts = cluster.get(f"{RBAC}/clusterroles?labelSelector=rbac.authorization.k8s.io/aggregate-to-{name}")["items"]
        cluster.patch(f"{RBAC}/clusterroles/{name}", {"rules": [rule for part in parts for rule in part["rules"]]})


def outcomes(port, is_real, chosen=()):
    cluster = Cluster(port, is_real)
    if is_real:
        aggregate_roles(cluster)
    for file in sorted(pathlib.Path(__file__).with_name("guards").glob("*.py")):
        if chosen and file.stem not in [name.split(".")[0] for name in chosen]:
            continue
        start = time.monotonic()
        for section in importlib.import_module(f"guards.{file.stem}").SECTIONS:
            if not chosen or {file.stem, f"{file.stem}.{section.__name__}"} & set(chosen):
                section(cluster)
        print(f"{file.stem} on {'kube-apiserver' if is_real else 'Martlet'}: {time.monotonic() - start:.1f} s")
    return cluster.outcomes


def problem(theirs, mine, exceptions):
    if theirs.allowed not in (None, theirs.status < 300):
        return "kube-apiserver contradicts the case"
    if mine.exception:
        return "no exception is needed" if theirs == mine else None if mine.exception in exceptions else "undocumented exception"
    if (mine.status < 300) != (theirs.status < 300):
        return f"only {'Martlet' if mine.status < 300 else 'kube-apiserver'} accepts"
    return None if theirs == mine else "the responses differ"


def agree(real, ours, is_complete=True):
    """Prints the problems, and returns whether there are none."""
    assert len(real) == len(ours) > 0, "both servers must get the same cases"
    exceptions, count = documented("Differences in what is allowed"), 0
    for (label, theirs), (_, mine) in zip(real, ours):
        if found := problem(theirs, mine, exceptions):
            count += 1
            print(f"{found}: {label:.600}")
            for name, outcome, other in ("kube-apiserver", theirs, mine), ("Martlet", mine, theirs):
                shown = sorted(outcome.shown - other.shown) if isinstance(outcome.shown, set) else outcome.shown
                print(f"  {name:14} {outcome.status} {outcome.message or json.dumps(shown, sort_keys=True):.1000}")
    unused = exceptions - {outcome.exception for _, outcome in ours} if is_complete else set()
    for name in unused:
        print(f"no case shows the documented exception '{name}'")
    print(f"{len(real)} cases of identities, {sum(outcome.status >= 300 for _, outcome in real)} refused; {count} problems")
    return not count and not unused


def start(servers, is_real):
    """Starts an API server with the guards of a kubeadm cluster."""
    if not is_real:
        return servers.ours()
    return servers.real("--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction", "--allow-privileged",
                        "--enable-bootstrap-token-auth")


def main():
    def run(is_real):
        with api_servers.Servers(sys.argv[1]) as servers:
            return outcomes(start(servers, is_real).port, is_real, sys.argv[2:])

    with concurrent.futures.ThreadPoolExecutor() as pool:
        sys.exit(not agree(*pool.map(run, [True, False]), is_complete=not sys.argv[2:]))


if __name__ == "__main__":
    # The cases import this file by its name, and must get the same classes.
    importlib.import_module("identities").main()
