"""Puts an image of an OCI layout into a registry: push-image.py LAYOUT HOST:PORT REPOSITORY TAG USER PASSWORD"""

import base64
import json
import pathlib
import sys
import urllib.request

layout, registry, repository, tag, user, password = sys.argv[1:]
layout = pathlib.Path(layout)
base = f"http://{registry}/v2/{repository}"


def request(method, url, body=b"", kind="application/octet-stream"):
    credentials = base64.b64encode(f"{user}:{password}".encode()).decode()
    return urllib.request.urlopen(urllib.request.Request(
        url, body, {"Authorization": "Basic " + credentials, "Content-Type": kind}, method=method))


def blob(digest):
    return (layout / "blobs" / digest.replace(":", "/")).read_bytes()


descriptor = json.loads((layout / "index.json").read_text())["manifests"][0]
manifest = json.loads(blob(descriptor["digest"]))
for part in [manifest["config"], *manifest["layers"]]:
    place = request("POST", base + "/blobs/uploads/").headers["Location"]
    request("PUT", f"{place}{'&' if '?' in place else '?'}digest={part['digest']}", blob(part["digest"]))
request("PUT", f"{base}/manifests/{tag}", blob(descriptor["digest"]), descriptor["mediaType"])
print(descriptor["digest"])
