"""Transactions as their clients saw them, and a small Redis of several keys that replays them.

Promises: it knows the commands below as Redis documents them. Never: uses `kvnode/core/functions`:
a mistake there would be made twice, and pass.

A command outside of MULTI is a transaction of one command. A value of `SET ... PX` may vanish at any
moment, and one of `EXPIRE` within its window (`redis.py`). Here `PXAT` names the earliest time of the
history at which it may. Of two such values, no transaction finds the earlier one alive and the later
one expired.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple, TypeAlias

from msgspec import Struct
from msgspec.structs import replace

from kvnode.protocol import causes
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.redis import (
    MAYBE_DONE,
    NEVER,
    NO_NUMBER,
    NO_REPLY,
    NOT_DONE,
    TTL_UNITS,
    ErrorReply,
    Window,
    Words,
    WrongClock,
    window_of,
)
from kvnode.sim.judge.search import FOREVER

Reply: TypeAlias = "bytes | int | ErrorReply | list[Reply] | None"

READS = (b"GET", b"MGET", b"EXISTS")
FORGET = b"FORGET"
"""A delete that tells nothing of the old value."""
ENDED = b"\0"
"""Before a key, in a store: the value that has expired under that key."""
NO_SUCH_KEY = ErrorReply("ERR no such key")
ANSWERS = ("no such key", "not an integer")
"""An error of Redis with these words says something of a value, and is checked as an answer."""


class Value(NamedTuple):
    """What a key holds."""

    data: bytes
    ends: Window = NEVER
    due: int = 0
    """The time of its `PXAT`; 0 if that is not known."""


Store: TypeAlias = dict[bytes, Value]


class Transaction(Struct, frozen=True, kw_only=True, eq=False):
    """Commands that take effect at one moment. Times are tenths of a millisecond."""

    client: str
    commands: tuple[Words, ...]
    told: list[Reply] | ErrorReply | None
    """A reply for each command, or one error for all. None if WATCH stopped it."""
    invoked: int
    ended: int
    watched: Mapping[bytes, bytes | None] = {}
    """Key -> what its client read after WATCH. The transaction is only done while that is there."""
    follows: Transaction | None = None
    """The transaction before it in the same packet."""
    one_time: bool = True
    """Whether the expiry of all its keys is judged at one time."""
    ends: Window = NEVER
    """For EXPIRE: when the time ends that it sets."""
    lingers: bool = True
    """Whether, with an unknown outcome, it may still take effect after its end."""

    @property
    def fate(self) -> Fate:
        """What the client knows."""
        if isinstance(self.told, list):
            return Fate.OK
        unknown = self.told is not None and self.told.text.startswith(MAYBE_DONE)
        return Fate.UNKNOWN if unknown else Fate.FAILED

    @property
    def writes(self) -> bool:
        """Whether it may change a key."""
        return any(words[0] not in READS for words in self.commands)

    @property
    def possible(self) -> bool:
        """Whether it has, or may have, a place in the order."""
        return self.fate is Fate.OK or (self.fate is Fate.UNKNOWN and self.writes)

    @property
    def requires(self) -> Transaction | None:
        """The latest transaction of its packet that is done before it, if it is done itself.

        A connection that breaks leaves a prefix of what it sent. `UNSURE` promises no order.
        """
        earlier = self.follows
        while earlier is not None and not (
            earlier.fate is Fate.OK or (earlier.told == NO_REPLY and earlier.writes)
        ):
            earlier = earlier.follows
        return earlier


def with_window(transaction: Transaction, clocks: Sequence[WrongClock]) -> Transaction:
    """An EXPIRE with the window in which its time ends. Any other transaction stays as it is."""
    words = transaction.commands[0]
    if words[0] not in TTL_UNITS:
        return transaction
    ended = transaction.ended if transaction.fate is Fate.OK else FOREVER
    return replace(transaction, ends=window_of(words, transaction.invoked, ended, clocks))


def is_answer(reply: Reply) -> bool:
    """Whether a reply says that its command was carried out. An error that nobody expects does, and
    then fits no order.
    """
    if not isinstance(reply, ErrorReply):
        return True
    of_mode = any(
        cause.appears_in(reply.text) for cause in (causes.EVENTUAL_KEY, causes.STRONG_KEY)
    )
    if reply.text.startswith("ERR") and (of_mode or any(words in reply.text for words in ANSWERS)):
        return True
    return not reply.text.startswith((*MAYBE_DONE, *NOT_DONE, "EXECABORT"))


def replay(transaction: Transaction, before: Store) -> Store | None:
    """The store after a transaction. None if its client would have been told something else."""
    if any(_data(before, key) != data for key, data in transaction.watched.items()):
        return None
    for key, value in before.items():
        overdue = value.ends[1] < transaction.invoked and transaction.one_time
        if overdue and any(key in words for words in transaction.commands):
            return None
    store = dict(before)
    if ended := [key for key in store if key.startswith(ENDED)]:
        if transaction.one_time and _sees_two_times(transaction, store):
            return None
        written = {
            word for words in transaction.commands if words[0] not in READS for word in words
        }
        for key in ended:
            if key.removeprefix(ENDED) in written:
                del store[key]
    replies = [execute(words, store, transaction.ends) for words in transaction.commands]
    return None if transaction.fate is Fate.OK and replies != transaction.told else store


def expired(store: Store, key: bytes) -> Store:
    """The store after the value of a key has expired."""
    rest = {other: value for other, value in store.items() if other != key}
    if due := store[key].due:
        rest[ENDED + key] = Value(b"", due=due)
    return rest


def _sees_two_times(transaction: Transaction, store: Store) -> bool:
    """Whether a transaction reads one key as expired, and another that is due no later as alive."""
    reading = (words for words in transaction.commands if words[0] not in (b"SET", b"MSET", FORGET))
    keys = [word for words in reading for word in words[1:]]
    latest = max((store[ENDED + key].due for key in keys if ENDED + key in store), default=0)
    return any(0 < store[key].due <= latest for key in keys if key in store)


def execute(words: Words, store: Store, ends: Window = NEVER) -> Reply:
    """Carry out one command on a store, and return its reply."""
    match words:
        case (b"GET", key):
            return _data(store, key)
        case (b"MGET", *keys):
            return [_data(store, key) for key in keys]
        case (b"EXISTS", *keys):
            return sum(key in store for key in keys)
        case (b"DEL", *keys):
            return sum(store.pop(key, None) is not None for key in keys)
        case (b"GETDEL", key):
            return store.pop(key).data if key in store else None
        case (b"SET", key, data) | (b"SET", key, data, b"PX", _):
            store[key] = Value(data, (0, FOREVER) if words[3:] else NEVER)
            return b"OK"
        case (b"SET", key, data, b"PXAT", earliest):
            store[key] = Value(data, (int(earliest), FOREVER), int(earliest))
            return b"OK"
        case (b"SET", key, data, b"NX", *options):
            return None if key in store else execute((b"SET", key, data, *options), store)
        case (b"FORGET", key):
            store.pop(key, None)
            return None
        case (b"MSETNX", *pairs) if not store.keys().isdisjoint(pairs[::2]):
            return 0
        case (b"MSET" | b"MSETNX" as name, *pairs):
            store.update(zip(pairs[::2], map(Value, pairs[1::2]), strict=True))
            return b"OK" if name == b"MSET" else 1
        case (b"APPEND", key, more):
            old = store.get(key, Value(b""))
            store[key] = old._replace(data=old.data + more)
            return len(store[key].data)
        case (b"EXPIRE" | b"PEXPIRE", key, _):
            if key in store:
                store[key] = Value(store[key].data, ends)
            return int(key in store)
        case (b"INCR", key):
            return execute((b"INCRBY", key, b"1"), store)
        case (b"INCRBY", key, amount):
            old = store.get(key, Value(b"0"))
            if not is_number(old.data):
                return NO_NUMBER
            store[key] = old._replace(data=b"%d" % (int(old.data) + int(amount)))
            return int(store[key].data)
        case (b"RENAME" | b"RENAMENX" | b"COPY", _, _, *_):
            return _copy(words, store)
    raise ValueError(f"the checker does not know {words}")


def is_number(data: bytes) -> bool:
    """Whether INCR accepts this value."""
    return data.removeprefix(b"-").isdigit()


def _copy(words: Sequence[bytes], store: Store) -> Reply:
    name, source, target, *options = words
    if source not in store:
        return 0 if name == b"COPY" else NO_SUCH_KEY
    if target in store and name != b"RENAME" and b"REPLACE" not in options:
        return 0
    store[target] = store[source] if name == b"COPY" else store.pop(source)
    return b"OK" if name == b"RENAME" else 1


def _data(store: Store, key: bytes) -> bytes | None:
    return store[key].data if key in store else None
