"""`check` and `diagnose` remind of a change that was staged and never committed."""

import pytest

from kvctl.facts.staged import FORGOTTEN_MS, staged_notes
from kvnode.protocol import messages as m
from tests.harness.sim.reshaping import JOIN, filled, outside


def notes(world):
    return staged_notes(world.ask("n2", m.Status(world.clients.next_number(), 500)))


@pytest.mark.parametrize("ending", ["commit", "clear"])
def test_a_forgotten_join_is_named_until_it_is_committed_or_cleared(ending):
    world = filled()
    number = world.clients.next_number
    outside(world, "n4")
    world.ask("n1", m.StageChange(number(), JOIN, "n4"))
    assert notes(world) == []

    world.run(FORGOTTEN_MS + 1_000)
    (note,) = notes(world)
    assert note.subjects == ("n4",) and note.detail.endswith("not committed: join n4")

    plan = world.ask("n1", m.AskPlan(number())).plan
    commit = m.CommitPlan(rid=number(), plan=plan.id, timeout_ms=5_000)
    world.ask("n1", commit if ending == "commit" else m.ClearStaged(number()))
    world.run(1_000)
    assert notes(world) == []
