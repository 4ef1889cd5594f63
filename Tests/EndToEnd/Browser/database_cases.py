"""An operator runs a database, sees what it uses, deletes it, and brings it back. The cases run in order."""

import json
import os
import re
import subprocess
import urllib.parse

from chromium import eventually
from page_cluster import RBAC, container
from testkit.paths import PEERS

CORE = "/api/v1/namespaces/vault"
APPS = "/apis/apps/v1/namespaces/vault"
PASSWORD, ENCODED = "correct-horse", "Y29ycmVjdC1ob3JzZQ"
# Only a container that finds its volume empty writes the files.
DATABASE = (
    "[ -f /data/rows ] && echo found the rows || head -c 3145728 /dev/urandom >/data/rows; sync /data/rows; sleep 9999"
)
ROLE = "it's $(odd)\x1b é"


def rows(page, selector):
    return page.run(f"[...document.querySelectorAll({json.dumps(selector)})].map((each) => each.innerText)")


def prepare(cluster):
    cluster.namespace("vault")
    annotations = {"copy": PASSWORD}
    secret = {"metadata": {"name": "login", "annotations": annotations}, "stringData": {"password": PASSWORD}}
    cluster.call("POST", f"{CORE}/secrets", secret)
    cluster.call("POST", f"{RBAC}/clusterroles", {"metadata": {"name": ROLE}})

    def workload(name, *containers):
        template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": containers}}
        return {"metadata": {"name": name}, "spec": {"selector": {"matchLabels": {"app": name}}, "template": template}}

    database = workload("db", container("db", DATABASE) | {"volumeMounts": [{"name": "data", "mountPath": "/data"}]})
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    database["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
    cluster.call("POST", f"{APPS}/statefulsets", database)
    cluster.call("POST", f"{APPS}/daemonsets", workload("agent", container("agent", "sleep 9999")))


def lists_every_kind_of_application(cluster, page):
    for number in range(12):
        cluster.deploy("vault", f"app-{number}", 0, container("idle", "true"))
    page.go("#/")
    page.see("db vault\tStatefulSet", "agent vault\tDaemonSet", "app-0 vault\tDeployment", " more.", within="main")
    page.see("B used", within=".tiles")
    page.picture("overview-applications")
    cluster.call("DELETE", f"{APPS}/deployments")


def calls_no_busy_node_free(_, page):
    for amounts, text, warnings in [
        ({"total": 2000, "requested": 0, "used": 1980}, "0 requested 2 of 2 cores used", 2),
        ({"total": 2000, "requested": 1900, "used": 100}, "1.9 requested 0.1 of 2 cores used", 1),
        ({"total": 2000, "requested": 0}, "0 requested 2 cores unrequested", 0),
    ]:
        script = f"""Promise.all(['widgets', 'dom', 'format'].map((name) => import(`/ui/${{name}}.js`)))
          .then(([{{ meter }}, {{ element }}, {{ CORES }}]) => element(meter({json.dumps(amounts)}, CORES)))
          .then((drawn) => [drawn.textContent, drawn.querySelectorAll('.scarce').length])"""
        assert page.run(script) == [text, warnings], amounts
    page.go("#/nodes")
    page.see("B used", within="tbody")
    page.picture("nodes")


def shows_what_pods_and_volumes_use(_, page):
    page.go("#/pods?namespace=vault&sort=-Memory")
    page.see("CPU", "Memory", within="thead")
    figures = re.compile(r"db-0\t.*\t\d+m\t[\d.]+ [KM]iB\t", re.S)
    eventually("the pod's row has its use", lambda: any(map(figures.match, rows(page, "tbody tr"))))
    page.picture("pods-usage")
    page.go("#/workloads/vault")
    page.see("m CPU, ", within=".tree")
    page.picture("workloads-usage")
    for name, place in {
        "claims": "volumes?namespace=vault",
        "volumes": "volumes/core/PersistentVolume",
        "claim": "object/core/PersistentVolumeClaim/vault/data-db-0",
    }.items():
        page.go(f"#/{place}")
        page.see("Reclaim" if name == "volumes" else "data-db-0", "3 MiB, over capacity", within="main")
        page.picture(f"size-{name}")


def says_what_a_deletion_destroys(cluster, page):
    def dialog(path, *texts):
        page.go(f"#/object/{path}")
        page.see(path.split("/")[-1], within="h1")
        page.click("Delete", ".heading button")
        page.see(*texts, within="dialog")
        assert "cannot be undone" not in page.text("dialog")
        page.picture(f"delete-{path.split('/')[1]}")
        text = page.text("dialog")
        page.click("Cancel")
        return text

    claim = "core/PersistentVolumeClaim/vault/data-db-0"
    dialog("apps/StatefulSet/vault/db", "For up to 3 days", "undelete statefulset/db -n vault", "Its claims and their data stay")
    assert "undelete" not in dialog("core/Pod/vault/db-0", "The StatefulSet db may make a new one", "are lost")
    dialog(claim, "Its data stays in its node’s trash for 3 days")
    volume = "/api/v1/persistentvolumes/" + cluster.call("GET", f"{CORE}/persistentvolumeclaims/data-db-0")["spec"]["volumeName"]
    cluster.call("PATCH", volume, {"metadata": {"annotations": {"martlet.io/trash-retention": "0"}}})
    dialog("core/Namespace/-/vault", "The data of 1 volume is erased")
    cluster.call("PATCH", volume, {"metadata": {"annotations": {"martlet.io/trash-retention": None}}})


def brings_back_by_the_commands_of_the_page(cluster, page):
    def paste(row):
        script = f"""[...document.querySelectorAll('.deleted li')]
          .find((each) => each.textContent.startsWith({json.dumps(row)}))?.querySelector('.command')?.textContent"""
        # A user's shell finds both programs by their names.
        link = cluster.folder / "bin/martlet"
        link.parent.mkdir(exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(cluster.martlet)
        environment = os.environ | {"PATH": f"{link.parent}:{PEERS}:{os.environ['PATH']}", "HOME": str(cluster.folder)}
        command = ["bash", "-o", "pipefail", "-c", page.until(script)]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, done

    def names(path):
        return [each["metadata"]["name"] for each in cluster.call("GET", path)["items"]]

    page.click("Delete", ".heading button")
    page.see("trash for 3 days", within="dialog")
    page.click("Delete", "dialog button")
    cluster.call("DELETE", f"{RBAC}/clusterroles/{urllib.parse.quote(ROLE)}")
    page.see("There is no such Namespace")
    eventually("the volume is in the trash", lambda: json.loads(cluster.send("GET", "/ui/data/trash").body)["items"])
    page.click("Recently deleted", ".side a")
    page.see("vault/data-db-0", "3 MiB", "Kept until", "It comes back with the Namespace vault", within="main")
    page.see("1 DaemonSet, 1 PersistentVolumeClaim, 1 Secret, 1 StatefulSet", within="main")
    page.picture("deleted")
    page.look(375, 900, "dark")
    page.picture("deleted-narrow")
    assert page.run("document.documentElement.scrollWidth") <= 375
    page.look()
    assert not any(row.startswith(("Pod\ndb-0", "ReplicaSet", "Endpoint")) for row in rows(page, ".deleted li"))

    paste("vault/data-db-0")
    paste(f"ClusterRole{ROLE}")
    assert ROLE in names(f"{RBAC}/clusterroles")
    eventually("the database has its rows", lambda: b"found the rows" in cluster.send("GET", f"{CORE}/pods/db-0/log").body)

    cluster.call("DELETE", f"{CORE}/secrets/login")
    page.click("Refresh")
    page.see("Exists again", "undelete secret/login -n vault", "The trash is empty", within="main")
    page.picture("deleted-after")
    for text in cluster.send("GET", "/ui/data/deleted?waiting=true").body.decode(), page.run("document.body.outerHTML"):
        assert "login" in text and PASSWORD not in text and ENCODED not in text


def marks_a_rehearsal(_, page):
    assert "rehearsal" not in page.text()
    # A real rehearsal takes a second cluster, so this is the server's header as a rehearsal changes it.
    script = page.call("Page.addScriptToEvaluateOnNewDocument", source="""
        const get = Headers.prototype.get;
        Headers.prototype.get = function (name) { return get.call(this, name)?.replace('"original"', '"rehearsal"'); };""")
    page.call("Page.reload")
    page.see("This cluster is a rehearsal", within=".banner")
    page.call("Page.removeScriptToEvaluateOnNewDocument", **script)
    page.call("Page.reload")
    page.lose("rehearsal")
    page.see("Recently deleted", within="h1")


def keeps_the_past_from_all_but_administrators(cluster, _):
    token = cluster.viewer("vault", "reader")

    def status(path):
        return cluster.send("GET", f"/ui/data/{path}", headers={"Authorization": f"Bearer {token}"}).status

    outlook = "outlook?resource=statefulsets.apps&name=db&namespace=vault"
    assert [status(each) for each in ("volumes?namespace=vault", "volumes", "volumes?namespace=shop", outlook)] == [200, 403, 403, 403]
    cluster.bind("vault", "cluster-admin", kind="ServiceAccount", name="reader", namespace="vault")
    eventually("the namespace's administrator may delete", lambda: status(outlook) == 200)
    for path in "deleted", "deleted?waiting=true", "deleted?namespace=vault", "trash", "trash?namespace=vault":
        assert status(path) == 403, path
    assert status("outlook?resource=nodes&name=node&namespace=vault") == 403
    # A later case drains the node.
    cluster.call("DELETE", "/api/v1/namespaces/vault")


CASES = [
    lists_every_kind_of_application,
    calls_no_busy_node_free,
    shows_what_pods_and_volumes_use,
    says_what_a_deletion_destroys,
    brings_back_by_the_commands_of_the_page,
    marks_a_rehearsal,
    keeps_the_past_from_all_but_administrators,
]
