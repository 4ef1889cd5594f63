"""An operator's cluster under the observer, and the two rules that its verdict must keep during a fault and after it."""

import contextlib
import json
import re
import shutil
import struct
import subprocess
import threading
import time
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import images
import shop
import verdicts_site
from api import Object
from cluster import HEALTHY
from frame import Violation
from harness import CommandFailed
from harness.disks import Disk
from machines_host import DATA_DIR, MOUNT, DayHost, Role
from machines_operator import Operator
from verdicts_observer import Observer, Use

FAILURE_SECONDS = 60
RECOVERY_SECONDS = 360
# A fault lasts at least the first time. While a use is failing, it lasts until that is judged, or for the second.
HOLD_SECONDS = 45, 180
BACKUPS = "backups"
# As in the service's unit.
RESTART_SECONDS = 2


class VerdictDay(Operator):
    # A verdict is searched for these names, so they are no words of its sentences.
    names = "alder", "willow", "birch", "cedar"
    client_pause = 3
    observer: Observer | None = None

    def begin(self) -> None:
        self.disks: dict[DayHost, dict[str, Disk]] = {}
        self._exited_at: dict[DayHost, float] = {}
        self.found_cluster()
        shop.make_namespace(self.api, verdicts_site.NAMESPACE)
        self.api.apply(*verdicts_site.others(len(self.hosts)), *verdicts_site.site())
        self.observer = Observer(self.hosts, self.virtual_ip, str(self.options.binary), BACKUPS)
        self._wait_for_health(lambda verdict: True, "nothing")
        # The machines need a round of checks to learn which ports answer.
        time.sleep(20)

    def install(self, name: str, role: Role = Role.SERVER) -> DayHost:
        """Gives the machine disks that can fail, and a clock that can be set."""
        host = super().install(name, role)
        host.power_off()
        folders = ["data", BACKUPS] if role is Role.SERVER else ["data"]
        self.disks[host] = {folder: Disk(host.machine.disk / folder) for folder in folders}
        host.flags += [f"--preload-image={images.layout(service)}" for service in ("front", "ledger")]
        host.flags += [f"--etcd-snapshot-dir={MOUNT / BACKUPS}"] * (role is Role.SERVER)
        host.power_on()
        self.set_clock(host, 0)
        library, source = host.machine.disk / "moved_clock.so", Path(images.__file__).with_name("moved_clock.c")
        compiler = Path(shutil.which("swift")).resolve().with_name("clang")
        offset = f'-DOFFSET="{host.machine.disk / "clock"}"'
        subprocess.run([compiler, "-O2", "-shared", "-fPIC", offset, "-o", library, source], check=True)
        host.machine.run(["sh", "-c", f"echo {library} >/etc/ld.so.preload"])
        return host

    @staticmethod
    def set_clock(host: DayHost, offset_seconds: int) -> None:
        # Processes have the file mapped, so it must never be empty.
        (file := host.machine.disk / "clock").touch()
        with file.open("r+b") as clock:
            clock.write(struct.pack("q", offset_seconds))

    def check(self) -> None:
        self.check_writes()

    def end(self) -> None:
        pass

    def close(self) -> None:
        if self.observer:
            self.observer.close()
        super().close()

    def discard(self, host_disk: Path) -> None:
        for disks in self.disks.values():
            for disk in disks.values():
                if disk.mount_point.parent == host_disk:
                    disk.unmount()
        super().discard(host_disk)

    # A fault's course

    def suffer(
        self, fault: contextlib.AbstractContextManager[object], culprit: str, is_named: Callable[[Object], bool],
        meanwhile: Callable[[], object] = lambda: None,
    ) -> None:
        """Keeps a fault up, removes it, and waits for health. `is_named` finds the culprit in a verdict."""
        judged: set[str] = set()
        with fault:
            began = time.monotonic()
            while (age := time.monotonic() - began) < HOLD_SECONDS[0] or (
                age < HOLD_SECONDS[1] and not judged and self.observer.failing()
            ):
                with self._keeping_up(meanwhile):
                    if uses := [use for use in self.observer.failing(FAILURE_SECONDS) if use.name not in judged]:
                        judged |= self._judge(uses, is_named, culprit)
                    time.sleep(1)
            if not judged:
                self.note(f"  no use has failed for a minute; {self._describe(self._verdicts())}")
            self.count("faults that users feel" if judged else "faults that users don't feel for a minute")
        self.note("  the fault is removed")
        self._wait_for_health(is_named, culprit)

    @contextlib.contextmanager
    def _keeping_up(self, meanwhile: Callable[[], object] = lambda: None) -> Iterator[None]:
        """Does a service manager's work, and the fault's, while the judge waits for something else."""
        is_done = threading.Event()

        def repeat() -> None:
            while True:
                meanwhile()
                self._restart_services()
                if is_done.wait(0.5):
                    return

        with ThreadPoolExecutor(1) as thread:
            work = thread.submit(repeat)
            try:
                yield
            finally:
                is_done.set()
            work.result()

    def _restart_services(self) -> None:
        for host in self.hosts:
            if host.is_on and host.service and not host.is_running:
                if time.monotonic() - self._exited_at.setdefault(host, time.monotonic()) >= RESTART_SECONDS:
                    del self._exited_at[host]
                    host.start_service(["martlet", "up"])

    def _wait_for_health(self, is_named: Callable[[Object], bool], culprit: str) -> None:
        began = judged_at = time.monotonic()
        with self._keeping_up():
            while True:
                asked_at = time.monotonic()
                if (uses := self.observer.failing(FAILURE_SECONDS)) and asked_at - judged_at > 15:
                    self._judge(uses, is_named, culprit)
                    judged_at = asked_at
                is_working = not self.observer.failing() and self.observer.has_tried_all(since=began)
                if is_working or asked_at - began > RECOVERY_SECONDS:
                    verdicts = self._verdicts()
                    if is_working and all(verdict and verdict["verdict"] == "healthy" for verdict in verdicts.values()):
                        return self.note(f"  healthy after {asked_at - began:.0f} s")
                    if asked_at - began > RECOVERY_SECONDS:
                        uses = self._list(self.observer.failing())
                        raise Violation("health returns", f"{uses or 'all uses work'}, and {self._dump(verdicts)}")
                time.sleep(3)

    # The verdict

    def _judge(self, uses: list[Use], is_named: Callable[[Object], bool], culprit: str) -> set[str]:
        """Checks the verdicts against uses that have failed for a minute. Returns those that failed throughout."""
        starts = [use.failing_since for use in uses]
        verdicts = self._verdicts()
        answered_at = time.monotonic()
        # A use that works again may have done so before the verdict was made.
        while not any(use.tried_at > answered_at and use.failing_since == start for use, start in zip(uses, starts)):
            if all(use.failing_since != start for use, start in zip(uses, starts)):
                return set()
            time.sleep(0.5)
        uses = [use for use, start in zip(uses, starts) if use.failing_since == start]
        self.note(f"  failed for a minute: {', '.join(use.name for use in uses)}; {self._describe(verdicts)}")
        answers = {host: verdict for host, verdict in verdicts.items() if verdict}
        if wrong := {host: each for host, each in answers.items() if each["verdict"] in ("healthy", "starting")}:
            raise Violation("failures are reported", f"{self._list(uses)}, but {self._dump(wrong)}")
        # A worker is only given the headlines, and a machine that reaches no API server can say only that.
        whole = {host: verdict for host, verdict in answers.items() if "nodes" in verdict}
        if wrong := {host: verdict for host, verdict in whole.items() if not is_named(verdict)}:
            raise Violation("the culprit is named", f"{self._list(uses)}, but {self._dump(wrong)} lacks {culprit}")
        if not whole:
            raise Violation("the culprit is named", f"one fault has left no server with a verdict: {self._dump(verdicts)}")
        return {use.name for use in uses}

    def _verdicts(self) -> dict[DayHost, Object | None]:
        with ThreadPoolExecutor(len(self.hosts)) as threads:
            return dict(zip(self.hosts, threads.map(self._verdict, self.hosts)))

    @staticmethod
    def _verdict(host: DayHost) -> Object | None:
        """Returns None if the machine doesn't answer."""
        words = ["status", "-o", "json"] if host.role is Role.SERVER else ["doctor", "cluster", "--json"]
        try:
            outcome = host.machine.run(["martlet", *words, f"--data-dir={DATA_DIR}"], check=False, seconds=20)
            answer = json.loads(outcome.output)
        except (CommandFailed, ValueError):
            return None
        if host.role is Role.SERVER:
            return answer
        causes = [finding["cause"] for finding in answer["findings"]]
        return {"verdict": "healthy" if causes == [HEALTHY] else "not healthy", "headlines": causes}

    @staticmethod
    def _describe(verdicts: dict[DayHost, Object | None]) -> str:
        texts: dict[str, list[str]] = {}
        for host, verdict in verdicts.items():
            texts.setdefault(". ".join(verdict["headlines"]) if verdict else "no answer", []).append(str(host))
        return "; ".join(f"{', '.join(hosts)}: {text}" for text, hosts in texts.items())

    @staticmethod
    def _dump(verdicts: dict[DayHost, Object | None]) -> str:
        return "".join(f"\n  {host} says {json.dumps(verdict)}\n" for host, verdict in verdicts.items())

    @staticmethod
    def _list(uses: list[Use]) -> str:
        return "".join(f"\n  {use.name} has failed for {use.failed_for():.0f} s: {use.error}" for use in uses)


def failing_objects(verdict: Object) -> list[Object]:
    return [item for item in verdict["applications"]["items"] if item["failing"]]


def names_machine(host: DayHost, or_pods: Collection[str] = ()) -> Callable[[Object], bool]:
    """A machine is named if a fault is about it, not if it is only listed or is the witness of another's fault."""

    def is_named(verdict: Object) -> bool:
        faults = [fault.get("machine") or fault["cause"] for fault in verdict.get("faults", [])]
        nodes = [node["name"] for node in verdict["nodes"].get("items", [])] + verdict["nodes"].get("silent", [])
        members = [member for member in verdict.get("store", {}).get("members", []) if member["role"] == "silent"]
        objects = failing_objects(verdict)
        text = json.dumps([faults, nodes, members, [item["cause"] for item in objects]])
        is_in_text = re.search(rf"\b({host.name}|{re.escape(host.address)})\b", text)
        return bool(is_in_text) or any(item.get("pod") in or_pods for item in objects)

    return is_named


def names_object(kind: str, name: str) -> Callable[[Object], bool]:
    """An object is named if it is failing, or is in the cause of one that is."""

    def is_named(verdict: Object) -> bool:
        return any(
            (item["kind"], item["name"]) == (kind, name) or re.search(rf"{kind} (\S+/)?{name}\b", item["cause"])
            for item in failing_objects(verdict)
        )

    return is_named
