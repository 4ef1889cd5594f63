"""Runs cases side by side on nodes of one kind, in a cluster of their own."""

import time
from concurrent.futures import ThreadPoolExecutor

import harness
import images
import registry
from cluster import Build
from nodes import Lab, Node
from observer import observe
from scenario import Case, Run
from timeline import Timeline
from witness import SlowRegistry, Witness

# Pods that start together delay each other by more than the tolerance.
SECONDS_BETWEEN_CASES = 2.5
# A kubelet delays a probe at random while it has run for less than the probe's period.
LONGEST_PROBE_PERIOD = 20


def record(kind: str, build: Build, cases: list[Case]) -> dict[str, Timeline]:
    # The images' base is built on first use, which must not happen in two threads at once.
    images.layout("back", 0)
    with harness.Site() as site, ThreadPoolExecutor(len(cases)) as threads:
        lab, witness = Lab(site, build, build), Witness(site.network.gateway)
        nodes = {purpose: _start_node(lab, kind, purpose) for purpose in sorted({case.node for case in cases})}
        for node in nodes.values():
            node.start()
        if kind == "kubelet":
            time.sleep(LONGEST_PROBE_PERIOD)
        watches = observe(lab.api, witness.recorders)
        running = {}
        for case in sorted(cases, key=lambda case: -case.seconds):
            running[case.name] = threads.submit(Run(case, nodes[case.node], witness).record)
            time.sleep(SECONDS_BETWEEN_CASES)
        timelines = {name: future.result() for name, future in running.items()}
        assert all(watch.is_alive() for watch in watches), "a watch ended early"
        return timelines


def _start_node(lab: Lab, kind: str, purpose: str) -> Node:
    node = lab.new_node(kind)
    mirror = registry.serve(node, SlowRegistry)
    node.containerd_configuration += f'registry.mirrors."shop.example".endpoint = ["{mirror}"]\n'
    # One case's slow pull must not hold up another case.
    node.kubelet_configuration = {"serializeImagePulls": False}
    node.kube_proxy_flags = ["--cluster-cidr", "10.244.0.0/16"]
    # A Service without endpoints may refuse by ICMP, which the kernel would send only once a second.
    node.sh("sysctl net.ipv4.icmp_ratelimit=0")
    needs_plugins = purpose == "cni" and kind != "kubelet"
    if needs_plugins:
        node.flags += ["--pod-network", "cni", "--node-ip", node.address]
        node.sh("mkdir -p /opt/cni; ln -sfn /usr/lib/cni /opt/cni/bin")
    node.start(wait=False)
    if needs_plugins:
        node.write_cni_configuration()
    return node
