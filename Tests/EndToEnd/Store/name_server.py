"""A name server for one test, on 127.0.0.1:53 of its own network namespace: SRV and A records from the command line.

usage: name_server.py NAME=PRIORITY,WEIGHT,PORT,TARGET ... NAME=ADDRESS ...
"""

import socket
import struct
import sys

records = {}
for argument in sys.argv[1:]:
    name, _, value = argument.partition("=")
    parts = value.split(",")
    records.setdefault(name.lower(), []).append(parts if len(parts) == 4 else parts[0])


def encoded(name):
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


def answer(query):
    labels, position = [], 12
    while query[position]:
        labels.append(query[position + 1 : position + 1 + query[position]].decode())
        position += 1 + query[position]
    kind = struct.unpack(">H", query[position + 1 : position + 3])[0]
    question = query[12 : position + 5]
    found = records.get(".".join(labels).lower(), [])
    answers = []
    for record in found:
        if kind == 33 and isinstance(record, list):
            data = struct.pack(">HHH", *map(int, record[:3])) + encoded(record[3])
        elif kind == 1 and isinstance(record, str):
            data = socket.inet_aton(record)
        else:
            continue
        answers.append(b"\xc0\x0c" + struct.pack(">HHIH", kind, 1, 60, len(data)) + data)
    flags = 0x8180 if found else 0x8183
    return query[:2] + struct.pack(">HHHHH", flags, 1, len(answers), 0, 0) + question + b"".join(answers)


port = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
port.bind(("127.0.0.1", 53))
while True:
    query, client = port.recvfrom(4096)
    port.sendto(answer(query), client)
