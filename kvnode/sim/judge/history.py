"""Histories: what clients asked for and what they were told, in words that a checker understands.

Promises: histories are plain values, from the simulator or from a real cluster. They do not show
how they were made. Never: contain more than a client could know, except what disks held at some
moment.
"""

from __future__ import annotations

from enum import Enum
from typing import NamedTuple

from msgspec import Struct

from kvnode.protocol.authors import Name
from kvnode.protocol.types import Actor, Past, Record, Time, Version

NAMELESS = Name(0, 0)


class Dot(NamedTuple):
    """The name of a version."""

    actor: Actor
    time: Time


def dot_of(version: Version) -> Dot:
    """A version's name."""
    return Dot(version.actor, version.time)


def name_of(version: Version) -> Name:
    """The name of the write that made a version. It is the same for every attempt at the write."""
    return Name(version.author, version.number)


class Fate(Enum):
    """What a client knows of its operation."""

    OK = "ok"
    """It was done."""
    FAILED = "failed"
    """It was not done, and never will be."""
    UNKNOWN = "unknown"
    """Nobody can say: the client was told so, or was never told anything."""


class Op(Struct, frozen=True, kw_only=True):
    """One operation of one client on one key."""

    number: int
    client: str
    key: bytes
    reads: bool
    """A get, or a row of a scan; otherwise a write."""
    value: bytes | None = None
    """The value that was written; None for a delete. Each value of a key is written by one
    operation and its retries."""
    quorum: bool = False
    """Whether it is in mode `quorum`: it sees all others in that mode, and they see it."""
    given: Past | None = None
    """The past that its context names. None for a write without a context, which covers what its
    coordinator holds."""
    saw: frozenset[Dot] = frozenset()
    """The versions from which its context came."""
    covers_nothing: bool = False
    """Whether the write leaves everything beside it, because it asked for siblings."""
    plain: bool = False
    """Whether it is to replace all earlier writes of its client: it has no context or condition."""
    name: Name = NAMELESS
    """The name of the write, the same in each attempt."""
    invoked: int = 0
    ended: int | None = None
    """When the client was told; None if it never was."""
    outcome: Fate = Fate.UNKNOWN
    dot: Dot | None = None
    """The version that an acknowledged write made; None if an earlier attempt had been written over
    by then."""
    past: Past | None = None
    """The past of that version."""
    acked: int = 0
    """How many owners hold it durably, as the client was told."""
    shown: Record = ()
    """What an answered read showed."""
    held_then: tuple[Record, ...] | None = None
    """What each owner durably held when the client was told; None if nobody could look."""
    kept_then: tuple[Record, ...] = ()
    """What each other node durably kept for owners at that moment."""
