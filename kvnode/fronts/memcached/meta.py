"""The meta commands of memcached: two letters, a key, and flags of one letter each.

Promises: the reply has what the flags ask for, in their order. Never: accepts a flag that it would
ignore: h and l ask when a key was last read, which nobody notes.

    mg cart:1 v t ──► VA 4 t-1 / milk
"""

from __future__ import annotations

from binascii import Error, a2b_base64
from collections.abc import Callable, Sequence
from functools import partial
from typing import TypeAlias

from kvnode import config
from kvnode.core.functions import Problem, Reply, Simple
from kvnode.core.functions.content import Refused
from kvnode.fronts.common.asking import Known, Request, Run, Then
from kvnode.fronts.common.pipeline import Packer
from kvnode.fronts.memcached.functions import (
    BAD_LINE,
    EXISTS,
    LEASED,
    NOT_FOUND,
    NOT_STORED,
    STALE,
    WITH_STORED,
    WON,
    is_due,
    signed,
    unsigned,
)
from kvnode.fronts.memcached.text import error_line

Words = Sequence[bytes]

BAD_KEY = Problem("CLIENT_ERROR error decoding key")
BAD_FLAG = Problem("CLIENT_ERROR invalid flag")
TWICE = Problem("CLIENT_ERROR duplicate flag")
BAD_TOKEN = Problem("CLIENT_ERROR bad token in command line format")
BAD_OR_TWICE = Problem("CLIENT_ERROR invalid or duplicate flag")

REFUSALS = {NOT_STORED: b"NS", EXISTS: b"EX", NOT_FOUND: b"NF"}
LEASE_LETTERS = {LEASED: b"Z", STALE: b"X", WON: b"W"}
FOR_PROXIES = b"PL"
"""Flags that are addressed to a proxy on the way, and not to a server."""
SET_MODES = {
    b"S": b"mc:set",
    b"E": b"mc:add",
    b"R": b"mc:replace",
    b"A": b"mc:append",
    b"P": b"mc:prepend",
}
COUNT_MODES = {b"I": b"mc:incr", b"+": b"mc:incr", b"D": b"mc:decr", b"-": b"mc:decr"}


class Flags:
    """The flags of a command, in their order, and the key that they may encode."""

    def __init__(self, words: Words, known: bytes, error: Problem | None = None) -> None:
        """`error` stands for whatever is wrong with the flags: `md` and `ma` have only one."""
        key, *words = words
        self._bad_token = error or BAD_TOKEN
        self.shown_key = key
        self.tokens: dict[bytes, bytes] = {}
        for word in words:
            letter = word[:1]
            if letter in self.tokens:
                raise Refused(error or TWICE)
            if letter not in known + FOR_PROXIES:
                raise Refused(error or BAD_FLAG)
            self.tokens[letter] = word[1:]
        if len(key) > config.MEMCACHED_KEY_MAX:
            raise Refused(BAD_LINE)
        self.key = _decoded(key, error or BAD_KEY) if b"b" in self.tokens else key

    def __contains__(self, letter: bytes) -> bool:
        return letter in self.tokens

    def number(self, letter: bytes, default: bytes = b"") -> bytes:
        """The number behind a letter, still as text."""
        token = self.tokens.get(letter, default)
        if token:
            (signed if letter in b"TNR" else unsigned)(token, self._bad_token)
        elif letter in self.tokens:
            raise Refused(self._bad_token)
        return token

    def line(self, code: bytes, told: dict[bytes, int], lease: int = 0) -> bytes:
        """A code, what the flags ask for, and the state of the lease."""
        parts = [code]
        for letter, token in self.tokens.items():
            if letter == b"k":
                parts.append(b"k" + self.shown_key)
                parts += [b"b"] if b"b" in self.tokens else []
            elif letter == b"O":
                parts.append(b"O" + token)
            elif letter in told:
                parts.append(b"%b%d" % (letter, told[letter]))
        parts += [letter for bit, letter in LEASE_LETTERS.items() if lease & bit]
        return b" ".join(parts) + b"\r\n"


def _decoded(key: bytes, problem: Problem) -> bytes:
    try:
        return a2b_base64(key, strict_mode=True) or b"\0"
    except Error as error:
        raise Refused(problem) from error


# ---- mg ----------------------------------------------------------------------------------------


def _found(flags: Flags, reply: Reply) -> bytes:
    """The reply to `mg`: EN without a value, VA with one, HD if it is not asked for."""
    match reply:
        case Problem():
            return error_line(reply)
        case (bytes(value), int(client_flags), int(cas), int(left), int(lease)):
            told = {b"f": client_flags, b"c": cas, b"t": left, b"s": len(value)}
            if b"v" in flags:
                return flags.line(b"VA %d" % len(value), told, lease) + value + b"\r\n"
            return flags.line(b"HD", told, lease)
        case _:
            return b"" if b"q" in flags else flags.line(b"EN", {})


def get(words: Words, data: bytes | None) -> tuple[Request, Packer]:
    """`mg` only reads, unless the key gets a new expiry (T) or its lease is due (N, R, stale)."""
    flags = Flags(words, b"bcfkNOqRstTuv")
    born, early, expiry = (flags.number(letter) for letter in (b"N", b"R", b"T"))
    read = Run(flags.key, b"mc:get")
    timed = [letter + token for letter, token in flags.tokens.items() if letter in b"NRTt"]
    run = Run(flags.key, b"mc:lease", tuple(timed))
    write = _stored(run, _leased) if b"c" in flags else run

    def decide(reply: Reply) -> Request:
        match reply:
            case None if born:
                return write
            case (_, _, _, int(left), int(lease)) if is_due(lease, left, early):
                return write
            case _:
                return Known(reply)

    return write if expiry else Then(read, decide), partial(_found, flags)


def _stored(run: Run, told: Callable[[Reply, Reply], Reply]) -> Request:
    """A write whose reply is made of its own, and of what `mc:get` shows of the value that it left."""
    write = Run(run.key, WITH_STORED, (run.function, *run.args))
    return Then(write, lambda reply: Known(told(*reply) if isinstance(reply, tuple) else reply))


def _leased(found: Reply, after: Reply) -> Reply:
    """What `mg` has found, with the cas after its write."""
    if not isinstance(found, tuple):
        return found
    value, client_flags, _, left, lease = found
    return value, client_flags, after[2] if isinstance(after, tuple) else 0, left, lease


# ---- ms, md, ma --------------------------------------------------------------------------------


def _status(flags: Flags, reply: Reply, *, size: int | None = None) -> bytes:
    """The reply to a command that writes: HD, or why nothing was written. `size` is given for `ms`."""
    match reply:
        case Problem():
            return error_line(reply)
        case Simple() if reply in REFUSALS:
            extends = reply == NOT_FOUND and flags.tokens.get(b"M") in (b"A", b"P")
            return flags.line(
                b"NS" if extends else REFUSALS[reply], {} if size is None else {b"c": 0}
            )
        case _ if b"q" in flags:
            return b""
        case (_, int(cas), int(left), int(stored)):
            return flags.line(b"HD", {b"c": cas, b"t": left, b"s": stored})
        case _:
            return flags.line(b"HD", {b"s": size or 0})


def _with_cas(reply: Reply, after: Reply) -> Reply:
    """The reply to a write that was made, with the cas, the seconds left and the size of its value."""
    if isinstance(reply, Problem) or reply in REFUSALS:
        return reply
    match after:
        case (bytes(value), _, cas, left, _):
            return reply, cas, left, len(value)
        case _:
            return reply, 0, 0, 0


def store(words: Words, data: bytes | None) -> tuple[Request, Packer]:
    """`ms`: the mode is one of E (add), A, P, R and S."""
    flags = Flags([words[0], *words[2:]], b"bcCFIkOqsTM")
    function = SET_MODES.get(flags.tokens.get(b"M", b"S"))
    if function is None:
        raise Refused(Problem("CLIENT_ERROR invalid mode for ms M token"))
    if b"I" in flags and b"C" in flags and function in (b"mc:set", b"mc:replace"):
        function = b"mc:refill"
    sent = data or b""
    numbers = (flags.number(b"F", b"0"), flags.number(b"T", b"0"), flags.number(b"C"))
    run = Run(flags.key, function, (sent, *numbers))
    packer = partial(_status, flags, size=len(sent))
    if b"c" not in flags and b"s" not in flags:
        return run, packer
    return _stored(run, _with_cas), packer


def delete(words: Words, data: bytes | None) -> tuple[Request, Packer]:
    """`md`. With I the value stays as a stale one, and T gives it a new expiry."""
    flags = Flags(words, b"bCIkOqT", BAD_OR_TWICE)
    cas, expiry = flags.number(b"C"), flags.number(b"T")
    if b"I" in flags:
        return Run(flags.key, b"mc:invalidate", (cas, expiry)), partial(_status, flags)
    return Run(flags.key, b"mc:delete", (cas,)), partial(_status, flags)


def count(words: Words, data: bytes | None) -> tuple[Request, Packer]:
    """`ma`: adds, or subtracts with MD. N makes a counter that is not there, with J in it."""
    flags = Flags(words, b"bcCDJkMNOqtTv", BAD_OR_TWICE)
    numbers = [flags.number(letter) for letter in (b"C", b"T", b"J", b"N")]
    delta = flags.number(b"D", b"1")
    function = COUNT_MODES.get(flags.tokens.get(b"M", b"I"))
    if function is None:
        raise Refused(Problem("CLIENT_ERROR invalid mode for ma M token"))
    run = Run(flags.key, function, (delta, *numbers))
    if b"c" not in flags and b"t" not in flags:
        return run, partial(_counted, flags)
    return _stored(run, _with_cas), partial(_counted, flags)


def _counted(flags: Flags, reply: Reply) -> bytes:
    """The reply to `ma`, with the number if V asks for it."""
    number, cas, left = reply[:3] if isinstance(reply, tuple) else (reply, 0, 0)
    if b"v" not in flags or b"q" in flags or not isinstance(number, int):
        return _status(flags, reply)
    text = b"%d" % number
    assert isinstance(cas, int)
    assert isinstance(left, int)
    return flags.line(b"VA %d" % len(text), {b"c": cas, b"t": left}) + text + b"\r\n"


# ---- me ----------------------------------------------------------------------------------------


def debug(words: Words, data: bytes | None) -> tuple[Request, Packer]:
    """`me`: what is known about a key, for people."""
    flags = Flags(words, b"b")

    def shown(reply: Reply) -> bytes:
        match reply:
            case Problem():
                return error_line(reply)
            case (bytes(value), _, int(cas), int(left), _):
                facts = b"exp=%d cas=%d size=%d" % (left, cas, len(value))
                return b"ME %b %b\r\n" % (flags.shown_key, facts)
            case _:
                return b"EN\r\n"

    return Run(flags.key, b"mc:get"), shown


Reader: TypeAlias = Callable[[Words, bytes | None], tuple[Request, Packer]]

META: dict[bytes, Reader] = {
    b"mg": get,
    b"ms": store,
    b"md": delete,
    b"ma": count,
    b"me": debug,
}
"""Command -> what the words behind it and its data ask for, and how the reply is printed."""
