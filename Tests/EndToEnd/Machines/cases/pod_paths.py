"""The base class of the cases about the pod network: a pod on each machine, and checks of the network paths to it."""

import json
import subprocess

import shop
from api import manifest
from harness import Failure, url_host, wait_until

from .case import NAMESPACE, Case, run_back, wait_for_pod

PAYLOAD_BYTES = 200_000


def nft_outside(script):
    subprocess.run(["nft", "-f", "-"], input=script, text=True, check=True)


class PodPaths(Case):
    """Each machine has a pod and a NodePort Service with the machine's name. The first machine also has the pod `client`."""

    @classmethod
    def deploy(cls):
        api = cls.cluster.api
        for number, host in enumerate(cls.cluster.hosts):
            run_back(api, host.name, host.name, 30080 + number)
            cls.in_pod(host.name, f"head -c {PAYLOAD_BYTES} /dev/zero >/app/www/large")
        spec = shop.pod_spec("back") | {"nodeName": cls.cluster.hosts[0].name}
        api.apply(manifest("Pod", "client", NAMESPACE, spec=spec))
        wait_for_pod(api, "client")

    @classmethod
    def in_pod(cls, pod, script, check=True):
        return cls.cluster.hosts[0].kubectl("exec", "-n", NAMESPACE, pod, "--", "sh", "-exc", script, check=check)

    def pod_address(self, pod):
        return self.cluster.api.get("Pod", pod, NAMESPACE)["status"]["podIP"]

    def report(self, host):
        return json.loads(host.machine.run(["sh", "-c", "cat /run/martlet/net-*/paths.json"]).output)

    def wait_for_paths(self, *hosts, **expected):
        def are_as_expected():
            for host in hosts or self.cluster.hosts:
                paths = self.report(host)["paths"]
                if not paths or any(path | expected != path for path in paths):
                    raise Failure(f"{host} has {paths}")
            return True

        wait_until(f"all paths have {expected}", are_as_expected, 90, (Failure,))

    def wait_for_mtu(self, mtu):
        for host in self.cluster.hosts:
            script = f"grep -x {mtu} /sys/class/net/eth0/mtu"
            wait_until(f"pod {host} has MTU {mtu}", lambda name=host.name, script=script: self.in_pod(name, script), 60,
                       (Failure,))

    def wait_for_event(self, reason, text):
        def is_there():
            return any(one["reason"] == reason and text in one["message"] for one in self.cluster.api.items("Event"))

        wait_until(f"{reason} says {text}", is_there, 60)

    def assert_traffic(self, seconds=30):
        """Fetches large responses from every pod, from pods and from machines: by address, by DNS and Service, and by node port."""
        hosts = self.cluster.hosts
        addresses = [url_host(self.pod_address(host.name)) for host in hosts]

        def fetching(targets, prefix=""):
            return "; ".join(
                f"[ $(timeout 5 {prefix}wget -qO- http://{target}:8080/large | wc -c) = {PAYLOAD_BYTES} ]"
                for target in targets)

        def passes():
            for pod in ["client"] + [host.name for host in hosts[1:]]:
                names = [f"{host}.{NAMESPACE}.svc" for host in hosts]
                self.in_pod(pod, fetching(addresses + names) + "; timeout 5 nc kubernetes.default 443 -e true")
            for host in hosts:
                host.machine.run(["sh", "-exc", fetching(addresses, "busybox ")])
                for number in range(len(hosts)):
                    self.assertEqual(len(shop.get(host.address, 30080 + number, "/large")[0]), PAYLOAD_BYTES)
            return True

        wait_until("all traffic passes", passes, seconds, shop.REQUEST_ERRORS)
