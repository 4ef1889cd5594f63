"""The garbage collector, on a random graph of ConfigMaps."""

from author import step
from manifests import FINALIZER, owner
from objects import is_terminating


def garbage(a):
    def is_kept(item):
        return is_terminating(item) and FINALIZER in item["metadata"].get("finalizers", [])

    names, graph = [f"m{index}" for index in range(10)], []
    for index, name in enumerate(names):
        parents = a.sample(names[:index], min(index, a.pick(0, 1, 1, 1, 2)))
        finalizers = [FINALIZER] * a.odds(0.25) + [a.pick("orphan", "foregroundDeletion")] * a.odds(0.25)
        references = [owner(parent, blockOwnerDeletion=a.odds(0.6)) for parent in parents]
        graph.append(["create", "configmaps", name, {"metadata": {"ownerReferences": references, "finalizers": finalizers}}])
    yield step(*graph)
    yield from a.wander({
        lambda: a.with_any("delete", "configmaps", a.pick("Foreground", "Foreground", "Background", "Orphan", None)): 4,
        lambda: a.with_any("remove_finalizer", "configmaps", FINALIZER, condition=is_kept): 3,
        lambda: a.with_any("patch", "configmaps", {"metadata": {"ownerReferences": None}}): 0.5,
    }, 8)


FAMILIES = (garbage,)
