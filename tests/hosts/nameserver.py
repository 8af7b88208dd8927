"""A name server for A records: `python -m tests.hosts.nameserver ADDRESS NAME=ADDRESS...`.

While there is a file `silent` in its directory it answers nothing. It prints a line for each query.
"""

from __future__ import annotations

import socket
import struct
import sys
from pathlib import Path

A, HEADER_BYTES = 1, 12


def answer(query: bytes, names: dict[str, str]) -> bytes:
    """The reply to a query with one question (RFC 1035, section 4.1)."""
    labels, at = [], HEADER_BYTES
    while length := query[at]:
        labels.append(query[at + 1 : at + 1 + length].decode())
        at += 1 + length
    address = names.get(".".join(labels))
    record = b""
    if address and struct.unpack_from(">H", query, at + 1)[0] == A:
        record = struct.pack(">HHHIH", 0xC000 | HEADER_BYTES, A, 1, 0, 4) + socket.inet_aton(
            address
        )
    flags = 0x8580 if address else 0x8583  # an authoritative reply; "no such name"
    header = query[:2] + struct.pack(">HHHHH", flags, 1, bool(record), 0, 0)
    return header + query[HEADER_BYTES : at + 5] + record


def main() -> None:
    names = dict(word.split("=") for word in sys.argv[2:])
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind((sys.argv[1], 53))
        print("listening", flush=True)
        while True:
            query, client = server.recvfrom(512)
            silent = Path("silent").exists()
            print("ignored" if silent else "answered", client[0], flush=True)
            if not silent:
                server.sendto(answer(query, names), client)


if __name__ == "__main__":
    main()
