"""Whether the values of many keys would fit into memory, judged before any is sent for.

Promises: it reads little more than the limit, and nothing while the keys cannot exceed that. Never:
refuses a command for an estimate: only a group, whose commands are then sent in smaller ones.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from kvnode import config
from kvnode.core.functions.content import Content, Problem
from kvnode.core.functions.replies import over_budget
from kvnode.core.state.local import Local
from kvnode.core.values.consensus import HEAD_BYTES, LOCKED
from kvnode.protocol.transactions import Transact
from kvnode.protocol.types import decode_stored_record


def values_problem(local: Local, request: Transact, keys: Sequence[bytes]) -> Problem | None:
    """The error of a transaction whose keys hold too much, going by this node's copies."""
    limit = request.bytes_max(local.settings)
    largest = local.caches.largest_pair_bytes
    if len(keys) * largest <= limit:
        return None
    room = limit
    if request.grouped and not local.routes.sole_peers:
        own = [key for key in keys if local.routes.holds_all((key,))]
        room = limit * len(own) // len(keys)
        keys = own
    step = max(1, 2 * config.GROUP_BYTES_MAX // largest)
    for start in range(0, len(keys), step):
        registers = local.outbox.registers_of(keys[start : start + step])
        room -= sum(map(_value_bytes, filter(None, registers)))
        if room < 0:
            return over_budget(limit)
    return None


def _value_bytes(register: bytes) -> int:
    """About the size of a register's value. A locked one has the next value beside it."""
    if register[0] & LOCKED:
        return len(decode_stored_record(register[HEAD_BYTES:])[0].value or b"")
    return len(register)


def windows(
    local: Local, keys: Collection[bytes], *known: Mapping[bytes, Content]
) -> list[Collection[bytes]]:
    """The keys of a transaction, in groups that are locked or released at once: that rewrites their values.

    known: their old and new contents. Without any, this node's copies count.
    """
    if len(keys) * local.caches.largest_pair_bytes <= 4 * config.LOCKING_BYTES_MAX:
        return [keys]
    groups: dict[int, list[bytes]] = {}
    size = 0
    for key in keys:
        groups.setdefault(size // config.LOCKING_BYTES_MAX, []).append(key)
        values = [each[key].value for each in known if key in each]
        if not known or key not in known[0]:
            values += local.outbox.registers_of((key,))
        size += sum(map(len, filter(None, values)))
    return [*groups.values()] if len(groups) > 1 else [keys]
