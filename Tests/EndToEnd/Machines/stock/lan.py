"""The name server and the web server at the machines' gateway."""

import http.server
import socket
import socketserver
import subprocess
import threading
from pathlib import Path

from harness import Site, scratch
from harness.machine import ip
from images import REPOSITORY

from .virtual_machine import VirtualMachine

NAME = "www.office.example"


def serve_lan(site: Site, package: Path) -> None:
    """Serves files to install, and at other paths the client's address. Also creates the virtual machine's port on the bridge."""
    gateway = site.network.gateway
    pause = scratch() / "pause"
    script = REPOSITORY / "Scripts/prepare/make-busybox-image"
    subprocess.check_output([script, pause, "localhost/pause:1", '["sleep","2147483647"]'])
    subprocess.check_output(["tar", "-cf", f"{pause}.tar", "-C", pause, "."])
    files = {"/martlet.deb": package, "/pause.tar": Path(f"{pause}.tar"), "/loopback": Path("/usr/lib/cni/loopback")}
    contents = {path: file.read_bytes() for path, file in files.items()}

    class Web(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(contents.get(self.path, self.client_address[0].encode()))

    class Names(socketserver.DatagramRequestHandler):
        def handle(self) -> None:
            query = self.rfile.read()
            question = query[12:query.index(0, 12) + 5]
            is_known = question[:-5] == b"".join(bytes([len(label)]) + label.encode() for label in NAME.split("."))
            count = int(is_known and question[-4:-2] == b"\0\1")
            record = bytes.fromhex("c00c 0001 0001 00000001 0004") + socket.inet_aton(gateway)
            header = bytes.fromhex(f"818{0 if is_known else 3} 0001 000{count} 0000 0000")
            self.wfile.write(query[:2] + header + question + record * count)

    for server in socketserver.ThreadingTCPServer((gateway, 80), Web), socketserver.UDPServer((gateway, 53), Names):
        threading.Thread(target=server.serve_forever, daemon=True).start()
    ip(f"tuntap add {VirtualMachine.TAP} mode tap", f"link set {VirtualMachine.TAP} master {site.network.bridge} up")
