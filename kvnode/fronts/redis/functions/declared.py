"""The functions of Redis commands, as the core is handed them.

Promises: whether a command only reads follows from its row in the table. Never: says what one does.
"""

from __future__ import annotations

from collections.abc import Sequence
from types import ModuleType

from kvnode.core.functions import builtin
from kvnode.core.functions.content import Function, table
from kvnode.core.functions.registry import Functions, FunctionSet, always
from kvnode.fronts.redis.functions import (
    bits,
    combining,
    dumps,
    expiry,
    hashes,
    keys,
    lcs,
    lists,
    moves,
    sets,
    streams,
    strings,
    zsets,
)
from kvnode.fronts.redis.functions.groups import backlog, delivery, pending, xgroup, xinfo
from kvnode.fronts.redis.table import SPECS, Handler, code_in
from kvnode.protocol.queues import READ_QUEUE
from kvnode.protocol.redis.kinds import LIST, SET, ZSET
from kvnode.protocol.types import HASH


def _of_one_key(*modules: ModuleType) -> dict[bytes, Function]:
    """The functions that rows name in these modules, each in its frame, with arguments counted as
    its row says. One with the flag `random` gets a seed before them.
    """
    rows = []
    for name, function in code_in(*modules).items():
        spec = SPECS[name]
        least = abs(spec.arity) - 1 - spec.first + ("random" in spec.flags)
        least += spec.handler is Handler.GROUP
        most = least if spec.arity > 0 or spec.last < 0 else None
        if name.upper().encode() not in builtin.SINGLE:
            rows.append((name.upper().encode(), function, least, most))
    return table(*rows)


_STEPS = _of_one_key(builtin, strings, bits, expiry, keys, hashes, lists, sets, zsets)
_PAGED = _of_one_key(dumps, streams, xgroup, xinfo, pending)
_SEVERAL = {name.upper().encode(): code for name, code in code_in(combining, moves).items()}

# What the code of other rows asks of the node.
_STEPS |= table((b"OBJECT", keys.describe, 1, 1))
_PAGED |= table((b"kv:size", keys.size, 0, 0), (streams.READ_AFTER, streams.read_after, 2, 2))
_PAGED |= table(
    (delivery.READ_ONE, delivery.read_one, delivery.ARGUMENTS, delivery.ARGUMENTS),
    (delivery.COUNT_NEW, delivery.count_new, 2, 2),
    (READ_QUEUE, backlog.read_queue, 0, 0),
)
_SEVERAL[delivery.READ_SEVERAL] = delivery.read_several
_SEVERAL |= {b"COPY": moves.copy, b"MSETNX": moves.msetnx, b"LCS": lcs.lcs_under_locks}

_READONLY = {name.upper().encode() for name, spec in SPECS.items() if "readonly" in spec.flags}
_GROUPS = {"hash": HASH, "list": LIST, "set": SET, "sorted-set": ZSET}
_KINDS = {
    name.upper().encode(): _GROUPS[spec.group]
    for name, spec in SPECS.items()
    if spec.group in _GROUPS and spec.first == spec.last == 1 and not spec.numkeys
    if name != "hincrbyfloat"  # its result may be thousands of digits longer than its arguments
}
"""The commands on one collection, and its kind."""
_WITHOUT_VALUE = frozenset(
    b"EXISTS TYPE TTL PTTL EXPIRE PEXPIRE EXPIREAT PEXPIREAT PERSIST".split()
)
"""Commands that only ask whether there is a value."""


def _is_plain_set(args: Sequence[bytes]) -> bool:
    return {b"NX", b"XX", b"GET", b"KEEPTTL"}.isdisjoint([word.upper() for word in args[1:]])


DECLARED = FunctionSet(
    steps=_STEPS,
    several=_SEVERAL,
    reads=(_READONLY & {*_STEPS, *_PAGED})
    | {b"OBJECT", b"kv:size", streams.READ_AFTER, delivery.COUNT_NEW},
    timed={delivery.READ_SEVERAL},
    blind={b"SET": _is_plain_set, b"SETEX": always, b"PSETEX": always, b"UNLINK": always},
    paged=_PAGED,
    unpacked=_KINDS,
    on_content=_STEPS,
    valueless=_WITHOUT_VALUE,
)
FUNCTIONS = Functions(DECLARED)
LOOKUPS = frozenset(FUNCTIONS.reads & _READONLY) | {b"GETEX", b"GETDEL", b"GETSET"}
"""The commands that count as a hit or a miss."""
