"""The record of one case on one kind of node."""

import dataclasses
import json
import threading
import time
from pathlib import Path
from typing import Any

# Seconds since the case's first container started, and what was observed then.
Entry = tuple[float, str]


@dataclasses.dataclass
class Timeline:
    # The hash of the case's source, by which an outdated record is recognized.
    fingerprint: str
    seconds: float
    # The entries for each subject, such as a pod's readiness or a container's signals.
    tracks: dict[str, list[Entry]]
    # What was true at the end: statuses, events' reasons, and whatever else the case has looked at.
    facts: dict[str, Any]
    # Why the case didn't reach its end.
    error: str | None = None

    @classmethod
    def load(cls, path: Path) -> "Timeline":
        return cls(**json.loads(path.read_text()))

    def save(self, path: Path) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(dataclasses.asdict(self), indent=1))


class Recorder:
    """Collects a running case's entries from all threads, on the monotonic clock."""

    def __init__(self) -> None:
        self.first_start: float | None = None
        self._tracks: dict[str, list[Entry]] = {}
        self._lock = threading.RLock()

    def add(self, track: str, value: str) -> None:
        with self._lock:
            self._tracks.setdefault(track, []).append((time.monotonic(), value))
            if value == "start" and self.first_start is None:
                self.first_start = time.monotonic()

    def add_change(self, track: str, value: str, initial: str = "") -> None:
        """Adds an entry only if the value differs from the track's last one, or from `initial` in an empty track."""
        with self._lock:
            if value != (self._tracks[track][-1][1] if track in self._tracks else initial):
                self.add(track, value)

    def tracks(self, origin: float) -> dict[str, list[Entry]]:
        with self._lock:
            return {name: [(round(at - origin, 1), value) for at, value in entries] for name, entries in self._tracks.items()}
