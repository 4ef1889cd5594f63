"""A user creates an application in the page, inspects it, and finds out why it can't be reached. The cases run in order."""

import json
import os
import pathlib
import re
import subprocess

from chromium import eventually
from page_cluster import container

CORE = "/api/v1/namespaces/blog"
POSTS = "/apis/blog.test/v1/namespaces/blog/posts"


def pods(cluster, selector):
    """Returns the names of the selected pods, the oldest first."""
    found = [each["metadata"] for each in cluster.call("GET", f"{CORE}/pods?labelSelector={selector}")["items"]]
    return [each["name"] for each in sorted(found, key=lambda each: each["creationTimestamp"])]


def downloaded(cluster, page, button, name):
    page.call("Page.setDownloadBehavior", behavior="allow", downloadPath=str(cluster.folder))
    page.click(button)
    file = cluster.folder / name
    return eventually(f"{name} is saved", lambda: file.exists() and file.read_bytes())


def explain(cluster, *arguments, kubeconfig=None):
    command = [cluster.martlet, "explain", "-n", "blog", "--kubeconfig", kubeconfig or cluster.data / "kubeconfig"]
    return subprocess.run([*command, *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout


def see_verdict(page, *texts):
    # This event makes the page refresh now, instead of at its next poll.
    page.run("document.dispatchEvent(new Event('visibilitychange'))")
    page.see(*texts, within="main .note")


def creates_from_yaml(cluster, page):
    page.click("Create", ".side a")
    good = "{apiVersion: v1, kind: ConfigMap, metadata: {name: early, namespace: shop}}\n---\n"
    aliases = f"[&a {'x' * 2000}{', *a' * 1000}]\n---\n"
    for rest, complaint in [
        ("a: [", "line 3: "),
        (aliases * 2, "the documents exceed"),
        ("kind: Pod", "line 3: an object needs an apiVersion"),
        ("{apiVersion: v9, kind: Pod}", "no kind Pod in v9"),
        ("{apiVersion: v1, kind: Secret, metadata: {name: a}, dada: {}}", 'unknown field "dada"'),
    ]:
        page.fill(".editor", good + rest)
        page.click("Create", "main button")
        page.see(complaint)
        page.until("!document.querySelector('.editor').readOnly")
    page.picture("create-refused")
    assert cluster.send("GET", "/api/v1/namespaces/shop/configmaps/early").status == 404
    page.go("#/create?namespace=blog")
    page.fill(".editor", pathlib.Path(__file__).with_name("application.yaml").read_text())
    page.click("Create", "main button")
    page.see("Created 22 objects")
    page.picture("create")
    assert cluster.call("GET", f"{POSTS}/zebra")["spec"]["id"] == 2**53 + 1


def runs_a_cron_job_now(cluster, page):
    page.go("#/object/batch/CronJob/blog/visit")
    page.click("Run now")
    page.click("Run now", "dialog button")
    page.see("Job visit-manual-", "0 3 * * *", within="main")
    page.picture("CronJob")
    (job,) = cluster.call("GET", "/apis/batch/v1/namespaces/blog/jobs")["items"]
    assert job["metadata"]["annotations"]["cronjob.kubernetes.io/instantiate"] == "manual"
    page.click("visit-manual-")
    page.see("Retry limit", "Container visitor")


def sorts_across_pages(cluster, page):
    for number in range(1, 52):
        post = {"metadata": {"name": f"post-{number}"}, "spec": {"size": f"{number}Mi"}}
        cluster.call("POST", POSTS, {"apiVersion": "blog.test/v1", "kind": "Post", **post})
    page.go("#/resources/blog.test/Post")
    page.click("Size", "th button")
    page.see("\t2Mi", within="tbody tr:nth-child(2)")
    page.click("Size", "th button")
    page.see("zebra", within="tbody tr")
    page.picture("sorted")
    page.click("Next")
    page.see("\t2Mi", within="tbody tr")
    page.go("#/workloads/shop?sort=State")
    page.see("loud", within=".tree > li")
    cluster.call("POST", "/api/v1/nodes", {"metadata": {"name": "spare"}})
    page.go("#/nodes")
    for first in "spare", "node":
        page.click("CPU", "th button")
        page.see(first, within="tbody td")
    cluster.call("DELETE", "/api/v1/nodes/spare")


def reveals_a_secret_on_request(cluster, page):
    page.go("#/workloads/blog")
    page.see("Deployment site")
    page.click("Configuration")
    page.click("Secrets")
    page.click("login")
    for tab, button, value in ("YAML", "Reveal", "c8Opc2FtZQ"), ("Summary", "Reveal password", "sésame"):
        page.click(tab)
        page.see("shows the Secret" if tab == "YAML" else "••••")
        assert not page.run("/sésame|c8Opc2FtZQ/.test(document.body.outerHTML)")
        page.click(button)
        page.see(value)
    page.picture("Secret")
    page.click("Hide password")
    page.lose("sésame")
    page.click("Reveal seed")
    assert downloaded(cluster, page, "Download seed", "seed") == b"\xff\x00\x01"


def merges_and_downloads_a_deployments_logs(cluster, page):
    page.go("#/object/apps/Deployment/blog/site")
    page.see("2 of 2 ready", "Container server", "app=site")
    page.picture("Deployment")
    page.click("Logs", ".tabs a")
    names = pods(cluster, "app")
    page.see(*(f"{name.removeprefix('site-')} {name} is up" for name in names), within=".log")
    times = page.run("[...document.querySelectorAll('.log div')].map((line) => line.time)")
    assert times == sorted(times)
    page.picture("logs")
    text = downloaded(cluster, page, "Download", "site.log").decode()
    assert [f"==> {name}/server <==\n1\n2\n" in text for name in names] == [True, True]
    cluster.call("DELETE", f"{CORE}/pods/{names[0]}")
    (new,) = eventually("a new pod", lambda: set(pods(cluster, "app")) - set(names))
    page.see(f"{new} is up", within=".log")


def finds_the_first_broken_hop(cluster, page):
    page.click("Ingresses")
    page.click("site", "td a")
    see_verdict(page, "Broken at Certificate (blog.test/)", '"site-tls" not found')
    page.see("blog.test\t/\tPrefix\tsite\t80")
    page.picture("Ingress")
    page.click("Show each hop")
    for host, verdict in ("other.test", "its DNS names are other.test"), ("*.test", "No fault found."):
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=blog -keyout tls.key"
        options = ["-out", "tls.crt", "-addext", f"subjectAltName=DNS:{host}"]
        subprocess.run([*command.split(), *options], cwd=cluster.folder, check=True, capture_output=True)
        files = {name: (cluster.folder / name).read_text() for name in ("tls.crt", "tls.key")}
        cluster.send("DELETE", f"{CORE}/secrets/site-tls")
        cluster.call("POST", f"{CORE}/secrets", {"metadata": {"name": "site-tls"}, "stringData": files})
        see_verdict(page, verdict)
        page.picture(f"reach-{host.strip('*.')}")

    def both_agree():
        shown = page.run("[...document.querySelectorAll('.hops p')].map((each) => each.textContent)")
        printed = [line[27:] for line in explain(cluster, "ingress/site").splitlines() if line.startswith("  ")]
        return len(shown) == 11 and shown == printed

    eventually("the command prints the page's hops", both_agree)


def names_the_policy_that_drops(cluster, page):
    (visitor,) = eventually("the Job has a pod", lambda: pods(cluster, "job-name"))
    page.click("Service site")
    page.click("Why can")
    see_verdict(page, "Check Network policy", "pods with role=friend in blog")
    page.fill("[name=from]", visitor)
    page.press("Enter")
    verdict = f"NetworkPolicy friends drops connections from blog/{visitor} to port 8080/TCP"
    see_verdict(page, verdict)
    page.picture("reach-policy")
    assert verdict in explain(cluster, "service/site", "--from", visitor)
    log = f"{CORE}/pods/{visitor}/log?tailLines=2"
    eventually("its requests are dropped", lambda: b"no answer" in cluster.send("GET", log).body)
    cluster.call("PATCH", f"{CORE}/pods/{visitor}", {"metadata": {"labels": {"role": "friend"}}})
    see_verdict(page, "No fault found.")
    eventually("its requests arrive", lambda: b"hello" in cluster.send("GET", log).body)
    page.look(375, 900, "dark")
    page.picture("reach-narrow")
    assert page.run("document.documentElement.scrollWidth") <= 375
    page.look()


def traces_only_what_the_caller_may_read(cluster, _):
    token = cluster.call("POST", f"{CORE}/serviceaccounts/writer/token", {"spec": {}})["status"]["token"]
    server = {"server": "https://127.0.0.1:6443", "certificate-authority": str(cluster.data / "pki/ca.crt")}
    entries = {"cluster": server, "user": {"token": token}, "context": {"cluster": "a", "user": "a"}}
    lists = {f"{key}s": [{"name": "a", key: value}] for key, value in entries.items()}
    kubeconfig = cluster.folder / "writer.json"
    kubeconfig.write_text(json.dumps({"apiVersion": "v1", "kind": "Config", "current-context": "a", **lists}))

    def ask(query):
        return cluster.send("GET", f"/ui/data/reach?{query}", headers={"Authorization": f"Bearer {token}"})

    answer = ask("kind=ingress&namespace=blog&name=site").body.decode()
    for text in answer, explain(cluster, "ing/site", kubeconfig=kubeconfig):
        assert "you may not get secrets" in text and "you may not list pods" in text, text
        assert not any(word in text for word in ("valid until", "friends", "8080", *pods(cluster, "app"))), text
    for query, status in [
        ("kind=service&namespace=default&name=kubernetes", 403),
        ("kind=service&namespace=blog&name=site&from=absent", 403),
        ("kind=service&namespace=blog&name=absent", 404),
        ("kind=service&name=site", 400),
        ("kind=secret&namespace=blog&name=login", 400),
    ]:
        assert ask(query).status == status, query


def summarizes_every_common_kind(cluster, page):
    pod = eventually("the deleted pod is gone", lambda: len(names := pods(cluster, "app")) == 2 and names[0])
    for section, text in ("Pods", pod), ("Services", "80/TCP"), ("Volumes", "uploads"):
        page.click(section, ".side a")
        page.see(text, within="tbody")
        page.picture(section)
    for path, *texts in [
        ("core/Service/blog/site", "80/TCP\thttp", "app=site", f"8080\t{pod}", "Ingresses\nsite"),
        ("core/ConfigMap/blog/pages", "<h1>hello</h1>", pod),
        ("core/ServiceAccount/blog/writer", "system:serviceaccount:blog:writer", pod),
        ("core/PersistentVolumeClaim/blog/uploads", "Bound", "Requested\n1Gi", "Capacity\n2Gi"),
        ("core/PersistentVolume/-/uploads", "/srv/uploads", "Claim\nuploads"),
        ("core/ResourceQuota/blog/share", "replicationcontrollers\t0\t7"),
        ("core/LimitRange/blog/sizes", "storage=5Gi"),
        ("core/Namespace/-/blog", "3 running"),
        ("apps/DaemonSet/blog/idle", "disk=fast", "Container idle"),
        ("apps/StatefulSet/blog/idle", "data: 3Gi"),
        ("storage.k8s.io/StorageClass/-/slow", "disks.test"),
        ("networking.k8s.io/NetworkPolicy/blog/friends", "pods with role=friend in blog", "http/TCP", pod),
        ("autoscaling/HorizontalPodAutoscaler/blog/site", "Deployment site", "80% of requests"),
        ("policy/PodDisruptionBudget/blog/site", "Evictions allowed\n2", pod),
        ("rbac.authorization.k8s.io/Role/blog/writer", "services\ningresses"),
        ("rbac.authorization.k8s.io/RoleBinding/blog/writer", "Role writer", "ServiceAccount"),
        ("apiextensions.k8s.io/CustomResourceDefinition/-/posts.blog.test", "Namespaced"),
        ("blog.test/Post/blog/zebra", "spec.size\n1Gi"),
        (
            f"core/Pod/blog/{pod}",
            *("used, 25m requested", "used, 16 MiB requested, limit 64 MiB", "8080/TCP (http)", "MODE=live"),
            *("PASSWORD from Secret login", "/pages from ConfigMap pages", "GET / on port http"),
        ),
    ]:
        page.go(f"#/object/{path}")
        page.see(*texts, within="main")
        page.picture(path.split("/")[1])
    # A later case drains the node.
    for owner in "apps/v1/namespaces/blog/deployments/site", "batch/v1/namespaces/blog/cronjobs/visit":
        cluster.call("DELETE", f"/apis/{owner}")
    cluster.call("DELETE", "/apis/policy/v1/namespaces/blog/poddisruptionbudgets/site")


def says_which_application_fails_and_why(cluster, page):
    def martlet(*arguments):
        # Neither file of the list is complete by itself.
        (cluster.folder / "first").write_text("current-context: sick\ncontexts: [{name: sick, context: %s}]" % json.dumps(context))
        environment = os.environ | {"KUBECONFIG": f"{cluster.folder}/first:/missing:{cluster.data}/kubeconfig"}
        return subprocess.run([cluster.martlet, *arguments], capture_output=True, text=True, env=environment)

    names = re.search(r"cluster: (\S+)\s+user: (\S+)", (cluster.data / "kubeconfig").read_text())
    context = {"cluster": names[1], "user": names[2], "namespace": "sick"}
    cluster.namespace("sick")
    assert martlet("status", "-n", "sick").stdout.count("all are ready") == 1
    probe = {"exec": {"command": ["false"]}, "periodSeconds": 1, "failureThreshold": 1}
    hung = container("hung", r"printf 'last \033[31mwords\n'; sleep 1000") | {"livenessProbe": probe}
    for name, spec in {
        "hung": {"containers": [hung]},
        "account": {"containers": [container("a", "sleep 1000")], "serviceAccountName": "absent"},
        "config": {"containers": [container("a", "sleep 1000") | {"volumeMounts": [{"name": "c", "mountPath": "/c"}]}],
                   "volumes": [{"name": "c", "configMap": {"name": "absent"}}]},
    }.items():
        template = {"metadata": {"labels": {"app": name}}, "spec": spec | {"terminationGracePeriodSeconds": 1}}
        cluster.call("POST", "/apis/apps/v1/namespaces/sick/deployments", {
            "metadata": {"name": name}, "spec": {"selector": {"matchLabels": {"app": name}}, "template": template}})
    causes = ['serviceaccount "absent" not found', 'configmap "absent" not found', "failed its liveness probe"]
    eventually("status names the causes", lambda: all(cause in martlet("status", "-n", "sick").stdout for cause in causes))
    status = martlet("status", "-n", "sick", "-o", "json")
    assert status.returncode == 1 and json.loads(status.stdout)["verdict"] == "failing", status
    page.go("#/")
    page.see("applications are failing", *causes[:2], within="main")
    page.picture("overview-failing")
    page.go("#/pods?namespace=sick&trouble=1&name=config")
    page.see("ContainerCreating", within="main")
    page.lose("hung-", within="main")
    page.picture("pods-with-trouble")
    pod = cluster.call("GET", "/api/v1/namespaces/sick/pods?labelSelector=app=hung")["items"][0]["metadata"]["name"]
    page.go(f"#/object/core/Pod/sick/{pod}")
    page.see(causes[2], "Newest events", "last words", within="main")
    page.picture("pod-with-trouble")
    eventually("explain has the log, escaped", lambda: r"last \u{1B}[31mwords" in martlet("explain", pod).stdout)
    cluster.call("DELETE", "/api/v1/namespaces/sick")


CASES = [
    creates_from_yaml,
    runs_a_cron_job_now,
    sorts_across_pages,
    reveals_a_secret_on_request,
    merges_and_downloads_a_deployments_logs,
    finds_the_first_broken_hop,
    names_the_policy_that_drops,
    traces_only_what_the_caller_may_read,
    summarizes_every_common_kind,
    says_which_application_fails_and_why,
]
