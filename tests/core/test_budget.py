"""The budget gives background tasks the time that clients leave, by their weights."""

from collections import Counter

import pytest

from kvnode.core.state.budget import Background, Budget

SLICE_MS, SLICES = 20, 5_000


def shares(tasks, *, load=0.0, percent=20, requests=100):
    """The part of all slices that each task gets, if it keeps the loop busy whenever it may."""
    budget, got = Budget(percent), Counter()
    for number in range(1, SLICES + 1):
        budget.on_tick(number * SLICE_MS, number * requests)
        running = [task for task in tasks if budget.admits(task)]
        got.update(running)
        budget.busy_us += round(1_000 * SLICE_MS * (1 if running else load))
        budget.check_invariants()
    return {task: got[task] / SLICES for task in tasks}


@pytest.mark.parametrize(
    ("load", "percent", "share"),
    [(0, 20, 0.5), (0.4, 20, 0.3), (1, 20, 0.2), (1, 80, 0.8), (1, 100, 1)],
)
@pytest.mark.parametrize("tasks", [[Background.CLEANUP], list(Background)], ids=["one", "all"])
def test_all_tasks_together_get_what_clients_leave_or_the_minimum(tasks, load, percent, share):
    got = shares(tasks, load=load, percent=percent)
    assert min(1, sum(got.values())) == pytest.approx(share, abs=0.01)


def test_lost_redundancy_goes_first_and_no_task_starves():
    got = shares(list(Background), load=1)
    assert (
        got[Background.REFILL]
        > got[Background.HINTS]
        > got[Background.REPAIR]
        > got[Background.MOVE]
    )
    assert got[Background.MOVE] > got[Background.SCRUB] > got[Background.CLEANUP] > 2 / SLICES


def test_without_clients_nothing_waits():
    assert set(shares(list(Background), load=1, requests=0).values()) == {1}


def test_a_thread_gets_the_share_of_a_task_that_has_ended():
    budget = Budget(20)
    budget.on_tick(20, 100)
    assert budget.share(Background.REFILL) == budget.total
    seen = []
    for now in range(40, 240, SLICE_MS):
        budget.on_tick(now, 100)
        seen.append(budget.share(Background.MOVE))
    assert (seen[0], seen[-1]) == pytest.approx((budget.total / 5, budget.total))


def test_it_is_limited_while_this_node_or_a_source_has_clients():
    budget, seen = Budget(20), []
    for second, requests in enumerate([0, 2, 500, 1_000, 1_001, 1_001, 1_001, 1_001], 1):
        if second == 6:
            budget.on_serving_source(second * 1_000)
        budget.on_tick(second * 1_000, requests)
        seen.append(budget.limited)
    assert seen == [False, False, True, True, False, True, True, False]


@pytest.mark.parametrize(("used", "share"), [(0, 0.5), (0.5, 0.35), (1, 0.2)])
def test_a_thread_gets_what_a_task_in_the_loop_leaves_of_its_slices(used, share):
    budget, seen = Budget(20), []
    for number in range(1, SLICES + 1):
        budget.on_tick(number * SLICE_MS, number * 100)
        seen.append(budget.share(Background.MOVE))
        if budget.admits(Background.REPAIR):
            budget.busy_us += round(1_000 * SLICE_MS * used)
    assert sum(seen) / SLICES == pytest.approx(share, abs=0.02)
