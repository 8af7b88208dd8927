"""A story has the steps that its request took, and its diagram shows those and no others."""

from __future__ import annotations

from random import Random

import pytest
from msgspec.structs import replace

from kvctl.output import cells
from kvctl.render.sequence import ClientOutcome, sequence_diagram
from kvnode.protocol import traces
from kvnode.protocol.messages import Failed, Get, Put
from kvnode.protocol.traces import ANSWERED, HINTED, ROUND, SENT, SKIPPED, TraceStep
from kvnode.protocol.types import ALL, DEFAULT, EVENTUAL, QUORUM, STRONG, NodeId
from kvnode.sim.world.world import World

KEY = b"k"
OK, FAILED = ClientOutcome("ok"), ClientOutcome("ERROR", "bad")


@pytest.fixture
def world():
    world = World(seed=1, nodes=5)
    world.settle()
    return world


def put(world, via, mode=EVENTUAL, w=DEFAULT, value=b"v", *, story=True):
    rid = world.clients.next_number()
    return world.ask(via, Put(rid, KEY, value, w, mode, 1_000, story=story))


def get(world, via, mode=EVENTUAL, r=DEFAULT):
    return world.ask(via, Get(world.clients.next_number(), KEY, r, mode, 1_000, story=True))


def nodes_of(story, kind):
    return {step.node for step in story.steps if step.kind == kind}


def rounds_of(story):
    return [step.detail for step in story.steps if step.kind == ROUND]


def drawn(story, outcome=OK, *size):
    return [line.lanes + line.text for line in sequence_diagram(story, "k", outcome, *size)]


def row_of(rows, words):
    (at,) = [at for at, row in enumerate(rows) if words in row]
    return at


def test_a_calm_put_goes_to_all_owners_and_ends_with_the_second_vote(world):
    first, *others = world.owners(KEY)
    story = put(world, first).story
    assert nodes_of(story, SENT) == set(others)
    assert [(s.have, s.need) for s in story.steps if s.kind == ANSWERED] == [(1, 2), (2, 2)]
    rows = drawn(story)
    (late,) = {first, *others} - nodes_of(story, ANSWERED)
    assert row_of(rows, "(2 of 2)") + 1 == row_of(rows, "W=2 reached") == len(rows) - 2
    assert late == first or rows[-2].endswith(f"no wait for {late}")
    assert put(world, first, story=False).story is None


def test_an_arrow_runs_between_the_lanes_of_its_nodes(world):
    first, _, last = world.owners(KEY)
    rows = drawn(put(world, first, w=ALL).story)
    start, end = rows[1].index(first), rows[1].index(last)
    assert rows[row_of(rows, f"write to {last}")][start:end] == f"┠{'─' * (end - start - 2)}►"
    assert (
        rows[row_of(rows, f"{last} has it")][start + 1 : end + 1] == f"◄{'─' * (end - start - 2)}┤"
    )


def test_a_hint_stands_in_for_a_dead_owner(world):
    first, _, dead = world.owners(KEY)
    world.crash(dead)
    world.run(10_000)
    story = put(world, first, w=3).story
    (hint,) = [step for step in story.steps if step.kind == HINTED]
    assert (hint.detail, nodes_of(story, SKIPPED)) == (dead, {dead})
    assert dead not in nodes_of(story, SENT)
    assert hint.node in nodes_of(story, ANSWERED) - set(story.owners)
    rows = drawn(story)
    assert row_of(rows, f"{hint.node} keeps the hint") < row_of(rows, "W=3 reached")
    assert rows[0].endswith("× = no answer")


def test_a_fallback_with_two_hints_is_shown_to_vote_once():
    world = World(seed=1, nodes=4)
    world.settle()
    first, *dead = world.owners(KEY)
    for node in dead:
        world.crash(node)
    world.run(10_000)
    rows = drawn(put(world, first).story, OK, 120)
    assert row_of(rows, "keeps hints, but has one vote (2 of 2)") < row_of(rows, "W=2 reached")


@pytest.mark.parametrize("mode", [EVENTUAL, QUORUM])
def test_a_stale_owner_is_named_and_repaired(mode):
    world = World(seed=1)
    world.partition({"n3"}, {"n1", "n2"})
    put(world, "n1")
    world.heal()
    story = get(world, "n3", mode).story
    rows = drawn(story)
    assert "●" in rows[row_of(rows, "n3 has no value: STALE")]
    if mode == QUORUM:
        assert rounds_of(story) == [traces.READ, traces.WRITE_BACK]
        assert row_of(rows, "2 owners reached") == len(rows) - 2
    else:
        assert row_of(rows, "reply") < row_of(rows, "read repair: n3")


@pytest.mark.parametrize("mode", [QUORUM, STRONG])
def test_the_small_side_of_a_split_shows_whom_it_lacks(world, mode):
    alone, *others = world.owners(KEY)
    outsider = world.stranger(KEY)
    world.partition({alone}, set(world.nodes) - {alone})
    waited = get(world, alone, mode)
    assert isinstance(waited, Failed) and nodes_of(waited.story, SENT) == set(others)
    assert sum("×" in row for row in drawn(waited.story, FAILED)[1:]) == len(others)
    world.partition({outsider}, set(world.nodes) - {outsider})
    world.run(10_000)
    refused = get(world, alone, mode)
    assert (nodes_of(refused.story, SKIPPED), nodes_of(refused.story, SENT)) == (set(others), set())
    assert "nothing sent" in drawn(refused.story, FAILED)[-2]
    lost = get(world, outsider, mode).story
    assert lost.coordinator == outsider and not nodes_of(lost, ANSWERED)


def test_each_round_is_shown(world):
    first = world.owners(KEY)[0]
    story = put(world, first, STRONG).story
    assert rounds_of(story) == [traces.PREPARE, traces.ACCEPT]
    assert sum("2 owners reached" in row for row in drawn(story)) == 2
    assert rounds_of(put(world, first, STRONG).story) == [traces.PROPOSE]
    assert rounds_of(get(world, first, STRONG).story)[0] == traces.READ


def test_a_put_that_reads_first_shows_its_read(world):
    story = put(world, world.owners(KEY)[0], QUORUM).story
    assert rounds_of(story) == [traces.READ, traces.WRITE]
    assert {answer.told for answer in story.answers} == {"written"}


def test_a_forwarded_request_has_a_lane_for_its_first_node(world):
    outsider = world.stranger(KEY)
    story = put(world, outsider).story
    assert story.via == outsider and story.coordinator in story.owners
    assert drawn(story)[1].split()[1:4] == ["client", outsider, story.coordinator]


def test_any_story_fits_the_screen_and_keeps_its_reply(world):
    real = put(world, world.owners(KEY)[0]).story
    kinds = (ROUND, SENT, SENT, HINTED, SKIPPED, ANSWERED, traces.REFUSED, traces.LOST, "new")
    for seed in range(60):
        rng = Random(seed)
        stem = rng.choice(("n", "kvnode-frankfurt-", "노드\x1b"))
        nodes = [NodeId(f"{stem}{number}") for number in range(rng.randint(1, 12))]
        steps = [TraceStep(0, ROUND, NodeId(""), traces.WRITE, 0, 2)] + [
            TraceStep(at * 99.0, rng.choice(kinds), rng.choice(nodes), "x " * rng.randrange(30))
            for at in range(rng.randrange(60))
        ]
        story = replace(real, coordinator=nodes[0], owners=tuple(nodes[:3]), steps=tuple(steps))
        rows = drawn(story, rng.choice((OK, FAILED)))
        assert len(rows) <= 22 and max(map(cells, rows)) <= 80, seed
        assert "reply" in rows[-1] and "\x1b" not in "".join(rows), seed
