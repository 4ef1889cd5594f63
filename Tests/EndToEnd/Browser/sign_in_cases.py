"""Links and sessions, by plain HTTP at two API servers. Each function is a case."""

import concurrent.futures
import json

from chromium import eventually
from page_cluster import ROOT, container

ORIGIN = "https://127.0.0.1:6443"
OWN_PAGE = {"Sec-Fetch-Site": "same-origin"}
PODS = "/ui/api/v1/namespaces/shop/pods"


def sign_in(cluster, port=6443, **credential):
    """The response, with the `own` headers of its session. Both servers are asked by one name, as behind a balancer."""
    headers = {**OWN_PAGE, "Host": "127.0.0.1:6443"}
    response = cluster.send("POST", "/ui/session", credential, headers, port)
    if response.status == 200:
        cookie = response.headers["Set-Cookie"].split(";")[0]
        response.own = {**headers, "Cookie": cookie, "Martlet-Key": response.headers["Martlet-Key"]}
    return response


def without(headers, name):
    return {key: value for key, value in headers.items() if key != name}


def the_program_has_the_files_as_they_are(cluster):
    folder = ROOT / "Sources/Orchestrator/ControlPlane/WebPage"
    files = [file for file in folder.rglob("*") if file.is_file()]
    for file in files:
        response = cluster.send("GET", f"/ui/{file.relative_to(folder)}", headers={})
        assert response.body == file.read_bytes(), f"{file} is stale, or missing in CWebPage.c"
    assert 20 < len(files) and sum(file.stat().st_size for file in files) < 250_000
    page = cluster.send("GET", "/ui/", headers={})
    policy = page.headers["Content-Security-Policy"]
    assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy and "unsafe" not in policy
    assert cluster.send("GET", "/ui/", headers={"If-None-Match": page.headers["ETag"]}).status == 304
    assert cluster.send("GET", "/ui", headers={}).headers["Location"] == "/ui/"


def a_link_works_once_among_all_servers(cluster):
    secret = cluster.link().split("#link=")[1]
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        answers = list(pool.map(lambda port: sign_in(cluster, port, link=secret), [6443, 6444] * 3))
    assert sorted(answer.status for answer in answers) == [200] + [401] * 5
    winner = next(answer for answer in answers if answer.status == 200)
    assert {"HttpOnly", "Secure", "SameSite=Strict", "Path=/ui/"} <= set(winner.headers["Set-Cookie"].split("; "))
    assert [cluster.send("GET", PODS, None, winner.own, port).status for port in (6443, 6444)] == [200, 200]
    assert cluster.send("POST", "/ui/links", None, winner.own).status == 403, "a session can't prolong itself"
    assert cluster.send("DELETE", "/ui/session", None, winner.own, 6444).status == 200
    assert cluster.send("GET", PODS, None, winner.own, 6444).status == 401

    logs = b"".join(file.read_bytes() for file in [*(cluster.data / "logs").iterdir(), cluster.folder / "audit.log"])
    assert b'"/ui/links"' in logs and b'"/ui/session"' in logs
    for hidden in secret, winner.own["Martlet-Key"], winner.own["Cookie"].split("=")[1]:
        assert hidden.encode() not in logs


def a_session_takes_both_halves_and_its_own_origin(cluster):
    own = sign_in(cluster, token=cluster.admin).own
    bare = without(own, "Sec-Fetch-Site")
    socket = {
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Sec-WebSocket-Protocol": f"martlet-key.{own['Martlet-Key']}",
    }
    for path, headers, status in [
        (PODS, {**bare, "Origin": ORIGIN}, 200),
        (PODS, without(own, "Cookie"), 401),
        (PODS, without(own, "Martlet-Key"), 401),
        (PODS, {**own, "Martlet-Key": "another"}, 401),
        (PODS, bare, 403),
        (PODS, {**own, "Sec-Fetch-Site": "same-site"}, 403),
        (PODS, {**own, "Origin": "https://127.0.0.1:30443"}, 403),
        (f"{PODS}/a/exec", {**without(bare, "Martlet-Key"), **socket, "Origin": "https://other.test"}, 403),
        (f"{PODS}/a/proxy/", own, 403),
        # Outside /ui a session is nobody.
        (PODS.removeprefix("/ui"), own, 403),
    ]:
        assert cluster.send("GET", path, None, headers).status == status, (path, headers)
    assert cluster.send("POST", "/ui/session", {"token": cluster.admin}, {"Origin": "https://other.test"}).status == 403
    assert [
        sign_in(cluster, **bad).status for bad in ({"token": "x"}, {"link": ""}, {"link": 7}, {"token": "x" * 20000})
    ] == [401, 401, 400, 413]


def a_link_has_its_makers_rights_and_ends_with_their_token(cluster):
    bearer = {"Authorization": f"Bearer {cluster.viewer('shop', 'maker')}"}
    first, second = (json.loads(cluster.send("POST", "/ui/links", None, bearer).body)["secret"] for _ in range(2))
    own = sign_in(cluster, link=first).own
    for path in PODS, "/ui/data/pods?namespace=shop", "/ui/data/events?namespace=shop":
        assert cluster.send("GET", path, None, own).status == 200, path
    for path in (
        "api/v1/nodes",
        "data/store",
        "data/nodes",
        "data/pods",
        "data/events",
        "data/explain?namespace=shop&name=a",
        "data/doctor?name=node",
    ):
        assert cluster.send("GET", f"/ui/{path}", None, own).status == 403, path
    found = json.loads(cluster.send("GET", "/ui/data/search?namespace=shop", None, own).body)["items"]
    assert found and {each["namespace"] for each in found} == {"shop"}
    assert cluster.send("POST", "/ui/links", None, {}).status == 401
    as_other = {"Authorization": f"Bearer {cluster.admin}", "Impersonate-User": "other"}
    assert cluster.send("POST", "/ui/links", None, as_other).status == 403

    connection = cluster.api.connect()
    connection.request("GET", f"{PODS}?watch=true", headers=own)
    watch = connection.getresponse()
    cluster.call("DELETE", "/api/v1/namespaces/shop/serviceaccounts/maker")
    watch.read()
    assert watch.status == 200 and cluster.send("GET", PODS, None, own).status == 401
    assert sign_in(cluster, link=second).status == 401


def a_terminal_ends_with_its_session(cluster):
    pods = PODS.removeprefix("/ui")
    cluster.call("POST", pods, {"metadata": {"name": "idle"}, "spec": {"containers": [container("idle", "sleep 999")]}})
    eventually("the pod runs", lambda: cluster.call("GET", f"{pods}/idle")["status"]["phase"] == "Running")
    own = sign_in(cluster, token=cluster.admin).own
    headers = {
        "Host": own["Host"],
        "Cookie": own["Cookie"],
        "Origin": ORIGIN,
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": "A" * 22 + "==",
        "Sec-WebSocket-Protocol": f"v4.channel.k8s.io, martlet-key.{own['Martlet-Key']}",
    }
    connection = cluster.api.connect()
    connection.request("GET", f"{PODS}/idle/exec?command=sleep&command=999&stdout=true", headers=headers)
    assert connection.sock.recv(4096).startswith(b"HTTP/1.1 101")
    assert cluster.send("DELETE", "/ui/session", None, own).status == 200
    eventually("the server hangs up", lambda: not connection.sock.recv(4096))


CASES = [
    the_program_has_the_files_as_they_are,
    a_link_works_once_among_all_servers,
    a_session_takes_both_halves_and_its_own_origin,
    a_link_has_its_makers_rights_and_ends_with_their_token,
    a_terminal_ends_with_its_session,
]
