"""A registry on a site's gateway, which serves the application's images in any version."""

import hashlib
import http.server
import json
import threading

import images
from cluster import Host


class Handler(http.server.BaseHTTPRequestHandler):
    # The layouts of the images that were requested so far. Only their blobs are served.
    layouts = set()

    def do_GET(self):
        body, path = b"{}", self.path.partition("?")[0].split("/")
        if len(path) == 5:
            service, name = path[2], path[4]
            if name.isdigit():
                layout = images.layout(service, int(name))
                self.layouts.add(layout)
                name = json.loads((layout / "index.json").read_text())["manifests"][0]["digest"]
            files = [layout / "blobs" / name.replace(":", "/") for layout in self.layouts]
            body = next(file for file in files if file.exists()).read_bytes()
        self.send_response(200)
        self.send_header("Content-Type", "application/vnd.oci.image.manifest.v1+json")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Docker-Content-Digest", "sha256:" + hashlib.sha256(body).hexdigest())
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_HEAD = do_GET

    def log_message(self, *_):
        pass


def serve(host: Host, handler: type[Handler] = Handler) -> str:
    """Starts a registry as the host's mirror of shop.example, and returns its URL. Call this before the host's first start."""
    gateway = host.machine.network.gateway
    server = http.server.ThreadingHTTPServer((gateway, 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://{gateway}:{server.server_port}"
    mirrors = {"mirrors": {"shop.example": {"endpoint": [url]}}}
    host.machine.run(["sh", "-ec", 'mkdir -p "$0"; echo "$1" >"$0/registries.yaml"', host.data, json.dumps(mirrors)])
    return url
