"""Access flags that only one of three control-plane machines is given."""

import base64
import json
import signal
from typing import Any

from api import manifest
from cluster import CLUSTER_READY, Host
from harness import wait_until

from .case import Case

ISSUER = "https://cluster.example.com"
KEYS_URL = "https://keys.example.com/cluster"


def new_token(host: Host) -> str:
    return host.kubectl("create", "token", "robot").output.strip()


def part(token: str, index: int) -> Any:
    return json.loads(base64.urlsafe_b64decode(token.split(".")[index] + "=="))


def accepts(host: Host, token: str) -> bool:
    review = host.machine.disk / "review.json"
    review.write_text(json.dumps({"spec": {"token": token}}))
    answer = host.kubectl("create", "--raw", "/apis/authentication.k8s.io/v1/tokenreviews", "-f", str(review))
    return "authenticated" in json.loads(answer.output)["status"]


def denies(host: Host, user: str) -> bool:
    return "authorization webhook" in host.kubectl("get", "--raw", "/api", "--as", user, check=False).errors


def deny(host: Host, user: str) -> str:
    """Writes an AuthorizationConfiguration that sends one user's requests to a webhook that is down."""
    kubeconfig, file = host.machine.disk / "webhook", host.machine.disk / "authorization"
    kubeconfig.write_text("clusters: [{cluster: {server: 'http://127.0.0.1:1'}}]")
    file.write_text(f"""
        apiVersion: apiserver.config.k8s.io/v1
        kind: AuthorizationConfiguration
        authorizers:
        - type: Webhook
          name: down
          webhook:
            timeout: 1s
            failurePolicy: Deny
            subjectAccessReviewVersion: v1
            matchConditionSubjectAccessReviewVersion: v1
            matchConditions: [{{expression: request.user == '{user}'}}]
            connectionInfo: {{type: KubeConfigFile, kubeConfigFile: {kubeconfig}}}
        - {{type: Node, name: node}}
        - {{type: RBAC, name: rbac}}
        """)
    return str(file)


class SharedAccess(Case):
    def test_one_machine_sets_the_access_flags_of_all(self) -> None:
        a, b, c = self.cluster.control_plane = [self.cluster.install(name) for name in "abc"]
        a.up("--no-node")
        a.api.apply(manifest("ServiceAccount", "robot", "default"))
        old = new_token(a)
        flags = [f"--authorization-config={deny(b, 'ann')}", "--service-account-signing-algorithm=RS256"]
        flags += [f"--service-account-issuer={ISSUER}", f"--service-account-jwks-uri={KEYS_URL}"]
        # Only b gets the flags. They must reach a, which runs already, and c, which joins later.
        for host, own in (b, flags), (c, []):
            host.launch([*a.join_command("--control-plane"), "--no-node", *own]).wait_for_text(CLUSTER_READY)
        new = new_token(a)
        self.assertEqual((part(old, 0)["alg"], part(new, 0)["alg"], part(new, 1)["iss"]), ("ES256", "RS256", ISSUER))
        self.assertIn(KEYS_URL, c.kubectl("get", "--raw", "/.well-known/openid-configuration").output)
        for host in a, b, c:
            self.assertEqual((accepts(host, old), accepts(host, new), denies(host, "ann")), (True, True, True))

        deny(b, "bob")
        wait_until("the edit reaches all", lambda: all(denies(host, "bob") for host in (a, b, c)))
        self.assertFalse(denies(c, "ann"))

        leaked, leaked_token = a.machine.disk / "leaked.tar", new
        a.martlet("snapshot", "save", leaked, "--data-dir", a.data)
        a.martlet("certificate", "rotate-ca", "--data-dir", a.data)
        for host in a, b, c:
            self.assertEqual((accepts(host, old), accepts(host, new)), (False, False))
        new = new_token(a)
        self.assertEqual((part(new, 0)["alg"], accepts(c, new)), ("RS256", True))
        backup = a.machine.disk / "backup.tar"
        a.martlet("snapshot", "save", backup, "--data-dir", a.data)
        for host in a, b, c:
            host.machine.lose_power()
        fresh = self.cluster.install("fresh")
        fresh.martlet("snapshot", "restore", backup, "--data-dir", fresh.data)
        fresh.up("--no-node")
        self.assertEqual((accepts(fresh, new), denies(fresh, "bob")), (True, True))

        fresh.stop(signal.SIGTERM)
        fresh.up("--no-node", "--unset-access=authorization")
        self.assertEqual((accepts(fresh, new), denies(fresh, "bob")), (True, False))

        # An earlier backup brings its settings back, but not its keys.
        fresh.stop(signal.SIGTERM)
        self.assertIn("stay revoked", fresh.martlet("snapshot", "restore", leaked, "--data-dir", fresh.data).output)
        fresh.up("--no-node")
        self.assertEqual([accepts(fresh, token) for token in (old, leaked_token, new)], [False, False, True])
        self.assertTrue(denies(fresh, "bob"))
