"""The memcached commands of one key, as functions of its value.

Promises: storage, arithmetic and touch commands are exact, with the client's flags kept beside the
value. `cas` compares the register's ballot. Never: pads a number with spaces, as memcached may: the
same value is a number to Redis clients, too.

Redis and memcached clients see the same keys. To a memcached client a hash is an error.

A lease tells one client, and no other, to compute a value anew (Nishtala et al., NSDI 2013, §3.2.1):

    value ── md I ──► STALE ── mg ──► STALE, LEASED ── ms ──► value
    none ─── mg N ──────────────────► LEASED, empty ── ms ──► value
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from kvnode.config import TTL_MS_MAX
from kvnode.core.functions.content import (
    GONE,
    STRING,
    Content,
    Function,
    Outcome,
    Problem,
    Refused,
    Simple,
    table,
)
from kvnode.core.functions.registry import UNKNOWN, Functions, FunctionSet
from kvnode.protocol.redis.kinds import kind_name

MONTH_S = 30 * 24 * 60 * 60
"""Up to this an expiry counts from now; a greater one is a date in seconds since 1970."""

WORD = 1 << 64
"""Counters have 64 bits without a sign. They wrap upwards, and stop at 0."""

STALE, LEASED, WON = 1, 2, 4
"""The value is out of date; some client has the lease; this client has it. `WON` is only in replies."""

STORED, NOT_STORED = Simple("STORED"), Simple("NOT_STORED")
EXISTS, NOT_FOUND = Simple("EXISTS"), Simple("NOT_FOUND")
DELETED, TOUCHED = Simple("DELETED"), Simple("TOUCHED")

BAD_LINE = Problem("CLIENT_ERROR bad command line format")
BAD_EXPIRY = Problem("CLIENT_ERROR invalid exptime argument")
BAD_DELTA = Problem("CLIENT_ERROR invalid numeric delta argument")
NO_NUMBER = Problem("CLIENT_ERROR cannot increment or decrement non-numeric value")

_SIGNED = re.compile(rb"[+-]?[0-9]{1,19}")
_UNSIGNED = re.compile(rb"\s*\+?0*([0-9]{1,20})(?![^\s\0])")


def signed(text: bytes, problem: Problem = BAD_LINE) -> int:
    """A number that may be negative."""
    if not _SIGNED.fullmatch(text):
        raise Refused(problem)
    return int(text)


def unsigned(text: bytes, problem: Problem = BAD_LINE) -> int:
    """A number of 64 bits without a sign. What stands behind a space or a zero byte is ignored."""
    found = _UNSIGNED.match(text)
    if found is None or int(found.group(1)) >= WORD:
        raise Refused(problem)
    return int(found.group(1))


def moment(text: bytes, now: int) -> int:
    """The wall milliseconds that an expiry means; 0 for never."""
    seconds = signed(text, BAD_EXPIRY)
    if seconds == 0:
        return 0
    if seconds < 0:
        return 1
    return min(seconds * 1000 + (now if seconds <= MONTH_S else 0), now + TTL_MS_MAX)


def held(content: Content) -> bytes | None:
    """The value, if it is a string."""
    if content.kind != STRING:
        kind = kind_name(content.kind)
        raise Refused(Problem(f"SERVER_ERROR this key holds a {kind} of a Redis client"))
    return content.value


def get(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`mc:get`: value, flags, cas, the seconds it has left or -1, and its lease; null without a value.
    `mc:gat` also gives the value a new expiry; the reply shows what was there before.
    """
    value = held(content)
    if value is None:
        return Outcome(None)
    found = (value, content.flags, content.cas, _left(content, now), content.lease)
    return Outcome(found, content._replace(expires_at=moment(args[0], now)) if args else None)


def _left(content: Content, now: int) -> int:
    return (content.expires_at - now + 999) // 1000 if content.expires_at else -1


# ---- leases ------------------------------------------------------------------------------------


def is_due(lease: int, left: int, early: bytes) -> bool:
    """Whether a value needs a client that computes it anew: it is stale, or has fewer than `early`
    seconds left, and nobody has the lease yet.
    """
    return not lease & LEASED and bool(lease & STALE or (early and 0 <= left < signed(early)))


def take_lease(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`mc:lease`: answers as `mc:get`, and takes the lease if it is due. The arguments are flags of
    `mg`, which count from left to right: `N` makes an empty value where there is none, `T` gives a new
    expiry, `R` is `early`, and `t` is the place at which the reply tells the seconds left.
    """
    letters = [flag[:1] for flag in args]
    born = held(content) is None
    if born and b"N" not in letters:
        return Outcome(None)
    content = Content(b"") if born else content
    wins, left = born or is_due(content.lease, -1, b""), -1
    for letter, flag in zip(letters, args, strict=True):
        if letter == b"T" or (letter == b"N" and born):
            content = content._replace(expires_at=moment(flag[1:], now))
        elif letter == b"R":
            wins |= is_due(content.lease, _left(content, now), flag[1:])
        elif letter == b"t":
            left = max(-1, _left(content, now))
    shown = content.value, content.flags, content.cas, left, content.lease | WON * wins
    written = content._replace(lease=content.lease | LEASED * wins)
    return Outcome(shown, written if wins or b"T" in letters else None)


def invalidate(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`mc:invalidate`: marks the value as stale and takes its lease back. Cas and expiry may be empty."""
    cas, expiry = args
    refusal = NOT_FOUND if held(content) is None else _changed(content, cas)
    if refusal is not None:
        return Outcome(refusal)
    expires_at = moment(expiry, now) if expiry else content.expires_at
    return Outcome(DELETED, content._replace(expires_at=expires_at, lease=STALE))


def refill(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`mc:refill`: as `mc:cas`, but a value with an older cas is stored, too, and is stale."""
    value, flags, _, cas = args
    if held(content) is None or not 0 < unsigned(cas) < content.cas:
        return _set(content, args, now)
    late = Content(value, content.expires_at, _flags(flags), lease=content.lease | STALE)
    return Outcome(STORED, late)


# ---- storage -----------------------------------------------------------------------------------


def _flags(text: bytes) -> int:
    return unsigned(text) & 0xFFFFFFFF


def _changed(content: Content, cas: bytes) -> Simple | None:
    """Why a command that names a cas is not carried out; None if it is. An empty cas fits all."""
    if not cas:
        return None
    if content.value is None:
        return NOT_FOUND
    return None if unsigned(cas) == content.cas else EXISTS


Change = Callable[[Content, Content], Content | None]
"""What is there, and what the client sent -> what is to be written; None for nothing."""


def _store(change: Change) -> Function:
    """A storage command: value, flags, expiry, and perhaps the cas that the key must have."""

    def store(content: Content, args: Sequence[bytes], now: int) -> Outcome:
        value, flags, expiry = args[:3]
        held(content)
        sent = Content(value, moment(expiry, now), _flags(flags))
        refusal = _changed(content, args[3] if len(args) > 3 else b"")
        if refusal is not None:
            return Outcome(refusal)
        written = change(content, sent)
        return Outcome(NOT_STORED if written is None else STORED, written)

    return store


def _joined(content: Content, sent: Content, *, before: bool) -> Content | None:
    """APPEND and PREPEND keep flags and expiry."""
    if content.value is None or sent.value is None:
        return None
    first, second = (sent, content) if before else (content, sent)
    return content._replace(value=(first.value or b"") + (second.value or b""), lease=0)


_set = _store(lambda content, sent: sent)
_add = _store(lambda content, sent: sent if content.value is None else None)
_replace = _store(lambda content, sent: None if content.value is None else sent)
_append = _store(lambda content, sent: _joined(content, sent, before=False))
_prepend = _store(lambda content, sent: _joined(content, sent, before=True))


def delete(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`mc:delete`, perhaps with a cas."""
    if content.value is None:
        return Outcome(NOT_FOUND)
    refusal = _changed(content, args[0] if args else b"")
    return Outcome(DELETED, GONE) if refusal is None else Outcome(refusal)


def touch(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`mc:touch`: a new expiry."""
    expires_at = moment(args[0], now)
    if content.value is None:
        return Outcome(NOT_FOUND)
    return Outcome(TOUCHED, content._replace(expires_at=expires_at))


# ---- arithmetic --------------------------------------------------------------------------------


def _count(add: Callable[[int, int], int]) -> Function:
    """`mc:incr` and `mc:decr`: the delta, and for meta commands a cas, a new expiry, and value and
    expiry of a counter that is not there yet. Empty arguments do not count.
    """

    def count(content: Content, args: Sequence[bytes], now: int) -> Outcome:
        delta, cas, expiry, initial, born = (*args, b"", b"", b"", b"")[:5]
        amount = unsigned(delta, BAD_DELTA)
        value = held(content)
        if value is None and born:
            number = unsigned(initial or b"0")
            return Outcome(number, Content(b"%d" % number, moment(born, now)))
        if value is None:
            return Outcome(NOT_FOUND)
        refusal = _changed(content, cas)
        if refusal is not None:
            return Outcome(refusal)
        number = add(unsigned(value, NO_NUMBER), amount)
        expires_at = moment(expiry, now) if expiry else content.expires_at
        return Outcome(number, content._replace(value=b"%d" % number, expires_at=expires_at))

    return count


_SINGLE: dict[bytes, Function] = table(
    (b"mc:get", get, 0, 0),
    (b"mc:gat", get, 1, 1),
    (b"mc:lease", take_lease, 0, 4),
    (b"mc:invalidate", invalidate, 2, 2),
    (b"mc:refill", refill, 4, 4),
    (b"mc:set", _set, 3, 4),
    (b"mc:add", _add, 3, 4),
    (b"mc:replace", _replace, 3, 4),
    (b"mc:append", _append, 3, 4),
    (b"mc:prepend", _prepend, 3, 4),
    (b"mc:cas", _set, 4, 4),
    (b"mc:delete", delete, 0, 1),
    (b"mc:touch", touch, 1, 1),
    (b"mc:incr", _count(lambda number, amount: (number + amount) % WORD), 1, 5),
    (b"mc:decr", _count(lambda number, amount: max(number - amount, 0)), 1, 5),
)

_VERSIONED = b"mc:get", b"mc:gat", b"mc:lease", b"mc:refill"
"""Those that tell a cas, or ask which of two is older."""
WITH_STORED = b"kv:stored"


def _with_stored(content: Content, args: Sequence[bytes], now: int, cas: int) -> Outcome:
    """Carry out the function that the first argument names. The reply is that function's, and then what
    `mc:get` shows of the value that it has left: with its cas, which no later read could tell for sure.
    """
    if not args or args[0] not in _SINGLE:
        return UNKNOWN
    reply, after = _SINGLE[args[0]](content, args[1:], now)
    left = content if after is None else after._replace(cas=cas)
    return Outcome((reply, _SINGLE[b"mc:get"](left, (), now).reply), after)


DECLARED = FunctionSet(
    steps={name: function for name, function in _SINGLE.items() if name not in _VERSIONED},
    versioned={name: _SINGLE[name] for name in _VERSIONED},
    with_cas={WITH_STORED: _with_stored},
    reads=(b"mc:get",),
    # Both are blind without a cas.
    blind={b"mc:set": lambda args: not any(args[3:]), b"mc:delete": lambda args: not any(args)},
)
FUNCTIONS = Functions(DECLARED)
