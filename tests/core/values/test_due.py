"""From when a row needs the reaper."""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.core.registers.reaper import Chore, due_at
from kvnode.core.values.consensus import Register, encode_register
from kvnode.core.values.due import register_due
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
