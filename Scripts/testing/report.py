"""What a run says at its start and at its end."""

from __future__ import annotations

import os
import re
from pathlib import Path

from jobs import LOG, Job

SHOWN_LINES = 60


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


def summarize(jobs: list[Job], reasons: list[str]) -> bool:
    """Returns whether the run has passed."""
    failed = [job for job in jobs if job.failure]
    for job in failed:
        say(f"{job.name} failed ({job.failure}); from {job.log}:")
        lines = job.output.splitlines()
        # After a hang, the last line names the test.
        lines = [line[:400] for line in lines[:-1] if not line.startswith(("◇", "✔", "↳ //"))] + lines[-1:]
        if len(lines) > SHOWN_LINES:
            lines[SHOWN_LINES // 3:-SHOWN_LINES * 2 // 3] = ["[...]"]
        print("\n".join(lines))
    skipped = {line for job in jobs for line in re.findall(r"(?m)^➜ (.* skipped[:.].*)", job.output)}
    is_complete = left_out(reasons + sorted(skipped))
    result = "FAILED: " + ", ".join(job.name for job in failed) if failed else "none failed"
    say(f"{sum(job.count or 1 for job in jobs)} tests, {result}. All output is in {LOG}")
    return is_complete and not failed
