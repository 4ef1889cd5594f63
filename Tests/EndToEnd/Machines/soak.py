"""Churns objects with ever-new names on a test machine, and fails if any part still grows in the second half. Needs root.

After each round it samples the memory, descriptors and threads of every process, the files of the data directory, and the
metric series. The smallest sample of the last quarter is compared with that of the third, so caches may fill and empty.
Bounded caches, such as the 32 open files of a store member, take several hundred rounds to fill: with long rounds they pass for leaks.
"""

import argparse
import collections
import json
import os
import re
import sys
import time

import harness
import shop
from api import manifest
from cluster import Build, MachineCluster
from company_day import existing_file
from testkit.paths import DEFAULT_PROGRAM_HELP, default_program

# For each measure, the growth that counts as noise, in addition to 5% of the earlier value.
SLACK = {"memory in kB": 2048, "descriptors": 4, "threads": 2, "files": 4, "series": 20}
PLAIN_METRICS = {"scheduler": 10259, "controllers": 10257, "proxy": 10249, "store": 2379}


def churn(host, name):
    def apply(*objects):
        file = host.machine.disk / "objects.json"
        file.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
        host.kubectl("apply", "--namespace", name, "-f", str(file))

    group = f"{name}.example.com"
    schema = {"openAPIV3Schema": {"type": "object"}}
    definition = {"group": group, "scope": "Namespaced", "names": {"kind": "Widget", "plural": "widgets"},
                  "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]}
    server, task = shop.pod_spec("back"), shop.pod_spec("back") | {"restartPolicy": "Never"}
    server["containers"][0]["envFrom"] = [{"secretRef": {"name": name}}]
    task["containers"][0]["command"] = ["true"]
    shop.make_namespace(host.api, name)
    apply(
        {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": f"widgets.{group}"},
         "spec": definition},
        {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name}, "spec": {"template": {"spec": task}}},
        manifest("Secret", name, stringData={"NAME": name}), shop.service(name, name, name, 80, type="NodePort"), shop.ledger(name),
        manifest("Deployment", name, spec={"replicas": 2, "selector": {"matchLabels": {"app": name}},
                                           "template": {"metadata": {"labels": {"app": name}}, "spec": server}}),
    )
    for command in ("rollout status statefulset/ledger", f"rollout status deployment/{name}", f"wait --for=condition=Complete job/{name}",
                    "exec ledger-0 -- true", "logs ledger-0"):
        host.kubectl("--namespace", name, *command.split())
    apply({"apiVersion": f"{group}/v1", "kind": "Widget", "metadata": {"name": name}})
    host.kubectl("delete", f"namespace/{name}", f"crd/widgets.{group}")


def parts(host):
    return {pid: words[1] for pid, words in host.machine.processes().items() if words[0].endswith("martlet") and words[1] != "shim"}


def sample(host, first):
    """Measures only the processes in `first`, because a new child looks like its parent until it calls exec."""
    if restarted := [first[pid] for pid in first.keys() - parts(host).keys()]:
        sys.exit(f"these parts have restarted: {' '.join(restarted)}")
    found = collections.Counter()
    for pid, part in first.items():
        status = host.machine.run(["sh", "-c", f"cat /proc/{pid}/status; echo Open: $(ls /proc/{pid}/fd | wc -l)"]).output
        for measure, field in ("memory in kB", "RssAnon"), ("threads", "Threads"), ("descriptors", "Open"):
            found[part, measure] += int(re.search(rf"{field}:\s*(\d+)", status)[1])
    for folder in filter(os.path.isdir, host.data.iterdir()):
        # The write-ahead log has a bound in bytes, which this load takes much longer than two hours to reach.
        found[folder.name + "/", "files"] = sum(1 + len(files) for path, _, files in os.walk(folder) if not path.endswith("/wal"))
    pages = {part: host.machine.run(["curl", "-fsS", f"http://127.0.0.1:{port}/metrics"]) for part, port in PLAIN_METRICS.items()}
    for part, path in ("apiserver", "/metrics"), ("node", f"/api/v1/nodes/{host.name}/proxy/metrics"):
        pages[part] = host.kubectl("get", "--raw", path)
    for part, page in pages.items():
        found[part, "series"] = sum(not line.startswith("#") for line in page.output.splitlines())
    return found


def main():
    parser = argparse.ArgumentParser(prog="Tests/Long/cluster-soak", description=__doc__)
    parser.add_argument("--binary", type=existing_file, default=str(default_program()), help=DEFAULT_PROGRAM_HELP)
    parser.add_argument("--minutes", type=float, default=120)
    parser.add_argument("--round-seconds", type=float, default=0, help="the least time of a round, to spare the processors")
    arguments = parser.parse_args()
    harness.go_outside()
    with harness.Site() as site:
        cluster = MachineCluster(site, Build(arguments.binary))
        host = cluster.found(cluster.install("soak"))
        first, samples, end = parts(host), [], time.monotonic() + 60 * arguments.minutes
        while time.monotonic() < end or len(samples) < 4:
            began = time.monotonic()
            churn(host, f"round-{len(samples)}")
            samples.append(sample(host, first))
            print(f"round {len(samples)}:", *(f"{part} {value} kB," for (part, measure), value in samples[-1].items() if "kB" in measure))
            time.sleep(max(began + arguments.round_seconds - time.monotonic(), 0))
    quarters = [samples[len(samples) * number // 4:len(samples) * (number + 1) // 4] for number in range(4)]
    growing = 0
    for part, measure in sorted(samples[-1]):
        least = [min(each[part, measure] for each in quarter) for quarter in quarters]
        grows = least[3] > least[2] * 1.05 + SLACK[measure]
        growing += grows
        print(f"{'GROWS' if grows else 'ok':6}{part:18}{measure:14}", *(f"{value:8}" for value in least))
    print(f"{len(samples)} rounds; {growing} measures still grow")
    sys.exit(growing > 0)


if __name__ == "__main__":
    main()
