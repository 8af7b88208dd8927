"""Mode `strong` by seeds: random operations on few registers while random things break; then the
checker.

    python -m pytest tests/sim/seeds/test_strong_seeds.py                              # seeds 1..5
    KVSIM_STRONG=51..2000 python -m pytest tests/sim/seeds/test_strong_seeds.py      # others
    KVSIM_STRONG=17..17 KVSIM_TELL=1 python -m pytest tests/sim/seeds/test_strong_seeds.py -s -k register

The bugs of `tests/mutants/bugs/linearizable.toml` show that these seeds can fail.
"""

from __future__ import annotations

import os
from collections import Counter
from functools import partial

import pytest

from tests.harness.sim.nemesis import KINDS
from tests.harness.sim.short_registers import (
    run_strong,
)

FIRST, LAST = (int(end) for end in os.environ.get("KVSIM_STRONG", "1..5").split(".."))
TELL = partial(print, flush=True) if os.environ.get("KVSIM_TELL") else None
BLOCK = 10
BLOCKS = [(first, min(first + BLOCK - 1, LAST)) for first in range(FIRST, LAST + 1, BLOCK)]


@pytest.mark.parametrize(("first", "last"), BLOCKS, ids=[f"{a}-{b}" for a, b in BLOCKS])
def test_every_key_is_a_linearizable_register(first: int, last: int) -> None:
    """Whatever breaks, there is an order in which each operation did what its client was told."""
    wrong = []
    for seed in range(first, last + 1):
        verdict = run_strong(seed, tell=TELL)
        print(f"seed {seed}: {verdict.events} events, {verdict.outcomes}, {verdict.faults}")
        if verdict.violations:
            wrong.append(verdict.explain())
    assert not wrong, "\n".join(wrong)


@pytest.mark.slow
def test_the_seeds_are_worth_running() -> None:
    """Most operations end well, and each kind of ending and of fault is among them."""
    verdicts = [run_strong(seed) for seed in range(1, 16)]
    outcomes: Counter[str] = Counter()
    faults: Counter[str] = Counter()
    for verdict in verdicts:
        outcomes.update(verdict.outcomes)
        faults.update(verdict.faults)
    assert (
        outcomes["Got"] + outcomes["Written"] + outcomes["conflict"] > sum(outcomes.values()) / 2
    ), outcomes
    assert {"indeterminate", "unavailable", "conflict", "NoneType"} <= set(outcomes)
    assert set(faults) >= {*KINDS, "wipe"}, faults


def test_a_seed_is_one_history() -> None:
    """Run twice, every byte of every frame agrees."""
    assert run_strong(3).trace_hash == run_strong(3).trace_hash
