"""Fixtures that let the tests of Kubernetes' clients run against `martlet up`, without Docker and without a registry."""

import json
import subprocess
from pathlib import Path

from testkit.paths import ROOT
from testkit.polling import wait_until
from testkit.processes import start_process

PAGES = "/usr/share/nginx/html"
# Busybox stands in for the images that the tests name.
IMAGES = {
    "gcr.io/google_containers/pause:latest": "sleep 100000",
    "docker.io/library/ubuntu:latest": "sleep 100000",
    "docker.io/library/nginx:latest": f"mkdir -p {PAGES}; echo nginx >{PAGES}/index.html; httpd -f -h {PAGES}",
}

KIND_CLUSTER = """
import gc, os, pathlib, subprocess, pytest

class Cluster:
    kubeconfig_path = pathlib.Path(os.environ["KUBECONFIG"])
    kubectl_path = pathlib.Path(os.environ["KUBECTL"])

    def kubectl(self, *arguments, **options):
        return subprocess.check_output([self.kubectl_path, f"--kubeconfig={self.kubeconfig_path}", *arguments], text=True, **options)

@pytest.fixture(scope="session", autouse=True)
def k8s_cluster():
    return Cluster()

@pytest.fixture
def ensure_gc():
    gc.collect()
    yield
    gc.collect()
"""

E2E_BASE = """
from kubernetes import client, config

def get_e2e_configuration():
    configuration = client.Configuration()
    config.load_kube_config(client_configuration=configuration)
    return configuration
"""


def start_cluster(martlet: str, work: Path) -> dict[str, str]:
    """Starts a cluster of one machine, and returns the environment that names it."""
    command = [martlet, "up", "--data-dir", str(work / "data"), "--node-name", "node"]
    for number, (name, script) in enumerate(IMAGES.items()):
        layout, arguments = work / f"image-{number}", ["sh", "-c", f"trap exit TERM; ({script}) & wait"]
        subprocess.run([ROOT / "Scripts/prepare/make-busybox-image", layout, name, json.dumps(arguments)], check=True, capture_output=True)
        command += ["--preload-image", str(layout)]
    start_process(command, work / "up.log")
    wait_until("the cluster is ready", lambda: "Logs are in" in (work / "up.log").read_text(), 180)
    environment = {"KUBECONFIG": str(work / "data/kubeconfig"), "KUBECTL": str(ROOT / ".cache/peers/kubectl")}
    # The tag `latest` would make every pod pull.
    policy = {"metadata": {"name": "no-pulls"}, "apiVersion": "admissionregistration.k8s.io/v1"}
    pods = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
    never = "[JSONPatch{op: 'replace', path: '/spec/containers/0/imagePullPolicy', value: 'Never'}]"
    objects = [
        policy | {"kind": "MutatingAdmissionPolicy", "spec": {
            "matchConstraints": {"resourceRules": [pods]}, "reinvocationPolicy": "Never",
            "mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": never}}]}},
        policy | {"kind": "MutatingAdmissionPolicyBinding", "spec": {"policyName": "no-pulls"}},
        # Tests that list pods rely on those of kind's control plane.
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "resident", "namespace": "kube-system"},
         "spec": {"containers": [{"name": "a", "image": "ubuntu", "imagePullPolicy": "Never"}]}}]
    subprocess.run([environment["KUBECTL"], f"--kubeconfig={environment['KUBECONFIG']}", "create", "-f", "-"], check=True, text=True,
                   input=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}), stdout=subprocess.DEVNULL)
    return environment


def replace_kind(work: Path) -> None:
    """kr8s's own fixture creates a cluster with kind."""
    (work / "conftest.py").write_text(KIND_CLUSTER)


def add_e2e_base(work: Path) -> None:
    """The source package of Python's client has the dynamic client's tests, but neither `e2e_test` nor their fixture."""
    (work / "kubernetes/e2e_test").mkdir()
    (work / "kubernetes/e2e_test/__init__.py").touch()
    (work / "kubernetes/e2e_test/base.py").write_text(E2E_BASE)
