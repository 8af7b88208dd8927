"""What a message declares beside its fields: who may send it, its epoch rule, and its validation.

Promises: a message without `rules` does not load. Never: enforces them. `auth/guard.py` does that for the
role, `core/topology/gate.py` for the epoch, and `core/admission/judge.py` calls `validate`.
"""

from __future__ import annotations

from enum import Enum, IntEnum, auto
from typing import NamedTuple, Protocol

from kvnode.protocol.ring import Member, Ring
from kvnode.protocol.types import Ballot, NodeId


class Role(IntEnum):
    """What an identity may do. Each role includes those before it."""

    READ = 1
    """Read keys, and look at the cluster."""
    WRITE = 2
    """Write and delete keys."""
    ADMIN = 3
    """Change the cluster. Each such action is logged with the name of its identity."""
    NODE = 4
    """Speak as a member."""

    def __str__(self) -> str:
        return self.name.lower()


class EpochRule(Enum):
    """What the field `epoch` must equal before a member's message is acted on."""

    KEY = auto()
    """The epoch in which the owners of its `key` changed last."""
    PARTITION = auto()
    """The same for its `partition`."""
    EACH_KEY = auto()
    """It only waits for a later ring. Its handler compares `epochs`, key by key."""
    RING = auto()
    """The epoch of the receiver's ring."""
    HANDLER = auto()
    """Its handler compares the epoch, and answers a mismatch in its own way."""
    NONE = auto()
    """The message does not depend on who owns a key."""


class Rules(NamedTuple):
    """How a node treats one type of message."""

    role: Role
    """The least role that may send it."""
    epoch: EpochRule
    control: bool = False
    """Whether it travels in the control lane, and is handled first in a turn."""
    from_strangers: bool = False
    """Whether a node that is no member may send it."""


class Checks(Protocol):
    """The parts of a validation that need the receiver's clock or ring. A text says what is wrong."""

    me: NodeId

    def dated(self, *ballots: Ballot) -> str:
        """Ballots must not be from the far future."""

    def registers(self, registers: list[bytes]) -> str:
        """Encoded registers must have a value and a sound head."""

    def member(self, member: Member) -> str:
        """A member must be one that a ring can have."""

    def epoch(self, epoch: int) -> str:
        """An epoch must be one that the cluster can have reached."""

    def ring(self, sender: NodeId, ring: Ring) -> str:
        """A newer ring must be able to follow the receiver's."""

    def holds_ring(self, branch: int, epoch: int) -> bool:
        """Whether this is the receiver's ring."""

    def next_ring(self, value: bytes) -> str:
        """An encoded ring must be able to follow the receiver's directly."""

    def accepted_ring(self, accepted: Ballot, value: bytes) -> str:
        """The same for what a voter has accepted, if anything."""
