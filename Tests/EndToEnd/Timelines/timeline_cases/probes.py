"""When probes run, what counts as their failure, and what follows from it."""

from containers import IGNORE, NEVER_READY, OWN_SERVER, PORT, SERVE, container, on_first_starts, probe, shell
from scenario import Run, case


@case(36)
def first_probes(run: Run) -> None:
    run.pod(container(**{f"{kind}Probe": probe(run.target(kind, is_recorded=True), 10) for kind in ("liveness", "readiness")}))


@case(36)
def initial_delay(run: Run) -> None:
    probes = {f"{kind}Probe": probe(run.target(kind, is_recorded=True), 10, initialDelaySeconds=14) for kind in ("liveness", "readiness")}
    run.pod(container(**probes))


@case(36)
def probes_after_an_init_container(run: Run) -> None:
    run.pod(container(livenessProbe=probe(run.target("liveness", is_recorded=True), 20)), init=(container("pause 8; exit", "init"),))


@case(38)
def startup_probe_holds_back_the_others(run: Run) -> None:
    startup, liveness, readiness = (run.target(kind, is_recorded=True) for kind in ("startup", "liveness", "readiness"))
    startup.status = 500
    run.pod(container(startupProbe=probe(startup, 10, 3), livenessProbe=probe(liveness, 15), readinessProbe=probe(readiness, 10)))
    run.at(13)
    startup.status = 200


@case(40)
def slow_server_under_default_probes(run: Run) -> None:
    for kind in ("startup", "liveness"):
        run.pod(container(f"pause 23; {SERVE}", readinessProbe=probe(OWN_SERVER, 2), **{f"{kind}Probe": OWN_SERVER}), name=kind)


@case(15)
def readiness_is_retried_after_the_start(run: Run) -> None:
    readiness = run.target("readiness", status=500)
    run.pod(container(readinessProbe=probe(readiness, 20)))
    run.wait_for_request(readiness)
    readiness.status = 200


@case(18)
def readiness_is_retried_after_an_update(run: Run) -> None:
    readiness = run.target("readiness", status=500, is_recorded=True)
    run.pod(container(readinessProbe=probe(readiness, 20)))
    run.at(9)
    readiness.status = 200
    run.patch({"metadata": {"annotations": {"changed": "yes"}}})


@case(50)
def readiness_thresholds(run: Run) -> None:
    readiness = run.target("readiness")
    run.pod(container(readinessProbe=probe(readiness, 1, 8, successThreshold=7)))
    for seconds, status in (10, 500), (14, 200), (18, 500), (32, 200):
        run.at(seconds)
        readiness.status = status


@case(15)
def probe_variables(run: Run) -> None:
    env = [{"name": "PORT", "value": str(PORT)}, {"name": "FIELD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
           {"name": "NESTED", "value": "$(PORT)"}]
    words = shell("sleep 1; report '$(PORT),$$(PORT),$(FIELD),$(NESTED),$(UNSET)'")
    run.pod(container(env=env, startupProbe=probe(words, 2), lifecycle={"postStart": words}))


@case(18)
def probes_that_cannot_run(run: Run) -> None:
    no_program, no_port = {"exec": {"command": ["absent"]}}, {"httpGet": {"port": "absent"}}
    run.pod(container(name="program", livenessProbe=probe(no_program, 4), readinessProbe=probe(no_program, 4)),
            container(name="port", livenessProbe=probe(no_port, 4)))


@case(26)
def probe_timeouts(run: Run) -> None:
    head, body = run.target("head"), run.target("body")
    run.pod(container(readinessProbe=probe(head, timeout=2)), name="head")
    run.pod(container(readinessProbe=probe(body, timeout=2)), name="body")
    run.at(4)
    run.pod(container("pause 6; touch /slow", readinessProbe=probe(shell("[ ! -e /slow ] || exec sleep 9"), timeout=3)), name="exec")
    run.at(8)
    head.head_delay = body.body_delay = 9


@case(18)
def probe_redirects(run: Run) -> None:
    run.target("failing", status=500)
    for index, (name, status, location) in enumerate([
        ("followed", 302, "failing"), ("other-host", 302, f"http://{run.node.address}:1/"), ("choices", 300, "failing"), ("loop", 307, "loop"),
    ]):
        run.pod(container(readinessProbe=probe(run.target(name, status=status, location=location), 4)), name=name)
        run.at(2 * index)


@case(12)
def probe_headers(run: Run) -> None:
    given = {"Host": "shop.example", "accept": "", "User-Agent": "", "X-Token": "$(POD)"}
    plain, custom = run.target("plain"), run.target("custom", {"httpHeaders": [{"name": name, "value": given[name]} for name in given]})
    run.pod(container(livenessProbe=probe(plain, 2), readinessProbe=probe(custom, 2)))
    run.facts["default headers"] = sorted(run.wait_for_request(plain))
    run.facts["custom headers"] = run.wait_for_request(custom)


@case(30)
def grace_period_of_a_probe(run: Run) -> None:
    liveness = probe(shell("[ ! -e /hung ]"), 2, terminationGracePeriodSeconds=8)
    run.pod(container(on_first_starts(1, "pause 5; touch /hung"), on_term=IGNORE, livenessProbe=liveness,
                      readinessProbe=NEVER_READY, lifecycle={"preStop": shell("report preStop")}))


@case(20)
def failed_startup_probe(run: Run) -> None:
    run.pod(container(on_term="exit 3", startupProbe=probe({"tcpSocket": {"port": PORT}}, 2, 4)), restartPolicy="Never")


@case(38)
def probes_of_a_terminating_pod(run: Run) -> None:
    liveness, readiness = run.target("liveness", is_recorded=True), run.target("readiness")
    run.pod(container(on_term=IGNORE, livenessProbe=probe(liveness, 8), readinessProbe=probe(readiness)), grace=18)
    run.at(10)
    run.delete()
    run.at(17)
    readiness.status = 500
