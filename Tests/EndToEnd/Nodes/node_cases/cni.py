"""Pods that Debian's CNI plug-ins connect."""

import functools
import json
import signal
from pathlib import Path

from api import is_ready, manifest
from cluster import Host
from harness import Failure, wait_until
from images import REPOSITORY
from node_case import IDLE, NodeCase, container, only, quick

CONFIGURATION = "/etc/cni/net.d/pods.conflist"
CAPABILITIES = ("portMappings", "bandwidth", "io.kubernetes.cri.pod-annotations")
RECORDER = {"type": "recorder", "capabilities": dict.fromkeys(CAPABILITIES, True)}
REFUSAL = """echo '{"code": 11, "msg": "the daemon is down"}'; exit 1"""
eventually = functools.partial(wait_until, tolerate=(Failure, KeyError, IndexError))


def calls(node, command):
    return [call | {"CNI_ARGS": dict(word.split("=") for word in call["CNI_ARGS"].split(";"))}
            for call in map(json.loads, node.sh("cat /opt/calls").splitlines()) if call["CNI_COMMAND"] == command]


def leases(node):
    return [name for name in node.sh("ls /var/lib/cni/networks/pods").split() if name[0].isdigit()]


def ready_message(node):
    return [one["message"] for one in node.get()["status"]["conditions"] if one["type"] == "Ready"][0]


class CNI(NodeCase):
    def node_without_network(self, *flags):
        node = self.own_node(*(() if self.kind == "kubelet" else ("--pod-network", "cni", *flags)))
        node.write("/usr/lib/cni/recorder", (Path(__file__).parents[1] / "plugins/cni_recorder.sh").read_text(), "755")
        node.start(wait=False)
        node.sh(f"rm -f {CONFIGURATION}")
        return node

    def node_with_network(self, *flags):
        node = self.node_without_network(*flags)
        node.write_cni_configuration(RECORDER)
        node.start()
        return node

    def create_server(self, name, node, annotations=None, **fields):
        server = container(f"hostname >/tmp/index.html; httpd -p 8080 -h /tmp; {IDLE}", **fields)
        pod = manifest("Pod", name, self.namespace, spec={"nodeName": node.name, "containers": [server]})
        pod["metadata"] |= {"labels": {"app": name}, "annotations": annotations or {}}
        self.api.apply(pod, manifest("Service", name, self.namespace, spec={
            "selector": {"app": name}, "ports": [{"port": 80, "targetPort": 8080}]}))

    def reaches(self, client, server):
        return self.exec(client, f"timeout 3 wget -qO- {server}.{self.namespace}", check=False) == f"{server}\n"

    def isolate_egress(self):
        dns = {"namespaceSelector": {}, "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}}
        self.api.apply(manifest("NetworkPolicy", "only-dns", self.namespace, spec={
            "podSelector": {}, "policyTypes": ["Egress"], "egress": [{"to": [dns]}]}))

    @quick("embedded")
    def test_a_pod_waits_for_the_network_and_gets_the_whole_chain(self):
        node = self.node_without_network()
        eventually("the node says why", lambda: "cni plugin not initialized" in ready_message(node))
        self.assertFalse(is_ready(node.get()))
        self.create_server("web", node, {"kubernetes.io/ingress-bandwidth": "10M"},
                           ports=[{"containerPort": 8080, "hostPort": 8081}])
        self.wait_for_event("web", "NetworkNotReady", "NetworkPluginNotReady")
        # As an add-on does, a pod in the node's network installs the configuration.
        subnet = eventually("the node has a range", lambda: node.get()["spec"]["podCIDR"])
        network = json.dumps({"cniVersion": "1.0.0", "name": "pods", "plugins": [
            {"type": "bridge", "isDefaultGateway": True, "ipam": {"type": "host-local", "subnet": subnet}},
            {"type": "portmap", "capabilities": {"portMappings": True}}, RECORDER]})
        installer = container(f"echo '{network}' >/cni/new; mv /cni/new /cni/pods.conflist",
                              volumeMounts=[{"name": "cni", "mountPath": "/cni"}])
        self.run_pod("installer", node, installer, hostNetwork=True, tolerations=[{"operator": "Exists"}],
                     volumes=[{"name": "cni", "hostPath": {"path": "/etc/cni/net.d", "type": "DirectoryOrCreate"}}])
        pod = self.wait_for_pod("web")
        address = pod["status"]["podIP"]
        eventually("the node is ready", lambda: is_ready(node.get()))
        self.assertEqual(leases(node), [address])
        self.assertIn(f"{address}\tweb", self.exec("web", "cat /etc/hosts"))
        eventually("the host port answers", lambda: node.sh(f"busybox wget -qO- {node.address}:8081") == "web\n")

        (added,) = calls(node, "ADD")
        self.assertRegex(added["CNI_NETNS"], "^/var/run/netns/cni-")
        self.assertEqual(added["CNI_ARGS"], {
            "IgnoreUnknown": "1", "K8S_POD_NAMESPACE": self.namespace, "K8S_POD_NAME": "web",
            "K8S_POD_UID": pod["metadata"]["uid"], "K8S_POD_INFRA_CONTAINER_ID": added["CNI_CONTAINERID"]})
        # Go reads JSON's keys in any case, and containerd writes them with capitals.
        given = json.loads(json.dumps(added["input"]["runtimeConfig"]).lower())
        self.assertEqual(set(given), {name.lower() for name in CAPABILITIES})
        self.assertEqual(given["portmappings"],
                         [{"hostport": 8081, "containerport": 8080, "protocol": "tcp", "hostip": ""}])
        self.assertEqual({key: value for key, value in given["bandwidth"].items() if value},
                         {"ingressrate": 10_000_000, "ingressburst": 2**32 - 1})

        self.delete_pod("web")
        self.assertEqual(calls(node, "DEL")[0], added | {"CNI_COMMAND": "DEL"})
        self.assertEqual(leases(node), [])
        self.assertEqual(node.sh("ls /run/netns"), "")
        self.assertNotIn(address, node.sh("iptables-save"))

    def test_a_failing_plugin_is_named_and_leaks_nothing(self):
        node = self.node_with_network()
        node.write("/opt/on-ADD", REFUSAL)
        self.create_pod("waiting", node)
        self.wait_for_event("waiting", "FailedCreatePodSandBox", 'type="recorder" failed (add): the daemon is down')
        node.sh("rm /opt/on-ADD")
        self.assertEqual([self.wait_for_pod("waiting")["status"]["podIP"]], leases(node))
        node.write("/opt/on-DEL", REFUSAL)
        self.api.remove("Pod", "waiting", self.namespace)
        self.wait_for_event("waiting", "FailedKillPod", "recorder", "the daemon is down")
        node.sh("rm /opt/on-DEL")
        self.delete_pod("waiting")
        self.assertEqual(leases(node), [])

    @quick("embedded")
    @only("embedded", "containerd")
    def test_down_ends_the_network_add_on_last(self):
        node = self.node_with_network()
        self.check_order_of_stop(node, lambda: node.martlet("down", "--data-dir", node.data))

    @only("embedded", "containerd")
    def test_a_shutdown_ends_the_network_add_on_last(self):
        node = self.node_with_network("--node-argument=--stop-pods-on-exit")
        self.check_order_of_stop(node, node.stop_agent)

    def check_order_of_stop(self, node, stop):
        node.write("/opt/on-DEL", "name=${CNI_ARGS#*K8S_POD_NAME=}; sleep 0.2; echo DEL ${name%%;*} >>/run/order/log")
        pods = {"web": {}, "dns": {"priorityClassName": "system-cluster-critical"}, "add-on": {"hostNetwork": True}}
        for name, spec in pods.items():
            main = container(f"trap 'echo TERM {name} >>/order/log; exit' TERM; touch /order/{name}; sleep 999 & wait",
                             volumeMounts=[{"name": "order", "mountPath": "/order"}])
            self.create_pod(name, node, main, terminationGracePeriodSeconds=10, **spec,
                            volumes=[{"name": "order", "hostPath": {"path": "/run/order", "type": "DirectoryOrCreate"}}])
        for name in pods:
            self.wait_for_pod(name)
        eventually("all handle the signal", lambda: set(node.sh("ls /run/order").split()) == set(pods))
        stop()
        # containerd repeats DEL.
        self.assertEqual(list(dict.fromkeys(node.sh("cat /run/order/log").splitlines())),
                         ["TERM web", "DEL web", "TERM dns", "DEL dns", "TERM add-on"])
        self.assertEqual(leases(node), [])

    @only("embedded", "containerd")
    def test_the_doctor_says_why_no_pod_starts(self):
        node = self.node_with_network()

        def doctor():
            return node.martlet("doctor", "service", "--data-dir", node.data, check=False).output

        eventually("all is well", lambda: "resolves and answers" in doctor())
        node.write_cni_configuration({"type": "absent"})
        self.assertRegex(doctor(), "(?s)PodsCannotStart.*/usr/lib/cni: absent")
        node.write_cni_configuration(RECORDER)
        node.write("/opt/on-ADD", REFUSAL.replace("the daemon", "while calling: " * 300 + "the daemon"))
        self.create_pod("waiting", node)
        self.wait_for_event("waiting", "FailedCreatePodSandBox", "recorder", "the daemon is down")
        self.assertRegex(doctor(), "(?s)PodsCannotStart.*the daemon is down")
        self.delete_pod("waiting")
        if self.kind == "containerd":
            node.sh("ctr -n k8s.io images rm $(ctr -n k8s.io images ls -q)")
            eventually("the pause image is missed", lambda: "localhost/pause" in doctor())

    @only("embedded")
    def test_source_addresses(self):
        node, other = self.node_with_network(), self.node_with_network()
        node.write_cni_configuration({"type": "portmap", "capabilities": {"portMappings": True}})
        self.create_server("web", node, ports=[{"containerPort": 8080, "hostPort": 8081}])
        address = self.wait_for_pod("web")["status"]["podIP"]
        self.exec("web", r"mkdir /tmp/cgi-bin; cd /tmp/cgi-bin; printf '#!/bin/sh\necho\necho $REMOTE_ADDR' >who; chmod +x who")

        def source(place, client=other):
            answer = client.machine.run(["timeout", "2", "busybox", "wget", "-qO-", f"{place}/cgi-bin/who"], check=False)
            return answer.output.strip("[]:f\n")

        self.assertEqual(eventually("the host port answers", lambda: source(f"{node.address}:8081")), other.address)
        own, tunnel = (one.get()["spec"]["podCIDR"] for one in (node, other))
        service = self.api.get("Service", "web", self.namespace)["spec"]["clusterIP"]
        self.assertEqual(eventually("the Service answers", lambda: source(service, node)), own.replace("0/24", "1"))

        # As with flannel, the other node sends from the first address of its range.
        tunnel = tunnel.removesuffix("/24")
        other.sh(f"ip address add {tunnel}/32 dev lo; ip route add {own} via {node.address} src {tunnel}")
        node.sh(f"ip route add {tunnel} via {other.address}")
        self.api.apply(manifest("NetworkPolicy", "nodes", self.namespace, spec={
            "podSelector": {}, "ingress": [{"from": [{"ipBlock": {"cidr": f"{other.address}/32"}}]}]}))
        eventually("an address that might be a pod's is dropped", lambda: not source(f"{address}:8080"))
        self.kubectl("annotate", "node", other.name, "flannel.alpha.coreos.com/backend-type=vxlan")
        eventually("flannel's counts as the node's", lambda: source(f"{address}:8080") == tunnel)

    def test_the_address_outlives_the_agent_and_is_released_after_a_power_cut(self):
        node = self.node_with_network()
        self.create_pod("kept", node)
        address = self.wait_for_pod("kept")["status"]["podIP"]
        node.restart_agent()
        self.run_pod("next", node, container(f"ping -c 1 {address}"))
        eventually("the ended pod's address is free", lambda: leases(node) == [address])
        node.lose_power()
        node.start()
        pod = self.wait_for_pod("kept", lambda pod: is_ready(pod) and pod["status"]["podIP"] != address)
        eventually("the old address is free", lambda: leases(node) == [pod["status"]["podIP"]])
        self.assertEqual(calls(node, "DEL")[-1]["CNI_NETNS"], "")

    @only("embedded")
    def test_wrong_plugins_and_files_cost_only_their_pods(self):
        node = self.node_with_network("--cni-timeout", "10s")
        node.write("/opt/on-ADD", """case $CNI_ARGS in
            *=slow*) sleep 999;; *=endless*) yes;; *=wrong*) echo hello; exit;; *=empty*) echo '{"ips": []}'; exit;;
            esac""")
        causes = {"slow": "no answer within", "endless": "bytes of output", "wrong": "invalid result: hello",
                  "empty": "has no address"}
        for name in *causes, "good":
            self.create_pod(name, node)
        address = self.wait_for_pod("good")["status"]["podIP"]
        for name, cause in causes.items():
            self.wait_for_event(name, '"recorder"', cause)
            self.delete_pod(name)
        eventually("nothing has leaked", lambda: leases(node) == [address])
        node.write_cni_configuration({"type": "absent"})
        self.create_pod("missing", node)
        self.wait_for_event("missing", 'failed to find plugin "absent"')
        node.write(CONFIGURATION, "{")
        eventually("the node names the file", lambda: CONFIGURATION in ready_message(node))
        self.assertIn(CONFIGURATION, node.martlet("doctor", "--data-dir", node.data, check=False).output)
        self.delete_pod("good")
        self.assertEqual(leases(node), [])

    @only("embedded")
    def test_the_node_gives_its_range_and_the_pod_its_bandwidth(self):
        node = self.node_without_network()
        node.write(CONFIGURATION, json.dumps({"cniVersion": "0.3.1", "name": "pods", "plugins": [
            {"type": "ptp", "capabilities": {"ipRanges": True}, "ipam": {"type": "host-local"}},
            {"type": "bandwidth", "capabilities": {"bandwidth": True}}]}))
        node.start()
        self.create_server("free", node)
        address = self.wait_for_pod("free")["status"]["podIP"]
        self.assertEqual(address, node.get()["spec"]["podCIDR"].replace("0/24", "2"))
        if not node.sh("unshare --net tc qdisc add dev lo root tbf rate 1mbit burst 9k limit 9k && echo y", False):
            self.skipTest("the range is right, but this kernel can't limit bandwidth")
        self.create_server("limited", node, {"kubernetes.io/ingress-bandwidth": "10M"})
        self.wait_for_pod("limited")
        self.assertIn("rate 10Mbit", node.sh("tc qdisc"))

    @only("embedded", "containerd")
    def test_names_services_and_policies_work_without_the_bridge(self):
        one, other = self.node_with_network(), self.node_with_network()
        for node, peer in (one, other), (other, one):
            node.sh(f"ip route add {peer.get()['spec']['podCIDR']} via {peer.address}")
        self.assertNotIn("martlet0", one.sh("ip link"))
        for name, node in ("client", one), ("near", one), ("far", other):
            self.create_server(name, node)
            self.wait_for_pod(name)
        eventually("both answer", lambda: self.reaches("client", "near") and self.reaches("client", "far"))
        self.assertIn("resolves and answers", one.martlet("doctor", "--data-dir", one.data, check=False).output)
        self.isolate_egress()
        eventually("neither answers", lambda: not self.reaches("client", "near") and not self.reaches("client", "far"))
        address = self.api.get("Service", "far", self.namespace)["spec"]["clusterIP"]
        lookup = f"nslookup -type=a far.{self.namespace}.svc.cluster.local"
        self.assertIn(address, self.exec("client", f"{lookup} kube-dns.kube-system.svc.cluster.local"))
        one.stop_agent()
        self.assertIn(address, one.sh(f"nsenter --net=$(ls -d /run/netns/* | head -1) busybox {lookup} 10.96.0.0"))

    @only("embedded")
    def test_a_node_changes_over_and_back(self):
        node = self.own_node()

        def restart(*flags):
            node.stop_agent()
            node.flags = list(flags)
            node.start()

        def tables():
            return set(node.sh("nft list tables").split()) & {"martlet", "martlet-policy"}

        node.start()
        self.create_server("web", node)
        self.wait_for_pod("web")
        self.isolate_egress()
        node.write_cni_configuration()
        restart("--pod-network", "cni", "--no-proxy")
        eventually("the plug-in connects the pod", lambda: leases(node) and self.exec("web", "grep 10.96.0.0 /etc/res*"))
        eventually("only policies are left", lambda: tables() == {"martlet-policy"})
        self.assertNotIn("martlet0", node.sh("ip link"))
        restart("--no-network-policy")
        eventually("only Services are left", lambda: tables() == {"martlet"})
        node.sh(f"rm {CONFIGURATION}; ip link delete cni0")
        restart("--pod-network", "auto")
        eventually("the pod is on the bridge again", lambda: self.reaches("web", "web"))
        self.assertEqual(leases(node), [])
        self.assertNotIn("dummy-martlet", node.sh("ip link"))

    @only("embedded")
    def test_a_dual_stack_cluster_begins_restarts_and_ends(self):
        host = Host(self.lab.site.add("founder"), self.lab.build, ["--store-ports", "2379", "--keep-pods"])
        self.addCleanup(host.machine.lose_power)

        def sh(script):
            return host.machine.run(["sh", "-ec", script]).output

        image = host.machine.disk / "busybox"
        host.machine.run([REPOSITORY / "Scripts/prepare/make-busybox-image", image])
        host.up("--pod-network", "cni", "--preload-image", image,
                "--cluster-cidr", "10.244.0.0/16,fd00:1::/56", "--service-cidr", "10.96.0.0/12,fd00:2::/112")
        host.service.wait_for_text("stays NotReady")
        network = json.dumps({"cniVersion": "1.0.0", "name": "pods", "type": "bridge", "isDefaultGateway": True,
                              "capabilities": {"ipRanges": True}, "ipam": {"type": "host-local"}})
        sh(f"mkdir -p /etc/cni/net.d; echo '{network}' >/etc/cni/net.d/pods.conf")
        script = f"hostname >/tmp/index.html; httpd -h /tmp; {IDLE}"
        host.kubectl("run", "web", "--image=busybox", "--image-pull-policy=Never", "--expose", "--port=80",
                     "--", "sh", "-c", script)
        host.kubectl("create", "ingress", "web", "--rule=/*=web:80")
        eventually("the Ingress answers", lambda: sh(f"busybox wget -qO- {host.address}") == "web\n")
        host.stop(signal.SIGTERM)
        host.up()
        self.assertEqual(host.api.get("Pod", "web", "default")["status"]["podIPs"],
                         [{"ip": "10.244.0.2"}, {"ip": "fd00:1::2"}])
        host.martlet("doctor", "--data-dir", host.data)
        host.martlet("down", "--data-dir", host.data)
        self.assertNotRegex(sh("ip link; ls /run/netns /var/lib/cni/networks/pods"), "martlet|cni-|10.244|fd00")
