"""How kubelet builds a container's variables, command line and files in /etc. Each rule is one container."""

from api import manifest
from node_case import NodeCase, container, quick


def value(name, text):
    return {"name": name, "value": text}


def field(name, path):
    return {"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}


def resource(name, what, **fields):
    return {"name": name, "valueFrom": {"resourceFieldRef": {"resource": what, **fields}}}


def key(name, kind, source, entry, **fields):
    return {"name": name, "valueFrom": {f"{kind}KeyRef": {"name": source, "key": entry, **fields}}}


def printing(*names, **fields):
    """Returns a container that prints each variable, or "unset"."""
    return container("; ".join(f'echo "${{{name}-unset}}"' for name in names), **fields)


FROM_MAP = {"configMapRef": {"name": "map"}}
SIZES = {"requests": {"cpu": "11m", "memory": "33Mi"}, "limits": {"cpu": "1100m", "memory": "65Mi"}}
VARIABLES = {
    "a later source wins": (printing("A", envFrom=[FROM_MAP, {"secretRef": {"name": "secret"}}]), "hidden"),
    "env wins over envFrom": (printing("A", envFrom=[FROM_MAP], env=[value("A", "own")]), "own"),
    "the last of two equal names wins": (printing("A", env=[value("A", "1"), value("A", "$(A)2")]), "12"),
    "a prefix is added": (printing("P_A", "A", envFrom=[FROM_MAP | {"prefix": "P_"}]), "plain unset"),
    "binaryData gives no variable": (printing("BINARY", envFrom=[FROM_MAP]), "unset"),
    "an optional key of binaryData is missing": (printing("B", env=[key("B", "configMap", "map", "BINARY", optional=True)]), "unset"),
    "a name need not suit a shell": (container("xargs -0n1 </proc/1/environ | grep ^1; true", envFrom=[FROM_MAP]), "1.a-b=odd"),
    "a missing optional object or key sets nothing": (printing("A", "B", envFrom=[{"secretRef": {"name": "no", "optional": True}}], env=[
        key("A", "secret", "no", "A", optional=True), key("B", "configMap", "map", "no", optional=True)]), "unset unset"),
    "a missing optional key keeps the earlier value": (printing("A", envFrom=[FROM_MAP], env=[
        key("A", "secret", "secret", "no", optional=True)]), "plain"),
    "an empty value is set": (container('echo "${A+set}"', env=[{"name": "A"}]), "set"),
    "only earlier variables are expanded": (printing("B", env=[
        value("A", "a"), value("B", "$(A)$(C)$$(A)$$$(A)$A$(A"), value("C", "c")]), "a$(C)$(A)$a$A$(A"),
    "envFrom and Services are expanded": (printing("B", envFrom=[FROM_MAP], env=[value("B", "$(A):$(MY_DB_SERVICE_PORT)")]), "plain:5432"),
    "the image's variables are not expanded": (printing("B", env=[value("B", "$(PATH)")]), "$(PATH)"),
    "an object's text is not expanded": (printing("REFERENCE", "B", envFrom=[FROM_MAP], env=[
        key("B", "configMap", "map", "REFERENCE")]), "$(A) $(A)"),
    "command and args are expanded once": (container(command=["echo", "$(A)"], args=["$(REFERENCE)", "$$(A)", "$(NO)", "$(MY_DB_SERVICE_PORT)"],
                                                     envFrom=[FROM_MAP]), "plain $(A) $(A) $(NO) 5432"),
    "a pod's variable wins over a Service's": (printing("MY_DB_PORT", env=[value("MY_DB_PORT", "own")]), "own"),
    "a Service gives its ports": (printing("MY_DB_SERVICE_PORT_MAIN_SQL", "MY_DB_PORT_53_UDP_PROTO", "HEADLESS_SERVICE_HOST"), "5432 udp unset"),
    "the pod's fields": (printing("A", "B", "C", env=[
        field("A", "metadata.name"), field("B", "spec.serviceAccountName"), field("C", "metadata.labels['no']")]), "rules default"),
    "the pod's addresses": (container('[ "$A $B" = "$(hostname -i) $A" -a -n "$C" -a "$C" = "$D" ] && echo equal', env=[
        field("A", "status.podIP"), field("B", "status.podIPs"), field("C", "status.hostIP"), field("D", "status.hostIPs")]), "equal"),
    "resources are rounded up": (printing(*"ABCD", resources=SIZES, env=[
        resource("A", "limits.cpu"), resource("B", "requests.cpu", divisor="1m"), resource("C", "limits.memory", divisor="1M"),
        resource("D", "requests.memory")]), f"2 11 69 {33 << 20}"),
    "a missing request is zero": (printing("A", "B", env=[resource("A", "requests.cpu"), resource("B", "requests.ephemeral-storage")]), "0 0"),
    "HOME comes from the image's users": (printing("HOME", "HOSTNAME", securityContext={"runAsUser": 4321}), "/ rules"),
    "a missing workingDir is created": (container("pwd", workingDir="/new/folder"), "/new/folder"),
    "a user without an entry has group 0": (container("id -g", securityContext={"runAsUser": 4321}), "0"),
    "the termination log is writable by anyone": (container("stat -c %a /end", terminationMessagePath="/end"), "666"),
}
REFUSALS = {
    'configmap "no" not found': {"envFrom": [{"configMapRef": {"name": "no"}}]},
    'secret "no" not found': {"env": [key("A", "secret", "no", "A")]},
    "couldn't find key no in Secret": {"env": [key("A", "secret", "secret", "no")]},
    "couldn't find key BINARY in ConfigMap": {"env": [key("A", "configMap", "map", "BINARY")]},
    "missing value for NO": {"volumeMounts": [{"name": "data", "mountPath": "/a", "subPathExpr": "$(NO)"}]},
    "missing value for A": {"env": [{"name": "A"}], "volumeMounts": [{"name": "data", "mountPath": "/a", "subPathExpr": "x$(A)"}]},
    "'..'": {"env": [value("A", "..")], "volumeMounts": [{"name": "data", "mountPath": "/a", "subPathExpr": "$(A)/a"}]},
    "absolute": {"env": [value("A", "/a")], "volumeMounts": [{"name": "data", "mountPath": "/a", "subPathExpr": "$(A)"}]},
}


class KubeletEnvironment(NodeCase):
    def setUp(self):
        super().setUp()
        ports = [{"name": "main-sql", "port": 5432}, {"name": "dns", "port": 53, "protocol": "UDP"}]
        self.api.apply(
            manifest("ConfigMap", "map", self.namespace, data={"A": "plain", "REFERENCE": "$(A)", "1.a-b": "odd"}, binaryData={"BINARY": "YQ=="}),
            manifest("Secret", "secret", self.namespace, stringData={"A": "hidden"}),
            manifest("Service", "my-db", self.namespace, spec={"ports": ports}),
            manifest("Service", "headless", self.namespace, spec={"clusterIP": "None", "ports": ports}))

    @quick("embedded")
    def test_variables_and_command_lines(self):
        self.check_outputs(VARIABLES)

    def test_what_is_missing_keeps_a_container_waiting(self):
        containers = [container(name=f"c{number:02}", **fields) for number, fields in enumerate(REFUSALS.values())]
        self.create_pod("app", self.node(), *containers, container(name="sound"), volumes=[{"name": "data", "emptyDir": {}}])
        pod = self.wait_for_pod("app", lambda pod: all(
            "running" in status["state"] or status["state"]["waiting"]["reason"] != "ContainerCreating"
            for status in pod["status"]["containerStatuses"]))
        *refused, sound = pod["status"]["containerStatuses"]
        self.assertIn("running", sound["state"])
        for words, status in zip(REFUSALS, refused, strict=True):
            with self.subTest(words):
                self.assertEqual(status["state"].get("waiting", {}).get("reason"), "CreateContainerConfigError")
                self.assertIn(words, status["state"]["waiting"]["message"])

    def test_a_missing_limit_is_the_nodes_and_service_links_can_be_turned_off(self):
        env = [resource("A", "limits.cpu", divisor="1m"), resource("B", "limits.memory", divisor="1Ki")]
        reader = printing("A", "B", "MY_DB_PORT", "KUBERNETES_SERVICE_PORT", env=env)
        cpu, memory, *links = self.run_pod("app", self.node(), reader, enableServiceLinks=False).split()
        allocatable = self.node().get()["status"]["allocatable"]
        self.assertEqual([cpu, memory + "Ki", links], [allocatable["cpu"] + "000", allocatable["memory"], ["unset", "443"]])

    def test_host_names_and_the_hosts_file(self):
        node, domain = self.node(), f"{self.namespace}.svc.cluster.local"
        names = container("hostname; tail -n 1 /etc/hosts | cut -f 2-; stat -c %a /etc/hosts")
        for pod, spec, expected in [
            ("a" * 62 + "-b", {}, ["a" * 62] * 2),
            ("named", {"hostname": "one", "subdomain": "set"}, ["one", f"one.set.{domain}", "one"]),
            ("full", {"subdomain": "set", "setHostnameAsFQDN": True}, [f"full.set.{domain}"] * 2 + ["full"]),
            ("host", {"hostNetwork": True, "hostAliases": [{"ip": "192.0.2.9", "hostnames": ["a", "b"]}]}, [node.sh("hostname").strip(), "a", "b"]),
        ]:
            with self.subTest(pod):
                self.assertEqual(self.run_pod(pod, node, names, **spec).split(), [*expected, "644"])
