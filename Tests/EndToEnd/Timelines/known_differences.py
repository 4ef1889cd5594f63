"""Where Martlet deliberately differs from Kubernetes. Docs/Internals/Testing/NodeTimelines.md gives the reasons.

Nothing is skipped: for each such track or fact, Martlet must show the value that is given here.
"""

import dataclasses

from timeline import Timeline

TRACKS = {
    "sidecars-stop-last-in-reverse-order": {"pod Ready": [(1, "True"), (16, "False")]},
    "shortened-grace-period": {"pod Ready": [(0, "True"), (14, "False")], "pod phase": [(0, "Running"), (14, "Failed"), (14, "removed")]},
    "deletion-during-post-start": {
        "pod Ready": [], "pod phase": [(5, "Succeeded"), (5, "removed")], "pod.main": [(0, "start"), (5, "preStop"), (5, "TERM")]},
    "written-endpoints": {"service": [(6, "pod"), (16, "refused"), (28, "pod"), (38, "refused")]},
    "udp-client-with-one-source-port": dict.fromkeys(("answer", "node-port"), [(9, "old"), (19, "new"), (29, "silence")]),
}
FACTS = {
    "failed-init-container": {"always.init lastState": "terminated Error 2"},
    "deletion-during-a-back-off": {"pod.main lastState": "terminated Error 1"},
    "http-post-start": {"fallback event LifecycleHTTPFallback": "Warning"},
}


def expected_of_martlet(case: str, reference: Timeline) -> Timeline:
    return dataclasses.replace(reference, tracks=reference.tracks | TRACKS.get(case, {}), facts=reference.facts | FACTS.get(case, {}))
