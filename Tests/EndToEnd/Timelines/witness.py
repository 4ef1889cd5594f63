"""The servers outside the nodes: one that takes containers' reports, probes and hooks, and a registry that can be slow."""

import contextlib
import http.server
import threading
import time
from dataclasses import dataclass
from urllib.parse import unquote

import registry
from timeline import Recorder

TLS_HANDSHAKE = b"\x16"


@dataclass
class Target:
    """What a probe or a hook requests. A case changes the fields while it runs."""

    # The `httpGet` handler for a manifest.
    handler: dict
    # Whether each request becomes an entry. Probes with a period below the tolerance can't be compared one by one.
    is_recorded: bool = False
    status: int = 200
    location: str | None = None
    head_delay: float = 0
    body_delay: float = 0
    last_headers: dict[str, str] | None = None


class Witness(http.server.ThreadingHTTPServer):
    """Serves /CASE/TRACK/VALUE for reports, and /CASE/TARGET for probes and hooks."""

    request_queue_size = 256

    def __init__(self, address: str) -> None:
        super().__init__((address, 0), _Request)
        self.recorders: dict[str, Recorder] = {}
        self.targets: dict[tuple[str, str], Target] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()


class _Request(http.server.BaseHTTPRequestHandler):
    server: Witness

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):
            if self.rfile.peek(1).startswith(TLS_HANDSHAKE):
                self.wfile.write(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n")
            else:
                super().handle()

    def do_GET(self) -> None:
        case, name, *reported = unquote(self.path).split("/", 3)[1:]
        target = Target({}, is_recorded=True) if reported else self.server.targets[case, name]
        if target.is_recorded:
            self.server.recorders[case].add(name, reported[0] if reported else "request")
        time.sleep(target.head_delay)
        self.send_response(target.status)
        target.last_headers = {key.lower(): value for key, value in self.headers.items()}
        if target.location:
            self.send_header("Location", target.location)
        self.send_header("Content-Length", "1")
        self.end_headers()
        time.sleep(target.body_delay)
        self.wfile.write(b"\n")

    def log_message(self, *_: object) -> None:
        pass


class SlowRegistry(registry.Handler):
    # For each tag, the monotonic time before which its manifest isn't served.
    silent_until: dict[str, float] = {}

    def do_GET(self) -> None:
        tag = self.path.partition("?")[0].rpartition("/")[2]
        time.sleep(max(0, self.silent_until.get(tag, 0) - time.monotonic()))
        with contextlib.suppress(ConnectionError):
            if tag == "missing":
                self.send_error(404)
            else:
                super().do_GET()

    do_HEAD = do_GET
