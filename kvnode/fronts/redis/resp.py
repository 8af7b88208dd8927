"""The Redis protocol as bytes: RESP requests to commands, replies to RESP2 or RESP3.

Promises: the same bytes give the same commands, however they are split on their way. What is no
valid request ends the connection with the error that Redis gives. Never: knows what a command means.

Two parsers share the work:

    bytes ──► quick: hiredis, in C ───────────────► commands
                │ anything unusual                    ▲
                └────► strict: every rule of Redis ───┘

hiredis is made for replies, so it accepts more than a request may be. But a request has only one
valid spelling. If what hiredis returned is not spelled as it was sent, the strict parser reads the same
bytes again, and has the last word. For the same reason short commands need no parser: every
second line is a word, if the lines between them are the lengths of those words.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

import hiredis

from kvnode import config
from kvnode.core.functions import Pairs, Problem, Reply, Simple
from kvnode.core.functions.content import OK, NullArray, Rows, Unordered
from kvnode.fronts.redis.functions.numbers import double_text
from kvnode.protocol.limits import PAIR_SETTING
from kvnode.protocol.redis.databases import MARK

Command = list[bytes]
"""The name of a command, and its arguments."""
DISCARDED: Command = [b""]
"""Stands for a command whose bytes were dropped, for want of memory."""

# ---- requests ----------------------------------------------------------------------------------

_LONG = re.compile(
    rb"[*$~>|%%][0-9]{4}(?:[0-9]{%d}|(?<!\$....)[0-9]*\r)" % (len(str(config.ARGUMENTS_QUICK)) - 3)
)
"""A number of arguments, or the length of one, that only the strict parser may judge. hiredis
reserves memory for every kind of collection, a thousand deep, so their sizes may have three digits."""
_LENGTH = re.compile(rb"-?[1-9][0-9]{0,17}|0")
REDIS_BULK_BYTES_MAX = 512 * 1024 * 1024
NO_VALUE = (
    f": key and value may never have more than {config.PAIR_BYTES_CEILING} bytes ({PAIR_SETTING})"
)
"""Why an argument is refused that Redis would take."""
_COUNTS = {b"*%d" % count: count for count in range(1, config.LONE_BYTES_MAX // 6)}
_LENGTHS = [b"$%d" % size for size in range(config.LONE_BYTES_MAX)]
_GET_BYTES = 13
_GETS = {
    get: {size: get + b"$%d\r\n" % size for size in range(1, config.KEY_BYTES_MAX + 1)}
    for get in (b"*2\r\n$3\r\nGET\r\n", b"*2\r\n$3\r\nget\r\n")
}
"""How a GET begins -> the size of a key -> all that stands before that key."""


def _split(data: bytes) -> list[Command] | None:
    """The commands of short data, if all are whole and no word has a line break."""
    lines, commands, at = data.split(b"\r\n"), [], 0
    last = len(lines) - 1
    while at < last:
        start, at = at + 1, at + 1 + 2 * _COUNTS.get(lines[at], last)
        if at > last:
            return None
        words = lines[start + 1 : at : 2]
        for word in words:
            if lines[start] != _LENGTHS[len(word)]:
                return None
            start += 2
        commands.append(words)
    return None if lines[last] else commands


class Requests:
    """The requests of one connection, from bytes to commands."""

    def __init__(self) -> None:
        self.problem: Problem | None = None
        """What the client did wrong. Nothing is read after it."""
        self._reader = hiredis.Reader()
        self._held = b""
        """What the quick parser has been given of an unfinished command."""
        self._checker: Strict | None = None
        """Reads that command too, to tell whether it really is unfinished."""
        self._strict: Strict | None = None

    def feed(self, data: bytes) -> list[Command]:
        """The commands that are complete with these bytes."""
        if self._strict is None:
            if not self._held and len(data) <= config.LONE_BYTES_MAX and (short := _split(data)):
                return short
            held = self._held + data
            commands = self._quickly(held, data)
            if commands is not None:
                return commands
            self._strict, self._checker, data = Strict(), None, held
        commands = self._strict.feed(data)
        self.problem = self._strict.problem
        if self._strict.idle:
            self._strict, self._held, self._reader = None, b"", hiredis.Reader()
        return commands

    @property
    def unfinished_bytes(self) -> int:
        """The size of the command that is half received."""
        return len(self._held) if self._strict is None else self._strict.size

    def discard(self) -> None:
        """Drop the arguments of that command. It ends as `DISCARDED`."""
        if self._strict is None:
            self._strict, self._checker = self._checker, None
        self._held, self._reader = b"", hiredis.Reader()
        if self._strict is not None:
            self._strict.discard()

    def keys_of_gets(self, data: bytes) -> list[bytes] | None:
        """The keys, if these bytes are up to `TOGETHER_MAX` whole GETs of keys that need no header.
        Otherwise they are still to be fed.
        """
        heads = _GETS.get(data[:_GET_BYTES])
        if heads is None or self._held or self._strict or MARK[0] in data:
            return None
        keys, spelled = data.split(b"\r\n", 5 * config.TOGETHER_MAX)[4::5], []
        try:
            for key in keys:
                spelled += [heads[len(key)], key, b"\r\n"]
        except KeyError:
            return None
        return keys if b"".join(spelled) == data else None

    def _quickly(self, held: bytes, data: bytes) -> list[Command] | None:
        """The same by hiredis; None if the strict parser has to look at what is held."""
        seam = self._held and self._held[-len(str(config.ARGUMENTS_QUICK)) - 1 :]
        if held[:1] != b"*" or _LONG.search(seam + data):
            return None
        commands: list[Command] = []
        used = 0
        try:
            self._reader.feed(data)
            while (command := self._reader.gets()) is not False:
                if not command or type(command) is not list:
                    return None
                spelled = hiredis.pack_command(tuple(command))
                if not held.startswith(spelled, used):
                    return None
                used += len(spelled)
                commands.append(command)
        except hiredis.ProtocolError, TypeError:
            return None
        rest = held[used:]
        if rest and (not rest.startswith(b"*") or len(rest) > config.BULK_BYTES_MAX):
            return None
        if not rest:
            self._checker = None
        elif not self._is_unfinished(rest, data):
            return None
        self._held = rest
        return commands

    def _is_unfinished(self, rest: bytes, data: bytes) -> bool:
        """Whether Redis would wait for more, too. hiredis also waits in a request that is already
        wrong, and for the line feed of a header, where Redis takes any byte.
        """
        if self._checker is None or len(rest) <= len(data):
            self._checker, data = Strict(), rest
        return not self._checker.feed(data) and self._checker.problem is None


class Strict:
    """The rules of Redis, one by one: headers, lengths, and commands without a header."""

    def __init__(self) -> None:
        self.problem: Problem | None = None
        self._buffer = bytearray()
        self._at = 0
        """Everything before this is parsed."""
        self._missing = 0
        """Arguments that the current command still has to send."""
        self._args: Command = []
        self._bytes = 0
        """How many bytes those have that are there."""
        self._skipping = 0
        """The bytes of an argument that are still to be dropped."""

    @property
    def size(self) -> int:
        """The bytes that it keeps."""
        kept = self._missing and self._args is not DISCARDED
        return len(self._buffer) + (self._bytes if kept else 0)

    def discard(self) -> None:
        """Keep no argument of the current command."""
        if self._missing:
            self._args = DISCARDED
            self.feed(b"")

    @property
    def idle(self) -> bool:
        """Whether nothing is left over, and nothing was wrong."""
        return self.problem is None and not self._missing and not self._buffer

    def feed(self, data: bytes) -> list[Command]:
        """The commands that are complete with these bytes."""
        commands: list[Command] = []
        if self.problem is None:
            self._buffer += data
            while self.problem is None and (command := self._next()) is not None:
                if command:
                    commands.append(command)
            del self._buffer[: self._at]
            self._at = 0
        return commands

    def _next(self) -> Command | None:
        """The next command, empty if it has no words; None if it is not there yet."""
        if not self._missing:
            if self._at >= len(self._buffer):
                return None
            if self._buffer[self._at] != ord("*"):
                return self._inline()
            count = self._header("invalid multibulk length", "too big mbulk count string")
            if count is None:
                return None
            if count > config.ARGUMENTS_MAX:
                self._fail("invalid multibulk length")
                return None
            if count <= 0:
                return []
            self._missing, self._args, self._bytes = count, [], 0
        while self._missing:
            if not self._argument():
                return None
        return self._args

    def _argument(self) -> bool:
        """Takes one argument, if it is there."""
        if self._skipping:
            return self._skip()
        start = self._at
        if self._line_end() is not None and self._buffer[start] != ord("$"):
            got = chr(self._buffer[start])
            self._fail(f"expected '$', got '{got}'")
            return False
        length = self._header("invalid bulk length", "too big bulk count string")
        if length is None:
            return False
        if not 0 <= length <= config.BULK_BYTES_MAX:
            self._fail("invalid bulk length" + NO_VALUE * (0 < length <= REDIS_BULK_BYTES_MAX))
            return False
        if self._args is DISCARDED:
            self._skipping = length + 2
            return self._skip()
        end = self._at + length
        if len(self._buffer) < end + 2:
            self._at = start
            return False
        self._args.append(bytes(self._buffer[self._at : end]))
        self._at = end + 2
        self._missing -= 1
        self._bytes += length
        if self._bytes > config.COMMAND_BYTES_MAX:
            self._fail("too big request")
            return False
        return True

    def _skip(self) -> bool:
        """Drops what has come of an argument. True if that was all of it."""
        dropped = min(self._skipping, len(self._buffer) - self._at)
        self._at += dropped
        self._skipping -= dropped
        if self._skipping:
            return False
        self._missing -= 1
        return True

    def _line_end(self) -> int | None:
        """Where the line ends that begins here, if its last two bytes are there."""
        end = self._buffer.find(b"\r", self._at)
        return end if 0 <= end <= len(self._buffer) - 2 else None

    def _header(self, invalid: str, too_big: str) -> int | None:
        """The number in a line such as `$5`."""
        end = self._line_end()
        if end is None:
            if len(self._buffer) - self._at > config.INLINE_BYTES_MAX:
                self._fail(too_big)
            return None
        number = _LENGTH.fullmatch(self._buffer, self._at + 1, end)
        if number is None:
            self._fail(invalid)
            return None
        self._at = end + 2
        return int(number.group())

    def _inline(self) -> Command | None:
        """A command as people type it: words and quotes up to the end of the line."""
        end = self._buffer.find(b"\n", self._at)
        if end < 0:
            if len(self._buffer) - self._at > config.INLINE_BYTES_MAX:
                self._fail("too big inline request")
            return None
        line = bytes(self._buffer[self._at : end]).removesuffix(b"\r")
        self._at = end + 1
        words = split_words(line)
        if words is None:
            self._fail("unbalanced quotes in request")
        return words

    def _fail(self, reason: str) -> None:
        self.problem = Problem(f"ERR Protocol error: {reason}")


_WORD = re.compile(
    rb"""
    \s* (?P<plain> [^\s"']* )
    (?: " (?P<double> (?: [^"\\] | \\. )* ) "
      | ' (?P<single> (?: [^'\\] | \\' | \\(?!') )* ) ' )?
    (?: \s+ | \Z )
    """,
    re.VERBOSE | re.DOTALL,
)
"""One word and the space behind it. A quote may begin inside a word, and its end is the word's."""
_ESCAPE = re.compile(rb"\\(x[0-9a-fA-F]{2}|.)", re.DOTALL)
_ESCAPES = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}


def _unescaped(found: re.Match[bytes]) -> bytes:
    text = found.group(1)
    return bytes((int(text[1:], 16),)) if len(text) == 3 else _ESCAPES.get(text, text)


def split_words(line: bytes) -> Command | None:
    """The words of a line, where quotes may hold spaces; None if a quote is not closed."""
    words: Command = []
    at = 0
    line = line.strip()
    while at < len(line):
        found = _WORD.match(line, at)
        if found is None:
            return None
        plain, double, single = found.groups(b"")
        words.append(plain + _ESCAPE.sub(_unescaped, double) + single.replace(b"\\'", b"'"))
        at = found.end()
    return words


# ---- replies -----------------------------------------------------------------------------------

NULL_ARRAY = {2: b"*-1\r\n", 3: b"_\r\n"}
"""What EXEC answers if a watched key has changed, by version of the protocol."""


class Packed(bytes):
    """Any number of replies that are packed already. Only `pack_pushes` takes them."""

    __slots__ = ()


class Verbatim(bytes):
    """Text for people, such as that of INFO: a verbatim string in RESP3."""

    __slots__ = ()


class CachedArray(tuple[Reply, ...]):
    """An array that is sent many times, and packed once for each version of the protocol."""

    def __init__(self, _: Iterable[Reply]) -> None:
        self._packed: dict[int, bytes] = {}

    def packed(self, version: int) -> bytes:
        """The array as RESP2 or RESP3."""
        if version not in self._packed:
            self._packed[version] = pack(tuple(self), version)
        return self._packed[version]


def pack_pushes(reply: Reply) -> bytes:
    """The confirmations of SUBSCRIBE and its relatives, or their error."""
    return reply if type(reply) is Packed else pack(reply)


def pack(reply: Reply, version: int = 2) -> bytes:
    """A reply as RESP2 or RESP3."""
    if isinstance(reply, bytes):
        if version == 3 and type(reply) is Verbatim:
            return b"=%d\r\ntxt:%b\r\n" % (len(reply) + 4, reply)
        return b"$%d\r\n%b\r\n" % (len(reply), reply)
    if type(reply) is int:
        return b":%d\r\n" % reply
    if reply is OK:
        return b"+OK\r\n"
    match reply:
        case None:
            return b"$-1\r\n" if version == 2 else b"_\r\n"
        case int():  # a bool
            return b":%d\r\n" % reply if version == 2 else b"#t\r\n" if reply else b"#f\r\n"
        case Simple(text):
            return b"+%b\r\n" % text.encode("latin-1", "replace")
        case Problem(text):
            line = text.replace("\r", " ").replace("\n", " ")
            return b"-%b\r\n" % line.encode("latin-1", "replace")
        case float():
            number = double_text(reply)
            return pack(number) if version == 2 else b",%b\r\n" % number
        case Pairs(items):
            head = b"*%d\r\n" % (2 * len(items)) if version == 2 else b"%%%d\r\n" % len(items)
            return b"".join([head, *[pack(part, version) for pair in items for part in pair]])
        case Rows(items):
            return pack(Pairs(items)) if version == 2 else pack(items, version)
        case Unordered(members):
            return (b"*" if version == 2 else b"~") + pack(members, version)[1:]
        case NullArray():
            return NULL_ARRAY[version]
        case tuple():
            if type(reply) is CachedArray:
                return reply.packed(version)
            return b"".join([b"*%d\r\n" % len(reply), *[pack(part, version) for part in reply]])
