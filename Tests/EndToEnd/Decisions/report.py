"""Prints the outcomes."""

import collections
import json

import manifests

RESULTS = ("same", "race", "known", "different", "not run")
POD_DEFAULTS = manifests.pod()["spec"]


def abridged(value):
    """Leaves out the fields that all pods have."""
    if isinstance(value, dict):
        return {key: abridged(one) for key, one in value.items() if one != POD_DEFAULTS.get(key, {})}
    return [abridged(one) for one in value] if isinstance(value, list) else value


def print_steps(outcome, differences):
    print(f"\n{outcome.name}: {outcome.result}")
    for index, step in enumerate(outcome.tested["steps"]):
        if step.get("restart"):
            print(f"{index + 1:4}. (controllers and scheduler are down during this step)")
        for action in step["actions"]:
            print(f"{index + 1:4}.", *(json.dumps(abridged(part)).replace('"', "") for part in action))
        for one in differences:
            if one.index == index:
                print(f"      ! {one.grade}: {one.topic} [{one.subject}]: {one.ours}, but Kubernetes {one.theirs}")
    if outcome.error:
        print(f"      ! {outcome.error}")


def print_topics(outcomes):
    names = collections.defaultdict(dict)
    for outcome in outcomes:
        for one in outcome.differences:
            how = "differs" if one.ours and one.theirs else "is extra" if one.ours else "is missing"
            label = f"known: {one.row}" if one.row else f"race: {one.topic}" if one.is_race else f"{one.grade}: {one.topic} {how}"
            names[label][outcome.name] = True
    print()
    for label, scenarios in sorted(names.items()):
        print(f"{len(scenarios):5} {label}:", *list(scenarios)[:4])


def print_table(outcomes):
    rows = collections.defaultdict(collections.Counter)
    for outcome in outcomes:
        steps = outcome.tested["steps"]
        rows[outcome.name.partition(":")[0]].update([outcome.result], steps=len(steps), restarts=sum(bool(one.get("restart")) for one in steps))
    rows["all"] = sum(rows.values(), collections.Counter())
    columns = ("steps", "restarts", *RESULTS)
    print(f"\n{'':18}", *(f"{column:>9}" for column in columns))
    for family, counts in rows.items():
        print(f"{family:18}", *(f"{counts[column]:9}" for column in columns))


def print_report(outcomes, is_verbose):
    for outcome in outcomes:
        if is_verbose or outcome.error or outcome.failures():
            print_steps(outcome, outcome.differences if is_verbose else outcome.failures())
    print_topics(outcomes)
    print_table(outcomes)
