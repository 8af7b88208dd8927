"""Faults inside a node, as values: what is broken, by how much, and for how long.

Promises: one value describes a fault to every node that it concerns, and each node finds its own
part in it. Never: lasts without an end. `faultkinds.py` has the kinds, and `shell/faults.py`
says what a node does with them.

    partition  n1,n2 | n3,n4,n5     both sides drop what crosses; one way: only what n1 and n2 send
    delay ...  n1 > n2              what n1 sends to n2, or to every member if none is named
    slow-disk  n1                   the commits of a node; `skew` is about its clock
"""

from __future__ import annotations

from collections.abc import Collection
from random import Random
from typing import Annotated

from msgspec import Meta, Struct

from kvnode import config
from kvnode.protocol.faultkinds import FAULT_KINDS, LINKS, LOSE_WRITES, PARTITION, FaultKind
from kvnode.protocol.rules import EpochRule, Role, Rules
from kvnode.protocol.types import NodeId
from kvnode.protocol.wire import Count, Rid, Text, Wire

NodeNames = Annotated[tuple[NodeId, ...], Meta(max_length=config.MEMBERS_MAX)]


class Fault(Struct, frozen=True, array_like=True, gc=False):
    """Something that is wrong in one or more nodes because someone ordered it."""

    id: Annotated[str, Meta(min_length=1, max_length=64)]
    kind: Text
    nodes: NodeNames
    """The nodes that have it; for a partition, one side."""
    peers: NodeNames = ()
    """The nodes that these send to; for a partition, the other side."""
    amount: float = 0.0
    """A share, milliseconds, or items a second."""
    jitter_ms: float = 0.0
    """By how much a delay may differ from frame to frame."""
    one_way: bool = False
    """For a partition: only what `nodes` send is lost."""
    since: Count = 0
    """When it began, in wall ms of the node that tells it."""
    expires_at: Count = 0
    """When that node will end it, in its wall ms."""

    def concerns(self, node: NodeId) -> bool:
        """Whether this node has a part in the fault."""
        return node in self.nodes or (self.kind == PARTITION and node in self.peers)

    def cuts(self, sender: NodeId, receiver: NodeId) -> bool:
        """Whether the fault is a partition that stops what `sender` says to `receiver`."""
        if self.kind != PARTITION:
            return False
        if sender in self.nodes and receiver in self.peers:
            return True
        return not self.one_way and sender in self.peers and receiver in self.nodes

    def strikes(self, sender: NodeId, receiver: NodeId) -> bool:
        """Whether the fault strikes frames from one node to the other, at the sender's end."""
        return (
            self.kind in LINKS
            and sender in self.nodes
            and (not self.peers or receiver in self.peers)
        )


class SetFault(Wire, frozen=True, tag=13):
    """Orders a fault for this long. Answered with the fault as it is now in force."""

    rules = Rules(Role.ADMIN, EpochRule.NONE)

    rid: Rid
    fault: Fault
    for_ms: Count
    deadline: Count = 0
    """Wall ms of the receiver's steady clock after which the order is void, as far as the sender
    knows that clock; otherwise 0. Without it a node that was paused would begin the fault long
    after it was wanted."""


class HealFault(Wire, frozen=True, tag=14):
    """Ends the fault of this id, or all if it is empty. Answered with the faults that were ended."""

    rules = Rules(Role.ADMIN, EpochRule.NONE)

    rid: Rid
    id: Text


class ListFaults(Wire, frozen=True, tag=15):
    """Asks which faults are in force. Every node answers, whether or not it allows faults."""

    rules = Rules(Role.READ, EpochRule.NONE)

    rid: Rid


class FaultList(Wire, frozen=True, tag=29):
    """The faults of the node that answers."""

    rules = Rules(Role.NODE, EpochRule.NONE)

    rid: Rid
    faults: tuple[Fault, ...]


FaultOrder = SetFault | HealFault | ListFaults


def lost_marker(fault: Fault) -> bytes:
    """The text in each key whose writes a fault of kind `LOSE_WRITES` discards."""
    return f"{LOSE_WRITES}:{fault.id}:lost:".encode()


NEVER_USED = 0xC1
"""The one byte that has no meaning in msgpack."""


def spoilt(frame: bytes | bytearray, start: int, rng: Random) -> bytes:
    """The frame with damage in its batch, which begins at `start`, so that nobody can read it.

    Flipping a byte inside a value would give another valid value, for frames have no checksum but
    TCP's. So the batch is cut short, or begins with a byte that has no meaning, and noise follows.
    """
    assert 0 < start < len(frame)
    noisy = bytearray(frame)
    for _ in range(rng.randint(1, 8)):
        noisy[rng.randrange(start, len(noisy))] = rng.randrange(256)
    if rng.random() < 0.5:
        noisy[start] = NEVER_USED
        return bytes(noisy)
    return bytes(frame[: rng.randrange(start, len(frame))])


def problem_of(fault: Fault, members: Collection[str]) -> str:
    """Why there can be no such fault, as a sentence; empty when there can."""
    kind = FAULT_KINDS.get(fault.kind)
    if kind is None or not kind.is_inside:
        known = ", ".join(name for name, row in FAULT_KINDS.items() if row.is_inside)
        return f"there is no fault {fault.kind!r}: {known}"
    strangers = [node for node in (*fault.nodes, *fault.peers) if node not in members]
    if strangers:
        return f"{', '.join(strangers)}: no such node in this cluster"
    if not fault.nodes:
        return "a fault needs at least one node"
    both = set(fault.nodes) & set(fault.peers)
    if both:
        return f"{', '.join(sorted(both))} cannot be on both sides"
    if fault.kind == PARTITION and not fault.peers:
        return "a partition has two sides"
    if fault.peers and fault.kind not in LINKS:
        return f"{fault.kind} applies to one node, not to a link between two"
    return _amount_problem(fault, kind)


def _amount_problem(fault: Fault, kind: FaultKind) -> str:
    amount = kind.amount
    if amount is not None and not amount.allows(fault.amount):
        return f"{kind.name} takes {amount.range}, not {amount.unit.write(fault.amount)}"
    if amount is None or not amount.jitter:
        return f"{kind.name} has no jitter" if fault.jitter_ms else ""
    if not 0 <= fault.jitter_ms <= fault.amount:
        return f"the jitter must not exceed the {kind.name}"
    return ""


def time_problem(for_ms: int) -> str:
    """Why a fault cannot last so long, as a sentence; empty when it can."""
    if not 1 <= for_ms <= config.FAULT_FOR_MS_MAX:
        return f"a fault lasts from 1ms to {config.FAULT_FOR_MS_MAX // 3_600_000}h"
    return ""
