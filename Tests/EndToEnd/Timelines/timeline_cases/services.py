"""Who answers through a Service, and from when."""

from containers import IGNORE, NEVER_READY, SERVE, container, poll, probe
from scenario import Run, case


@case(40)
def traffic_follows_readiness(run: Run) -> None:
    service, readiness = run.service(type="NodePort", selector={"pod": "pod"}), run.target("readiness", status=500)
    run.pod(container(SERVE, readinessProbe=probe(readiness)))
    run.at(3)
    run.pod(container(poll(f"http://{service['clusterIP']}")), name="client")
    run.poll(service["clusterIP"])
    run.poll(f"{run.node.address}:{service['ports'][0]['nodePort']}", "node-port", run.node.lab.control.machine)
    for seconds, status in (10, 200), (20, 500), (30, 200):
        run.at(seconds)
        readiness.status = status


@case(48)
def terminating_endpoint_is_the_last_resort(run: Run) -> None:
    address, old, new = run.service()["clusterIP"], run.target("old"), run.target("new", status=500)
    run.pod(container(SERVE, on_term=IGNORE, readinessProbe=probe(old)), name="old", grace=60)
    run.pod(container(SERVE, readinessProbe=probe(new)), name="new")
    run.at(6)
    run.poll(address)
    run.delete("old")
    for seconds, readiness, status in (16, new, 200), (26, new, 500), (36, old, 500):
        run.at(seconds)
        readiness.status = status


@case(40)
def local_traffic_policy(run: Run) -> None:
    service = run.service(type="LoadBalancer", loadBalancerClass="shop.example/none", externalTrafficPolicy="Local", internalTrafficPolicy="Local")
    readiness, outside = run.target("readiness"), run.node.lab.control.machine
    run.pod(container(SERVE, on_term=IGNORE, readinessProbe=probe(readiness)), grace=60)
    run.at(6)
    run.poll(service["clusterIP"])
    run.poll(f"{run.node.address}:{service['ports'][0]['nodePort']}", "node-port", outside)
    run.poll(f"{run.node.address}:{service['healthCheckNodePort']}/healthz", "health-check", outside)
    run.at(14)
    run.delete()
    run.at(24)
    readiness.status = 500


@case(14)
def source_addresses(run: Run) -> None:
    outside = run.node.lab.control.machine
    services = {policy: run.service(policy.lower(), type="NodePort", externalTrafficPolicy=policy) for policy in ("Cluster", "Local")}
    run.pod(container(SERVE))
    run.at(8)
    for policy, service in services.items():
        url = f"http://{run.node.address}:{service['ports'][0]['nodePort']}/cgi-bin/source"
        run.facts[f"{policy} keeps the source"] = outside.run(["busybox", "wget", "-qO-", url], seconds=5).output.strip() == outside.address


@case(40)
def edited_service(run: Run) -> None:
    address = run.service(selector={"pod": "blue"}, sessionAffinity="ClientIP")["clusterIP"]
    run.pod(container(SERVE), name="blue")
    run.pod(container(SERVE, readinessProbe=NEVER_READY), name="unready")
    run.at(5)
    run.poll(address)
    run.at(12)
    run.service(selector={"pod": "unready"}, sessionAffinity="ClientIP", publishNotReadyAddresses=True)
    run.at(20)
    run.service(selector={"pod": "unready"})
    run.at(29)
    run.service()


@case(30)
def session_affinity(run: Run) -> None:
    address, first, second = run.service(sessionAffinity="ClientIP")["clusterIP"], run.target("first"), run.target("second", status=500)
    run.pod(container(SERVE, readinessProbe=probe(first)), name="first")
    run.pod(container(SERVE, readinessProbe=probe(second)), name="second")
    run.at(4)
    run.poll(address)
    run.at(7)
    second.status = 200
    run.at(19)
    first.status = 500


@case(52)
def written_endpoints(run: Run) -> None:
    services = {name: run.service(name, selector={})["clusterIP"] for name in ("service", "other")}
    run.pod(container(SERVE))
    run.at(5)
    address = run.api.get("Pod", "pod", run.namespace)["status"]["podIP"]
    for name in services:
        run.poll(services[name], name)
    run.endpoints(address, {"ready": False, "terminating": True})
    run.at(15)
    run.endpoints(address, {"ready": False, "serving": True})
    run.at(27)
    run.endpoints(address, {})
    run.at(37)
    run.endpoints(address, {}, service="other")


@case(44)
def udp_client_with_one_source_port(run: Run) -> None:
    """The client's first packets precede the node port and the endpoint, and conntrack remembers where they went."""
    spec = {"selector": {}, "type": "NodePort", "ports": [{"port": 53, "protocol": "UDP", "nodePort": 30053}]}
    outside = run.node.lab.control.address
    run.start_udp_server(5001, "old")
    run.start_udp_server(5002, "new")
    run.poll_udp(run.node.address, 30053, "node-port")
    run.pod(container())
    run.at(3)
    run.poll_udp(run.service(**spec)["clusterIP"], 53)
    for seconds, port, is_ready in (8, 5001, True), (18, 5002, True), (28, 5002, False):
        run.at(seconds)
        run.endpoints(outside, {"ready": is_ready}, port=port, protocol="UDP")


@case(28, node="cni")
def default_route_on_a_second_interface(run: Run) -> None:
    """The control plane has no route to the second interface, so only a masqueraded connection gets an answer."""
    run.node.sh("""ip link add wan type veth peer name modem; ip link set wan up; ip link set modem up
                   ip address add 203.0.113.15/24 dev wan; ip route replace default via 203.0.113.2""")
    run.pod(container("timeout 5 nc $KUBERNETES_SERVICE_HOST 443 -e true && report connected"), hostNetwork=True)
