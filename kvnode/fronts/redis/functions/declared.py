"""The functions of Redis commands, as the core is handed them.

Promises: whether a command only reads follows from its row in the table. Never: says what one does.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvnode.core.functions.content import table
from kvnode.core.functions.registry import Functions, FunctionSet, always
from kvnode.fronts.redis.functions import (
    bits,
    combining,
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
from kvnode.fronts.redis.table import SPECS
from kvnode.protocol.redis.kinds import LIST, SET, ZSET
from kvnode.protocol.types import HASH

_STEPS = {
    **strings.FUNCTIONS,
    **bits.FUNCTIONS,
    **expiry.FUNCTIONS,
    **keys.FUNCTIONS,
    **hashes.FUNCTIONS,
    **lists.FUNCTIONS,
    **sets.FUNCTIONS,
    **zsets.FUNCTIONS,
}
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
    several=moves.FUNCTIONS | combining.FUNCTIONS | {b"LCS": lcs.lcs_under_locks},
    reads=(_READONLY & {*_STEPS, *streams.FUNCTIONS}) | {b"OBJECT", b"kv:size", streams.READ_AFTER},
    blind={b"SET": _is_plain_set, b"SETEX": always, b"PSETEX": always, b"UNLINK": always},
    paged=streams.FUNCTIONS | table((b"kv:size", keys.size, 0, 0)),
    unpacked=_KINDS,
    on_content=_STEPS,
    valueless=_WITHOUT_VALUE,
)
FUNCTIONS = Functions(DECLARED)
LOOKUPS = frozenset(FUNCTIONS.reads & _READONLY) | {b"GETEX", b"GETDEL", b"GETSET"}
"""The commands that count as a hit or a miss."""
