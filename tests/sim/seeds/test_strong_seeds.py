"""Mode `strong` by seeds: random operations on few registers while random things break; then the
checker.

    python -m pytest tests/sim/seeds/test_strong_seeds.py                              # seeds 1..5
    KVSIM_STRONG=51..2000 python -m pytest tests/sim/seeds/test_strong_seeds.py      # others
    KVSIM_STRONG=17..17 KVSIM_TELL=1 python -m pytest tests/sim/seeds/test_strong_seeds.py -s -k register

The other half of this file shows that the checker can fail: bugs are planted, and must be found.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from kvnode.core.registers.recovery.rejoin import Rejoin
from kvnode.core.state.local import Local
from kvnode.core.state.outbox import Outbox
from kvnode.protocol.consensus import Votes
from kvnode.protocol.messages import Message
from kvnode.protocol.types import Address, NodeId
from tests.harness.sim.nemesis import KINDS
from tests.harness.sim.plants import a_write_is_made_again, reads_do_not_complete_what_they_show
from tests.harness.sim.short_registers import (
    CROWD,
    SLOW,
    WIPED,
    RegisterShape,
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


# ---- the checker can fail ----------------------------------------------------------------------


def own_votes_count_before_their_commit(patch: pytest.MonkeyPatch) -> None:
    """docs/internals/requests.md "Unique numbers", the other half."""
    init, ack = Local.__init__, Outbox.ack

    def remember(self: Local, me: NodeId, *rest: Any) -> None:
        init(self, me, *rest)

        def hasty(to: Address, message: Message) -> None:
            own = to == me and isinstance(message, Votes)
            (Outbox.send if own else ack)(self.outbox, to, message)

        self.outbox.ack = hasty  # type: ignore[method-assign]

    patch.setattr(Local, "__init__", remember)


def votes_leave_before_their_commit(patch: pytest.MonkeyPatch) -> None:
    """An acceptance that a crash takes back."""
    ack = Outbox.ack

    def hasty(self: Outbox, to: Address, message: Message) -> None:
        (Outbox.send if isinstance(message, Votes) else ack)(self, to, message)

    patch.setattr(Outbox, "ack", hasty)


def a_wiped_node_votes_at_once(patch: pytest.MonkeyPatch) -> None:
    """docs/internals/membership.md "Lost disks"."""
    init = Rejoin.__init__

    def sure(self: Rejoin, local: Local) -> None:
        init(self, local)
        local.standing.voteless = set()

    patch.setattr(Rejoin, "__init__", sure)


PLANTED: dict[Callable[[pytest.MonkeyPatch], None], tuple[range, RegisterShape]] = {
    reads_do_not_complete_what_they_show: (range(1, 41), CROWD),
    own_votes_count_before_their_commit: (range(130, 170), SLOW),
    votes_leave_before_their_commit: (range(1, 61), SLOW),
    a_wiped_node_votes_at_once: (range(1, 61), WIPED),
    a_write_is_made_again: (range(1, 21), CROWD),
}
"""Each bug, seeds of which one at least must show it, and what it needs to. That ballots come again
after a crash takes some 300 seeds to show: `sim/requests/test_guards.py` has it in two lives of one node."""


@pytest.mark.slow  # `test_simulate_strong.py` shows at once that the checker can fail
@pytest.mark.parametrize("plant", PLANTED)
def test_a_planted_bug_is_found(
    plant: Callable[[pytest.MonkeyPatch], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A checker that passes everything proves nothing."""
    plant(monkeypatch)
    seeds, shape = PLANTED[plant]
    for seed in seeds:
        if run_strong(seed, shape).violations:
            print(f"found by seed {seed}")
            return
    raise AssertionError(f"{plant.__name__} is not found by {seeds}")
