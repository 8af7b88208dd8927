"""From when a row needs the reaper."""

from __future__ import annotations

from random import Random

import pytest

from kvnode import config
from kvnode.core.registers.reaper import Chore, due_at
from kvnode.core.values.consensus import Register, encode_register
from kvnode.core.values.due import due_in_blocks, due_in_memory, register_due
from kvnode.protocol.types import Ballot, Intent, Version, encode_record

BEGAN_MS, DEAD_MS = 1_790_000_000_000, config.BALLOTS_DEAD_MS


@pytest.mark.parametrize(
    ("ballot_after_ms", "due_after_ms"), [(5, 5 + DEAD_MS), (3_600_000, 2 * DEAD_MS)]
)
def test_a_ballot_that_is_dated_ahead_does_not_keep_an_intent(ballot_after_ms, due_after_ms):
    ballot = Ballot(BEGAN_MS + ballot_after_ms << 16, 1)
    version = Version(0, 0, {}, None, intent=Intent(7, BEGAN_MS << 16, b"a", committed=True))
    kept = encode_register(Register(ballot, ballot, encode_record((version,))))

    assert due_at(kept, 0) == (BEGAN_MS + due_after_ms, Chore.EXPIRE)
    assert register_due(kept) == (False, BEGAN_MS + due_after_ms)


def test_repeated_passes_find_what_a_first_pass_finds():
    """Rows, the clock and the grace change between passes, and rows also during them."""
    rng, rows, blocks = Random(1), {}, {}

    def write():
        rows.pop(b"%d" % rng.randrange(3_000), None)
        rows[b"%d" % rng.randrange(600)] = rng.random() < 0.5, rng.randrange(1, 20_000)

    def outcome(found):
        found = list(found)
        return [x for x in found if type(x) is bytes], min(x for x in found if type(x) is int)

    for _ in range(1_000):
        write()
    for _ in range(200):
        asked = tuple, rng.randrange(200), rng.choice((0, 0, 0, 100))
        for _ in due_in_blocks(rows, blocks, *asked):
            if rng.random() < 0.05:
                write()
        assert outcome(due_in_blocks(rows, blocks, *asked)) == outcome(due_in_memory(rows, *asked))


def test_a_pass_decodes_only_blocks_that_have_changed_or_are_due():
    rows, blocks, decoded = {b"%d" % at: at for at in range(1, 5_000)}, {}, []

    def due_of(at):
        decoded.append(at)
        return False, at

    list(due_in_blocks(rows, blocks, due_of, 0, 0))
    decoded.clear()
    rows[b"3000"] = 1
    assert {b"1", b"3000"} < set(due_in_blocks(rows, blocks, due_of, 1, 0))
    assert len(decoded) == 2 * config.SWEEP_BLOCK_ROWS
