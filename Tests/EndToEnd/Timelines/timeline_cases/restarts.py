"""Restarts and their back-off, also while the registry, the API or the agent is away."""

from containers import NEVER_READY, OWN_SERVER, SERVE, container, on_first_starts, probe, shell, sidecar
from scenario import Run, case


@case(85, slack=12)
def crash_loop(run: Run) -> None:
    """A kubelet notices the end of a back-off only at its next retry, every 10 to 15 s."""
    run.pod(container(on_first_starts(3, "pause 4; exit 1"), readinessProbe=NEVER_READY))


@case(90)
def hung_container(run: Run) -> None:
    """Each attempt runs for longer than the back-off that follows it."""
    run.pod(container(on_first_starts(3, "pause 23; touch /hung"), on_term="exit 1", livenessProbe=probe(shell("[ ! -e /hung ]")),
                      readinessProbe=NEVER_READY))


@case(18)
def restart_policies(run: Run) -> None:
    for name, policy, code in ("always", "Always", 0), ("completed", "OnFailure", 0), ("retried", "OnFailure", 1):
        run.pod(container(on_first_starts(1, f"pause 6; exit {code}"), readinessProbe=NEVER_READY), name=name, restartPolicy=policy)


@case(20)
def clean_exit_after_a_failed_probe(run: Run) -> None:
    for policy in "Never", "OnFailure":
        hangs = container(on_first_starts(1, "pause 6; touch /hung"), livenessProbe=probe(shell("[ ! -e /hung ]")), readinessProbe=NEVER_READY)
        run.pod(hangs, name=policy.lower(), restartPolicy=policy)


@case(22)
def deletion_during_a_back_off(run: Run) -> None:
    run.pod(container("pause 3; exit 1", readinessProbe=NEVER_READY))
    run.patch({"metadata": {"finalizers": ["shop.example/keep"]}})
    run.at(12)
    run.delete()


@case(26)
def sidecar_restarts_alone(run: Run) -> None:
    script = f"{on_first_starts(1, f'{SERVE}; pause 8; exit 1')}; pause 6; {SERVE}"
    run.pod(container(), init=(sidecar(script, readinessProbe=probe(OWN_SERVER)),), restartPolicy="Never")


@case(26)
def changed_image(run: Run) -> None:
    fields = {"script": f"pause 3; {SERVE}", "readinessProbe": probe(OWN_SERVER)}
    run.pod(container(**fields))
    run.at(10)
    run.pod(container(**fields, image=run.new_image()))


@case(52)
def dead_server_during_a_slow_pull(run: Run) -> None:
    image, address = run.new_image(), run.service()["clusterIP"]
    run.pod(container(f"pause 3; {SERVE}; {on_first_starts(1, 'pause 9; killall httpd')}", image=image, imagePullPolicy="Always",
                      livenessProbe=probe(OWN_SERVER, 1, 3, initialDelaySeconds=6), readinessProbe=probe(OWN_SERVER, 1, 4)))
    run.at(4)
    run.poll(address)
    run.delay_pulls(image, 30)


@case(60, node="cut-off")
def silent_api(run: Run) -> None:
    address = run.service(selector={"pod": "server"})["clusterIP"]
    run.pod(container(SERVE), name="server")
    run.pod(container(on_first_starts(1, "pause 10; exit 1"), "crashes", readinessProbe=NEVER_READY),
            container(on_first_starts(1, "pause 16; touch /hung"), "hangs", livenessProbe=probe(shell("[ ! -e /hung ]"))))
    run.at(6)
    run.poll(address)
    run.node.sh("nft 'add table ip silence; add chain ip silence out { type filter hook output priority 0; }; "
                "add rule ip silence out tcp dport 6443 drop'")
    run.at(28)
    run.node.sh("nft delete table ip silence")


@case(45, node="restarted")
def agent_restart(run: Run) -> None:
    """No pod here has a readiness probe, because a kubelet before 1.35 forgets its result."""
    address, liveness = run.service(selector={"pod": "server"})["clusterIP"], run.target("liveness")
    run.pod(container(SERVE), init=(container("exit", "init"),), name="server")
    run.pod(container(on_term="exit 1", livenessProbe=probe(liveness)), name="probed", restartPolicy="Never")
    run.at(8)
    run.poll(address)
    run.node.restart_agent()
    run.at(30)
    liveness.status = 500
