"""The archive of changes, by the real commands: archives.py MARTLET WEED KUBECTL [CASE...]. The cases run side by side."""

import base64
import contextlib
import datetime
import json
import os
import random
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from buckets import ENCRYPTED, KUBECTL, MARTLET, STORE, BackupMember, Server, bucket, main, run, snapshot
from buckets_servers import PORTS, Gateway, wait_for
from testkit.processes import kill_process
from testkit.store import call_gateway

SHOP = """
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Secret, metadata: {name: login, labels: {app: web}}, stringData: {password: one}}
- {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}}
- {apiVersion: example.com/v1, kind: Widget, metadata: {name: gear}, spec: {teeth: 12}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web}
  spec:
    selector: {matchLabels: {app: web}}
    template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: busybox}]}}
- apiVersion: v1
  kind: PersistentVolume
  metadata: {name: disk}
  spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /srv/disk}, storageClassName: manual}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: data}
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: manual}
"""
WIDGETS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets, shortNames: [wd]}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
"""


def now():
    return datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def call(member, method, **request):
    return call_gateway(f"127.0.0.1:{member.port}", method, request, 10)


def text(plain):
    return base64.b64encode(plain.encode()).decode()


def put(member, key, value="", **more):
    return int(call(member, "kv/put", key=text(key), value=text(value), **more)["header"]["revision"])


def keys(member):
    """Returns each key with the revision of its last change."""
    found = call(member, "kv/range", key="AA==", range_end="AA==").get("kvs", [])
    return {base64.b64decode(each["key"]).decode(): int(each["mod_revision"]) for each in found}


def spans(*place):
    return json.loads(snapshot("list", "--archive", "-w", "json", *place))


def wait_until_archived(revision, *place):
    wait_for(f"revision {revision} is archived", lambda: any(span["lastRevision"] >= revision for span in spans(*place)))


@contextlib.contextmanager
def restored(*words):
    name = tempfile.mkdtemp(dir=".")
    snapshot("restore", f"--data-dir={name}", *words)
    member = BackupMember(name)
    yield member
    member.stop()


def restored_keys(*words):
    with restored(*words) as member:
        return keys(member)


class ClusterMember(Server):
    """One of three members, which can be started again."""

    def __init__(self, name, ports, *flags):
        self.port, self.log = ports[name], Path(name + ".log")
        cluster = ",".join(f"{other}=http://127.0.0.1:{port + 1}" for other, port in ports.items())
        peer = f"http://127.0.0.1:{self.port + 1}"
        self.words = (name, STORE, "store", f"--name={name}", f"--listen-client-urls=http://127.0.0.1:{self.port}", "--snapshot-count=50",
                      f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster={cluster}", *flags)
        self.start()

    def start(self):
        super().__init__(*self.words, until="starting")

    def leads(self):
        status = call(self, "maintenance/status")
        return status.get("leader") == status["header"]["member_id"]


class Load(threading.Thread):
    """Puts one new key after the other. For each acknowledged one it records the revision, and the time of the answer."""

    def __init__(self, members):
        super().__init__(daemon=True)
        self.members, self.writes, self.is_stopped = members, [], False
        self.start()

    def run(self):
        for number in range(sys.maxsize):
            if self.is_stopped:
                return
            with contextlib.suppress(OSError):
                self.writes.append((f"k{number}", put(random.choice(self.members), f"k{number}"), now(), time.monotonic()))
            time.sleep(0.02)

    def go_on(self, count):
        goal = len(self.writes) + count
        wait_for("writes", lambda: len(self.writes) >= goal)


class Cases:
    def __init__(self, weed):
        self.weed = weed
        weed.wait()

    def test_three_machines_are_lost_after_two_leaders_and_an_outage_of_the_bucket(self):
        gateway = Gateway(self.weed.port)
        ports = {name: next(PORTS) for name in ("d1", "d2", "d3")}
        members = [ClusterMember(name, ports, "--etcd-archive", *bucket(gateway, "lost"), ENCRYPTED) for name in ports]
        for member in members:
            member.says("ready to serve")
        place = *bucket(self.weed, "lost"), ENCRYPTED
        wait_until_archived(1, *place)
        load = Load(members)

        def kill_leader():
            load.go_on(30)
            leader = wait_for("a leader", lambda: next((each for each in members if each.leads()), None))
            kill_process(leader.process)
            load.go_on(30)
            leader.start()
            leader.says("ready to serve")

        kill_leader()
        gateway.fault = lambda _: None
        kill_leader()
        wait_for("an error", lambda: any("cannot archive changes" in each.log.read_text() for each in members))
        load.go_on(30)
        gateway.fault = None
        wait_until_archived(load.writes[-1][1], *place)
        load.go_on(200)
        for member in members:
            member.process.kill()
        end, load.is_stopped = time.monotonic(), True
        load.join()
        for name in ports:
            shutil.rmtree(name)

        (span,) = spans(*place)
        assert all(name.endswith(".enc") for name in self.weed.names(f"lost/archive/{span['history']}"))
        latest = restored_keys("--to-latest", *place)
        lost = [end - at for key, revision, _, at in load.writes if latest.get(key) != revision]
        assert max(lost, default=0) < 10, lost
        for _, revision, answered, _ in random.sample(load.writes[:-1 - len(lost)], 3):
            expected = {key: at for key, at in latest.items() if at <= revision}
            assert restored_keys(f"--to-revision={revision}", *place) == expected
            assert restored_keys(f"--to-time={answered}", *place) == expected
        snapshot("restore", "--data-dir=never", "--to-latest", *place[:-1], fails="another key")

    def test_a_folder_gives_leases_and_users_and_refuses_what_it_lacks(self):
        member, place = BackupMember("folder", "--etcd-archive"), "--dir=folder/snapshots"
        first = put(member, "first", lease=call(member, "lease/grant", TTL=600)["ID"])
        call(member, "auth/user/add", name="ann", password="made-up")
        moment = now()
        call(member, "auth/user/delete", name="ann")
        kill_process(member.process)
        member = BackupMember("folder", "--etcd-archive")
        wait_until_archived(put(member, "second"), place)
        assert re.search(r"martlet_archive_newest_change_age_seconds\S+ \d", member.metrics())
        wait_for("the age", lambda: "the newest is" in run(MARTLET, "doctor", "backup", "--data-dir=folder"))
        last = put(member, "last")
        member.stop()
        with restored(f"--to-time={moment}", place) as back:
            assert keys(back) == {"first": first} and len(call(back, "lease/leases")["leases"]) == 1
            assert call(back, "auth/user/list")["users"] == ["ann"]
        assert restored_keys("--to-latest", place)["last"] == last
        refuse = "restore", "--data-dir=never", place
        snapshot(*refuse, "--to-time=2020-01-01T00:00:00Z", fails="begins later; the nearest moment")
        snapshot(*refuse, f"--to-revision={last + 1}", fails=f"(revision {last})")

        damaged = next(each for each in sorted(Path("folder").glob("snapshots/archive/*/*.changes")) if b"second" in each.read_bytes())
        damaged.write_bytes(damaged.read_bytes().replace(b"second", b"secont"))
        snapshot(*refuse, "--to-latest", fails=f"{damaged.name} can't be used")
        (span,) = spans(place)
        assert span["lastRevision"] <= first and "second" not in restored_keys(f"--to-time={span['to']}", place)
        assert not Path("never").exists()

    def test_a_revision_is_found_in_a_last_file_whose_name_has_none(self):
        member, place = BackupMember("burst", "--etcd-archive"), "--dir=burst/snapshots"
        wait_until_archived(put(member, "first"), place)

        def files():
            return sorted(Path("burst").glob("snapshots/archive/*/0*"))

        earlier = files()

        # A file that is full ends before the state that its writer has.
        def find_full_file():
            put(member, "large", "x" * 1_000_000)
            return next((each for each in files() if each not in earlier and re.match(r"\d+-\d+-0-.*\.changes", each.name)), None)

        full = wait_for("a file without a revision", find_full_file)
        kill_process(member.process)
        for later in files():
            if later.name[:20] > full.name[:20]:
                later.unlink()
        (span,) = spans(place)
        last = restored_keys("--to-latest", place)["large"]
        assert last > span["lastRevision"]
        assert restored_keys(f"--to-revision={last}", place)["large"] == last
        snapshot("restore", "--data-dir=never", place, f"--to-revision={last + 1}", fails="the archive ends earlier")

    def test_a_restored_store_and_a_copied_directory_begin_histories_of_their_own(self):
        flags, place = ("--etcd-archive", "--etcd-snapshot-dir=shared"), "--dir=shared"
        member = BackupMember("parent", *flags)
        put(member, "early")
        member.stop()
        shutil.copytree("parent", "copy")
        member = BackupMember("parent", *flags)
        late = put(member, "late")
        member.stop()
        parents = set(Path("shared/archive").glob("*/*"))

        snapshot("restore", "--data-dir=child", "--to-revision=2", place)
        member = BackupMember("child", *flags, "--etcd-archive-retention=10s")
        member.says("expired files")
        childs = put(member, "child")
        member.stop()
        with restored("--to-revision=2", place) as second:
            assert put(second, "second") > childs + 1_000
        founders = "--initial-cluster=default=http://localhost:2380,other=http://127.0.0.1:1"
        assert "--to-revision 2." in snapshot("restore", "--data-dir=founder", "--to-revision=2", place, founders)
        assert set(restored_keys("--to-latest", place)) == {"early", "child"}

        member = BackupMember("copy", *flags)
        member.says("beginning a new history")
        member.says("archived a snapshot")
        assert put(member, "other") == late
        member.stop()
        assert parents < set(Path("shared/archive").glob("*/*"))
        snapshot("restore", "--data-dir=never", "--to-latest", place, fails="choose one with --history")
        histories = [span["history"] for span in spans(place)]
        assert set(restored_keys(f"--to-revision={late}", f"--history={histories[0]}", place)) == {"early", "late"}

    def test_a_clone_beside_its_running_original_leaves_its_history(self):
        flags, place = ("--etcd-archive", "--etcd-snapshot-dir=twins"), "--dir=twins"
        original = BackupMember("original", *flags)
        put(original, "early")
        original.stop()
        shutil.copytree("original", "clone")
        original = BackupMember("original", *flags)
        (first,) = {span["history"] for span in spans(place)}
        clone = BackupMember("clone", *flags)
        for name, member in ("of the clone", clone), ("of the original", original):
            put(member, name)
        clone.says("archived a snapshot")
        for member in original, clone:
            put(member, "last")
            member.stop()
        (second,) = {span["history"] for span in spans(place)} - {first}
        for history, name in (first, "of the original"), (second, "of the clone"):
            assert set(restored_keys("--to-latest", f"--history={history}", place)) == {"early", name, "last"}

    def test_a_bucket_outlasts_a_new_key_and_a_silent_upload_and_is_tried_after_both(self):
        Path("newer-key").write_bytes(os.urandom(32))
        gateway, newer = Gateway(self.weed.port), "--etcd-s3-encryption-key-file=newer-key"
        flags, place = ("--etcd-archive", "--etcd-archive-retention=60s", *bucket(gateway, "keys")), bucket(self.weed, "keys")
        member = BackupMember("keys", *flags, ENCRYPTED)
        first = put(member, "first")
        wait_until_archived(first, *place, ENCRYPTED)
        member.stop()

        silent = []

        def hold_one_upload(call):
            if call.command == "PUT" and ".changes" in call.path and not silent:
                silent.append(call.path)
                time.sleep(80)
            return call.forward()

        gateway.fault = hold_one_upload
        member = BackupMember("keys", *flags, newer)
        wait_until_archived(put(member, "second"), *place, newer)
        assert silent and restored_keys(f"--to-revision={first}", *place, ENCRYPTED) == {"first": first}
        snapshot("restore", "--dry-run", "--to-latest", *place, ENCRYPTED, fails="under another encryption key: give that key")
        wait_for("a trial restore", lambda: re.search(r"verified_timestamp_seconds\S+s3\S+ [1-9]", member.metrics()))
        assert json.loads(snapshot("verify", "-w", "json", *place, newer))["keys"] == 2
        member.stop()

    def test_verify_names_damage_and_the_member_takes_a_new_snapshot(self):
        member, place = BackupMember("tried", "--etcd-archive", "--etcd-archive-retention=1h"), "--dir=tried/snapshots"
        wait_until_archived(put(member, "first"), place)
        (file,) = Path("tried").glob("snapshots/archive/*/*.snapshot")
        file.write_bytes(file.read_bytes()[:-9])
        snapshot("verify", place, fails=file.name)
        wait_until_archived(put(member, "second"), place)
        member.says("a trial restore of")
        wait_for("the metric", lambda: re.search(r"verification_failing\S+ 1", member.metrics()))
        run(MARTLET, "doctor", "backup", "--data-dir=tried", fails="ArchiveUnrestorable")
        member.says("archived a snapshot", times=2)
        assert json.loads(snapshot("verify", "-w", "json", place))["keys"] == 2
        member.stop()

    def test_the_folder_stays_within_its_bound(self):
        member = BackupMember("bound", "--etcd-archive", f"--etcd-archive-max-bytes={4 << 20}")
        for _ in range(6):
            for _ in range(12):
                revision = put(member, "large", os.urandom(50_000).hex())
            call(member, "kv/compaction", revision=revision)
            time.sleep(1)
        member.says("expired files")
        wait_until_archived(revision, "--dir=bound")
        wait_for("the bound", lambda: sum(each.stat().st_size for each in Path("bound").glob("snapshots/archive/*/*")) <= 4 << 20)
        member.stop()
        assert restored_keys("--to-latest", "--dir=bound") == {"large": revision}

    def test_a_namespace_comes_back_and_then_the_cluster_on_a_fresh_machine(self):
        def kubectl(line, stdin=None):
            return run(KUBECTL, "--kubeconfig=shop/kubeconfig", "--cache-dir=cache", "-n", "shop", *line.split(), stdin=stdin)

        def martlet(line, **options):
            return run(MARTLET, *line.split(), "--data-dir=shop", **options)

        ports = f"--store-ports={next(PORTS)}"
        up = MARTLET, "up", "--no-node", ports, f"--api-port={next(PORTS)}", "--extra-config=store.unsafe-no-fsync=true"
        cluster = Server("shop", *up, "--service-cidr=10.77.0.0/16", until="The cluster is ready")
        martlet("secrets-encrypt enable")
        kubectl("create namespace shop")
        kubectl("apply -f -", WIDGETS)
        kubectl("wait --for=condition=Established crd/widgets.example.com")
        kubectl("apply -f -", SHOP)
        kubectl("wait --for=jsonpath={.status.phase}=Bound pvc/data")
        martlet("snapshot save saved.tar")
        moment = now()
        kubectl("label secret/login colour=red")
        old_uid = kubectl("get pvc/data -o jsonpath={.metadata.uid}")
        kubectl("delete namespace shop")

        assert re.search(r"login +Opaque +1", martlet(f"get secrets -A -l app=web --at {moment}"))
        for when in f"--at {moment}", "--from saved.tar":
            secret = json.loads(martlet(f"get secret/login -n shop -o json {when}"))
            assert secret["data"] == {"password": text("one")} and "colour" not in secret["metadata"]["labels"]
            assert "teeth: 12" in martlet(f"get wd gear -n shop -o yaml {when}")
        martlet(f"get secret/other -n shop --at {moment}", fails="did not exist")
        history = martlet("history secret/login -n shop")
        assert re.search(r"created by kubectl-client-side-apply.*changed by kubectl-label.*\+ +colour: red.*deleted", history, re.S), history

        alone = subprocess.run([MARTLET, "undelete", "secret", "login", "-n", "shop", "--data-dir=shop"],
                               capture_output=True, text=True, timeout=120, check=True)
        assert "kind: Secret" in alone.stdout and "The namespace shop doesn't exist" in alone.stderr, alone
        manifests = martlet("undelete namespace shop")
        assert not re.search(r"kind: (Pod|ReplicaSet|Endpoint)|clusterIP|nodePort|status:|ownerRef|" + old_uid, manifests), manifests
        kubectl("apply -f -", manifests)
        assert "kubectl-label" in kubectl("get secret/login -o jsonpath={..manager}")
        assert "persistentvolumeclaim/data unchanged" in wait_for("the manifests apply again", lambda: kubectl("apply -f -", SHOP))
        kubectl("wait --for=jsonpath={.status.phase}=Bound pvc/data")
        assert kubectl("get pvc/data widget/gear secret/login -o jsonpath={..volumeName}{..teeth}{..colour}") == "disk12red"
        martlet("undelete namespace shop", fails="nothing to put back")
        assert "the newest is" in json.loads(martlet("status -o json -n default"))["backups"]["archives"][0]["summary"]
        assert "coredns-custom" not in martlet("status -n default")
        kubectl("create configmap coredns-custom --namespace=kube-system")
        wait_for("the status warns of k3s's ConfigMap", lambda: "coredns-custom has no effect" in martlet("status -n default"))
        kubectl("create configmap later")
        assert re.search(r"is newer by.*configmaps[ |]+\d+[ |]+[1-9].*Nothing was changed", martlet(f"snapshot restore --dry-run --to-time={moment}"), re.S)
        assert "can be restored" in martlet("snapshot verify saved.tar")
        cluster.stop()

        shutil.copytree("shop/snapshots/archive", "carried")
        run(MARTLET, "snapshot", "restore", "--data-dir=fresh", ports, "--dir=carried", f"--to-time={moment}")
        assert "10.77.0.0/16" in Path("fresh/machine.json").read_text()
        more = ",".join([ports, str(next(PORTS)), str(next(PORTS))])
        run(*up, more, "--data-dir=fresh", fails="m2, m3 would found an empty store")
        cluster = Server("fresh", *up, until="API server")
        assert kubectl("get secret/login -o jsonpath={.data.password}{..colour}") == text("one")
        cluster.stop()


if __name__ == "__main__":
    sys.exit(main(Cases))
