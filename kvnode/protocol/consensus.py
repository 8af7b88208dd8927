"""Messages by which members agree on the value of a register.

Promises: each ballot carries a deadline by the receiver's own clock, and each reply names its
question.
Never: are accepted from a client.

    PrepareRegisters ─► Votes          no lower ballot will be accepted; here is what was accepted last
    AcceptRegisters ─► Votes           these values are accepted under their ballots, durably
    WantRegister                       a round waits its turn; it is not answered
    Prepare ─► Promised, Accept ─► Accepted, either ─► Outbid      the same for one key, in protocol 2
    ReadRegister ─► RegisterRead       what was promised and accepted: a majority that agrees needs no ballot
    ReapRegister ─► RegisterReapAnswer a deleted register goes once all owners hold just its tombstone
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, TypeAlias

from msgspec import Meta, Struct

from kvnode import config
from kvnode.protocol.types import NO_BALLOT, Ballot, Time, WireKey
from kvnode.protocol.wire import Blob, Count, Digest, Rid, Text, Wire

Partitions: TypeAlias = Annotated[tuple[Count, ...], Meta(max_length=config.SLOTS_MAX)]
COLUMN = Meta(max_length=config.BATCH_KEYS_MAX)
"""A batch carries its keys, and what belongs to each, as parallel lists."""
Keys: TypeAlias = Annotated[list[WireKey], COLUMN]
Counts: TypeAlias = Annotated[list[Count], COLUMN]


class PrepareRegisters(Wire, frozen=True, tag=140):
    """Asks to accept no ballot below this one for these keys, and for what was accepted last."""

    rid: Rid
    epoch: Count
    """The latest of `epochs`."""
    deadline: Count
    """Wall ms of the receiver's steady clock, after which it must not act on this."""
    keys: Keys
    epochs: Counts
    """For each key the epoch in which its owners changed last."""
    ballot: Ballot
    accepted: Annotated[list[Digest], COLUMN]
    """For each key the ballot under which the sender has accepted its value, packed."""
    ranks: Counts
    """When each request began. The receiver's own later requests let its round go first."""


class AcceptRegisters(Wire, frozen=True, tag=141):
    """Asks to keep each of these registers, unless a higher ballot was promised than it has accepted.
    The first fields are those of `PrepareRegisters`.
    """

    rid: Rid
    epoch: Count
    deadline: Count
    keys: Keys
    epochs: Counts
    registers: Annotated[list[Blob], COLUMN]
    """Encoded as a store keeps them. One may promise a ballot for the sender's next write."""
    checksum: Count
    """CRC-32 of the keys and then the registers."""


class Verdict(IntEnum):
    """What an acceptor has done with one key."""

    YES = 0
    OUTBID = 1
    REFUSED = 2
    STALE = 3
    """The key's owners have changed in a ring that the sender lacks."""


class KeyVote(Struct, frozen=True, array_like=True, gc=False):
    """What an acceptor has to say of one key of a batch."""

    place: Count
    verdict: Verdict
    promised: Ballot = NO_BALLOT
    """The higher ballot; or, with a promise for a register without a value, one from just before."""
    accepted: Ballot = NO_BALLOT
    record: Blob = b""
    """With a promise: what was accepted last."""
    newest: Time = 0
    """If the register has no value: the time of the key's newest live version here, or 0."""
    reason: Text = ""


class Votes(Wire, frozen=True, tag=142):
    """The answer to a batch. Each key without a vote has a yes, and holds what a Prepare named."""

    rid: Rid
    votes: Annotated[list[KeyVote], COLUMN]


class WantRegister(Wire, frozen=True, tag=143):
    """The sender's round for this key waits for another node's. Later requests let it go first."""

    key: WireKey
    rank: Count


class Prepare(Wire, frozen=True, tag=66):
    """Asks to accept no ballot below this one, and for what was accepted last."""

    rid: Rid
    epoch: Count
    key: WireKey
    ballot: Ballot
    deadline: Count
    """Wall ms of the receiver's steady clock, after which it must not act on this."""
    began: Count = 0
    """When the request began. The receiver's own later requests let this round go first."""


class Promised(Wire, frozen=True, tag=67):
    """The promise is made and durable. Tells what was accepted last, and under which ballot."""

    rid: Rid
    accepted: Ballot
    record: Blob
    earlier: Time = 0
    """If nothing was accepted: the time of the ballot that was promised before, or 0."""
    newest: Time = 0
    """If the register has no value: the time of the key's newest live version here, or 0."""


class Accept(Wire, frozen=True, tag=68):
    """Asks to accept this value, unless a higher ballot was promised."""

    rid: Rid
    epoch: Count
    key: WireKey
    ballot: Ballot
    record: Blob
    deadline: Count
    next: Ballot = NO_BALLOT
    """Who accepts the value also promises this ballot, for the sender's next write of the key."""


class Accepted(Wire, frozen=True, tag=69):
    """The value is accepted and durable."""

    rid: Rid


class Outbid(Wire, frozen=True, tag=70):
    """The request was refused, because this higher ballot was promised."""

    rid: Rid
    promised: Ballot


class ReadRegister(Wire, frozen=True, tag=71):
    """Asks what was promised and accepted for a key."""

    rid: Rid
    epoch: Count
    key: WireKey
    floor: bool = False
    """Whether a register that is not there is to tell the floor as its promise."""


class RegisterRead(Wire, frozen=True, tag=72):
    """What was promised and accepted, all of it durable."""

    rid: Rid
    promised: Ballot
    accepted: Ballot
    record: Blob
    newest: Time = 0
    """As in `Promised`."""


class RegisterRow(Struct, frozen=True, array_like=True, gc=False):
    """A key, and what was accepted for it."""

    key: WireKey
    accepted: Ballot
    record: Blob
    promised: Ballot = NO_BALLOT
    """Told only to one of many owners that lost its registers (`core/registers/recovery/rejoin.py`)."""


class ReapRegister(Wire, frozen=True, tag=75):
    """Asks whether exactly this tombstone is held, and nothing was promised since. If `drop` is
    set, it is to be dropped then.
    """

    rid: Rid
    epoch: Count
    key: WireKey
    ballot: Ballot
    deadline: Count
    drop: bool


class RegisterReapAnswer(Wire, frozen=True, tag=76):
    """Whether exactly that was held, durably."""

    rid: Rid
    same: bool
