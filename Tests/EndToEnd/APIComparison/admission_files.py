"""Gives Martlet and kube-apiserver 1.34 the same --admission-control-config-file, and compares their answers.

    admission_files.py MARTLET

It covers Pod Security's defaults and exemptions, EventRateLimit and the webhooks' kubeConfigFile. 1.34 has no static manifests.
"""

import base64
import http.server
import json
import pathlib
import ssl
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "Scripts/prepare"))
from session import MERGE, Session
from testkit.cluster import LocalCluster

CONFIGURATION = """
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1beta1
    kind: PodSecurityConfiguration
    defaults: {enforce: baseline, enforce-version: v1.30, warn: restricted, audit: restricted}
    exemptions: {usernames: [trusted], namespaces: [free], runtimeClasses: [sandbox]}
- {name: EventRateLimit, path: events}
- name: ValidatingAdmissionWebhook
  configuration: {apiVersion: apiserver.config.k8s.io/v1, kind: WebhookAdmissionConfiguration, kubeConfigFile: FOLDER/logins}
"""
EVENTS = """
apiVersion: eventratelimit.admission.k8s.io/v1alpha1
kind: Configuration
limits: [{type: Namespace, qps: 1, burst: 2}, {type: SourceAndObject, qps: 1, burst: 2}]
"""
LOGINS = """
apiVersion: v1
kind: Config
users:
- {name: "*", user: {token: other}}
- {name: "127.0.0.1:PORT", user: {tokenFile: token, client-certificate: certificate, client-key: webhook-key}}
"""
LABEL = "pod-security.kubernetes.io/"


class Webhook(http.server.BaseHTTPRequestHandler):
    """Refuses everything, with the caller's credentials as the reason."""

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        seen = f"{self.headers['Authorization']} {(self.connection.getpeercert() or {}).get('subject')}"
        review["response"] = {"uid": review.pop("request")["uid"], "allowed": False, "status": {"message": seen}}
        body = json.dumps(review).encode()
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


def start_webhook(servers):
    certificate, key = servers.folder / "certificate", servers.folder / "webhook-key"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=both",
                    "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    context.load_verify_locations(certificate)
    context.verify_mode = ssl.CERT_OPTIONAL
    server = servers.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Webhook))
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    servers.callback(server.shutdown)
    return server.server_port, base64.b64encode(certificate.read_bytes()).decode()


def ask_about_pods(session):
    session.wait(201, "POST", "/apis/node.k8s.io/v1/runtimeclasses", "{metadata: {name: sandbox}, handler: a}")
    labels = {"plain": {}, "open": {"enforce": "privileged"}, "strict": {"enforce": "restricted"},
              "free": {"enforce": "restricted", "warn-version": "v1.29"}}
    for name, own in labels.items():
        home = f"/api/v1/namespaces/{name}"
        session.ask("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": {LABEL + key: own[key] for key in own}}})
        session.wait(201, "POST", home + "/serviceaccounts", "{metadata: {name: default}}")
        for number, more in enumerate([{}, {"hostPID": True}, {"hostPID": True, "runtimeClassName": "sandbox"}]):
            spec = {"containers": [{"name": "c", "image": "i"}], **more}
            for user in "trusted", "other":
                author = {"Impersonate-User": user, "Impersonate-Group": "system:masters"}
                metadata = {"name": f"{user}-{number}"}
                session.ask("POST", home + "/pods", {"metadata": metadata, "spec": spec}, **author)
                session.ask("POST", home + "/podtemplates", {"metadata": metadata, "template": {"spec": spec}}, **author)
        for level in "privileged", None, "restricted":
            session.ask("PATCH", home, {"metadata": {"labels": {LABEL + "enforce": level}}}, MERGE)


def ask_about_events(session):
    event = {"metadata": {"generateName": "e"}, "involvedObject": {"kind": "Pod", "namespace": "plain", "name": "p"}}
    path = "/api/v1/namespaces/plain/events"
    # The buckets refill, so how many events pass depends on the machine's speed.
    session.note("too many events", next(
        answer for _ in range(200) if (answer := session.send("POST", path, event)).body.get("message", "").count("limit reached") == 2))
    session.ask("POST", path + "?dryRun=All", event)


def ask_about_webhooks(session, port, authority):
    for phase, resource in ("validating", "configmaps"), ("mutating", "secrets"):
        session.ask("POST", f"/apis/admissionregistration.k8s.io/v1/{phase}webhookconfigurations", {"metadata": {"name": "w"}, "webhooks": [{
            "name": "w.a.test", "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": [resource]}],
            "clientConfig": {"url": f"https://127.0.0.1:{port}/", "caBundle": authority}}]}, label=phase)
        request = "POST", f"/api/v1/namespaces/plain/{resource}?dryRun=All", "{metadata: {name: a}}"
        session.wait(400, *request)
        session.ask(*request)


def answers(martlet, is_real):
    with LocalCluster(martlet) as servers:
        port, authority = start_webhook(servers)
        files = {"admission": CONFIGURATION.replace("FOLDER", str(servers.folder)), "events": EVENTS,
                 "logins": LOGINS.replace("PORT", str(port)), "token": "secret"}
        for name, text in files.items():
            (servers.folder / name).write_text(text)
        flags = "--admission-control-config-file=admission", "--enable-admission-plugins=EventRateLimit"
        server = servers.real(*flags) if is_real else servers.api_server(
            servers.martlet, "apiserver", "--data-dir=apiserver", "--emulated-version=1.34", *flags)
        session = Session(server.port)
        ask_about_pods(session)
        ask_about_events(session)
        ask_about_webhooks(session, port, authority)
        return {label: (answer.status, answer.body.get("message"), answer.warnings) for label, answer in session.answers.items()}


if __name__ == "__main__":
    real, ours = answers(sys.argv[1], True), answers(sys.argv[1], False)
    differences = [f"{label}\n  real: {real[label]}\n  ours: {ours[label]}" for label in real if real[label] != ours[label]]
    print(*differences, f"{len(differences)} of {len(real)} answers differ", sep="\n")
    sys.exit(bool(differences))
