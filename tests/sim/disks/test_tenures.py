"""Tenures: a disk that is new, or a copy from the past, neither answers nor votes for the one it
replaced.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvnode import config
from kvnode.config import Settings
from kvnode.core.liveness.tenures import Tenures
from kvnode.core.values.versions import held_of
from kvnode.protocol.liveness import AskDisk, DiskRemembered, Tenure
from kvnode.protocol.messages import (
    Alive,
    Beat,
    ChangeKind,
    Committed,
    Error,
    Failed,
    Got,
    ReadReplica,
    Report,
    Reported,
    Written,
)
from kvnode.protocol.types import NodeId
from kvnode.sim.world.world import World
from tests.harness.cases import later, many
from tests.harness.core.hand import CLIENT, N2, N3, N4, WALL, Hand, one, put, remembered, version

MARKED_MS = 2_500
"""After so long others know how far a member got."""


@pytest.fixture
def losses(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str]]:
    """Who found out that its disk lacks something."""
    found: list[str] = []
    lose = Tenures._lose

    def noted(self: Tenures, sender: NodeId, tenure: Tenure) -> None:
        found.append(self._local.me)
        lose(self, sender, tenure)

    monkeypatch.setattr(Tenures, "_lose", noted)
    yield found


def test_a_founder_on_a_new_disk_serves_once_the_others_are_removed() -> None:
    """It hears from nobody, and is to go on alone: an operator said so."""
    world = World(seed=1, founded=False)
    world.crash("n2", "n3")
    world.run(5_000)
    assert world.wait(world.put("k", "v", via="n1", w=1)).failed.error == Error.REFUSED
    removals = ((ChangeKind.FORCE_REMOVE, name, "") for name in ("n2", "n3"))
    assert isinstance(world.reshape("n1", *removals), Committed)
    world.run(1_000)
    for mode in ("eventual", "quorum", "strong"):
        assert world.wait(world.put(mode, "v", via="n1", mode=mode)).written


# ---- copies ------------------------------------------------------------------------------------


@pytest.mark.parametrize("mode", ["quorum", "strong"])
@pytest.mark.parametrize("restarts", [0, 2, *later(1, 5)])
def test_a_restored_disk_answers_nothing_old_however_often_its_node_was_restarted_since(
    restarts: int, mode: str, losses: list[str]
) -> None:
    """Acknowledged by n1 and n2; n1 is restored from before, n2 is down: n1 and n3 are no
    quorum.
    """
    world = World(seed=1)
    world.wait(world.put("k", "old", via="n1", mode=mode)).written  # noqa: B018
    world.run(5_000)
    backup = world.backup("n1")
    world.wait(world.put("other", "v", via="n1", mode=mode)).written  # noqa: B018
    world.run(MARKED_MS)
    for _ in range(restarts):
        world.stop("n1")
        world.restart("n1")
        world.run(MARKED_MS)
    world.crash("n3")
    world.run(3_000)
    assert isinstance(world.wait(world.put("k", "new", via="n1", mode=mode)).result, Written)

    world.restore("n1", backup)
    world.crash("n2")
    world.restart("n1", "n3")
    for _ in range(20):
        for via in ("n1", "n3"):
            assert not isinstance(
                world.wait(world.get("k", via=via, mode=mode, timeout_ms=100)).result, Got
            )
        world.run(50)
    assert losses == ["n1"]

    world.restart("n2")
    world.run_until(
        lambda: not world.node("n1").local.standing.recovering and world.voting, within_ms=60_000
    )
    assert world.wait(world.get("k", via="n1", mode=mode)).values == [b"new"]
    world.converge()
    assert losses == ["n1"]
    assert not world.violations()


def test_a_restored_disk_waits_for_a_member_that_is_slow_and_knows_better() -> None:
    """n2 never heard of the write, and remembers no more of n3 than the copy does. n1 does, and stands
    still for a moment.
    """
    world = World(seed=1)
    world.run(1_000)
    assert world.wait(world.put("k", "old", via="n1", mode="strong")).written
    world.run(3_000)
    world.partition({"n2"}, {"n1", "n3"})
    backup = world.backup("n3")
    assert world.wait(world.put("k", "new", via="n1", mode="strong")).written.acked == 2
    world.run(MARKED_MS)
    world.restore("n3", backup)
    world.heal()
    world.run(300)
    world.pause("n1")
    world.restart("n3")
    world.run(500)
    read = world.wait(world.get("k", via="n2", mode="strong", timeout_ms=400))
    assert isinstance(read.result, Failed), "n2 and n3 are a majority that knows nothing"
    world.resume("n1")
    world.run(3_000)
    assert world.wait(world.get("k", via="n2", mode="strong")).values == [b"new"]


def test_a_copy_that_is_older_than_deletes_are_remembered_stops_the_node() -> None:
    """What was deleted and reaped since would come back with it."""
    world = World(seed=1, settings=Settings(grace_ms=200_000))
    world.wait(world.put("k", "v", via="n1")).written  # noqa: B018
    world.run(3_000)
    backup = world.backup("n2")
    world.run(110_000)
    world.wait(world.put("l", "v", via="n1")).written  # noqa: B018
    world.run(MARKED_MS)
    world.restore("n2", backup)
    world.restart("n2")
    world.run(2_000)
    assert not world.node("n2").up
    assert "Move the data directory away" in world.node("n2").why_down


def introduced(hand: Hand) -> AskDisk:
    """What a node by hand tells others of its boot; they remember it."""
    hand.wait(300)
    hand.commit()
    ask = next(
        message for place, message in reversed(hand.background) if isinstance(message, AskDisk)
    )
    for peer in (N2, N3):
        hand.say(peer, DiskRemembered(ask.rid, ask.tenure))
    assert not hand.node.halt
    return ask


def another(hand: Hand, ask: AskDisk) -> DiskRemembered:
    """What a member says that has heard a process on a copy of this disk."""
    return DiskRemembered(ask.rid, Tenure(ask.tenure.number + 1, 77, 3, hand.local.steady))


def from_the_future(_: Hand, ask: AskDisk) -> DiskRemembered:
    """What a member says where a snapshot of a running machine was put back."""
    return DiskRemembered(ask.rid, msgspec.structs.replace(ask.tenure, turn=1_000_000))


FATAL = {another: "another process run as n1", from_the_future: "a memory snapshot"}


@pytest.mark.parametrize("word", FATAL)
def test_a_process_beside_a_copy_or_set_back_in_time_stops_once_two_members_say_so(
    word: Callable,
) -> None:
    """What it acknowledges would be nowhere, or what it acknowledged is forgotten. One member may
    be wrong.
    """
    hand = Hand()
    ask = introduced(hand)
    hand.say(N2, word(hand, ask))
    assert not hand.node.halt
    hand.say(N3, word(hand, ask))
    assert FATAL[word] in hand.node.halt


@pytest.mark.parametrize("word", FATAL)
def test_a_member_that_lies_of_our_disk_ends_nobody_whatever_it_says_and_how_often(
    word: Callable,
) -> None:
    """n3 is asked, and finds nothing wrong: that stands when it is down later. `check` tells of the
    liar.
    """
    hand = Hand()
    ask = introduced(hand)
    hand.say(N2, word(hand, ask))
    hand.background.clear()
    hand.wait(300)
    hand.commit()
    assert [to for to, said in hand.background if isinstance(said, AskDisk)] == [N3]
    hand.say(N3, DiskRemembered(ask.rid, ask.tenure))
    hand.suspect(N3)
    for _ in range(10):
        hand.say(N2, word(hand, ask))
        hand.wait(300)
    assert not hand.node.halt
    assert not hand.local.standing.recovering
    (told,) = one(N2, hand.say(N2, Report(7)), Reported).report.nonsense
    assert (told.sender, told.count) == (N2, 11)


@pytest.mark.parametrize("word", FATAL)
def test_where_only_one_member_is_in_reach_its_word_is_enough(word: Callable) -> None:
    """n3 is silent, and cannot be asked."""
    hand = Hand()
    ask = introduced(hand)
    hand.say(N2, word(hand, ask))
    hand.suspect(N3)
    hand.wait(300)
    assert FATAL[word] in hand.node.halt


def test_one_member_makes_a_disk_doubt_itself_once_and_not_for_ever() -> None:
    """n2 remembers a later tenure each time it is asked: the first may be true, and costs some
    exchanges.
    """
    hand = Hand()
    hand.wait(300)
    hand.commit()
    for number in (1 << 63, 50, 60, 70):
        ask = next(
            said
            for place, said in reversed(hand.background)
            if isinstance(said, AskDisk) and place == N2
        )
        hand.say(N2, DiskRemembered(ask.rid, Tenure(number, 77, 3, hand.local.steady)))
        hand.wait(300)
        hand.commit()
    events = [event.kind for event in hand.local.events.after(0)]
    assert events.count("amnesia") == 1
    ask = next(said for _, said in reversed(hand.background) if isinstance(said, AskDisk))
    assert ask.tenure.number == 51
    assert not hand.node.halt


def test_late_and_repeated_answers_stop_nobody() -> None:
    """To an earlier boot, of an earlier tenure, or the same again."""
    hand = Hand()
    ask = introduced(hand)
    hand.say(N2, DiskRemembered(ask.rid - 1, Tenure(9, 77, 3)))
    hand.say(N2, DiskRemembered(ask.rid, ask.tenure))
    hand.say(N4, DiskRemembered(ask.rid, Tenure(9, 77, 3)))
    assert not hand.node.halt
    assert not hand.local.standing.recovering


def doubted() -> tuple[Hand, AskDisk, DiskRemembered]:
    """A node in its second boot, of which n2 says that its disk is a copy from long ago."""
    before = Hand()
    introduced(before)
    hand = Hand(store=before.store, seed=2)
    hand.wait(300)
    hand.commit()
    ask = next(said for _, said in reversed(hand.background) if isinstance(said, AskDisk))
    long_ago = Tenure(
        ask.tenure.number + 5, 77, 3, hand.local.steady + hand.local.settings.grace_ms
    )
    hand.say(N2, DiskRemembered(ask.rid, long_ago))
    return hand, ask, DiskRemembered(ask.rid, long_ago)


def test_a_disk_that_one_member_calls_too_old_is_neither_read_nor_ended_before_another_was_asked():
    """What was reaped since would come back with it, within the seconds in which n3 is not known to
    be down.
    """
    hand, ask, lie = doubted()
    assert not hand.node.halt
    assert one(CLIENT, hand.say(CLIENT, put()), Failed).error == Error.REFUSED
    assert not hand.say(N3, ReadReplica(1, 1, b"k", b""))

    hand.say(N3, DiskRemembered(ask.rid, ask.tenure))
    hand.say(N2, lie)
    assert not hand.node.halt
    assert hand.say(N3, ReadReplica(1, 1, b"k", b""))
    assert not hand.local.standing.refusal


@pytest.mark.parametrize("missed_ms", [0, 1 << 40])
def test_a_disk_that_is_too_old_is_ended_by_two_that_remember_more(missed_ms: int) -> None:
    """n3 remembers a later tenure as well: of lately, for it was down since, or of as long as n2
    does.
    """
    hand, ask, lie = doubted()
    hand.say(N3, DiskRemembered(ask.rid, Tenure(ask.tenure.number + 3, 78, 3, WALL + missed_ms)))
    hand.say(N2, lie)
    assert "too old to be brought up to date" in hand.node.halt


HOW = ["crash", "stop", "put"]
STEPS = st.tuples(st.sampled_from(HOW), st.integers(0, 3), st.integers(0, 1_500))
"""What happens, to which of the first four nodes, and how long until the next thing does."""
AND_WIPES = st.tuples(st.sampled_from([*HOW, "wipe n5"]), st.integers(0, 3), st.integers(0, 1_500))


def live(world: World, steps: list[tuple[str, int, int]]) -> None:
    """Nodes come and go, at any moment of their boots; whoever is down when another is struck
    starts first.
    """
    for number, (what, who, then_ms) in enumerate(steps):
        name = world.names[who]
        if what == "put":
            world.put(f"k{number}", "v", via=name, timeout_ms=500)
        elif what == "wipe n5":
            world.wipe("n5")
            world.restart("n5")
        elif world.node(name).up:
            (world.crash if what == "crash" else world.stop)(name)
        else:
            world.restart(name)
        world.run(then_ms)


@settings(max_examples=many(8, 40), deadline=None)
@given(st.integers(1, 1_000), st.lists(AND_WIPES, min_size=5, max_size=30))
def test_whoever_goes_on_without_a_break_is_never_taken_for_a_copy(seed: int, steps: list) -> None:
    """Ends at any moment of a boot, peers that miss boots, a peer that loses its own disk again and
    again.
    """
    with pytest.MonkeyPatch.context() as patch:
        found: list[str] = []
        lose = Tenures._lose
        patch.setattr(
            Tenures, "_lose", lambda self, *told: (found.append(self._local.me), lose(self, *told))
        )
        world = World(seed=seed, nodes=5, founded=seed % 2 == 0)
        live(world, steps)
        for name in world.names:
            if not world.node(name).up:
                assert not world.node(name).why_down or world.node(name).why_down == "stopped"
                world.restart(name)
        world.run(5_000)
        assert set(found) <= {"n5"}
        assert all(node.up for node in world.nodes.values())


@settings(max_examples=many(8, 40), deadline=None)
@given(
    st.integers(1, 1_000),
    st.lists(STEPS, max_size=12),
    st.lists(STEPS, max_size=12),
    st.integers(0, 3),
)
def test_a_copy_is_always_recognised_once_someone_is_there_who_knows_more(
    seed: int, before: list, since: list, who: int
) -> None:
    """Made at any moment, restored after anything: it goes the way of a lost disk, and comes back
    whole.
    """
    with pytest.MonkeyPatch.context() as patch:
        found: list[str] = []
        lose = Tenures._lose
        patch.setattr(
            Tenures, "_lose", lambda self, *told: (found.append(self._local.me), lose(self, *told))
        )
        world = World(seed=seed, nodes=5)
        name = world.names[who]
        live(world, before)
        backup = world.backup(name)
        live(world, since)
        for other in world.names:
            if not world.node(other).up:
                world.restart(other)
        world.run(1_000)
        key = next(key for key in map(str, range(100)) if name in world.owners(key))
        assert world.wait(world.put(key, "new", via=name, w=3, timeout_ms=5_000)).written
        world.run(MARKED_MS)
        world.restore(name, backup)
        world.run(100)
        world.restart(name)
        world.run(1_000)
        assert found.count(name) == 1
        world.run_until(
            lambda: not world.node(name).local.standing.recovering and world.voting,
            within_ms=90_000,
        )
        assert found.count(name) == 1


def with_too_old_a_copy() -> World:
    """n2 is down, and its disk was put back from a copy that is older than half the grace."""
    settings = Settings(grace_ms=20_000, deadline_ms=1_000, write_deadline_ms=2_000)
    world = World(seed=1, settings=settings)
    world.network.holds_cut = 0.0
    world.run(1_000)
    backup = world.backup("n2")
    world.run(11_000)
    assert world.wait(world.put("l", "v", via="n1")).written
    world.run(MARKED_MS)
    world.restore("n2", backup)
    return world


def test_too_old_a_copy_is_no_younger_for_being_started(monkeypatch: pytest.MonkeyPatch) -> None:
    """A supervisor starts it again each time that it stops, more often than a disk keeps tenures."""
    monkeypatch.setattr(config, "TENURES_MAX", 2)
    world = with_too_old_a_copy()
    for start in range(4):
        world.restart("n2")
        world.run(1_000)
        assert not world.node("n2").up, f"it goes on after {start} stops"


def test_too_old_a_copy_that_began_without_a_network_spreads_nothing() -> None:
    """It has a hint that was delivered, deleted and reaped since. All others count as down. When one
    of them is heard, it has not been asked about this disk yet.
    """
    before = Hand()
    introduced(before)
    before.node.hints.keep(N2, b"k", held_of((version(1, 0),)))
    before.wait(1)
    before.commit()
    hand = Hand(store=before.store, seed=2, founded=False)
    hand.suspect(N2, N3)
    hand.wait(300)
    hand.say(N2, Beat(Alive(N2, 1, 1, wall_ms=hand.wall, steady_ms=hand.wall, epoch=1)))

    assert not hand.wait(100)

    remembered(hand, N2)
    assert hand.wait(300)


def test_an_empty_disk_that_was_started_once_and_heard_by_nobody_is_no_old_copy() -> None:
    world = World(seed=1, settings=Settings(write_deadline_ms=2_000, grace_ms=4_000))
    assert world.wait(world.put("k", "v", via="n1")).written
    world.run(1_000)
    world.wipe("n3")
    world.network.holds_cut = 0
    world.partition(["n3"], ["n1", "n2"])
    world.restart("n3")
    world.run(100)
    world.crash("n3")
    world.heal()
    world.run(5_000)

    world.restart("n3")
    world.converge()

    assert [version.value for version in world.replicas("k")["n3"]] == [b"v"]
