"""Two real programs that use the API as add-ons do, each under its own service account.

    real_add_ons.py MARTLET LAYERS     LAYERS is the folder of Scripts/prepare/make-add-on-layers
"""

import json
import sys
import unittest
import urllib.request
from pathlib import Path

import harness
import images
import shop
from api import APIError, is_ready
from cases.case import NAMESPACE, Case, run_back
from cluster import Build
from harness import Failure, wait_until
from testkit import skips

RBAC = "rbac.authorization.k8s.io"


def resource(version, kind, name, **fields):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": NAMESPACE}, **fields}


def account(name, scope, rules):
    """A service account with its role. `scope` is "Cluster" or empty, and a rule is a group, resources and verbs."""
    rules = [{"apiGroups": [group], "resources": kinds.split(), "verbs": verbs.split()} for group, kinds, verbs in rules]
    return [
        resource("v1", "ServiceAccount", name),
        resource(f"{RBAC}/v1", f"{scope}Role", name, rules=rules),
        resource(f"{RBAC}/v1", f"{scope}RoleBinding", name, roleRef={"apiGroup": RBAC, "kind": f"{scope}Role", "name": name},
                 subjects=[{"kind": "ServiceAccount", "name": name, "namespace": NAMESPACE}]),
    ]


def workload(kind, name, container, pod, **spec):
    container |= {"name": name, "image": images.reference(name), "imagePullPolicy": "Never"}
    template = {"metadata": {"labels": {"app": name}}, "spec": {"serviceAccountName": name, "containers": [container], **pod}}
    return resource("apps/v1", kind, name, spec={"selector": {"matchLabels": {"app": name}}, "template": template, **spec})


class RealAddOns(Case):
    layers = Path()

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.first = cls.cluster.install("first")
        cls.first.flags.append("--no-ingress")
        cls.cluster.found(cls.first)
        cls.api = cls.first.api
        cls.workers = [cls.cluster.join_worker(cls.cluster.install(name)) for name in ("left", "right")]
        shop.make_namespace(cls.api, NAMESPACE)

    def apply(self, *objects):
        file = self.first.machine.disk / "objects.json"
        file.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
        self.first.kubectl("apply", "-f", str(file))

    def image(self, name):
        return images.of_file_system(name, (self.layers / f"{name}.tar").read_bytes())

    def test_traefik_serves_an_ingress_and_follows_its_pods(self):
        self.first.import_image(self.image("traefik"))
        read = "get list watch"
        flags = ["--entrypoints.web.address=:8000", f"--providers.kubernetesingress.ingressendpoint.publishedservice={NAMESPACE}/traefik"]
        backend = {"service": {"name": "site", "port": {"name": "http"}}}
        rule = {"host": "site.test", "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}
        run_back(self.api, "site", "left", 30080)
        self.apply(
            *account("traefik", "Cluster", [
                ("", "services secrets nodes configmaps", read), ("discovery.k8s.io", "endpointslices", read),
                ("networking.k8s.io", "ingresses ingressclasses", read), ("networking.k8s.io", "ingresses/status", "update")]),
            workload("Deployment", "traefik", {"command": ["traefik", *flags], "ports": [{"name": "http", "containerPort": 8000}]}, {"nodeName": "first"}),
            shop.service("traefik", NAMESPACE, "traefik", 80, type="LoadBalancer"),
            resource("networking.k8s.io/v1", "IngressClass", "traefik", spec={"controller": "traefik.io/ingress-controller"}),
            resource("networking.k8s.io/v1", "Ingress", "site", spec={"ingressClassName": "traefik", "rules": [rule]}))

        def visit():
            request = urllib.request.Request(f"http://{self.first.address}{shop.PATH}", headers={"Host": "site.test"})
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=5) as answer:
                return answer.read() == b"back\n"

        wait_until("Traefik serves the site", visit, 120, (OSError,))
        wait_until("Traefik publishes its address", lambda: self.first.address in str(self.api.get("Ingress", "site", NAMESPACE)["status"]))
        self.first.kubectl("delete", "pod", "-n", NAMESPACE, "site")
        run_back(self.api, "site", "right", 30080)
        wait_until("Traefik finds the new pod", visit, 30, (OSError,))

    def sql(self, pod, statement):
        """Sends a statement from a pod to the Service, whose endpoint Patroni's leader keeps."""
        return self.first.kubectl("exec", "-n", NAMESPACE, pod, "--", "psql", "-Atc", statement,
                                  "host=patroni user=postgres password=secret connect_timeout=3").output.strip()

    def test_patroni_fails_over_when_a_machine_loses_power(self):
        layout = self.image("patroni")
        for host in self.workers:
            host.import_image(layout)
        settings = {
            "scope": "patroni", "restapi": {"listen": "0.0.0.0:8008"},
            "kubernetes": {"namespace": NAMESPACE, "labels": {"app": "patroni"}, "use_endpoints": True, "ports": [{"name": "sql", "port": 5432}]},
            "bootstrap": {"dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 8, "synchronous_mode": True},
                          "pg_hba": ["host all all all md5", "host replication all all md5"]},
            "postgresql": {"listen": "0.0.0.0:5432", "data_dir": "/data/main", "bin_dir": "/usr/lib/postgresql/15/bin", "pgpass": "/tmp/pgpass",
                           "parameters": {"jit": "off", "unix_socket_directories": "/tmp"},
                           "authentication": {"superuser": {"username": "postgres", "password": "secret"},
                                              "replication": {"username": "standby", "password": "secret"}}},
        }
        variables = [{"name": f"PATRONI_{name}", "valueFrom": {"fieldRef": {"fieldPath": path}}}
                     for name, path in (("NAME", "metadata.name"), ("KUBERNETES_POD_IP", "status.podIP"))]
        variables += [{"name": f"PATRONI_{name}_CONNECT_ADDRESS", "value": f"$(PATRONI_KUBERNETES_POD_IP):{port}"}
                      for name, port in (("POSTGRESQL", 5432), ("RESTAPI", 8008))]
        container = {
            "command": ["patroni", "/settings/patroni.yml"], "env": variables,
            "readinessProbe": {"httpGet": {"path": "/readiness", "port": 8008}, "periodSeconds": 2},
            "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in ("data", "settings")]}
        apart = {"labelSelector": {"matchLabels": {"app": "patroni"}}, "topologyKey": "kubernetes.io/hostname"}
        no_control_plane = {"matchExpressions": [{"key": "node-role.kubernetes.io/control-plane", "operator": "DoesNotExist"}]}
        required = "requiredDuringSchedulingIgnoredDuringExecution"
        pod = {
            "volumes": [{"name": "settings", "configMap": {"name": "settings"}}],
            "affinity": {"podAntiAffinity": {required: [apart]}, "nodeAffinity": {required: {"nodeSelectorTerms": [no_control_plane]}}}}
        claim = {"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}
        database = workload("StatefulSet", "patroni", container, pod, replicas=2, serviceName="patroni", volumeClaimTemplates=[claim])
        database["spec"]["template"]["metadata"]["labels"]["cluster-name"] = "patroni"
        container["command"][:0] = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"]
        self.apply(
            *account("patroni", "", [("", "endpoints services", "get list watch create patch update"), ("", "pods", "get list watch patch")]),
            resource("v1", "ConfigMap", "settings", data={"patroni.yml": json.dumps(settings)}),
            resource("v1", "Service", "patroni", spec={"ports": [{"name": "sql", "port": 5432}]}), database)

        def members():
            return {pod["metadata"]["labels"].get("role"): pod for pod in self.api.items("Pod", NAMESPACE)
                    if pod["metadata"]["labels"]["app"] == "patroni" and is_ready(pod)}

        def until(what, pod, statement, expected):
            wait_until(what, lambda: self.sql(pod["metadata"]["name"], statement) == expected, 120, (Failure,))

        wait_until("a leader and a replica are ready", lambda: set(members()) == {"master", "replica"}, 240, (APIError,))
        leader, replica = members()["master"], members()["replica"]
        until("the replica is synchronous", replica, "select sync_state from pg_stat_replication", "sync")
        self.sql(replica["metadata"]["name"], "create table orders as select generate_series(1, 1000)")
        lost = next(host for host in self.workers if host.name == leader["spec"]["nodeName"])
        wait_until("Patroni has recorded the synchronous replica", lambda: replica["metadata"]["name"] in self.first.kubectl(
            "get", "endpoints", "-n", NAMESPACE, "patroni-sync", "-o", "jsonpath={.metadata.annotations.sync_standby}", check=False).output)
        lost.machine.lose_power()
        until("the new leader has every row", replica, "select count(*), pg_is_in_recovery() from orders", "1000|f")
        lost.machine.power_on()
        lost.launch(["martlet", "up"])
        until("the former leader follows, from its volume", replica, "select application_name from pg_stat_replication", leader["metadata"]["name"])


if __name__ == "__main__":
    harness.go_outside()
    Case.build, RealAddOns.layers = Build(Path(sys.argv[1]).resolve()), Path(sys.argv[2]).resolve()
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]], defaultTest="RealAddOns", testRunner=skips.Runner, verbosity=2)
