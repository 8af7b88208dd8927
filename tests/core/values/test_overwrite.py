"""`Minter.overwrite`, the quick case of a blind write, makes what `Minter.mint` makes."""

from __future__ import annotations

from random import Random

import pytest
from msgspec.structs import replace

from kvnode import config
from kvnode.core.values.clock import HybridClock
from kvnode.core.values.versions import Minter, held_of, merge_held
from kvnode.protocol.types import AUTHOR_BIT, TIME_MAX
from tests.harness.core.hand import WALL, version
from tests.harness.core.trio import NOW, OLD


def minter(seed):
    clock = HybridClock()
    clock.wall = WALL
    return Minter(clock, Random(seed))


@pytest.mark.parametrize("seed", range(20))
def test_overwrite_makes_what_mint_makes(seed):
    """One key, written blindly here and by other nodes, by few authors who repeat themselves."""
    rng, held, short = Random(seed), None, 0
    for step in range(60):
        author = rng.choice([0, *range(AUTHOR_BIT, AUTHOR_BIT + 3)])
        number = NOW.time + step - rng.choice([0, 0, 0, 5]) if author else 0
        value = rng.randbytes(rng.randrange(3))
        minted = minter(step).mint(held, None, value, 0, None, author, number)
        overwritten = minter(step).overwrite(held, value, author, number)
        assert overwritten in (None, minted) and not (overwritten and minted.repeated)
        short += bool(overwritten)
        held = minted.held
        if rng.random() < 0.15:
            seen = rng.choice([None, {}])
            theirs = minter(-step - 1).mint(held_of(held.record()), seen, b"other")
            held = merge_held(held, theirs.held.blob)
    assert 0 < short < 60


def test_overwrite_leaves_siblings_a_long_past_and_the_end_of_the_clock_to_mint():
    assert minter(1).overwrite(held_of((OLD, version(8, 0))), b"v", 0, 0) is None
    long = version(7, 0, dict.fromkeys(range(8, 8 * config.CLOCK_ENTRIES_FREE + 8, 8), 1))
    assert minter(1).overwrite(held_of((long,)), b"v", 0, 0) is None
    last = replace(OLD, time=TIME_MAX)
    assert minter(1).overwrite(held_of((last,), last.actor), b"v", 0, 0) is None


def test_overwrite_dates_a_version_after_its_actors_last_whatever_its_author_is_called():
    ahead = version(8, 30_000)
    made = minter(1).overwrite(held_of((ahead,), 8), b"v", 8, ahead.time + 1)
    assert made.version.time > ahead.time
