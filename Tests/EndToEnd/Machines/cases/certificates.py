"""Replacing certificates, CAs and the administrator's credentials."""

import base64
import http.client
import json
import shutil
import signal
import ssl
import subprocess
import tempfile
from pathlib import Path

from cluster import NODE_READY, Host
from harness import Outcome, scratch, wait_until

from .access import accepts
from .case import NAMESPACE, Case, ask, run_back
from .encryption import encrypt, password, provider, put_secret

CA_FILES = ("pki/ca.crt", "pki/etcd/ca.crt", "pki/front-proxy/ca.crt")
# Stands for the HTTP status when the TLS handshake fails.
NO_HANDSHAKE = 0


def certificate(host: Host, *words: str, check: bool = True) -> Outcome:
    return host.machine.run(["martlet", "certificate", *words, "--data-dir", host.data], check, seconds=900)


def text(host: Host, name: str) -> str:
    return (host.data / name).read_text()


def mounted(host: Host, name: str) -> str:
    """Reads a file of the service account in the machine's only container."""
    ((_, pid),) = host.containers()
    return host.machine.run(["cat", f"/proc/{pid}/root/var/run/secrets/kubernetes.io/serviceaccount/{name}"]).output


def stored_token(host: Host) -> str:
    def read() -> str:
        return host.kubectl("get", "secret", "robot", "-o", "jsonpath={.data.token}").output

    wait_until("the Secret has a token", read)
    return base64.b64decode(read()).decode()


class Credentials:
    """A copy of the administrator's certificate and token, and a web session that the certificate began."""

    def __init__(self, host: Host) -> None:
        self._pki = Path(shutil.copytree(host.data / "pki", Path(tempfile.mkdtemp(dir=scratch())) / "pki"))
        self._token = {"Authorization": "Bearer " + text(host, "pki/admin.token").strip()}
        printed = host.martlet("ui", "--kubeconfig", host.kubeconfig).output
        link = next(word for word in printed.split() if "#" in word).rpartition("=")[2]
        self._session = {"Sec-Fetch-Site": "same-origin"}
        answer = self._request(host, 6443, "/ui/session", self._session, json.dumps({"link": link}))
        assert answer.status == 200, printed
        self._session |= {
            "Cookie": answer.headers["Set-Cookie"].split(";")[0], "Martlet-Key": answer.headers["Martlet-Key"],
        }

    def at_api(self, host: Host) -> list[int]:
        """Returns the API server's HTTP statuses for the certificate, the token and the session."""
        ways = (("", {}), ("", self._token), ("/ui", self._session))
        return [self._status(host, 6443, f"{prefix}/api/v1/secrets", headers) for prefix, headers in ways]

    def at_kubelet(self, host: Host) -> int:
        return self._status(host, 10250, "/pods", {})

    def _status(self, host: Host, port: int, path: str, headers: dict[str, str]) -> int:
        try:
            return self._request(host, port, path, headers).status
        except (ssl.SSLError, ConnectionResetError, BrokenPipeError):
            return NO_HANDSHAKE

    def _request(
        self, host: Host, port: int, path: str, headers: dict[str, str], body: str | None = None
    ) -> http.client.HTTPResponse:
        # Trust the cluster's current CA, so that a failed handshake is always the server's refusal.
        tls = ssl.create_default_context(cafile=host.data / "pki/ca.crt")
        tls.check_hostname = False
        if not headers:
            tls.load_cert_chain(self._pki / "admin.crt", self._pki / "admin.key")
        connection = http.client.HTTPSConnection(host.address, port, timeout=30, context=tls)
        try:
            connection.request("POST" if body else "GET", path, body, headers)
            return connection.getresponse()
        finally:
            connection.close()


class Rotation(Case):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        a = cls.cluster.found(cls.cluster.install("a"))
        for name in "bc":
            cls.cluster.join(cls.cluster.install(name))
        cls.cluster.join_worker(cls.cluster.install("w"))
        encrypt(a, "enable")
        put_secret(a, "early")
        run_back(a.api, "on-a", "a", 30081)
        run_back(a.api, "on-w", "w", 30082)

    def test_the_cas_are_replaced_in_spite_of_an_interruption(self) -> None:
        a, b, c, w = hosts = self.cluster.hosts
        old, old_cas = Credentials(a), {text(a, name) for name in CA_FILES}
        containers = [host.containers() for host in hosts]
        self.assertEqual(old.at_api(b), [200] * 3)
        metadata = {"name": "robot", "namespace": "default", "annotations": {"kubernetes.io/service-account.name": "default"}}
        a.api.apply({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "kubernetes.io/service-account-token"})

        def tokens() -> list[str]:
            return [mounted(a, "token"), mounted(w, "token"), stored_token(a)]

        old_tokens, old_provider = tokens(), provider(a, "early")

        command = a.machine.start(["martlet", "certificate", "rotate-ca", "--data-dir", a.data], "certificate")
        command.wait_for_text("Step 'sign'", 900)
        wait_until("a signs with the new CA", lambda: not (a.data / "pki/ca.next.key").exists())
        command.send(signal.SIGKILL)
        self.assertEqual((old.at_api(c), old.at_kubelet(w)), ([401] * 3, 403))
        self.assertIn("not finished", certificate(c, "check").output)
        self.assertIn("finish that first", certificate(c, "rotate", check=False).errors)
        self.assertNotIn("Step 'trust'", certificate(c, "rotate-ca").output)

        for name in CA_FILES:
            (new,) = {text(host, name) for host in (a, b, c)}
            self.assertEqual(new.count("BEGIN"), 1)
            self.assertNotIn(new, old_cas)
        self.assertEqual(old.at_kubelet(w), NO_HANDSHAKE)
        for host in (a, b, c):
            self.assertEqual(old.at_api(host), [NO_HANDSHAKE, 401, 401])
            self.assertEqual(password(host, "early"), "early")
            host.kubectl("logs", "-n", NAMESPACE, "on-w")
        self.assertEqual(Credentials(a).at_api(b), [200] * 3)
        self.assertEqual([host.containers() for host in hosts], containers)
        for host in (a, w):
            self.assertEqual(mounted(host, "ca.crt"), text(a, "pki/ca.crt"))
        self.assertEqual([accepts(b, token) for token in old_tokens + tokens()], [False] * 3 + [True] * 3)
        self.assertNotEqual(provider(a, "early"), old_provider)
        # The worker's proxy still gets new Services.
        run_back(a.api, "later", "w", 30083)
        ask(w.address, 30083)
        encrypt(b, "rotate-keys")

        # The worker's saved join command has the former CA's hash.
        w.stop(signal.SIGTERM)
        w.launch(w.joined_by).wait_for_text(NODE_READY)
        x = self.cluster.join_worker(self.cluster.install("x"))
        x.martlet("leave", "--data-dir", x.data)
        self.cluster.workers.remove(x)

    def test_machines_that_are_away_are_named_and_catch_up(self) -> None:
        a, b, c, w = self.cluster.hosts
        old, ca = Credentials(a), text(a, "pki/ca.crt")
        c.machine.lose_power()
        w.machine.lose_power()
        stopped = certificate(a, "rotate-ca", "--timeout", "60", check=False)
        self.assertIn(f"c ({c.address}) is unreachable", stopped.errors)
        self.assertEqual((stopped.status, text(a, "pki/ca.crt")), (1, ca))
        c.machine.power_on()
        c.up()
        self.assertEqual([old.at_api(host) for host in (a, b, c)], [[401] * 3] * 3)

        self.assertIn("the node w is not Ready", certificate(b, "rotate", "--timeout", "60", check=False).errors)
        former = text(w, "pki/node-client.crt")
        w.machine.power_on()
        w.launch(w.joined_by).wait_for_text(NODE_READY)
        wait_until("w has a new certificate", lambda: text(w, "pki/node-client.crt") != former)


class Expiry(Case):
    def test_a_cluster_comes_back_after_its_cas_have_expired(self) -> None:
        a = self.cluster.found(self.cluster.install("a"))
        w = self.cluster.join_worker(self.cluster.install("w"))
        encrypt(a, "enable")
        put_secret(a, "early")
        for host in (w, a):
            host.stop(signal.SIGTERM)
            for file in (host.data / "pki").rglob("*.crt"):
                key = file.with_suffix(".key") if file != w.data / "pki/ca.crt" else a.data / "pki/ca.key"
                command = ["openssl", "x509", "-in", str(file), "-signkey", str(key), "-days", "-1"]
                file.write_bytes(subprocess.run(command, check=True, capture_output=True).stdout)
        for host in (a, w):
            self.assertIn("pki/ca.crt has expired", certificate(host, "check", check=False).errors)
            start = host.launch(["martlet", "up"])
            self.assertEqual(start.wait(), 1)
            self.assertIn("martlet certificate renew-ca", start.text)

        certificate(a, "renew-ca")
        a.up()
        self.assertEqual(password(a, "early"), "early")
        self.cluster.wait_until_lost(w, 120)
        w.launch(a.join_command()).wait_for_text(NODE_READY)
        certificate(a, "rotate-ca", "--prepare")
        self.assertEqual(text(w, "pki/ca.crt").count("BEGIN"), 2)
        certificate(a, "rotate-ca")
        for host in (a, w):
            certificate(host, "check")
        run_back(a.api, "on-w", "w", 30082)
