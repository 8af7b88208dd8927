"""The checker of size limits: an atomic unit has Redis' result, or is refused and changes nothing.

Promises: it judges one client that is alone on its keys, by a small Redis of collections. Never: knows
a limit, or uses `kvnode/core/functions`: a mistake there would be made twice, and pass.

A unit is a command, a MULTI, a script, or one call of a script under `pcall`.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from typing import Any, NamedTuple, TypeAlias

from kvnode.sim.judge.redis import MAYBE_DONE, ErrorReply, Words
from kvnode.sim.judge.search import FOREVER, Interval, Model, Search

Collections: TypeAlias = dict[bytes, tuple[bytes, ...]]
"""Key -> its elements; those of a set, a hash or a sorted set in byte order. A field is its own value,
all scores are 0, and a string is the parts that were appended."""

UNORDERED = (b"SMEMBERS", b"HVALS", b"SUNION")
READS = (*UNORDERED, b"LRANGE", b"ZRANGE", b"HMGET", b"SRANDMEMBER", b"STRLEN", b"EXISTS")


class AtomicUnit(NamedTuple):
    """Commands that take effect together or not at all."""

    commands: Sequence[Words]
    replies: list[Any] | ErrorReply
    """One for each command, or one error for all."""

    @property
    def unknown(self) -> bool:
        """Whether it may take effect at any later time."""
        return isinstance(self.replies, ErrorReply) and self.replies.text.startswith(MAYBE_DONE)

    @property
    def refused(self) -> bool:
        """Whether it has an error that another attempt would have, too."""
        error = self.replies
        return isinstance(error, ErrorReply) and error.text.startswith(("ERR", "EXECABORT"))


def first_unexplained(units: Sequence[AtomicUnit]) -> AtomicUnit | None:
    """The first unit whose replies Redis would not give after those before it."""
    history = [
        Interval(
            op=unit, invoked=at, ended=FOREVER if unit.unknown else at, answered=not unit.unknown
        )
        for at, unit in enumerate(units)
        if unit.unknown or isinstance(unit.replies, list)
    ]
    return Search(history, CollectionsModel()).unexplained()


def writes_behind_refusals(pipeline: Sequence[AtomicUnit]) -> Iterator[AtomicUnit]:
    """The writes of a pipeline that were made although a read of their key was refused before."""
    unread = set()
    for unit in pipeline:
        name, key, *_ = unit.commands[0]
        if name in READS and unit.refused:
            unread.add(key)
        elif name not in READS and key in unread and isinstance(unit.replies, list):
            yield unit


class CollectionsModel(Model[AtomicUnit, Collections]):
    """The small Redis of collections."""

    def __init__(self) -> None:
        self.initial = {}

    def apply(self, op: AtomicUnit, state: Collections) -> Collections | None:
        store = dict(state)
        replies = [(_read if words[0] in READS else _write)(words, store) for words in op.commands]
        fits = op.unknown or (
            len(replies) == len(op.replies) and all(map(_agrees, op.commands, replies, op.replies))
        )
        return {key: elements for key, elements in store.items() if elements} if fits else None

    def fingerprint(self, state: Collections) -> Hashable:
        return frozenset(state.items())


def _agrees(words: Words, expected: Any, reply: Any) -> bool:
    if isinstance(reply, list) and words[0] == b"SRANDMEMBER":
        count = -int(words[2]) if expected else 0
        return len(reply) == count and set(reply) <= set(expected)
    if isinstance(reply, list) and words[0] in UNORDERED:
        reply = sorted(reply)
    return bool(reply == expected)


def _read(words: Words, store: Collections) -> Any:
    elements = store.get(words[1], ())
    match words:
        case (b"LRANGE" | b"ZRANGE", _, b"0", b"-1") | (b"SRANDMEMBER", _, _):
            return list(elements)
        case (b"SMEMBERS" | b"HVALS" | b"SUNION", *keys):
            return sorted({member for key in keys for member in store.get(key, ())})
        case (b"HMGET", _, *fields):
            return [field if field in elements else None for field in fields]
        case (b"STRLEN", _):
            return sum(map(len, elements))
        case (b"EXISTS", *keys):
            return sum(bool(store.get(key)) for key in keys)
    raise ValueError(f"the checker does not know {words}")


def _write(words: Words, store: Collections) -> Any:
    name, key, *args = words
    old = store.get(key, ())
    match name:
        case b"RPUSH":
            store[key] = (*old, *args)
            return len(store[key])
        case b"APPEND":
            store[key] = (*old, *args)
            return sum(map(len, store[key]))
        case b"SADD" | b"HSET" | b"ZADD":
            added = args if name == b"SADD" else args[1::2]
            store[key] = tuple(sorted({*old, *added}))
            return len(store[key]) - len(old)
        case b"LTRIM":
            store[key] = old[int(args[0]) :]
            return b"OK"
        case b"LPOP":
            store[key] = old[int(args[0]) :]
            return list(old[: int(args[0])]) or None
        case b"LREM":
            store[key] = tuple(element for element in old if element != args[1])
            return len(old) - len(store[key])
        case b"DEL":
            return sum(bool(store.pop(each, ())) for each in (key, *args))
        case b"COPY":
            if old:
                store[args[0]] = old
            return int(bool(old))
        case b"SUNIONSTORE":
            store[key] = tuple(_read((b"SUNION", *args), store))
            return len(store[key])
        case b"PUBLISH":
            return 0
    raise ValueError(f"the checker does not know {words}")
