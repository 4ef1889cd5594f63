"""Imports one `docker save` archive into Martlet and a private containerd, and compares the mounted files.

Usage: unshare --mount --net --pid --kill-child --mount-proc python3 layers.py MARTLET
"""

import gzip
import hashlib
import io
import json
import os
import platform
import stat
import struct
import subprocess
import sys
import tarfile
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from testkit.polling import wait_until
from testkit.processes import kill_process

START = time.time() - 60
DIRECTORY = {"type": tarfile.DIRTYPE, "mode": 0o755}


def run(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, **options).stdout


def digest(data):
    return "sha256:" + hashlib.sha256(data).hexdigest()


def entry(name, content=b"", xattrs=None, **fields):
    header = tarfile.TarInfo(name)
    header.size, header.mtime = len(content), 1_600_000_000
    for key, value in (xattrs or {}).items():
        header.pax_headers["SCHILY.xattr." + key] = value.decode(errors="surrogateescape")
    for key, value in fields.items():
        setattr(header, key, value)
    return header, io.BytesIO(content)


def tar(*entries, dialect=tarfile.PAX_FORMAT):
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w", format=dialect) as archive:
        for header, content in entries:
            archive.addfile(header, content)
    return output.getvalue()


def long_names(letter, dialect):
    entries = []
    for length in (98, 99, 100, 150):
        parent = letter * length
        entries += [entry(parent + "/empty"), entry(parent + "/f\udce9", b"text")]
        if dialect != tarfile.USTAR_FORMAT:
            entries.append(entry(parent + "/hard", type=tarfile.LNKTYPE, linkname=parent + "/empty"))
            entries.append(entry(parent + "/soft", type=tarfile.SYMTYPE, linkname=parent + "/empty"))
    return tar(*entries, dialect=dialect)


def sparse(name, *options):
    with open(name, "wb") as file:
        for number in range(1, 60):
            file.seek(number * 32_768)
            file.write(b"extent %d" % number)
        file.truncate(4 << 20)
    archive = run("tar", "-cS", "--mtime=@1000", *options, name)
    assert len(archive) < 1 << 20
    return archive


def images():
    rules = [(1, 7, -1), (2, 6, 1000), (4, 5, -1), (16, 7, -1), (32, 0, -1)]
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *rule) for rule in rules)
    access = {"system.posix_acl_access": acl, "user.note": b"a\0b\n"}
    base = tar(
        entry("shared", xattrs={**access, "system.posix_acl_default": acl}, **DIRECTORY),
        entry("shared/inherits", b"1"),
        entry("granted", b"2", access, mode=0o660),
        entry("ping", b"3", {"security.capability": struct.pack("<5I", 0x2000001, 1 << 13, 0, 0, 0)}, uid=5),
        entry("setuid", b"4", mode=0o6755, uid=3_000_000, gid=7, mtime=1234.25),
        entry("tmp", type=tarfile.DIRTYPE, mode=0o1777, uid=9),
        entry("fifo", type=tarfile.FIFOTYPE, mode=0o666),
        entry("null", type=tarfile.CHRTYPE, mode=0o666, devmajor=1, devminor=3),
        entry("link", type=tarfile.SYMTYPE, linkname="tmp", uid=4),
        *[entry(name, b"5") for name in ("/absolute", "gone/a", "opaque/a", "to-file/a", "to-directory", "twice")],
        entry("twice", b"6"),
    )
    changes = tar(
        *[entry(name) for name in (".wh.gone", "opaque/b", "opaque/.wh..wh..opq", "to-file", "tmp/a", "shared/b")],
        entry("to-directory", **DIRECTORY),
    )
    dialects = {"p": tarfile.PAX_FORMAT, "g": tarfile.GNU_FORMAT, "u": tarfile.USTAR_FORMAT}
    return {
        "kinds": [base],
        "changes": [base, tar(), changes],
        "names": [long_names(*pair) for pair in dialects.items()],
        "sparse": [sparse(v * 40, "--format=pax", "--sparse-version=" + v) for v in ("0.0", "0.1", "1.0")],
        "many": [tar(entry(f"file-{number}"), entry("last", b"%d" % number)) for number in range(130)],
    }


def save(path, layers_by_name):
    """Writes the classic format: a repeated layer is a link. Every second layer is compressed."""
    entries, manifest, first = [], [], {}
    for name, layers in layers_by_name.items():
        configuration = {
            "os": "linux",
            "architecture": "arm64" if platform.machine() == "aarch64" else "amd64",
            "rootfs": {"type": "layers", "diff_ids": [digest(layer) for layer in layers]},
        }
        entries.append(entry(name + ".json", json.dumps(configuration).encode()))
        files = [f"{name}-{number}/layer.tar" for number in range(len(layers))]
        for number, layer in enumerate(layers):
            if first.setdefault(layer, files[number]) == files[number]:
                entries.append(entry(files[number], gzip.compress(layer) if number % 2 else layer))
            else:
                entries.append(entry(files[number], type=tarfile.SYMTYPE, linkname="../" + first[layer]))
        manifest.append({"Config": name + ".json", "RepoTags": [f"localhost/{name}:v1"], "Layers": files})
    Path(path).write_bytes(tar(*entries, entry("manifest.json", json.dumps(manifest).encode())))


def martlet_import(archive):
    run(sys.argv[1], "image", "import", archive, "--data-dir", "martlet", umask=0o077)


def martlet_root(name, layers):
    store = next(Path("martlet").rglob("oci-layout")).parent.resolve()
    links = Path("martlet-" + name)
    for directory in ("root", "empty"):
        (links / directory).mkdir(parents=True)
    chain, lower = None, "empty"
    for number, layer in enumerate(layers):
        chain = digest(f"{chain} {digest(layer)}".encode()) if chain else digest(layer)
        (links / str(number)).symlink_to(store / "layers" / chain.removeprefix("sha256:"))
        lower = f"{number}:{lower}"
    run("mount", "-t", "overlay", "overlay", "-o", "lowerdir=" + lower, "root", cwd=links)
    return links / "root"


def describe(root):
    facts = {}
    for path in [root, *root.rglob("*")]:
        info = path.lstat()
        # A directory without an entry in the archive gets the time of unpacking, which isn't compared.
        modified = info.st_mtime_ns if info.st_mtime < START else None
        own = [stat.filemode(info.st_mode), info.st_uid, info.st_gid, info.st_rdev, modified]
        if path.is_symlink():
            own.append(os.readlink(path))
        else:
            own.append({key: os.getxattr(path, key) for key in os.listxattr(path)})
        if stat.S_ISREG(info.st_mode):
            own += [info.st_nlink, digest(path.read_bytes())]
        facts[str(path.relative_to(root))] = own
    return facts


def compare(directory):
    cases = images()
    save("images.tar", cases)
    os.mkdir("martlet")
    martlet_import("images.tar")
    ctr = ["ctr", "--address", directory + "/socket", "--connect-timeout", "60s", "images"]
    wait_until("containerd listens", lambda: os.path.exists("socket"), START + 240 - time.time(), interval=0.05)
    run(*ctr, "import", "images.tar")
    differences = []
    for name, layers in cases.items():
        root = Path(directory, "containerd-" + name)
        root.mkdir()
        run(*ctr, "mount", f"localhost/{name}:v1", root)
        theirs, ours = describe(root), describe(martlet_root(name, layers))
        assert len(theirs) > 3, name
        print(name, len(theirs), "paths")
        for path in sorted(theirs | ours):
            if theirs.get(path) != ours.get(path):
                differences.append(f"{name} {path!r}:\n containerd {theirs.get(path)}\n martlet    {ours.get(path)}")
    assert not differences, "\n".join(differences)

    # For GNU's own sparse format, the original file is the reference.
    layers = [sparse("holes", "--format=gnu")]
    save("gnu.tar", {"gnu": layers})
    martlet_import("gnu.tar")
    unpacked = martlet_root("gnu", layers) / "holes"
    assert unpacked.read_bytes() == Path("holes").read_bytes()
    assert unpacked.stat().st_blocks * 512 < 1 << 20


def main():
    os.umask(0o022)
    with tempfile.TemporaryDirectory() as directory:
        # Work in a tmpfs, because Martlet and containerd both sync after each layer.
        run("mount", "-t", "tmpfs", "tmpfs", directory)
        os.chdir(directory)
        Path("config.toml").write_text(
            f'version = 2\nroot = "{directory}/root"\nstate = "{directory}/state"\n'
            'disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n'
            f'[grpc]\naddress = "{directory}/socket"\n'
        )
        daemon = subprocess.Popen(["containerd", "--config", "config.toml", "--log-level", "error"])
        try:
            compare(directory)
        finally:
            kill_process(daemon)
            run("umount", "--lazy", directory)


main()
