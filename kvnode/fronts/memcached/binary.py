"""The commands of memcached's binary protocol.

Promises: each is the function that the classic command of its name is, and needs the same role. A write
answers with the cas that it has made. Never: keeps an error from a quiet command's client.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from kvnode.core.functions import Pairs, Problem, Reply, Simple
from kvnode.core.functions.content import is_too_large
from kvnode.fronts.common.asking import (
    Known,
    Request,
    Run,
    Then,
    needs_conversion,
)
from kvnode.fronts.common.pipeline import Packer
from kvnode.fronts.memcached.functions import EXISTS, NO_NUMBER, NOT_FOUND, NOT_STORED, WITH_STORED
from kvnode.fronts.memcached.packets import Packet, ResponseStatus


class Opcode(NamedTuple):
    """One command, and what its packet must have."""

    name: str
    """That of the classic command."""
    extras: tuple[int, ...] = (0,)
    """How long its extras may be."""
    keyed: bool | None = True
    """Whether it has a key; None if it may."""
    valued: bool = False
    quiet: bool = False
    """It has no response if it succeeds; a get has none if it finds nothing."""
    tells_key: bool = False

    def fits(self, packet: Packet) -> bool:
        """Whether a packet has what this command takes, and nothing else."""
        return (
            len(packet.extras) in self.extras
            and self.keyed in (None, bool(packet.key))
            and (self.valued or not packet.value)
        )


_WITH_QUIET_FORM = {
    (0x00, 0x09): Opcode("get"),
    (0x0C, 0x0D): Opcode("get", tells_key=True),
    (0x1D, 0x1E): Opcode("gat", (4,)),
    (0x23, 0x24): Opcode("gat", (4,), tells_key=True),
    (0x01, 0x11): Opcode("set", (8,), valued=True),
    (0x02, 0x12): Opcode("add", (8,), valued=True),
    (0x03, 0x13): Opcode("replace", (8,), valued=True),
    (0x0E, 0x19): Opcode("append", valued=True),
    (0x0F, 0x1A): Opcode("prepend", valued=True),
    (0x04, 0x14): Opcode("delete"),
    (0x05, 0x15): Opcode("incr", (20,)),
    (0x06, 0x16): Opcode("decr", (20,)),
    (0x07, 0x17): Opcode("quit", keyed=False),
    (0x08, 0x18): Opcode("flush_all", (0, 4), keyed=False),
}
NOOP = 0x0A
OPCODES = {
    NOOP: Opcode("mn", keyed=False),
    0x0B: Opcode("version", keyed=False),
    0x10: Opcode("stats", keyed=None),
    0x1C: Opcode("touch", (4,)),
    **{plain: opcode for (plain, _), opcode in _WITH_QUIET_FORM.items()},
    **{quiet: opcode._replace(quiet=True) for (_, quiet), opcode in _WITH_QUIET_FORM.items()},
}
NOT_CREATED = 0xFFFFFFFF
"""The expiry with which incr and decr make no counter."""


def failure(packet: Packet, problem: Problem) -> bytes:
    """The response for an error of the node, with its reason."""
    text = problem.text.removeprefix("SERVER_ERROR ").removeprefix("CLIENT_ERROR ")
    if problem == NO_NUMBER:
        return packet.error(ResponseStatus.NO_NUMBER)
    if is_too_large(problem):
        status, text = ResponseStatus.TOO_LARGE, f"Too large:{text.partition(':')[2]}"
    elif problem.code == "CLIENT_ERROR":
        status = ResponseStatus.INVALID
    elif text.startswith(("TRYAGAIN", "CLUSTERDOWN", "LOADING")):
        status = ResponseStatus.TEMPORARY_FAILURE
    else:
        status = ResponseStatus.INTERNAL_ERROR
    return packet.error(status, text.encode("latin-1", "replace"))


def done(opcode: Opcode, packet: Packet, reply: Reply) -> bytes:
    """The response to a command that changes something. With a cas, `reply` is a pair."""
    reply, cas = reply if isinstance(reply, tuple) else (reply, 0)
    assert isinstance(cas, int)
    if isinstance(reply, Problem):
        return failure(packet, reply)
    if reply == NOT_STORED or (reply == NOT_FOUND and opcode.name in ("append", "prepend")):
        why = {"add": ResponseStatus.EXISTS, "replace": ResponseStatus.NOT_FOUND}
        return packet.error(why.get(opcode.name, ResponseStatus.NOT_STORED))
    if reply in (EXISTS, NOT_FOUND):
        return packet.error(ResponseStatus.EXISTS if reply == EXISTS else ResponseStatus.NOT_FOUND)
    if opcode.quiet:
        return b""
    return packet.response(reply.to_bytes(8) if isinstance(reply, int) else b"", cas=cas)


def extended(opcode: Opcode, packet: Packet, reply: Reply) -> bytes:
    """The response to an append or prepend whose own data fit. If the sum does not, it is not stored."""
    problem = reply[0] if isinstance(reply, tuple) else reply
    if isinstance(problem, Problem) and is_too_large(problem):
        text = f"Not stored:{problem.text.partition(':')[2]}"
        return packet.error(ResponseStatus.NOT_STORED, text.encode("latin-1"))
    return done(opcode, packet, reply)


def _found(opcode: Opcode, packet: Packet, reply: Reply) -> bytes:
    """The response to get, gat and touch."""
    key = packet.key if opcode.tells_key else b""
    match reply:
        case Problem():
            return failure(packet, reply)
        case (bytes(value), int(flags), int(cas), _, _):
            shown = b"" if opcode.name == "touch" else value
            return packet.response(shown, cas=cas, extras=flags.to_bytes(4), key=key)
        case _ if opcode.quiet:
            return b""
        case _ if key:
            return packet.response(status=ResponseStatus.NOT_FOUND, key=key)
        case _:
            return packet.error(ResponseStatus.NOT_FOUND)


def stats(packet: Packet, reply: Reply) -> bytes:
    """The responses to `stats`: one for each figure, then an empty one."""
    match reply:
        case Pairs(items):
            rows = [(name, v if isinstance(v, bytes) else str(v).encode()) for name, v in items]
            told = [packet.response(value, key=key) for key, value in rows if type(key) is bytes]
            return b"".join(told) + packet.response()
        case bytes():
            return packet.response(reply + b"\r\n", key=b"detailed") + packet.response()
        case Simple():
            return packet.response()
        case _:
            return packet.error(ResponseStatus.NOT_FOUND)


def _get(opcode: Opcode, packet: Packet) -> tuple[Request, Packer]:
    return Run(packet.key, b"mc:get"), partial(_found, opcode, packet)


def _touch(opcode: Opcode, packet: Packet) -> tuple[Request, Packer]:
    def with_new_cas(reply: Reply) -> Request:
        match reply:
            case (found, after):
                return Known(after if isinstance(after, tuple) else found)
            case _:
                return Known(reply)

    run = Run(packet.key, WITH_STORED, (b"mc:gat", b"%d" % int.from_bytes(packet.extras)))
    return Then(run, with_new_cas), partial(_found, opcode, packet)


def _write(opcode: Opcode, packet: Packet, name: str, *args: bytes) -> tuple[Request, Packer]:
    """A write. A quiet one tells no cas, so it can share a round with others."""
    run = Run(packet.key, b"mc:" + name.encode(), args)

    def with_cas(reply: Reply) -> Request:
        match reply:
            case (own, after):
                return Known((own, after[2] if isinstance(after, tuple) else 0))
            case Problem() if needs_conversion(reply) and name == "set":
                return run  # a key of mode eventual can be set, but has no cas
            case _:
                return Known(reply)

    telling = Then(Run(packet.key, WITH_STORED, (run.function, *args)), with_cas)
    plain = opcode.quiet or name == "delete"
    return run if plain else telling, partial(done, opcode, packet)


def _cas(packet: Packet) -> bytes:
    return b"%d" % packet.cas if packet.cas else b""


def _store(opcode: Opcode, packet: Packet) -> tuple[Request, Packer]:
    """With a cas, set, add and replace are all the same."""
    name = "cas" if packet.cas else opcode.name
    flags, expiry = struct.unpack("!II", packet.extras)
    return _write(opcode, packet, name, packet.value, b"%d" % flags, b"%d" % expiry, _cas(packet))


def _extend(opcode: Opcode, packet: Packet) -> tuple[Request, Packer]:
    return _write(opcode, packet, opcode.name, packet.value, b"0", b"0", _cas(packet))


def _count(opcode: Opcode, packet: Packet) -> tuple[Request, Packer]:
    delta, initial, expiry = struct.unpack("!QQI", packet.extras)
    born = b"" if expiry == NOT_CREATED else b"%d" % expiry
    args = b"%d" % delta, _cas(packet), b"", b"%d" % initial, born
    return _write(opcode, packet, opcode.name, *args)


ON_KEYS: dict[str, Callable[[Opcode, Packet], tuple[Request, Packer]]] = {
    "get": _get,
    "gat": _touch,
    "touch": _touch,
    "set": _store,
    "add": _store,
    "replace": _store,
    "append": _extend,
    "prepend": _extend,
    "incr": _count,
    "decr": _count,
    "delete": lambda opcode, packet: _write(opcode, packet, "delete", _cas(packet)),
}
"""Command -> what its packet asks of the node, and how the reply is packed."""
