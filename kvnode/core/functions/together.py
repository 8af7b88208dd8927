"""Several commands on one key as one function: MULTI and EXEC, and WATCH before them.

Promises: all commands see and change one content, with nothing in between. If the key has changed
since it was watched, none of them is carried out. Never: spans two keys, or contains a command that
tells the version of a value: one that is written here has none yet.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

import msgspec

from kvnode import config
from kvnode.core.functions.content import (
    NEEDS_PAGES,
    Content,
    Function,
    Outcome,
    Problem,
    Refused,
    table,
    version_of,
)
from kvnode.core.functions.replies import OverBudget, Replies
from kvnode.core.functions.unpacked import as_stored
from kvnode.protocol import causes

Prepare = Callable[[bytes, Sequence[bytes], Content], Content]
UNREADABLE = Problem.of(causes.UNREADABLE_TRANSACTION(), aborts=True)

_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(tuple[bytes, tuple[bytes, ...]])
unpack_step = _decoder.decode


def pack_step(name: bytes, args: Sequence[bytes]) -> bytes:
    """One command of a transaction, as an argument of `kv:exec`."""
    return _encode((name, tuple(args)))


def names_in(packed: Sequence[bytes]) -> list[bytes]:
    """The functions that packed commands name; none if they cannot be read."""
    try:
        return [_decoder.decode(step)[0] for step in packed]
    except msgspec.MsgspecError:
        return []


def version(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:version`: what WATCH remembers."""
    return Outcome(version_of(content))


def functions(single: Mapping[bytes, Function], ready_for: Prepare) -> dict[bytes, Function]:
    """The functions of this file, over all others."""
    return table(
        (b"kv:version", version, 0, 0), (b"kv:exec", _together(single, ready_for), 1, None)
    )


def _together(single: Mapping[bytes, Function], ready_for: Prepare) -> Function:
    """`kv:exec`: what WATCH remembered, or nothing, and then the packed commands. The reply has one
    reply for each, and is null if the key has changed.
    """

    def run(content: Content, args: Sequence[bytes], now: int) -> Outcome:
        if args[0] not in (b"", version_of(content)):
            return Outcome(None)
        replies = Replies(max(config.GROUP_BYTES_MAX, 2 * config.PAIR_BYTES_CEILING))
        written: Content | None = None
        for name, rest in _steps(args[1:], single):
            content = ready_for(name, rest, content)
            reply, after = single[name](content, rest, now)
            if reply is NEEDS_PAGES:
                return Outcome(reply)
            try:
                replies.add(reply)
            except OverBudget:
                return Outcome(NEEDS_PAGES)  # its coordinator evaluates it, and sends no reply on
            if after is not None:
                written = content = after._replace(cas=-1)  # which no client can name
        return Outcome(tuple(replies.items), written and as_stored(written))

    return run


def _steps(
    packed: Sequence[bytes], single: Mapping[bytes, Function]
) -> list[tuple[bytes, tuple[bytes, ...]]]:
    try:
        steps = [_decoder.decode(step) for step in packed]
    except msgspec.MsgspecError as error:
        raise Refused(UNREADABLE) from error
    if any(name not in single for name, _ in steps):
        raise Refused(UNREADABLE)
    return steps
