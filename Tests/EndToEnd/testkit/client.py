"""The client of the Kubernetes API."""

import contextlib
import dataclasses
import functools
import http.client
import json
import socket
import ssl
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Self

from .polling import Failure

CONNECTION_ERRORS = (OSError, http.client.HTTPException)
# A list repeats its header, so an empty one omits it.
Headers = Mapping[str, Any] | None


class APIError(Failure):
    """The API server refused a request, or couldn't be reached."""


@dataclasses.dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


@dataclasses.dataclass
class APIClient:
    """One user of one server. A body is sent as JSON unless it is `bytes`, and a PATCH is a merge patch unless a header says otherwise."""

    port: int = 6443
    # The default accepts any certificate. None means plain HTTP.
    tls: ssl.SSLContext | None = dataclasses.field(default_factory=ssl._create_unverified_context)
    token: str | None = dataclasses.field(default=None, repr=False)
    address: str = "127.0.0.1"
    # The timeout of each connect, write and read.
    seconds: float = 60
    # Whether `send` and `request` reuse `connection`. Then each thread needs its own `copy`.
    keep_alive: bool = False
    # Creates the sockets, for a client in another network namespace.
    new_socket: Callable[[], socket.socket] | None = None

    @classmethod
    def from_pki(cls, pki: Path, **fields: Any) -> Self:
        """Returns the administrator of the server whose `ca.crt` and `admin.token` are in a folder."""
        return cls(tls=ssl.create_default_context(cafile=pki / "ca.crt"), token=(pki / "admin.token").read_text().strip(), **fields)

    def copy(self, **changes: Any) -> Self:
        return dataclasses.replace(self, **changes)

    def connect(self) -> http.client.HTTPConnection:
        """Returns a new connection, which opens on its first use."""
        return _Connection(self)

    connection = functools.cached_property(connect)

    def send(self, method: str, path: str, body: object = None, headers: Headers = None) -> Response:
        """Returns the response, whatever its status, or raises one of `CONNECTION_ERRORS`."""
        connection = self.connection if self.keep_alive else self.connect()
        with contextlib.ExitStack() as closing:
            closing.callback(connection.close)
            stream = self._begin(connection, method, path, body, headers)
            response = Response(stream.status, stream.headers, stream.read())
            if self.keep_alive:
                closing.pop_all()
            return response

    def request(self, method: str, path: str, body: object = None, headers: Headers = None) -> Response:
        """Returns a successful response, or raises `APIError`."""
        try:
            response = self.send(method, path, body, headers)
        except CONNECTION_ERRORS as error:
            raise APIError(f"{method} {path} at {self.address}: {error!r}") from None
        if response.status >= 300:
            raise APIError(f"{method} {path} at {self.address}: {response.status} {response.body.decode(errors='replace'):.500}")
        return response

    def open(self, path: str, headers: Headers = None) -> http.client.HTTPResponse:
        """Sends a GET on a new connection, and returns the response with its body unread."""
        return self._begin(self.connect(), "GET", path, None, headers)

    def watch(self, path: str) -> Iterator[Any]:
        """Opens a watch now, and returns an iterator that reads its events on demand."""
        stream = self.open(f"{path}{'&' if '?' in path else '?'}watch=1")
        if stream.status != 200:
            raise APIError(f"a watch of {path} at {self.address}: {stream.status} {stream.read()!r}")
        return map(json.loads, stream)

    def _begin(self, connection: http.client.HTTPConnection, method: str, path: str, body: object, headers: Headers) -> http.client.HTTPResponse:
        # Compact, as client-go sends it: kube-apiserver compares opaque parameters byte by byte.
        content = body if body is None or isinstance(body, bytes) else json.dumps(body, separators=(",", ":")).encode()
        fields = {"Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json",
                  "Content-Length": len(content or b"") if content or method != "GET" else [],
                  "Authorization": f"Bearer {self.token}" if self.token else [], **(headers or {})}
        connection.putrequest(method, path, skip_host="Host" in fields, skip_accept_encoding="Accept-Encoding" in fields)
        for name, values in fields.items():
            for value in values if isinstance(values, list) else [values]:
                connection.putheader(name, value)
        connection.endheaders(content)
        return connection.getresponse()


class _Connection(http.client.HTTPConnection):
    def __init__(self, client: APIClient) -> None:
        super().__init__(client.address, client.port, timeout=client.seconds)
        self._tls, self._new_socket = client.tls, client.new_socket

    def connect(self) -> None:
        if self._new_socket:
            self.sock = self._new_socket()
            self.sock.settimeout(self.timeout)
            self.sock.connect((self.host, self.port))
            # Without this, a request's body would wait 40 ms for the acknowledgement of its headers.
            self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        else:
            super().connect()
        if self._tls:
            self.sock = self._tls.wrap_socket(self.sock, server_hostname=self.host)
