"""A real redis-server beside ours, and random commands for both."""

from __future__ import annotations

import random
import shutil
import socket
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import hiredis
import pytest

Command = tuple[bytes, ...]

needs_redis = pytest.mark.skipif(
    shutil.which("redis-server") is None, reason="redis-server is not installed"
)

MARK = b"\x00end of reply\x00"


class RealRedis:
    """A connection that gives each reply as the bytes that the server sent."""

    def __init__(self, path: str) -> None:
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(30)
        self.socket.connect(path)

    def ask(self, *commands: Command) -> list[bytes]:
        """The replies to these commands, which are sent at once."""
        mark = pack_command((b"ECHO", MARK))
        self.socket.sendall(b"".join(pack_command(command) + mark for command in commands))
        received = b""
        end = b"$%d\r\n%b\r\n" % (len(MARK), MARK)
        while received.count(end) < len(commands):
            received += self.socket.recv(1 << 20)
        return received.split(end)[:-1]

    def exchange(self, data: bytes, end: bytes) -> bytes:
        """What the server answers to these bytes, up to the end that is expected."""
        self.socket.sendall(data)
        received = b""
        while not received.endswith(end) and (more := self.socket.recv(1 << 20)):
            received += more
        return received

    def line(self, line: bytes) -> bytes:
        """The reply to a command as people type it."""
        self.socket.sendall(line + b"\r\n")
        reader, received = hiredis.Reader(), b""
        while reader.gets() is False and (more := self.socket.recv(1 << 20)):
            reader.feed(more)
            received += more
        return received

    def close(self) -> None:
        """The server notices that the client is gone."""
        self.socket.close()


def pack_command(command: Sequence[bytes]) -> bytes:
    """A command as clients send it."""
    args = b"".join(b"$%d\r\n%b\r\n" % (len(arg), arg) for arg in command)
    return b"*%d\r\n%b" % (len(command), args)


@contextmanager
def redis_server(folder: Path) -> Iterator[Callable[[], RealRedis]]:
    """Opens connections to a redis-server of its own, which keeps nothing."""
    path = str(folder / "redis.sock")
    options = ["--port", "0", "--unixsocket", path, "--save", "", "--dir", str(folder)]
    process = subprocess.Popen(["redis-server", *options], stdout=subprocess.PIPE)
    try:
        assert process.stdout is not None
        assert any(b"eady to accept" in line for line in process.stdout), "it does not start"
        yield lambda: RealRedis(path)
    finally:
        process.terminate()
        process.wait(30)


# ---- random commands ---------------------------------------------------------------------------

KEYS = (b"a", b"b", b"c")
INTEGERS = (
    b"0", b"1", b"-1", b"2", b"7", b"8", b"15", b"100", b"-3", b"-100", b"9223372036854775807",
    b"-9223372036854775808", b"9223372036854775808", b"+1", b"01", b"-0", b" 1", b"1 ", b"", b"x",
    b"1.0", b"1\0",
)  # fmt: skip
SMALL = (b"0", b"1", b"2", b"3", b"5", b"9", b"-1", b"-2", b"-4", b"-9", b"30", b"x", b"-1000")
REALS = (
    b"0", b"1", b"-1", b"1.5", b"0.1", b"-0.1", b"3.0e3", b"1e-20", b"1e20", b"-1e17", b".5", b"5.",
    b"0x10", b"0x.8p1", b"inf", b"-Infinity", b"nan", b"1e5000", b"-1e-5000", b"1e4000", b"+2.25",
    b" 1", b"1 ", b"", b"x", b"e5", b"123456789012345678901234567890.123456789", b"0.30000000000000004",
    b"1_000", b"1e", b".", b"-", b"-0.0", b"1e-17", b"5e-18", b"1\0",
)  # fmt: skip
SHORT_REALS = tuple(text for text in REALS if text != b"1e4000")
TEXTS = (
    b"", b"x", b"hello", b"\0\xff\x80", b"\xff\xff\xff", b"\0\0", b"10", b"3.25", b"a" * 44,
    b"b" * 45, b"c" * 70, b"-5", b"0.1", b"line\r\nline",
)  # fmt: skip
FIELD_VALUES = tuple(text for text in TEXTS if len(text) <= 64)
"""Redis forgets the order of the fields once one of them is longer."""
FIELDS = (b"f", b"g", b"h", b"", b"fi", b"n")
PATTERNS = (b"*", b"f*", b"?", b"[f-g]", b"[^f]", b"\\f", b"*i", b"[", b"**", b"", b"[g-", b"f?")
FAR = (b"99999999999", b"88888888888", b"4102444800", b"0", b"-1", b"1", b"x", b"9223372036854775")
FAR_MS = (b"4102444800000", b"4102444900000", b"1", b"-5", b"x", b"9223372036854775807")
SECONDS = (b"1000000", b"50000000", b"0", b"-1", b"x", b"9223372036854775807", b"9223372036854775")
"""Times to live. Also as milliseconds, none ends while a test runs."""
Draw = random.Random


def _set_options(draw: Draw) -> list[bytes]:
    options: list[bytes] = []
    for _ in range(draw.choice((0, 0, 0, 1, 1, 1, 2, 3))):
        word = draw.choice(
            (b"NX", b"XX", b"GET", b"KEEPTTL", b"EX", b"PX", b"EXAT", b"PXAT", b"no")
        )
        options.append(draw.choice((word, word.lower())))
        times = {b"EX": SECONDS, b"PX": SECONDS, b"EXAT": FAR, b"PXAT": FAR_MS}
        if word in times and draw.random() < 0.95:
            options.append(draw.choice(times[word]))
    return options


def _getex_options(draw: Draw) -> list[bytes]:
    word = draw.choice((b"", b"PERSIST", b"EX", b"PXAT", b"EXAT", b"NX"))
    times = {b"EX": SECONDS, b"EXAT": FAR, b"PXAT": FAR_MS}
    return [word, draw.choice(times[word])] if word in times else [word][: len(word)]


def _range(draw: Draw) -> list[bytes]:
    """Ends of a range that are right: for wrong ones, Redis 7.0 and 7.2 look at other things first."""
    ends = draw.choices([number for number in SMALL if number != b"x"], k=draw.choice((0, 2)))
    return [*ends, draw.choice((b"BIT", b"byte"))] if ends and draw.random() < 0.5 else ends


def _some(*pool: bytes, least: int = 0, most: int = 3) -> Callable[[Draw], list[bytes]]:
    return lambda draw: draw.choices(pool, k=draw.randint(least, most))


ARGUMENTS: dict[bytes, tuple[Sequence[bytes] | Callable[[Draw], list[bytes]], ...]] = {
    b"GET": (), b"STRLEN": (), b"GETDEL": (), b"INCR": (), b"DECR": (),
    b"GETRANGE": (SMALL, SMALL), b"SUBSTR": (SMALL, SMALL),
    b"SET": (TEXTS + INTEGERS + REALS, _set_options),
    b"SETNX": (TEXTS,), b"GETSET": (TEXTS,), b"APPEND": (TEXTS,),
    b"SETEX": (SECONDS, TEXTS), b"PSETEX": (SECONDS, TEXTS), b"GETEX": (_getex_options,),
    b"SETRANGE": (SMALL, TEXTS),
    b"INCRBY": (INTEGERS,), b"DECRBY": (INTEGERS,), b"INCRBYFLOAT": (REALS,),
    b"SETBIT": (SMALL, SMALL), b"GETBIT": (SMALL,),
    b"BITCOUNT": (_range,),
    b"BITPOS": ((b"0", b"1", b"2", b"x"), _range),
    b"EXPIRE": (SECONDS, _some(b"NX", b"xx", b"no", most=2)),
    b"PEXPIRE": (SECONDS, _some(b"NX", b"XX", most=1)),
    b"EXPIREAT": (FAR, _some(b"NX", b"XX", b"GT", b"LT", most=2)),
    b"PEXPIREAT": (FAR_MS, _some(b"NX", b"XX", b"gt", b"lt", most=2)),
    b"TTL": (), b"PTTL": (), b"EXPIRETIME": (), b"PEXPIRETIME": (), b"PERSIST": (),
    b"DEL": (), b"UNLINK": (), b"EXISTS": (), b"TOUCH": (), b"TYPE": (),
    b"HGET": (FIELDS,), b"HMGET": (_some(*FIELDS, least=1),), b"HGETALL": (), b"HKEYS": (),
    b"HVALS": (), b"HLEN": (), b"HEXISTS": (FIELDS,), b"HSTRLEN": (FIELDS,),
    b"HSCAN": ((b"0", b"0", b"x", b"-1"), _some(b"MATCH", b"COUNT", most=1), PATTERNS),
    b"HSET": (FIELDS, FIELD_VALUES, _some(*FIELDS, most=2)), b"HMSET": (FIELDS, FIELD_VALUES + INTEGERS),
    b"HSETNX": (FIELDS, FIELD_VALUES), b"HDEL": (_some(*FIELDS, least=1),),
    b"HINCRBY": (FIELDS, INTEGERS), b"HINCRBYFLOAT": (FIELDS, SHORT_REALS),
}  # fmt: skip
"""Command of one key -> what may stand behind the key: one of these, or what a function draws."""


def random_command(draw: Draw) -> Command:
    """A command of one key, sensible more often than not."""
    name = draw.choice(list(ARGUMENTS))
    args = [name, draw.choice(KEYS)]
    for pool in ARGUMENTS[name]:
        args += pool(draw) if callable(pool) else [draw.choice(pool)]
    return tuple(args)


def random_lines(draw: Draw) -> list[Command]:
    """A few commands that belong together: on several keys, or a transaction on one."""
    keys = draw.choices(KEYS, k=draw.randint(1, 3))
    match draw.randrange(9):
        case 0:
            return [(draw.choice((b"MGET", b"DEL", b"EXISTS", b"TOUCH", b"UNLINK")), *keys)]
        case 1:
            pairs = [text for key in keys for text in (key, draw.choice(TEXTS))]
            return [(b"MSET", *pairs[: draw.choice((len(pairs), len(pairs), 3))])]
        case 2:
            name = draw.choice((b"RENAME", b"RENAMENX", b"COPY"))
            more = draw.choice(((), (b"REPLACE",))) if name == b"COPY" else ()
            return [(name, draw.choice(KEYS), draw.choice(KEYS), *more)]
        case 3:
            watch = draw.choice(
                ([], [(b"WATCH", keys[0])], [(b"WATCH", keys[0]), (b"INCR", keys[0])])
            )
            queued = [command for command in _timeless(draw, 8) if command[1] == keys[0]]
            return [*watch, (b"MULTI",), *queued, (draw.choice((b"EXEC", b"EXEC", b"DISCARD")),)]
        case 4:
            options = _some(b"LEN", b"IDX", b"WITHMATCHLEN", b"x", most=2)(draw)
            return [(b"LCS", draw.choice(KEYS), draw.choice(KEYS), *options)]
        case _:
            return _timeless(draw, 3)


def _timeless(draw: Draw, count: int) -> list[Command]:
    """Commands whose replies do not depend on when they were sent."""
    commands = [random_command(draw) for _ in range(count)]
    return [command for command in commands if command[0] not in TIMES]


TIMES = {b"TTL": 5, b"PTTL": 5_000, b"EXPIRETIME": 5, b"PEXPIRETIME": 5_000}
"""Commands that tell times, and by how much two servers may differ that were asked in turn."""


def same(command: Command, ours: bytes, theirs: bytes) -> bool:
    """Whether two replies are equal, or tell times that are as good as equal."""
    if ours == theirs or command[0].upper() not in TIMES or ours[:1] + theirs[:1] != b"::":
        return ours == theirs
    a, b = int(ours[1:]), int(theirs[1:])
    return min(a, b) > 0 and abs(a - b) <= TIMES[command[0].upper()]
