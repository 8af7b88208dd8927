"""Writes that are sent twice: what was written since is never lost to an attempt that comes late.

The first is the example. In each, one node misses what the others know, and an attempt meets a
newer write there.
"""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvnode import config
from kvnode.protocol.authors import Name
from kvnode.protocol.messages import Condition, Error, Put, Written
from kvnode.protocol.types import ALL, DEFAULT, STRONG, NodeId
from kvnode.sim.cases.registers import judge_registers
from kvnode.sim.world.clients import Call
from kvnode.sim.world.world import World


@pytest.fixture
def world() -> World:
    """Three nodes, every key owned by all of them; what a partition cuts is lost."""
    made = World(seed=1)
    made.network.holds_cut = 0.0
    return made


def put(world: World, value: str | None, via: str, client: str, **more: object) -> Call:
    """A write as the library sends it."""
    name = more.pop("name", None) or world.name("k", client)
    return world.put("k", value, via, client=client, name=name, **more)  # type: ignore[arg-type]


def final(world: World) -> list[bytes]:
    """What everybody reads once all is well."""
    world.heal()
    world.converge()
    return world.wait(world.get("k", "n1", r=ALL)).values


@pytest.mark.parametrize("value", ["ann", None])
def test_a_second_attempt_takes_nothing_from_who_saw_the_first(
    world: World, value: str | None
) -> None:
    """Ann's write is made, and she is not told. Bob reads it, deletes the key, and writes a value
    through n3, which missed all that. Ann tries again there: Bob's value is newer than her write,
    and stays.
    """
    name = world.name("k", "ann")
    world.partition({"n3"}, {"n1", "n2"})
    world.partition({"n1"}, {"ann"}, one_way=True)
    assert world.wait(put(world, value, "n1", "ann", name=name, timeout_ms=200)).result is None
    read = world.wait(world.get("k", "n2", client="bob"))
    gone = world.put(
        "k", None, "n2", context=read, client="bob", name=world.name("k", "bob", read.context)
    )
    assert world.wait(gone).written
    world.heal()
    assert world.wait(put(world, "bob", "n3", "bob")).written

    assert world.wait(put(world, value, "n3", "ann", name=name, retry=True)).written

    assert final(world) == [b"bob"]


def late_first_attempt(world: World, name: Name | None = None) -> None:
    """Ann's first attempt is on its way to n1 for 700 ms. Her second is acknowledged by n2 and n3;
    then Bob writes through n1, which missed that.
    """
    ask = put(world, "ann", "n2", "ann", name=name).ask
    assert isinstance(ask, Put)
    world.partition({"n1"}, {"n2", "n3"})
    world.run(700)
    assert world.wait(put(world, "bob", "n1", "bob", w=1)).written
    world.heal()
    until = world.node("n1").local.steady + 1_300
    late = replace(ask, rid=world.clients.next_number(), timeout_ms=2_000, deadline=until)
    assert world.wait(world.clients.call(b"ann", NodeId("n1"), late)).written


def test_a_first_attempt_that_comes_late_takes_nothing_from_who_wrote_after_the_second(
    world: World,
) -> None:
    """Neither knew of the other's value: both are there."""
    late_first_attempt(world)
    assert final(world) == [b"ann", b"bob"]
    assert not world.violations()


def test_a_late_attempt_takes_nothing_though_the_clock_that_dated_it_was_ahead(
    world: World,
) -> None:
    """Ann's client has the time from n2, whose clock is five seconds ahead of that of n1. By the two
    clocks Bob wrote before Ann. His value stays all the same.
    """
    world.wall_skew("n2", 5_000)
    world.run(2_000)
    name = world.author("ann").name(b"k", world.node("n2").local.wall)
    late_first_attempt(world, name)
    assert b"bob" in final(world)
    assert not world.violations()


def test_the_checker_sees_what_such_an_attempt_took(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A write that was done may take nothing that was asked for later, whatever becomes of its
    other attempts.
    """
    monkeypatch.setattr("kvnode.core.requests.writer.late", lambda *_: False)
    late_first_attempt(world)
    assert final(world) == [b"ann"]
    assert [violation.claim for violation in world.violations()] == ["no_lost_write"]


@pytest.mark.parametrize("mode", ["eventual", "strong"])
def test_a_condition_fails_where_a_later_write_of_the_same_client_came_first(
    world: World, mode: str
) -> None:
    """Two commands of one person: what was named first comes second. That the other one was made is
    no sign that this one was, and nobody is told to have a lock that the other one has.
    """
    first, second = world.name("k", "ann"), world.name("k", "ann")
    assert first.author == second.author
    assert world.wait(world.put("k", "second", "n1", name=second, mode=mode)).written

    late = world.wait(
        world.put("k", "first", "n1", name=first, mode=mode, condition=Condition.ABSENT)
    )

    assert late.failed.error == Error.CONFLICT
    assert world.wait(world.get("k", "n1", mode=mode)).values == [b"second"]


def test_if_absent_takes_nothing_from_its_own_author(world: World) -> None:
    """Ann wrote the key, and asks a node that missed it to write if there is nothing. Both values
    stay.
    """
    world.partition({"n3"}, {"n1", "n2"})
    assert world.wait(put(world, "old", "n1", "ann")).written
    name = world.name("k", "ann", absent=True)
    assert world.wait(
        put(world, "new", "n3", "ann", name=name, condition=Condition.ABSENT, w=1)
    ).written
    assert final(world) == [b"new", b"old"]


def late_writes(world: World, clients: list[str]) -> list[Call]:
    """Each names a write at once, and all come to one node a second later."""
    names = [world.name("k", client) for client in clients]
    world.run(1_000)
    calls = zip(clients, names, strict=True)
    return [
        world.wait(world.put("k", c, "n1", client=c, name=name, retry=True)) for c, name in calls
    ]


def test_late_writes_of_one_client_leave_one_version(world: World) -> None:
    """Its node was slow, and each write was there before the next one, though not when that got its
    name.
    """
    assert all(call.written for call in late_writes(world, ["ann"] * 20))
    assert len(world.replicas("k")["n1"]) == 1


def test_late_writes_of_many_do_not_pile_up_and_none_is_lost(world: World) -> None:
    """In an overload all writes are late. A record of all of them would be sent with each; one that
    covered the others would take what was acknowledged. Those that are too many are refused until
    someone writes in time.
    """
    calls = late_writes(world, [f"c{i}" for i in range(20)])
    done = [call for call in calls if isinstance(call.result, Written)]
    assert len(done) == len(world.replicas("k")["n1"]) == 4
    assert {call.failed.error for call in calls if call not in done} == {Error.OVERLOADED}
    assert sorted(final(world)) == [b"c0", b"c1", b"c2", b"c3"]

    assert world.wait(put(world, "now", "n1", "ann")).written
    assert late_writes(world, ["bob"])[0].written
    assert not world.violations()


def after_a_pause(
    ms: int, value: str | None, mode: str = "eventual", *, owner: bool = True
) -> list[bytes]:
    """Ann's write is the first her process sends to that node, so it has no deadline, and she gives
    up on it. Bob writes by another owner; then the node goes on. What is left.
    """
    world = World(seed=1, nodes=5)
    world.run(2_000)
    other, held = world.owners("k")[0], world.owners("k")[1] if owner else world.stranger("k")
    world.pause(held)
    put(world, value, held, "ann", mode=mode)
    world.run(ms)
    assert world.wait(put(world, "bob", other, "bob", mode=mode)).written
    world.resume(held)
    world.run(1_000)
    left = final(world)
    assert not world.violations()
    return left


@pytest.mark.parametrize("owner", [True, False])
@pytest.mark.parametrize(
    ("value", "mode"), [(None, "eventual"), ("ann", "eventual"), ("ann", "quorum")]
)
def test_what_lay_in_a_paused_node_for_minutes_is_not_made_any_more(
    value: str | None, mode: str, owner: bool
) -> None:
    """No write is made later than the write deadline after it was asked for, whether it says one or
    not.
    """
    assert after_a_pause(70_000, value, mode, owner=owner) == [b"bob"]


@pytest.mark.parametrize("owner", [True, False])
@pytest.mark.parametrize("value", [None, "ann"])
def test_what_lay_in_a_paused_node_for_seconds_takes_nothing_written_since(
    value: str | None, owner: bool
) -> None:
    """It may be made yet, beside what is newer."""
    assert b"bob" in after_a_pause(10_000, value, owner=owner)


# ---- registers that forget -----------------------------------------------------------------------


def strong(world: World, client: str, name: Name, via: str = "n1", **more: object) -> Call:
    """A put in mode `strong`, with the client's name for a value, and over."""
    return world.wait(world.put("k", client, via, mode="strong", client=client, name=name, **more))  # type: ignore[arg-type]


def others_write(world: World, count: int) -> None:
    """So many clients that never wrote before, one after the other."""
    for i in range(count):
        client = f"other-{i}-{world.wall_ms}"
        assert strong(world, client, world.name("k", client)).written


def test_a_write_that_a_register_has_forgotten_is_not_made_a_second_time(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It lists its latest writes only, or each write of a hot key would carry
    100 KB. Ann's second attempt is told that her write was made while that is
    known, and then that nobody knows. What others wrote stays.
    """
    monkeypatch.setattr(config, "WRITE_IDS_MAX", 5)
    name = world.name("k", "ann")
    assert strong(world, "ann", name).written

    others_write(world, 4)
    assert strong(world, "ann", name, "n2", retry=True).written
    others_write(world, 10)
    again = strong(world, "ann", name, "n2", retry=True)

    assert (again.failed.error, again.failed.maybe_applied) == (Error.INDETERMINATE, True)
    (there,) = world.wait(world.get("k", "n3", mode="strong")).record
    assert there.value is not None and there.value.startswith(b"other-9")
    assert len(there.writes) == 8 + 5 * 16


def test_a_client_whose_clock_is_behind_can_write_a_register_that_many_write(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its new write looks older than what was forgotten. A first attempt that was sent just now is
    made all the same; one that was long on its way may be the second to come.
    """
    monkeypatch.setattr(config, "WRITE_IDS_MAX", 5)
    behind = [world.name("k", f"ann{i}") for i in range(2)]
    world.run(5_000)
    others_write(world, 10)

    told = []
    for name, sent_ms_ago in zip(behind, (0, 700), strict=True):
        until = world.node("n1").local.steady + 2_000 - sent_ms_ago
        ask = Put(
            rid=world.clients.next_number(),
            key=b"k",
            value=b"ann",
            w=DEFAULT,
            mode=STRONG,
            timeout_ms=2_000,
            deadline=until,
            author=name.author,
            number=name.number,
        )
        told.append(world.wait(world.clients.call(b"ann", NodeId("n1"), ask)))

    assert told[0].written
    assert told[1].failed.error == Error.INDETERMINATE


def test_a_blind_write_does_not_count_as_made_before_a_conditional_one(world: World) -> None:
    """Ann sends two writes at once. The blind one is lost with its node, the other one finds the
    value it expects. Had the first been made before that, it would not have.
    """
    start = strong(world, "bob", world.name("k", "bob"))
    world.run(10)
    blind = world.name("k", "ann")
    world.partition({"n1"}, {"n2", "n3"})
    first = world.put("k", "blind", "n1", mode="strong", client="ann", name=blind, timeout_ms=300)
    swap = world.put(
        "k",
        "swap",
        "n2",
        mode="strong",
        client="ann-2",
        name=world.name("k", "ann"),
        condition=Condition.MATCH,
        context=start,
    )
    swap.expects = b"bob"
    assert world.wait(swap).written
    world.wait(first)
    world.heal()
    again = world.put("k", "blind", "n3", mode="strong", client="ann", name=blind, retry=True)

    assert world.wait(again).written
    world.run(10)
    world.wait(world.get("k", "n2", mode="strong"))
    assert judge_registers(world.clients.calls).linearizable


@pytest.mark.parametrize("mode", ["eventual", "quorum"])
def test_a_second_attempt_that_fails_does_not_say_that_nothing_was_applied(
    world: World, mode: str
) -> None:
    """Ann's delete was made, and the answer is lost. Her second attempt cannot even read what to
    cover. It left no trace, but the first one did.
    """
    assert world.wait(world.put("k", "v", "n1", w=ALL)).written
    name = world.name("k", "ann")
    world.partition({"n1"}, {"ann"}, one_way=True)
    first = put(world, None, "n1", "ann", name=name, mode=mode, timeout_ms=300)
    assert world.wait(first).result is None
    world.heal()
    assert world.wait(world.get("k", "n2", r=ALL)).values == []
    world.partition({"n3"}, {"n1", "n2"})
    again = put(world, None, "n3", "ann", name=name, mode=mode, retry=True, timeout_ms=300)
    assert world.wait(again).failed.maybe_applied
