"""The application's images: busybox with a layer of shell scripts, as OCI image layouts."""

import functools
import hashlib
import io
import json
import shutil
import subprocess
import tarfile
from pathlib import Path
from typing import Any

from harness import scratch
from testkit.paths import ROOT as REPOSITORY

PORT = 8080
# Process 1 of every container, with the service's name after it.
ENTRY_POINT = ["sh", "/app/start"]

# Process 1 gets no signal that it doesn't handle, and httpd handles none.
_START = f"""trap 'exit 0' TERM
httpd -f -p {PORT} -h /app/www &
echo "$1 is listening"
wait
"""

_FRONT = r"""
case $PATH_INFO in
  /ledger) url="http://ledger:8080/cgi-bin/app?$QUERY_STRING" ;;
  /ticks)
    printf 'Content-Type: text/plain\r\n\r\n'
    while echo tick; do sleep 0.5; done
    exit ;;
  *) url=http://back/cgi-bin/app ;;
esac
if answer=$(wget -q -O - "$url" 2>&1); then
  printf 'Content-Type: text/plain\r\n\r\nfront VERSION\n%s\n' "$answer"
else
  printf 'Status: 502 Bad Gateway\r\nContent-Type: text/plain\r\n\r\n%s: %s\n' "$HOSTNAME" "$answer"
fi
"""

_BACK = r"""
printf 'Content-Type: text/plain\r\n\r\nback\n'
"""

# Appends the query as a line, unless it is there, and answers with all lines.
_LEDGER = r"""
touch /data/ledger
[ -z "$QUERY_STRING" ] || grep -qxF "$QUERY_STRING" /data/ledger || echo "$QUERY_STRING" >>/data/ledger
printf 'Content-Type: text/plain\r\n\r\n'
cat /data/ledger
"""

_PROGRAMS = {"front": _FRONT, "back": _BACK, "ledger": _LEDGER}


def reference(service: str, version: int = 1) -> str:
    return f"shop.example/{service}:{version}"


@functools.cache
def layout(service: str, version: int = 1) -> Path:
    """Makes the image, once a run, and returns its directory."""
    program = "#!/bin/sh" + _PROGRAMS[service].replace("VERSION", str(version))
    files = {"app/start": _START, "app/www/ready": "ready\n", "app/www/cgi-bin/app": program}
    return _make(service, version, _tar(files), keeps_busybox=True)


def of_file_system(service: str, archive: bytes) -> Path:
    """Makes an image whose only layer is this tar archive."""
    return _make(service, 1, archive, keeps_busybox=False)


def _make(service: str, version: int, archive: bytes, keeps_busybox: bool) -> Path:
    directory = scratch() / "images" / f"{service}-{version}"
    shutil.copytree(_busybox(), directory)
    blobs = directory / "blobs/sha256"

    def read(descriptor: dict[str, Any]) -> Any:
        return json.loads((blobs / descriptor["digest"].removeprefix("sha256:")).read_bytes())

    def write(content: bytes) -> dict[str, Any]:
        digest = hashlib.sha256(content).hexdigest()
        (blobs / digest).write_bytes(content)
        return {"digest": f"sha256:{digest}", "size": len(content)}

    index = json.loads((directory / "index.json").read_text())
    entry = index["manifests"][0]
    manifest = read(entry)
    config = read(manifest["config"])
    layer = write(archive)
    if not keeps_busybox:
        config["rootfs"]["diff_ids"], manifest["layers"] = [], []
    config["rootfs"]["diff_ids"].append(layer["digest"])
    config["config"]["Cmd"] = [*ENTRY_POINT, service]
    manifest["layers"].append({"mediaType": "application/vnd.oci.image.layer.v1.tar", **layer})
    manifest["config"] |= write(json.dumps(config).encode())
    entry |= write(json.dumps(manifest).encode())
    entry["annotations"] = dict.fromkeys(entry["annotations"], reference(service, version))
    (directory / "index.json").write_text(json.dumps(index))
    return directory


def first_versions() -> list[Path]:
    return [layout(service) for service in _PROGRAMS]


@functools.cache
def _busybox() -> Path:
    directory = scratch() / "images/busybox"
    script = REPOSITORY / "Scripts/prepare/make-busybox-image"
    subprocess.run([script, directory], check=True, stdout=subprocess.DEVNULL)
    return directory


def _tar(files: dict[str, str]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name in sorted({str(parent) for file in files for parent in Path(file).parents[:-1]} | set(files)):
            content = files.get(name, "").encode()
            member = tarfile.TarInfo(name)
            member.type = tarfile.REGTYPE if name in files else tarfile.DIRTYPE
            member.mode, member.size = 0o755, len(content)
            archive.addfile(member, io.BytesIO(content))
    return buffer.getvalue()


def store(program: Path) -> Path:
    """The archive of the store's image."""
    return Path(subprocess.check_output([REPOSITORY / "Scripts/prepare/make-store-image", program, scratch()], text=True).strip())
