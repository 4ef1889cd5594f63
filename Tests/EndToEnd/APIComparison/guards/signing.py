"""CertificateSigningRequests: what may be requested, and what approvers and signers may write."""

import base64
import ssl

from identities import ROOT_USER, signing_request

REQUESTS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
CLIENTS = "kubernetes.io/kube-apiserver-client"


def request(name, subject="CN=ann", **spec):
    return {"metadata": {"name": name},
            "spec": {"request": signing_request(subject), "signerName": CLIENTS, "usages": ["client auth"]} | spec}


def encoded(label, der):
    return base64.b64encode(f"-----BEGIN {label}-----\n{base64.encodebytes(der).decode()}-----END {label}-----\n".encode()).decode()


def conditions(**statuses):
    return {"status": {"conditions": [{"type": kind, "status": status} for kind, status in statuses.items()]}}


def status(body):
    written = body["status"].get("conditions", [])
    return "certificate" in body["status"], [(item["type"], item["status"], sorted(item)) for item in written]


def creation(cluster):
    cluster.grant("requester", "[{apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [create]}]")
    der = base64.b64decode(b"".join(base64.b64decode(signing_request("CN=ann")).splitlines()[1:-1]))
    for label, body in {
        "administrators": request("a", "O=staff/O=system:masters/CN=ann"),
        "a subject that the key didn't sign": request("a", request=encoded("CERTIFICATE REQUEST", der.replace(b"ann", b"bob"))),
        "half of a request": request("a", request=encoded("CERTIFICATE REQUEST", der[:80])),
        "another label": request("a", request=encoded("CERTIFICATE", der)),
        "a usage twice": request("a", usages=["client auth"] * 2),
        "the legacy signer": request("a", signerName="kubernetes.io/legacy-unknown"),
        "a long label in the signer": request("a", signerName="a" * 64 + ".example/b"),
    }.items():
        cluster.refuses("requester", "POST", REQUESTS, body, label=label)
    cluster.allows("requester", "POST", REQUESTS, request("a", "O=system:masters/CN=ann", signerName="ca.example/any"))
    cluster.allows("requester", "POST", REQUESTS, request("node-csr-A_b", username="bob", groups=["x"]) | conditions(Approved="True"),
                   shows="spec.username spec.groups status")


def approval_and_signing(cluster):
    for user, verb in ("approver", "approve"), ("signer", "sign"):
        cluster.grant(user, f"""[{{apiGroups: [certificates.k8s.io], resources: [signers], verbs: [{verb}]}},
                                 {{apiGroups: [certificates.k8s.io], resources: ["*"], verbs: [patch]}}]""")
    der = ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate(("127.0.0.1", cluster.session.port)))
    certificate = {"status": {"certificate": encoded("CERTIFICATE", der)}}
    states = {"pending": {}, "approved": conditions(Approved="True"), "denied": conditions(Denied="True"),
              "failed": conditions(Failed="True"), "issued": conditions(Approved="True")}
    for name, state in states.items():
        cluster.create(REQUESTS, request(name))
        cluster.patch(f"{REQUESTS}/{name}/approval", state)
    cluster.allows("signer", "PATCH", f"{REQUESTS}/issued/status", certificate, dry=False)
    cluster.refuses(ROOT_USER, "PATCH", f"{REQUESTS}/pending/approval", conditions(Approved="False"))
    changes = [conditions(), conditions(Approved="True"), conditions(Approved="False"), conditions(Approved=""),
               conditions(Approved="True", Denied="True"), conditions(Approved="True", Failed="True"), conditions(Failed="Unknown"),
               conditions(Queued="False"), conditions(Queued="Maybe"), conditions(**{"": "True"}), certificate,
               {"status": {"certificate": None}}, {"status": {"certificate": "YQ=="}},
               {"status": {"certificate": encoded("CERTIFICATE", der[:80])}}, {"status": {"certificate": encoded("OTHER", der)}}]
    for name in states:
        for user in "approver", "signer":
            for subresource in "approval", "status":
                for change in changes:
                    cluster.tries(user, "PATCH", f"{REQUESTS}/{name}/{subresource}", change, shows=status, label=f"{change!s:.150}")
    for subresource in "", "/approval", "/status":
        cluster.allows("approver", "PATCH", f"{REQUESTS}/pending{subresource}", "{spec: {signerName: ca.example/any}}", shows="spec.signerName")


SECTIONS = [creation, approval_and_signing]
