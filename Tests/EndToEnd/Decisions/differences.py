"""Compares traces, and separates Kubernetes' own races and ties from differences."""

import dataclasses

import known
from facts import differing, grade_of


@dataclasses.dataclass
class Difference:
    """One fact after one step, with the traces of the tested side and of Kubernetes."""

    tested: dict
    reference: dict
    index: int
    key: str
    # Whether Kubernetes, too, has given the tested side's value in another run.
    is_race: bool = False

    def __post_init__(self):
        self.grade, self.topic, self.subject = self.key.split("|")
        self.our_facts, self.their_facts = self.tested["facts"][self.index], self.reference["facts"][self.index]
        self.ours, self.theirs = self.our_facts.get(self.key, []), self.their_facts.get(self.key, [])
        # The scenario's actions up to this step.
        self.actions = [action for step in self.tested["steps"][: self.index + 1] for action in step["actions"]]
        self.row = known.row_for(self)

    @property
    def is_open(self):
        return not self.is_race and not self.row

    def recurs_in(self, trace):
        """Whether another run came to this step with all the tested side's decisions, and has its value."""
        if len(trace["facts"]) <= self.index:
            return False
        keys = differing(trace["facts"][self.index], self.our_facts)
        return self.key not in keys and "decision" not in map(grade_of, keys)


def compare(tested, reference):
    """Returns each difference at the step where it begins. Where a decision differs, the other facts only follow from it."""
    found, earlier = [], set()
    for index, (ours, theirs) in enumerate(zip(tested["facts"], reference["facts"])):
        keys = differing(ours, theirs)
        keys = {key for key in keys if grade_of(key) == "decision"} or keys
        present = {(key, str(ours.get(key)), str(theirs.get(key))) for key in keys}
        found += [Difference(tested, reference, index, key) for key, _, _ in sorted(present - earlier)]
        earlier = present
    # Events are sent in the background, so one that has arrived by the end was only late.
    return [one for one in found if one.grade != "event" or one.key in differing(ours, theirs)]


class Outcome:
    """What became of one scenario."""

    def __init__(self, tested, reference, grades):
        self.name, self.tested, self.reference, self.grades = tested["name"], tested, reference, grades
        self.error = tested["error"] or (reference["error"] and "while recording: " + reference["error"])
        self.differences = compare(tested, reference)

    def failures(self):
        return [one for one in self.differences if one.is_open and one.grade in self.grades]

    def disputed_part(self):
        """Returns the tested side's trace up to its last failure."""
        return self.tested | {"facts": self.tested["facts"][: self.failures()[-1].index + 1]}

    def excuse_races(self, rerun):
        for one in self.differences:
            one.is_race |= one.is_open and one.recurs_in(rerun)

    @property
    def result(self):
        if self.error:
            return "not run"
        if self.failures():
            return "different"
        judged = [one for one in self.differences if one.grade in self.grades]
        return "known" if any(one.row for one in judged) else "race" if judged else "same"
