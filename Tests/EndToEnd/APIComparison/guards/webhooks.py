"""What admission webhooks and policies see of each kind of request, and what becomes of their changes.

No pod here has an address and no node exists, so a connection ends in the API server, after admission.
"""

import base64
import contextlib
import http.server
import json
import pathlib
import ssl
import subprocess
import tempfile
import threading

import api_servers
import yaml
from session import APPLY

from guards.admission import MOUNTABLE, RUNTIMES, binding, eviction, home, pod

REGISTRATION = "/apis/admissionregistration.k8s.io/v1"
AUTHENTICATION, AUTHORIZATION = "/apis/authentication.k8s.io/v1", "/apis/authorization.k8s.io/v1"
# Webhooks and policies match only this user, so other sections don't notice them.
WATCHED = "watched", "system:masters"
ONLY_WATCHED = [{"name": "user", "expression": "request.userInfo.username == 'watched'"}]
EVERYTHING = [{"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*"]}]
REVIEWS = [(AUTHENTICATION + "/tokenreviews", "{spec: {token: t}}"), (AUTHENTICATION + "/selfsubjectreviews", "{}"),
           (AUTHORIZATION + "/subjectaccessreviews", "{spec: {user: u, resourceAttributes: {verb: get}}}"),
           (AUTHORIZATION + "/selfsubjectaccessreviews", "{spec: {resourceAttributes: {verb: get}}}"),
           (AUTHORIZATION + "/selfsubjectrulesreviews", "{spec: {namespace: default}}"),
           (AUTHORIZATION + "/namespaces/default/localsubjectaccessreviews", "{spec: {user: u, resourceAttributes: {namespace: default}}}")]


class Webhook(http.server.BaseHTTPRequestHandler):
    """Records each request. It allows all of them, with the server's next patch if there is one."""
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request, name = review.pop("request"), self.path.split("?")[0][1:]
        self.server.calls.append((name, request))
        review["response"] = {"uid": request["uid"], "allowed": True}
        if name != "validating" and self.server.patches:
            patch = json.dumps([yaml.safe_load(self.server.patches.pop(0))])
            review["response"] |= {"patchType": "JSONPatch", "patch": base64.b64encode(patch.encode()).decode()}
        body = json.dumps(review).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


@contextlib.contextmanager
def webhooks(cluster, *mutating):
    """Registers these mutating webhooks and a validating one, and yields their server."""
    with tempfile.TemporaryDirectory() as folder, http.server.ThreadingHTTPServer(("127.0.0.1", 0), Webhook) as server:
        certificate, key = pathlib.Path(folder, "certificate"), pathlib.Path(folder, "key")
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=webhook",
                        "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate], check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        server.socket, server.calls, server.patches = context.wrap_socket(server.socket, server_side=True), [], []
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        phases = ("mutating", mutating, {"reinvocationPolicy": "IfNeeded"}), ("validating", ["validating"], {})
        for phase, names, more in phases:
            cluster.create(f"{REGISTRATION}/{phase}webhookconfigurations", {"metadata": {"name": "watch"}, "webhooks": [{
                "name": name + ".a.test", "sideEffects": "None", "admissionReviewVersions": ["v1"], "rules": EVERYTHING,
                "matchConditions": ONLY_WATCHED, **more, "clientConfig": {
                    "url": f"https://127.0.0.1:{server.server_port}/{name}",
                    "caBundle": base64.b64encode(certificate.read_bytes()).decode()}} for name in names]})

        def are_called():
            server.calls.clear()
            cluster.send(WATCHED, "POST", "/api/v1/namespaces?dryRun=All", "{metadata: {name: probe}}")
            return len(server.calls) > len(mutating)

        api_servers.wait_until("the webhooks are called", are_called, seconds=30)
        yield server
        for phase, _, _ in phases:
            cluster.delete(f"{REGISTRATION}/{phase}webhookconfigurations/watch")
        server.shutdown()


def leaves(value, path=""):
    """The non-empty values of a request, by path. Of those that each server chooses, only their presence counts."""
    if isinstance(value, (dict, list)):
        members = value.items() if isinstance(value, dict) else enumerate(value)
        return {name: leaf for key, member in members if key != "managedFields" for name, leaf in leaves(member, f"{path}.{key}").items()}
    return {} if value in (None, "") else {path: path.endswith((".uid", ".resourceVersion", "Timestamp", "Time")) or value}


def compare_calls(cluster, server, method, path, body=None, content=None):
    server.calls.clear()
    cluster.tries(WATCHED, method, path, body, content, dry=False)
    # kube-apiserver admits some deletions twice, and repeats an update that began with a stale object.
    calls = dict(reversed(server.calls) if method == "DELETE" else server.calls)
    for name in "mutating", "validating":
        request = calls.get(name, {})
        for part in "object", "oldObject", "options":
            cluster.note(f"{name} {part} of {method} {path}", leaves(request.pop(part, None)))
        cluster.note(f"{name} attributes of {method} {path}", leaves(request))


def requests(cluster):
    base = home(cluster, "watched")
    pods, maps, sets = base + "/pods", base + "/configmaps", base + "/replicationcontrollers"
    for name in "a", "b", "c":
        cluster.create(pods, pod("automountServiceAccountToken: false", name=name))
    cluster.create(sets, "{metadata: {name: r}, spec: {template: %s}}" % pod(metadata="labels: {a: b}"))
    forged = "uid: u, creationTimestamp: '2020-01-01T00:00:00Z', deletionTimestamp: '2020-01-01T00:00:00Z'"
    with webhooks(cluster, "mutating") as server:
        for request in [
            ("POST", maps + "?fieldValidation=Warn", "{metadata: {name: m, finalizers: [a.test/f], %s}}" % forged),
            ("POST", RUNTIMES + "?dryRun=All", "{metadata: {name: watched, namespace: kube-system}, handler: h}"),
            ("PATCH", maps + "/m?fieldManager=f&force=true", "{apiVersion: v1, kind: ConfigMap, data: {a: b}}", APPLY),
            ("PATCH", maps + "/m", "{}"), ("DELETE", maps + "/m?orphanDependents=false"), ("DELETE", maps + "/m"),
            ("PATCH", sets + "/r/scale", "{spec: {replicas: 2}}"), ("PATCH", sets + "/r/scale", "{spec: {replicas: 0}}"),
            ("DELETE", sets + "?propagationPolicy=Background"),
            ("POST", pods + "/a/binding", binding("a", "namespace: kube-system")),
            ("POST", pods + "/a/binding", binding("a", "annotations: {a: 1}")), ("POST", pods + "/a/binding", binding("''")),
            ("POST", pods + "/a/binding", binding("a", "resourceVersion: '1'")),
            ("POST", pods + "/a/binding", "{metadata: {name: a}, target: {name: absent}, unknown: 1}"),
            ("POST", base + "/bindings", binding("b")),
            ("POST", pods + "/c/exec?command=a&command=b&stdout=1&stdin=false&tty&container=&ports=1"),
            ("GET", pods + "/absent/attach?stderr=true&container=c&command=a"), ("POST", pods + "/c/exec?command=a&stdout=1&dryRun=All"),
            ("GET", pods + "/c/portforward?ports=1,2&ports=3&stdin=1"), ("GET", pods + "/c/portforward?ports=1,x"),
            ("GET", pods + "/c/portforward?ports=65536"), ("POST", pods + "/c/proxy"), ("GET", pods + "/c/proxy/"),
            ("GET", pods + "/https:c:1/proxy/a%20b//c/?path=d"), ("GET", base + "/services/absent/proxy/a"),
            ("GET", "/api/v1/nodes/absent/proxy/a/"),
            ("POST", pods + "/b/eviction", eviction("b", "namespace: kube-system")),
            ("POST", pods + "/absent/eviction", eviction("absent")), ("POST", pods + "/b/eviction", eviction("b", forged)),
            ("DELETE", pods + "/a"), ("DELETE", pods + "/a"), ("DELETE", pods + "/a?gracePeriodSeconds=0"), ("DELETE", pods + "/c"),
            ("POST", base + "/serviceaccounts/default/token", "{spec: {audiences: [a]}}"),
            ("POST", base + "/serviceaccounts/default/token", "{metadata: {namespace: kube-system}, spec: {}}"),
            *(("POST", *review) for review in REVIEWS),
        ]:
            compare_calls(cluster, server, *request)
        for patch, path in ("path: /command, value: [b]", "exec?command=a&stdout=1"), ("path: /path, value: /b", "proxy/a"):
            server.patches = ["{op: add, %s}" % patch]
            compare_calls(cluster, server, "POST", f"{pods}/absent/{path}")


def late_changes(cluster):
    """A reinvoked webhook runs after the built-in mutating plugins, so only the validating ones can catch its changes."""
    base = home(cluster, "reinvoked")
    cluster.create(base + "/serviceaccounts", MOUNTABLE % ("strict", "true", ""))
    cluster.create(RUNTIMES, "{metadata: {name: late}, handler: h, overhead: {podFixed: {cpu: 1}}}")
    change = "{op: add, path: /spec/%s, value: %s}"
    with webhooks(cluster, "first", "second") as server:
        for field, value in (("hostname", "c"), ("serviceAccountName", "absent"), ("imagePullSecrets", "[{name: other}]"),
                             ("overhead", "{cpu: 1}"), ("runtimeClassName", "late"), ("runtimeClassName", "absent")):
            server.calls, server.patches = [], [change % ("hostname", "a"), change % ("hostname", "b"), change % (field, value)]
            cluster.tries(WATCHED, "POST", base + "/pods", pod("serviceAccountName: strict"), allowed=field == "hostname", label=field)
            cluster.note("the order of the calls", [name for name, _ in server.calls])


def policies(cluster):
    base = home(cluster, "policed")
    maps, token = base + "/configmaps", base + "/serviceaccounts/default/token"
    cluster.create(maps, "{metadata: {name: kept}}")

    def rule(resources, **more):
        return [EVERYTHING[0] | {"resources": resources.split()} | more]

    specs = {
        "closed": (rule("*", scope="Cluster") + rule("bindings localsubjectaccessreviews"), "false"),
        "named": (rule("configmaps", resourceNames=["kept"]), "false"),
        "ports": (rule("pods/portforward"), "!has(object.ports) || !(22 in object.ports)"),
        "tokens": (rule("serviceaccounts/token"), "!has(object.spec.audiences) || object.spec.audiences == ['a']"),
        "annotated": (rule("secrets"), "true")}
    for name, (rules, expression) in specs.items():
        cluster.create(REGISTRATION + "/validatingadmissionpolicies", {"metadata": {"name": name}, "spec": {
            "matchConstraints": {"resourceRules": rules}, "matchConditions": ONLY_WATCHED, "validations": [{"expression": expression}],
            "auditAnnotations": [{"key": "team", "valueExpression": "string(object.metadata.labels.team)"}] * (name == "annotated")}})
        cluster.create(REGISTRATION + "/validatingadmissionpolicybindings", {
            "metadata": {"name": name}, "spec": {"policyName": name, "validationActions": ["Audit" if name == "annotated" else "Deny"]}})
    cluster.wait(422, WATCHED, "POST", base + "/secrets", "{metadata: {name: new}}")
    cluster.allows(WATCHED, "POST", base + "/secrets", "{metadata: {name: new, labels: {team: a}}}")
    for phase in "mutating", "validating":
        cluster.refuses(WATCHED, "POST", f"{REGISTRATION}/{phase}webhookconfigurations", "{metadata: {name: new}}")
    for review in REVIEWS:
        cluster.allows(WATCHED, "POST", *review)
    cluster.refuses(WATCHED, "POST", base + "/bindings", binding("absent"))
    cluster.refuses(WATCHED, "GET", base + "/pods/absent/portforward?ports=80,22")
    cluster.refuses(WATCHED, "POST", token, "{spec: {}}")
    cluster.allows(WATCHED, "POST", token, "{spec: {audiences: [a]}}")
    cluster.refuses(WATCHED, "DELETE", maps + "/kept")
    cluster.allows(WATCHED, "DELETE", maps, exception="names in a deletecollection")
    for name in specs:
        for kind in "policybindings", "policies":
            cluster.allows(WATCHED, "DELETE", f"{REGISTRATION}/validatingadmission{kind}/{name}", dry=False)


def access_reviews(cluster):
    path = AUTHORIZATION + "/selfsubjectaccessreviews"
    cluster.refuses("view", "POST", path, "{metadata: {name: a}, spec: {resourceAttributes: {}}}")
    cluster.allows("view", "POST", path, "{metadata: {namespace: a, creationTimestamp: null}, spec: {resourceAttributes: {}}}")
    for kind in "fieldSelector", "labelSelector":
        for selector in ("", "rawSelector: a=b", "rawSelector: a=b, requirements: [{key: a, operator: Exists}]", *(
                "requirements: [{%s}]" % term for term in ("key: a, operator: Future", "operator: Exists", "key: a, operator: In",
                                                           "key: a, operator: Exists, values: [b]", "key: a, operator: In, values: [b c]"))):
            cluster.tries("view", "POST", path, "{spec: {resourceAttributes: {%s: {%s}}}}" % (kind, selector))


def custom_bindings(cluster):
    """A custom resource of the kind Binding is stored like any other."""
    cluster.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", """{metadata: {name: bindings.queues.test}, spec: {
        group: queues.test, scope: Namespaced, names: {plural: bindings, kind: Binding},
        versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}""")
    path = "/apis/queues.test/v1/namespaces/default/bindings"
    cluster.wait(200, "root", "GET", path)
    cluster.allows("root", "GET", path, shows="kind items")


SECTIONS = [requests, late_changes, policies, access_reviews, custom_bindings]
