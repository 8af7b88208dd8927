"""Glob patterns as KEYS, SCAN and HSCAN take them.

Promises: `*`, `?`, `[a-z]`, `[^a]` and `\\` mean what they mean to Redis. The work is bounded by the
length of the pattern times that of the text. Never: goes back further than the last `*`, so no
pattern can hold up a node.
"""

from __future__ import annotations

import re
from functools import lru_cache

from kvnode import config

ANY, STAR = None, "*"

Step = bytes | str | None
"""What one place of a pattern accepts: some bytes, any byte, or any number of them."""


def _class(pattern: bytes, at: int) -> tuple[bytes, int]:
    """The bytes that `[...]` accepts, and where the pattern goes on. `at` is behind the bracket."""
    inverted = pattern[at : at + 1] == b"^"
    at += inverted
    found: set[int] = set()
    while at < len(pattern) and pattern[at] != ord("]"):
        if pattern[at] == ord("\\") and at + 1 < len(pattern):
            found.add(pattern[at + 1])
            at += 2
        elif pattern[at + 1 : at + 2] == b"-" and at + 2 < len(pattern):
            low, high = sorted((pattern[at], pattern[at + 2]))
            found.update(range(low, high + 1))
            at += 3
        else:
            found.add(pattern[at])
            at += 1
    return bytes(set(range(256)) - found if inverted else found), at + 1


@lru_cache(config.PATTERNS_KEPT)
def _steps(pattern: bytes, most: int) -> tuple[Step, ...]:
    """The first steps of a pattern."""
    steps: list[Step] = []
    at = 0
    while at < len(pattern) and len(steps) < most:
        byte, at = pattern[at], at + 1
        match chr(byte):
            case "*":
                if steps[-1:] != [STAR]:
                    steps.append(STAR)
            case "?":
                steps.append(ANY)
            case "[":
                accepted, at = _class(pattern, at)
                steps.append(accepted)
            case "\\" if at < len(pattern):
                steps.append(bytes((pattern[at],)))
                at += 1
            case _:
                steps.append(bytes((byte,)))
    return tuple(steps)


def matches(pattern: bytes, text: bytes) -> bool:
    """Whether the whole text fits the pattern."""
    if pattern == b"*":
        return True
    if not text:
        return not pattern  # so says Redis, also of `**`
    # At least every second step takes a byte, so a pattern that is cut here does not fit either way.
    steps = _steps(pattern, 2 << len(text).bit_length())
    step = at = 0
    star, resumed = -1, 0  # the last `*`, and where the text behind it was last tried
    while at < len(text):
        wanted = steps[step] if step < len(steps) else b""
        if isinstance(wanted, str):
            star, resumed = step, at
            step += 1
        elif wanted is ANY or text[at] in wanted:
            step, at = step + 1, at + 1
        elif star >= 0:
            resumed += 1
            step, at = star + 1, resumed
        else:
            return False
    return all(left is STAR for left in steps[step:])


@lru_cache(config.PATTERNS_KEPT)
def _any_of(accepted: bytes) -> bytes:
    """An expression for one of these bytes. It has ranges, because a long one is slow to compile."""
    if len(accepted) < 2:
        return re.escape(accepted) or b"(?!)"
    members = set(accepted)
    starts = sorted(byte for byte in members if byte - 1 not in members)
    ends = sorted(byte for byte in members if byte + 1 not in members)
    return b"[%b]" % b"".join(rb"\x%02x-\x%02x" % span for span in zip(starts, ends, strict=True))


@lru_cache(config.SUBSCRIBED_PATTERNS_MAX)
def compiled(pattern: bytes) -> re.Pattern[bytes]:
    """An expression whose `fullmatch` says the same as `matches`, for a pattern that is used often."""
    parts = [b""]
    for step in _steps(pattern, len(pattern)):
        if isinstance(step, str):
            parts.append(b"")
        elif step is None:
            parts[-1] += b"."
        else:
            parts[-1] += _any_of(step)
    # Atomic groups keep the first place at which a part fits, so no `*` but the last is tried again.
    middle = b"".join(b"(?>.*?%b)" % part for part in parts[1:-1])
    last = b".*" + parts[-1] if parts[1:] else b""
    not_empty = b"" if pattern in (b"", b"*") else b"(?=.)"
    return re.compile(not_empty + parts[0] + middle + last, re.DOTALL)


def prefix_of(pattern: bytes) -> bytes:
    """The text before the first special character of a pattern. Only such keys can match."""
    for place, char in enumerate(pattern):
        if char in b"*?[\\":
            return pattern[:place]
    return pattern
