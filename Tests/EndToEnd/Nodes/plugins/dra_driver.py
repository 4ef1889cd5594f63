"""The node plug-in of a DRA driver: dra_driver.py SETTINGS INSTANCE VERSION

SETTINGS is a JSON file, which is read again for every call:

    name, pool   the driver's, and that of its devices
    kubectl      the command by which it reads claims
    cdi          false for a runtime without CDI
    health       by device: fields of its report. Without this the driver has no health service
    faults       by method: "hang" after the work is done, "fail" for each claim, or "skip" the claims

A container gets the variable WIDGET_DEVICE for each device. Calls are printed with the names of their claims.
"""

import json
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

wire = grpc.protos("dra_driver.proto")
SETTINGS, INSTANCE, VERSION = sys.argv[1:]
CDI = Path("/run/cdi")


def settings():
    return json.loads(Path(SETTINGS).read_text())


def encode(message):
    return message.SerializeToString()


def prepare(claim):
    name, path = settings()["name"], f"/apis/resource.k8s.io/v1/namespaces/{claim.namespace}/resourceclaims/{claim.name}"
    found = json.loads(subprocess.check_output([*settings()["kubectl"], "get", "--raw", path]))
    assert found["metadata"]["uid"] == claim.uid
    results = {f"{claim.uid}-{result['device']}": result
               for result in found["status"]["allocation"]["devices"]["results"] if result["driver"] == name}
    (CDI / f"{name}-{claim.uid}.json").write_text(json.dumps({"cdiVersion": "0.5.0", "kind": f"{name}/widget", "devices": [
        {"name": key, "containerEdits": {"env": [f"WIDGET_{result['device']}=yes"]}} for key, result in results.items()]}))
    return {"devices": [
        {"requests": [result["request"].partition("/")[0]], "pool": result["pool"], "name": result["device"],
         "cdi": [f"{name}/widget={key}"] if settings()["cdi"] else []} for key, result in results.items()]}


def unprepare(claim):
    (CDI / f"{settings()['name']}-{claim.uid}.json").unlink(missing_ok=True)
    return {}


def for_claims(work, response_type):
    def fault():
        return settings().get("faults", {}).get(work.__name__)

    def handle(request, context):
        if fault() == "skip":
            return response_type()
        if fault() == "fail":
            return response_type(claims={claim.uid: {"error": "the widget is jammed"} for claim in request.claims})
        outcomes = {claim.uid: work(claim) for claim in request.claims}
        print("".join(f"call {work.__name__} {claim.name}\n" for claim in request.claims), end="")
        while fault() == "hang" and context.is_active():
            time.sleep(0.1)
        return response_type(claims=outcomes)

    return grpc.unary_unary_rpc_method_handler(handle, wire.Claims.FromString, encode)


def watch(_, context):
    while context.is_active():
        yield wire.AllHealth(devices=[
            {"device": {"pool": settings()["pool"], "name": name}, "updated": int(time.time()), **report}
            for name, report in settings()["health"].items()])
        time.sleep(0.3)


def notified(request, _):
    print("is registered" if request.registered else f"is refused: {request.error}")
    return wire.Empty()


def serve(socket, services):
    socket.parent.mkdir(parents=True, exist_ok=True)
    server = grpc.server(ThreadPoolExecutor(8), [grpc.method_handlers_generic_handler(*one) for one in services.items()])
    server.add_insecure_port(f"unix://{socket}")
    server.start()
    return server


def main():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    CDI.mkdir(exist_ok=True)
    name = settings()["name"]
    endpoint = Path(f"/var/lib/kubelet/plugins/{name}/dra-{INSTANCE}.sock")
    info = wire.Info(type="DRAPlugin", name=name, endpoint=str(endpoint), versions=[f"{VERSION}.DRAPlugin"])
    services = {f"k8s.io.kubelet.pkg.apis.dra.{VERSION}.DRAPlugin": {
        "NodePrepareResources": for_claims(prepare, wire.AllPrepared),
        "NodeUnprepareResources": for_claims(unprepare, wire.AllUnprepared)}}
    if "health" in settings():
        services["v1alpha1.DRAResourceHealth"] = {
            "NodeWatchResources": grpc.unary_stream_rpc_method_handler(watch, wire.Empty.FromString, encode)}
    registrar = {"pluginregistration.Registration": {
        "GetInfo": grpc.unary_unary_rpc_method_handler(lambda *_: info, wire.Empty.FromString, encode),
        "NotifyRegistrationStatus": grpc.unary_unary_rpc_method_handler(notified, wire.Registration.FromString, encode)}}
    servers = [serve(endpoint, services), serve(Path(f"/var/lib/kubelet/plugins_registry/{name}-{INSTANCE}.sock"), registrar)]
    signal.sigwait([signal.SIGTERM])
    for server in servers:
        server.stop(0).wait()


if __name__ == "__main__":
    main()
