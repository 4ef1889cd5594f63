"""The table of a day, and the marks that its steps must meet."""

import collections
from dataclasses import dataclass, field

from load import Tally

_ROW = "{:<34} {:>7} {:>9} {:>9} {:>14}  {}"
HEADING = _ROW.format("step", "took", "requests", "failures", "longest pause", "mark")


@dataclass
class Step:
    name: str
    began: float
    # For how many seconds from its beginning requests may fail. None in planned steps.
    allowance: float | None = None
    ended: float = 0
    tally: Tally = Tally(0, [], 0)
    # What went wrong besides requests.
    faults: list[str] = field(default_factory=list)

    @property
    def outage(self) -> float:
        """The time from its beginning to the end of the last failed request."""
        return self.tally.failures[-1].ended - self.began if self.tally.failures else 0

    @property
    def has_too_many_failures(self) -> bool:
        return bool(self.tally.failures) and (self.allowance is None or self.outage > self.allowance)

    @property
    def is_met(self) -> bool:
        return not self.faults and not self.has_too_many_failures

    def lines(self) -> list[str]:
        mark = "met" if self.is_met else "MISSED"
        if self.allowance is not None:
            mark += f": failures for {self.outage:.1f} s of {self.allowance:.0f} s allowed"
        tally = self.tally
        figures = [tally.requests, len(tally.failures), f"{tally.longest_pause:.2f} s"] if tally.requests else ["-"] * 3
        details = self.faults + (self._failures_by_kind() if self.has_too_many_failures else [])
        return [_ROW.format(self.name, f"{self.ended - self.began:.1f} s", *figures, mark)] + [
            f"    {line}" for detail in details for line in detail.splitlines()
        ]

    def _failures_by_kind(self) -> list[str]:
        times = collections.defaultdict(list)
        for request in self.tally.failures:
            times[f"{request.label}: {request.error}"].append(request.began - self.began)
        return [f"{len(at)} from {at[0]:.1f} s to {at[-1]:.1f} s: {kind}" for kind, at in times.items()][:12]
