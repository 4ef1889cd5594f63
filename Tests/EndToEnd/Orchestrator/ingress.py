"""`martlet ingress` as its users meet it: ingress.py MARTLET [CHECK...], in a network namespace of its own."""

import concurrent.futures
import contextlib
import functools
import hashlib
import http.client
import json
import os
import pathlib
import queue
import shutil
import socket
import ssl
import sys
import threading
import time

import grpc
import ingress_annotations
from ingress_cluster import PATHS, POD, IngressCluster, api_connections, backend, eventually, rule, run
from ingress_peers import MEGABYTE, Application, Client, Pod, curl, raw

DEFAULT_MARK = "ingressclass.kubernetes.io/is-default-class"


def publish(name, port, addresses=(POD,), **more):
    cluster.service(name, port, addresses, **more)
    cluster.apply("Ingress", name, spec={"rules": [rule(f"{name}.test", name)]})
    eventually(f"{name} is routed", lambda: Client(f"{name}.test").ask()[0] not in (404, 503))


def der(files):
    return ssl.PEM_cert_to_DER_cert(files[0].read_text())


@contextlib.contextmanager
def load(host):
    """Clients that ask all the time, with and without keep-alive and TLS. None may fail. Yields the pods that answered."""
    stop, pods = threading.Event(), []

    def work(number):
        client = Client(host, tls=number % 2 == 1)
        while not stop.wait(0.002):
            pods.append(client.seen("/", "POST", b"order")["pod"])
            if number >= 2:
                client.close()

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        workers = [pool.submit(work, number) for number in range(4)]
        try:
            eventually("the load runs", lambda: len(pods) > 20)
            yield pods
            count = len(pods)
            eventually("the load goes on", lambda: len(pods) > count + 40)
        finally:
            stop.set()
            for worker in workers:
                worker.result()


def check_forwarding():
    client = Client(tls=True)
    seen = client.seen("/a/../b?c", X_Forwarded_For="6.6.6.6", X_Forwarded_Proto="ftp")
    assert seen["path"] == "/b?c" and seen["headers"] == {
        "host": "web.test",
        "x-forwarded-host": "web.test",
        "x-forwarded-for": "127.0.0.1",
        "x-real-ip": "127.0.0.1",
        "x-forwarded-proto": "https",
        "x-forwarded-port": "443",
        "accept-encoding": "identity",
    }, seen
    assert client.ask(method="HEAD") == (200, b"")
    assert client.seen()["peer"] == seen["peer"], "the connection to the pod is kept"
    assert Client("unknown.test").ask("/", "POST", MEGABYTE)[0] == 404
    request = b"GET /%s HTTP/1.1\r\nHost: web.test\r\n%s\r\n"
    both = raw(request % (b"one", b"") + request % (b"two", b"Connection: close\r\n"))
    assert both.index(b'"/one"') < both.index(b'"/two"')
    forged = b"Remote.User: forged\r\nX_Team: forged\r\nX-Scheme: forged\r\nX-Team: kept\r\nConnection: close\r\n"
    answer = raw(request % (b"", forged))
    assert b"kept" in answer and b"forged" not in answer, answer
    smuggled = raw(
        request % (b"", b"Content-Length: 5\r\nTransfer-Encoding: chunked\r\n") + b"0\r\n\r\n" + request % (b"", b"")
    )
    assert smuggled.startswith(b"HTTP/1.1 400") and smuggled.count(b"HTTP/1.1") == 1, smuggled
    seen, version = curl("/h2", "-H", "cookie: a=1", "-H", "cookie: b=2", "-w", "\n%{http_version}").split(b"\n")
    assert version == b"2" and json.loads(seen)["headers"]["cookie"] == "a=1; b=2", seen
    cluster.apply("Ingress", "rest", spec={"defaultBackend": backend("web", "web")})
    eventually("the default backend answers", lambda: Client("unknown.test").ask()[0] == 200)
    cluster.delete("Ingress", "rest")
    eventually("it is gone", lambda: Client("unknown.test").ask()[0] == 404)


def check_bodies():
    body = MEGABYTE * 8
    digest = hashlib.md5(body).hexdigest()
    assert Client().seen("/", "POST", body, Expect="100-continue")["digest"] == digest
    assert Client(tls=True).seen("/", "POST", iter([MEGABYTE] * 8))["digest"] == digest
    (cluster.folder / "body").write_bytes(body)
    assert json.loads(curl("/", "--data-binary", f"@{cluster.folder}/body"))["digest"] == digest
    assert curl("/flood") == MEGABYTE * 64

    # While nobody reads, no more flows than the sockets hold.
    Application.release.clear()
    Application.flooded, sent = 0, []
    reader, stream = Client(), Client()
    reader.request("GET", "/flood")
    stream.request("GET", "/stream")
    streamed = stream.getresponse()
    assert streamed.read(5) == b"first"
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        upload = pool.submit(Client().seen, "/late-reader", "POST", (sent.append(1) or MEGABYTE for _ in range(64)))
        time.sleep(0.5)
        held = Application.flooded, len(sent)
        Application.release.set()
        assert max(held) < 48, held
        assert upload.result()["digest"] == hashlib.md5(MEGABYTE * 64).hexdigest()
    assert streamed.read() == b"last" and reader.getresponse().read() == MEGABYTE * 64


def check_spliced_bodies():
    """Bodies of a known length pass through a pipe that all plain connections of a thread share."""

    def expected(size):
        return MEGABYTE * (size >> 20) + MEGABYTE[len(MEGABYTE) - size % len(MEGABYTE) :]

    def fetch(number):
        client = Client(tls=number == 0)
        for size in (16_383, 24_000, 100_000, 5, 300_000, 3_000_000):
            assert client.ask(f"/sized/{size + number}/0") == (200, expected(size + number))

    # One client reads late, and one leaves within the body.
    Application.flooded = 0
    late, leaving = Client(), Client()
    late.request("GET", f"/sized/{64 << 20}/0")
    time.sleep(0.3)
    assert Application.flooded < 48, Application.flooded
    leaving.request("GET", f"/sized/{64 << 20}/0")
    assert leaving.sock.recv(1)
    leaving.close()
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        list(pool.map(fetch, range(6)))
    assert late.getresponse().read() == expected(64 << 20)
    try:
        raise AssertionError(f"a cut body counts as whole: {Client().ask('/sized/500000/100000')[0]}")
    except http.client.IncompleteRead as cut:
        assert cut.partial == expected(500_000)


def websocket():
    client = Client(tls=True)
    client.connect()
    client.sock.sendall(
        b"GET / HTTP/1.1\r\nHost: web.test\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\n\r\n"
    )
    file = client.sock.makefile("rwb")
    head = b"".join(iter(file.readline, b"\r\n"))
    assert head.startswith(b"HTTP/1.1 101") and b"Upgrade: websocket" in head and file.read(5) == b"hello", head
    client.sock.close()
    return file


def echoes(file):
    file.write(b"\x81\x02hi")
    file.flush()
    return file.read(4) == b"\x81\x02hi"


def echo_server():
    def echo(requests, context):
        yield from requests
        context.set_trailing_metadata([("total", "3")])

    methods = grpc.method_handlers_generic_handler("Test", {"Echo": grpc.stream_stream_rpc_method_handler(echo)})
    return grpc.server(concurrent.futures.ThreadPoolExecutor(4), [methods])


def grpc_channel(host):
    return grpc.insecure_channel("127.0.0.1:80", [("grpc.default_authority", host), ("grpc.enable_http_proxy", 0)])


def check_protocols():
    with websocket() as file:
        assert echoes(file)

    files = cluster.key_pair("rpc", "-subj", "/CN=rpc.test", "-addext", "subjectAltName=DNS:rpc.test")
    server = echo_server()
    server.add_insecure_port(f"{POD}:9000")
    server.add_secure_port(f"{POD}:9001", grpc.ssl_server_credentials([(files[1].read_bytes(), files[0].read_bytes())]))
    server.start()
    publish("rpc", 9000)
    publish("rpcs", 9001, appProtocol="grpcs")
    for host in "rpc.test", "rpcs.test":
        with grpc_channel(host) as channel:
            messages = [b"a", MEGABYTE * 2, b"c"]
            call = channel.stream_stream("/Test/Echo")(iter(messages), timeout=30)
            assert list(call) == messages and ("total", "3") in call.trailing_metadata()
            assert channel.stream_stream("/Test/Missing")(iter([]), timeout=30).code() == grpc.StatusCode.UNIMPLEMENTED
    server.stop(0)

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*files)
    Pod(POD, 8443, tls)
    publish("secure", 8443, appProtocol="https")
    assert Client("secure.test").seen()["pod"] == POD
    (cluster.folder / "index.html").write_bytes(MEGABYTE)
    cluster.start("nghttpd", "/usr/sbin/nghttpd", "--no-tls", "--echo-upload", "-d", cluster.folder, 9002)
    publish("cleartext", 9002, appProtocol="kubernetes.io/h2c")
    eventually("HTTP/1.1 reaches HTTP/2", lambda: Client("cleartext.test").ask() == (200, MEGABYTE))
    assert Client("cleartext.test").ask("/", "POST", MEGABYTE) == (200, MEGABYTE)
    assert raw(b"HEAD / HTTP/1.0\r\nHost: cleartext.test\r\n\r\n").startswith(b"HTTP/1.1 200 OK\r\n")


def warnings(name):
    return {event["reason"] for event in cluster.get("Event")["items"] if event["involvedObject"]["name"] == name}


def check_certificates():
    first, wild = cluster.key_pair("first", "-subj", "/CN=first"), cluster.key_pair(
        "wild", "-subj", "/CN=wild", rsa=True
    )
    cluster.tls_secret("wild", *wild)
    cluster.apply(
        "Ingress",
        "tls",
        spec={
            "rules": [rule("tls.test", "web")],
            "tls": [{"hosts": ["tls.test"], "secretName": "site"}, {"hosts": ["*.wild.test"], "secretName": "wild"}],
        },
    )
    eventually("RSA, by a wildcard", lambda: Client("A.wild.test", True).certificate() == der(wild))
    assert b"Martlet default certificate" in Client("tls.test", True).certificate()
    cluster.tls_secret("site", *first)
    eventually("a Secret that comes late", lambda: Client("tls.test", True).certificate() == der(first))
    with load("tls.test"):
        cluster.tls_secret("site", *wild)
        eventually("the new certificate", lambda: Client("tls.test", True).certificate() == der(wild))
        cluster.tls_secret("site", first[0], wild[1])
        eventually(
            "a wrong key is told",
            lambda: "InvalidCertificate" in warnings("tls") and "not the key" in ingress.log.read_text(),
        )
        assert Client("tls.test", True).certificate() == der(wild)


def check_rights_and_status():
    files = cluster.key_pair("other", "-subj", "/CN=other")
    for name in "ours", "foreign", "unnamed":
        cluster.tls_secret(name, *files)
    cluster.apply("Secret", "password", stringData={"password": "secret"})
    cluster.apply(
        "Node",
        "a",
        status={
            "addresses": [{"type": "InternalIP", "address": "192.0.2.1"}],
            "conditions": [{"type": "Ready", "status": "True"}],
        },
    )
    cluster.apply(
        "Ingress",
        "foreign",
        spec={"ingressClassName": "other", "rules": [rule("foreign.test", "web")], "tls": [{"secretName": "foreign"}]},
    )
    cluster.apply(
        "Ingress",
        "broken",
        spec={
            "rules": [rule("broken.test", "absent")],
            "tls": [{"secretName": name} for name in ("ours", "password", "absent")],
        },
    )
    codes = [
        cluster.call("GET", PATHS["Secret"] + path, user="node")[0]
        for path in ("/ours", "/foreign", "/unnamed", "/password", "")
    ]
    assert codes == [200, 403, 403, 403, 403], codes
    selected = "/api/v1/secrets?labelSelector=!martlet.io/unused-by-ingress"
    listed = cluster.call("GET", selected + "&limit=1", user="node")[1]
    secrets = {secret["metadata"]["name"]: secret for secret in listed["items"]}
    assert set(secrets) - {"site", "wild"} == {"ours", "password"} and "continue" not in listed["metadata"], secrets
    assert "data" in secrets["ours"] and set(secrets["password"]) == {"metadata"}, secrets
    for name in "foreign", "unnamed", "password", "ours":
        cluster.apply("Secret", name, {"annotations": {"changed": "yes"}})
    with cluster.identities["node"].open(f"{selected}&watch=true&resourceVersion={listed['metadata']['resourceVersion']}") as response:
        events = [json.loads(response.readline())["object"] for _ in range(2)]
    assert [(each["metadata"]["name"], "data" in each) for each in events] == [("password", False), ("ours", True)]
    cluster.sign("stranger", "/CN=stranger")
    refused = [(selected, "stranger"), (selected + "x", "node"), (selected.replace("secrets", "configmaps"), "node")]
    assert [cluster.call("GET", path, user=user)[0] for path, user in refused] == [403] * 3
    eventually(
        "the problems are told",
        lambda: warnings("broken") == {"ServiceNotFound", "SecretNotFound", "InvalidCertificate"},
    )
    eventually(
        "the status",
        lambda: cluster.get("Ingress", "web")["status"]["loadBalancer"] == {"ingress": [{"ip": "192.0.2.1"}]},
    )
    eventually("a missing Service", lambda: Client("broken.test").ask()[0] == 503)
    assert Client("foreign.test").ask()[0] == 404 and cluster.get("Ingress", "foreign")["status"] == {
        "loadBalancer": {}
    }
    cluster.delete("Ingress", "broken")
    eventually("the right ends", lambda: cluster.call("GET", PATHS["Secret"] + "/ours", user="node")[0] == 403)


def check_many_certificates():
    first, second = (cluster.key_pair(name, "-subj", f"/CN={name}") for name in ("many", "renewed"))
    names = [f"many-{number}" for number in range(20)]
    for name in names:
        cluster.tls_secret(name, *first)
        cluster.apply("Ingress", name, spec={"rules": [rule(f"{name}.test", "web")], "tls": [{"secretName": name}]})
    eventually("all are served", lambda: all(Client(f"{name}.test", True).certificate() == der(first) for name in names))
    assert 5 <= api_connections(ingress) <= 10, api_connections(ingress)

    # A user who may read Secrets only by name, as a node at an earlier API server.
    reads = {"apiGroups": ["*"], "resources": ["ingresses", "ingressclasses", "services", "endpointslices"]}
    rules = [{**reads, "verbs": ["list", "watch"]}, {"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"]}]
    cluster.apply("ClusterRole", "poller", rules=rules)
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "poller"}
    cluster.apply("ClusterRoleBinding", "poller", roleRef=role, subjects=[{"kind": "User", "name": "poller"}])
    cluster.sign("poller", "/CN=poller")
    kubeconfig = cluster.folder / "poller.kubeconfig"
    kubeconfig.write_text((cluster.folder / "node.kubeconfig").read_text().replace("/node.", "/poller."))
    flags = "--kubeconfig", kubeconfig, "--http-port", 0, "--https-port", 9443
    poller = cluster.start("poller", cluster.martlet, "ingress", *flags)

    def served(name):
        return {Client(f"{name}.test", port).certificate() for port in (443, 9443)}

    assert eventually("its port opens", lambda: served(names[-1])) == {der(first)}
    cluster.tls_secret(names[0], *second)
    cluster.delete("Secret", names[1])
    eventually("both have the new certificate", lambda: served(names[0]) == {der(second)})
    eventually("both drop a deleted one", lambda: der(first) not in served(names[1]))
    assert "are polled" in poller.log.read_text() and "are polled" not in ingress.log.read_text()
    poller.terminate()
    for name in names:
        cluster.delete("Ingress", name)


def check_protections():
    key, spec = "haproxy.org/auth-type", {"rules": [rule("web.test", "web", "/admin")]}
    cluster.apply("Ingress", "theirs", {"annotations": {key: "basic"}}, spec={**spec, "ingressClassName": "other"})
    assert cluster.warnings == [], cluster.warnings
    cluster.apply("Ingress", "admin", {"annotations": {key: "basic"}}, spec=spec)
    assert len(cluster.warnings) == 1 and key in cluster.warnings[0] and "503" in cluster.warnings[0], cluster.warnings
    eventually("its path is closed", lambda: Client().ask("/admin/users")[0] == 503)
    assert Client().ask("/")[0] == 200
    eventually("the event", lambda: warnings("admin") == {"UnsupportedProtection"})
    cluster.apply("Ingress", "admin", {"annotations": {"martlet.io/ignore-annotations": key}}, spec=spec)
    assert cluster.warnings == [], cluster.warnings
    eventually("the risk is accepted", lambda: Client().ask("/admin/users")[0] == 200)


def check_taken_ports():
    address = "192.0.2.2"
    ready = {
        "addresses": [{"type": "InternalIP", "address": address}],
        "conditions": [{"type": "Ready", "status": "True"}],
    }
    cluster.apply("Node", "a")
    cluster.apply("Node", "b", status=ready)

    def is_listed():
        return {"ip": address} in cluster.get("Ingress", "web")["status"]["loadBalancer"].get("ingress", [])

    eventually("the node is listed", is_listed)
    cluster.apply("Service", "rival", spec={"type": "LoadBalancer", "ports": [{"port": 80}]})
    eventually("an event on both", lambda: "IngressPortTaken" in warnings("web") & warnings("rival"))
    eventually("no address leads to the Ingress", lambda: cluster.get("Ingress", "web")["status"]["loadBalancer"] == {})
    container = {"name": "a", "image": "a", "ports": [{"containerPort": 80, "hostPort": 80}]}
    cluster.apply("Pod", "taker", spec={"nodeName": "b", "containers": [container]})
    eventually("a host port wins over both", lambda: "LoadBalancerPortTaken" in warnings("taker"))
    cluster.delete("Service", "rival")
    moved = cluster.start_ingress("--node-name", "a", "--http-port", 8081, "--https-port", 0, "--ignore-invalid-headers=false")
    eventually(
        "other ports are recorded",
        lambda: cluster.get("Node", "a")["metadata"].get("annotations", {}).get("martlet.io/ingress-ports") == "8081,0",
    )
    lenient = http.client.HTTPConnection("127.0.0.1", 8081, timeout=30)
    lenient.request("GET", "/", headers={"Host": "web.test", "X_Team": "kept"})
    assert json.load(lenient.getresponse())["headers"]["x_team"] == "kept"
    moved.terminate()
    cluster.call("DELETE", PATHS["Pod"] + "/taker?gracePeriodSeconds=0")
    eventually("the node is listed again", is_listed)


def check_owners():
    """An older Ingress of another namespace waits for a host. Its Service is missing, so it answers 503."""
    cluster.call("POST", "/api/v1/namespaces", {"metadata": {"name": "blog"}})
    ingresses, events = (PATHS[kind].replace("default", "blog") for kind in ("Ingress", "Event"))
    cluster.call("POST", ingresses, {"metadata": {"name": "older"}, "spec": {"rules": [rule("blog.test", "absent")]}})
    publish("shop", 8080)
    eventually("the host is recorded", lambda: "shop.test default" in str(cluster.get("IngressClass", "martlet")))
    rules = [rule("shop.test", "absent"), rule("shop.test", "absent", "/cart"), rule("edited.test", "absent")]
    cluster.call("PATCH", ingresses + "/older", {"spec": {"rules": rules}})
    eventually("the edit arrives", lambda: Client("edited.test").ask()[0] == 503)
    assert [Client("shop.test").ask(path)[0] for path in ("/", "/cart")] == [200, 200]
    eventually("the event", lambda: "namespace default serves shop.test/" in str(cluster.call("GET", events)))
    cluster.delete("Ingress", "shop")
    eventually("its turn", lambda: Client("shop.test").ask()[0] == 503)
    cluster.call("DELETE", ingresses + "/older")


def check_failing_pods():
    client = Client()
    for _ in range(30):
        client.seen("/then-close")
    # The pod may not have closed the last connection yet. A POST sent on it would get 502 without being read.
    client.seen()
    Application.crashes = 0
    assert client.ask("/crash", "POST", b"order")[0] == 502 and Application.crashes == 1, "a POST is sent once"
    with contextlib.suppress(http.client.IncompleteRead):
        raise AssertionError(f"a cut response passes for whole: {client.ask('/cut')}")

    old, _ = Pod("192.0.2.21"), Pod("192.0.2.22")
    publish("rolling", 8080, ["192.0.2.21"])
    with load("rolling.test") as pods:
        # The second refuses connections, as a pod that has gone before its endpoint.
        cluster.service("rolling", 8080, ["192.0.2.22", "192.0.2.23"])
        eventually("only the new pod answers", lambda: set(pods[-20:]) == {"192.0.2.22"})
        old.shutdown()
        old.server_close()


def check_lost_machine():
    Pod("192.0.2.31")
    publish("lost", 8080, ["192.0.2.31", POD])
    client = Client("lost.test")
    assert {client.seen()["pod"] for _ in range(4)} == {"192.0.2.31", POD}
    run(
        "nft",
        "table ip lost { chain input { type filter hook input priority 0; "
        "ip daddr 192.0.2.31 drop; ip saddr 192.0.2.31 drop; }; }",
    )
    # One client meets it on a kept connection, the other while connecting.
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        asked = pool.map(lambda each: {each.seen()["pod"] for _ in range(4)}, [client, Client("lost.test")])
        assert list(asked) == [{POD}, {POD}]


def set_endpoints(name, family, endpoints, port=8080):
    metadata = {"labels": {"kubernetes.io/service-name": name}}
    name += "" if family == "IPv4" else "-6"
    ports = [{"name": "web", "port": port}]
    cluster.apply("EndpointSlice", name, metadata, addressType=family, ports=ports, endpoints=endpoints)


@contextlib.contextmanager
def unreachable(*nodes):
    """Reports nodes as the node agent does."""
    folder = pathlib.Path(f"/run/martlet/net-{os.stat('/proc/self/ns/net').st_ino}")
    folder.mkdir(parents=True, exist_ok=True)
    before = ingress.log.read_text().count("unreachable nodes")
    try:
        (folder / "next").write_text("\n".join(nodes))
        (folder / "next").rename(folder / "unreachable")
        eventually("it is noticed", lambda: ingress.log.read_text().count("unreachable nodes") > before)
        yield
    finally:
        shutil.rmtree(folder)
    eventually("they are back", lambda: ingress.log.read_text().count("unreachable nodes") > before + 1)


def check_unreachable_nodes():
    far = "192.0.2.41"
    both = [{"addresses": [far], "nodeName": "far"}, {"addresses": [POD], "nodeName": "near"}]
    Pod(far)
    server = echo_server()
    server.add_insecure_port("0.0.0.0:9004")
    server.start()
    ports = {"spread": 8080, "streams": 9004, "dropped": 8085}
    for name, port in ports.items():
        cluster.service(name, port, [])
        set_endpoints(name, "IPv4", both[:1], port)
    Pod(POD, 8085)
    run("nft", f"table ip far {{ chain input {{ type filter hook input priority 0; ip daddr {far} tcp dport 8085 drop; }}; }}")
    patient = {"annotations": {"nginx.ingress.kubernetes.io/proxy-connect-timeout": "60"}}
    cluster.apply("Ingress", "spread", patient, spec={"rules": [rule(f"{name}.test", name) for name in ports]})
    client = Client("spread.test")
    eventually("it is routed", lambda: client.ask()[0] == 200)

    def pods():
        return {client.seen()["pod"] for _ in range(4)}

    Application.release.clear()
    with concurrent.futures.ThreadPoolExecutor(3) as pool, grpc_channel("streams.test") as channel:
        get, post = [pool.submit(Client("spread.test").ask, f"/held-by/{far}", method) for method in ("GET", "POST")]
        connecting = pool.submit(Client("dropped.test").seen, "/", "POST", b"order")
        messages = queue.Queue()
        messages.put(b"a")
        call = channel.stream_stream("/Test/Echo")(iter(messages.get, None), timeout=60)
        assert next(call) == b"a"
        eventually("all hang", lambda: len(Application.held) == 2 and b":8085" in run("ss", "-tn", "state", "syn-sent"))
        for name, port in ports.items():
            set_endpoints(name, "IPv4", both, port)
        eventually("both pods serve", lambda: pods() == {far, POD})
        with unreachable("far", "near"):
            assert pods() == {far, POD} and not any(each.done() for each in (get, post, connecting, call))
        with unreachable("far"):
            assert json.loads(get.result()[1])["pod"] == POD and post.result()[0] == 504
            assert connecting.result()["pod"] == POD and call.code() == grpc.StatusCode.INTERNAL
            assert pods() == {POD}
        messages.put(None)
    Application.release.set()
    assert pods() == {far, POD}
    server.stop(0)


def check_ipv6():
    twin, single = "2001:db8::1", "2001:db8::2"
    for address in twin, single:
        run("ip", "address", "add", address, "dev", "lo", "nodad")
        Pod(address)
    publish("dual", 8080)
    for family, pods in ("IPv4", {"a": POD}), ("IPv6", {"a": twin, "b": single}):
        set_endpoints("dual", family, [{"addresses": [ip], "targetRef": {"name": pod}} for pod, ip in pods.items()])
    client = Client("dual.test")
    client.sock = socket.create_connection((twin, 80), 30)
    eventually("each pod counts once", lambda: {client.seen()["pod"] for _ in range(6)} == {POD, single})
    assert client.seen()["headers"]["x-forwarded-for"] == twin


def check_handover():
    global ingress
    tunnel, idle = websocket(), Client()
    idle.seen()
    server = echo_server()
    server.add_insecure_port(f"{POD}:9003")
    server.start()
    publish("calls", 9003)
    with load("web.test"), grpc_channel("calls.test") as channel:
        echo, messages = channel.stream_stream("/Test/Echo"), queue.Queue()
        messages.put(b"before")
        long_call = echo(iter(messages.get, None), timeout=120)
        assert next(long_call) == b"before"
        old, ingress = ingress, start_ingress()
        eventually("the ports are handed over", lambda: "took over the ports" in old.log.read_text())
        eventually("a kept connection is told to leave", lambda: idle.seen() and idle.sock is None)
        assert echoes(tunnel) and list(echo(iter([b"new"]), timeout=30)) == [b"new"] and old.poll() is None
        tunnel.close()
        messages.put(b"after")
        messages.put(None)
        assert list(long_call) == [b"after"] and old.wait(60) == 0
    server.stop(0)


def check_the_end():
    cluster.up.terminate()
    cluster.up.wait(60)
    idle, busy = Client(), Client()
    assert idle.seen()["pod"] == POD, "it serves without the API server"
    Application.release.clear()
    busy.request("GET", "/stream")
    response = busy.getresponse()
    ingress.terminate()
    assert idle.sock.recv(1) == b""
    Application.release.set()
    assert response.read() == b"firstlast" and ingress.wait(30) == 0


def start_ingress(*flags):
    proxies = "--trusted-proxies", "192.0.2.48/30,2001:db8:1::1", "--proxy-protocol", "192.0.2.60"
    return cluster.start_ingress("--handover-socket", cluster.folder / "handover", "--threads", 2, *proxies, *flags)


def begin():
    """The ports are taken only for an Ingress, and a conflict shows on both sides."""
    address = {"type": "InternalIP", "address": "192.0.2.3"}
    cluster.apply("Node", "a", status={"addresses": [address], "conditions": [{"type": "Ready", "status": "True"}]})
    container = {"name": "a", "image": "a", "ports": [{"containerPort": 80}]}
    process = start_ingress("--node-name", "a")
    eventually("there is nothing to serve", lambda: "the ports are left free" in process.log.read_text())
    with socket.create_server(("0.0.0.0", 80)):
        cluster.apply("Ingress", "first", spec={"rules": [rule("first.test", "web")]})
        eventually("the taken port is told", lambda: "another program listens there" in process.log.read_text())
        eventually("the other port answers", lambda: Client(tls=True).ask()[0] == 404)
        eventually("an unknown program has the port", lambda: "IngressPortTaken" in warnings("first") & warnings("a"))
        cluster.apply("Pod", "listener", spec={"nodeName": "a", "hostNetwork": True, "containers": [container]})
        eventually("the pod has it", lambda: "IngressPortTaken" in warnings("listener"))
    # The port is free, as during a restart of the pod, for longer than the Ingress pauses between two attempts.
    time.sleep(3)
    assert "80=failed" in str(cluster.get("Node", "a")), "the Ingress takes the port of a pod that restarts"
    deleted = time.monotonic()
    cluster.call("DELETE", PATHS["Pod"] + "/listener?gracePeriodSeconds=0")
    eventually("the Ingress has it", lambda: "80=held" in str(cluster.get("Node", "a")))
    assert time.monotonic() - deleted > 3, "the pod's replacement gets no time to listen"
    cluster.apply("Pod", "listener", spec={"nodeName": "a", "hostNetwork": True, "containers": [container]})
    eventually("a later pod can't listen", lambda: "IngressPortConflict" in warnings("first") & warnings("listener"))
    cluster.call("DELETE", PATHS["Pod"] + "/listener?gracePeriodSeconds=0")
    cluster.apply("Service", "late", spec={"type": "LoadBalancer", "ports": [{"port": 80}]})
    eventually("a later load balancer waits", lambda: "SyncLoadBalancerFailed" in warnings("late"))
    cluster.delete("Ingress", "first")
    eventually("the ports are free again", lambda: socket.create_server(("0.0.0.0", 443)).close() is None)
    eventually("the record is gone", lambda: "ingress-port-states" not in str(cluster.get("Node", "a")))
    assert not cluster.get("Service", "late")["status"]["loadBalancer"], "the Ingress gets no time to return"
    cluster.delete("Service", "late")
    # Later checks make their own node.
    process.terminate()
    process.wait(30)
    cluster.delete("Node", "a")
    cluster.apply(
        "IngressClass", "other", {"annotations": {DEFAULT_MARK: "true"}}, spec={"controller": "example.com/other"}
    )
    eventually(
        "our class steps aside",
        lambda: DEFAULT_MARK not in cluster.get("IngressClass", "martlet")["metadata"]["annotations"],
    )
    cluster.delete("IngressClass", "other")
    eventually(
        "it comes back", lambda: DEFAULT_MARK in cluster.get("IngressClass", "martlet")["metadata"]["annotations"]
    )
    return start_ingress()


with IngressCluster(sys.argv[1]) as cluster:
    for flags in (
        ["--http-port", "70000"],
        ["--trusted-proxies", "10.0.0.0/33"],
        ["--drain-timeout", "soon"],
        ["--handover-socket", cluster.folder / "kubeconfig"],
    ):
        refused = cluster.start_ingress(*flags)
        assert refused.wait(30) in (1, 2) and flags[0] in refused.log.read_text()
    ingress = begin()
    Pod(POD)
    publish("web", 8080)
    checks = dict(globals())
    for name, check in vars(ingress_annotations).items():
        if name.startswith("check_"):
            checks[name] = functools.partial(check, cluster)
    for name, check in sorted(checks.items(), key=lambda item: item[1] is check_the_end):
        if name.startswith("check_") and (len(sys.argv) == 2 or name[6:] in sys.argv):
            start = time.monotonic()
            check()
            print(f"{name[6:]}: {time.monotonic() - start:.1f} s", flush=True)
