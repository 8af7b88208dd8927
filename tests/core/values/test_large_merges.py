"""Merges of records with many siblings: the same result as of few, and no work by the square."""

from __future__ import annotations

from unittest.mock import patch

from hypothesis import given
from hypothesis import strategies as st

from kvnode import config
from kvnode.core.values import versions
from kvnode.protocol.types import Record, Version

ACTORS, TIMES = st.integers(1, 3), st.integers(0, 5)
RECORDS = st.lists(
    st.builds(Version, ACTORS, TIMES, st.dictionaries(ACTORS, TIMES), st.just(b"v")), max_size=5
).map(tuple)


@given(RECORDS, RECORDS)
def test_both_ways_to_merge_agree(mine: Record, theirs: Record) -> None:
    """Even on versions that no node would mint."""
    pairwise = versions.merge(mine, theirs)
    with patch.object(config, "MERGED_PAIRWISE_MAX", 0):
        assert versions.merge(mine, theirs) == pairwise


def test_a_merge_looks_at_each_sibling_twice_at_most() -> None:
    """Two records of 2,000 siblings once held a node for seconds."""
    record = tuple(Version(1, time, {1: 1}, b"v") for time in range(2, 102))
    with patch.object(versions, "covers", wraps=versions.covers) as covers:
        assert versions.merge(record[::2], record[1::2]) == record
    assert covers.call_count <= 2 * len(record)
