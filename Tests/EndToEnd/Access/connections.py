"""Shows one credential to one port, on a new connection, on open ones and in resumed TLS sessions."""

import contextlib
import dataclasses
import http.client
import json
import socket
import ssl

HEADERS, SETTINGS = 1, 4


@dataclasses.dataclass
class Port:
    """A port, and a request that it answers with 200 only for a valid credential."""

    name: str
    number: int
    path: str
    body: dict | None = None
    has_http2: bool = False
    keeps_connections: bool = True


def tls_context(certificate=None, version=ssl.TLSVersion.TLSv1_3, protocol="http/1.1"):
    context = ssl._create_unverified_context()
    context.maximum_version = version
    context.set_alpn_protocols([protocol])
    if certificate:
        context.load_cert_chain(certificate)
    return context


NO_CERTIFICATE = tls_context()


class HTTP1:
    """A connection that never reconnects."""

    def __init__(self, port, tls, session=None):
        plain = socket.create_connection(("127.0.0.1", port.number), 60)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket = tls.wrap_socket(plain, session=session)

    def send(self, path, body=None, authorization=None, method=None):
        """Returns the status and the body."""
        content = "" if body is None else json.dumps(body)
        lines = [f"{method or ('POST' if content else 'GET')} {path} HTTP/1.1", "Host: localhost", f"Content-Length: {len(content)}",
                 f"Content-Type: application/{'merge-patch+' if method == 'PATCH' else ''}json",
                 *([f"Authorization: {authorization}"] if authorization else []), "", content]
        self.socket.sendall("\r\n".join(lines).encode())
        with http.client.HTTPResponse(self.socket) as response:
            response.begin()
            return response.status, response.read()

    def is_accepted(self, port, authorization):
        status, body = self.send(port.path, port.body, authorization)
        # The store reports a wrong password and an outdated JWT with 400.
        assert status in (200, 401) or status in (400, 500) and b"auth" in body, (port.name, status, body)
        return status == 200


class HTTP2:
    """Just enough of HTTP/2 for a GET without a token."""

    def __init__(self, port, tls):
        self.socket, self.stream = HTTP1(port, tls).socket, -1
        self.reader = self.socket.makefile("rb")
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.write(SETTINGS, 0, 0)

    def write(self, kind, flags, stream, payload=b""):
        self.socket.sendall(len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + payload)

    def is_accepted(self, port, _):
        self.stream += 2
        # In HPACK's static table, 2 is GET, 7 is https, 1 is :authority, 4 is :path, and 8 is the status 200.
        self.write(HEADERS, 5, self.stream, b"\x82\x87\x01\x09localhost\x04" + bytes([len(port.path)]) + port.path.encode())
        while head := self.reader.read(9):
            payload = self.reader.read(int.from_bytes(head[:3], "big"))
            if head[3] == SETTINGS and not head[4]:
                self.write(SETTINGS, 1, 0)
            if head[3] == HEADERS:
                return payload[0] == 0x88
        return False


class Probe:
    def __init__(self, port, certificate=None, authorization=None):
        self.port, self.certificate, self.authorization = port, certificate, authorization
        # Handshakes are most of the test's time, and the version of TLS matters only to certificates.
        self.contexts = [tls_context(certificate), tls_context(certificate, ssl.TLSVersion.TLSv1_2)] if certificate else [NO_CERTIFICATE]
        self.open, self.sessions = [], []

    def is_accepted(self, connect):
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            return connect().is_accepted(self.port, self.authorization)
        return False

    def on_new(self):
        return [self.is_accepted(lambda: HTTP1(self.port, self.contexts[0]))]

    def on_open(self):
        return [self.is_accepted(lambda each=each: each) for each in self.open]

    def on_resumed(self):
        return [self.is_accepted(lambda pair=pair: HTTP1(self.port, *pair)) for pair in self.sessions]

    def prepare(self):
        """Opens connections and sessions. Returns whether all of them work, without which a later refusal proves nothing."""
        self.open = [HTTP1(self.port, tls) for tls in self.contexts]
        if not all(self.on_open()):
            return False
        self.sessions = [(tls, each.socket.session) for tls, each in zip(self.contexts, self.open, strict=True)]
        resumed = [HTTP1(self.port, *pair) for pair in self.sessions]
        if not all(each.socket.session_reused and each.is_accepted(self.port, self.authorization) for each in resumed):
            return False
        self.open = self.open + resumed if self.port.keeps_connections else []
        if self.port.has_http2 and self.certificate:
            self.open.append(HTTP2(self.port, tls_context(self.certificate, protocol="h2")))
            return self.open[-1].is_accepted(self.port, None)
        return True

    def accepting(self):
        """Returns the kinds of connection that accept the credential now."""
        results = {"open": self.on_open(), "resumed": self.on_resumed(), "new": self.on_new()}
        return {kind if all(each) else f"some {kind}" for kind, each in results.items() if any(each)}
