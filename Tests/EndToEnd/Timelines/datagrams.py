"""A UDP server that answers with its name, and a client that keeps one source port, as resolvers and metrics agents do.

    datagrams.py serve PORT NAME
    datagrams.py poll ADDRESS PORT REPORT-URL
"""

import socket
import sys
import time
import urllib.request


def serve(port: str, name: str) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("", int(port)))
        while True:
            server.sendto(name.encode(), server.recvfrom(64)[1])


def poll(address: str, port: str, report_url: str) -> None:
    reported = before = "silence"
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(0.5)
        while True:
            try:
                client.sendto(b"?", (address, int(port)))
                answer = client.recv(64).decode()
            except OSError:
                answer = "silence"
            if answer == before != reported:
                urllib.request.urlopen(f"{report_url}/{answer}", timeout=10).close()
                reported = answer
            before = answer
            time.sleep(0.5)


if __name__ == "__main__":
    {"serve": serve, "poll": poll}[sys.argv[1]](*sys.argv[2:])
