"""Times to live: EXPIRE and its relatives, and the options of SET and GETEX that set one.

Promises: a time is kept as wall milliseconds, whatever unit the client used, so every node agrees on
it. Never: decides that a time has passed by a clock of its own: the time of day is an argument.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvnode.core.functions.content import SYNTAX, Content, Function, Outcome, Problem, Refused
from kvnode.core.functions.integers import INT_MAX, INT_MIN, integer

UNITS = {b"EX": (1000, True), b"PX": (1, True), b"EXAT": (1000, False), b"PXAT": (1, False)}
"""Option -> milliseconds in its unit, and whether it counts from now."""

GROUPS = {
    b"NX": "condition",
    b"XX": "condition",
    b"GET": "reply",
    **dict.fromkeys((b"KEEPTTL", b"PERSIST", *UNITS), "time"),
}
"""Of each group a command may name one option."""

NX_ALONE = Problem("ERR NX and XX, GT or LT options at the same time are not compatible")
GT_OR_LT = Problem("ERR GT and LT options at the same time are not compatible")


def invalid_expiry(command: str) -> Problem:
    """Redis' error for a time that cannot be meant."""
    return Problem(f"ERR invalid expire time in '{command}' command")


def options(words: Sequence[bytes], known: frozenset[bytes]) -> dict[bytes, bytes]:
    """The options of a command, each with its value; those without one have an empty value."""
    found: dict[bytes, bytes] = {}
    rest = iter(words)
    for word in rest:
        name = word.upper()
        if name not in known:
            raise Refused(SYNTAX)
        for other in found:
            if other != name and GROUPS[other] == GROUPS[name]:
                raise Refused(SYNTAX)
        value = next(rest, None) if name in UNITS else b""
        if value is None:
            raise Refused(SYNTAX)
        found[name] = value
    return found


def chosen_expiry(found: dict[bytes, bytes], now: int, command: str) -> int:
    """The wall milliseconds that one of EX, PX, EXAT and PXAT asks for; 0 without any."""
    for unit in found:
        if unit in UNITS:
            factor, relative = UNITS[unit]
            amount = integer(found[unit])
            when = amount * factor + (now if relative else 0)
            if amount <= 0 or when > INT_MAX:
                raise Refused(invalid_expiry(command))
            return when
    return 0


# ---- EXPIRE, PEXPIRE, EXPIREAT, PEXPIREAT ------------------------------------------------------


def _expire(command: str, factor: int, relative: bool) -> Function:
    """One of the four commands that set a time to live."""

    def expire(content: Content, args: Sequence[bytes], now: int) -> Outcome:
        conditions = _conditions(args[1:])
        when = integer(args[0]) * factor
        if not INT_MIN <= when <= INT_MAX:
            raise Refused(invalid_expiry(command))
        when += now if relative else 0
        if when > INT_MAX:
            raise Refused(invalid_expiry(command))
        if content.value is None or not _meets(conditions, content.expires_at, when):
            return Outcome(0)
        # A time of 0 would mean "never"; all times up to now mean "at once".
        return Outcome(1, content._replace(expires_at=max(when, 1)))

    return expire


def _conditions(words: Sequence[bytes]) -> set[bytes]:
    """The options NX, XX, GT and LT, if they can be used together."""
    found = set()
    for word in words:
        if word.upper() not in {b"NX", b"XX", b"GT", b"LT"}:
            raise Refused(Problem(f"ERR Unsupported option {word.decode('latin-1')}"))
        found.add(word.upper())
    if b"NX" in found and len(found) > 1:
        raise Refused(NX_ALONE)
    if {b"GT", b"LT"} <= found:
        raise Refused(GT_OR_LT)
    return found


def _meets(conditions: set[bytes], present: int, when: int) -> bool:
    """Whether a time may replace the present one, where 0 is later than any other."""
    return not (
        (b"NX" in conditions and present)
        or (b"XX" in conditions and not present)
        or (b"GT" in conditions and (not present or when <= present))
        or (b"LT" in conditions and present and when >= present)
    )


# ---- TTL, PTTL, EXPIRETIME, PEXPIRETIME, PERSIST -----------------------------------------------


def _left(unit: int, relative: bool) -> Function:
    """One of the four commands that tell a time to live: -2 without a value, -1 without a time."""

    def left(content: Content, args: Sequence[bytes], now: int) -> Outcome:
        if content.value is None:
            return Outcome(-2)
        if not content.expires_at:
            return Outcome(-1)
        return Outcome((content.expires_at - (now if relative else 0) + unit // 2) // unit)

    return left


def persist(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """PERSIST: the value stays."""
    if content.value is None or not content.expires_at:
        return Outcome(0)
    return Outcome(1, content._replace(expires_at=0))


expire = _expire("expire", 1000, relative=True)
pexpire = _expire("pexpire", 1, relative=True)
expireat = _expire("expireat", 1000, relative=False)
pexpireat = _expire("pexpireat", 1, relative=False)
ttl = _left(1000, relative=True)
pttl = _left(1, relative=True)
expiretime = _left(1000, relative=False)
pexpiretime = _left(1, relative=False)
