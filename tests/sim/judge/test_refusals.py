"""The checker of size limits accepts Redis' result or no change, and nothing between."""

from __future__ import annotations

import pytest

from kvnode.sim.judge.redis import ErrorReply
from kvnode.sim.judge.refusals import AtomicUnit, first_unexplained, writes_behind_refusals

REFUSED, UNSURE = ErrorReply("ERR too many elements"), ErrorReply("UNSURE")
READ, DELETE = (b"LRANGE", b"k", b"0", b"-1"), (b"DEL", b"k")
PUSH = AtomicUnit([(b"RPUSH", b"k", b"a")], [1])


@pytest.mark.parametrize(
    ("replies", "later_reads", "fits"),
    [
        ([[b"a"], 1], [[]], True),
        ([[b"a"], 1], [[b"a"]], False),
        (REFUSED, [[b"a"]], True),
        (REFUSED, [[]], False),
        ([REFUSED, 1], [[]], False),
        (UNSURE, [[b"a"], []], True),
        (UNSURE, [[], [b"a"]], False),
    ],
)
def test_a_unit_is_done_whole_or_not_at_all(replies, later_reads, fits) -> None:
    reads = [AtomicUnit([READ], [elements]) for elements in later_reads]

    assert (first_unexplained([PUSH, AtomicUnit([READ, DELETE], replies), *reads]) is None) == fits


def test_a_pipeline_may_not_write_what_it_could_not_read() -> None:
    delete, other = AtomicUnit([DELETE], [1]), AtomicUnit([(b"DEL", b"other")], [1])
    pipeline = [PUSH, AtomicUnit([READ], REFUSED), other, AtomicUnit([DELETE], REFUSED), delete]

    assert list(writes_behind_refusals(pipeline)) == [delete]
