"""A day of mistakes on three machines and a worker, each undone as the manual says."""

import json
import shutil
import signal
import time

import images
import shop
from cluster import NODE_READY, Host
from day import Day
from harness import Failure, Outcome, wait_until
from report import HEADING

# Stand-ins for systemd, which the machines lack. A restart is recorded, and ends with the status in $RESTART.
SYSTEMD = {
    "systemctl": 'case "$*" in *ActiveState*) echo active ;; *MainPID*) echo "$MAIN_PID" ;; esac',
    "deb-systemd-invoke": 'echo "asked to $1"; exit "${RESTART:-0}"',
}


def expect(text: str, *parts: str) -> None:
    if missing := [part for part in parts if part not in text]:
        raise Failure(f"{missing} isn't in: {text}")


def command(host: Host, *words: str) -> str:
    outcome = host.martlet(*words, "--data-dir", host.data)
    return outcome.output + outcome.errors


class BadDay(Day):
    def run(self) -> None:
        print(HEADING)
        older = self.cluster.build
        a, b, c = self.install()
        self.deploy()
        self.upgrade("upgrade", self.newer)
        self.use_what_is_new(a)
        self.upgrade("back to the older release", older)
        self.upgrade("upgrade again", self.newer)
        self.install_package_while_one_is_down(b, c)
        worker = self.add_worker()
        self.undelete(b)
        self.restore_in_place(a, worker)

    def use_what_is_new(self, host: Host) -> None:
        """Leaves the files of a trial restore and of a volume's trash for the older release to find."""
        with self.planned("a trial restore, a deleted volume"):
            expect(command(host, "version"), "you can go back to release")
            shop.make_namespace(host.api, "scratch")
            host.api.apply(shop.ledger("scratch"))
            host.kubectl("wait", "-n", "scratch", "--for=jsonpath={.status.readyReplicas}=1", "sts/ledger", "--timeout=90s")
            host.kubectl("delete", "namespace", "scratch")
            wait_until("status shows the trash", lambda: "1 deleted volume" in self._status(host))
            wait_until("a trial restore", lambda: "a trial restore reached" in self._status(host), 150)

    @staticmethod
    def _status(host: Host) -> str:
        return host.martlet("status", "--data-dir", host.data, check=False).output

    def install_package_while_one_is_down(self, host: Host, absent: Host) -> None:
        def postinst(*variables: str) -> Outcome:
            (pid,) = host.part("up")
            script = images.REPOSITORY / "Packaging/debian/postinst"
            return host.machine.run(["env", f"MAIN_PID={pid}", *variables, script, "configure"], check=False)

        with self.planned("the package, while a member is down"):
            host.machine.run(["mkdir", "-p", "/run/systemd/system"])
            for name, text in SYSTEMD.items():
                (host.machine.programs / name).write_text(f"#!/bin/sh\n{text}\n")
                (host.machine.programs / name).chmod(0o755)
            absent.stop(signal.SIGTERM)
            refused, forced = postinst(), postinst("MARTLET_FORCE_RESTART=1")
            absent.up()
            outcomes = [(each.status, each.output) for each in (refused, forced, postinst(), postinst("RESTART=1"))]
            expect(refused.errors, "would lose its quorum", absent.address)
            restarted = "asked to restart\n"
            if outcomes != [(1, ""), (0, restarted), (0, restarted), (1, restarted)]:
                raise Failure(f"the package's script ended with {outcomes}")
            host.machine.run(["rmdir", "/run/systemd/system"])

    def add_worker(self) -> Host:
        with self.step("join a worker"):
            worker = self.cluster.join_worker(self.cluster.install("w"))
            first = self.cluster.control_plane[0]
            first.kubectl("label", "node", worker.name, "disk=ssd")
            first.kubectl("taint", "node", worker.name, "only=db:NoSchedule")
            self.check()
        return worker

    def undelete(self, host: Host) -> None:
        with self.step("delete the namespace, undelete it"):
            self.load.remove()
            host.kubectl("delete", "namespace", shop.NAMESPACE)
            manifests = host.machine.disk / "shop.yaml"
            printed = host.martlet("undelete", "namespace", shop.NAMESPACE, "--data-dir", host.data)
            expect(printed.errors, "with its data on the node")
            manifests.write_text(printed.output)
            host.kubectl("apply", "-f", str(manifests))
            self._serve_again(host)

    def restore_in_place(self, first: Host, worker: Host) -> None:
        """The restore goes back to before a deletion whose volume is in the trash by now."""
        with self.step("delete it again, restore the cluster"):
            self.load.remove()
            moment = time.strftime("%F %T", time.localtime(time.time() + 1))
            time.sleep(2)
            first.kubectl("delete", "namespace", shop.NAMESPACE)
            expect(command(first, "snapshot", "verify"), "a, b, c, w")
            expect(command(first, "snapshot", "restore", "--to-time", moment, "--dry-run"), "is newer by", "statefulsets")
            for host in reversed(self.cluster.hosts):
                command(host, "down")
            command(first, "snapshot", "restore", "--to-time", moment)
            others, self.cluster.control_plane = self.cluster.control_plane[1:], []
            self.cluster.found(first)
            for host in others:
                for name in "store", "pki":
                    shutil.rmtree(host.data / name)
                (host.data / "machine.json").unlink()
                self.cluster.join(host)
            worker.launch(["martlet", "up"]).wait_for_text(NODE_READY)
            self._serve_again(first)
            expect(json.dumps(first.api.get("Node", worker.name)), '"disk": "ssd"', '"key": "only"')

    def _serve_again(self, host: Host) -> None:
        """The ledger must still have all its entries."""
        self.shop.wait_until_complete(host.api)
        self.serve(*self.cluster.control_plane)
        self.check()
