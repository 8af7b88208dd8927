"""Transitions: the rings that can follow a ring. Moves took a step, members left, moves were
cancelled, or members have new addresses.

Promises: the new ring is of the next epoch, and `since` names that epoch for exactly those
partitions whose owners or moves it changes; owners stay distinct. Never: decides which ring comes
next: that is chosen by consensus (`topology/decree.py`).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from kvnode.protocol.ring import Move, Ring
from kvnode.protocol.types import NodeId


def flipped(ring: Ring, partitions: Collection[int]) -> Ring:
    """These partitions have taken their next step. The rest of their moves goes on."""
    epoch = ring.epoch + 1
    owners, since = list(ring.owners), list(ring.since)
    moves: list[Move] = []
    for move in ring.moves:
        p = move.partition
        if p not in partitions:
            moves.append(move)
            continue
        owners[p] = _after_step(owners[p], move.owners)
        since[p] = epoch
        if set(owners[p]) == set(move.owners):
            owners[p] = move.owners
        else:
            moves.append(move)
    return replace(ring, epoch=epoch, owners=tuple(owners), since=tuple(since), moves=tuple(moves))


def _after_step(now: tuple[int, ...], then: tuple[int, ...]) -> tuple[int, ...]:
    """The owners after one step towards `then`: one owner is gained, lost, or both."""
    gained = next((i for i in then if i not in now), None)
    lost = next((i for i in now if i not in then), None)
    if lost is None:
        return now if gained is None else (*now, gained)
    if gained is None:
        return tuple(i for i in now if i != lost)
    return tuple(gained if i == lost else i for i in now)


def cancelled(ring: Ring) -> Ring:
    """All moves are given up, and nobody leaves. Partitions that have moved stay where they are."""
    epoch = ring.epoch + 1
    since = list(ring.since)
    for move in ring.moves:
        since[move.partition] = epoch
    return replace(ring, epoch=epoch, since=tuple(since), moves=(), leaving=(), lost=())


def departed(ring: Ring, gone: Collection[NodeId]) -> Ring:
    """These members, which own nothing, have left."""
    left = [i for i, member in enumerate(ring.members) if member.id not in gone]
    index = {old: new for new, old in enumerate(left)}
    return replace(
        ring,
        epoch=ring.epoch + 1,
        members=tuple(ring.members[i] for i in left),
        owners=tuple(tuple(index[i] for i in owners) for owners in ring.owners),
        moves=tuple(
            Move(move.partition, tuple(index[i] for i in move.owners)) for move in ring.moves
        ),
        leaving=tuple(node for node in ring.leaving if node not in gone),
        lost=tuple(node for node in ring.lost if node not in gone),
        removed=(*ring.removed, *(member for member in ring.members if member.id in gone)),
    )


def readdressed(ring: Ring, addresses: Mapping[NodeId, str]) -> Ring:
    """These members have new addresses. A partition that one of them is taking over begins anew, as
    the disk may be a copy that lacks some of it.
    """
    epoch = ring.epoch + 1
    since = list(ring.since)
    for move in ring.moves:
        if ring.step(move).gained in addresses:
            since[move.partition] = epoch
    members = tuple(replace(m, address=addresses.get(m.id, m.address)) for m in ring.members)
    return replace(ring, epoch=epoch, members=members, since=tuple(since))


def idle(ring: Ring) -> list[NodeId]:
    """Leaving members that have no place now, and get none by any move."""
    used = {i for owners in ring.owners for i in owners} | {
        i for move in ring.moves for i in move.owners
    }
    return [
        member.id
        for i, member in enumerate(ring.members)
        if member.id in ring.leaving and i not in used
    ]


def changed(old: Ring, new: Ring) -> frozenset[int]:
    """The partitions whose owners or moves differ between two rings."""
    if old.branch != new.branch:
        return frozenset(range(new.q))
    return frozenset(p for p in range(new.q) if old.since[p] != new.since[p])
