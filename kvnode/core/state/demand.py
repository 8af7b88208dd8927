"""How much memory a request will need, judged before it begins, and how long it may wait for that.

Promises: it loads little more than the caller has room for. Never: is exact: it knows only this node's copies.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import TypeVar

from msgspec.structs import replace

from kvnode import config
from kvnode.core.metering.counts import DOOR_PREFIX
from kvnode.core.state.local import Local
from kvnode.core.values.store import Unreadable
from kvnode.protocol.messages import Get, Put, Transact
from kvnode.protocol.types import Address, Millis

Request = TypeVar("Request", bound=Get | Put | Transact)
_OFFSETS_PER_BYTE = {b"SETRANGE": 1, b"SETBIT": 8}


def stored_bytes(local: Local, keys: Sequence[bytes]) -> int:
    """The size of this node's copies of a few keys, in either mode."""
    outbox = local.outbox
    size = sum(map(len, filter(None, outbox.registers_of(keys)))) if outbox.any_registers else 0
    if outbox.any_records:
        for key in keys:
            with suppress(Unreadable):  # the request itself meets the damage
                if (held := outbox.read(key)) is not None:
                    size += len(held.blob)
    return size


def expected_bytes(local: Local, keys: Sequence[bytes], room: int) -> int:
    """The size of the values of any number of keys. Those that are not loaded, because they exceed `room`
    or belong to other nodes, are taken to be like the others.
    """
    sample, step = keys, config.MEASURED_KEYS
    if local.caches.largest_pair_bytes <= local.memory.small:
        sample = keys[:: 1 + len(keys) // step]
    elif local.memory.transactions.held:
        step = 1  # a crowd may be arriving
    size = count = 0
    while count < len(sample) and size <= room:
        size += stored_bytes(local, sample[count : count + step])
        count += step
    loaded = sample[:count]
    if size * len(keys) > local.memory.small and not local.routes.sole_peers:
        loaded = [key for key in loaded if local.routes.holds_all((key,))]
    return size * len(keys) // max(1, len(loaded))


def loadable(local: Local, keys: Sequence[bytes]) -> int:
    """How many of these keys, from the first, this node loads for a member that could not know their size."""
    room, step = config.UNMEASURED_BYTES_MAX, config.MEASURED_KEYS
    count = 0
    while (len(keys) - count) * local.caches.largest_pair_bytes > room:
        if room <= 0:
            return min(count, len(keys))
        room -= stored_bytes(local, keys[count : count + step])
        count += step
    return len(keys)


def written_bytes(function: bytes, args: Sequence[bytes]) -> int:
    """By how much a function may enlarge a value: by its arguments, or up to the offset that it names."""
    size = sum(map(len, args))
    if function in _OFFSETS_PER_BYTE and args and args[0].isdigit():
        size += min(int(args[0][:10]) // _OFFSETS_PER_BYTE[function], config.PAIR_BYTES_CEILING)
    return size


def has_deadline(sender: Address) -> bool:
    """Whether a sender stops waiting after the timeout of its request. Clients of protocol ports do not."""
    return isinstance(sender, str) or not sender.startswith(DOOR_PREFIX)


def waits_until(local: Local, sender: Address, timeout_ms: int, *, writes: bool) -> Millis:
    """When a request that begins to wait for memory now is refused."""
    if not has_deadline(sender):
        return local.now + (config.QUEUE_MS_MAX if writes else config.MEMORY_WAIT_MS)
    return local.now + local.settings.lasts(timeout_ms) * (0.5 if writes else 0.8)


def after_waiting(
    local: Local, sender: Address, request: Request, since: Millis, *, writes: bool
) -> Request | None:
    """A request with the time that it has left; None if nobody waits for it any more.

    Clients that time out and ask again would otherwise keep the node busy with reads for nobody.
    """
    left = int(since + local.settings.lasts(request.timeout_ms) - local.now)
    if has_deadline(sender):
        if left < 1:
            return None
        return replace(request, timeout_ms=left) if writes else request
    abandoned = not writes and left < 1 and local.activity.directory.has_left(sender, request.rid)
    return None if abandoned else request
