"""LCS against the textbook: a table with one cell for each pair of bytes."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from kvnode.core.functions import Pairs
from kvnode.fronts.redis.functions.lcs import lcs

texts = st.lists(st.sampled_from(b"abcd"), max_size=20).map(bytes)


def test_what_two_values_have_in_common() -> None:
    """The example of Redis' own documentation."""
    first, second = b"ohmytext", b"mynewtext"
    assert lcs(first, second, []) == b"mytext"
    assert lcs(first, second, [b"LEN"]) == 6
    matches = (((4, 7), (5, 8), 4), ((2, 3), (0, 1), 2))
    assert lcs(first, second, [b"IDX", b"WITHMATCHLEN"]) == Pairs(
        ((b"matches", matches), (b"len", 6))
    )


@given(texts, texts)
def test_the_length_is_that_of_the_table(first: bytes, second: bytes) -> None:
    """And the common text has that length and stands in both, in its order."""
    row = [0] * (len(second) + 1)
    for byte in first:
        above, row = row, [0]
        for at, other in enumerate(second):
            row.append(above[at] + 1 if byte == other else max(above[at + 1], row[at]))
    common = lcs(first, second, [])
    assert isinstance(common, bytes)
    assert lcs(first, second, [b"LEN"]) == row[-1] == len(common)
    for text in (first, second):
        rest = iter(text)
        assert all(byte in rest for byte in common)
