"""Compares ClusterTrustBundles, PodCertificateRequests and their projections with kube-apiserver 1.34, messages included.

    pod_certificates.py MARTLET

Martlet serves 1.37. The real server has the kinds behind gates, at v1beta1 and v1alpha1. Its requests carry a bare key instead
of a stub request, it lacks user annotations and the rules for a leaf's names, and it lets a node ask for any signer.
"""

import base64
import concurrent.futures
import datetime
import re
import sys

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from identities import RBAC, ROOT_USER, Cluster, agree, api_servers, node
from testkit.cluster import LocalCluster

GROUP = "/apis/certificates.k8s.io"
PODS = "/api/v1/namespaces/default/pods"
KEY, OTHER_KEY = Ed25519PrivateKey.generate(), Ed25519PrivateKey.generate()
NOW = datetime.datetime.now(datetime.timezone.utc).replace(microsecond=0)
TABLE = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
OWN, ACCOUNT = node("a"), ("system:serviceaccount:default:default", "system:serviceaccounts")
UID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


def moment(seconds):
    return NOW + datetime.timedelta(seconds=seconds)


def certificate(key=KEY, start=0, end=7200, ca=False):
    name = x509.Name.from_rfc4514_string("CN=a")
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, moment(start).replace(tzinfo=None), moment(end).replace(tzinfo=None))
    return builder.add_extension(x509.BasicConstraints(ca, None), True).sign(KEY, None).public_bytes(Encoding.PEM).decode()


CA, SECOND_CA, LEAF = certificate(ca=True), certificate(OTHER_KEY, ca=True), certificate()
JUNK = "-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----\n"
FOREIGN = CA.replace("CERTIFICATE", "OTHER")
SIGNERS = ["a.io/b", "a.io/b.c", "io/b", "a.io", "a.io/b/c", "A.io/b", "a.io/B", "a.io/", "/b", "a..io/b", "a" * 64 + ".io/b",
           "abc." * 64 + "io/b", "a.io/" + "abc." * 150 + "d", ""]
LIFETIMES = [{"maxExpirationSeconds": count} for count in (0, 3599, 3600, 7862400, 7862401)]


def names(answer):
    return [item["metadata"]["name"] for item in answer["items"]]


def table(answer):
    """Without the column of user annotations."""
    columns = [(column["name"], column["priority"]) for column in answer["columnDefinitions"]]
    return columns[:6], [row["cells"][:6] for row in answer["rows"]]


def signer_rule(verb, signer):
    return f"{{apiGroups: [certificates.k8s.io], resources: [signers], verbs: [{verb}], resourceNames: ['{signer}']}}"


def bundles(cluster):
    path = f"{GROUP}/{'v1beta1' if cluster.is_real else 'v1'}/clustertrustbundles"

    def bundle(name, signer="", text=CA, **metadata):
        return {"metadata": {"name": name} | metadata, "spec": {"signerName": signer, "trustBundle": text}}

    for text in ("", "words", CA + SECOND_CA, CA + CA, CA + SECOND_CA + CA, LEAF, CA + JUNK + LEAF, FOREIGN, "a\n" + CA + "b", " " + CA,
                 CA.replace("\n", "\r\n"), CA.rstrip(), CA.rstrip() + SECOND_CA, CA.replace("-\n", "-\nKey: value\n\n", 1),
                 CA.replace("END CERT", "END X"), CA[:100] + "\n" + SECOND_CA, CA.replace("MI", "M!", 1), CA + "a" * 2**20):
        cluster.tries(ROOT_USER, "POST", path, bundle("a", text=text), label=repr(text[:60]) + str(len(text)))
    for signer in SIGNERS:
        cluster.tries(ROOT_USER, "POST", path, bundle(signer.replace("/", ":") + ":c", signer), label=signer)
    for body in (bundle("c", "a.io/b"), bundle("a.io:b:", "a.io/b"), bundle("a.io:b:c:d", "a.io/b"), bundle("A", text=""), {},
                 bundle("", "a.io/b", generateName="a.io:b:c-"), bundle("", generateName="c-")):
        cluster.tries(ROOT_USER, "POST", path, body)
    rules = '{apiGroups: [certificates.k8s.io], resources: [clustertrustbundles], verbs: ["*"]}'
    cluster.grant("writer", f"[{rules}]")
    for user, signer in ("exact", "a.io/b"), ("domain", "a.io/*"), ("other", "a.io/c"):
        cluster.grant(user, f"[{rules}, {signer_rule('attest', signer)}]")
    cluster.create(path, bundle("a.io:b:c", "a.io/b"))
    cluster.create(path, bundle("plain"))
    for user in "writer", "exact", "domain", "other", "nobody", OWN, ACCOUNT:
        cluster.tries(user, "GET", path + "?fieldSelector=spec.signerName=a.io/b", shows=names)
        cluster.tries(user, "POST", path, bundle("a.io:b:d", "a.io/b"))
        cluster.tries(user, "POST", path, bundle("d"))
        cluster.tries(user, "DELETE", path + "/a.io:b:c", shows="kind")
        for change in ({}, {"metadata": {"labels": {"a": "b"}}}, {"metadata": {"finalizers": ["a.io/b"]}},
                       {"spec": {"trustBundle": SECOND_CA}}, {"spec": {"trustBundle": LEAF}}, {"spec": {"signerName": "a.io/c"}}):
            for name in "a.io:b:c", "plain":
                cluster.tries(user, "PATCH", f"{path}/{name}", change, shows="metadata.generation spec")
    cluster.refuses(ROOT_USER, "PUT", path + "/plain", bundle("plain"))
    cluster.allows(ROOT_USER, "GET", path + "?fieldSelector=spec.signerName=", shows=names)
    cluster.refuses(ROOT_USER, "GET", path + "?fieldSelector=spec.trustBundle=")
    cluster.allows(ROOT_USER, "GET", path, shows=table, **TABLE)


def pod(name, *sources, **spec):
    return {"metadata": {"name": name},
            "spec": {"containers": [{"name": "c", "image": "i"}], "volumes": [{"name": "v", "projected": {"sources": sources}}]} | spec}


def projections(cluster):
    identity = {"signerName": "a.io/b", "keyType": "ED25519", "keyPath": "k"}
    anchors = [{"name": name} for name in ("a", "", "A", "a.io:b:c", "a.io:b:", ":c")] + [{"signerName": name} for name in SIGNERS] + [
        {}, {"name": "a", "path": ""}, {"name": "a", "path": "..a"}, {"name": "a", "path": "/a"}, {"name": "a", "labelSelector": {}},
        {"signerName": "a.io/b", "labelSelector": {"matchLabels": {"a": "?"}}, "optional": True}]
    changes = [{"signerName": name} for name in SIGNERS] + LIFETIMES + [
        {"signerName": "kubernetes.io/a", "maxExpirationSeconds": 86401}, {"keyType": ""}, {"keyType": "RSA2048"}, {"keyPath": ""},
        {"keyPath": "../k"}, {"certificateChainPath": "k"}, {"credentialBundlePath": "k"}]
    lists = [[{"clusterTrustBundle": {"path": "p"} | change}] for change in anchors]
    lists += [[{"podCertificate": identity | change}] for change in changes]
    lists += [[{"podCertificate": identity}, {"clusterTrustBundle": {"name": "a", "path": "k"}}],
              [{"podCertificate": identity}, {"secret": {"name": "s", "items": [{"key": "k", "path": "k"}]}}]]
    for sources in lists:
        cluster.tries(ROOT_USER, "POST", PODS, pod("p", *sources), shows="spec.volumes.0", label=str(sources))
        cluster.tries(ROOT_USER, "POST", "/api/v1/namespaces/default/podtemplates",
                      {"metadata": {"name": "t"}, "template": pod("p", *sources)})
    for source in lists[0][0], {"podCertificate": identity}:
        owner = {"apiVersion": "v1", "kind": "Node", "name": "a", "controller": True,
                 "uid": cluster.get("/api/v1/nodes/a")["metadata"]["uid"]}
        mirror = pod("mirror", source, nodeName="a")
        mirror["metadata"] |= {"annotations": {"kubernetes.io/config.mirror": "1"}, "ownerReferences": [owner]}
        cluster.refuses(OWN, "POST", PODS, mirror, label=str(source))


def status(kind="Issued", chain=None, start=0, end=7200, **times):
    stamps = {name: seconds if seconds is None else f"{moment(seconds):%Y-%m-%dT%H:%M:%SZ}"
              for name, seconds in ({"notBefore": start, "notAfter": end, "beginRefreshAt": start + 600} | times).items()}
    return conditions(kind) | stamps | {"certificateChain": certificate(start=start, end=end) if chain is None else chain}


def conditions(*kinds, **changes):
    return {"conditions": [{"type": kind, "status": "True", "reason": "A", "lastTransitionTime": api_servers.START} | changes
                           for kind in kinds]}


def requests(cluster):
    path = f"{GROUP}/{'v1alpha1' if cluster.is_real else 'v1'}/namespaces/default/podcertificaterequests"
    source = {"podCertificate": {"signerName": "a.io/b", "keyType": "ED25519", "keyPath": "k"}}
    uids = {name: cluster.create(PODS, pod(name, source, nodeName=name))["metadata"]["uid"] for name in "ab"}
    mirror = pod("mirror", nodeName="a")
    mirror["metadata"]["annotations"] = {"kubernetes.io/config.mirror": "1"}
    uids["mirror"] = cluster.create(PODS, mirror)["metadata"]["uid"]
    usual = {"signerName": "a.io/b", "podName": "a", "podUID": uids["a"], "nodeName": "a", "serviceAccountName": "default",
             "nodeUID": cluster.get("/api/v1/nodes/a")["metadata"]["uid"],
             "serviceAccountUID": cluster.get("/api/v1/namespaces/default/serviceaccounts/default")["metadata"]["uid"]}

    def request(name="new", **changes):
        spec = usual | changes
        if cluster.is_real:
            proof = {"pkixPublicKey": KEY.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo),
                     "proofOfPossession": KEY.sign(spec["podUID"].encode())}
        else:
            proof = {"stubPKCS10Request": x509.CertificateSigningRequestBuilder(x509.Name([])).sign(KEY, None).public_bytes(Encoding.DER)}
        return {"metadata": {"name": name}, "spec": spec | {key: base64.b64encode(value).decode() for key, value in proof.items()}}

    cluster.wait(201, OWN, "POST", path, request())
    changes = [{key: value} for key in usual if key != "signerName" for value in ("", "B", "b", "b" * 129)]
    changes += [{"podName": name, "podUID": uid} for name, uid in uids.items()]
    changes += LIFETIMES
    for change in changes:
        for user in ROOT_USER, OWN:
            cluster.tries(user, "POST", path, request(**change) | {"status": status()},
                          shows="spec.maxExpirationSeconds status", label=str(change))
    for signer in *SIGNERS, "kubernetes.io/a", "a.kubernetes.io/a":
        cluster.tries(ROOT_USER, "POST", path, request(signerName=signer, maxExpirationSeconds=86401), label=signer)

    for name, state in ("open", {}), ("issued", status()), ("denied", conditions("Denied")):
        cluster.create(path, request(name))
        cluster.patch(f"{path}/{name}/status", {"status": state})
    cluster.create(path, request("foreign", nodeName="b"))
    cluster.wait(200, OWN, "GET", path + "/denied")
    for user in OWN, ACCOUNT, "view", "edit":
        for tail in ("", "/open", "/foreign", "/missing", "/open/status", "?fieldSelector=spec.nodeName=a",
                     "?fieldSelector=spec.nodeName=b",
                     "?fieldSelector=metadata.name=open"):
            cluster.tries(user, "GET", path + tail, shows=lambda answer: "items" in answer and names(answer))
        for method, tail in ("PATCH", "/open"), ("PATCH", "/open/status"), ("DELETE", "/open"), ("DELETE", ""):
            cluster.refuses(user, method, path + tail, {})
    cluster.allows(ROOT_USER, "GET", path + "?fieldSelector=spec.podName=a,spec.signerName=a.io/b", shows=table, **TABLE)
    cluster.allows(ROOT_USER, "PATCH", path + "/open", {"metadata": {"labels": {"a": "b"}}, "status": status()},
                   shows="metadata.labels status")
    cluster.allows(ROOT_USER, "PATCH", path + "/open/status", {"metadata": {"labels": {"a": "b"}}, "spec": {"podName": "b"}},
                   shows="metadata.labels spec.podName")
    cluster.allows(ROOT_USER, "DELETE", path + "/open", shows="kind")

    rules = "{apiGroups: [certificates.k8s.io], resources: [podcertificaterequests/status], verbs: [patch]}"
    cluster.grant("reporter", f"[{rules}]")
    cluster.grant("signer", f"[{rules}, {signer_rule('sign', 'a.io/*')}]")
    states = [{}, status(), status("Denied"), conditions(), conditions("Issued"), conditions("Denied"), conditions("Failed"),
              conditions("Other"), conditions("Denied", "Failed"), conditions("Denied", status="False"),
              conditions("Denied", reason=""), {"certificateChain": LEAF},
              *(status(chain=chain) for chain in (FOREIGN, JUNK, SECOND_CA, LEAF + CA, LEAF + JUNK, LEAF + FOREIGN, LEAF + "a" * 102400)),
              *(status(**{name: value}) for name in ("notBefore", "notAfter", "beginRefreshAt") for value in (None, 599, 6600, 6601)),
              status(start=-400), status(start=900), *(status(end=end) for end in (3599, 3600, 86400, 86401))]
    for index, state in enumerate(states):
        for user, name in ("signer", "open"), ("reporter", "open"), ("signer", "issued"), ("signer", "denied"):
            cluster.tries(user, "PATCH", f"{path}/{name}/status", {"status": state}, shows="status", label=f"state {index}")


def roles(cluster):
    for name in ("cluster-trust-bundle-discovery", "controller:podcertificaterequestcleaner",
                 "controller:kube-apiserver-serving-clustertrustbundle-publisher"):
        cluster.allows(ROOT_USER, "GET", f"{RBAC}/clusterroles/system:{name}", shows="rules")
        cluster.allows(ROOT_USER, "GET", f"{RBAC}/clusterrolebindings/system:{name}", shows="subjects")
    cluster.allows(ROOT_USER, "GET", f"{RBAC}/clusterroles/system:node",
                   shows=lambda role: [rule for rule in role["rules"] if "certificates.k8s.io" in rule["apiGroups"]])


def outcomes(is_real):
    with LocalCluster(sys.argv[1]) as servers:
        server = servers.ours(like_real=False) if not is_real else servers.real(
            "--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction",
            "--feature-gates=ClusterTrustBundle=true,ClusterTrustBundleProjection=true,PodCertificateRequest=true",
            "--runtime-config=certificates.k8s.io/v1alpha1=true,certificates.k8s.io/v1beta1=true")
        api_servers.create_default_account(server)
        cluster = Cluster(server.port, is_real)
        cluster.create("/api/v1/nodes", {"metadata": {"name": "a"}})
        for role in "view", "edit":
            cluster.bind(role, "system:aggregate-to-" + role)
        for section in bundles, projections, requests, roles:
            section(cluster)
    for _, outcome in cluster.outcomes:
        outcome.message = UID.sub("UID", outcome.message)
        outcome.shown = outcome.message or outcome.shown
    return cluster.outcomes


if __name__ == "__main__":
    with concurrent.futures.ThreadPoolExecutor() as pool:
        sys.exit(not agree(*pool.map(outcomes, [True, False]), is_complete=False))
