"""The keys that encrypt Secrets, on three control-plane machines."""

import base64
import re

from api import manifest
from cluster import CLUSTER_READY, Host

from .case import Case

KEY_FILE = "pki/encryption-config.yaml"


def put_secret(host: Host, name: str) -> str:
    """Writes a Secret through one machine's API server, and returns the provider that the store's value names."""
    host.api.apply(manifest("Secret", name, "default", stringData={"password": name}))
    return provider(host, name)


def provider(host: Host, name: str) -> str:
    stored = host.martlet("ctl", "get", f"/registry/secrets/default/{name}", "--print-value-only").output
    assert stored
    return ":".join(stored.split(":")[2:5]) if stored.startswith("k8s:enc:") else "identity"


def password(host: Host, name: str) -> str:
    return base64.b64decode(host.api.get("Secret", name, "default")["data"]["password"]).decode()


def encrypt(host: Host, command: str) -> None:
    host.martlet("secrets-encrypt", command, "--data-dir", host.data)


class Encryption(Case):
    FLAGS = ("--no-node",)

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        first, *others = cls.cluster.control_plane = [cls.cluster.install(name) for name in "abc"]
        first.up(*cls.FLAGS)
        for host in others:
            host.launch([*first.join_command("--control-plane"), *cls.FLAGS]).wait_for_text(CLUSTER_READY)

    def test_a_machine_that_was_down_gets_the_keys(self) -> None:
        a, b, c = self.cluster.control_plane
        self.assertEqual(put_secret(c, "early"), "identity")
        c.machine.lose_power()
        encrypt(a, "enable")
        first_key = put_secret(b, "enabled")
        encrypt(b, "rotate-keys")
        key = put_secret(a, "rotated")
        self.assertNotIn(key, ("identity", first_key))
        c.machine.power_on()
        c.up(*self.FLAGS)
        self.assertEqual(put_secret(c, "late"), key)
        for name in ("early", "enabled", "rotated"):
            self.assertEqual((password(c, name), provider(c, name)), (name, key))
        self.assertEqual(len({(host.data / KEY_FILE).read_text() for host in (a, b, c)}), 1)

    def test_the_store_has_no_key_in_the_clear_and_a_backup_restores(self) -> None:
        a = self.cluster.control_plane[0]
        encrypt(a, "enable")
        key = put_secret(a, "saved")
        secrets = re.findall(r"secret: \W?([A-Za-z0-9+/]{43}=)", (a.data / KEY_FILE).read_text())
        self.assertTrue(secrets)
        backup = a.machine.disk / "backup.tar"
        a.martlet("snapshot", "save", backup, "--data-dir", a.data)
        a.martlet("ctl", "snapshot", "save", a.machine.disk / "store.db")
        stored = (a.machine.disk / "store.db").read_bytes()
        for secret in secrets:
            self.assertNotIn(secret.encode(), stored)
            self.assertNotIn(base64.b64decode(secret), stored)
        fresh = self.cluster.install("fresh")
        self.addCleanup(fresh.machine.lose_power)
        fresh.martlet("snapshot", "restore", backup, "--data-dir", fresh.data)
        fresh.up(*self.FLAGS)
        self.assertEqual((password(fresh, "saved"), put_secret(fresh, "restored")), ("saved", key))

    def test_disabling_reaches_all_machines(self) -> None:
        a, b, c = self.cluster.control_plane
        encrypt(a, "enable")
        self.assertNotEqual(put_secret(b, "open"), "identity")
        encrypt(c, "disable")
        self.assertEqual(provider(a, "open"), "identity")
        self.assertEqual([put_secret(host, f"by-{host}") for host in (a, b, c)], ["identity"] * 3)
