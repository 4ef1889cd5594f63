"""Breaks one thing after the other, and expects `martlet doctor` to name it."""

import contextlib
import json
import signal
import sys
from pathlib import Path

from harness import Failure, wait_until

from .case import Case, quick, traces

CHECKS = "kernel cgroups disk clock certificates firewall ranges mtu dns store api nodes service backup cluster upgrade".split()
NOBODY = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]


def after_mounts(script):
    """Returns a command prefix that runs `script`, and then the command, in a private mount namespace."""
    return ["unshare", "--mount", "sh", "-ec", f'{script}; exec "$@"', "-"]


def at_time(offset):
    return ["faketime", "-m", "--exclude-monotonic", "-f", offset]


def with_sync(fault):
    return ["strace", "-f", "--seccomp-bpf", "-o", "/dev/null", "-e", "fdatasync", "-e", f"inject=fdatasync:{fault}"]


@contextlib.contextmanager
def changed(host, change, back):
    host.machine.run(["sh", "-ec", change])
    try:
        yield
    finally:
        host.machine.run(["sh", "-ec", back])


def dropping(host, hook, match):
    chain = f"chain broken {{ type filter hook {hook} priority -350; {match} drop; }}"
    return changed(host, f"nft 'table inet broken {{ {chain}; }}'", "nft delete table inet broken")


def stopped(host, pids):
    listed = " ".join(map(str, pids))
    return changed(host, f"kill -STOP {listed}", f"kill -CONT {listed}")


class DoctorCase(Case):
    def doctor(self, host, *words, prefix=()):
        outcome = host.machine.run([*prefix, "martlet", "doctor", "--json", "--data-dir", host.data, *words], check=False)
        self.assertTrue(outcome.output, outcome.errors)
        findings = json.loads(outcome.output)["findings"]
        self.assertEqual(outcome.status, int(any(each["status"] == "failure" for each in findings)), outcome)
        for each in findings:
            self.assertTrue(each["cause"] and (each["status"] == "ok" or each["remedy"]), each)
        return findings

    def expect(self, host, command, *reasons, saying="", prefix=()):
        """Waits until the doctor reports all `reasons`, or, if none is given, until all its checks pass."""

        def is_found():
            findings = self.doctor(host, *command.split(), prefix=prefix)
            found = {each["reason"] for each in findings if each["status"] != "ok"}
            if not (found >= set(reasons) if reasons else not found) or saying not in json.dumps(findings):
                raise Failure(json.dumps(findings))
            return True

        wait_until(f"doctor {command} finds {reasons}", is_found, 60, (Failure,))

    def as_nobody(self, host):
        """Runs the doctor as a user who can't enter the data directory, and returns each check's reason."""
        copy = after_mounts("mount -t tmpfs none /mnt; touch /mnt/martlet; mount --bind bin/martlet /mnt/martlet")
        findings = self.doctor(host, prefix=[*copy, *NOBODY, "env", "PATH=/mnt:/usr/bin"])
        return {each["check"]: each.get("reason") for each in findings}


class DoctorBeforeStart(DoctorCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.host = cls.cluster.install("fresh")

    @quick
    def test_a_fresh_machine_is_checked_and_left_as_it_was(self):
        before, names = traces(self.host.machine), set(self.host.machine.disk.iterdir())
        found = {each["check"]: each.get("reason") for each in self.doctor(self.host)}
        self.assertEqual(list(found), CHECKS)
        for check in "kernel", "cgroups", "firewall", "ranges", "mtu":
            self.assertIsNone(found[check], check)
        for check in "certificates", "store", "api", "nodes", "service":
            self.assertEqual(found[check], "NotStarted", check)
        self.assert_no_traces(self.host.machine, before)
        self.assertEqual(set(self.host.machine.disk.iterdir()), names)

    @quick
    def test_bad_arguments(self):
        for words in ["liver"], ["--timeout", "0"], ["--server", "here"], ["--server", "https://127.0.0.1:99999"]:
            outcome = self.host.martlet("doctor", *words, check=False)
            self.assertEqual(outcome.status, 2)
            self.assertIn(words[0], outcome.errors)

    @quick
    def test_kernel_and_cgroups(self):
        no_crun = after_mounts("for path in $(which -a crun); do mount --bind /dev/null $path; done")
        self.expect(self.host, "kernel", "ProgramMissing", saying="crun", prefix=no_crun)
        (self.host.machine.disk / "bare-crun").write_text("#!/bin/sh\necho crun version 1.8 +CAP +EBPF\n")
        bare_crun = after_mounts("chmod +x bare-crun; mount --bind bare-crun $(which crun)")
        self.expect(self.host, "kernel", "SeccompUnsupported", saying="libseccomp", prefix=bare_crun)
        forging = "nf_tables_bridge, so pods on one node can forge each other's addresses"
        for right, features in ("sys_admin", ["namespaces"]), ("net_admin", ["bridge", "veth", "nftables", "vxlan", forging]):
            findings = self.doctor(self.host, "kernel", prefix=["setpriv", f"--bounding-set=-{right}"])
            self.assertEqual([each["cause"].split(":")[0] for each in findings], [f"cannot use {x}" for x in features])
        empty = "mount -t tmpfs none /sys/fs/cgroup"
        self.expect(self.host, "cgroups", "CgroupsUnusable", prefix=after_mounts(empty))
        partial = after_mounts(f"{empty}; echo cpu pids >/sys/fs/cgroup/cgroup.controllers")
        self.expect(self.host, "cgroups", "CgroupControllerMissing", saying="memory", prefix=partial)

    @quick
    def test_a_useless_disk(self):
        small = after_mounts("mount -t tmpfs -o ro,size=1m none /mnt")
        self.expect(self.host, "disk --data-dir /mnt/new", "DiskNotWritable", "DiskFull", "DiskVolatile", prefix=small)

    def test_a_slow_a_failing_and_a_hung_disk(self):
        self.expect(self.host, "disk", "DiskSlow", prefix=with_sync("delay_exit=50ms"))
        self.expect(self.host, "disk", "DiskNotWritable", saying="Input/output", prefix=with_sync("error=EIO"))
        findings = self.doctor(self.host, "--timeout=3", "cgroups", "disk", prefix=with_sync("delay_exit=5s"))
        self.assertEqual([each.get("reason") for each in findings], [None, "TimedOut"])

    @quick
    def test_name_servers(self):
        machine = self.host.machine
        self.expect(self.host, "dns", "NoNameServer")
        machine.start([sys.executable, Path(__file__).parent.parent / "name_servers.py"], "dns").wait_for_text("listen")
        for servers, reasons in ("3", []), ("9 3", ["NameServerDown"]), ("9", ["NameServersDown"]):
            machine.run(["sh", "-c", f"printf 'nameserver 127.0.0.%s\\n' {servers} >/etc/resolv.conf"])
            self.expect(self.host, "dns", *reasons, saying=f"127.0.0.{servers[0]}")

    @quick
    def test_firewall_ranges_and_mtu(self):
        closed = "nft 'table inet own { chain in { type filter hook input priority 0; policy drop; }; }'"
        with changed(self.host, closed, "nft delete table inet own"):
            self.expect(self.host, "firewall", "FirewallActive", saying="inet own in tcp dport 6443 accept")
        routes = "for first in 10 172 198; do ip route {} $first.0.0.0/8 dev eth0; done"
        with changed(self.host, routes.format("add"), routes.format("delete")):
            self.expect(self.host, "ranges", "NoFreeRange")
        with changed(self.host, "ip link set eth0 mtu 1300", "ip link set eth0 mtu 1500"):
            self.expect(self.host, "mtu", "MTUTooSmall", saying="1300")


class DoctorInCluster(DoctorCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.first = cls.cluster.found(cls.cluster.install("first"))
        cls.worker = cls.cluster.join_worker(cls.cluster.install("worker"))

    def test_a_healthy_cluster_without_pods_passes_and_keeps_nothing(self):
        for host, other in (self.first, self.worker), (self.worker, self.first):
            self.expect(host, "kernel cgroups certificates firewall ranges mtu store api nodes", saying="pods: 1")
            before = traces(host.machine)
            self.expect(host, "service", saying=f"the pod network of {other}")
            self.assert_no_traces(host.machine, before)
            self.assertEqual(list(host.data.glob("**/sandboxes/*")), [])

    def test_the_nodes_port_gives_the_same(self):
        for host in self.first, self.worker:
            served = json.loads(self.first.kubectl("get", "--raw", f"/api/v1/nodes/{host}/proxy/doctor").output)
            steady = [check for check in CHECKS if check not in ("disk", "clock")]
            self.assertEqual([each for each in served["findings"] if each["check"] in steady], self.doctor(host, *steady))

    def test_another_user_is_told_what_was_not_checked(self):
        found = self.as_nobody(self.first)
        for check in "kernel", "disk", "certificates", "firewall", "ranges", "store", "api", "nodes", "service":
            self.assertEqual(found[check], "NeedsRoot", check)
        self.assertIsNone(found["cgroups"])

    def test_clock_and_certificates(self):
        self.expect(self.worker, "clock", saying=self.first.address)
        self.expect(self.worker, "clock", "ClockSkew", saying="ahead of", prefix=at_time("+10m"))
        self.expect(self.worker, "", "ClockBehind", "ClockSkew", "CertificateNotYetValid", prefix=at_time("-30d"))
        self.expect(self.worker, "certificates", "CertificateExpiresSoon", prefix=at_time("+350d"))
        for host in self.first, self.worker:
            self.expect(host, "certificates", "CAExpiresSoon", prefix=at_time("+3640d"))
            self.expect(host, "certificates", "CertificateExpired", "CAExpired", prefix=at_time("+11y"))

    def test_a_machine_that_is_about_to_join(self):
        host, server = self.cluster.install("next"), f"--server https://{self.first.address}:6443"
        self.expect(host, f"api clock {server}")
        with dropping(self.first, "prerouting", f"ip saddr {host.address}"):
            self.expect(host, f"api clock {server}", "APIServerUnreachable", "NoReferenceClock")

    def test_a_network_that_came_later(self):
        with changed(self.worker, "ip address add 10.100.0.5/24 dev eth0", "ip address delete 10.100.0.5/24 dev eth0"):
            self.expect(self.worker, "ranges", "RangeCollision", saying="10.100.0.0/24")

    def test_faults_that_only_pods_see(self):
        for match, reason in (
            ("tcp dport 443", "ServiceUnreachable"), ("udp dport 53", "ClusterDNSFailed"),
            ("ip daddr 10.244.0.0/24", "PodTrafficDropped"),
        ):
            with dropping(self.worker, "prerouting", f"iifname martlet0 {match}"):
                self.assertEqual([each.get("reason") for each in self.doctor(self.worker, "service")], [reason])
        switch = "/proc/sys/net/ipv4/ip_forward"
        # Mount the setting read-only, or the node agent would enable forwarding again.
        with changed(self.worker, f"echo 0 >off; mount --bind -o ro off {switch}", f"umount {switch}"):
            self.expect(self.worker, "firewall", "ForwardingOff")

    def test_the_remedy_for_a_firewall_is_enough(self):
        rules = "type filter hook input priority 0; policy drop; iif lo accept; ct state established accept;"
        with changed(self.worker, f"nft 'table inet own {{ chain in {{ {rules} }}; }}'", "nft delete table inet own"):
            self.expect(self.first, "nodes", "NodeUnreachable")
            (finding,) = self.doctor(self.worker, "firewall")
            self.worker.machine.run(["sh", "-ec", finding["remedy"].split(": ", 1)[1]])
            self.expect(self.first, "nodes service", saying="the pod network of worker")

    def test_a_killed_doctor_leaves_no_pod(self):
        before = traces(self.worker.machine)
        with dropping(self.worker, "prerouting", "iifname martlet0"):
            doctor = self.worker.machine.start(["martlet", "doctor", "--data-dir", self.worker.data, "service"], "doctor")
            wait_until("the pod runs", lambda: self.worker.part("shim"))
            doctor.send(signal.SIGKILL)
        self.assert_no_traces(self.worker.machine, before)

    def test_a_path_that_drops_large_packets(self):
        with dropping(self.worker, "prerouting", "iifname eth0 meta l4proto != tcp meta length > 1400"):
            self.expect(self.first, "mtu", "PathMTULow", saying="1400")

    def test_other_nodes(self):
        with dropping(self.worker, "prerouting", "tcp dport 10250"):
            self.expect(self.first, "nodes", "NodeUnreachable", saying="firewall")
        with dropping(self.worker, "prerouting", "iifname eth0 meta l4proto != tcp"):
            self.expect(self.first, "nodes", "PathDown", saying="worker")
        with stopped(self.worker, self.worker.part("node")):
            self.expect(self.worker, "service", "AgentDown")
            self.expect(self.first, "nodes", "NodeNotReady")

    def test_the_store_loses_a_member_and_then_its_quorum(self):
        members = sorted(self.first.part("store"))
        with stopped(self.first, members[:1]):
            self.assertIn("StoreMemberDown", [each.get("reason") for each in self.doctor(self.first, "store")])
            with stopped(self.first, members[1:2]):
                self.expect(self.first, "store api", "NoQuorum", "APIServerNotReady", saying="1 of 3")
                self.expect(self.worker, "store", "NoQuorum")
        self.expect(self.first, "store api")

    def test_members_on_other_machines_and_one_that_has_left(self):
        second = self.cluster.join(self.cluster.install("second"))
        self.expect(self.first, "api", saying=second.address)
        with dropping(second, "prerouting", "iifname eth0 tcp dport { 2379, 6443 }"):
            self.expect(self.first, "store api", "StoreMemberDown", "APIServerUnreachable", saying=second.address)
        second.martlet("leave", "--data-dir", second.data)
        self.expect(self.first, "store api")

    def test_a_control_plane_that_has_died(self):
        self.first.stop(signal.SIGKILL)
        self.expect(self.first, "", "StoreDown", "APIServerUnreachable", "AgentDown")
        self.expect(self.worker, "", "APIServerUnreachable", "NoAPI", "ServiceUnreachable")
