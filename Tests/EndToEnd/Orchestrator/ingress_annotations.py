"""Checks for ingress.py: the annotations of ingress-nginx, and load balancers in front of the Ingress."""

import base64
import concurrent.futures
import hashlib
import http.client
import json
import socket
import ssl
import struct

from ingress_cluster import PATHS, POD, backend, eventually, run
from ingress_peers import MEGABYTE, TRUSTING, Application, Client, Pod, curl


def annotate(cluster, name, path="/", host=None, tls=(), **values):
    """Applies an Ingress for NAME.test and returns a client, once the host is routed."""
    host = host or f"{name}.test"
    annotations = {"nginx.ingress.kubernetes.io/" + key.replace("_", "-"): value for key, value in values.items()}
    paths = [
        {"path": each, "pathType": "ImplementationSpecific", "backend": backend("web")} for each in (path, "/routed")
    ]
    spec = {"rules": [{"host": host, "http": {"paths": paths}}], "tls": tls}
    cluster.apply("Ingress", name, {"annotations": annotations}, spec=spec)
    eventually(f"{name} is routed", lambda: Client(host).ask("/routed")[0] != 404)
    return Client(host)


def redirect(client, path):
    return client.ask(path)[0], client.fields["Location"]


def check_redirects_and_rewrites(cluster):
    client = annotate(cluster, "moved", tls=[{"hosts": ["moved.test"]}], app_root="/app")
    assert redirect(client, "/a/?b=c") == (308, "https://moved.test/a/?b=c")
    assert redirect(Client("moved.test", tls=True), "/") == (302, "https://moved.test/app")
    client = annotate(cluster, "api", "/api(/|$)(.*)", rewrite_target="/v1/$2", x_forwarded_prefix="/api")
    seen = client.seen("/API/a%20b?c=d", "POST", b"order", X_Forwarded_Prefix="/forged")
    assert (seen["path"], seen["headers"]["x-forwarded-prefix"]) == ("/v1/a%20b?c=d", "/api"), seen
    assert seen["digest"] == hashlib.md5(b"order").hexdigest() and client.ask("/apis")[0] == 404


def check_limits_and_cors(cluster):
    origin = "https://a.shop.test"
    cors = {"enable_cors": "true", "cors_allow_origin": "https://*.shop.test"}
    timeouts = {"proxy_read_timeout": "1", "proxy_send_timeout": "1"}
    client = annotate(cluster, "small", proxy_body_size="1k", **cors)
    assert client.ask("/", "OPTIONS", Origin=origin) == (204, b"")
    assert client.fields["Access-Control-Max-Age"] == "1728000"
    for size, status in (1024, 200), (1025, 413):
        for body in b"a" * size, iter([b"a" * 1000, b"a" * (size - 1000)]):
            assert client.ask("/", "POST", body, Origin=origin)[0] == status
            assert client.fields["Access-Control-Allow-Origin"] == origin
    assert client.seen(Origin="https://other.test") and "Access-Control-Allow-Origin" not in client.fields
    head = curl("/", "-i", "-H", "Host: small.test", "-H", f"Origin: {origin}").decode()
    assert head.startswith("HTTP/2 200") and f"access-control-allow-origin: {origin}" in head, head

    annotate(cluster, "hasty", **timeouts)
    Application.release.clear()
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        requests = ("/late-reader",), ("/late-reader", "POST", MEGABYTE * 32), ("/stream",)
        silent, unread, stalled = [pool.submit(Client("hasty.test").ask, *each) for each in requests]
        assert (silent.result()[0], unread.result()[0]) == (504, 504)
        assert isinstance(stalled.exception(), http.client.IncompleteRead)
    Application.release.set()


def basic(user, password):
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def check_passwords(cluster):
    def hashed(password):
        return run("openssl", "passwd", "-apr1", password).decode().strip()

    def status(password, host="staff.test"):
        return Client(host).ask(Authorization=basic("reader", password))[0]

    client = annotate(cluster, "staff", auth_type="basic", auth_secret="staff", auth_realm="Staff only")
    assert status("first") == 503
    eventually("the event", lambda: "InvalidAuthSecret" in str(cluster.get("Event")))
    cluster.apply("Secret", "staff", stringData={"auth": f"reader:{hashed('first')}\n", "token": "private"})
    eventually("a Secret that comes late", lambda: client.ask()[0] == 401)
    assert client.fields["WWW-Authenticate"] == 'Basic realm="Staff only"'
    seen = client.seen("/", "POST", MEGABYTE, Authorization=basic("reader", "first"))
    assert seen["digest"] == hashlib.md5(MEGABYTE).hexdigest() and "authorization" not in seen["headers"]
    assert (status("first"), status("wrong")) == (200, 401)

    cluster.apply("Secret", "map", stringData={"reader": hashed("mapped"), "token": "private"})
    annotate(cluster, "map", auth_type="basic", auth_secret="default/map", auth_secret_type="auth-map")
    eventually("a Secret that was there", lambda: status("mapped", "map.test") == 200)
    listed = cluster.call("GET", PATHS["Secret"] + "?labelSelector=!martlet.io/unused-by-ingress", user="node")[1]
    keys = {each["metadata"]["name"]: list(each.get("data", [])) for each in listed["items"]}
    assert (keys["staff"], keys["map"]) == (["auth"], ["reader"]), keys
    assert cluster.call("GET", PATHS["Secret"] + "/staff", user="node")[0] == 403

    cluster.apply("Secret", "staff", stringData={"auth": f"reader:{hashed('second')}"})
    cluster.delete("Secret", "map")
    eventually("the password has changed", lambda: (status("first"), status("second")) == (401, 200))
    eventually("a deleted Secret closes its paths", lambda: status("mapped", "map.test") == 503)


class Login(Application):
    """An authentication service that answers with the status in the cookie."""

    asked = None

    def do_GET(self):
        Login.asked = self.path, self.headers
        status = (self.headers["Cookie"] or "401").encode()
        fields = b"X-User: reader\r\nX-Other: a\r\nSet-Cookie: fresh=1\r\nWWW-Authenticate: Bearer\r\n"
        self.wfile.write(b"HTTP/1.1 %s Status\r\n%sContent-Length: 2\r\n\r\nok" % (status, fields))


def check_external_authentication(cluster):
    # There is no service proxy here, so the server takes the Service's address itself.
    cluster.service("login", 4180)
    address = cluster.get("Service", "login")["spec"]["clusterIP"]
    run("ip", "address", "add", address, "dev", "lo")
    Pod(address, 4180, handler=Login)
    url = "http://login.default.svc.cluster.local:4180/check?host=$host"
    snippet = "proxy_set_header X-Forwarded-Method $request_method;"
    client = annotate(cluster, "sso", auth_url=url, auth_response_headers="X-User, X-Role", auth_snippet=snippet)
    eventually("the service is asked", lambda: client.ask()[0] == 401 and client.fields["WWW-Authenticate"] == "Bearer")
    seen = client.seen("/a?b", "POST", MEGABYTE, Cookie="202", X_User="root", X_Role="admin", X_Original_URL="/public")
    assert seen["digest"] == hashlib.md5(MEGABYTE).hexdigest() and client.fields["Set-Cookie"] == "fresh=1"
    assert [seen["headers"].get(name) for name in ("x-user", "x-role", "x-other")] == ["reader", None, None], seen
    path, fields = Login.asked
    assert (path, fields.get_all("X-Original-URL")) == ("/check?host=sso.test", ["http://sso.test/a?b"])
    assert (fields["X-Forwarded-Method"], fields["Content-Length"]) == ("POST", None)
    assert [client.ask(Cookie=code)[0] for code in ("403", "302", "503")] == [403, 500, 500]
    (cluster.folder / "upload").write_bytes(MEGABYTE)
    upload = curl("/", "-H", "Host: sso.test", "-H", "Cookie: 200", "--data-binary", f"@{cluster.folder}/upload")
    assert json.loads(upload)["digest"] == seen["digest"]

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*cluster.key_pair("login", "-subj", "/CN=login"))
    Pod(address, 4443, tls, handler=Login)
    client = annotate(cluster, "portal", auth_url="https://login.default:4443", auth_signin="https://$host/start")
    assert redirect(client, "/a?b&c") == (302, "https://portal.test/start?rd=http://portal.test%2Fa%3Fb%26c")

    Pod("127.0.0.1", 4181, handler=Login)
    cluster.apply("Service", "alias", spec={"type": "ExternalName", "externalName": "localhost"})
    Login.asked = None
    failing = {
        "down": f"http://{POD}:4182",
        "unverified": f"https://{address}:4443",
        "local": "http://alias.default.svc:4181",
    }
    for name, url in failing.items():
        assert annotate(cluster, name, auth_url=url).ask(Cookie="200")[0] == 500 and Login.asked is None, name


def check_load_balancers(cluster):
    annotate(cluster, "office", whitelist_source_range="198.51.100.0/24, 2001:db8::/32")
    http_proxy, tcp_proxy = "192.0.2.50", "192.0.2.60"

    def ask(source, header=b"", tls=False, **fields):
        client = Client("office.test")
        client.sock = socket.create_connection(("192.0.2.1", 443 if tls else 80), 30, (source, 0))
        client.sock.send(header, socket.MSG_MORE)
        if tls:
            client.sock = TRUSTING.wrap_socket(client.sock)
        try:
            status, body = client.ask(**fields)
        except ConnectionError:
            return "closed"
        names = "x-forwarded-for", "x-forwarded-proto", "x-forwarded-port"
        return " ".join(json.loads(body)["headers"][name] for name in names) if status == 200 else status

    assert ask(POD, X_Forwarded_For="198.51.100.7") == 403
    assert ask(http_proxy, X_Forwarded_For="198.51.100.7, 203.0.113.1") == 403
    assert ask(http_proxy, X_Forwarded_For="198.51.100.7", X_Forwarded_Proto="https") == "198.51.100.7 https 443"
    line = b"PROXY TCP4 198.51.100.7 192.0.2.1 1234 8000\r\n"
    assert ask(tcp_proxy, line, X_Forwarded_For="198.51.100.9") == "198.51.100.7 http 8000"
    ends = socket.inet_pton(socket.AF_INET6, "2001:db8::7") * 2 + struct.pack("!HH", 1234, 8443) + b"\x04\0\0"
    binary = b"\r\n\r\n\0\r\nQUIT\n\x21\x21" + struct.pack("!H", len(ends)) + ends
    assert ask(tcp_proxy, binary, tls=True) == "2001:db8::7 https 8443"
    assert (ask(tcp_proxy), ask(POD, line), ask(tcp_proxy, b"PROXY UNKNOWN\r\n")) == ("closed", 400, 403)
    flags = "--haproxy-protocol", "--interface", tcp_proxy, "-w", "%{http_version}"
    assert curl("/", *flags).endswith(b"}2")
