"""The clients and the pods of ingress.py."""

import hashlib
import http.client
import http.server
import json
import os
import socket
import ssl
import threading

from ingress_cluster import run

MEGABYTE = os.urandom(1 << 20)


class Application(http.server.BaseHTTPRequestHandler):
    """A pod's HTTP handler. It responds with a description of the request, unless the path selects another behavior."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    release = threading.Event()
    crashes = 0
    flooded = 0
    held = []

    def log_message(self, *_):
        pass

    def body(self):
        if "Content-Length" in self.headers:
            return self.rfile.read(int(self.headers["Content-Length"]))
        pieces = []
        while "Transfer-Encoding" in self.headers:
            size = int(self.rfile.readline(), 16)
            pieces.append(self.rfile.read(size + 2)[:-2])
            if size == 0:
                break
        return b"".join(pieces)

    def serve(self):
        if self.path == "/late-reader":
            self.release.wait()
        if self.path == f"/held-by/{self.server.server_address[0]}":
            self.held.append(self.command)
            self.release.wait()
        body, write = self.body(), self.wfile.write
        if self.headers["Upgrade"] == "websocket":
            write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nhello")
            while data := self.rfile.read1():
                write(data)
            self.close_connection = True
        elif self.path == "/stream":
            write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nfirst\r\n")
            self.release.wait()
            write(b"4\r\nlast\r\n0\r\n\r\n")
        elif self.path == "/flood":
            write(b"HTTP/1.0 200 OK\r\n\r\n")
            for Application.flooded in range(1, 65):
                write(MEGABYTE)
            self.close_connection = True
        elif self.path.startswith("/sized/"):
            size, missing = map(int, self.path.split("/")[2:])
            write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % (size + missing))
            for Application.flooded in range(size >> 20):
                write(MEGABYTE)
            write(MEGABYTE[len(MEGABYTE) - size % len(MEGABYTE) :])
            self.close_connection = missing > 0
        elif self.path in ("/crash", "/cut"):
            Application.crashes += 1
            write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n" if self.path == "/cut" else b"")
            self.close_connection = True
        else:
            text = json.dumps(
                {
                    "path": self.path,
                    "headers": {name.lower(): value for name, value in self.headers.items()},
                    "digest": hashlib.md5(body).hexdigest(),
                    "pod": self.server.server_address[0],
                    "peer": self.client_address[1],
                }
            ).encode()
            write(
                b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s"
                % (len(text), b"" if self.command == "HEAD" else text)
            )
            # Close without a `Connection: close` header, as a server does after an idle timeout.
            self.close_connection = self.path == "/then-close"

    do_GET = do_POST = do_HEAD = serve


class Pod(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, address, port=8080, tls=None, handler=Application):
        self.address_family = socket.AF_INET6 if ":" in address else socket.AF_INET
        super().__init__((address, port), handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def server_bind(self):
        # The base class would look up the server's host name in the DNS.
        self.socket.bind(self.server_address)

    def handle_error(self, *_):
        pass


TRUSTING = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TRUSTING.check_hostname, TRUSTING.verify_mode = False, ssl.CERT_NONE


class Client(http.client.HTTPConnection):
    """An HTTP client that keeps its connection, and never retries a request. `tls` may be a port number."""

    def __init__(self, host="web.test", tls=False):
        super().__init__(host, timeout=30)
        self.tls = tls

    def connect(self):
        self.sock = socket.create_connection(("127.0.0.1", {False: 80, True: 443}.get(self.tls, self.tls)), 30)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.tls:
            self.sock = TRUSTING.wrap_socket(self.sock, server_hostname=self.host)

    def ask(self, path="/", method="GET", body=None, **headers):
        self.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
        response = self.getresponse()
        self.fields = response.headers
        return response.status, response.read()

    def seen(self, *arguments, **headers):
        status, body = self.ask(*arguments, **headers)
        assert status == 200, (status, body)
        return json.loads(body)

    def certificate(self):
        self.connect()
        return self.sock.getpeercert(True)


def raw(text):
    """Sends these bytes to the Ingress, and returns all that it sends until it closes the connection."""
    with socket.create_connection(("127.0.0.1", 80), 30) as connection:
        connection.sendall(text)
        return connection.makefile("rb").read()


def curl(path, *flags):
    return run(
        "curl",
        "-sS",
        "-k",
        "--noproxy",
        "*",
        "--http2",
        "--resolve",
        "web.test:443:127.0.0.1",
        *flags,
        f"https://web.test{path}",
    )
