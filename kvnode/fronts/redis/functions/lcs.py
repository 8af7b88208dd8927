"""LCS: the longest common subsequence of two values.

Promises: the same answer as Redis, also where there are several. Never: fills a table cell by cell:
one column is one large integer, so two values of 2,000 bytes take milliseconds.

Column `j` has a bit for each byte of the first value. A 0 at bit `i` says that with byte `i` the common
subsequence with the first `j` bytes of the second value gets longer (Hyyrö, "Bit-Parallel LCS-length
Computation Revisited", 2004). The length for the first `i` bytes is the number of zeros below bit `i`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kvnode import config
from kvnode.core.functions.content import (
    SYNTAX,
    Changes,
    Content,
    Pairs,
    Problem,
    Refused,
    Reply,
    refused_read,
)
from kvnode.core.functions.integers import integer

NOT_STRINGS = Problem("ERR The specified keys must contain string values")
TOO_LONG = refused_read(
    "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len"
)
LENGTH_OR_INDEXES = Problem("ERR If you want both the length and indexes, please just use IDX.")


class Match(NamedTuple):
    """Bytes that both values share: where they begin, and how many they are."""

    first: int
    second: int
    length: int


def _columns(first: bytes, second: bytes) -> list[int]:
    """The columns for no byte of the second value, for one, and so on."""
    places: dict[int, int] = {}
    for place, byte in enumerate(first):
        places[byte] = places.get(byte, 0) | 1 << place
    full = (1 << len(first)) - 1
    columns = [full]
    for byte in second:
        column = columns[-1]
        used = column & places.get(byte, 0)
        columns.append(((column + used) | (column - used)) & full)
    return columns


def _matches(first: bytes, second: bytes) -> list[Match]:
    """The runs of common bytes, from the end, chosen as Redis chooses them."""
    columns = _columns(first, second)

    def length(i: int, j: int) -> int:
        return i - (columns[j] & ((1 << i) - 1)).bit_count()

    found: list[Match] = []
    i, j = len(first), len(second)
    while i and j:
        if first[i - 1] == second[j - 1]:
            i, j = i - 1, j - 1
            if found and (found[-1].first, found[-1].second) == (i + 1, j + 1):
                found[-1] = Match(i, j, found[-1].length + 1)
            else:
                found.append(Match(i, j, 1))
        elif length(i - 1, j) > length(i, j - 1):
            i -= 1
        else:
            j -= 1
    return found


def lcs(first: bytes, second: bytes, args: Sequence[bytes]) -> Reply:
    """The reply to LCS with these options. `Refused` if they cannot be used together."""
    words, least, rest = set(), 0, iter(args)
    for word in map(bytes.upper, rest):
        if word == b"MINMATCHLEN" and (number := next(rest, None)) is not None:
            least = max(integer(number), 0)
        elif word in (b"LEN", b"IDX", b"WITHMATCHLEN"):
            words.add(word)
        else:
            raise Refused(SYNTAX)
    if {b"LEN", b"IDX"} <= words:
        raise Refused(LENGTH_OR_INDEXES)
    if (len(first) + 1) * (len(second) + 1) * 4 > config.BULK_BYTES_MAX:
        raise Refused(TOO_LONG)
    if b"LEN" in words:
        return len(first) - _columns(first, second)[-1].bit_count()
    matches = _matches(first, second)
    if b"IDX" not in words:
        return b"".join(first[m.first : m.first + m.length] for m in reversed(matches))
    shown = tuple(
        _ends(match, b"WITHMATCHLEN" in words) for match in matches if match.length >= least
    )
    return Pairs(((b"matches", shown), (b"len", sum(match.length for match in matches))))


def lcs_under_locks(
    keys: Sequence[bytes], args: Sequence[bytes], held: Mapping[bytes, Content]
) -> tuple[Reply, Changes]:
    """LCS as a step of a transaction that writes, which must know of a refusal before it commits."""
    first, second = held[keys[0]], held[keys[-1]]
    if any(content.value is not None and content.kind for content in (first, second)):
        raise Refused(NOT_STRINGS)
    return lcs(first.value or b"", second.value or b"", args), {}


def _ends(match: Match, with_length: bool) -> Reply:
    """Where a run begins and ends in both values."""
    last = match.length - 1
    ends = ((match.first, match.first + last), (match.second, match.second + last))
    return (*ends, match.length) if with_length else ends
