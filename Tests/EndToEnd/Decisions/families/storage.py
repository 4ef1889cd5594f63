"""Binding, provisioning, attaching and reclaiming. Where two claims or pods would wait for one volume, chance would decide."""

import itertools

from actions import SELECTED_NODE
from author import step
from manifests import claim_spec, create, node, pod, storage_class, volume_spec
from objects import HOST, OWN, field, is_bound, own

CLAIMS, VOLUMES = "persistentvolumeclaims", "persistentvolumes"
BINDING_MODES = ("Immediate", "WaitForFirstConsumer")


def in_phase(phase):
    return lambda item: field(item, "status", "phase") == phase


def provisioner(a):
    if a.names(CLAIMS, in_phase("Pending")) or a.names(VOLUMES, in_phase("Released")):
        return step(["provision"])


def consumer_moves(a, ephemeral_share):
    def new_pod():
        if a.names(CLAIMS) and all(map(is_bound, a.view.all("pods"))):
            source = {"persistentVolumeClaim": {"claimName": a.choice(a.names(CLAIMS))}}
            if a.odds(ephemeral_share):
                source = {"ephemeral": {"volumeClaimTemplate": {"spec": claim_spec()}}}
            return step(["create", "pods", next(names), pod(nodeSelector={HOST: a.node()}, volumes=[{"name": "data", **source}])])

    names = (f"p{index}" for index in itertools.count())
    return {
        new_pod: 7,
        a.kubelets: 4,
        lambda: a.with_any("delete", "pods"): 2,
        lambda: a.with_any("delete", CLAIMS): 2,
        lambda: a.with_any("delete", VOLUMES): 0.7,
    }


def static_volumes(a):
    def new_volume():
        size = sizes.pop()
        name, modes = own(f"disk{size}"), a.pick(["ReadWriteOnce"], ["ReadWriteOnce"], ["ReadWriteMany"], ["ReadWriteOnce", "ReadWriteMany"])
        spec = volume_spec(name, f"{size}Gi", modes, a.pick(None, a.node())) | a.sometimes(0.1, volumeMode="Block")
        spec |= a.sometimes(0.15, claimRef={"namespace": OWN, "name": f"c{next(reservations)}"})
        return create(VOLUMES, name, spec, labels={"speed": a.pick("fast", "slow")})

    def new_claim():
        wishes = a.sometimes(0.15, selector={"matchLabels": {"speed": "fast"}}) | a.sometimes(0.15, volumeName=a.pick(own("absent"), *a.names(VOLUMES)))
        return step(create(CLAIMS, f"c{next(claims)}", claim_spec(a.pick(1, 6, 12), a.pick("ReadWriteOnce", "ReadWriteOnce", "ReadWriteMany"), **wishes)))

    def without_rivals(move):
        return lambda: len(a.names(CLAIMS, in_phase("Pending"))) < 2 and move()

    sizes, claims, reservations = a.sample(range(1, 21), 20), itertools.count(), itertools.count()
    yield step(node("n0"), node("n1"), storage_class(a.choice(BINDING_MODES), "kubernetes.io/no-provisioner"))
    yield step(*(new_volume() for _ in range(4)))
    yield from a.wander(consumer_moves(a, 0) | {
        new_claim: 5,
        without_rivals(lambda: step(new_volume())): 2,
        without_rivals(lambda: a.with_any("patch", VOLUMES, {"spec": {"claimRef": None}}, condition=in_phase("Released"))): 3,
    }, 14)


def provisioning(a):
    def new_claim():
        return create(CLAIMS, next(names), claim_spec(a.randint(1, 3), a.pick("ReadWriteOnce", "ReadWriteOncePod", "ReadWriteMany")))

    def awaits_volume(claim):
        return in_phase("Pending")(claim) and field(claim, "metadata", "annotations", SELECTED_NODE)

    def reject_node():
        """A provisioner that has no room on the selected node removes the annotation."""
        rejection = a.with_any("patch", CLAIMS, {"metadata": {"annotations": {SELECTED_NODE: None}}}, condition=awaits_volume)
        return rejection and rejection | {"quiet": 6}

    names = (f"c{index}" for index in itertools.count())
    yield step(node("n0"), node("n1"), storage_class(a.choice(BINDING_MODES), reclaim=a.pick("Delete", "Delete", "Retain")))
    yield step(new_claim())
    yield from a.wander(consumer_moves(a, 0.25) | {lambda: step(new_claim()): 2, lambda: provisioner(a): 7, reject_node: 2}, 14)


FAMILIES = (static_volumes, provisioning)
