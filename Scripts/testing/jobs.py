"""Runs suites and scripts as processes, several at a time, and collects their output."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import re
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from tools import Tool

# A long test may call Scripts/test itself. That run's logs lie beside the log of the test.
STEM = os.environ.get("MARTLET_TEST_LOG_STEM", ".build/test")
LOG = Path(f"{STEM}.log")
LOGS = Path(f"{STEM}-logs")
# A suite that hangs fails, so that the others are still reported.
SILENT_MINUTES = 25
# Most suites wait more than they compute. One more may start when this much of a core was spare for so many seconds.
SPARE_CORES, SPARE_SECONDS = 0.7, 2


def descendants(pid: int) -> list[int]:
    children: list[int] = []
    with contextlib.suppress(OSError):
        for task in os.listdir(f"/proc/{pid}/task"):
            with contextlib.suppress(OSError):
                children += map(int, Path(f"/proc/{pid}/task/{task}/children").read_text().split())
    return children + [descendant for child in children for descendant in descendants(child)]


@dataclasses.dataclass(eq=False)
class Job:
    name: str
    command: list[str]
    tools: set[Tool]
    # The number of Swift tests that it must report; 0 for a script.
    count: int = 0
    # Whether it gets only the processor time that other jobs leave. Their tests have timeouts.
    is_background: bool = False
    process: subprocess.Popen[bytes] | None = None
    began: float = 0
    seconds: float = 0
    failure: str = ""

    @property
    def log(self) -> Path:
        return LOGS / (re.sub(r"[/ ]", ".", self.name) + ".log")

    @property
    def output(self) -> str:
        return self.log.read_text(encoding="utf-8", errors="replace")

    def start(self) -> None:
        def prepare() -> None:
            if not self.is_background:
                return os.setpgrp()
            # With autogroups the kernel shares processors among sessions first, and test clusters run in their own.
            os.setsid()
            with contextlib.suppress(OSError):
                Path("/proc/self/autogroup").write_text("19")
            os.nice(19)
            with contextlib.suppress(OSError):
                os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))

        LOGS.mkdir(parents=True, exist_ok=True)
        self.began = time.monotonic()
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=prepare,
                                            env=os.environ | {"MARTLET_TEST_LOG_STEM": str(self.log.with_suffix(".all"))})

    def stop(self, number: int) -> None:
        if self.process and self.process.poll() is None:
            # Tests start programs in process groups of their own.
            for pid in descendants(self.process.pid):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)
            os.killpg(self.process.pid, number)

    def poll(self) -> bool:
        """Returns whether the job has ended, and then has its result."""
        assert self.process
        if self.count and time.time() - self.log.stat().st_mtime > SILENT_MINUTES * 60:
            self.failure = f"no output for {SILENT_MINUTES} minutes"
            self.stop(signal.SIGKILL)
        status = self.process.poll()
        if status is None:
            return False
        self.seconds = time.monotonic() - self.began
        if status != 0:
            self.failure = self.failure or f"exit status {status}"
        elif self.count and f"Test run with {self.count} test" not in self.output:
            self.failure = f"it did not run its {self.count} tests"
        return True


def may_start(job: Job, running: list[Job], width: int, extra: int = 0) -> bool:
    """`width` counts the cores. Up to `extra` more jobs may run, but those don't raise the limits of scarce tools."""
    if job.is_background:
        return sum(other.is_background for other in running) < width
    others = [other for other in running if not other.is_background]
    limits = {tool: 1 if tool.exclusive else max(1, width // tool.cores) for tool in job.tools if tool.exclusive or tool.cores > 1}
    return len(others) < width + extra and all(sum(tool in other.tools for other in others) < limit for tool, limit in limits.items())


def spare_seconds() -> float:
    """The time that this process's cores have spent idle, waiting for the disk, or on niced work such as background jobs."""
    cores = {f"cpu{core}" for core in os.sched_getaffinity(0)}
    rows = [row for row in map(str.split, Path("/proc/stat").read_text().splitlines()) if row[0] in cores]
    # If the whole run is niced, niced time is the tests' own.
    columns = (4, 5) if os.nice(0) > 0 else (2, 4, 5)
    return sum(int(row[column]) for row in rows for column in columns) / os.sysconf("SC_CLK_TCK")


class Pool:
    def __init__(self, on_failure: Callable[[Job], None] = lambda _: None) -> None:
        self.on_failure = on_failure
        self.running: list[Job] = []
        self.ended: list[Job] = []
        LOG.parent.mkdir(parents=True, exist_ok=True)
        LOG.write_text("")

    def run(self, jobs: list[Job], width: int, extra: int = 0) -> None:
        """Starts jobs in their order, and returns when only background jobs are left.

        `width` jobs run at a time, and up to `extra` more while the cores have time to spare.
        """
        waiting = list(jobs)
        since, spare = time.monotonic(), spare_seconds()
        while waiting or not all(job.is_background for job in self.running):
            has_spare_time = False
            if (elapsed := time.monotonic() - since) >= SPARE_SECONDS:
                has_spare_time = spare_seconds() - spare >= SPARE_CORES * elapsed
                since, spare = time.monotonic(), spare_seconds()
            for job in list(waiting):
                if may_start(job, self.running, width, extra if has_spare_time else 0):
                    # Only an extra job restarts the measurement, or a row of short jobs would keep it from ending.
                    if not may_start(job, self.running, width):
                        has_spare_time, since, spare = False, time.monotonic(), spare_seconds()
                    waiting.remove(job)
                    self.running.append(job)
                    job.start()
            self.collect()

    def drain(self) -> None:
        while self.running:
            self.collect()

    def stop(self) -> None:
        for job in self.running:
            job.stop(signal.SIGTERM)

    def collect(self) -> None:
        time.sleep(0.1)
        for job in [job for job in self.running if job.poll()]:
            self.running.remove(job)
            self.ended.append(job)
            line = f"{'FAILED' if job.failure else 'ok':6} {job.seconds:6.1f} s  {job.name}"
            print(line, flush=True)
            if job.failure:
                self.on_failure(job)
            with LOG.open("a", encoding="utf-8") as log:
                log.write(f"{job.output}{line}\n")
