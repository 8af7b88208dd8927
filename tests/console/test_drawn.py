"""The ring as a circle, the hash trees of an exchange, and the bar of the repair."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import cache

import pytest
from msgspec.structs import replace

from kvctl.client.blocking import Client
from kvctl.console.app import Console
from kvctl.console.model.asker import Answer, Asker
from kvctl.console.model.progress import exchanges_left, repair_progress
from kvctl.console.model.sample import Sample
from kvctl.console.model.view import ClusterView, advance
from kvctl.console.text.bands import fair_sample
from kvctl.console.text.exchanges import exchange_lines, progress_line, refill_lines
from kvctl.console.text.nodetable import state_cell
from kvctl.console.text.ringpicture import RingStyle, ring_lines
from kvctl.console.text.ringscene import RingScene, way_line
from kvctl.console.text.values import attributes_text
from kvctl.console.traffic import Traffic
from kvctl.console.widgets.dialogs import TextDialog
from kvctl.console.widgets.tones import COLOURS, Line, text_of, tone_of, width_of
from kvctl.facts.activity import ClusterActivity
from kvctl.operate.activity import ActivityReader
from kvctl.operate.load import LoadCounts
from kvctl.render.merkle import paths_of
from kvnode.core.placement.founding import found
from kvnode.core.placement.plan import plan_of
from kvnode.core.placement.transitions import flipped
from kvnode.core.state.routes import Routes
from kvnode.protocol.reports import ExchangeTrace
from kvnode.protocol.requests import Change, ChangeKind, Plan
from kvnode.protocol.ring import Member, Move, Partition, Ring, partition_of
from kvnode.protocol.types import NodeId
from tests.harness.kvctl.pilot import (
    CALM,
    DRAINING,
    KILLED,
    SPLIT,
    Noted,
    Still,
    awaited,
    opened,
    screen_text,
    settled,
    until,
    view_of,
)
from tests.harness.kvctl.reports import N1, N2, WALL, repair, report
from tests.harness.sim.repairs import fill, plant, three
from tests.harness.sim.repairs import repair as run_repair

BIG = RingStyle(83, 29)


def text(lines: Sequence[Line]) -> str:
    """Lines without their tones."""
    return "\n".join("".join(map(text_of, line)) for line in lines)


def scene_of(moment: int | ClusterView, **chosen: object) -> RingScene:
    """The scene of a sample of the story, or of a view."""
    view = view_of(moment) if isinstance(moment, int) else moment
    assert view.ring is not None
    return RingScene(view, view.ring, **chosen)  # type: ignore[arg-type]


def cluster_of(nodes: int, q: int, down: int = 0, name: str = "n{}") -> ClusterView:
    """A cluster whose first nodes are down. Partition p belongs to node p and the next two."""
    names = [NodeId(name.format(i + 1)) for i in range(nodes)]
    ring = Ring(
        cluster="c",
        cluster_id=1,
        epoch=1,
        n=3,
        q=q,
        members=tuple(Member(node, f"127.0.0.1:{i}", node) for i, node in enumerate(names, 1)),
        owners=tuple(tuple((p + i) % nodes for i in range(min(3, nodes))) for p in range(q)),
        since=(1,) * q,
    )
    reports = tuple(None if i < down else report(node, peers=()) for i, node in enumerate(names))
    return advance(ClusterView(), Sample(at_ms=WALL, asked=names[-1], reports=reports), ring)


def arc_tones(lines: Sequence[Line], arcs: int) -> list[str]:
    """The tone in the middle of each arc of a `BIG` ring, clockwise from the top."""
    cells = [[tone_of(cell) for cell in line for _ in text_of(cell)] for line in lines]
    angles = [(arc + 0.5) / arcs * math.tau for arc in range(arcs)]
    return [cells[int(29 - 23 * math.cos(a)) // 2][int(41 + 23 * math.sin(a))] for a in angles]


def test_each_arc_has_the_colour_of_its_first_owner_and_a_dead_nodes_arcs_are_dark() -> None:
    """Sixteen partitions on five nodes, of which the first is down."""
    lit = [f"{COLOURS[p % 5]}/100" for p in range(16)]
    assert arc_tones(ring_lines(scene_of(cluster_of(5, 16)), BIG), 16) == lit
    dark = ["plain/14" if p % 5 == 0 else tone for p, tone in enumerate(lit)]
    assert arc_tones(ring_lines(scene_of(cluster_of(5, 16, down=1)), BIG), 16) == dark


def test_the_way_of_a_key_is_the_one_that_nodes_take() -> None:
    """While n3 is dead, the first fallback of the nodes' own order stands in for it."""
    ring = view_of(KILLED).ring
    assert ring is not None
    routes = Routes(ring, N1)
    for partition in range(ring.q):
        scene = scene_of(KILLED, partition=partition)
        way, owners = scene.way(scene.live), ring.owner_ids(partition)
        spare = [node for node in routes.fallbacks(Partition(partition)) if node != "n3"]
        assert [stop.node for stop in way] == [*owners, *spare]
        assert [s.node for s in way if s.role == "stands in"] == spare[: "n3" in owners]


def test_a_split_has_a_ring_for_each_side_with_its_own_nodes() -> None:
    """Each says how many partitions have a quorum there."""
    rows = text(ring_lines(scene_of(SPLIT), BIG)).splitlines()
    halves = ["\n".join(row[:41] for row in rows), "\n".join(row[41:] for row in rows)]
    for half, side in zip(halves, view_of(SPLIT).quorums.sides, strict=True):
        assert f"no quorum: {256 - side.served} of 256" in half
        assert {f"n{i}" for i in range(1, 6) if f" n{i} " in half} == set(side.nodes)


def test_a_split_on_one_ring_names_the_side_of_each_node() -> None:
    """As on the overview, and beside a lesson on a small terminal."""
    picture = text(ring_lines(scene_of(SPLIT, key=b"price"), RingStyle(36, 17)))
    for number, side in enumerate(view_of(SPLIT).quorums.sides, 1):
        assert picture.count(f"side {number}") == len(side.nodes)


def test_the_cut_of_a_split_does_not_cross_the_name_of_a_key() -> None:
    """Wherever on the rings the key is."""
    for key in (f"price{i}" for i in range(12)):
        picture = text(ring_lines(scene_of(SPLIT, key=key.encode()), RingStyle(73, 29)))
        assert picture.count(f" {key} ") == 2


def test_no_description_of_a_node_covers_the_name_of_a_key() -> None:
    """This key lies in the direction of n1."""
    scene = scene_of(cluster_of(5, 64), key=b"{flight}:12A")
    assert " {flight}:12A " in text(ring_lines(scene, RingStyle(91, 27)))


def test_the_name_of_a_key_covers_no_description_of_a_node() -> None:
    """Wherever on the ring the key is."""
    view = cluster_of(5, 64)
    for key in (f"a-long-name:{i}" for i in range(40)):
        picture = text(ring_lines(scene_of(view, key=key.encode()), RingStyle(86, 29)))
        assert f" {key} " in picture
        assert all(f"● n{number} up" in picture for number in range(1, 6)), picture
        assert all(f"◆ owner {number}" in picture for number in range(1, 4)), picture


def test_a_node_keeps_its_colour_when_another_leaves() -> None:
    """Otherwise every arc seems to have moved. Names with the same number still differ."""
    view = cluster_of(4, 16)
    assert view.ring is not None

    def colours(*names: str) -> list[str]:
        members = tuple(Member(NodeId(name), "h:1", name) for name in names)
        return list(map(RingScene(view, replace(view.ring, members=members)).colour, names))

    assert colours("n1", "n3", "n4", "n5") == [COLOURS[i] for i in (0, 2, 3, 4)]
    assert colours("a1", "b1", "n13", "c") == list(COLOURS[:4])


def test_a_fallback_names_its_owner_only_if_one_is_out() -> None:
    """With two out, the coordinator decides who keeps which hint."""
    for down, words in ((1, ["for n1"]), (2, ["stands in"] * 2)):
        scene = scene_of(cluster_of(5, 16, down), partition=0)
        assert [stop.words for stop in scene.way(scene.live) if stop.role == "stands in"] == words


def test_a_narrow_line_keeps_the_owners_of_a_key() -> None:
    """The slot and the partition give way."""
    scene = scene_of(cluster_of(5, 16), key=b"price")
    assert text([way_line(scene, 80)]).startswith("price → slot 5403 → partition 5 → owners n1")
    assert text([way_line(scene, 24)]) == "price → owners n1 n2 n3"


def test_hints_move_only_while_they_are_delivered() -> None:
    """For a dead node they wait."""
    for moment, pictures in ((KILLED, 1), (DRAINING, 3)):
        frames = {text(ring_lines(scene_of(moment), BIG._replace(phase=i))) for i in range(3)}
        assert len(frames) == pictures


def test_without_colour_letters_name_the_owners_and_dead_arcs_are_gaps() -> None:
    """The text alone tells it."""
    plain = BIG._replace(colour=False)
    well, hurt = (text(ring_lines(scene_of(cluster_of(4, 16, down)), plain)) for down in (0, 1))
    assert [well.count(letter) for letter in "ABCD"] == [4 + 1] * 4
    assert "×A:n1" in hurt
    assert 0.7 < hurt.count("█") / well.count("█") < 0.8


def test_beyond_a_dozen_nodes_one_is_shown_against_the_rest() -> None:
    """Nodes that are down are named, too."""
    lines = ring_lines(scene_of(cluster_of(100, 1024, down=1), selected="n50"), BIG)
    assert all(part in text(lines) for part in ("▸n50", "n1", "98 more up"))
    tones = " ".join(tone_of(cell) for line in lines for cell in line)
    assert [colour for colour in COLOURS if colour in tones] == [COLOURS[0]]


@pytest.mark.parametrize("nodes", [1, 2, 12, 13])
def test_the_ring_stays_within_any_size_whatever_the_names(nodes: int) -> None:
    """Wide and long names and a key with terminal controls do not shift a line."""
    view = cluster_of(nodes, 64, down=nodes // 2, name="節点-of-a-long-name-{}")
    for size in ((0, 0), (10, 3), (30, 12), (76, 16), (83, 29), (200, 60)):
        for colour in (True, False):
            lines = ring_lines(scene_of(view, key="\x1b[2J漢字".encode()), RingStyle(*size, colour))
            if len(lines) > 1:
                assert {width_of(row) for row in text(lines).split("\n")} == {size[0]}
                assert len(lines) == size[1]


@pytest.mark.parametrize("size", [(120, 36), (80, 24)])
@awaited
async def test_a_key_is_marked_while_it_is_typed_and_the_grid_is_one_key_away(
    size: tuple[int, int],
) -> None:
    """The grid opens at the partition of the key. Escape removes the mark."""
    partition = partition_of(b"cart:1", 256)
    async with opened(CALM, size) as (app, pilot):
        await pilot.press("2", "slash", *"cart:1")
        assert f"partition {partition}" in screen_text(app)
        assert "owner 3" in screen_text(app)
        await pilot.press("enter", "v")
        assert f" {partition}  slots" in screen_text(app)
        await pilot.press("v", "escape")
        assert "cart:1" not in screen_text(app)
        await pilot.press("down", "down")
        assert "n2 against the rest" in screen_text(app)


@awaited
async def test_the_grid_opens_with_its_cursor_in_sight() -> None:
    """The key `cart` is in the last row, for which 24 lines have no room."""
    async with opened(CALM, (80, 24)) as (app, pilot):
        await pilot.press("2", "slash", *"cart", "enter", "v")
        await until(pilot, lambda: "◂" in screen_text(app))


class Planner(Asker):
    """A cluster with a staged plan."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(None)
        self.hot = {}
        self.plan = plan

    async def ask(self, question: Callable[[Client], Answer]) -> Answer:
        """Return the plan."""
        if isinstance(getattr(question, "__self__", None), ActivityReader):
            return ClusterActivity(per_s=9, keys=[], hot_partitions=self.hot, slow=[], clients=[])
        return self.plan  # type: ignore[return-value]


@awaited
async def test_a_join_shows_what_will_move_and_then_what_is_left() -> None:
    """The plan counts only for the ring from which it was made."""
    view = cluster_of(4, 16)
    ring, n5 = view.ring, NodeId("n5")
    assert ring is not None
    moves = tuple(Move(p, (4, *ring.owners[p][1:])) for p in (1, 6, 11))
    after = replace(ring, epoch=2, members=(*ring.members, Member(n5, "h:5", n5)), moves=moves)
    plan = Plan("p", 1, (Change(ChangeKind.JOIN, n5),), after, 3)
    feed = Still(view)
    app = Console(feed, runner=Noted(), asker=Planner(plan))
    async with app.run_test(size=(120, 36)) as pilot:
        await pilot.press("2")
        await until(pilot, lambda: "to move: 3 of 48 copies" in screen_text(app))
        assert "n5 staged" in screen_text(app) and "takes 3" in screen_text(app)
        owners = tuple(moves[0].owners if p == 1 else o for p, o in enumerate(ring.owners))
        sample = replace(view.sample, reports=(*view.sample.reports, report(n5, peers=())))
        feed.show(advance(view, sample, replace(after, owners=owners, moves=moves[1:])))
        await settled(pilot)
        assert "moving 2 of 48 copies" in screen_text(app)
    assert arc_tones(ring_lines(scene_of(feed.view), BIG), 16)[1] == f"{COLOURS[4]}/100"


@awaited
async def test_the_ring_asks_for_the_plan_when_it_is_opened_or_reset(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """It does not wait for its timer. A reset, as by the next step of a lab, removes the marks."""
    monkeypatch.setattr("kvctl.console.screens.ring.PLAN_S", 3_600)
    view = cluster_of(4, 16)
    assert view.ring is not None
    after = replace(view.ring, epoch=2, moves=(Move(1, (0, 2, 3)),))
    plan = Plan("p", 1, (Change(ChangeKind.LEAVE, N2),), after, 1)
    planner = Planner(plan)
    app = Console(Still(view), runner=Noted(), asker=planner)
    async with app.run_test(size=(80, 24)) as pilot:
        await pilot.press("2", "right")
        await until(pilot, lambda: "to move" in screen_text(app))
        planner.plan = replace(plan, changes=())
        app.screen.reset()
        await until(pilot, lambda: "to move" not in screen_text(app))
        assert "owner 1" not in screen_text(app)
        await pilot.press("3")
        planner.plan = plan
        await pilot.press("2")
        await until(pilot, lambda: "to move" in screen_text(app))


@awaited
async def test_a_dialog_wraps_sentences_and_leaves_tables_alone() -> None:
    """The output of a command is made for a wider terminal than this."""
    lines = [("  " + "word " * 18 + "last",), ("KEY  " + "x" * 90,)]
    async with opened(CALM, (80, 24)) as (app, pilot):
        await app.push_screen(TextDialog("Output", lines))
        await settled(pilot)
        assert "│   word word word word last " in screen_text(app)
        assert "xxx…" in screen_text(app)


@cache
def repaired() -> tuple[ExchangeTrace, ...]:
    """The traces of a simulated repair of two keys, which are in different partitions."""
    world = three()
    fill(world, 300)
    for key in (b"milk", b"tea"):
        plant(world, "n1", key, b"v")
    run_repair(world)
    found = [t for node in world.nodes.values() for t in node.local.events.traces_after(0)]
    return tuple(next(t for t in found if t.keys and t.keys[0].key == k) for k in (b"milk", b"tea"))


def with_trace(view: ClusterView, trace: ExchangeTrace) -> ClusterView:
    """The view after a sample that brings this trace."""
    return advance(view, replace(view.sample, traces=(trace,)), view.ring)


@pytest.mark.parametrize("size", [(120, 36), (80, 24)])
@awaited
async def test_an_exchange_is_stepped_through_and_stays_while_others_end(
    size: tuple[int, int],
) -> None:
    """After the last step the screen follows the newest exchange again."""
    milk, tea = repaired()
    async with opened(with_trace(view_of(CALM), milk), size) as (app, pilot):
        assert isinstance(app.feed, Still)
        await pilot.press("5")
        assert " milk " in screen_text(app)
        assert f"{milk.nodes_compared} hashes compared for about" in screen_text(app)
        await pilot.press("right")
        assert "Step 1 of" in screen_text(app) and " milk " not in screen_text(app)
        app.feed.show(with_trace(app.feed.view, tea))
        await settled(pilot)
        await pilot.press(*["right"] * (len(milk.branches) + 1))
        assert " milk " in screen_text(app)
        await pilot.press("right")
        assert " tea " in screen_text(app)
        await pilot.press("G")
        assert " milk " in screen_text(app)
        assert app.screen.subject().line == f"kvctl explain --partition {milk.partition}"
        await pilot.press("v")
        assert "Running exchanges" in screen_text(app)


def test_six_rows_hold_every_level_of_an_exchange_and_its_key() -> None:
    """That is the room above a lesson at 80x24."""
    milk, _ = repaired()
    path = paths_of(milk)[0]
    (seen,) = with_trace(cluster_of(3, 16), milk).traces
    rows = text(exchange_lines(seen, path, None, 76, 6)).split("\n")
    assert len(rows) == 6
    assert sum("●" in row for row in rows) == len(path.levels)
    assert all(part in "".join(rows) for part in ("roots differ", " milk ", "hashes compared"))
    assert "Step 1 of" in text(exchange_lines(seen, path, 0, 76, 6))


def test_the_bar_measures_the_repair_against_its_peak() -> None:
    """An earlier repair does not count, and work that does not shrink has no time left."""
    history = [(0, 900), (1_000, 0), (2_000, 100), (3_000, 400), (4_000, 300), (5_000, 200)]
    assert repair_progress(history) == (200, 200, 2_000)
    assert repair_progress(history[:4]) == (0, 400, None)
    assert repair_progress(history[:2]) is None
    routine, ordered = report(N1, repair=repair(waiting=2)), report(N2, repair=repair(waiting=90))
    assert exchanges_left([routine, ordered, None]) == 90
    view = cluster_of(3, 16, down=1)
    reports = (None, report(N2, peers=(), needs_repair=7), view.sample.reports[2])
    view = advance(view, replace(view.sample, reports=reports), None)
    assert "7 exchanges to go, waits for n1" in text([progress_line(view, 120)])


@pytest.mark.parametrize("lost", [range(0, 256, 4), range(3), range(256)])
def test_the_red_share_of_the_ring_is_the_share_without_a_quorum(lost: range) -> None:
    """It is the one mark at full strength. Three partitions of 256 still get an arc."""
    view = view_of(CALM)
    live = tuple(1 if partition in lost else 3 for partition in range(256))
    scene = scene_of(replace(view, quorums=replace(view.quorums, live=live)))
    tones = arc_tones(ring_lines(scene, BIG), 32)
    assert sum(tone == "red" for tone in tones) == max(1, len(lost) // 8)
    assert not any(tone.endswith("/100") for tone in tones)


@pytest.mark.parametrize(("q", "arcs"), [(64, 16), (64, 32), (256, 16), (256, 32)])
def test_each_node_has_its_share_of_the_arcs_and_a_join_takes_only_for_the_newcomer(q, arcs):
    members = [Member(NodeId(f"n{i}"), f"h:{i}", f"n{i}") for i in range(1, 7)]
    ring = found("c", tuple(members[:5]), 3, q)
    joined = flipped(plan_of(ring, [Change(ChangeKind.JOIN, "n6", members[5])]).ring, range(q))
    old, new = ([owners[0] for owners in each.owners] for each in (ring, joined))

    shown = fair_sample(old, arcs)
    before, after = [old[p] for p in shown], [new[p] for p in fair_sample(new, arcs, shown)]

    assert all(abs(before.count(node) - arcs / 5) < 2 for node in range(5))
    assert {now for was, now in zip(before, after, strict=True) if now != was} == {5}


def test_a_refill_by_files_is_told_for_a_while() -> None:
    def told(rows: int, uptime_ms: int) -> str:
        view = cluster_of(1, 16)
        own = report(N1, keys=900, uptime_ms=uptime_ms, counters={"refilled_rows": rows})
        return text(refill_lines(advance(view, replace(view.sample, reports=(own,)), view.ring)))

    assert "n1 lost its disk, so nothing could be skipped: 900 rows" in told(900, 5_000)
    assert "n1 lost writes: 3 rows" in told(3, 5_000)
    assert told(900, 600_000) == told(0, 5_000) == ""


def test_a_join_that_ends_between_two_samples_is_shown_all_the_same() -> None:
    view, new = cluster_of(4, 16), Member(NodeId("n5"), "h:5", "n5")
    planned = plan_of(view.ring, [Change(ChangeKind.JOIN, new.id, new)]).ring
    sample = replace(view.sample, reports=(*view.sample.reports, report(new.id, member="joining")))

    after = advance(view, sample, flipped(planned, range(16)))

    assert after.reshaping.ring.moves == planned.moves and after.reshaping.until_ms
    assert state_cell(after.row("n5"))[0] == "UJ"


def test_an_item_is_shown_without_json() -> None:
    item = b'{"a":{"L":[{"S":"1"},{"N":"1"},{"NULL":true}]},"b":{"M":{"c":{"SS":["x"]}}}}'
    assert attributes_text(item) == b"a: ['1', 1, null], b: {c: {'x'}}"


def test_counts_that_fill_the_line_still_say_that_the_load_has_ended() -> None:
    traffic = Traffic()
    traffic.counts = LoadCounts(acknowledged=33_725, failed=2_276, failed_reads=1_700)
    assert text([traffic.line("L", 80, idle=True)]).startswith(" load ended")


@awaited
async def test_the_ring_marks_a_hot_partition() -> None:
    asker = Planner(None)
    asker.hot = {7: 0.25}
    app = Console(Still(view_of(CALM)), runner=Noted(), asker=asker)
    async with app.run_test(size=(80, 24)) as pilot:
        await pilot.press("2")
        assert "hot: p7 25%" in screen_text(app) and "▲ p7" in screen_text(app)


def test_no_fallback_stands_in_for_an_owner_of_a_strong_key() -> None:
    view = view_of(CALM)
    for strong in (False, True):
        scene = RingScene(view, view.ring, key=b"seat", strong=strong)
        reach = scene.live - {view.ring.owner_ids(scene.partition)[0]}
        assert any(stop.role == "stands in" for stop in scene.way(reach)) != strong
