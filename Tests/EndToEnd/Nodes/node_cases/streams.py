"""Streams as clients open them that aren't written in Go."""

import base64
import http.client
import struct
import time

from node_case import NodeCase, container, quick


def upgrade(api, path, headers):
    """Sends a GET, and returns the connection's socket and the response."""
    connection = http.client.HTTPSConnection(api.address, api.PORT, timeout=60, context=api._tls)
    connection.request("GET", path, headers=headers)
    return connection.sock, connection.getresponse()


class WebSocket:
    def __init__(self, api, path, protocol=None):
        self.socket, self.response = upgrade(api, path, self.headers(protocol))
        assert self.response.status == 101, self.response.read()

    @staticmethod
    def headers(protocol):
        headers = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "A" * 22 + "=="}
        return headers | ({"Sec-WebSocket-Protocol": protocol} if protocol else {})

    def send(self, payload, opcode=2):
        # A mask of zeros leaves the payload as it is.
        size = len(payload)
        length = bytes([128 | size]) if size < 126 else struct.pack("!BH", 254, size) if size < 65536 else struct.pack("!BQ", 255, size)
        self.socket.sendall(bytes([128 | opcode]) + length + bytes(4) + payload)

    def messages(self):
        read = self.response.fp.read
        while len(head := read(2)) == 2 and head[0] & 15 != 8:
            payload = read(head[1] if head[1] < 126 else int.from_bytes(read(2 if head[1] == 126 else 8), "big"))
            if head[0] & 15 < 8:
                yield payload


class Streams(NodeCase):
    def start(self, script=None):
        self.create_pod("app", self.node(), *([container(script)] if script else []))
        self.wait_for_pod("app")
        return f"/api/v1/namespaces/{self.namespace}/pods/app"

    @quick("embedded")
    def test_python_clients_read_logs_forward_ports_and_copy_files(self):
        pod = self.start("echo hello >/index.html; httpd -p 80 -h /; echo ready; trap 'exit 0' TERM; sleep 100000 & wait")
        since = "sinceTime=2020-01-01T00:00:00%2B00:00"
        self.assertRegex(self.api.text(f"{pod}/log?follow=True&timestamps=True&limitBytes=33&{since}"), r"^\d{4}-\S+Z r")

        request = b"GET / HTTP/1.0\r\n\r\n"
        plain = WebSocket(self.api, f"{pod}/portforward?ports=80")
        plain.send(b"\0" + request)
        self.assertTrue(any(b"hello" in message for message in plain.messages()))
        encoded = WebSocket(self.api, f"{pod}/portforward?ports=80", "v4.base64.channel.k8s.io")
        encoded.send(b"0" + base64.b64encode(request), opcode=1)
        self.assertTrue(any(b"hello" in base64.b64decode(message[1:]) for message in encoded.messages()))

        # Ansible sends a mebibyte after the channel's byte.
        command = f"command=sh&command=-c&command=head+-c+{1 << 20}|wc+-c"
        copy = WebSocket(self.api, f"{pod}/exec?{command}&stdin=True&stdout=True", "v4.channel.k8s.io")
        copy.send(bytes((1 << 20) + 1))
        self.assertEqual(b"".join(message[1:] for message in copy.messages() if message[0] == 1), b"1048576\n")

    def test_a_slow_reader_gets_the_end_of_the_output(self):
        command = "command=head&command=-c&command=3000000&command=/dev/zero"
        for protocol in "v4.channel.k8s.io", "v5.channel.k8s.io":
            stream, received = WebSocket(self.api, f"{self.start()}/exec?{command}&stdout=1", protocol), 0
            for message in stream.messages():
                received += len(message) - 1 if message[0] == 1 else 0
                time.sleep(len(message) / 200_000)
            self.assertEqual(received, 3_000_000)
