"""What one owner holds of the keys of a digest read (`glances.py`), as asker and as replica.

Promises: a key has a digest only if this node's copy is durable, readable, and all that a full read would
look at. Never: sends anything.
"""

from __future__ import annotations

from operator import itemgetter

from msgspec import Struct

from kvnode.core.state.local import Local
from kvnode.core.state.modes import newest_version, strong_here
from kvnode.core.values.consensus import (
    ACCEPTED,
    AHEAD,
    BARE,
    DELETED,
    EXPIRING,
    HEAD_BYTES,
    LOCKED,
    PLAIN,
    VALUED,
    expiry_of,
    pack_ballot,
)
from kvnode.core.values.store import Unreadable
from kvnode.core.values.versions import ABSENT, as_read

accepted_in = itemgetter(ACCEPTED)
_kind_in = itemgetter(slice(1))
_record_in = itemgetter(slice(HEAD_BYTES, None))


class OwnCopies(Struct, gc=False):
    """This node's copies of some keys. Sets and lists of numbers are places among those keys."""

    digests: list[bytes]
    records: list[bytes]
    """What a get is answered with. Only the asker has them."""
    unfit: set[int] = set()
    """Copies that need a full read."""
    ahead: set[int] = set()
    """Registers that have, or may have, promised more than they have accepted."""
    vacant: list[int] = []
    """Registers without a value: their keys may have mode `eventual`."""


def own_records(local: Local, keys: list[bytes], *, asking: bool) -> OwnCopies:
    """The records of these keys. One that is strong here needs the full read."""
    outbox, wall, copies = local.outbox, local.cluster_wall, OwnCopies([], [])
    for key in keys:
        try:
            held = outbox.read(key)
        except Unreadable:
            held, outbox.volatile = None, True
        if outbox.volatile or (outbox.any_registers and strong_here(local, key)):
            copies.unfit.add(len(copies.digests))
        copies.digests.append(ABSENT if held is None else held.digest)
        if asking:
            copies.records.append(as_read(held, wall))
    return copies


def own_registers(local: Local, keys: list[bytes], *, asking: bool) -> OwnCopies:
    """The registers of these keys. The digest of one is the ballot under which it has accepted."""
    found = local.outbox.registers_of(keys)
    damaged, busy = not all(found) and None in found, local.outbox.changes_registers(keys)
    kept: list[bytes] = [register or b"" for register in found] if damaged else found  # type: ignore[assignment]
    copies = OwnCopies(list(map(accepted_in, kept)), list(map(_record_in, kept)) if asking else [])
    if local.promises.ballots:
        busy |= local.promises.ballots.keys() & keys
    if busy or damaged:
        copies.unfit = {p for p, key in enumerate(keys) if key in busy or found[p] is None}
    if b"".join(map(_kind_in, kept)) != VALUED * len(kept):
        wall = local.cluster_wall if asking else 0
        for place, register in enumerate(kept):
            kind = register[0] if register else PLAIN | DELETED
            if kind & LOCKED or (kind & ~AHEAD == PLAIN | EXPIRING and expiry_of(register) <= wall):
                copies.unfit.add(place)
            if kind & AHEAD or kind == BARE:
                copies.ahead.add(place)
            if kind & DELETED or kind == BARE:
                copies.vacant.append(place)
    if local.promises.unverified:
        for place, partition in enumerate(local.routes.partitions(keys)):
            forgotten = local.promises.forgotten(partition)
            if forgotten.time and copies.digests[place] < pack_ballot(forgotten):
                copies.ahead.add(place)
    return copies


def with_versions(local: Local, keys: list[bytes], places: list[int]) -> list[int]:
    """Those of these places whose keys have a live version here."""
    some = places if local.outbox.any_records else ()
    return [place for place in some if place < len(keys) and newest_version(local, keys[place])]
