"""Compares two timelines of a case."""

from itertools import zip_longest

from timeline import Entry, Timeline

# A kubelet polls its runtime once a second, and kube-proxy writes its rules once a second.
TOLERANCE_SECONDS = 3
# Those delays add up with each start and exit, so the tolerance grows by this share of the case's clock.
TOLERANCE_SHARE = 0.1
# Requests that follow each other within this time count as one. Their number depends on how often a kubelet syncs the pod.
BURST_SECONDS = 3


def differences(expected: Timeline, actual: Timeline, slack: float) -> dict[str, tuple[str, str]]:
    """Returns both sides' texts for each track or fact that differs."""
    if expected.error or actual.error:
        return {"error": (str(expected.error), str(actual.error))}
    found = {}
    for name in sorted(expected.tracks | actual.tracks):
        left, right = (_merge_bursts(side.tracks.get(name, [])) for side in (expected, actual))
        if not all(_agree(*pair, expected.seconds, slack) for pair in zip_longest(left, right)):
            found[name] = describe(left), describe(right)
    for name in sorted(expected.facts | actual.facts):
        if expected.facts.get(name) != actual.facts.get(name):
            found[name] = str(expected.facts.get(name)), str(actual.facts.get(name))
    return found


def describe(entries: list[Entry]) -> str:
    return ", ".join(f"{value} at {at}" for at, value in entries) or "nothing"


def _agree(left: Entry | None, right: Entry | None, end: float, slack: float) -> bool:
    # An entry that one side lacks may have come just after the end.
    (left_time, left_value), (right_time, right_value) = left or (end, right[1]), right or (end, left[1])
    tolerance = TOLERANCE_SECONDS + TOLERANCE_SHARE * max(0, min(left_time, right_time)) + slack
    return left_value == right_value and abs(left_time - right_time) <= tolerance


def _merge_bursts(entries: list[Entry]) -> list[Entry]:
    merged: list[Entry] = []
    for at, value in entries:
        if not (merged and value == "request" and at - merged[-1][0] <= BURST_SECONDS):
            merged.append((at, value))
    return merged
