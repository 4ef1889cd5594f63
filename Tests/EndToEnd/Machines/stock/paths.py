"""Every way that a packet takes to or from a pod of the virtual machine."""

import subprocess

from harness import Failure

from . import lan
from .bench import BOX, HOST_PORT, NODE_PORTS, Bench, eventually

LAN = "the LAN"


def get(url: str, options: str = "") -> str:
    return f"busybox timeout 15 busybox wget -qO- {options} http://{url}"


def ask(bench: Bench, place: str, commands: list[str]) -> list[str]:
    """Runs commands in a pod, on the virtual machine or at the gateway, all at once. Returns their outputs."""
    script = "".join(f'echo {number} $( ({command}) 2>&1) & ' for number, command in enumerate(commands)) + "wait"
    if place == LAN:
        output = subprocess.run(["sh", "-c", script], capture_output=True, text=True).stdout
    else:
        output = bench.vm.run(script) if place == BOX else bench.in_pod(place, script)
    answers = dict(line.partition(" ")[::2] for line in output.splitlines())
    return [answers.get(str(number), "") for number in range(len(commands))]


def _paths(bench: Bench) -> dict[str, list[tuple[str, str, str]]]:
    """Maps each origin to its network paths, as (name, command, expected output)."""
    box = bench.vm.ADDRESS
    services = {item["metadata"]["name"]: item["spec"]["clusterIP"] for item in bench.api.items("Service")}
    pods = {name: f"{bench.status(name).get('podIP')}:8080" for name in NODE_PORTS if name in services}
    paths = {BOX: [], LAN: [("host port", get(f"{box}:{HOST_PORT}"), "near")], "client": [
        ("its own Service", get(services["client"]), "client"),
        ("cluster DNS", get("near"), "near"),
        ("egress", get(bench.site.network.gateway), box),
        ("upstream DNS", get(lan.NAME), box),
        ("API", f"timeout 15 nc {services['kubernetes']} 443 -e true && echo open", "open"),
    ]}
    for name, address in pods.items():
        for place in "client", BOX:
            paths[place] += [(f"pod {name}", get(address), name), (f"Service {name}", get(services[name]), name)]
        paths[LAN] += [
            (f"node port of {name}", get(f"{box}:{NODE_PORTS[name]}"), name),
            (f"Ingress of {name}", get(box, f"--header 'Host: {name}.example'"), name),
        ]
    if bench.outside:
        other = bench.outside.address
        paths["client"].append(("200 kB from far", get(f"{pods['far']}/large") + " | wc -c", "200000"))
        paths["far"] = [
            ("200 kB from near", get(f"{pods['near']}/large") + " | wc -c", "200000"),
            ("Service near", get(services["near"]), "near"),
        ]
        paths[LAN] += [
            ("the other node's node port", get(f"{other}:{NODE_PORTS['near']}"), "near"),
            ("the other node's Ingress", get(other, "--header 'Host: near.example'"), "near"),
        ]
    return paths


def check_paths(bench: Bench, seconds: float = 180) -> str:
    """Waits until all network paths work in the same round, and the nodes report that they do."""
    def works() -> str:
        paths = _paths(bench)
        wrong = [
            f"{place} -> {name}: {found!r}" for place, rows in paths.items()
            for (name, _, wanted), found in zip(rows, ask(bench, place, [row[1] for row in rows])) if found != wanted
        ]
        wrong += [
            f"{node['metadata']['name']}: {condition.get('message')}"
            for node in bench.api.items("Node") for condition in node["status"]["conditions"]
            if (condition["type"], condition["status"]) == ("NetworkUnavailable", "True")
        ]
        if wrong:
            raise Failure("".join(f"\n  {line}" for line in wrong))
        return f"{sum(map(len, paths.values()))} paths"

    note = eventually("all paths work", works, seconds=seconds)
    if not bench.outside:
        return note
    way = "vxlan" if "-vx" in bench.vm.run(f"ip route get {bench.status('far')['podIP']}") else "routes"
    if bench.pod_network not in ("auto", way):
        raise Failure(f"the pods' traffic goes by {way}")
    return f"{note} by {way}"
