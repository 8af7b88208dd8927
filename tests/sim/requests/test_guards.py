"""Guards: what planted bugs got past until a test stood in their way (`tests/mutants`).

Each is the smallest story in which one line of the store is all that keeps a promise.
"""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.requests.reader import Reader
from kvnode.protocol import messages as m
from kvnode.protocol.messages import Error
from kvnode.protocol.types import ALL
from tests.harness.core.hand import (
    CLIENT,
    N2,
    N3,
    Hand,
    blob,
    one,
    put,
    version,
)
from tests.harness.core.voting import (
    put_stored,
)
from tests.harness.sim.guarding import HOUR_MS, down, world_of
from tests.harness.sim.stories import read_all, values

# ---- versions ----------------------------------------------------------------------------------


def test_two_values_that_were_written_on_two_sides_of_a_cut_are_both_there_when_it_heals() -> None:
    """Each side has one version and merges it with the other side's one: neither saw the other."""
    world = world_of(3, Settings(repair_interval_ms=2_000))
    world.partition({"n1"}, {"n2", "n3"})
    for via in ("n1", "n2"):
        assert world.wait(world.put("k", via, via=via, w=1)).written
    world.heal()
    world.converge()
    assert list(map(sorted, values(world.replicas("k")).values())) == [[b"n1", b"n2"]] * 3


def test_a_delete_is_a_version_that_its_coordinator_keeps() -> None:
    """Acknowledged by one owner alone, and what it keeps for the others is lost: the delete is
    not.
    """
    world = world_of(3, Settings(repair_interval_ms=2_000))
    old = world.wait(world.put("k", "old", via="n1", w=ALL))
    world.network.holds_cut = 0.0
    world.partition({"n1"}, {"n2", "n3"})
    assert world.wait(world.put("k", None, via="n1", context=old, w=1)).written
    assert values(world.replicas("k"))["n1"] == [None]
    world.run(3_000)
    for owner in ("n2", "n3"):
        world.order("n1", m.DropHints(world.clients.next_number(), owner))
    world.run(100)
    world.heal()
    world.converge()
    assert read_all(world).values == []


# ---- hints -------------------------------------------------------------------------------------


@pytest.mark.parametrize("coordinator", ["an owner", "a fallback"])
def test_a_hint_is_acknowledged_once_it_would_outlive_its_holder(coordinator: str) -> None:
    """Two votes are needed, and the disk of one fallback stands still: nobody is told."""
    world = world_of(5)
    owners = world.owners("k")
    strangers = [name for name in world.nodes if name not in owners]
    via = owners[0] if coordinator == "an owner" else strangers[0]
    down(world, *(owner for owner in owners if owner != via))
    for name in strangers:
        if coordinator == "an owner" or name == via:
            world.disk(name).stall(500)
    call = world.put("k", "v", via=via, w=2)
    world.run(200)
    assert not call.done()
    assert world.wait(call).written.acked == 2


def test_a_hint_whose_delivery_is_lost_is_delivered_again() -> None:
    """Its owner is back, is sent the hint, and dies before it is durable there: it is kept
    still.
    """
    world = world_of(5)
    first, _, third = world.owners("k")
    down(world, third)
    assert world.wait(world.put("k", "v", via=first)).written
    world.settle()
    assert world.hinted == 1
    world.disk(third).stall(60_000)
    world.restart(third)
    world.run_until(
        lambda: any(n.node.hints.in_flight for n in world.nodes.values() if n.up), within_ms=5_000
    )
    world.run(500)
    world.crash(third)
    world.disk(third).mend()
    world.run(1_000)
    assert world.hinted == 1
    world.restart(third)
    world.converge()
    assert values(world.replicas("k"))[third] == [b"v"]


def test_a_hint_that_grows_while_its_ack_is_awaited_is_delivered_once_more() -> None:
    """The ack that comes is of the older record (docs/internals/healing.md "Hints")."""
    world = world_of(5)
    first, _, third = world.owners("k")
    down(world, third)
    assert world.wait(world.put("k", "one", via=first)).written
    world.settle()
    (holder,) = world.kept("k")
    world.restart(third)
    world.disk(third).stall(700)
    world.run_until(lambda: world.node(holder).node.hints.in_flight > 0)
    world.partition({first}, {third})
    assert world.wait(world.put("k", "two", via=first, siblings=True, timeout_ms=200)).written
    world.run(400)
    assert world.node(holder).node.hints.in_flight, "the first ack is still to come"
    world.run(3_000)
    assert values(world.replicas("k"))[third] == [b"one", b"two"]


def test_two_hints_of_two_coordinators_who_know_nothing_of_each_other_are_one_of_both() -> None:
    """Each has its own value of a key, and the same fallback keeps both for the owner that is
    down.
    """
    world = world_of(5)
    first, second, third = world.owners("k")
    down(world, third)
    world.partition({first}, {second})
    one_, two = (world.put("k", owner, via=owner, w=1) for owner in (first, second))
    assert world.wait(one_).written
    assert world.wait(two).written
    world.run(1_000)
    world.crash(first, second)
    world.restart(third)
    world.run(5_000)
    assert sorted(filter(None, values(world.replicas("k"))[third])) == sorted(
        [first.encode(), second.encode()]
    )


def test_an_acknowledged_hint_that_is_too_old_for_its_owner_goes_to_another() -> None:
    """The one copy of a write is a hint for an owner that never returns
    (docs/internals/healing.md "Hints").
    """
    world = world_of(5, Settings(repair_interval_ms=HOUR_MS, hint_age_ms=10_000))
    owners = world.owners("k")
    holder, other = (name for name in world.nodes if name not in owners)
    down(world, *owners, other)
    assert world.wait(world.put("k", "v", via=holder, w=1)).written
    for owner in owners[:2]:
        world.order(holder, m.DropHints(world.clients.next_number(), owner))
    world.run(100)
    assert world.hinted == 1
    world.restart(owners[0], owners[1])
    world.run(20_000)
    assert world.hinted == 0
    assert [b"v"] in values(world.replicas("k")).values()


def test_an_owner_and_the_fallback_in_its_place_are_one_vote() -> None:
    """A slow owner is given up for a fallback, and answers after all: two copies, for the hint ends
    up there.
    """
    world = world_of(4)
    first, second, third = world.owners("k")
    world.disk(third).stall(600)
    world.wait(world.put("k", "one", via=first, w=ALL, timeout_ms=200))
    world.disk(second).stall(60_000)
    world.run(20)  # into a gap between heartbeats, which would end the avoidance
    world.node(first).local.peers.avoid(third, world.node(first).local.now)
    call = world.wait(world.put("k", "two", via=first, w=ALL, timeout_ms=1_000))
    fallback = world.node(world.stranger("k"))
    assert fallback.local.counters["hinted"] >= 2, "of the first put, and of the second"
    assert world.node(third).disk.settled, "it has answered"
    assert (call.failed.error, call.failed.acked) == (Error.INDETERMINATE, 2)
    world.disk(second).mend()


def test_hints_for_owners_that_died_under_a_quorum_write_are_no_votes() -> None:
    """Nobody knew that two of three are down; two fallbacks keep it for them, and the client is
    told no lie.
    """
    world = world_of(5)
    first, second, third = world.owners("k")
    world.network.reports_lost, world.network.keeps = 1.0, 0.0
    world.crash(second, third)
    call = world.wait(world.put("k", "v", via=first, mode="quorum", siblings=True, timeout_ms=500))
    assert world.hinted == 2
    assert call.failed.maybe_applied
    assert call.failed.acked == 1


def test_a_delete_whose_owner_goes_while_it_reads_is_told_so() -> None:
    """w=3 was possible when it came; by the time it is written one owner is out, and nobody stands
    in.
    """
    hand = Hand()
    (asked,) = (message for _, message in hand.hear(CLIENT, put(value=None, w=ALL)))
    assert isinstance(asked, m.ReadReplica)
    hand.lose(N3)
    order = one(N2, hand.hear(N2, m.ReplicaSame(asked.rid)), m.WriteBatch)
    told = one(CLIENT, [*hand.commit(), *hand.hear(N2, put_stored(order.rid))], m.Failed)
    assert (told.error, told.maybe_applied, told.need) == (Error.UNAVAILABLE, True, 3)


def test_a_node_that_swallows_an_answer_ends_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    """The simulator holds each node to it: whoever asked is told, by the deadline, of something."""
    monkeypatch.setattr(Reader, "answer", lambda *_: None)
    world = world_of(3)
    with pytest.raises(AssertionError, match="got no reply"):
        world.wait(world.get("k", via="n1", timeout_ms=300))
        world.run(500)


# ---- time --------------------------------------------------------------------------------------


def test_a_restart_under_a_clock_set_back_lets_nothing_late_in() -> None:
    """Seed 107: a node boots with its wall clock an hour back; an order that was late before is
    late still.
    """
    hand = Hand()
    for _ in range(3):
        hand.wait(config.ALIVE_NOTE_MS)
        hand.commit()
    late = hand.wall - 2 * config.ALIVE_NOTE_MS

    again = Hand(store=hand.store)
    again.wall = hand.wall - HOUR_MS
    record = blob(version(7, 0))
    assert isinstance(
        one(
            N2,
            again.say(N2, m.WriteReplica(rid=9, epoch=1, key=b"k", record=record, deadline=late)),
            m.ReplicaRefused,
        ),
        m.ReplicaRefused,
    )
    assert one(CLIENT, again.say(CLIENT, put(deadline=late)), m.Failed).error == Error.REFUSED
    assert again.holds(b"k") == ()


def test_a_machine_that_was_asleep_convicts_nobody_for_it() -> None:
    """Half a minute in one leap, and no frame waited at its sockets. Silence after that is the
    others'.
    """
    hand = Hand()
    for beat in range(1, 20):
        for peer in (N2, N3):
            hand.hear(
                peer,
                m.Beat(
                    m.Alive(
                        node=peer, incarnation=1, heartbeat=beat, suspects=(), wall_ms=hand.wall
                    )
                ),
            )
        hand.wait(config.BEAT_MS)
    hand.wait(30_000)
    hand.wait(config.BEAT_MS)
    assert not hand.local.peers.suspected
    for _ in range(20):
        hand.wait(config.BEAT_MS)
    assert hand.local.peers.suspected == {N2, N3}
