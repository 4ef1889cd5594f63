"""What one object may answer to concurrent requests: a sequential model, and the search for an order that explains a history."""

import dataclasses
import functools

FINALIZER = "example.com/held"
OK, CREATED, NOT_FOUND, INVALID = (200, ""), (201, ""), (404, "NotFound"), (422, "Invalid")
CONFLICT, EXISTS = (409, "Conflict"), (409, "AlreadyExists")


@dataclasses.dataclass(frozen=True)
class State:
    """The part of an object that the clients change. In a prediction, None stands for a value that the server chooses."""

    uid: str | None
    version: int | None
    notes: frozenset
    is_held: bool = False
    is_deleting: bool = False

    @classmethod
    def of(cls, body):
        """Returns None for a Status."""
        if body.get("kind") == "Status":
            return None
        metadata = body["metadata"]
        return cls(metadata["uid"], int(metadata["resourceVersion"]), frozenset(metadata["annotations"].items()),
                   FINALIZER in metadata.get("finalizers", []), "deletionTimestamp" in metadata)


@dataclasses.dataclass
class Call:
    verb: str
    # The client's annotation, with a value that no other call writes.
    note: tuple
    # The resourceVersion that the request names as its precondition.
    version: int | None = None
    start: float = 0
    end: float = 0
    answer: tuple = ()
    shown: State | None = None
    message: str = ""

    def __str__(self):
        return f"{self.start:.4f}-{self.end:.4f} {self.verb} {self.note} if {self.version}: {self.answer} {self.shown or self.message}"


def predict(kind, state, call):
    """Returns the answer, the object in it, and whether the object exists afterwards."""
    only_note = frozenset({("base", "1"), call.note})
    if state is None:
        if call.verb in ("create", "apply") or call.verb == "replace" and kind.creates_on_update:
            return CREATED, State(None, None, only_note), True
        # An update names a UID, which is a precondition of the creation.
        return CONFLICT if call.verb == "update" and kind.creates_on_update else NOT_FOUND, None, False
    if call.verb == "create":
        return EXISTS, None, True
    if call.verb == "replace" and kind.needs_version:
        return INVALID, None, True
    if call.version not in (None, state.version):
        return CONFLICT, None, True
    if call.verb in ("get", "no-op"):
        return OK, state, True
    if call.verb in ("delete", "guarded delete"):
        if not state.is_held:
            return OK, None, False
        return OK, state if state.is_deleting else dataclasses.replace(state, version=None, is_deleting=True), True
    notes = only_note if call.verb == "replace" else frozenset(dict([*state.notes, call.note]).items())
    is_held = call.verb == "hold" or state.is_held and call.verb not in ("release", "replace")
    return OK, State(state.uid, None, notes, is_held, state.is_deleting), is_held or not state.is_deleting


def successors(kind, state, call, has_races):
    """Yields the states that the object can have after a call that got its answer in `state`."""
    if has_races and call.answer == OK:
        # kube-apiserver decides on a removal by one revision, and then removes whatever has the name, or nothing.
        is_delete, shown = call.verb == "delete", call.shown
        if is_delete and state and not (shown and shown.is_deleting) or shown and shown.is_deleting and not shown.is_held:
            yield None
    answer, shown, exists = predict(kind, state, call)
    if answer != call.answer:
        return
    if shown is None:
        yield state if exists else None
    elif call.shown and call.shown == dataclasses.replace(
            shown, uid=shown.uid or call.shown.uid, version=shown.version or call.shown.version):
        if not exists:
            yield None
        elif shown.version or state is None or call.shown.version > state.version:
            yield call.shown


def is_linearizable(kind, calls, has_races):
    """Whether the calls have an order that respects their times, and in which the model gives each its answer."""

    @functools.cache
    def search(state, left):
        if not left:
            return True
        first_end = min(calls[index].end for index in left)
        return any(search(after, left - {index}) for index in left if calls[index].start <= first_end
                   for after in successors(kind, state, calls[index], has_races))

    return search(None, frozenset(range(len(calls))))


def watch_problems(calls, events):
    """Compares one object's events, which are pairs of a type and a state, with the calls' responses."""
    versions = [state.version for _, state in events]
    if versions != sorted(set(versions)):
        yield f"events are repeated or out of order: {versions}"
    stored = {state for change, state in events if change != "DELETED"}
    for call in calls:
        is_removal = call.shown and (not call.shown.is_held if call.shown.is_deleting else "delete" in call.verb)
        if call.shown and not is_removal and call.shown not in stored:
            yield f"no event shows {call}"
    refused = {call.note for call in calls if call.answer[0] >= 300}
    for _, state in events:
        if state.notes & refused:
            yield f"an event shows a refused write: {state}"
