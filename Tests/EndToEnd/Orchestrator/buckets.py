"""Backups in S3, by the real commands: buckets.py MARTLET WEED KUBECTL [CASE...]. The cases run side by side."""

import base64
import concurrent.futures
import json
import os
import re
import struct
import subprocess
import sys
import tempfile
import threading
import traceback
import types
from pathlib import Path

from buckets_servers import ACCESS_KEY, PORTS, SECRET_KEY, Gateway, Seaweed, error, request, wait_for
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from testkit.processes import start_process

MARTLET, WEED, KUBECTL = (Path(each).absolute() for each in sys.argv[1:4])
STORE = MARTLET.with_name("martlet-store") if MARTLET.with_name("martlet-store").exists() else MARTLET
KEY, TOKEN = os.urandom(32), "made-up-session-token"
ENVIRONMENT = {"PATH": os.environ["PATH"], "AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
ENCRYPTED = "--etcd-s3-encryption-key-file=key"
PROCESSES = []


def run(*words, fails=None, stdin=None, **variables):
    done = subprocess.run(words, capture_output=True, text=True, input=stdin, env=ENVIRONMENT | variables, timeout=120, check=False)
    said = done.stdout + done.stderr
    assert SECRET_KEY not in said and TOKEN not in said, said
    assert (done.returncode in (1, 2) and fails in said) if fails else done.returncode == 0, (words, fails, said)
    return done.stdout


class Server:
    def __init__(self, name, *words, until):
        self.log = Path(name + ".log")
        self.process = start_process([*words, f"--data-dir={name}"], self.log, env=ENVIRONMENT)
        PROCESSES.append(self.process)
        self.says(until)

    def says(self, text, times=1):
        wait_for(f"{self.log} says {text}", lambda: self.log.read_text().count(text) >= times or self.process.poll())
        assert self.process.poll() is None, self.log.read_text()

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0 and SECRET_KEY not in self.log.read_text(), self.log.read_text()


class BackupMember(Server):
    def __init__(self, name, *flags):
        self.port = next(PORTS)
        self.flag = f"--endpoints=http://127.0.0.1:{self.port}"
        urls = f"--listen-client-urls=http://127.0.0.1:{self.port}", f"--listen-peer-urls=http://127.0.0.1:{self.port + 1}"
        super().__init__(name, STORE, "store", "--unsafe-no-fsync", *urls, *flags, until="ready to serve")

    def save(self, name, *flags, **options):
        return snapshot("save", name, self.flag, *flags, **options)

    def metrics(self):
        return request(self.port, "GET", "/metrics")[2].decode()


def snapshot(*words, **options):
    return run(STORE, "util", "snapshot", *words, **options)


def bucket(server, folder, origin="http://127.0.0.1"):
    return ["--etcd-s3", f"--etcd-s3-endpoint={origin}:{server.port}", "--etcd-s3-bucket=backups", f"--etcd-s3-folder={folder}"]


def decrypt(data):
    """Decrypts a snapshot, following only Docs/Internals/Formats/EncryptedSnapshot.md."""
    magic, version, key_id, _, length, _ = struct.unpack("<8sI8s32sQI", data[:64])
    assert (magic, version, key_id) == (b"MARTLENC", 1, HKDF(SHA256(), 8, None, b"martlet snapshot key id").derive(KEY))
    cipher, step = AESGCM(HKDF(SHA256(), 32, data[:64], b"martlet snapshot chunks").derive(KEY)), (1 << 20) + 16
    starts = enumerate(range(64, len(data), step))
    plain = b"".join(cipher.decrypt(number.to_bytes(12, "little"), data[at : at + step], None) for number, at in starts)
    assert len(plain) == length
    return plain


class Cases:
    def __init__(self, weed):
        self.weed, self.small, self.large = weed, BackupMember("small"), BackupMember("large")
        run(STORE, "ctl", "put", "colour", "red", self.small.flag)
        # Enough data for a multipart upload of two parts.
        for index in range(7):
            run(STORE, "ctl", "put", f"key{index}", self.large.flag, stdin=os.urandom(700_000).hex())
        run(STORE, "ctl", "snapshot", "save", "large.db", self.large.flag)
        weed.wait()

    def gateway(self, fault):
        return Gateway(self.weed.port, fault)

    def test_a_cluster_reports_a_full_bucket_and_comes_back_on_a_fresh_machine(self):
        def kubectl(*words):
            return run(KUBECTL, "--kubeconfig=old/kubeconfig", *words)

        gateway = self.gateway(lambda _: error(507, "XMinioStorageFull"))
        flags, ports = [*bucket(gateway, "cluster"), ENCRYPTED], f"--store-ports={next(PORTS)}"
        up = [MARTLET, "up", "--no-node", ports, f"--api-port={next(PORTS)}", "--extra-config=store.unsafe-no-fsync=true"]
        run(*up, "--data-dir=old", *flags, AWS_SECRET_ACCESS_KEY="", fails="lacks AWS_SECRET_ACCESS_KEY")
        old = Server("old", *up, *flags, "--etcd-snapshot-schedule-cron=@every 3s", until="The cluster is ready")
        kubectl("create", "secret", "generic", "kept", "--from-literal=a=b")
        wait_for("overdue", lambda: "overdue" in Path("old/logs/snapshots.log").read_text())
        wait_for("an event", lambda: "BackupOverdue" in kubectl("get", "events"))
        assert re.search("Warning +BackupFailed.*the storage is full", kubectl("get", "events"))
        assert {"martlet_backup_overdue 1", "martlet_backup_failing 1"} <= set(kubectl("get", "--raw=/metrics").splitlines())
        assert "the storage is full" in run(MARTLET, "doctor", "backup", "--data-dir=old", fails="BackupOverdue")

        gateway.fault = None
        wait_for("an event", lambda: "BackupCompleted" in kubectl("get", "events"))
        assert "martlet_backup_failing 0" in kubectl("get", "--raw=/metrics")
        url = run(MARTLET, "snapshot", "save", "--s3", "--data-dir=old").split()[-1]
        run(MARTLET, "snapshot", "restore", url, "--s3", "--data-dir=old", fails="is running")
        old.stop()

        listed = json.loads(run(MARTLET, "snapshot", "list", "-o", "json", "--data-dir=new", *flags))
        assert url in [each["path"] for each in listed]
        name = max(each["name"] for each in listed if each["name"].startswith("etcd-snapshot-"))
        assert b"PRIVATE KEY" in decrypt(self.weed.get(f"cluster/{name}"))
        run(MARTLET, "snapshot", "restore", name, "--data-dir=new", ports, *flags)
        assert not list(Path("new").glob(".martlet-partial-*"))
        new = Server("new", *up, until="The cluster is ready")
        run(MARTLET, "status", "--data-dir=new", fails="Backups went to s3://backups/cluster")
        kubectl("delete", "configmap", "--namespace=kube-system", "martlet-backup-bucket")
        wait_for("the bucket is given up", lambda: "Backups went to" not in kubectl("get", "--raw=/ui/data/status"))
        assert kubectl("get", "secrets", "-o", "name") == "secret/kept\n"
        new.stop()

    def test_retention_takes_only_its_own_and_nothing_while_uploads_fail(self):
        gateway = self.gateway(None)
        flags = [*bucket(gateway, "kept"), ENCRYPTED, "--etcd-snapshot-schedule-cron=@every 1s", "--etcd-s3-retention=2"]
        lost = BackupMember("lost", *flags)
        lost.says("uploaded")
        lost.stop()
        for name in "notes.txt", "etcd-snapshot-default-5.db.enc":
            self.weed.put(f"kept/{name}", b"foreign")
        foreign = self.weed.names("kept")
        # The new member has the name and the cluster ID of the lost member.
        member = BackupMember("reinstalled", *flags)
        member.says("removed s3://")
        gateway.fault = lambda call: error(507, "Full") if call.command == "PUT" else call.forward()
        member.says("the storage is full", times=3)
        assert "martlet_backup_failing 1" in member.metrics()
        member.stop()
        own = self.weed.names("kept") - foreign
        assert foreign < self.weed.names("kept") and len(own) == 2, own
        snapshot("status", max(own), *bucket(self.weed, "kept"), ENCRYPTED)

    def test_plaintext_snapshots_expire_once_there_is_a_key(self):
        flags = [*bucket(self.weed, "keyed"), "--etcd-snapshot-schedule-cron=@every 1s", "--etcd-s3-retention=1"]
        member = BackupMember("keyed", *flags, "--etcd-s3-unencrypted")
        member.says("uploaded")
        member.stop()
        member = BackupMember("keyed", *flags, ENCRYPTED)
        wait_for("only encrypted objects", lambda: {Path(name).suffix for name in self.weed.names("keyed")} == {".enc"})
        member.stop()

    def test_the_same_bucket_name_on_another_server_is_tried_at_once(self):
        flags = [ENCRYPTED, "--etcd-snapshot-schedule-cron=@every 999999h"]
        member = BackupMember("moved", *bucket(self.weed, "moved"), *flags)
        member.says("uploaded")
        member.stop()
        member = BackupMember("moved", *bucket(self.gateway(lambda _: error(404, "NoSuchBucket")), "moved"), *flags)
        member.says("create the bucket")
        assert "martlet_backup_last_success_timestamp_seconds 0" in member.metrics()
        member.stop()

    def test_a_restart_sends_the_same_snapshot_and_aborts_what_the_crash_left(self):
        release = threading.Event()
        gateway = self.gateway(lambda call: (release.wait(90) and None) if "partNumber=2" in call.path else call.forward())
        flags = [*bucket(gateway, "crash"), ENCRYPTED, "--etcd-snapshot-schedule-cron=@every 999999h"]
        snapshot("restore", "large.db", "--data-dir=crash")

        def hanging():
            gateway.calls.clear()
            member = BackupMember("crash", *flags)
            return member, wait_for("part 2", lambda: re.search(r"partNumber=2&uploadId=(\S+)", str(gateway.calls)))[1]

        member, upload = hanging()
        assert "BackupPending" in run(MARTLET, "doctor", "backup", "--data-dir=crash")
        member.process.kill()
        member.process.wait()
        assert upload in self.weed.names(".uploads")
        member, interrupted = hanging()
        member.stop()
        gateway.fault = None
        release.set()
        member = BackupMember("crash", *flags)
        wait_for("the abort", lambda: not {upload, interrupted} & self.weed.names(".uploads"))
        (local,), (remote,) = Path("crash/snapshots").iterdir(), self.weed.names("crash")
        assert decrypt(self.weed.get(f"crash/{remote}")) == local.read_bytes()
        assert "the last successful backup" in run(MARTLET, "doctor", "backup", "--data-dir=crash")
        member.stop()
        BackupMember("crash").stop()
        assert "NoBackupSchedule" in run(MARTLET, "doctor", "backup", "--data-dir=crash")

    def test_a_locked_object_keeps_no_other(self):
        deletions = []

        def lock_the_oldest(call):
            if call.command == "DELETE":
                deletions.append(call.path)
                if call.path == deletions[0]:
                    return error(403, "AccessDenied")
            return call.forward()

        member = BackupMember("held", *bucket(self.gateway(lock_the_oldest), "held"), ENCRYPTED,
                        "--etcd-snapshot-schedule-cron=@every 1s", "--etcd-s3-retention=1")
        member.says("cannot clean up the bucket")
        member.says("removed s3://")
        member.stop()

    def test_a_retry_first_frees_the_parts_that_fill_the_bucket(self):
        def full(call):
            is_refused = "partNumber=2" in call.path or (call.command == "DELETE" and call.is_first)
            return error(507, "Full") if is_refused else call.forward()

        gateway = self.gateway(full)
        snapshot("restore", "large.db", "--data-dir=parts")
        member = BackupMember("parts", *bucket(gateway, "parts"), ENCRYPTED, "--etcd-snapshot-schedule-cron=@every 5s")
        member.says("the storage is full")
        upload = re.search(r"partNumber=2&uploadId=(\S+)", str(gateway.calls))[1]
        wait_for("the abort", lambda: upload not in self.weed.names(".uploads"))
        member.stop()

    def test_a_store_comes_back_only_from_a_whole_snapshot_with_its_key(self):
        folder = "a b+c/ü&<d>"
        flags = bucket(self.weed, folder)
        url = self.small.save("one.db", *flags, ENCRYPTED).split("uploaded to ")[1].strip()
        assert [each["path"] for each in json.loads(snapshot("list", "-w", "json", *flags))] == [url]
        self.small.save("plain.db", *flags, "--s3-unencrypted")
        assert self.weed.get(f"{folder}/plain.db") == Path("plain.db").read_bytes()
        Path("fetched").write_bytes(self.weed.get(f"{folder}/one.db.enc"))
        assert snapshot("status", "fetched", ENCRYPTED) == snapshot("status", "plain.db", *flags)
        assert snapshot("status", "fetched", ENCRYPTED) == snapshot("status", "one.db", *flags, ENCRYPTED)
        self.weed.put(f"{folder}/cut", Path("fetched").read_bytes()[:-1])
        self.weed.put(f"{folder}/empty", b"")
        Path("other").write_text(os.urandom(32).hex())
        for reason, *words in [
            ("it is truncated", "cut", ENCRYPTED),
            ("truncated", "empty", ENCRYPTED),
            ("wrong key", url, "--s3-encryption-key-file=other"),
            ("it is encrypted", url),
            ("it is not encrypted", "plain.db", ENCRYPTED),
            ("NoSuchKey", "absent"),
            ("NoSuchKey", "absent", ENCRYPTED),
        ]:
            snapshot("restore", "--data-dir=back", *words, *flags, fails=reason)
            assert not Path("back").exists()
        snapshot("restore", url, "--data-dir=back", *flags, ENCRYPTED)
        assert run(STORE, "ctl", "get", "colour", BackupMember("back").flag) == "colour\nred\n"

    def test_every_first_answer_is_lost(self):
        def lose(call):
            status, headers, body = call.forward()
            if not call.is_first:
                return status, headers, body
            return (status, headers, body[:1000]) if call.command == "GET" else None

        self.large.save("lossy.db", *bucket(self.gateway(lose), "lossy"), ENCRYPTED)
        assert decrypt(self.weed.get("lossy/lossy.db.enc")) == Path("lossy.db").read_bytes()

    def test_an_upload_that_fails_behind_status_200_is_aborted(self):
        gateway = self.gateway(lambda call: error(200, "QuotaExceeded") if call.body.startswith(b"<Complete") else call.forward())
        self.large.save("full.db", *bucket(gateway, "full"), ENCRYPTED, fails="the storage is full")
        upload = re.fullmatch(r"DELETE .*uploadId=(\S+) ", gateway.calls[-1])[1]
        assert upload not in self.weed.names(".uploads") and not self.weed.names("full")

    def test_damage_on_the_way_is_retried_and_damage_in_the_bucket_is_no_backup(self):
        def on_the_way(call):
            call.body = call.body[::-1] if call.is_first else call.body
            return call.forward()

        def in_the_bucket(call):
            answer = call.forward()
            if call.command == "PUT":
                self.weed.put(call.path.removeprefix("/backups/"), call.body[::-1])
            return answer

        self.small.save("way.db", *bucket(self.gateway(on_the_way), "rot"), ENCRYPTED)
        flags = [*bucket(self.gateway(in_the_bucket), "rot"), "--etcd-s3-unencrypted"]
        member = BackupMember("rot", *flags, "--etcd-snapshot-schedule-cron=@every 999999h")
        member.says("SHA-256")
        wait_for("the removal", lambda: self.weed.names("rot") == {"way.db.enc"})
        member.stop()

    def test_a_save_spares_another_machines_snapshot_of_its_name(self):
        def overtake(call):
            answer = call.forward()
            if call.command == "PUT":
                self.weed.put("twice/twice.db", Path("large.db").read_bytes())
            return answer

        self.small.save("twice.db", *bucket(self.gateway(overtake), "twice"), "--s3-unencrypted", fails="another upload has replaced it")
        assert self.weed.get("twice/twice.db") == Path("large.db").read_bytes()

    def test_a_server_that_is_down(self):
        # Another case's gateway could get an ephemeral port that was closed.
        absent = types.SimpleNamespace(port=next(PORTS))
        self.small.save("down.db", *bucket(absent, ""), ENCRYPTED, fails="connection refused")
        snapshot("status", "down.db")

    def test_a_server_that_is_slow(self):
        def trickle(call):
            call.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 99999\r\n\r\n")
            while not threading.Event().wait(0.05):
                call.wfile.write(b" ")

        snapshot("list", *bucket(self.gateway(trickle), ""), "--s3-timeout=300ms", fails="no answer within")
        snapshot("list", *bucket(self.gateway(lambda call: error(503, "SlowDown") if call.is_first else call.forward()), ""))

    def test_a_list_in_pages(self):
        def page(token, *keys):
            more = f"<IsTruncated>true</IsTruncated><NextContinuationToken>{token}</NextContinuationToken>" if token else ""
            entries = "".join(f"<Contents><Key>{key}</Key></Contents>" for key in keys)
            return 200, {}, f"<ListBucketResult>{more}{entries}</ListBucketResult>".encode()

        pages = [page("a/+=&amp;", "one"), page("b"), page(None, "t&#34;wo")]
        gateway = self.gateway(lambda _: pages.pop(0))
        assert [each["name"] for each in json.loads(snapshot("list", "-w", "json", *bucket(gateway, "")))] == ["one", 't"wo']
        assert "continuation-token=a%2F%2B%3D%26&" in gateway.calls[1]
        snapshot("list", *bucket(self.gateway(lambda _: page("same")), ""), fails="a new token")
        snapshot("list", *bucket(self.gateway(lambda _: (200, {}, b"<html></html>")), ""), fails="a list of objects")

    def test_the_real_servers_pages(self):
        names = [f"{number:04} a+b.db" for number in range(1_005)]
        for name in names:
            self.weed.put(f"many/{name}", b"x")
        gateway = self.gateway(None)
        assert sorted(each["name"] for each in json.loads(snapshot("list", "-w", "json", *bucket(gateway, "many")))) == names
        assert "continuation-token=" in gateway.calls[-1], gateway.calls

    def test_tls_proxies_and_the_bucket_in_the_host_name(self):
        make = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=s3 -keyout tls.key -out tls.crt"
        run(*make.split(), "-addext", "subjectAltName=DNS:localhost,DNS:backups.localhost")
        secure = Gateway(self.weed.port, certificate=("tls.crt", "tls.key"))
        flags, ca = bucket(secure, "tls", "localhost"), "--s3-endpoint-ca=tls.crt"
        snapshot("list", *flags, fails="unknown CA")
        snapshot("list", *bucket(secure, "tls", "127.0.0.1"), ca, fails="another name")
        snapshot("list", *bucket(self.weed, "tls", "127.0.0.1"), fails="--etcd-s3-insecure")
        for on, off in ("true", "false"), ("1", "False"):
            listing = MARTLET, "snapshot", "list", "--etcd-s3=true", *flags[1:], f"--etcd-s3-skip-ssl-verify={on}"
            run(*listing)
            run(*listing, f"--s3-skip-ssl-verify={off}", fails="unknown CA")
        run(*listing, "--s3-skip-ssl-verify=never", fails="never")
        proxy = Gateway(secure.port)
        self.small.save("tls.db", *flags, ca, ENCRYPTED, "--s3-bucket-lookup-type=dns", f"--s3-proxy=127.0.0.1:{proxy.port}")
        assert proxy.calls[0] == f"CONNECT backups.localhost:{secure.port}"
        for way in [*flags, ca], [*flags, "--s3-skip-ssl-verify"], [*bucket(self.weed, "tls", "127.0.0.1"), "--s3-insecure"]:
            assert "tls.db.enc" in snapshot("list", *way)

    def test_a_session_token_is_signed_by_the_servers_clock_and_never_shown(self):
        def answer(call):
            if not call.headers["x-amz-date"].startswith("19941106"):
                return error(403, "RequestTimeTooSkewed", Date="Sun, 06 Nov 1994 08:49:37 GMT")
            assert "x-amz-security-token" in call.headers["authorization"]
            return error(400, "ExpiredToken", call.headers["x-amz-security-token"])

        snapshot("list", *bucket(self.gateway(answer), ""), AWS_SESSION_TOKEN=TOKEN, fails="ExpiredToken: ***")

    def test_bad_settings_are_named(self):
        flags = bucket(self.weed, "")
        snapshot("list", *flags, AWS_SECRET_ACCESS_KEY="wrong", fails="SignatureDoesNotMatch")
        Path("credentials").write_text(f"[default]\r\naws_access_key_id = {ACCESS_KEY}\r\naws_secret_access_key = {SECRET_KEY}")
        snapshot("list", *flags, "--s3-credentials-file=credentials", AWS_SECRET_ACCESS_KEY="wrong")
        snapshot("list", *flags, "--s3-bucket=absent", fails="create the bucket")
        snapshot("list", *flags, f"--etcd-s3-secret-key={SECRET_KEY}", fails="not taken as flags")
        self.small.save("never.db", *flags, fails="--etcd-s3-encryption-key-file")
        self.small.save("never.db", *flags[1:], ENCRYPTED, fails="needs --etcd-s3")
        assert not Path("never.db").exists()
        join = f"--join=https://127.0.0.1:{self.weed.port}", "--token=abcdef.0123456789abcdef", "--ca-cert-hash=sha256:" + "0" * 64
        run(MARTLET, "up", "--data-dir=worker", *join, *bucket(self.weed, "worker"), ENCRYPTED, fails="no effect on a worker")


def main(suite):
    with tempfile.TemporaryDirectory() as scratch:
        os.chdir(scratch)
        return run_cases(suite)


def run_cases(suite):
    Path("key").write_bytes(base64.b64encode(KEY) + b"\n")
    weed = Seaweed(WEED, Path.cwd())
    try:
        cases = suite(weed)
        names = sys.argv[4:] or [name for name in vars(suite) if name.startswith("test_")]
        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            outcomes = [pool.submit(getattr(cases, name)) for name in names]
        failures = [each.exception() for each in outcomes if each.exception()]
        for failure in failures:
            traceback.print_exception(failure)
        print(f"{len(names) - len(failures)} of {len(names)} cases passed")
        return bool(failures)
    finally:
        weed.process.kill()
        for process in PROCESSES:
            process.terminate()
        for process in [weed.process, *PROCESSES]:
            process.wait(60)


if __name__ == "__main__":
    sys.exit(main(Cases))
