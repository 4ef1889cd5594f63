"""The JSON gateway and the plain HTTP endpoints."""

import base64
import http.client
import json
import os
import socket
import struct

from store_client import grpc, rpc
from surface_tools import masked, shown

b64 = lambda data: base64.b64encode(data).decode()


def ask(surface, method, path, body=None, headers=None):
    host, _, port = surface.endpoints[0].rpartition(":")
    connection = http.client.HTTPConnection(host, int(port), timeout=10)
    headers = headers or {}
    connection.request(method, path, body=body, headers=headers, encode_chunked="Transfer-Encoding" in headers)
    response = connection.getresponse()
    data = response.read()
    connection.close()
    return response, data


def talk(surface, *messages):
    """Sends each message once the one before it was answered; returns the answers as they came."""
    host, _, port = surface.endpoints[0].rpartition(":")
    with socket.create_connection((host, int(port)), timeout=10) as connection:
        answers = []
        for message in messages:
            connection.sendall(message)
            answers.append(connection.recv(1 << 16))
        return answers


class WebSocket:
    """A client of the gateway's streams."""

    def __init__(self, surface, path, headers=""):
        host, _, port = surface.endpoints[0].rpartition(":")
        self.connection = socket.create_connection((host, int(port)), timeout=5)
        self.file = self.connection.makefile("rb")
        self.connection.sendall((
            f"GET {path} HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n{headers}\r\n").encode())
        self.status = int(self.file.readline().split()[1])
        self.headers = http.client.parse_headers(self.file)

    def send(self, data, opcode=1, last=True, masked=True):
        data = data if isinstance(data, bytes) else data.encode()
        mask = os.urandom(4) if masked else b""
        size = bytes([len(data)]) if len(data) < 126 else b"\x7e" + struct.pack(">H", len(data))
        head = bytes([opcode | (0x80 if last else 0), size[0] | (0x80 if masked else 0)]) + size[1:]
        if masked:
            data = bytes(byte ^ mask[index % 4] for index, byte in enumerate(data))
        self.connection.sendall(head + mask + data)

    def receive(self):
        """The kind of the next frame and what it says; None where the connection has ended."""
        head = self.file.read(2)
        if len(head) < 2:
            return None
        size = struct.unpack(">H", self.file.read(2))[0] if head[1] == 126 else head[1]
        data = self.file.read(size)
        if head[0] == 0x81:
            answer = json.loads(data)
            # The text of an error is that of Go's JSON reader.
            return ["text", answer["code"] if "code" in answer else masked(answer, ["TTL"])]
        return [hex(head[0]), data[:2].hex()]


def websocket(surface):
    """Streams of the gateway by WebSocket."""
    surface.quiet("lease.LeaseGrant", rpc.LeaseGrantRequest(TTL=600, ID=7))
    w = WebSocket(surface, "/v3/watch")
    surface.emit("upgraded", [w.status, w.headers["upgrade"], w.headers["sec-websocket-accept"]])
    create = json.dumps({"create_request": {"key": b64(b"k"), "prev_kv": True}})
    for name, more in [("created", {}), ("as binary", {"opcode": 2})]:
        w.send(create, **more)
        surface.emit(name, w.receive())
    w.send(create[:9], last=False)
    w.send("", opcode=9)
    surface.emit("a ping between the parts", w.receive())
    w.send(create[9:], opcode=0)
    surface.emit("in parts", w.receive())
    w.send('{"cancel_request": {"watch_id": 1}}{"cancel_request": {"watch_id": "2"}}')
    surface.emit("cancelled", [w.receive(), w.receive()])
    surface.quiet("kv.Put", rpc.PutRequest(key=b"k", value=b"x" * 500))
    surface.emit("an event", w.receive())
    w.send('{"progress_request": {}}\n')
    surface.emit("progress", w.receive())
    w.send("nonsense")
    surface.quiet("kv.DeleteRange", rpc.DeleteRangeRequest(key=b"k"))
    surface.emit("after nonsense", w.receive())
    w = WebSocket(surface, "/v3/watch")
    w.send(create)
    w.receive()
    w.send(struct.pack(">H", 1000), opcode=8)
    surface.emit("closed", [w.receive(), w.receive()])
    w = WebSocket(surface, "/v3/lease/keepalive")
    for lease in [7, 8]:
        w.send(json.dumps({"ID": lease}))
        surface.emit(f"renewed {lease}", w.receive())
    w.send(json.dumps({"ID": 7}), masked=False)
    surface.emit("unmasked", [w.receive(), w.receive()])
    w = WebSocket(surface, "/v3/watch")
    w.send("nonsense")
    surface.emit("nonsense", [w.receive(), w.receive()])
    surface.emit("no gateway", WebSocket(surface, "/health").status)


def gateway(surface):
    def post(name, path, request, mask=()):
        body = request if isinstance(request, (str, bytes)) else json.dumps(request)
        response, data = ask(surface, "POST", "/v3/" + path, body, {"Content-Type": "application/json"})
        try:
            # A stream's answers stand one a line.
            answers = [masked(json.loads(line), set(mask)) for line in data.splitlines()]
            answer = answers[0] if len(answers) == 1 else answers
        except ValueError:
            answer = data.decode(errors="replace")
        surface.emit(name, {
            "status": response.status, "type": response.getheader("content-type"), "answer": answer})
        return answer

    post("put", "kv/put", {"key": b64(b"k"), "value": b64(b"1")})
    post("put with the previous", "kv/put", {"key": b64(b"k"), "value": b64(b"2"), "prev_kv": True})
    post("range", "kv/range", {"key": b64(b"k")})
    post("range, with names of JSON", "kv/range", {"key": b64(b"k"), "rangeEnd": b64(b"l"), "keysOnly": True})
    post("range by enumerators", "kv/range", {
        "key": b64(b"\0"), "range_end": b64(b"\0"), "sort_order": "DESCEND", "sort_target": "MOD", "limit": "1"})
    post("an unknown enumerator", "kv/range", {"key": b64(b"k"), "sort_order": "SIDEWAYS"})
    post("an unknown field", "kv/range", {"key": b64(b"k"), "nothing": 1})
    post("not JSON", "kv/range", "{")
    post("not base 64", "kv/range", {"key": "*"})
    post("no body", "kv/range", "")
    post("no key", "kv/put", {})
    post("a future revision", "kv/range", {"key": b64(b"k"), "revision": 99})
    post("txn", "kv/txn", {
        "compare": [{"key": b64(b"k"), "target": "VERSION", "result": "EQUAL", "version": "2"}],
        "success": [{"requestPut": {"key": b64(b"t"), "value": b64(b"3")}},
                    {"request_range": {"key": b64(b"t")}}]})
    post("delete", "kv/deleterange", {"key": b64(b"t"), "prev_kv": True})
    post("compact", "kv/compaction", {"revision": 2})
    post("compact again", "kv/compaction", {"revision": 2})
    post("grant", "lease/grant", {"TTL": 100, "ID": 7})
    post("time", "lease/timetolive", {"ID": 7, "keys": True}, ["TTL"])
    post("time, by the old path", "kv/lease/timetolive", {"ID": 7}, ["TTL"])
    post("leases", "lease/leases", {})
    post("keep alive", "lease/keepalive", {"ID": 7})
    post("keep alive two", "lease/keepalive", '{"ID": 7}{"ID": 8}')
    post("lock", "lock/lock", {"name": b64(b"l"), "lease": 7})
    post("unlock", "lock/unlock", {"key": b64(b"l/7")})
    post("campaign", "election/campaign", {"name": b64(b"e"), "lease": 7, "value": b64(b"me")})
    post("leader", "election/leader", {"name": b64(b"e")})
    post("nobody leads", "election/leader", {"name": b64(b"nobody")})
    post("proclaim", "election/proclaim", {
        "leader": {"name": b64(b"e"), "key": b64(b"e/7"), "rev": "6", "lease": "7"}, "value": b64(b"you")})
    post("resign", "election/resign", {
        "leader": {"name": b64(b"e"), "key": b64(b"e/7"), "rev": "6", "lease": "7"}})
    post("resign without a leader", "election/resign", {})
    post("revoke", "lease/revoke", {"ID": 7})
    post("revoke again", "kv/lease/revoke", {"ID": 7})
    post("members", "cluster/member/list", {}, ["members"])
    post("alarms", "maintenance/alarm", {})
    post("status of auth", "auth/status", {})
    post("add a user", "auth/user/add", {"name": "u", "password": "p"})
    post("users", "auth/user/list", {})
    post("enable auth", "auth/enable", {})
    post("no such path", "kv/nothing", {})
    post("hash", "maintenance/hashkv", {}, ["hash"])
    for method in ["GET", "PUT", "DELETE"]:
        response, _ = ask(surface, method, "/v3/kv/range")
        surface.emit(f"{method} of a call", response.status)
    post("the first user", "auth/user/add", {"name": "root", "password": "p"})
    post("its role", "auth/user/grant", {"user": "root", "role": "root"})
    post("enable auth with it", "auth/enable", {})
    post("a call without a login", "kv/range", {"key": b64(b"k")})
    post("a stream without a login", "maintenance/snapshot", {})


def endpoints(surface):
    for path in ["/health", "/health?serializable=true", "/health?exclude=NOSPACE", "/nothing", "/"]:
        response, data = ask(surface, "GET", path)
        surface.emit(path, {
            "status": response.status, "type": response.getheader("content-type"), "body": data.decode()})
    for method in ["POST", "DELETE"]:
        response, data = ask(surface, method, "/health")
        surface.emit(f"{method} /health", [response.status, response.getheader("allow")])
        response, data = ask(surface, method, "/version")
        surface.emit(f"{method} /version", response.status)
    response, data = ask(surface, "GET", "/version")
    surface.emit("/version", {"status": response.status, "type": response.getheader("content-type"),
                              "fields": sorted(json.loads(data))})
    response, data = ask(surface, "GET", "/metrics")
    surface.emit("/metrics", {"status": response.status})
    surface.quiet("maintenance.Alarm", rpc.AlarmRequest(
        action=rpc.AlarmRequest.ACTIVATE, alarm=rpc.NOSPACE, memberID=1))
    for path in ["/health", "/health?exclude=NOSPACE"]:
        response, data = ask(surface, "GET", path)
        surface.emit(f"{path} with an alarm", {
            "status": response.status, "type": response.getheader("content-type"), "body": data.decode()})


def clients(surface):
    """What client libraries, browsers and scripts do besides: headers, encodings, paths of other releases."""
    client = surface.client

    def call(name, key=b"k", **more):
        try:
            answer = client.kv.Range(rpc.RangeRequest(key=key), timeout=20, **more)
            surface.emit(name, shown(answer))
        except grpc.RpcError as error:
            surface.emit(name, {"code": error.code().name, "details": error.details()})

    call("compressed", compression=grpc.Compression.Gzip)
    # Python packs what becomes smaller by it.
    call("compressed and long", bytes(range(256)) * 1000, compression=grpc.Compression.Gzip)
    watch = client.watch.Watch(iter([rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k" * 1000))]),
                               compression=grpc.Compression.Gzip)
    surface.stream("compressed stream", watch, 1)
    watch.cancel()
    call("a version of the API", metadata=[("client-api-version", "3.4")])
    call("binary metadata", metadata=[("x-trace-bin", b"\x00\xff")])
    call("large metadata", metadata=[("x-large", "y" * 7000)])
    call("hasleader", metadata=[("hasleader", "true")])
    call("hasleader, in capitals", metadata=[("hasleader", "TRUE")])
    call("an unknown token", metadata=[("token", "abc.1")])
    call("authorization", metadata=[("authorization", "Bearer abc")])

    key = json.dumps({"key": b64(b"k")})

    def web(name, method, path, body=None, headers=None, shows=()):
        response, data = ask(surface, method, path, body, headers)
        fields = {"status": response.status}
        for header in shows:
            fields[header] = response.getheader(header)
        if response.getheader("content-type", "").startswith("application/json") and data:
            answer = json.loads(data)
            # Of variables that tell of a moment, the names.
            fields["answer"] = sorted(answer["raft.status"]) if "raft.status" in answer else masked(answer, set())
        surface.emit(name, fields)

    post = lambda name, path, headers=None, body=key, **more: web(name, "POST", path, body, headers, **more)
    post("as a form", "/v3/kv/range", {"Content-Type": "application/x-www-form-urlencoded"})
    post("without a type", "/v3/kv/range")
    post("as text", "/v3/kv/range", {"Content-Type": "text/plain; charset=utf-8"})
    post("in chunks", "/v3/kv/range", {"Transfer-Encoding": "chunked"}, body=iter([key[:5].encode(), key[5:].encode()]))
    post("a slash behind", "/v3/kv/range/")
    post("two slashes", "/v3//kv/range")
    post("a query", "/v3/kv/range?limit=1")
    post("of a leader", "/v3/kv/range", {"Grpc-Metadata-hasleader": "true"})
    post("with a time", "/v3/kv/range", {"Grpc-Timeout": "5S"})
    post("with a time that is none", "/v3/kv/range", {"Grpc-Timeout": "soon"})
    post("with a token", "/v3/kv/range", {"Authorization": "abc.1"})
    post("spaces around", "/v3/kv/range", body="  " + key + "\n\n")
    post("null", "/v3/kv/range", body="null")
    post("a null field", "/v3/kv/range", body='{"key": null}')
    post("a number as text", "/v3/lease/grant", body='{"TTL": "100", "ID": "5"}')
    post("base 64 without its end", "/v3/kv/range", body='{"key": "YQ"}')
    post("base 64 for URLs", "/v3/kv/range", body='{"key": "_-8="}')
    post("a large value", "/v3/kv/put", body=json.dumps({"key": b64(b"large"), "value": b64(b"x" * (1 << 20))}))
    post("a value that is too large", "/v3/kv/put", body=json.dumps(
        {"key": b64(b"large"), "value": b64(b"x" * (1600 << 10))}))
    for version in ["v3beta", "v3alpha", "v2"]:
        post(version, f"/{version}/kv/range")
    web("a browser asks first", "OPTIONS", "/v3/kv/range", headers={
        "Origin": "https://a.example", "Access-Control-Request-Method": "POST"}, shows=[
        "access-control-allow-origin", "access-control-allow-methods", "access-control-allow-headers"])
    post("from a browser", "/v3/kv/range", {"Origin": "https://a.example"}, shows=["access-control-allow-origin"])
    web("no page, from a browser", "GET", "/nothing", headers={"Origin": "https://a.example"}, shows=[
        "access-control-allow-origin"])
    answers = talk(surface, b"POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\n"
                   b"Content-Length: %d\r\n\r\n" % len(key), key.encode())
    surface.emit("asked before the body is sent", [answer.split(b"\r\n")[0].decode() for answer in answers])
    answers = talk(surface, b"HEAD /v3/kv/range HTTP/1.1\r\nHost: a\r\n\r\n")
    surface.emit("a head has no body", answers[0].endswith(b"\r\n\r\n"))
    for method in ["HEAD", "OPTIONS"]:
        for path in ["/health", "/version", "/metrics"]:
            web(f"{method} {path}", method, path)
    for path in ["/v2/keys", "/v2/members", "/v2/stats/self", "/debug/vars", "/debug/pprof/", "/members", "/raft"]:
        web(path, "GET", path)
    # The last, since it may leave the line of those who wait a moment after it was answered.
    line = lambda lease: json.dumps({"name": b64(b"l"), "lease": lease})
    surface.quiet("lease.LeaseGrant", rpc.LeaseGrantRequest(TTL=600, ID=1))
    post("a lock in good time", "/v3/lock/lock", {"Grpc-Timeout": "20S"}, body=line(1))
    surface.quiet("lease.LeaseGrant", rpc.LeaseGrantRequest(TTL=600, ID=2))
    response, data = ask(surface, "POST", "/v3/lock/lock", line(2), {"Grpc-Timeout": "1S"})
    # Whether etcd or its gateway notices first decides the code, and nothing else.
    surface.emit("a lock that isn't had in time", [response.status in (500, 504), masked(json.loads(data), {"code"})])


SECTIONS = {"gateway": gateway, "websocket": websocket, "endpoints": endpoints, "clients": clients}
