"""Where Martlet deliberately differs from kubelet. Docs/Internals/Testing/NodeTimelines.md gives the reasons.

Nothing is skipped: for each such track or fact, Martlet must show the value that is given here.
"""

import dataclasses

from timeline import Timeline

TRACKS = {
    "sidecars-stop-last-in-reverse-order": {"pod Ready": [(1, "True"), (16, "False")]},
}
FACTS = {
    "failed-init-container": {"always.init lastState": "terminated Error 2"},
}


def expected_of_martlet(case: str, reference: Timeline) -> Timeline:
    return dataclasses.replace(reference, tracks=reference.tracks | TRACKS.get(case, {}), facts=reference.facts | FACTS.get(case, {}))
