"""Single-decree consensus: what an acceptor keeps, and how a proposer counts. Values only.

Promises: a later ballot sees what an earlier one chose, because their majorities overlap; a node
counts once, however often it answers. Never: knows the time, a key, or what the value means.

    promise   ballot above all promised ─► promised
    accept    ballot not below it       ─► promised, accepted, value; maybe the next ballot promised
    chosen    = accepted under one ballot by a majority; every later ballot finds and keeps it

See Lamport, "Paxos Made Simple" (2001) §2, and Rystsov, "CASPaxos" (2018): a register is changed by
proposing a function of what the promises showed. Epochs of the ring can be decided the same way.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final, Literal

import msgspec
from msgspec import Struct

from kvnode.core.values.store import HOLE, Unreadable, is_hole
from kvnode.protocol.types import NO_BALLOT, Ballot, NodeId, decode_record

Phase = Literal["read", "prepare", "accept"]
"""What a proposer asks of the acceptors. A read comes first where a register may need no ballot."""
READ: Final = "read"
PREPARE: Final = "prepare"
ACCEPT: Final = "accept"


class Register(Struct, frozen=True, array_like=True, gc=False):
    """What one acceptor has promised and accepted."""

    promised: Ballot
    accepted: Ballot
    value: bytes
    """The value accepted last; empty if none was.

    Invariant: `accepted <= promised`, and `value` is empty exactly if `accepted` is NO_BALLOT.
    """


EMPTY = Register(NO_BALLOT, NO_BALLOT, b"")

_FULL = b"\xcf\xcf"
"""Bytes 2 and 11 of a register whose promise is two numbers of 64 bits: it ends at byte 20."""
_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(Register)

encode_register: Callable[[Register], bytes] = _encoder.encode
"""A register as a store keeps it."""
decode_whole_register: Callable[[bytes], Register] = _decoder.decode
"""`decode_register` for bytes that are neither empty nor a hole."""


def decode_register(kept: bytes) -> Register:
    """The register that a store kept; the empty one for no bytes. Raises `Unreadable` for a hole."""
    if kept[:1] == HOLE:
        raise Unreadable
    return _decoder.decode(kept) if kept else EMPTY


def only_promises(old: bytes, new: bytes) -> bool:
    """Whether two encoded registers surely differ in nothing but their promise. It decodes neither,
    and so knows only ballots of full width, which all but one in two billion have.
    """
    return old[20:] == new[20:] and old[2:12:9] == new[2:12:9] == _FULL


def hole_of(kept: bytes) -> bytes:
    """Mark a kept register as a hole: it may have promised or accepted more than is known here."""
    return kept if is_hole(kept) else HOLE + kept


def known_of(kept: bytes) -> Register:
    """All that is known of a register, even if it is a hole."""
    return decode_register(kept.removeprefix(HOLE))


def promise(register: Register, ballot: Ballot) -> Register | None:
    """The register after promising this ballot; None if a higher one was promised.

    The same ballot may be promised again: its proposer has asked twice.
    """
    if ballot < register.promised:
        return None
    return Register(ballot, register.accepted, register.value)


def accept(
    register: Register, ballot: Ballot, value: bytes, following: Ballot = NO_BALLOT
) -> Register | None:
    """The register after accepting this value, and promising the following ballot, if there is one.
    None if a higher ballot was promised.
    """
    if ballot < register.promised:
        return None
    return Register(max(ballot, following), ballot, value)


def adopt(mine: Register, accepted: Ballot, value: bytes) -> Register:
    """The register after learning what another acceptor accepted, if that is later than its own.

    A node that lost its registers gets them back this way.
    """
    if accepted <= mine.accepted:
        return mine
    return Register(max(mine.promised, accepted), accepted, value)


def learn(kept: bytes, promised: Ballot, accepted: Ballot, value: bytes) -> bytes:
    """`adopt` for a register as it is kept, together with a promise. A hole stays a hole."""
    mine = known_of(kept)
    register = adopt(mine, accepted, value)
    register = Register(max(register.promised, promised), register.accepted, register.value)
    if register == mine:
        return kept
    return (HOLE if is_hole(kept) else b"") + encode_register(register)


class Poll(Struct, gc=False):
    """One question to all acceptors, and who has answered it."""

    members: tuple[NodeId, ...]
    need: int
    agreed: set[NodeId]
    outbid: set[NodeId]
    lost: set[NodeId]
    """Acceptors that refused or cannot be reached. If one answers after all, it still counts."""
    sides: tuple[tuple[frozenset[NodeId], int], ...] = ()
    """Both sets of acceptors and their majorities while the partition moves. They replace `need`.
    """

    def agree(self, node: NodeId) -> bool:
        """Count a node's yes. False if it has answered before, or was never asked."""
        if node not in self.members or node in self.agreed or node in self.outbid:
            return False
        self.agreed.add(node)
        return True

    @property
    def enough(self) -> bool:
        """Whether a majority said yes."""
        return self.suffice(self.agreed)

    def suffice(self, nodes: Collection[NodeId]) -> bool:
        """Whether these nodes are a majority, of each set if there are two."""
        if not self.sides:
            return len(nodes) >= self.need
        return all(len(side.intersection(nodes)) >= need for side, need in self.sides)

    @property
    def waiting(self) -> list[NodeId]:
        """The acceptors that can still answer."""
        if not (self.agreed or self.outbid or self.lost):
            return list(self.members)
        return [
            n
            for n in self.members
            if n not in self.agreed and n not in self.outbid and n not in self.lost
        ]

    @property
    def hopeless(self) -> bool:
        """Whether a majority can no longer say yes."""
        return not self.suffice([*self.agreed, *self.waiting])

    def anew(self) -> Poll:
        """The same question, not yet answered by anybody."""
        return Poll(
            members=self.members,
            need=self.need,
            agreed=set(),
            outbid=set(),
            lost=set(),
            sides=self.sides,
        )


def poll_of(
    members: tuple[NodeId, ...], need: int, sides: tuple[tuple[frozenset[NodeId], int], ...] = ()
) -> Poll:
    """A question, not yet answered by anybody."""
    return Poll(members=members, need=need, agreed=set(), outbid=set(), lost=set(), sides=sides)


def acceptable(ballot: Ballot, record: bytes) -> bool:
    """Whether a register can hold these bytes: a record of one version, dated by the ballot of its
    first proposal, which is this one or an earlier one.

    A later date is made up or damaged. Each next ballot would have to be above it, so that one from
    the end of the clock would close the key for ever.
    """
    try:
        versions = decode_record(record)
    except msgspec.MsgspecError:
        return False
    return len(versions) == 1 and versions[0].time <= ballot.time and ballot > NO_BALLOT
