"""Floors: the lowest ballot that a partition accepts for a register which does not exist.

Promises: after a register was reaped, no ballot up to that of its tombstone is promised or accepted
for any absent register of the partition; the floor is durable together with the reaping.
Never: sinks.

Reaped registers are not remembered one by one; the floor stands in for all of them. Without it a
late proposer, or one with a slow clock, could write a value *below* a tombstone that another owner
still has, and the tombstone would win over a newer write. A proposer that meets the floor tries
again with a higher ballot. See Rystsov, "CASPaxos" (2018) §3.1, which uses an age that proposers
carry instead.
"""

from __future__ import annotations

import msgspec

from kvnode.core.state.outbox import Outbox
from kvnode.core.values.consensus import PackedBallot, Register, decode_register, pack_ballot
from kvnode.protocol.redis.databases import split_key
from kvnode.protocol.types import NO_BALLOT, Ballot, WallMillis, time_to_wall

FLOOR = "floor:"
"""The name of the fact that keeps a partition's floor, before the partition's number."""
REAPED = "reaped:"
"""The same for the time of the last deletion whose register was dropped."""
_decode_ballot = msgspec.msgpack.Decoder(Ballot).decode


def floor_of(outbox: Outbox, partition: int) -> Ballot:
    """The floor of a partition; below every ballot if nothing was reaped."""
    kept = outbox.fact(f"{FLOOR}{partition}")
    return _decode_ballot(kept) if kept else NO_BALLOT


def highest_floor(outbox: Outbox, partitions: int) -> PackedBallot:
    """The highest floor of all partitions."""
    if not outbox.highest_floor:
        outbox.highest_floor = pack_ballot(max(floor_of(outbox, p) for p in range(partitions)))
    return outbox.highest_floor


def raise_floor(outbox: Outbox, partition: int, ballot: Ballot) -> None:
    """Raise the floor to this ballot, if it is lower."""
    if ballot > floor_of(outbox, partition):
        if outbox.highest_floor:
            outbox.highest_floor = max(outbox.highest_floor, pack_ballot(ballot))
        outbox.note(f"{FLOOR}{partition}", msgspec.msgpack.encode(ballot))


def reaped_until(outbox: Outbox, partition: int, key: bytes) -> WallMillis:
    """When the last register was deleted that may have been this key's, and was dropped; 0 for none.

    With it went the names of the writes that it knew.
    """
    names = f"{REAPED}{partition}", _reaped_in_cache(partition, key)
    return max(int(outbox.fact(name) or b"0") for name in names)


def note_reaped(
    outbox: Outbox, partition: int, key: bytes, ballot: Ballot, *, cached: bool
) -> None:
    """A register that was deleted under this ballot is being dropped. A cache has a time of its own:
    that is so recent that it would make the retried writes of all databases indeterminate.
    """
    name = _reaped_in_cache(partition, key) if cached else f"{REAPED}{partition}"
    died = time_to_wall(ballot.time)
    if died > int(outbox.fact(name) or b"0"):
        outbox.note(name, str(died).encode())


def _reaped_in_cache(partition: int, key: bytes) -> str:
    return f"{REAPED}{partition}:{split_key(key)[0]}"


def for_ballots(outbox: Outbox, partition: int, key: bytes) -> Register:
    """The register that a ballot for this key meets. Raises `Unreadable`.

    One without a value has promised the floor. It may have made a lower promise before that: a
    taker promises while it copies, and the floor comes with the copy.
    """
    register = decode_register(outbox.register(key))
    if register.value:
        return register
    return with_floor(outbox, partition, register)


def with_floor(outbox: Outbox, partition: int, register: Register) -> Register:
    """A register without a value, as a ballot meets it."""
    return Register(max(register.promised, floor_of(outbox, partition)), NO_BALLOT, b"")
