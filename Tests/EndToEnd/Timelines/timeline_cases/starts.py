"""The way to a running pod: admission, pulls, init containers, sidecars and postStart hooks."""

from api import manifest
from containers import SERVE, container, on_first_starts, probe, shell, sidecar, sleep
from scenario import Run, case


@case(28)
def init_containers_and_sidecars_in_order(run: Run) -> None:
    startup = run.target("startup", status=500)
    run.pod(container(), init=(container("pause 4; exit", "first"), sidecar(startupProbe=probe(startup, 1, 60)), container("pause 4; exit", "last")))
    run.at(12)
    startup.status = 200


@case(20)
def failed_init_container(run: Run) -> None:
    run.pod(container(), init=(sidecar(), container("pause 4; exit 2", "init")), restartPolicy="Never", name="never")
    run.pod(container(), init=(container(on_first_starts(1, "pause 4; exit 2") + "; exit", "init"),), name="always")


@case(20)
def post_start_holds_back_the_next_container(run: Run) -> None:
    run.pod(container(lifecycle={"postStart": sleep(8)}), container(name="next"))


@case(22)
def failed_post_start(run: Run) -> None:
    run.service()
    hooks = {"postStart": shell("sleep 2; false"), "preStop": sleep(8)}
    run.pod(container(SERVE, on_term="exit 1", lifecycle=hooks), restartPolicy="Never")


@case(28)
def failed_post_start_of_a_sidecar(run: Run) -> None:
    run.pod(container(), init=(sidecar(lifecycle={"postStart": shell(on_first_starts(1, "sleep 2; exit 1")), "preStop": sleep(8)}),))


@case(16)
def http_post_start(run: Run) -> None:
    secure = run.target("secure", {"scheme": "HTTPS", "httpHeaders": [{"name": "Authorization", "value": "secret"}]}, is_recorded=True)
    run.pod(container(lifecycle={"postStart": secure.handler}), name="fallback")
    run.pod(container(lifecycle={"postStart": run.target("error", status=500, head_delay=6).handler}), name="error")
    run.facts["credentials in plain text"] = "authorization" in run.wait_for_request(secure)


@case(26)
def slow_first_pull(run: Run) -> None:
    image = run.new_image()
    run.delay_pulls(image, 14)
    run.pod(container(), container(name="pulled", image=image))


@case(10)
def containers_that_cannot_start(run: Run) -> None:
    run.pod(container(), container(name="never", image="absent", imagePullPolicy="Never"), container(name="invalid", image="UPPER"),
            container(name="program", command=["absent"]), container(name="root", securityContext={"runAsNonRoot": True}), restartPolicy="Never")


@case(22)
def missing_image(run: Run) -> None:
    run.pod(container(), container(name="missing", image="shop.example/back:missing"))
    run.at(10)
    run.delete()


@case(40, slack=12)
def late_config_map(run: Run) -> None:
    """A kubelet retries a failed sync after 10 to 15 s."""
    run.pod(container(), container(name="late", envFrom=[{"configMapRef": {"name": "late"}}]))
    run.at(8)
    run.api.apply(manifest("ConfigMap", "late", run.namespace))


@case(16)
def readiness_gate(run: Run) -> None:
    run.pod(container(), readinessGates=[{"conditionType": "shop.example/open"}])
    run.at(7)
    conditions = run.api.get("Pod", "pod", run.namespace)["status"]["conditions"]
    run.patch({"status": {"conditions": [*conditions, {"type": "shop.example/open", "status": "True"}]}}, "pod/status")


@case(12)
def rejected_pods(run: Run) -> None:
    ports = [{"containerPort": 80, "hostPort": 8099}]
    run.pod(container(ports=ports))
    run.at(2)
    run.pod(container(ports=ports), name="port")
    run.pod(container(resources={"requests": {"memory": "100Ti"}}), name="memory")
    run.pod(container(), name="selector", nodeSelector={"absent": "label"})
    run.pod(container(), name="windows", os={"name": "windows"})
    run.pod(container(), name="sysctl", securityContext={"sysctls": [{"name": "net.core.somaxconn", "value": "99"}]})


@case(26, node="cni")
def critical_pod_on_a_full_node(run: Run) -> None:
    """A kubelet syncs no other pod while it preempts, so this case stays off the shared node."""
    everything = {"requests": {"cpu": run.node.get()["status"]["allocatable"]["cpu"]}}
    run.pod(container(on_term="sleep 5; exit", resources=everything), name="filler")
    run.at(8)
    run.pod(container(resources=everything), name="critical", priorityClassName="system-node-critical")
