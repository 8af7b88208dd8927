"""XREAD and XREADGROUP: the next entries of some streams, and with BLOCK the wait for them.

Promises: `$` is the last id at the first read, so no entry is missed while the client waits. Every
XREAD gets every entry. The reply is null only after a read that has found nothing in any stream.
Never: waits in a transaction or a script, repeats a delivery that may have been carried out, or begins
one for a waiting client that has left.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import Pairs, Problem, Reply
from kvnode.core.functions.content import NO_ARRAY, SYNTAX, WRONG_TYPE, Refused
from kvnode.core.functions.integers import integer
from kvnode.fronts.common.asking import Fan, Known, Order, Request, Run, Then, first_problem
from kvnode.fronts.common.connection import Listener
from kvnode.fronts.common.databases import in_database
from kvnode.fronts.redis.blocking import awaited_keys, was_held_up
from kvnode.fronts.redis.functions.groups.delivery import COUNT_NEW, NEW, READ_ONE, READ_SEVERAL
from kvnode.fronts.redis.functions.streams import READ_AFTER
from kvnode.fronts.redis.table import XREAD_OPTIONS, code_in
from kvnode.protocol.notifications import POP_FIRST, READ_KEYS, AwaitKeys, EndWait
from kvnode.protocol.queues import GROUP_WAITER, STREAM_WAITER

BAD_TIMEOUT = Problem("ERR timeout is not an integer or out of range")
ONLY_FOR_GROUPS = Problem(
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> "
    "option."
)


class ReadOptions:
    """The arguments of either command."""

    def __init__(self, name: str, args: Sequence[bytes]) -> None:
        """Raises `Refused`."""
        self._for_group = name == "xreadgroup"
        self.count = 0
        self.timeout_ms: int | None = None
        """None without BLOCK, and 0 for no limit."""
        self.reader: Sequence[bytes] = ()
        """The group and the consumer."""
        self.no_ack = b""
        at = 0
        while at < len(args) and (word := args[at].upper()) != b"STREAMS":
            stop = at + XREAD_OPTIONS.get(word, 1)
            self._take(word, args[at + 1 : stop])
            at = stop
        streams = args[at + 1 :]
        if not streams:
            raise Refused(SYNTAX)
        if len(streams) % 2:
            sign = ">" if self._for_group else "$"
            rule = f"for each stream key an ID or '{sign}' must be specified."
            raise Refused(Problem(f"ERR Unbalanced '{name}' list of streams: {rule}"))
        self.keys = streams[: len(streams) // 2]
        self.ids = list(streams[len(streams) // 2 :])

    def _take(self, word: bytes, values: Sequence[bytes]) -> None:
        match word, *values:
            case b"COUNT", value:
                self.count = max(integer(value), 0)
            case b"BLOCK", value:
                self.timeout_ms = integer(value, BAD_TIMEOUT)
                if self.timeout_ms < 0:
                    raise Refused(Problem("ERR timeout is negative"))
            case (b"GROUP", _, _) | (b"NOACK",) if not self._for_group:
                reason = f"The {word.decode()} option is only supported by XREADGROUP"
                raise Refused(Problem(f"ERR {reason}. You called XREAD instead."))
            case b"GROUP", _, _:
                self.reader = values
            case (b"NOACK",):
                self.no_ack = word
            case _:
                raise Refused(SYNTAX)


def _by_stream(found: Sequence[tuple[Reply, Reply]], version: int) -> Reply:
    if not found:
        return NO_ARRAY
    return Pairs(tuple(found)) if version == 3 else tuple(found)


class StreamRead:
    """One XREAD."""

    def __init__(self, args: Sequence[bytes], version: int = 2) -> None:
        """`version` is that of the protocol. Raises `Refused`."""
        options = ReadOptions("xread", args)
        if NEW in options.ids:
            raise Refused(ONLY_FOR_GROUPS)
        self._version = version
        self._count = options.count
        self.timeout_ms = options.timeout_ms
        self.keys = options.keys
        self._after = options.ids
        self._has_read = False

    def waiting(self, db: int, listener: Listener, connection: int) -> Request:
        """Read, and wait if there is nothing. Raises `Refused`."""
        return BlockingRead(self, db, listener, connection).request()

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
        return _by_stream(found, self._version)


class BlockingRead:
    """The steps of an XREAD with BLOCK."""

    def __init__(self, read: StreamRead, db: int, listener: Listener, connection: int) -> None:
        """Raises `Refused`."""
        self._read = read
        self._db = db
        self._listener = listener
        # Only the first waiter of a type is woken, so each reader has a type of its own.
        value_type = STREAM_WAITER + b"%d" % connection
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


class GroupRead:
    """One XREADGROUP."""

    def __init__(self, args: Sequence[bytes], version: int = 2) -> None:
        """`version` is that of the protocol. Raises `Refused`."""
        options = ReadOptions("xreadgroup", args)
        if not options.reader:
            raise Refused(Problem("ERR Missing GROUP option for XREADGROUP"))
        self._version = version
        self.keys = options.keys
        self.group = options.reader[0]
        self.timeout_ms = options.timeout_ms if set(options.ids) == {NEW} else None
        """A read of pending entries always has a reply."""
        self._args = tuple(
            word
            for key, after in zip(options.keys, options.ids, strict=True)
            for word in (key, *options.reader, after, b"%d" % options.count, options.no_ack)
        )

    def waiting(self, db: int, listener: Listener, connection: int) -> Request:
        """Read, and wait if there is nothing. Raises `Refused`."""
        return BlockingGroupRead(self, db, listener).request()

    def at_once(self) -> Request:
        """Read without waiting."""
        key, *more = self.keys
        run = Run(key, READ_SEVERAL if more else READ_ONE, self._args, more=tuple(more))
        return Fan((run,), self._join, Order.AT_ONCE)

    def _join(self, replies: Sequence[Reply]) -> Reply:
        if isinstance(replies[0], Problem):
            return replies[0]
        if len(self.keys) > 1:
            assert isinstance(replies[0], tuple)
            replies = replies[0]
        pairs = zip(self.keys, replies, strict=True)
        return _by_stream([pair for pair in pairs if pair[1] is not None], self._version)


class BlockingGroupRead:
    """The steps of an XREADGROUP with BLOCK.

    The first try creates the consumer. Each later one begins by counting the new entries: a delivery
    may write or lock its streams even if it finds none, and so wake the other waiters for ever.
    """

    def __init__(self, read: GroupRead, db: int, listener: Listener) -> None:
        """Raises `Refused`."""
        self._read = read
        self._db = db
        self._listener = listener
        # The waiters of one group share a queue, and take their turns.
        value_type = GROUP_WAITER + read.group
        self._wait = AwaitKeys(awaited_keys(read.keys, db), value_type, read.timeout_ms or 0)
        self._waited = False
        """Whether it has found nothing in any of its streams."""
        self._held_up = 0
        self._obstacle: Problem | None = None
        """The error of the last try that was held up."""

    def request(self) -> Request:
        """Ask the node when to read the streams."""
        return Then(self._wait, self._woken)

    def _woken(self, woken: Reply) -> Request:
        if woken not in (READ_KEYS, POP_FIRST):
            self._listener.blocked = False
            if isinstance(woken, Problem):
                return Known(woken)
            return Known(NO_ARRAY if self._waited else self._obstacle)
        if not self._waited:
            return self._deliver()
        runs = tuple(Run(key, COUNT_NEW, (key, self._read.group)) for key in self._read.keys)
        return Then(in_database(Fan(runs, tuple), self._db), self._counted)

    def _counted(self, counts: Reply) -> Request:
        assert isinstance(counts, tuple)
        if problem := first_problem(counts):
            return self._finish(problem)
        return self._deliver() if any(counts) else self._sleep()

    def _deliver(self) -> Request:
        if self._listener.ended:
            return self._sleep()
        self._listener.blocked = False
        return Then(in_database(self._read.at_once(), self._db), self._finish)

    def _sleep(self) -> Request:
        self._listener.blocked = True
        self._waited = True
        self._held_up = 0
        return self.request()

    def _finish(self, reply: Reply) -> Request:
        if reply is NO_ARRAY:
            return self._sleep()
        if was_held_up(reply) and self._held_up < config.BLOCKING_RETRIES_MAX:
            self._held_up += 1
            self._obstacle = reply
            return Then(replace(self._wait, at_once=True), self._woken)
        self._listener.blocked = False
        return Then(EndWait(), lambda _: Known(reply))


READS: dict[str, type[StreamRead | GroupRead]] = code_in(sys.modules[__name__])
