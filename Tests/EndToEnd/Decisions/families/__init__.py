"""The families of scenarios, by name. `author.py` says how one is written."""

from . import autoscaling, batch, nodes, ownership, pairs, quotas, scheduling, services, storage, workloads

FAMILIES = {
    family.__name__: family
    for module in (workloads, batch, autoscaling, services, nodes, ownership, quotas, storage, scheduling, pairs)
    for family in module.FAMILIES
}
