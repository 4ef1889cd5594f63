"""The virtual machine in a cluster: as a worker beside a test machine with the control plane, or alone."""

import functools
import json
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import Any

import logs
import shop
from api import API, Object, is_ready, manifest
from cluster import Build, Host
from harness import CommandFailed, Failure, Site, scratch, wait_until
from images import REPOSITORY

from .virtual_machine import VirtualMachine

NAMESPACE = "default"
DATA = "/var/lib/martlet"
BOX, OUTSIDE = VirtualMachine.NAME, "outside"
HOST_PORT = 8081
NODE_PORTS = {"near": 30080, "far": 30081}
# A pod's web server. It serves the pod's name, and at /large a file that takes many full-size packets.
SERVER = """trap 'exit 0' TERM; mkdir /www; hostname >/www/index.html; head -c 200000 /dev/zero >/www/large
httpd -f -p 8080 -h /www & wait"""
# Emulation is slow, so the timeout is long, and the virtual machine is polled seldom.
eventually = functools.partial(wait_until, seconds=600, tolerate=(Failure,), interval=3)


def expect(what: str, found: object, wanted: object) -> bool:
    if found != wanted:
        raise Failure(f"{what}: {found!r}, not {wanted!r}")
    return True


def pod(name: str, script: str = SERVER, node: str = BOX, restart: str = "Always", **fields: Any) -> Object:
    container = {"name": "c", "image": "busybox", "imagePullPolicy": "Never", "command": ["sh", "-c", script], **fields}
    # The pod tolerates all taints, so that a slow boot doesn't evict it.
    spec = {"nodeName": node, "containers": [container], "restartPolicy": restart, "tolerations": [{"operator": "Exists"}]}
    result = manifest("Pod", name, NAMESPACE, spec=spec)
    result["metadata"]["labels"] = {"app": name}
    return result


class Bench:
    api: API

    def __init__(self, site: Site, vm: VirtualMachine, package: Path, pod_network: str) -> None:
        self.site = site
        self.vm = vm
        self.pod_network = pod_network
        # None while the virtual machine is alone.
        self.outside: Host | None = None
        self._build = Build(package)
        self._flags = [] if pod_network == "auto" else [f"--pod-network={pod_network}"]
        self._command: list[str] = []
        self._kubeconfig = scratch() / "kubeconfig"
        self._is_prepared = False

    def prepare(self, alone: bool) -> None:
        """Installs the package on fresh machines and starts the pods, unless the last step has left such a cluster."""
        if self._is_prepared and alone == (self.outside is None):
            return
        self.close()
        self.vm.erase()
        self.vm.power_on()
        self.vm.run(f"busybox wget -q http://{self.site.network.gateway}/martlet.deb; dpkg --install martlet.deb")
        if alone:
            self._command = ["martlet", "up"]
            self.start()
            self._kubeconfig.write_text(self.vm.run(f"cat {DATA}/kubeconfig"))
        else:
            self.outside = Host(self.site.add(OUTSIDE), self._build, self._flags)
            self.outside.up()
            self._command = self.outside.join_command()
            self.start()
            shutil.copy(self.outside.kubeconfig, self._kubeconfig)
        self.api = API(self.outside.address if self.outside else self.vm.ADDRESS, self._kubeconfig)
        self._deploy()
        self._is_prepared = True

    def _deploy(self) -> None:
        """Starts the pods `client` and `near` on the virtual machine, and `far` on the test machine if there is one."""
        shop.make_namespace(self.api, NAMESPACE)
        port = {"name": "http", "containerPort": 8080}
        pods = [pod("client", ports=[port]), pod("near", ports=[port | {"hostPort": HOST_PORT}])]
        for one in pods + ([pod("far", node=OUTSIDE, ports=[port])] if self.outside else []):
            name = one["metadata"]["name"]
            service = shop.service(name, NAMESPACE, name, 80)
            if name in NODE_PORTS:
                service["spec"]["type"] = "NodePort"
                service["spec"]["ports"][0]["nodePort"] = NODE_PORTS[name]
            ingress = shop.ingress(name, NAMESPACE, f"{name}.example", name, "")
            del ingress["spec"]["tls"]
            self.api.apply(one, service, ingress)
        for one in self.api.items("Pod", NAMESPACE):
            self.wait_for_pod(one["metadata"]["name"])

    def start(self, *flags: str) -> str:
        """Starts the virtual machine's service, or restarts it with other flags. Returns the command's output."""
        return self.vm.run(shlex.join([*self._command, "--service", "--unset-flag=all", *self._flags, *flags]), seconds=1800)

    def close(self) -> None:
        self.vm.lose_power()
        if self.outside:
            self.outside.machine.lose_power()
        self.outside, self._is_prepared = None, False

    def kubectl(self, *arguments: str, stdin: int = subprocess.DEVNULL) -> str:
        command = ["timeout", "300", REPOSITORY / ".cache/peers/kubectl", f"--kubeconfig={self._kubeconfig}"]
        command += [f"--server=https://{self.api.address}:{API.PORT}", f"--cache-dir={scratch()}/kubectl", *arguments]
        result = subprocess.run(command, stdin=stdin, capture_output=True, text=True)
        if result.returncode != 0:
            raise CommandFailed(f"kubectl {shlex.join(arguments[:3])}: {result.stdout}{result.stderr}")
        return result.stdout.strip()

    def in_pod(self, name: str, script: str) -> str:
        return self.kubectl("exec", name, "--", "sh", "-c", script)

    def status(self, name: str) -> Object:
        return dict(self.api.get("Pod", name, NAMESPACE)["status"])

    def wait_for_pod(self, name: str, phase: str = "Running") -> Object:
        def reached() -> Object:
            status = self.status(name)
            if status["phase"] != phase or is_ready({"status": status}) != (phase == "Running"):
                raise Failure(json.dumps(status))
            return status

        return eventually(f"pod {name} is {phase}", reached)

    def save_logs(self, step: str) -> Path:
        folder = self.vm.folder / "logs" / step
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        logs.save(folder)
        for name in "commands.log", "console.log":
            shutil.copy(self.vm.folder / name, folder)
        script = f"set +e; journalctl -n 300; tail -n 100 {DATA}/logs/*.log; ip address; ip route; nft list ruleset"
        (folder / "machine.log").write_text(self.vm.run(script, check=False, seconds=120))
        return folder
