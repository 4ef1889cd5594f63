"""What a person does with the page, in order: each case finds what those before it have left."""

import json
import os
import signal
import subprocess

from chromium import eventually
from page_cluster import RBAC, container

WEB = "/apis/apps/v1/namespaces/shop/deployments/web"
PODS = "/api/v1/namespaces/shop/pods"
MARKUP = '<img src=x onerror="window.ran=1"><script>window.ran=1</script>'
SERVE = (
    "echo '<h1>a pod</h1>' >/tmp/index.html; httpd -p 8080 -h /tmp; n=0; while :; do echo tick $((n+=1)); sleep 1; done"
)


def prepare(cluster):
    cluster.namespace("shop")
    loud = (
        "yes 'a line of a loud log' | head -n 60000; head -c 1000000 /dev/zero | tr '\\0' x; echo; echo \"$0\"; exit 3"
    )
    cluster.call(
        "POST",
        PODS,
        {
            "metadata": {"name": "loud"},
            "spec": {
                "restartPolicy": "Never",
                "containers": [{**container("loud", ""), "command": ["sh", "-c", loud, MARKUP]}],
            },
        },
    )
    cluster.call(
        "POST", PODS, {"metadata": {"name": "huge"}, "spec": {"containers": [container("huge", "true", cpu="900")]}}
    )


def web_pod(cluster):
    def running():
        pods = cluster.call("GET", f"{PODS}?labelSelector=app%3Dweb")["items"]
        return [
            each
            for each in pods
            if each["status"]["phase"] == "Running" and "deletionTimestamp" not in each["metadata"]
        ]

    return eventually("a pod of web runs", running)[0]["metadata"]["name"]


def signs_in_by_a_link(cluster, page):
    page.open(cluster.first_link)
    page.see("kubernetes-admin", "writes/s", "leads", "on 1 node", "No node fits")
    assert "link" not in page.run("location.href") and page.run("document.cookie") == ""
    page.click("Store")
    page.see("Leader", "Follower", "3 of 3 answer", " ms", within="main")


def watches_a_rollout_and_scales(cluster, page):
    page.go("#/workloads/shop")
    page.see("It exited with code 3")
    cluster.deploy("shop", "web", 1, container("server", SERVE))
    page.see("revision 1", "Running", "1 of 1 ready", within=".tree")
    page.click("Restart")
    page.click("Restart", "dialog button")
    page.see("revision 2", within=".tree")
    page.lose("revision 1", within=".tree")
    page.click("Scale")
    page.fill("dialog input", "2")
    page.press("Enter")
    page.see("2 of 2 ready", within=".tree")
    assert cluster.call("GET", WEB)["spec"]["replicas"] == 2
    page.click("Contents of web-", ".tree ul ul button")
    page.see("Container server", within=".tree")


def reads_logs_and_uses_a_terminal(cluster, page):
    page.click("Logs of web-")
    page.see("tick 1", within=".log")
    page.see(f"tick {page.text('.log').count('tick') + 1}", within=".log")
    page.click("Terminal")
    page.click("Open a shell")
    page.see("Connected")
    page.type(r"printf 'wrong\r\033[K\033[31m%s\033[m\n' $((6 * 7))x")
    page.press("Enter")
    page.until("[...document.querySelectorAll('.terminal span')].some((each) => each.textContent === '42x')")
    page.type("exit")
    page.press("Enter")
    page.see("Ended")


def draws_what_full_screen_programs_send(_, page):
    for sent, rows in [
        ("abcdef\r\nx", ["abcd", "ef", "x"]),
        ("1\r\n2\r\n3\r\n4", ["2", "3", "4"]),
        ("abcd\x1b[1;2H\x1b[2P\x1b[@", ["a d", "", ""]),
        ("1\r\n2\r\n3\x1b[1;2r\x1bM", ["", "1", "3"]),
        ("kept\x1b[?1049h\x1b[2Jgone\x1b[?1049l", ["kept", "", ""]),
        ("\x1b]0;title\x07a\x1b[99999999999;9Hz\x1b[999999S\x1b[Hb", ["b", "", ""]),
    ]:
        script = f"""import('/ui/screen.js').then(({{ Screen }}) => {{
          const screen = new Screen(4, 3, () => {{}});
          screen.write({json.dumps(sent)});
          return screen.rows.map((row) => row.map(({{ text }}) => text).join('').trimEnd());
        }})"""
        assert page.run(script) == rows, sent


def gives_a_starting_pod_the_time_of_its_probes(_, page):
    for probe, tone in [({}, "bad"), ({"startupProbe": {"periodSeconds": 10, "failureThreshold": 60}}, "busy")]:
        script = f"""import('/ui/states.js').then(({{ podState }}) => {{
          const startedAt = new Date(Date.now() - 300000).toISOString();
          return podState({{
            metadata: {{ creationTimestamp: startedAt }},
            spec: {{ nodeName: 'one', restartPolicy: 'Always', containers: [{json.dumps({"name": "a", **probe})}] }},
            status: {{ phase: 'Running', containerStatuses: [{{ name: 'a', state: {{ running: {{ startedAt }} }} }}] }},
          }}).tone;
        }})"""
        assert page.run(script) == tone, probe


def takes_a_stopped_machine_for_no_crash(_, page):
    for reason, tone in [("Error", "bad"), ("ContainerStatusUnknown", "busy")]:
        run = {"terminated": {"exitCode": 137, "reason": reason}}
        for status in [{"state": run}, {"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": run}]:
            assert page.run(f"import('/ui/states.js').then((states) => states.containerState({json.dumps(status)}).tone)") == tone, status


def edits_yaml_after_a_dry_run(cluster, page):
    page.go("#/object/apps/Deployment/shop/web/yaml")
    page.click("Edit")
    text = page.until("document.querySelector('.editor')?.value")
    page.fill(".editor", text.replace("replicas: 2", "replikas: 1"))
    page.click("Review changes")
    page.see("unknown field")
    page.fill(".editor", text.replace("replicas: 2", "replicas: 1"))
    page.click("Review changes")
    page.see("-   replicas: 2", "+   replicas: 1", within=".diff")
    assert cluster.call("GET", WEB)["spec"]["replicas"] == 2
    page.click("Apply")
    page.see("web was updated")
    assert cluster.call("GET", WEB)["spec"]["replicas"] == 1
    page.click("History")
    page.see("-   replicas: 2", "by martlet-ui", within=".history")
    page.click("Events", ".tabs a")
    page.see("ScalingReplicaSet")


def rolls_back(cluster, page):
    page.click("Roll back")
    page.see("Revision 1", within="dialog")
    page.press("Enter")
    page.see("goes back to revision 1")
    assert "annotations" not in cluster.call("GET", WEB)["spec"]["template"]["metadata"]
    page.click("Summary")
    page.see("revision 3", within=".tree")
    page.lose("revision 2", within=".tree")


def finds_a_pod_by_keyboard_and_explains_it(cluster, page):
    page.press("/")
    page.type("hug")
    page.see("huge", within="dialog")
    page.press("Enter")
    page.see("Insufficient cpu (needs 900 cores)", "The closest fit is node")
    page.picture("pending")
    page.click("Scheduling")
    page.see("No node can take this pod", "Insufficient cpu: needs 900 cores, free ")
    page.picture("scheduling")
    page.click("Delete")
    page.click("Delete", "dialog button")
    page.see("There is no such Pod")


def shows_what_the_doctor_finds(cluster, page):
    damaged = cluster.data / "pki/<i>.crt"
    damaged.write_text("no certificate")
    page.go("#/nodes")
    page.click("node", "td a")
    page.click("Doctor")
    command = [cluster.martlet, "doctor", "--json", "--data-dir", cluster.data, "certificates"]
    (printed,) = json.loads(subprocess.run(command, capture_output=True).stdout)["findings"]
    page.see("CertificateUnreadable", "pki/<i>.crt", printed["cause"], printed["remedy"], within="table")
    page.see("NoNameServer", "3 of 3 voting members", "the Service kubernetes resolves and answers", within="table")
    damaged.unlink()


def keeps_users_text_as_text(cluster, page):
    page.go("#/object/core/Pod/shop/loud/logs")
    page.see(MARKUP, "xxx…", "Only the last", within="main")
    assert len(page.text(".log")) < 100_000

    name = "<img src=x onerror=ran=1>,a=b#?&'\""
    cluster.call("POST", f"{RBAC}/namespaces/shop/roles", {"metadata": {"name": name, "annotations": {"a": MARKUP}}})
    page.go("#/resources/rbac.authorization.k8s.io/Role?namespace=shop")
    page.see("Secret", within="main select")
    page.click("<img")
    page.see(name, MARKUP, within="main")
    page.click("Events", ".side a")
    page.see("ScalingReplicaSet")
    cluster.call(
        "POST",
        "/api/v1/namespaces/shop/events",
        {
            "metadata": {"name": "odd"},
            "reason": "constructor",
            "message": MARKUP + "y" * 100_000,
            "type": "Warning",
            "involvedObject": {"kind": "javascript:ran=1", "name": "../..", "namespace": "shop"},
        },
    )
    page.see(MARKUP, within=".feed")
    assert page.run("!window.ran && !document.querySelector('main img, main script, a:not([href^=\"#/\"])')")

    # What the editor writes must be read back as the same values.
    values = [
        "",
        " a",
        "a: b",
        "a #b",
        "no",
        "~",
        "1e3",
        "0x1f",
        "1:30",
        "2026-01-01",
        "-",
        "- a",
        "*a",
        "a\n",
        "a\n\n",
        "a\n b\n\nc",
        " a\nb",
        "a\n ",
        "\t",
        "\x00\x7f\x85\u2028\ufeff",
        "<<",
        "é😀",
        "---\n...\n",
        "10m",
        MARKUP,
    ]
    data = {"__proto__": "a", "y": "b", "1": "c", **{f"k{index}": value for index, value in enumerate(values)}}
    cluster.call("POST", "/api/v1/namespaces/shop/configmaps", {"metadata": {"name": "odd"}, "data": data})
    page.go("#/object/core/ConfigMap/shop/odd/yaml")
    page.click("Edit")
    page.click("Review changes")
    page.see("This would change nothing")


def fits_a_narrow_screen_and_names_its_controls(cluster, page):
    page.look(375, 700, "dark")
    for fragment, text in [("#/", "writes/s"), ("#/workloads/shop", "Deployment"), ("#/nodes", "Cordon")]:
        page.go(fragment)
        page.see(text)
        assert page.run("document.documentElement.scrollWidth") <= 375, fragment
        nodes = page.call("Accessibility.getFullAXTree")["nodes"]
        roles = {"button", "link", "combobox", "searchbox", "textbox", "checkbox", "image"}
        controls = [each for each in nodes if each.get("role", {}).get("value") in roles]
        assert len(controls) > 5 and all(each["name"]["value"] for each in controls), fragment
    page.look()


def says_when_the_server_is_gone_and_comes_back(cluster, page):
    page.go("#/workloads/shop")
    page.see("Deployment web")
    # `martlet up` would start the server again at once.
    os.kill(cluster.up.pid, signal.SIGSTOP)
    try:
        os.kill(cluster.pid("apiserver", "6443"), signal.SIGKILL)
        page.see("Connection lost", "Deployment web")
        assert cluster.send("DELETE", f"{PODS}/loud", port=6444).status == 200
    finally:
        os.kill(cluster.up.pid, signal.SIGCONT)
    page.lose("Connection lost")
    page.lose("loud", within=".tree")


def keeps_a_pods_page_from_the_session(cluster, page):
    rule = {"apiGroups": [""], "resources": ["pods/proxy"], "verbs": ["get"]}
    cluster.call("POST", f"{RBAC}/clusterroles", {"metadata": {"name": "proxy"}, "rules": [rule]})
    cluster.bind("shop", "proxy", kind="User", name="system:anonymous")
    path = f"{PODS}/{web_pod(cluster)}:8080/proxy/"
    eventually("the pod serves anybody", lambda: cluster.send("GET", path, headers={}).status == 200)
    origin = page.run("origin")
    page.open(origin + path)
    page.see("a pod")
    assert page.run("origin") == "null"
    assert page.run("try { localStorage.length } catch (error) { error.name }") == "SecurityError"
    page.open(f"{origin}/ui/#/nodes")


def drains_a_node(cluster, page):
    page.click("Drain")
    page.see("shop/web-", "Will be replaced", within="dialog")
    page.click("Drain", "dialog button")
    page.see("node is drained", "Cordoned")
    assert not cluster.call("GET", f"{PODS}?fieldSelector=spec.nodeName%3Dnode")["items"]
    page.click("Uncordon")
    page.see("accepts pods again")
    assert not cluster.call("GET", "/api/v1/nodes/node")["spec"].get("unschedulable")


def draws_the_overview_while_a_right_is_unknown(cluster, page):
    for right in '"resource":"nodes"', '"path":"/metrics"':
        delay = page.call("Page.addScriptToEvaluateOnNewDocument", source=f"""
            const send = fetch;
            window.delayed = '{right}';
            window.fetch = (url, options) => String(options?.body).includes(delayed) ? new Promise(() => {{}}) : send(url, options);""")
        page.go("#/")
        page.call("Page.reload")
        page.until(f"window.delayed === '{right}'")
        page.see("Applications", within="main")
        page.call("Page.removeScriptToEvaluateOnNewDocument", **delay)
    page.call("Page.reload")
    page.until("!window.delayed")
    page.see("All nodes")


def refuses_a_viewer_and_ends_with_the_token(cluster, page):
    page.click("Sign out")
    page.see("You have signed out")
    page.open(cluster.first_link)
    page.see("This link was used already")
    page.fill("#token", cluster.viewer("shop", "viewer"))
    page.press("Enter")
    page.click("Workloads")
    page.see("Deployment web", "Logs")
    assert not any(word in page.text() for word in ("Scale", "Restart", "Nodes", "Store", "Recently deleted"))
    page.click("Logs of web-")
    page.see("History")
    assert not any(word in page.text() for word in ("Terminal", "Delete", "Scheduling"))
    page.click("Resources")
    page.see("ConfigMap", within="main select")
    page.lose("Secret", within="main select")
    for fragment in "#/store", "#/workloads/kube-system":
        page.go(fragment)
        page.see("You may not see this", "kube-system" if "kube" in fragment else "/metrics")
    page.go("#/deleted")
    page.see("It needs an administrator’s rights")
    attempt = json.dumps({"method": "DELETE"})
    assert (
        page.run(f"import('/ui/api.js').then((api) => api.send('{WEB}', {attempt})).catch((error) => error.status)")
        == 403
    )
    cluster.call("DELETE", "/api/v1/namespaces/shop/serviceaccounts/viewer")
    page.see("Your session or its token has expired")


CASES = [
    signs_in_by_a_link,
    watches_a_rollout_and_scales,
    reads_logs_and_uses_a_terminal,
    draws_what_full_screen_programs_send,
    gives_a_starting_pod_the_time_of_its_probes,
    takes_a_stopped_machine_for_no_crash,
    edits_yaml_after_a_dry_run,
    rolls_back,
    finds_a_pod_by_keyboard_and_explains_it,
    shows_what_the_doctor_finds,
    keeps_users_text_as_text,
    fits_a_narrow_screen_and_names_its_controls,
    says_when_the_server_is_gone_and_comes_back,
    keeps_a_pods_page_from_the_session,
    drains_a_node,
    draws_the_overview_while_a_right_is_unknown,
    refuses_a_viewer_and_ends_with_the_token,
]
