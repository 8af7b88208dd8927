"""One connection of a memcached client.

Promises: it answers as memcached 1.6 does, in the order of the commands, whatever bytes arrive.
Never: does anything itself, as `redis.py`.

What a command means stands in docs/memcached.md. `meta.py` and `binary.py` have the other commands.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Protocol

from kvnode import config
from kvnode.core.functions import Pairs, Problem, Reply, Simple
from kvnode.core.functions.content import Refused, is_too_large, too_large
from kvnode.core.metering.counts import UNKNOWN_COMMAND
from kvnode.fronts.common.asking import (
    Ask,
    Fan,
    Known,
    Order,
    Request,
    Run,
    Then,
    first_problem,
    problem_among,
)
from kvnode.fronts.common.connection import TOO_LONG, Connection
from kvnode.fronts.common.databases import flush, in_database
from kvnode.fronts.common.oversized import Oversized
from kvnode.fronts.common.pipeline import Packer
from kvnode.fronts.memcached import binary
from kvnode.fronts.memcached.binary import ON_KEYS, OPCODES, Opcode
from kvnode.fronts.memcached.dump import cachedump
from kvnode.fronts.memcached.functions import (
    BAD_EXPIRY,
    BAD_LINE,
    FUNCTIONS,
    WITH_STORED,
    signed,
    unsigned,
)
from kvnode.fronts.memcached.meta import META
from kvnode.fronts.memcached.packets import REQUEST, Packet, Packets, ResponseStatus
from kvnode.fronts.memcached.tally import Tally
from kvnode.fronts.memcached.text import STORAGE, CommandLine, Lines, error_line
from kvnode.protocol.caches import RenewDeclarations

MEMCACHED_VERSION = "1.6.18"
"""The version whose meaning this is. Libraries ask for it."""

UNKNOWN = Problem("ERROR")
DELETE_USAGE = Problem(
    "CLIENT_ERROR bad command line format.  Usage: delete <key> [noreply]",
)
NO_DELAY = Problem("CLIENT_ERROR flush_all with a delay is not supported")
NO_SLABS = Problem("CLIENT_ERROR there are no slabs here")
NO_LIMIT = Problem("CLIENT_ERROR the budget of a cache is set by kvctl cache set")

STORING = {b"mc:" + name for name in (*STORAGE, b"refill")}
"""Functions whose first argument is a value."""
ERROR_STATUSES = {
    status.to_bytes(2): status.name
    for status in ResponseStatus
    if status.name not in ("OK", "NOT_FOUND", "EXISTS", "NOT_STORED")
}

WITHOUT_DATABASE = frozenset(
    ("version", "verbosity", "mn", "quit", "stats", "slabs", "cache_memlimit", UNKNOWN_COMMAND)
)

Words = Sequence[bytes]


class KnownCaches(Protocol):
    """What a node knows of caches. It may change between two commands."""

    memcached_db: int
    budgets: dict[int, int]

    def are_current(self) -> bool:
        """Whether a command may rely on them now."""


class MemcachedConnection(Connection):
    """Lines or packets, as the first byte decides."""

    functions = FUNCTIONS
    error_marks = frozenset(b"ECS\x81")

    def __init__(
        self,
        number: int,
        tally: Tally | None = None,
        limit: int = config.PAIR_BYTES_CEILING,
        oversized: Oversized | None = None,
        caches: KnownCaches | None = None,
    ) -> None:
        """`tally`, `oversized` and `caches` are those of the node. `limit` is `max_pair_bytes`."""
        super().__init__(number)
        self._tally = tally or Tally()
        self._limit = self._max_pair_bytes = limit
        self._caches = caches
        self._pipeline.without_room = _refused
        self._oversized = oversized or Oversized()
        self._refused_any = False
        """One error stands for all refused commands: many of them expect no reply."""
        self._parser: Lines | Packets | None = None
        self._deferred: deque[Packet | CommandLine] = deque()
        """Commands that wait until the members have told which database this port serves."""
        self._failure: Problem | None = None
        """While those are accepted: why they have not."""

    def receive(self, data: bytes) -> None:
        """Bytes from the client."""
        if self._closing or not data:
            return
        if self.refused:
            self.refusals += not self._refused_any
            self._refused_any = True
            return
        current = self._follow_declarations()
        if self._parser is None:
            self._parser = Packets() if data[0] == REQUEST else Lines()
        for command in self._parser.feed(data):
            self.command = name = _name_of(command)
            self.counts[name] += 1
            self.port.total += 1
            if self._deferred:
                self._defer(command)
            elif current and name != "flush_all":
                self._accept(command)
            elif self._caches is not None and _needs_database(command):
                self._defer(command)
                self._await_declarations()
            else:
                self._accept(command)
            if self._closing:
                return
        self._closing = self._parser.broken

    def _accept(self, command: Packet | CommandLine) -> None:
        if isinstance(command, Packet):
            self._accept_packet(command)
        elif command.words == [b"quit"] or _is_http(command):
            self._closing = True
        else:
            self._accept_line(command)

    def _follow_declarations(self) -> bool:
        """Take the database and its limit from the node. Returns whether they can be relied on."""
        if self._caches is None:
            return True
        self.db = self._caches.memcached_db
        cached = self.db in self._caches.budgets
        self._limit = config.PAIR_BYTES_CEILING if cached else self._max_pair_bytes
        return self._caches.are_current()

    def _defer(self, command: Packet | CommandLine) -> None:
        self._deferred.append(command)
        self.deferred += 1

    def _await_declarations(self) -> None:
        """Have the members asked, once all earlier commands are over."""

        def ask(_: Reply) -> Request:
            return Then(RenewDeclarations(), partial(self._accept_deferred, self.deferred))

        self._pipeline.add(Then(Known(None), ask), _silent)

    def _accept_deferred(self, count: int, reply: Reply) -> Request:
        """Accept the commands that had come when the members were asked. A flush has them asked anew."""
        if self._follow_declarations():
            count = self.deferred
        self._failure = reply if isinstance(reply, Problem) else None
        ended, self._closing = self._closing, False
        for place in range(count):
            if place and _name_of(self._deferred[0]) == "flush_all":
                break
            self._accept(self._deferred.popleft())
            if self._closing:
                self._deferred.clear()
                break
        self._failure = None
        self._closing |= ended
        self.deferred = len(self._deferred)
        if self._deferred:
            self._await_declarations()
        return Known(None)

    def count_error(self, reply: bytes) -> None:
        """Count an error by its first word, or by its binary status."""
        if isinstance(self._parser, Packets):
            if kind := ERROR_STATUSES.get(reply[6:8]):
                self.usage.errors[kind] += 1
        elif reply.startswith((b"ERROR", b"CLIENT_ERROR", b"SERVER_ERROR")):
            self.usage.errors[reply.split(maxsplit=1)[0].decode()] += 1

    @property
    def unfinished_bytes(self) -> int:
        """The size of the command that is half received."""
        return 0 if self._parser is None else self._parser.unfinished_bytes

    def discard_unfinished(self) -> None:
        """End the connection, as memcached does when it has no memory for a request."""
        if isinstance(self._parser, Lines):
            line = b"SERVER_ERROR out of memory reading request\r\n"
            self._pipeline.add(Known(None), lambda _: line)
        self._parser = None
        self._closing = True

    def _refusal_text(self) -> bytes:
        if isinstance(self._parser, Packets):
            return binary.failure(Packet(binary.NOOP, 0), TOO_LONG)
        return error_line(TOO_LONG)

    def _accept_line(self, line: CommandLine) -> None:
        """The only way in for lines: `guarded.py` checks them here."""
        if line.words[:2] == [b"stats", b"cachedump"]:
            self._add_in_database(cachedump(line.words[2:], self.db), show)
        elif line.words[:1] == [b"stats"]:
            self._pipeline.add(self._stats(tuple(line.words[1:])), show)
        elif line.words[:1] == [b"flush_all"]:
            self._add_in_database(*_flush_all(line.words[1:], self.db))
        else:
            self._add(*_read(line))

    def _accept_packet(self, packet: Packet) -> None:
        opcode = OPCODES.get(packet.opcode)
        if packet.problem or (opcode is not None and not opcode.fits(packet)):
            self._closing = True
            self._respond(packet.error(packet.problem or ResponseStatus.INVALID))
        elif opcode is None:
            self._respond(packet.error(ResponseStatus.UNKNOWN_COMMAND))
        else:
            self._carry_out(opcode, packet)

    def _carry_out(self, opcode: Opcode, packet: Packet) -> None:
        """The only way in for binary commands: `guarded.py` checks them here."""
        match opcode.name:
            case "stats":
                words = tuple(packet.key.split())
                self._pipeline.add(self._stats(words), partial(binary.stats, packet))
            case "flush_all":
                request = Known(NO_DELAY) if any(packet.extras) else flush(self.db)
                self._add_in_database(request, partial(binary.done, opcode, packet))
            case "version":
                self._respond(packet.response(MEMCACHED_VERSION.encode()))
            case "mn" | "quit":
                self._closing = opcode.name == "quit"
                self._respond(b"" if opcode.quiet else packet.response())
            case "append" | "prepend" as name if len(packet.key) + len(packet.value) <= self._limit:
                self._add(
                    ON_KEYS[name](opcode, packet)[0], partial(binary.extended, opcode, packet)
                )
            case name:
                self._add(*ON_KEYS[name](opcode, packet))

    def _respond(self, response: bytes) -> None:
        self._pipeline.add(Known(None), lambda _: response)

    def _add(self, request: Request, packer: Packer) -> None:
        """A command on keys."""
        stored = in_database(_within(self._limit, request, self._oversized), self.db)
        self._add_in_database(stored, partial(self._counted, request, packer))

    def _add_in_database(self, request: Request, packer: Packer) -> None:
        if self._failure is not None and type(request) is not Known:
            request = Known(self._failure)
        self._pipeline.add(request, packer)

    def _stats(self, words: tuple[bytes, ...]) -> Request:
        return Then(Ask(b"STATS", words), lambda told: Known(self._tally.stats(words, told)))

    def _counted(self, request: Request, packer: Packer, reply: Reply) -> bytes:
        self._tally.count(request, reply)
        return packer(reply)


def _needs_database(command: Packet | CommandLine) -> bool:
    if isinstance(command, CommandLine) and command.words[:2] == [b"stats", b"cachedump"]:
        return True
    return _name_of(command) not in WITHOUT_DATABASE


def _name_of(command: Packet | CommandLine) -> str:
    if isinstance(command, Packet):
        opcode = OPCODES.get(command.opcode)
        return UNKNOWN_COMMAND if opcode is None else opcode.name
    return NAMES.get(command.words[0], UNKNOWN_COMMAND) if command.words else UNKNOWN_COMMAND


def _refused(run: Run, problem: Problem) -> Request:
    """A refusal for size, disk space or budget. A plain `set` deletes the old value first: its client
    ignores the error, and must not read what it meant to replace.
    """
    function, *args = run.args if run.function == WITH_STORED else (run.function, *run.args)
    if function != b"mc:set" or not FUNCTIONS.is_blind(function, args):
        return Known(problem)
    return Then(Run(run.key, b"mc:delete"), lambda reply: Known(first_problem([reply]) or problem))


def _within(limit: int, request: Request, oversized: Oversized) -> Request:
    """The request, or its refusal if it stores too much."""
    run = request.first if type(request) is Then else request
    if type(run) is not Run:
        return request
    function, *args = run.args if run.function == WITH_STORED else (run.function, *run.args)
    if function not in STORING or len(run.key) + len(args[0]) <= limit:
        return request

    def after_write(reply: Reply) -> Request:
        shrunk_meanwhile = isinstance(reply, Problem) and is_too_large(reply)
        return _refused(run, too_large(limit)) if shrunk_meanwhile else Known(reply)

    def after_read(found: Reply) -> Request:
        match found:
            case (bytes(old), *_) if len(old) >= len(args[0]):  # stored under a higher limit
                return Then(request, after_write)
            case _:
                oversized.note(run.key)
                return _refused(run, too_large(limit))

    return Then(Run(run.key, b"mc:get"), after_read)


def _is_http(line: CommandLine) -> bool:
    """Any web page can make a browser send a request here, and its body must not be taken for commands."""
    return bool(line.words) and line.words[-1].startswith(b"HTTP/") and line.words[0].isupper()


def show(reply: Reply) -> bytes:
    """A reply as one line."""
    match reply:
        case Simple(text):
            return f"{text}\r\n".encode("latin-1", "replace")
        case Problem():
            return error_line(reply)
        case Pairs(items):
            rows = [f"STAT {_word(name)} {_word(value)}\r\n" for name, value in items]
            return "".join([*rows, "END\r\n"]).encode("latin-1", "replace")
        case _:
            return f"{_word(reply)}\r\n".encode("latin-1", "replace")


def _word(reply: Reply) -> str:
    return reply.decode("latin-1") if isinstance(reply, bytes) else str(reply)


def _silent(reply: Reply) -> bytes:
    """With `noreply` a client is told nothing, not even of errors: it would take them for the reply to
    its next command.
    """
    return b""


def _read(line: CommandLine) -> tuple[Request, Packer]:
    """What a line asks of the node, and how the reply is printed."""
    quiet = line.words[-1:] == [b"noreply"]
    if line.problem is not None:
        return Known(line.problem), _silent if quiet else show
    name, words = (line.words[0], line.words[1:]) if line.words else (b"", [])
    try:
        if name in META:
            return META[name](words, line.data) if words else (Known(UNKNOWN), show)
        if name in {b"get", b"gets"}:
            return _get(words, cas=name == b"gets")
        if name in {b"gat", b"gats"}:
            return _get_and_touch(words, cas=name == b"gats")
        ask = _store(name, words, line.data) if line.data is not None else None
        if ask is None and name in PLAIN:
            ask = PLAIN[name](words[:-1] if quiet else words)
        return (Known(UNKNOWN), show) if ask is None else (ask, _silent if quiet else show)
    except Refused as refused:
        return Known(refused.problem), _silent if quiet and name in PLAIN else show


def _key(word: bytes) -> bytes:
    if len(word) > config.MEMCACHED_KEY_MAX:
        raise Refused(BAD_LINE)
    return word


# ---- get, gets, gat, gats ----------------------------------------------------------------------


def _values(keys: Words, reply: Reply, *, cas: bool) -> bytes:
    """VALUE lines for the keys that have one, then END."""
    if not isinstance(reply, tuple):
        return show(reply)
    lines = []
    for key, found in zip(keys, reply, strict=True):
        match found:
            case (bytes(value), int(flags), int(ballot), _, _):
                unique = b" %d" % ballot if cas else b""
                lines.append(
                    b"VALUE %b %d %d%b\r\n%b\r\n" % (key, flags, len(value), unique, value)
                )
    return b"".join([*lines, b"END\r\n"])


def _every(replies: Sequence[Reply]) -> Reply:
    return first_problem(replies) or tuple(replies)


def _get(keys: Words, *, cas: bool) -> tuple[Request, Packer]:
    if not keys:
        return Known(UNKNOWN), show
    runs = tuple(Run(_key(key), b"mc:get") for key in keys)
    return Fan(runs, _every, Order.IN_TURN), partial(_values, keys, cas=cas)


def _get_and_touch(words: Words, *, cas: bool) -> tuple[Request, Packer]:
    """A new expiry is a write, and gives the key another cas, which `gats` tells."""
    if not words:
        return Known(UNKNOWN), show
    expiry, *keys = words
    signed(expiry, BAD_EXPIRY)
    runs = tuple(Run(_key(key), WITH_STORED, (b"mc:gat", expiry)) for key in keys)
    return Fan(runs, _touched) if keys else Known(()), partial(_values, keys, cas=cas)


def _touched(replies: Sequence[Reply]) -> Reply:
    """The values that were there, each with the cas that it has now."""
    shown: list[Reply] = []
    for reply in replies:
        match reply:
            case ((value, flags, cas, left, lease), after):
                shown.append(
                    (value, flags, after[2] if isinstance(after, tuple) else cas, left, lease)
                )
            case (own, _) | own:
                shown.append(own)
    return problem_among(shown) or tuple(shown)


# ---- the others --------------------------------------------------------------------------------


def _store(name: bytes, words: Words, data: bytes) -> Request:
    """set, add, replace, append, prepend, cas."""
    key, flags, expiry, _, *rest = words
    cas = (rest[0],) if name == b"cas" else ()
    return Run(key, b"mc:" + name, (data, flags, expiry, *cas))


def _delete(words: Words) -> Request:
    """An old form has a time behind the key, which has to be 0."""
    if not words:
        return Known(UNKNOWN)
    if words[1:] not in ([], [b"0"]):
        return Known(DELETE_USAGE)
    return Run(_key(words[0]), b"mc:delete")


def _with_number(function: bytes) -> Callable[[Words], Request]:
    """incr, decr and touch. A word behind the number is ignored, as it always was."""

    def run(words: Words) -> Request:
        if len(words) not in (2, 3):
            return Known(UNKNOWN)
        return Run(_key(words[0]), function, (words[1],))

    return run


def _flush_all(words: Words, db: int) -> tuple[Request, Packer]:
    packer: Packer = show
    if words and words[-1] == b"noreply":
        words, packer = words[:-1], _silent
    try:
        delayed = words and signed(words[0], BAD_EXPIRY) != 0
    except Refused as refused:
        return Known(refused.problem), packer
    return Known(NO_DELAY) if delayed else flush(db), packer


def _verbosity(words: Words) -> Request:
    if not words:
        return Known(UNKNOWN)
    unsigned(words[0])
    return Known(Simple("OK"))


def _slabs(words: Words) -> Request:
    """`slabs automove` and `slabs reassign` are read as memcached reads them, and refused."""
    for number in words[1:2]:
        signed(number)
    return Known(NO_SLABS)


PLAIN: dict[bytes, Callable[[Words], Request]] = {
    b"delete": _delete,
    b"incr": _with_number(b"mc:incr"),
    b"decr": _with_number(b"mc:decr"),
    b"touch": _with_number(b"mc:touch"),
    b"mn": lambda words: Known(Simple("MN")),
    b"slabs": _slabs,
    b"verbosity": _verbosity,
    b"cache_memlimit": lambda words: Known(NO_LIMIT),
    b"version": lambda words: Known(Simple(f"VERSION {MEMCACHED_VERSION}")),
}
NAMES = {
    word: word.decode()
    for word in (
        *PLAIN,
        *META,
        *STORAGE,
        b"get",
        b"gets",
        b"gat",
        b"gats",
        b"stats",
        b"flush_all",
        b"quit",
    )
}
