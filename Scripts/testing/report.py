"""What a run says at its start and at its end."""

from __future__ import annotations

import os
import re
from pathlib import Path

from jobs import LOG, Job

SHOWN_LINES = 60
FAILURE = re.compile(r"^✘|Traceback|\bFAIL|\bERROR\b|Fatal error")
# Swift Testing starts the line of a skipped or cancelled test with this arrow. So do `reportSkip` and `testkit.skips`.
SKIP = re.compile(r"(?m)^➜ (.+)")


def say(text: str) -> None:
    print(f"==> {text}", flush=True)


def left_out(reasons: list[str]) -> bool:
    """Prints why tests don't run. Returns false if ALLOWED_SKIPS names a file that lacks one of the reasons."""
    if reasons:
        say("left out:\n" + "\n".join(f"  {reason}" for reason in reasons))
    if not (path := os.environ.get("ALLOWED_SKIPS")):
        return True
    allowed = re.findall(r"(?m)^[^#\n].*", Path(path).read_text())
    refused = [reason for reason in reasons if not any(text in reason for text in allowed)]
    if refused:
        say(f"these must run here, as {path} doesn't list their reasons:\n" + "\n".join(refused))
    return not refused


def excerpt(output: str) -> str:
    """The lines from each sign of a failure on, and the last ones. A script's passed cases and logs may surround them."""
    lines = output.splitlines()
    # After a hang, the last line names the test.
    lines = [line[:400] for line in lines[:-1] if not line.startswith(("◇", "✔", "↳ //"))] + lines[-1:]
    near = {index + offset for index, line in enumerate(lines) if FAILURE.search(line) for offset in range(-2, SHOWN_LINES // 3)}
    shown = {*sorted(near)[:SHOWN_LINES], *range(len(lines) - (SHOWN_LINES // 4 if near else SHOWN_LINES), len(lines))}
    return "\n".join(line if index in shown else "[...]" for index, line in enumerate(lines) if {index, index - 1} & shown)


def show_failure(job: Job) -> None:
    say(f"{job.name} failed ({job.failure}); from {job.log}:")
    print(excerpt(job.output), flush=True)


def summarize(jobs: list[Job], reasons: list[str]) -> bool:
    """Returns whether the run has passed."""
    failed = [job for job in jobs if job.failure]
    for job in failed:
        show_failure(job)
    skipped = {line for job in jobs for line in SKIP.findall(job.output)}
    is_complete = left_out(reasons + sorted(skipped))
    result = "FAILED: " + ", ".join(job.name for job in failed) if failed else "none failed"
    say(f"{sum(job.count or 1 for job in jobs)} tests, {result}. All output is in {LOG}")
    return is_complete and not failed
