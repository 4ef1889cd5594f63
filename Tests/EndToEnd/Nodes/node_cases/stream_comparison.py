"""Sends the same exec, attach and port-forward requests through kube-apiserver to a kubelet, and through Martlet to each kind of node."""

import base64
import copy
import json
import signal
import urllib.parse

from api import APIError, is_ready
from harness import wait_until
from node_case import IDLE, NodeCase, container
from node_cases.streams import WebSocket, upgrade
from nodes import KUBERNETES

PROTOCOLS = [None, "channel.k8s.io", "base64.channel.k8s.io", "v4.channel.k8s.io", "v4.base64.channel.k8s.io", "v5.channel.k8s.io"]
# What Martlet answers where it differs on purpose: see Docs/Reference/APIRequests.md.
DIFFERENCES = {
    "exec offers v5.channel.k8s.io, v4.channel.k8s.io over SPDY": (101, "v5.channel.k8s.io"),
    "portforward offers None over SPDY": 400,
}
SERVER = f"echo hello >/index.html; httpd -p 80 -h /; {IDLE}"


def command(script, options="stdout=1&stderr=1"):
    return f"exec?container=main&{options}&" + urllib.parse.urlencode([("command", word) for word in ("sh", "-c", script)])


def conversation(api, path, protocol, *inputs):
    """Returns the chosen protocol, the first message's channel, and what each channel has carried."""
    stream = WebSocket(api, path, protocol)
    chosen = stream.response.headers["Sec-WebSocket-Protocol"] or ""
    is_text = "base64" in chosen
    messages = ((int(one[:1]), base64.b64decode(one[1:])) if is_text else (one[0], one[1:]) for one in stream.messages())
    first, payload = next(messages)
    for channel, data in inputs:
        stream.send(*((b"%d" % channel + base64.b64encode(data), 1) if is_text else (bytes([channel]) + data, 2)))
    channels = {first: payload}
    for channel, data in messages:
        channels[channel] = channels.get(channel, b"") + data
    return {"protocol": chosen, "first": first, "channels": channels}


def outcome(answer):
    """Keeps what programs read of the last message. The message's wording is the runtime's."""
    if "v4" in answer["protocol"] or "v5" in answer["protocol"]:
        status = json.loads(answer["channels"][3])
        causes = [cause for cause in status.get("details", {}).get("causes", []) if "reason" in cause]
        answer["channels"][3] = (status["status"], status.get("reason"), causes)
    else:
        answer["channels"][3] = bool(answer["channels"].get(3))
    return answer


def handshake(api, path, **headers):
    response = upgrade(api, path, headers)[1]
    chosen = response.headers["Sec-WebSocket-Protocol"] or response.headers["X-Stream-Protocol-Version"]
    return (101, chosen) if response.status == 101 else response.status


def transcript(api, pod):
    said = {}
    for protocol in PROTOCOLS:
        def run(script, *options, inputs=(), protocol=protocol):
            said[f"{script} {options} with {protocol}"] = outcome(conversation(api, f"{pod}/{command(script, *options)}", protocol, *inputs))

        run("echo out; echo error >&2")
        run("echo error >&2; exit 3", "stderr=1")
        run("kill -KILL $$")
        run("read line; echo $line", "stdin=1&stdout=1", inputs=[(0, b"in"), (0, b""), (9, b"lost"), (0, b"put\n")])
        run("until stty size 2>&1 | grep 33.99 >&2; do sleep 0.1; done", "stdin=1&stdout=1&stderr=1&tty=1", inputs=[(4, b'{"Width":99,"Height":33}')])
        said[f"a missing program with {protocol}"] = outcome(conversation(api, f"{pod}/exec?container=main&stdout=1&command=/missing", protocol))
    said["the end of input"] = outcome(conversation(api, f"{pod}/{command('wc -c', 'stdin=1&stdout=1')}", PROTOCOLS[-1], (0, b"abc"), (255, b"\0")))
    said["attach"] = outcome(conversation(api, f"{pod}/attach?container=reader&stdin=1&stdout=1", PROTOCOLS[3], (0, b"line\n")))
    for protocol in None, "v4.channel.k8s.io", "v4.base64.channel.k8s.io":
        for port in 80, 81:
            answer = conversation(api, f"{pod}/portforward?ports={port}", protocol, (0, b"GET / HTTP/1.0\r\n\r\n"))
            # Each channel begins with the port's number.
            answer["channels"] = {channel: (data[:2], data.endswith(b"hello\n") if channel == 0 else len(data) > 2)
                                  for channel, data in answer["channels"].items()}
            said[f"port {port} with {protocol}"] = answer
    for name, path in ("exec", command("true")), ("portforward", "portforward?ports=80"):
        for offers in "unknown", "unknown, v4.channel.k8s.io", "channel.k8s.io, v4.channel.k8s.io", "v4.channel.k8s.io, v5.channel.k8s.io":
            said[f"{name} offers {offers}"] = handshake(api, f"{pod}/{path}", **WebSocket.headers(offers))
        for offers in None, "unknown", "channel.k8s.io", "v2.channel.k8s.io, v4.channel.k8s.io", "v5.channel.k8s.io, v4.channel.k8s.io", "portforward.k8s.io":
            version = {"X-Stream-Protocol-Version": offers} if offers else {}
            said[f"{name} offers {offers} over SPDY"] = handshake(api, f"{pod}/{path}", Connection="Upgrade", Upgrade="SPDY/3.1", **version)
        said[f"{name} without an upgrade"] = handshake(api, f"{pod}/{path}")
    for path in ("exec?stdout=1&command=true", "exec?container=no&stdout=1&command=true", "exec?container=main&command=true",
                 "portforward", "portforward?ports=0", "portforward?ports=65536", "portforward?ports=http", "portforward?ports=80,81"):
        said[path] = handshake(api, f"{pod}/{path}", **WebSocket.headers("v4.channel.k8s.io"))
    return said


class StreamComparison(NodeCase):
    def start_kube_apiserver(self):
        """Starts a kube-apiserver with a store of its own and the cluster's certificates, and returns its client."""
        machine, pki = self.lab.control.machine, self.lab.control.data / "pki"
        store = machine.start(["martlet", "store", "--data-dir", self.namespace, "--listen-client-urls", "http://127.0.0.1:12379",
                               "--advertise-client-urls", "http://127.0.0.1:12379", "--listen-peer-urls", "http://127.0.0.1:12380"], "real-store")
        self.addCleanup(store.send, signal.SIGKILL)
        files = {"client-ca-file": "ca.crt", "tls-cert-file": "apiserver.crt", "tls-private-key-file": "apiserver.key",
                 "kubelet-client-certificate": "apiserver-kubelet-client.crt", "kubelet-client-key": "apiserver-kubelet-client.key",
                 "service-account-key-file": "apiserver.crt", "service-account-signing-key-file": "apiserver.key"}
        server = machine.start([
            KUBERNETES / "kube-apiserver", "--secure-port=16443", "--etcd-servers=http://127.0.0.1:12379", "--service-account-issuer=real",
            f"--advertise-address={self.lab.control.address}", "--disable-admission-plugins=ServiceAccount",
            "--kubelet-preferred-address-types=InternalIP", *(f"--{flag}={pki / name}" for flag, name in files.items())], "kube-apiserver")
        self.addCleanup(server.send, signal.SIGKILL)
        server.wait_for_text("Serving securely")
        real = copy.copy(self.api)
        real.PORT = 16443
        wait_until("kube-apiserver is ready", lambda: real.text("/readyz"), tolerate=(APIError,))
        return real

    def start_pod(self, name, node):
        self.create_pod(name, node, container(SERVER), container("read line; echo got $line; sleep 1", "reader", stdin=True))
        return self.wait_for_pod(name, is_ready)

    def test_streams_answer_as_in_kubernetes(self):
        kubelet, real = self.lab.shared_node("kubelet", 0), self.start_kube_apiserver()
        pods = f"/api/v1/namespaces/{self.namespace}/pods"
        # kube-apiserver needs only to know where the pod runs: a kubelet finds the pod by its name.
        spec = self.start_pod("real", kubelet)["spec"]
        real.text("/api/v1/namespaces", "POST", {"metadata": {"name": self.namespace}})
        real.text("/api/v1/nodes", "POST", {"metadata": {"name": kubelet.name}, "status": kubelet.get()["status"]})
        real.text(pods, "POST", {"metadata": {"name": "real"}, "spec": spec})
        self.start_pod("ours", self.node())
        theirs, ours = transcript(real, f"{pods}/real"), transcript(self.api, f"{pods}/ours")
        for request, answer in (theirs if self.kind == "kubelet" else theirs | DIFFERENCES).items():
            with self.subTest(request):
                self.assertEqual(ours[request], answer)
