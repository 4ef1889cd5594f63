"""SeaweedFS on the loopback, and a gateway in front of it that adds faults, TLS, or acts as a proxy."""

import contextlib
import fcntl
import functools
import http.client
import http.server
import itertools
import json
import pathlib
import select
import socket
import ssl
import sys
import threading
import urllib.parse

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from testkit.polling import wait_until
from testkit.processes import start_process

ACCESS_KEY, SECRET_KEY = "MADEUPACCESSKEY", "made-up/secret+key="
# Below the ephemeral range, in steps that leave room for a member's peer port.
PORTS = itertools.count(17300, 2)
wait_for = functools.partial(wait_until, seconds=90, tolerate=(OSError,))


def request(port, method, target, body=None, headers=None):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request(method, target, body, headers or {})
        response = connection.getresponse()
        return response.status, dict(response.getheaders()), response.read()


def error(status, code, message="", **headers):
    return status, headers, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode()


def reserve_seaweed_ports():
    """Returns four ports, and the open file that reserves them.

    SeaweedFS names Unix sockets in /tmp after its ports, so servers with equal ports disturb each other even across network namespaces.
    """
    for first in range(17200, 17300, 4):
        with contextlib.suppress(PermissionError, BlockingIOError):
            lock = open(f"/tmp/martlet-seaweedfs-{first}.lock", "w")
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return range(first, first + 4), lock
    raise OSError("all ports for SeaweedFS are reserved")


class Seaweed:
    """A SeaweedFS server, which checks signatures on its S3 port. Tests inspect the bucket `backups` through the filer's port."""

    def __init__(self, program, folder, bind="127.0.0.1"):
        (self.port, self.filer, master, volume), self.reservation = reserve_seaweed_ports()
        user = {"name": "test", "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}], "actions": ["Admin"]}
        (folder / "users.json").write_text(json.dumps({"identities": [user]}))
        flags = f"""server -dir=. -ip=127.0.0.1 -master.telemetry=false -master.peers=none -master.port={master}
            -master.volumeSizeLimitMB=1000 -volume.port={volume} -volume.max=30 -volume.minFreeSpace=0
            -filer.port={self.filer} -filer.localSocket=filer.sock -s3 -s3.port={self.port} -s3.port.iceberg=0
            -s3.localSocket=s3.sock -s3.config=users.json -s3.domainName=localhost -s3.ip.bind={bind}"""
        self.process = start_process([program, "-logtostderr", *flags.split()], folder / "weed.log", cwd=folder, env={})

    def wait(self):
        wait_for("the filer stores", lambda: self.put("ready", b"x" * 5000))
        wait_for("S3 refuses what isn't signed", lambda: request(self.port, "GET", "/backups/ready")[0] == 403)

    def call(self, method, key, body=None, query=""):
        return request(self.filer, method, f"/buckets/backups/{urllib.parse.quote(key)}{query}", body, {"Accept": "application/json"})

    def put(self, key, body):
        return self.call("PUT", key, body)[0] == 201

    def get(self, key):
        return self.call("GET", key)[2]

    def names(self, folder):
        status, _, body = self.call("GET", folder + "/", query="?limit=5000")
        return {each["FullPath"].rsplit("/")[-1] for each in json.loads(body)["Entries"] or []} if status == 200 else set()


class Gateway(http.server.ThreadingHTTPServer):
    """A proxy to the port `upstream`. `fault(call)` returns a status, headers and a body, or None to close the connection."""

    def __init__(self, upstream, fault=None, certificate=None):
        super().__init__(("127.0.0.1", 0), Call)
        self.upstream, self.fault, self.calls, self.port = upstream, fault, [], self.server_port
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Call(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def handle(self):
        with contextlib.suppress(OSError):
            super().handle()

    def forward(self):
        return request(self.server.upstream, self.command, self.path, self.body, dict(self.headers))

    def answer(self):
        self.body = self.rfile.read(int(self.headers.get("content-length", 0)))
        line = f"{self.command} {self.path} {self.headers.get('range', '')}"
        self.is_first = line not in self.server.calls
        self.server.calls.append(line)
        answer = (self.server.fault or Call.forward)(self)
        self.close_connection = answer is None
        if answer:
            status, headers, body = answer
            headers.pop("Transfer-Encoding", None)
            self.send_response_only(status)
            for name, value in headers.items():
                self.send_header(name, value)
            if "Content-Length" not in headers:
                self.send_header("Content-Length", len(body))
            self.end_headers()
            self.wfile.write(body)
            self.close_connection = len(body) < int(headers.get("Content-Length", 0))

    do_GET = do_PUT = do_POST = do_DELETE = answer

    def do_CONNECT(self):
        self.server.calls.append(f"CONNECT {self.path}")
        self.close_connection = True
        with socket.create_connection(("127.0.0.1", self.server.upstream)) as far:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {far: self.connection, self.connection: far}
            while (ready := select.select(list(other), [], [], 60)[0]) and (data := ready[0].recv(1 << 16)):
                other[ready[0]].sendall(data)
