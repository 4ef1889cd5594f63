"""Name servers on a test machine's loopback, which print each query. The first is silent; the others answer with their own address."""

import select
import socket

PLACES = [("127.0.0.2", 53), ("127.0.0.3", 53), ("127.0.0.4", 5353)]

servers = [socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in PLACES]
for server, place in zip(servers, PLACES):
    server.bind(place)
print("listening", flush=True)
while True:
    for server in select.select(servers, [], [])[0]:
        query, client = server.recvfrom(512)
        address = server.getsockname()[0]
        print(address, query[13:13 + query[12]].decode() or ".", flush=True)
        if server is not servers[0]:
            question = query[12:query.index(0, 12) + 5]
            record = bytes.fromhex("c00c 0001 0001 0000003c 0004") + socket.inet_aton(address)
            server.sendto(query[:2] + bytes.fromhex("8180 0001 0001 0000 0000") + question + record, client)
