"""What a campaign of seeds has covered of the variations in `kvnode/sim/cases/variations.py`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

CAMPAIGN_SEEDS_MIN = 100
"""Fewer seeds are a trial or a replay, and need not cover everything."""


def report_variations(counts: Counter[str], expected: Sequence[str], seeds: int) -> bool:
    """Print how often each variation has happened. False if a campaign has missed one."""
    print("variations: " + ", ".join(f"{name} {counts[name]:,}" for name in expected))
    missing = [name for name in expected if not counts[name]]
    if missing:
        print(f"never happened: {', '.join(missing)}")
    return not missing or seeds < CAMPAIGN_SEEDS_MIN
