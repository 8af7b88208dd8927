"""What hashes, lists, sets and sorted sets share: unpacking, ranges, scans and random picks.

Promises: a collection without members is no value, and one that changes keeps its time to live.
Never: draws a random number: a pick follows from the seed that the command brings, and the time.

A collection may stay unpacked through the commands of one round, transaction or script:

    for name, args in commands:
        content = ready_for(name, args, content, room)
        reply, after = function(content, args, now)
        ...
    as_stored(content)

Between the two, `Content.value` may be an `Unpacked`, which commands change in place. So it is given
only to a command whose result cannot be refused for its size. Whoever calls `ready_for` must call
`as_stored` on every content that it hands on.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from hashlib import shake_128
from typing import Any, cast

from kvnode import config
from kvnode.core.functions.content import (
    GONE,
    HASH,
    SYNTAX,
    WRONG_TYPE,
    Content,
    Problem,
    Refused,
    Reply,
)
from kvnode.core.functions.numbers import INT_MAX, cursor_in, integer
from kvnode.core.functions.patterns import matches
from kvnode.protocol.redis.commands import SPECS
from kvnode.protocol.redis.kinds import (
    KIND_NAMES,
    LIST,
    SET,
    ZSET,
    by_score,
    pack_collection,
    unpack_collection,
)

NOT_POSITIVE = Problem("ERR value is out of range, must be positive")
OUT_OF_RANGE = Problem("ERR value is out of range")
NO_OPPOSITE = Problem(f"ERR value is out of range, value must between {-INT_MAX} and {INT_MAX}")
TOO_MANY = Problem(
    f"ERR value is out of range: the reply would have more than {config.PICKED_BYTES_MAX} bytes"
)

_GROUPS = {"hash": HASH, "list": LIST, "set": SET, "sorted-set": ZSET}
_KINDS = {
    name.upper().encode(): _GROUPS[spec.group]
    for name, spec in SPECS.items()
    if spec.group in _GROUPS and spec.first == spec.last == 1 and not spec.numkeys
    if name != "hincrbyfloat"  # its result may be thousands of digits longer than its arguments
}
"""The commands on one collection, and its kind."""
_WITHOUT_VALUE = frozenset(
    b"EXISTS TYPE TTL PTTL EXPIRE PEXPIRE EXPIREAT PEXPIREAT PERSIST".split()
)
"""Commands that only ask whether there is a value."""
ARGUMENT_BYTES = 32
"""The most that an argument adds beside its own bytes: headers, and a score or a sum in its place."""


class Unpacked:
    """The members of a collection, in the place of its packed value."""

    __slots__ = ("_packed", "items", "kind", "ordered", "size")

    def __init__(self, kind: int, items: Any, value: bytes) -> None:
        self.kind = kind
        self.items: Any = dict.fromkeys(items) if kind == SET else items
        self.ordered = True
        """Whether the members of a sorted set stand in their order."""
        self.size = len(value)
        """Invariant: the packed value has at most so many bytes."""
        self._packed: bytes | None = value

    def __len__(self) -> int:
        return self.size

    def change(self, items: Any, *, ordered: bool) -> None:
        """A command has made these of the members."""
        self.items, self.ordered, self._packed = items, self.ordered and ordered, None

    def in_order(self) -> Any:
        """The members, those of a sorted set by their scores."""
        if not self.ordered:
            self.items, self.ordered = by_score(self.items), True
        return self.items

    def pack(self) -> bytes:
        """The value."""
        if self._packed is None:
            self._packed = pack_collection(
                list(self.items) if self.kind == SET else self.in_order()
            )
        self.size = len(self._packed)
        return self._packed


def unpacked_in(content: Content) -> Unpacked | None:
    """The unpacked value of a content; None if it is packed, or there is none."""
    value: object = content.value
    return value if type(value) is Unpacked else None


def as_stored(content: Content) -> Content:
    """The content as it is stored."""
    value = unpacked_in(content)
    return content if value is None else content._replace(value=value.pack())


def ready_for(
    name: bytes, args: Sequence[bytes], content: Content, room: int = config.PAIR_BYTES_CEILING
) -> Content:
    """The content in the form that this command needs. `room`: the most bytes that its value may have."""
    if not content.kind or content.value is None or name in _WITHOUT_VALUE:
        return content
    if _KINDS.get(name) != content.kind:
        return as_stored(content)
    growth = sum(map(len, args)) + ARGUMENT_BYTES * len(args)
    value = unpacked_in(content)
    if value is not None and value.size + growth > room:
        value.pack()  # which makes its size exact
    if len(content.value) + growth > room:
        return as_stored(content)
    if value is None:
        items = unpack_collection(content.kind, content.value)
        if not items:
            return content
        value = Unpacked(content.kind, items, content.value)
        content = content._replace(value=cast(bytes, value))
    value.size += growth
    return content


def unpacked(content: Content, kind: int, *, ordered: bool = True) -> Any:
    """The dict or list that a key of this kind holds, for a set a dict of its members; None without a
    value. Unless they are asked for `ordered`, the members of a sorted set may have any order.
    """
    if content.value is None:
        return None
    if content.kind != kind:
        raise Refused(WRONG_TYPE)
    if (value := unpacked_in(content)) is not None:
        return value.in_order() if ordered else value.items
    items = unpack_collection(kind, content.value)
    if items is None:
        raise Refused(Problem(f"ERR the {KIND_NAMES[kind]} in this key is damaged"))
    return dict.fromkeys(items) if kind == SET else items


def holding(content: Content, kind: int, items: Any, *, ordered: bool = True) -> Content:
    """The content with this dict or list. `ordered`: the members of a sorted set stand in their order."""
    if not items:
        return GONE
    if (value := unpacked_in(content)) is not None:
        value.change(items, ordered=ordered)
        return Content(content.value, content.expires_at, content.flags, kind)
    items = list(items) if kind == SET else items if ordered else by_score(items)
    return Content(pack_collection(items), content.expires_at, content.flags, kind)


def at_least(least: int, text: bytes, problem: Problem = NOT_POSITIVE) -> int:
    """The number in a text, if it is not below `least`."""
    number = integer(text, problem)
    if number < least:
        raise Refused(problem)
    return number


def signed(text: bytes) -> int:
    """The number in a text, if its opposite has 64 bits, too."""
    number = integer(text)
    if number < -INT_MAX:
        raise Refused(NO_OPPOSITE)
    return number


def span(first: int, last: int, length: int) -> slice:
    """From one index to another, both included. Negative ones count from the end."""
    start = max(first + length, 0) if first < 0 else first
    return slice(start, max(last + length + 1 if last < 0 else min(last + 1, length), start))


def scanned(
    args: Sequence[bytes],
    members: Callable[[], Collection[bytes]],
    shown: Callable[[bytes], Iterable[bytes]],
) -> Reply:
    """The reply to HSCAN, SSCAN and ZSCAN: all members that match, at once, and cursor 0."""
    cursor_in(args[0])
    held, pattern = members(), b"*"
    rest = iter(args[1:] if held else ())
    for word in rest:
        value = next(rest, None)
        if value is not None and word.upper() == b"MATCH":
            pattern = value
        elif value is None or word.upper() != b"COUNT" or integer(value) < 1:
            raise Refused(SYNTAX)
    return b"0", tuple(text for each in held if matches(pattern, each) for text in shown(each))


def picked(members: Collection[bytes], count: int, seed: bytes, now: int) -> list[bytes]:
    """So many distinct members at random, or for a negative count so many that may repeat."""
    pool = list(members)
    if count < 0 and pool and -count * (max(map(len, pool)) + 8) > config.PICKED_BYTES_MAX:
        raise Refused(TOO_MANY)
    number = min(count, len(pool)) if count >= 0 or not pool else -count
    number = max(number, 0)
    noise = memoryview(shake_128(b"%b %d" % (seed, now)).digest(8 * number)).cast("Q")
    if count < 0:
        return [pool[draw % len(pool)] for draw in noise]
    for place, draw in enumerate(noise):
        other = place + draw % (len(pool) - place)
        pool[place], pool[other] = pool[other], pool[place]
    return pool[:number]


def pick_options(args: Sequence[bytes], word: bytes) -> tuple[int, bool]:
    """The count of HRANDFIELD or ZRANDMEMBER, and whether this word stands behind it."""
    count = signed(args[0])
    if args[2:] or (args[1:] and args[1].upper() != word):
        raise Refused(SYNTAX)
    if args[1:] and abs(count) > INT_MAX // 2:
        raise Refused(OUT_OF_RANGE)
    return count, bool(args[1:])
