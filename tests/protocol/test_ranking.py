"""The order of nodes, and the delay and the budget of hedges."""

from kvnode import config
from kvnode.protocol.ranking import HedgeBudget, HedgeDelay, Ranking


def test_health_goes_before_speed_and_speed_before_the_rack():
    ranking = Ranking()
    ranking.remote = frozenset("cd")
    ranking.overtaken("b", 0)
    assert "".join(ranking.order("abcde", lambda node: node == "a")) == "ecdba"


def test_a_slow_node_gets_its_place_back():
    ranking = Ranking()
    ranking.overtaken("a", 0)
    assert ranking.expire(config.SLOW_FOR_MS - 1) == []
    assert ranking.expire(config.SLOW_FOR_MS) == ["a"]
    assert ranking.order("ab") == ("a", "b")


def delay_after(times):
    delay = HedgeDelay(25, 200)
    for number in range(300):
        delay.note("abc"[number % 3], times[number % 3], 10 * number)
    return delay.ms


def test_load_on_all_nodes_lengthens_the_delay_and_one_slow_node_does_not():
    assert delay_after((1, 1, 100)) == 25
    assert 190 < delay_after((100, 100, 100)) <= 200


def test_the_hedges_of_one_stall_double_the_delay_once():
    delay = HedgeDelay(25)
    for _ in range(100):
        delay.in_vain(1_000)
    assert delay.ms == 50


def test_in_an_overload_a_twentieth_of_the_requests_is_hedged():
    budget, granted = HedgeBudget(), 0
    for _ in range(100_000):
        budget.answers += 1
        granted += budget.grants(0)
    assert 5_000 <= granted <= 5_000 + config.HEDGES_SAVED
