"""XREAD: the entries of some streams after given ids, and with BLOCK the wait for them.

Promises: `$` is the last id at the first read, so no entry is missed while the client waits. Every
waiter gets every entry. Never: waits in a transaction or a script.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvnode.core.functions import Pairs, Problem, Reply
from kvnode.core.functions.content import NO_ARRAY, SYNTAX, WRONG_TYPE, Refused
from kvnode.core.functions.integers import integer
from kvnode.fronts.common.asking import Fan, Known, Order, Request, Run, Then
from kvnode.fronts.common.connection import Listener
from kvnode.fronts.common.databases import in_database
from kvnode.fronts.redis.blocking import awaited_keys
from kvnode.fronts.redis.functions.streams import READ_AFTER
from kvnode.protocol.notifications import POP_FIRST, READ_KEYS, AwaitKeys, EndWait

UNBALANCED = Problem(
    "ERR Unbalanced 'xread' list of streams: for each stream key an ID or '$' must be specified."
)
BAD_TIMEOUT = Problem("ERR timeout is not an integer or out of range")
ONLY_FOR_GROUPS = Problem(
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> "
    "option."
)


class StreamRead:
    """One XREAD."""

    def __init__(self, args: Sequence[bytes], version: int = 2) -> None:
        """`version` is that of the protocol. Raises `Refused`."""
        self._version = version
        self._count = 0
        self.timeout_ms: int | None = None
        """None without BLOCK, and 0 for no limit."""
        at = 0
        while at + 1 < len(args) and args[at].upper() != b"STREAMS":
            self._take_option(args[at].upper(), args[at + 1])
            at += 2
        streams = args[at + 1 :]
        if not streams:
            raise Refused(SYNTAX)
        if len(streams) % 2:
            raise Refused(UNBALANCED)
        self.keys = streams[: len(streams) // 2]
        self._after = list(streams[len(streams) // 2 :])
        if b">" in self._after:
            raise Refused(ONLY_FOR_GROUPS)
        self._has_read = False

    def _take_option(self, word: bytes, value: bytes) -> None:
        if word == b"COUNT":
            self._count = max(integer(value), 0)
        elif word == b"BLOCK":
            self.timeout_ms = integer(value, BAD_TIMEOUT)
            if self.timeout_ms < 0:
                raise Refused(Problem("ERR timeout is negative"))
        else:
            raise Refused(SYNTAX)

    def at_once(self, order: Order = Order.AT_ONCE) -> Request:
        """Read without waiting."""
        count = b"%d" % self._count
        pairs = zip(self.keys, self._after, strict=True)
        runs = tuple(Run(key, READ_AFTER, (after, count)) for key, after in pairs)
        return Fan(runs, self._join, order)

    def _join(self, replies: Sequence[Reply]) -> Reply:
        found = []
        for place, reply in enumerate(replies):
            match reply:
                case (bytes(after), tuple(entries)):
                    self._after[place] = after
                    if entries:
                        found.append((self.keys[place], entries))
                case _ if reply != WRONG_TYPE or not self._has_read:
                    return reply
        self._has_read = True
        if not found:
            return NO_ARRAY
        return Pairs(tuple(found)) if self._version == 3 else tuple(found)


class BlockingRead:
    """The steps of an XREAD with BLOCK."""

    def __init__(self, read: StreamRead, db: int, listener: Listener, connection: int) -> None:
        """Raises `Refused`."""
        self._read = read
        self._db = db
        self._listener = listener
        # Only the first waiter of a type is woken, so each reader has a type of its own.
        value_type = b"stream %d" % connection
        self._wait = AwaitKeys(awaited_keys(read.keys, db), value_type, read.timeout_ms or 0)

    def request(self) -> Request:
        """Ask the node when to read the streams."""
        return Then(self._wait, self._woken)

    def _woken(self, woken: Reply) -> Request:
        if woken not in (READ_KEYS, POP_FIRST):
            self._listener.blocked = False
            return Known(woken if isinstance(woken, Problem) else NO_ARRAY)
        # Each by itself: a read at one moment may take locks, and so wake the other readers.
        return Then(in_database(self._read.at_once(Order.ANY), self._db), self._after_reading)

    def _after_reading(self, reply: Reply) -> Request:
        self._listener.blocked = reply is NO_ARRAY
        if reply is NO_ARRAY:
            return self.request()
        return Then(EndWait(), lambda _: Known(reply))
