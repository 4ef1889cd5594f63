"""The node service of a CSI driver, and its registrar. Runs in a privileged pod: csi_driver.py NAME NODE FEATURE...

All nodes see the storage array at /array:

    volumes/ID/         a volume's files, which are bind-mounted
    attached/ID@NODE    written by the attacher
    faults/METHOD@ID    "hang" while the file exists, "lie" to report success and do nothing, or a gRPC code's name
    limit               how many volumes a node can have
    calls               a line of JSON for each call, and for the exit
    violations          a line for each call that the specification forbids
"""

import contextlib
import json
import os
import signal
import stat
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from google.protobuf.json_format import MessageToDict

messages = grpc.protos("csi_driver.proto")
NAME, NODE, *FEATURES = sys.argv[1:]
ARRAY = Path("/array")
CODES = {"stage": 1, "stats": 2, "expand": 3, "writers": 5, "group": 6}


def append(name, line):
    with (ARRAY / name).open("a") as file:
        file.write(line + "\n")


def require(condition, rule):
    if not condition:
        append("violations", f"{NODE}: {rule}")
        raise RuntimeError(rule)


def mounts():
    """Mount points, each with the directory of the file system that it shows."""
    return {words[4]: words[3] for words in map(str.split, Path("/proc/self/mountinfo").read_text().splitlines())}


def bind(source, target):
    if target not in mounts():
        subprocess.run(["mount", "--bind", source, target], check=True)


def unmount(path):
    if path in mounts():
        subprocess.run(["umount", path], check=True)


def files(request):
    if request.publish_context:
        require((ARRAY / f"attached/{request.id}@id-{NODE}").exists(), f"{request.id} is used but not attached")
    (ARRAY / "volumes" / request.id).mkdir(exist_ok=True)
    return ARRAY / "volumes" / request.id


def stage(request):
    require(os.path.isdir(request.path), "the staging directory is missing")
    if request.capability.HasField("mount"):
        bind(files(request), request.path)


def unstage(request):
    require(not any("/pods/" in place and shown.endswith(request.id) for place, shown in mounts().items()),
            f"{request.id} is unstaged while a pod has it")
    unmount(request.path)


def publish(request):
    target = Path(request.path)
    require(target.parent.is_dir(), "the target's parent is missing")
    if request.capability.HasField("block"):
        with contextlib.suppress(FileExistsError):
            os.mknod(f"/dev/{request.id}", stat.S_IFBLK | 0o660, int(request.context["device"]))
        target.touch()
        return bind(f"/dev/{request.id}", request.path)
    require(not request.staging or request.staging in mounts(), f"{request.id} is published but not staged")
    source = files(request)
    # Like a secret store's driver, it refreshes a file at each publish.
    if "secretFile" in request.context:
        (source / request.context["secretFile"]).write_text(request.secrets["key"])
    target.mkdir(exist_ok=True)
    bind(request.staging or source, request.path)


def unpublish(request):
    unmount(request.path)
    with contextlib.suppress(FileNotFoundError):
        (os.rmdir if os.path.isdir(request.path) else os.unlink)(request.path)


def node_info(_):
    limit = int((ARRAY / "limit").read_text())
    return messages.NodeInfo(node_id=f"id-{NODE}", max_volumes=limit, topology={"segments": {f"{NAME}/rack": "one"}})


def handler(method, request_type, work):
    def handle(request, context):
        append("calls", json.dumps([NODE, method, MessageToDict(request, preserving_proto_field_name=True)]))
        fault = ARRAY / f"faults/{method}@{getattr(request, 'id', '')}"
        with contextlib.suppress(FileNotFoundError):
            while (kind := fault.read_text()) in ("hang", ""):
                time.sleep(0.1)
            return b"" if kind == "lie" else context.abort(grpc.StatusCode[kind], "the array is on fire")
        response = work(request)
        return response.SerializeToString() if response else b""

    return grpc.unary_unary_rpc_method_handler(handle, request_type.FromString)


def serve(socket, service, **methods):
    handlers = {method: handler(method, *parts) for method, parts in methods.items()}
    server = grpc.server(ThreadPoolExecutor(16), [grpc.method_handlers_generic_handler(service, handlers)])
    server.add_insecure_port(f"unix://{socket}")
    server.start()
    return server


def main():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    features = messages.Features(features=[{"rpc": {"code": CODES[name]}} for name in FEATURES])
    stats = messages.Stats(usage=[{"unit": 1, "total": 1000, "used": 300, "available": 600},
                                  {"unit": 2, "total": 50, "used": 20, "available": 30}])
    plugin = messages.PluginInfo(
        type="CSIPlugin", name=NAME, endpoint=f"/var/lib/kubelet/plugins/{NAME}/csi.sock", versions=["1.0.0"])
    servers = [
        serve("/csi/csi.sock", "csi.v1.Node",
              NodeGetInfo=(messages.Empty, node_info), NodeGetCapabilities=(messages.Empty, lambda _: features),
              NodeStageVolume=(messages.Stage, stage), NodeUnstageVolume=(messages.Place, unstage),
              NodePublishVolume=(messages.Publish, publish), NodeUnpublishVolume=(messages.Place, unpublish),
              NodeGetVolumeStats=(messages.Place, lambda _: stats), NodeExpandVolume=(messages.Expand, lambda _: None)),
        serve(f"/registration/{NAME}-reg.sock", "pluginregistration.Registration",
              GetInfo=(messages.Empty, lambda _: plugin),
              NotifyRegistrationStatus=(messages.RegistrationStatus, lambda _: None)),
    ]
    signal.sigwait([signal.SIGTERM])
    append("calls", json.dumps([NODE, "exit", {"mounts": [place for place in mounts() if place.endswith("mount")]}]))
    Path(f"/registration/{NAME}-reg.sock").unlink()
    for server in servers:
        server.stop(0)


if __name__ == "__main__":
    main()
