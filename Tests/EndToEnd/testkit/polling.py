"""The polling loop of all suites. A suite sets its own timeout, interval and tolerated errors with `functools.partial`."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


class Failure(AssertionError):
    """Something that a test expected didn't happen."""


def wait_until(
    what: str | Callable[[], str], condition: Callable[[], T | None], seconds: float = 120, tolerate: tuple[type[Exception], ...] = (),
    *, interval: float = 0.2, error: type[BaseException] = Failure,
) -> T:
    """Calls `condition` until it returns a true value, and returns that value. Only the first call may start after `seconds`.

    An exception in `tolerate` counts as a false value; any other ends the wait. A timeout raises `error`, with `what` and the
    last value or exception as its message. If `what` is a function, only a timeout calls it.
    """
    deadline = time.monotonic() + seconds
    while True:
        try:
            if result := condition():
                return result
            last = "" if result is None or result is False else f"; last result: {result!r}"
        except tolerate as tolerated:
            last = f"; {type(tolerated).__name__}: {tolerated}"
        time.sleep(interval)
        if time.monotonic() >= deadline:
            raise error(f"timed out after {seconds:.0f} s: {what() if callable(what) else what}{last}")
