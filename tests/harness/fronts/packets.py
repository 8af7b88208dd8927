"""memcached's binary protocol from the client's side, and random input for its parser."""

from __future__ import annotations

import itertools
import struct
from random import Random, SystemRandom
from typing import NamedTuple

from kvnode.fronts.memcached.connection import MemcachedConnection
from tests.harness.fronts.one_dict import OneDict

HEADER = struct.Struct("!BBHBBHIIQ")
NAMES = """
    get set add replace delete incr decr quit flush getq noop version getk getkq append prepend
    stat setq addq replaceq deleteq incrq decrq quitq flushq appendq prependq verbosity touch gat
    gatq unassigned sasl_list sasl_auth sasl_step gatk gatkq
""".split()  # noqa: SIM905 -- a line for each would fill a page
"""The commands, in the order of their opcodes."""


class Response(NamedTuple):
    """One packet from a server."""

    name: str
    status: int
    extras: bytes
    key: bytes
    value: bytes
    opaque: int
    cas: int


def packet(
    name: str, key: bytes = b"", value: bytes = b"", extras: bytes = b"", cas: int = 0, opaque=0
) -> bytes:
    """A request."""
    body = extras + key + value
    lengths = len(key), len(extras), 0, 0, len(body)
    return HEADER.pack(0x80, NAMES.index(name), *lengths, opaque, cas) + body


def store(name: str, key: bytes, value: bytes, flags: int = 0, expiry: int = 0, **more) -> bytes:
    """A set, add or replace."""
    return packet(name, key, value, struct.pack("!II", flags, expiry), **more)


def count(name: str, key: bytes, delta: int, initial: int = 0, expiry: int = 0, **more) -> bytes:
    """An incr or decr."""
    return packet(name, key, extras=struct.pack("!QQI", delta, initial, expiry), **more)


def responses(data: bytes) -> list[Response]:
    """The whole packets in what a server has sent."""
    found, at = [], 0
    while at + HEADER.size <= len(data):
        magic, opcode, keyed, extra, _, status, length, opaque, cas = HEADER.unpack_from(data, at)
        assert magic == 0x81, data
        body = data[at + HEADER.size : (at := at + HEADER.size + length)]
        if len(body) == length:
            name = NAMES[opcode] if opcode < len(NAMES) else str(opcode)
            parts = body[:extra], body[extra : extra + keyed], body[extra + keyed :]
            found.append(Response(name, status, *parts, opaque, cas))
    return found


def random_packet(draw: Random, cas: int = 0) -> bytes:
    """A well-formed command on a key, or one of an unknown kind."""
    key = draw.choice((b"a", b"b", b"a b\r\n\0", b"\xff\xff\xff\x01", b"k" * 250))
    value = draw.choice((b"", b"0", b"7", b"100", b"-1", b"x", b"\0\xff\r\n", b"%d" % (2**64 - 1)))
    expiry = draw.choice((0, 0, 1_000, 30 * 86_400, 30 * 86_400 + 1, 2_100_000_000))
    more = {"cas": cas, "opaque": draw.getrandbits(32)}
    quiet = draw.choice(("", "", "q"))
    match draw.randrange(9):
        case 0 | 1:
            name, flags = draw.choice(("set", "add", "replace")), draw.choice((0, 5, 2**32 - 1))
            return store(name + quiet, key, value, flags, expiry, **more)
        case 2:
            return packet(draw.choice(("append", "prepend")) + quiet, key, value, **more)
        case 3:
            numbers = draw.choices((0, 1, 9, 2**63, 2**64 - 1), k=2)
            expiry = draw.choice((expiry, 2**32 - 1))
            return count(draw.choice(("incr", "decr")) + quiet, key, *numbers, expiry, **more)
        case 4:
            name = draw.choice(("touch", "gat" + quiet, "gatk" + quiet))
            return packet(name, key, extras=expiry.to_bytes(4), **more)
        case 5:
            return packet("delete" + quiet, key, **more)
        case 6:
            return packet(draw.choice(("unassigned", "sasl_list")), **more)
        case _:
            return packet(draw.choice(("get", "getk")) + quiet, key, **more)


def fuzz_packets(draw: Random, rounds: int) -> None:
    """Damage some packets. The output is whole responses, and does not depend on where the input is
    cut. Raises `AssertionError`.
    """
    for _ in range(rounds):
        data = bytearray(b"".join(random_packet(draw) for _ in range(draw.randint(1, 8))))
        for _ in range(draw.choice((0, 1, 1, 3))):
            at = draw.randrange(1, len(data))
            data[at : at + draw.choice((0, 1, 1, 1, 4))] = draw.randbytes(draw.choice((0, 1, 1)))
        cuts = [0, *sorted(draw.choices(range(len(data)), k=draw.randint(1, 9))), len(data)]
        pieces = [bytes(data[start:end]) for start, end in itertools.pairwise(cuts)]
        whole = OneDict().serve(MemcachedConnection(1), bytes(data))
        split = OneDict().serve(MemcachedConnection(1), *pieces, draw=draw)
        # Writes that arrive together share a version.
        found, again = ([r._replace(cas=0) for r in responses(each)] for each in (whole, split))
        assert found == again, data
        assert len(whole) == sum(HEADER.size + len(r.extras + r.key + r.value) for r in found), data


if __name__ == "__main__":  # a part of `make fuzz`
    seed = SystemRandom().getrandbits(32)
    print(f"memcached's binary protocol, seed {seed}", flush=True)
    fuzz_packets(Random(seed), 100_000)
