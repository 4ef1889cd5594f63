"""The Ingress's ports stay open while `martlet up` restarts it, and no longer."""

import signal
import socket

import shop
from cluster import Host
from harness import wait_until

from .case import Case, quick


class IngressSockets(Case):
    def publish(self, host: Host) -> None:
        self.assert_ports_are_free(host)
        host.api.apply(shop.ingress("site", "default", shop.HOST_NAME, "site", "site"))
        # The Node lists the ports as held only after the supervisor has received the sockets.
        wait_until("the ports are open", lambda: self.holds_ports(host))

    def holds_ports(self, host: Host) -> bool:
        return "80=held,443=held" in str(host.api.items("Node"))

    def assert_connections_wait(self, host: Host) -> None:
        # A suspended supervisor doesn't restart the Ingress.
        supervisors = host.part("up")
        self.assertTrue(supervisors)
        for pid in supervisors:
            host.machine.kill(pid, signal.SIGSTOP)
        try:
            for pid in host.part("ingress"):
                host.machine.kill(pid)
            wait_until("the Ingress is gone", lambda: not host.part("ingress"))
            clients = [self.enterContext(socket.create_connection((host.address, shop.HTTP), 60)) for _ in range(50)]
        finally:
            for pid in supervisors:
                host.machine.kill(pid, signal.SIGCONT)
        for client in clients:
            client.sendall(b"GET / HTTP/1.0\r\n\r\n")
            self.assertEqual(client.recv(12), b"HTTP/1.1 404")
            client.close()

    def assert_ports_are_free(self, host: Host) -> None:
        for port in (80, 443):
            self.assertRaises(ConnectionRefusedError, socket.create_connection, (host.address, port), 60)

    @quick
    def test_connections_wait_after_kill_9(self) -> None:
        host = self.cluster.install("edge")
        host.up("--keep-pods")
        self.publish(host)
        self.assert_connections_wait(host)
        host.stop(signal.SIGTERM)
        host.martlet("down", "--data-dir", host.data)
        self.assert_ports_are_free(host)

    def test_the_next_supervisor_keeps_the_ports_unless_it_runs_no_ingress(self) -> None:
        host = self.cluster.install("kept")
        host.up("--keep-pods")
        self.publish(host)
        host.stop(signal.SIGTERM)
        host.up("--keep-pods")
        wait_until("the old Ingress has left", lambda: len(host.part("ingress")) == 1)
        self.assert_connections_wait(host)
        host.stop(signal.SIGTERM)
        host.up("--no-ingress")
        self.assertFalse(self.holds_ports(host))
        self.assert_ports_are_free(host)
