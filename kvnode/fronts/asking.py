"""What a client's command asks of the node, in the words that all front doors share.

Promises: every command becomes one of these plain values. Never: says how a request is carried out.

The core and the shell see only the four that need them: `Run`, `Gets`, `Walk` and `Ask`. The others
say how the replies become one, and `pipeline.py` takes care of them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple, TypeAlias

from msgspec import Struct

from kvnode.core.functions import Problem, Reply
from kvnode.protocol.types import STRONG

NOT_SURE = "UNSURE"
"""The first word of an error that leaves open whether the command was carried out. It is no word of
Redis, because its clients would repeat the command by themselves."""


class Run(Struct, frozen=True, gc=False):
    """Apply a function of `kvnode.core.functions` to one key."""

    key: bytes
    function: bytes
    args: tuple[bytes, ...] = ()
    mode: int = STRONG


class Gets(Struct, frozen=True, gc=False):
    """GET of several valid keys that differ, side by side. The answer is a tuple of their replies.

    It takes one number for each key, and is answered under the first.
    """

    keys: tuple[bytes, ...]
    mode: int = STRONG


class Walk(NamedTuple):
    """One page of the keys. The answer is the next cursor, 0 at the end, and a tuple of keys."""

    cursor: int = 0
    most: int = 10
    """About how many keys to look at."""
    pattern: bytes = b"*"
    """Only keys that match it (`patterns.matches`)."""
    kind: bytes = b""
    """Only keys of this type, as TYPE names it; empty for all."""
    anywhere: bool = False
    """Begin at a random place instead of the cursor."""
    shuffled: bool = False
    """Give the keys in random order."""


class Ask(NamedTuple):
    """Something that only the node knows, or does: INFO, TIME, WAIT, FLUSHALL."""

    name: bytes
    args: tuple[bytes, ...] = ()


Question: TypeAlias = Run | Gets | Walk | Ask


class Known(NamedTuple):
    """The reply is known already."""

    reply: Reply


class Fan(NamedTuple):
    """Several runs side by side, and what their replies are together."""

    runs: tuple[Run, ...]
    join: Callable[[Sequence[Reply]], Reply]


class Then(NamedTuple):
    """A request, and the one that follows from its reply."""

    first: Request
    then: Callable[[Reply], Request]
    keys: frozenset[bytes] = frozenset()
    """Keys that later requests use."""


Request: TypeAlias = "Question | Known | Fan | Then"


def keys_of(request: Request) -> frozenset[bytes] | None:
    """The keys that a request uses; None if it may depend on any."""
    match request:
        case Run(key):
            return frozenset((key,))
        case Gets(keys):
            return frozenset(keys)
        case Fan(runs):
            return frozenset([run.key for run in runs])
        case Then(first, _, keys):
            used = keys_of(first)
            return None if used is None else used | keys
        case Known():
            return frozenset()
        case Walk() | Ask():
            return None


def first_problem(replies: Sequence[Reply]) -> Problem | None:
    """What went wrong first, if anything did."""
    return next((reply for reply in replies if isinstance(reply, Problem)), None)
