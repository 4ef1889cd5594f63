"""The end of a pod: preStop hooks, signals, grace periods, and what is left."""

from containers import IGNORE, container, shell, sidecar, sleep
from scenario import Run, case


@case(26)
def grace_period(run: Run) -> None:
    run.pod(container(), name="obeys")
    run.pod(container(on_term=IGNORE), name="ignores", grace=10)
    run.at(6)
    run.delete("obeys")
    run.delete("ignores")


@case(30)
def pre_stop_counts_towards_the_grace_period(run: Run) -> None:
    run.pod(container(on_term=IGNORE, lifecycle={"preStop": sleep(8)}), grace=15)
    run.at(5)
    run.delete()


@case(26)
def pre_stop_outlasts_the_grace_period(run: Run) -> None:
    run.pod(container(on_term=IGNORE, lifecycle={"preStop": shell("report preStop; sleep 99")}), grace=8)
    run.at(5)
    run.delete()


@case(16)
def failed_pre_stop(run: Run) -> None:
    run.pod(container(lifecycle={"preStop": shell("false")}))
    run.at(5)
    run.delete()


@case(26)
def http_pre_stop_with_a_slow_body(run: Run) -> None:
    run.pod(container(lifecycle={"preStop": run.target("drain", is_recorded=True, body_delay=9).handler}))
    run.at(5)
    run.delete()


@case(26)
def forced_deletion(run: Run) -> None:
    run.pod(container(on_term="sleep 7; report flushed; exit", lifecycle={"preStop": shell("report preStop")}))
    run.at(5)
    run.delete(grace=0)


@case(30)
def forced_deletion_of_a_terminating_pod(run: Run) -> None:
    run.pod(container(on_term="sleep 14; report flushed; exit"))
    run.at(5)
    run.delete()
    run.at(9)
    run.delete(grace=0)


@case(36)
def forced_deletion_ends_with_the_grace_period(run: Run) -> None:
    run.pod(container(on_term="while sleep 6; do report alive; done"), grace=15)
    run.at(5)
    run.delete(grace=0)


@case(16)
def no_grace_period(run: Run) -> None:
    run.pod(container(on_term="sleep 5; report alive", lifecycle={"preStop": shell("report preStop")}), grace=0)
    run.at(5)
    run.delete()


@case(36)
def shortened_grace_period(run: Run) -> None:
    run.pod(container(on_term=IGNORE), grace=22)
    run.at(5)
    run.delete()
    run.at(8)
    run.delete(grace=6)


@case(30)
def deletion_during_post_start(run: Run) -> None:
    run.pod(container(lifecycle={"postStart": sleep(16), "preStop": shell("report preStop")}))
    run.at(5)
    run.delete()


@case(18)
def status_of_a_deleted_pod(run: Run) -> None:
    run.pod(container(), container(name="killed", on_term=IGNORE), grace=2)
    run.patch({"metadata": {"finalizers": ["shop.example/keep"]}})
    run.at(5)
    run.delete()


@case(30)
def longer_grace_period_in_the_request(run: Run) -> None:
    run.pod(container(on_term=IGNORE), grace=3)
    run.at(5)
    run.delete(grace=14)


@case(34)
def sidecars_stop_last_in_reverse_order(run: Run) -> None:
    slow = {"on_term": "sleep 6; exit"}
    run.pod(container(**slow), init=(sidecar(name="first", lifecycle={"preStop": shell("report preStop")}), sidecar(name="second", **slow)))
    run.at(10)
    run.delete()


@case(30)
def sidecar_behind_a_stubborn_container(run: Run) -> None:
    run.pod(container(on_term=IGNORE), init=(sidecar(on_term=IGNORE),), grace=10)
    run.at(8)
    run.delete()


@case(30, slack=4)
def sidecar_of_a_completed_pod(run: Run) -> None:
    """A kubelet needs five polls of its runtime to get through this."""
    run.pod(container("pause 5; exit"), init=(sidecar(on_term="sleep 10; exit 1"),), restartPolicy="Never")


@case(16)
def deletion_during_an_init_container(run: Run) -> None:
    run.pod(container(), init=(container(name="init", on_term="exit 1"),))
    run.patch({"metadata": {"finalizers": ["shop.example/keep"]}})
    run.at(5)
    run.delete()


@case(30)
def active_deadline(run: Run) -> None:
    run.pod(container(on_term="sleep 7; exit"), activeDeadlineSeconds=10)


@case(24)
def scratch_space_of_an_ended_pod(run: Run) -> None:
    run.pod(container("touch /scratch/left-behind; pause 8; exit"), restartPolicy="Never")
    for seconds in 2, 22:
        run.at(seconds)
        found = run.node.sh("find . -name rootfs -prune -o -name snapshots -prune -o -name left-behind -print", check=False)
        run.facts[f"the file exists at {seconds} s"] = bool(found)
