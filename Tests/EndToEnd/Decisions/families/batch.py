"""Jobs and CronJobs. Pods report that they ended a day ago, so no back-off is left to wait for."""

import datetime
import zoneinfo

from author import step
from manifests import change, create, node, pod
from objects import DAY, HOUR, conditions, has_ended, holds, is_live, is_running, timestamp

# No schedule comes due for this many hours, which is how long a recording can be replayed.
CALM_HOURS = 8


def exits(a):
    return {
        a.kubelets: 8,
        lambda: a.with_pod(is_live, "report", {"exit_code": 0}): 5,
        lambda: a.with_pod(is_live, "report", {"exit_code": a.pick(1, 2, 3)}): 4,
    }


def job_spec(a):
    is_indexed, restarts = a.odds(0.5), a.odds(0.2)
    spec = {"template": pod(restartPolicy="OnFailure" if restarts else "Never"), "parallelism": a.randint(1, 4)}
    spec |= a.sometimes(0.5, backoffLimit=a.randint(0, 3)) | a.sometimes(0.15, suspend=True)
    spec |= a.sometimes(0.25, podReplacementPolicy="Failed") | a.sometimes(0.15, ttlSecondsAfterFinished=a.pick(0, DAY))
    outcomes = ["Ignore", "Count", "FailJob"]
    if is_indexed or a.odds(0.7):
        spec["completions"] = a.randint(3, 6)
    if is_indexed:
        success = a.pick({"succeededIndexes": "0,2"}, {"succeededCount": 2}, {"succeededIndexes": "1-2", "succeededCount": 1})
        spec |= {"completionMode": "Indexed"} | a.sometimes(0.3, successPolicy={"rules": [success]})
        if not restarts and a.odds(0.5):
            spec |= {"backoffLimitPerIndex": a.randint(0, 2)} | a.sometimes(0.4, maxFailedIndexes=a.randint(0, 2))
            outcomes.append("FailIndex")
    if not restarts and a.odds(0.4):
        causes = [{"onExitCodes": {"operator": operator, "values": sorted(a.sample([1, 2, 3], 2))}} for operator in ("In", "NotIn")]
        causes.append({"onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]})
        spec["podFailurePolicy"] = {"rules": [{"action": a.choice(outcomes), **cause} for cause in a.sample(causes, 2)]}
    return spec


def job(a):
    def while_open(move):
        return lambda: a.names("jobs", lambda one: conditions(one).keys() <= {"Suspended"}) and move()

    def resize():
        if "completionMode" not in spec:
            return step(change("jobs", parallelism=a.randint(0, 4)))
        size = a.randint(max(3, a.spec("jobs")["parallelism"] - 2), 6)
        return step(change("jobs", parallelism=size, completions=size))

    spec = job_spec(a)
    yield step(node("n0"))
    yield step(create("jobs", "app", spec))
    yield from a.wander(exits(a) | {
        lambda: a.with_pod(is_live, "report", {"ready": False, "restarts": 2 * (spec["template"]["spec"]["restartPolicy"] == "OnFailure")}): 3,
        # The back-off for a terminating pod counts from when it became unready.
        lambda: a.with_pod(lambda one: is_running(one) and not holds(one, "Ready"), a.pick("evict", "delete_pod")): 8,
        lambda: a.with_pod(has_ended, "delete_pod"): 1,
        while_open(resize): 1.5,
        while_open(lambda: a.toggle("jobs", "suspend")): 2,
        while_open(lambda: not a.spec("jobs")["suspend"] and step(change("jobs", activeDeadlineSeconds=1))): 0.4,
    }, 14)


def schedule(a):
    zone = a.pick("UTC", "Europe/Lisbon", "America/Chicago", "Asia/Kathmandu", "Australia/Sydney")
    hour = (datetime.datetime.now(zoneinfo.ZoneInfo(zone)).hour - a.randint(2, 21 - CALM_HOURS)) % 24
    days = a.pick("* * *", "* * *", "? * *", "* * WED", "* * 0", "* * 1-5", "15 * *", "*/3 * *", "13 * FRI", "1 feb,aug *")
    return {"schedule": f"{a.randrange(60)} {hour} {days}", "timeZone": zone}


def cronjob(a):
    """Time passes by backdating the last run. A Job's name shows which time it is for."""
    spec = {"concurrencyPolicy": a.pick("Allow", "Forbid", "Replace"), **a.sometimes(0.25, startingDeadlineSeconds=a.pick(HOUR // 2, DAY))}
    spec |= {"successfulJobsHistoryLimit": a.randint(0, 2), "failedJobsHistoryLimit": a.randint(0, 1)}
    spec["jobTemplate"] = {"metadata": {"labels": {"team": "a"}}, "spec": {"backoffLimit": 0, "template": pod(restartPolicy="Never")}}
    yield step(node("n0"), create("cronjobs", "app", spec | schedule(a)))
    for turn in range(3):
        yield step(change("cronjobs", suspend=True, **schedule(a)))
        yield step(["patch", "cronjobs", "app/status", {"status": {"lastScheduleTime": timestamp(a.pick(2, 9, 70, 300) * DAY)}}])
        yield step(change("cronjobs", suspend=False), restart=turn == 2 and a.odds(0.5))
        for _ in range(2):
            yield a.choice([*exits(a), *exits(a), lambda: a.with_any("delete", "jobs")])()


FAMILIES = (job, cronjob)
