"""The text protocol of memcached as bytes: lines, and the data behind some of them.

Promises: the same bytes give the same requests, however they are split. Data that belongs to a wrong
command is skipped exactly where memcached skips it. Never: carries anything out.
"""

from __future__ import annotations

from typing import NamedTuple

from kvnode import config
from kvnode.core.functions import Problem
from kvnode.core.functions.content import Refused, is_too_large
from kvnode.fronts.memcached.functions import BAD_LINE, signed, unsigned

STORAGE = {b"set", b"add", b"replace", b"append", b"prepend", b"cas"}
"""Commands with data, in the classic protocol."""

OVERSIZED = bytes(config.PAIR_BYTES_CEILING + 1)
"""Stands for a value that no node may store, and that was skipped."""

LENGTH_MAX = (1 << 31) - 3
"""Longest data that memcached believes in: with its line end it has 31 bits."""

BAD_DATA = Problem("CLIENT_ERROR bad data chunk")


def error_line(problem: Problem) -> bytes:
    """A problem as a memcached client reads it. Those of the node have other words for Redis."""
    text = problem.text
    if is_too_large(problem):
        text = f"SERVER_ERROR object too large for cache:{text.partition(':')[2]}"
    if not text.startswith(("CLIENT_ERROR", "SERVER_ERROR", "ERROR")):
        text = f"SERVER_ERROR {text}"
    return f"{text}\r\n".encode("latin-1", "replace")


class CommandLine(NamedTuple):
    """One command."""

    words: list[bytes]
    data: bytes | None = None
    """What came behind the line; None for commands without data."""
    problem: Problem | None = None
    """What was wrong with it."""


class Lines:
    """The commands of one connection."""

    def __init__(self) -> None:
        self.broken = False
        """Whether the client sent what cannot be a line. Nothing is read after it."""
        self._buffer = bytearray()
        self._waiting: tuple[list[bytes], int] | None = None
        """A command whose data is not there yet, and how long that is."""
        self._skipped = 0
        """Bytes that are still to be dropped, of data that was too large."""

    @property
    def unfinished_bytes(self) -> int:
        """The size of the command that is half received."""
        return len(self._buffer)

    def feed(self, data: bytes) -> list[CommandLine]:
        """The commands that are complete with these bytes."""
        self._buffer += data
        found = []
        while not self.broken and (line := self._next()) is not None:
            found.append(line)
        return found

    def _next(self) -> CommandLine | None:
        if self._skipped:
            dropped = min(self._skipped, len(self._buffer))
            del self._buffer[:dropped]
            self._skipped -= dropped
        if self._skipped:
            return None
        if self._waiting is not None:
            return self._with_data(*self._waiting)
        end = self._buffer.find(b"\n")
        if end < 0:
            many = self._buffer.lstrip(b" ").startswith((b"get ", b"gets "))
            limit = config.COMMAND_BYTES_MAX if many else config.INLINE_BYTES_MAX
            self.broken = len(self._buffer) > limit
            return None
        words = bytes(self._buffer[:end]).removesuffix(b"\r").split(b" ")
        del self._buffer[: end + 1]
        return self._begin([word for word in words if word])

    def _begin(self, words: list[bytes]) -> CommandLine | None:
        """A line that was read: a command, or the beginning of one with data."""
        try:
            length = data_length(words)
        except Refused as refused:
            return CommandLine(words, None, refused.problem)
        if length is None:
            return CommandLine(words)
        if length > config.PAIR_BYTES_CEILING:
            self._skipped = length + 2
            return CommandLine(words, OVERSIZED)
        self._waiting = (words, length)
        return self._with_data(words, length)

    def _with_data(self, words: list[bytes], length: int) -> CommandLine | None:
        if len(self._buffer) < length + 2:
            return None
        data = bytes(self._buffer[: length + 2])
        del self._buffer[: length + 2]
        self._waiting = None
        if not data.endswith(b"\r\n"):
            return CommandLine(words, None, BAD_DATA)
        return CommandLine(words, data[:-2])


def data_length(words: list[bytes]) -> int | None:
    """How much data follows a line; None for none. `Refused` if the line is wrong, and then what
    follows is read as the next command.
    """
    match words:
        case [b"ms", key, length, *_] if len(key) <= config.MEMCACHED_KEY_MAX:
            number = signed(length)
        case [b"ms", _, *_]:
            raise Refused(BAD_LINE)
        case [name, key, flags, expiry, length, *rest] if name in STORAGE:
            if name == b"cas" and not rest:
                return None
            if len(key) > config.MEMCACHED_KEY_MAX:
                raise Refused(BAD_LINE)
            unsigned(flags)
            signed(expiry)
            number = signed(length)
            if name == b"cas":
                unsigned(rest[0])
        case _:
            return None
    if not 0 <= number <= LENGTH_MAX:
        raise Refused(BAD_LINE)
    return number
