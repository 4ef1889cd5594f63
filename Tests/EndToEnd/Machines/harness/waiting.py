"""Waiting for a condition."""

import time
from typing import Callable, TypeVar

T = TypeVar("T")


class Failure(AssertionError):
    """Something that a test expected didn't happen."""


def wait_until(
    what: str, condition: Callable[[], T | None], seconds: float = 120, tolerate: tuple[type[Exception], ...] = ()
) -> T:
    """Returns the first true result of `condition`. An error in `tolerate` means "not yet"."""
    deadline = time.monotonic() + seconds
    while True:
        reason = ""
        try:
            if result := condition():
                return result
        except tolerate as error:
            reason = f": {error}"
        if time.monotonic() > deadline:
            raise Failure(f"waited {seconds:.0f} s in vain until {what}{reason}")
        time.sleep(0.2)
