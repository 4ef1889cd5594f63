"""A device plug-in, and a client of the pod-resources socket.

    device_plugin.py serve SETTINGS
    device_plugin.py resources NAMESPACE POD

SETTINGS is a JSON file, which is read again for every call:

    resource     its name
    devices      the health of each id
    allocation   more fields of each response to Allocate
    faults       by method: "hang", "fail" or "empty"
    registry     true to register by plugins_registry instead of kubelet.sock
    version      of the API

Calls are printed. The plug-in prefers the last ids. Like real ones, it registers again when its socket is removed.
"""

import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from google.protobuf.json_format import MessageToDict

wire = grpc.protos("device_plugin.proto")
ROOT = Path("/var/lib/kubelet")


def settings():
    return json.loads(Path(sys.argv[2]).read_text())


def encode(message):
    return message.SerializeToString()


def call(directory, method, request, response_type):
    socket = f"{ROOT}/{directory}/kubelet.sock"
    # Go clients with a dialer of their own send the path as the authority.
    with grpc.insecure_channel(f"unix://{socket}", [("grpc.default_authority", socket)]) as channel:
        return channel.unary_unary(method, encode, response_type.FromString)(request, timeout=60, wait_for_ready=True)


def list_and_watch(_, context):
    sent = None
    while context.is_active():
        if (devices := settings()["devices"]) != sent:
            sent = devices
            yield wire.Devices(devices=[
                {"id": name, "health": health, "topology": {"nodes": [{"id": 1}]}} for name, health in devices.items()])
        time.sleep(0.1)


def prefer(request):
    (choice,) = request.containers
    others = sorted(set(choice.available) - set(choice.included), reverse=True)
    return wire.IDsOfContainers(containers=[{"ids": [*choice.included, *others][:choice.count]}])


def allocate(request):
    (ids,) = (",".join(sorted(container.ids)) for container in request.containers)
    print(f"allocated {ids}\n", end="")
    environment = {"DEVICES": ids, "SET_BY": "plug-in"}
    return wire.Allocations(containers=[{"environment": environment, **settings().get("allocation", {})}])


def pre_start(request):
    print(f"prepared {','.join(sorted(request.ids))}\n", end="")
    return wire.Empty()


def unary(name, request_type, answer):
    def handle(request, context):
        print(f"{name}\n", end="")
        while (fault := settings().get("faults", {}).get(name)) == "hang":
            time.sleep(0.1)
        if fault == "fail":
            context.abort(grpc.StatusCode.INTERNAL, "the firmware is broken")
        return wire.Empty() if fault == "empty" else answer(request)

    return {name: grpc.unary_unary_rpc_method_handler(handle, request_type.FromString, encode)}


def serve():
    resource, version = settings()["resource"], settings().get("version", "v1beta1")
    uses_registry = settings().get("registry")
    socket = ROOT / ("plugins_registry" if uses_registry else "device-plugins") / f"{resource.replace('/', '-')}.sock"
    options = wire.Options(pre_start=True, prefers=True)
    info = wire.Info(type="DevicePlugin", name=resource, endpoint=str(socket), versions=[version])
    server = grpc.server(ThreadPoolExecutor(16), [
        grpc.method_handlers_generic_handler("v1beta1.DevicePlugin", {
            "ListAndWatch": grpc.unary_stream_rpc_method_handler(list_and_watch, wire.Empty.FromString, encode),
            **unary("GetDevicePluginOptions", wire.Empty, lambda _: options),
            **unary("GetPreferredAllocation", wire.Choices, prefer),
            **unary("Allocate", wire.IDsOfContainers, allocate),
            **unary("PreStartContainer", wire.IDs, pre_start)}),
        grpc.method_handlers_generic_handler("pluginregistration.Registration", {
            **unary("GetInfo", wire.Empty, lambda _: info),
            **unary("NotifyRegistrationStatus", wire.Empty, lambda _: wire.Empty())})])
    server.add_insecure_port(f"unix://{socket}")
    server.start()
    try:
        if not uses_registry:
            request = wire.Register(version=version, endpoint=socket.name, resource=resource, options=options)
            call("device-plugins", "/v1beta1.Registration/Register", request, wire.Empty)
        while socket.exists():
            time.sleep(0.1)
    except grpc.RpcError as error:
        print("refused:", error.details())
        time.sleep(1)
    server.stop(0).wait()


if sys.argv[1] == "resources":
    print(json.dumps({
        method: MessageToDict(call("pod-resources", f"/v1.PodResourcesLister/{method}", request, response_type))
        for method, request, response_type in [
            ("List", wire.Empty(), wire.Pods), ("GetAllocatableResources", wire.Empty(), wire.Allocatable),
            ("Get", wire.Pod(namespace=sys.argv[2], name=sys.argv[3]), wire.OnePod)]}))
else:
    while True:
        serve()
