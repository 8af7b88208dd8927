"""What the panels of hints and of Merkle repair conclude from successive reports."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvctl.console.model.progress import Backlog, Convergence, convergence_after
from kvctl.console.model.repairend import repair_end
from kvctl.console.model.troubles import troubles_of
from kvctl.console.model.view import Point, SeenTrace, advance, fault_label
from kvctl.console.text import healing
from kvctl.console.text.status import HINTS_LAG_MS, State, status_lines
from kvctl.console.widgets.tones import line_width, text_of
from kvctl.facts.handoff import RESULT_MS, Handoff, handoffs_after
from kvctl.facts.roots import (
    DIFFERING,
    EMPTY_ROOT,
    EQUAL,
    UNKNOWN,
    VALID_MS,
    Outliers,
    RootComparison,
)
from kvctl.render.faults import Listed
from kvnode.core.values.hashtree import NOTHING
from kvnode.protocol.events import CONSOLE_NEW_CLUSTER, type_of
from kvnode.protocol.orders import HELD_MS, REPAIR_THROTTLE
from kvnode.protocol.reports import ExchangeTrace, HintsFor, RootHash, StagedView
from tests.harness.kvctl.pilot import CALM, DRAINING, KILLED, view_of
from tests.harness.kvctl.reports import report
from tests.harness.kvctl.samples import RING, look, seen


def hints_for(owner, count, delivered=0):
    return (HintsFor(owner, count, 0, 0, delivered, 0.0, False),) if count else ()


def states_of(polls, every_ms=1_000, *, owed=False, new_owners_at=None):
    """The states of partition 0. A poll has a letter for each owner's root, or `-` if it is silent."""
    ring, comparison, states = view_of(CALM).ring, RootComparison(), ""
    for number, roots in enumerate(polls):
        if number == new_owners_at:
            ring = replace(ring, epoch=ring.epoch + 1, owners=(*ring.owners[1:], ring.owners[0]))
        reports = [None] * len(ring.members)
        hints = hints_for(ring.owner_ids(0)[2], int(owed))
        for owner, root in zip(ring.owners[0], roots, strict=True):
            if root != "-":
                reports[owner] = report(
                    ring.members[owner].id, roots=(RootHash(0, root.encode()),), hints=hints
                )
        states += comparison.update(ring, reports, number * every_ms)[0]
    return states


@pytest.mark.parametrize(
    ("polls", "options", "states"),
    [
        pytest.param("aaa bba bba bbb", {}, "==x=", id="a lost write"),
        pytest.param("aaa baa bcc ddc ddd", {}, "=====", id="writes under way"),
        pytest.param("aaa bba cca dda", {}, "==xx", id="one owner loses a stream of writes"),
        pytest.param("aaa bba cbb ccc", {}, "====", id="one owner is a write behind"),
        pytest.param("aaa bba bba bbb", {"every_ms": 50}, "====", id="polls in quick succession"),
        pytest.param("aaa aa- bba bbb", {}, "=??=", id="a silent owner"),
        pytest.param("bba bba ccd eef", {}, "?xxx", id="writes over a difference"),
        pytest.param("aaa bbc dde", {"owed": True}, "==x", id="writes on both sides"),
        pytest.param("aaa bba", {"new_owners_at": 1}, "=?", id="other owners"),
        pytest.param("aaa bbc dde", {"every_ms": VALID_MS}, "==?", id="never at rest"),
    ],
)
def test_a_partition_is_equal_differing_or_unknown(polls, options, states):
    assert states_of(polls.split(), **options) == states


@pytest.mark.parametrize(
    ("polls", "recovering", "lacking", "differing"),
    [
        pytest.param("aaa bba bba", None, [2], [], id="one has missed a write"),
        pytest.param("aaa aab aab", None, [0, 1], [], id="one has a write more"),
        pytest.param("aaa aab aab", 2, [2], [], id="one has lost rows"),
        pytest.param("bba bba", None, [], [2], id="it differed before the first poll"),
        pytest.param("bb0 bb0", None, [2], [], id="one is empty"),
        pytest.param("aaa bbc bbc", None, [], [2], id="all have changed"),
    ],
)
def test_an_owner_lacks_keys_only_if_its_root_shows_that(polls, recovering, lacking, differing):
    assert EMPTY_ROOT == NOTHING
    ring, comparison = view_of(CALM).ring, RootComparison()
    names = ring.owner_ids(0)
    for number, roots in enumerate(polls.split()):
        reports = [None] * len(ring.members)
        for place, root in enumerate(roots):
            reports[ring.owners[0][place]] = report(
                names[place],
                roots=(RootHash(0, NOTHING if root == "0" else root.encode()),),
                recovering=int(place == recovering),
            )
        comparison.update(ring, reports, number * 1_000)
    expected = [tuple(sorted(names[place] for place in each)) for each in (lacking, differing)]
    assert list(comparison.outliers) == expected


@pytest.mark.parametrize(
    ("polls", "stale"),
    [
        pytest.param("aaa bba bba", 1, id="one is behind"),
        pytest.param("aaa baa baa", 2, id="two are behind"),
        pytest.param("aaa baa baa bba", 1, id="one of them is repaired"),
        pytest.param("aaa bbc bbc", 3, id="writes on both sides"),
        pytest.param("aaa bbc bbc dbd dbd", 1, id="two of them have exchanged"),
    ],
)
def test_a_partition_that_needs_two_exchanges_shows_the_first_one(polls, stale):
    ring, comparison = view_of(CALM).ring, RootComparison()
    for number, roots in enumerate(polls.split()):
        reports = [None] * len(ring.members)
        for owner, root in zip(ring.owners[0], roots, strict=True):
            reports[owner] = report(ring.members[owner].id, roots=(RootHash(0, root.encode()),))
        comparison.update(ring, reports, number * 1_000)
    assert comparison.stale_copies == {0: stale}


def test_a_hint_that_arrives_does_not_make_the_other_copies_stale():
    ring, comparison = view_of(CALM).ring, RootComparison()
    hints = hints_for(ring.owner_ids(0)[2], 5)
    for number, roots in enumerate(("aaa", "bba", "bba", "bbc")):
        reports = [None] * len(ring.members)
        for owner, root in zip(ring.owners[0], roots, strict=True):
            reports[owner] = report(
                ring.members[owner].id, roots=(RootHash(0, root.encode()),), hints=hints
            )
        comparison.update(ring, reports, number * 1_000)
    assert comparison.stale_copies == {0: 1}


@pytest.mark.parametrize(
    ("polls", "blocked", "left_ms"),
    [
        pytest.param("xxxx xxx= xx==", 0, 2_000, id="steady"),
        pytest.param("xxxx xxxx xxxx xxx=", 0, 3_000, id="the wait before it does not count"),
        pytest.param("xxxx x=== x=== x=== x===", 0, 3_000, id="it stands still"),
        pytest.param("xxxx" + " x===" * 11, 0, 10_000, id="it stands still for long"),
        pytest.param("xxxx" + " x===" * 12, 0, None, id="it has stalled"),
        pytest.param("xxxx xxxx", 0, None, id="not begun"),
        pytest.param("xxxx xx??", 0, None, id="an owner falls silent"),
        pytest.param("xx== =xxx", 0, None, id="it grows"),
        pytest.param("xxx= =xxx x=xx x==x", 0, 2_000, id="the time of writes does not count"),
        pytest.param("xxxx xxx= xxx= xxx= xx==", 4, 2_000, id="after a pause"),
    ],
)
def test_the_time_left_follows_the_partitions_that_became_equal(polls, blocked, left_ms):
    repair = repair_after(polls, blocked)
    assert (repair.left_ms, repair.keys) == (left_ms, 10 * len(polls.split()))


@pytest.mark.parametrize(("done", "left_ms"), [(2, None), (20, 5_000)])
def test_a_large_backlog_must_shrink_clearly_before_it_gives_a_time(done, left_ms):
    backlogs = Backlog(0, 0, 120, 1, 0), Backlog(1_000, done, 120 - done, 1, 0)
    assert Convergence(since_ms=0, backlogs=backlogs).left_ms == left_ms


def test_under_a_throttle_the_longest_queue_gives_the_time():
    """Each node repairs one partition a second. n2 has finished, and n1 has four left."""
    polls = "xxxxxxxx =xxxxx=x ==xxxx=="
    assert repair_after(polls).left_ms == 2_000
    assert repair_after(polls, counters={HELD_MS + REPAIR_THROTTLE.name: 500}).left_ms == 4_000


@pytest.mark.parametrize(("is_throttled", "left_ms"), [(False, 20_000), (True, 12_500)])
def test_a_slow_stretch_counts_for_less_under_a_throttle(is_throttled, left_ms):
    """Two copies a second for 12 s, and then one a second for 8 s. Twenty are left."""
    done = [*range(0, 24, 2), *range(24, 33)]
    backlogs = tuple(Backlog(at * 1_000, n, 52 - n, 1, 52 - n) for at, n in enumerate(done))
    assert Convergence(since_ms=0, backlogs=backlogs, is_throttled=is_throttled).left_ms == left_ms


def view_of_delivery(*polls, exchanges=0):
    """A poll has the hints for n3 on n1 and on n2, and the states of the first partitions."""
    samples = [
        look(
            report("n1", hints=hints_for("n3", on_n1), needs_repair=exchanges),
            report("n2", hints=hints_for("n3", on_n2)),
            report("n3"),
            at_ms=at * 1_000,
            partition_states=states,
            outliers=Outliers(lacking=("n3",)),
        )
        for at, (on_n1, on_n2, states) in enumerate(polls)
    ]
    return seen(*samples)


@pytest.mark.parametrize(("exchanges", "seconds"), [(0, 18), (1, 18), (6, 1)])
def test_partitions_for_which_no_exchange_is_due_wait_for_the_hints(exchanges, seconds):
    polls = (20_000, 0, "xxxxxx"), (19_000, 0, "xxxx=="), (18_000, 0, "xx====")
    assert repair_end(view_of_delivery(*polls, exchanges=exchanges)) == f"about {seconds}s left"


def test_exchanges_that_are_due_for_a_moment_do_not_replace_the_time_of_the_hints():
    """Three are due all the time, which is enough only in the last sample."""
    polls = (20_000, 0, "xxxxxx"), (19_000, 0, "xxxxx="), (18_000, 0, "xx====")
    assert repair_end(view_of_delivery(*polls, exchanges=3)) == "about 18s left"


def test_the_speed_under_hints_says_nothing_about_the_exchanges_after_them():
    polls = (2_000, 0, "xxxxxx"), (1_000, 0, "xxxxx="), (0, 0, "xxxx==")
    assert repair_end(view_of_delivery(*polls)) == "no estimate yet"


@pytest.mark.parametrize(("polls", "end"), [(3, "no estimate yet"), (6, "about 15s left")])
def test_exchanges_that_have_just_begun_may_be_faster_than_the_hints(polls, end):
    view = view_of_delivery(*((20_000 - 1_000 * n, 0, "xx") for n in range(polls)), exchanges=2)
    assert repair_end(view) == end


def test_a_delivery_ends_with_the_holder_that_has_most_hints():
    view = view_of_delivery(*((20_000 - n, 4_000 - n, "xx") for n in (0, 1_000, 2_000)))
    assert repair_end(view) == "about 18s left"
    delivering = [replace(held.hints, per_s=900.0, reachable=True) for held in view.hints]
    hints = tuple(
        replace(held, hints=new) for held, new in zip(view.hints, delivering, strict=True)
    )
    troubles = troubles_of(replace(view, hints=hints), view.at_ms)
    assert [each.heals for each in troubles if each.key == "hints n3"] == [
        "in 18s, at about 2,000/s"
    ]


@pytest.mark.parametrize(
    ("counts", "end"),
    [((400, 400, 396), "no estimate yet"), ((400, 400, 396, 297), "about 3s left")],
)
def test_the_speed_of_hints_is_taken_from_whole_intervals(counts, end):
    points = tuple(Point(at_ms=at * 1_000, hints=hints) for at, hints in enumerate(counts))
    view = view_of(KILLED)
    view = replace(view, points=points, convergence=None)
    assert repair_end(view) == end


def view_with_full_disk(full, *, lacking=(), hints=()):
    reports = [
        report(node, disk_full=node == full, hints=hints if node == "n1" else ())
        for node in ("n1", "n2", "n3")
    ]
    polls = [
        look(
            *reports, at_ms=at * 1_000, partition_states=states, outliers=Outliers(lacking=lacking)
        )
        for at, states in enumerate(("xxxx", "xxx=", "xx=="))
    ]
    return seen(*polls)


@pytest.mark.parametrize(("full", "end"), [("n2", "waits for disk space"), ("n3", "about 2s left")])
def test_a_repair_waits_for_the_full_disk_of_a_node_that_lacks_keys(full, end):
    assert repair_end(view_with_full_disk(full, lacking=("n2",))) == end


@pytest.mark.parametrize(
    ("full", "end"), [("n2", "when you free disk space"), ("n3", "delivery is starting")]
)
def test_hints_wait_for_the_full_disk_of_their_owner(full, end):
    view = view_with_full_disk(full, hints=(HintsFor("n2", 6, 0, 0, 0, 0.0, True),))
    assert [each.heals for each in troubles_of(view, view.at_ms) if each.key == "hints n2"] == [end]
    assert (repair_end(view) == "waits for disk space") == (full == "n2")


def test_a_delivery_that_has_ended_says_when():
    view = view_of(CALM)
    done = Handoff(owner="n2", delivered=3, total=3, ended_ms=view.at_ms - 28_000)
    (line,) = healing.handoff_lines(replace(view, handoffs=(done,)), 48, 1, ())
    assert "".join(map(text_of, line)).endswith(" 3 of 3 delivered, 28s ago")


def repair_after(polls, blocked=0, **fields):
    """A poll has the states of the first partitions. Six of them begin at n1, and the rest at n2."""
    ring = replace(RING, owners=((0, 1, 2),) * 6 + ((1, 2, 0),) * (RING.q - 6))
    repair = None
    for number, states in enumerate(polls.split()):
        sample = look(report("n1", **fields), at_ms=number * 1_000, partition_states=states)
        repair = convergence_after(repair, ring, sample, 10, is_blocked=number < blocked)
    return repair


def test_the_time_of_a_repair_leaves_out_the_pause_before_it():
    repair = None
    for second in range(6):
        sample = look(report("n1"), at_ms=second * 1_000, partition_states="xx")
        repair = convergence_after(repair, RING, sample, 0, is_blocked=second <= 3)
    assert repair.since_ms == 3_000


def test_nothing_of_a_cluster_stays_when_another_takes_its_place():
    old = view_of(DRAINING)
    assert old.handoffs and old.windows and len(old.events) > 1
    calm = view_of(CALM)
    ring = replace(calm.ring, cluster_id=calm.ring.cluster_id + 1)
    new = advance(old, replace(calm.sample, events=()), ring)
    assert (new.handoffs, new.windows, len(new.points)) == ((), (), 1)
    assert [type_of(event) for event in new.events] == [CONSOLE_NEW_CLUSTER]


def holder(count, delivered=0, boot=1):
    return report(
        "n1",
        boot=boot,
        hints=hints_for("n2", count, delivered),
        counters={"hints_delivered": delivered},
    )


@pytest.mark.parametrize(
    ("reports", "waiting_unknown_delivered_total"),
    [
        pytest.param([holder(10, 70), holder(4, 76)], (4, 0, 6, 10), id="being delivered"),
        pytest.param([holder(10), holder(4, 6), holder(0, 10)], (0, 0, 10, 10), id="delivered"),
        pytest.param([holder(10), None, None], (0, 10, 0, 10), id="silent"),
        pytest.param([holder(10, 70), holder(0, 70)], (0, 0, 0, 10), id="dropped"),
        pytest.param([holder(10, 70), None, holder(0, boot=2)], (0, 0, 0, 10), id="wiped"),
        pytest.param([holder(10, 70), None, holder(7, 3, boot=2)], (7, 0, 3, 10), id="restarted"),
        pytest.param([holder(10), holder(0, 10), holder(2, 10)], (2, 0, 0, 2), id="a second time"),
    ],
)
def test_only_counted_deliveries_are_progress(reports, waiting_unknown_delivered_total):
    handoffs, earlier = (), {}
    for current in reports:
        handoffs = handoffs_after(handoffs, earlier, {"n1": current}, 0)
        earlier |= {"n1": current} if current else {}
    (h,) = handoffs
    assert (h.waiting, h.unknown, h.delivered, h.total) == waiting_unknown_delivered_total
    later = handoffs_after(handoffs, earlier, {"n1": reports[-1]}, RESULT_MS)
    assert bool(later) == bool(h.waiting or h.unknown)


@pytest.mark.parametrize(("width", "height"), [(48, 2), (48, 3), (74, 6), (144, 4)])
def test_one_differing_partition_and_every_owed_node_show_at_each_size(width, height):
    view = view_of(CALM)
    assert view.partition_states == UNKNOWN * 256, "this recording has no roots"
    handoffs = tuple(Handoff(owner=f"n{i}", waiting=100 + i, total=100 + i) for i in range(1, 12))
    view = replace(
        view,
        sample=replace(view.sample, partition_states=DIFFERING + EQUAL * 255),
        handoffs=handoffs,
    )
    lines = [
        *healing.merkle_lines(view, width, height, ()),
        *healing.handoff_lines(view, width, height, ()),
    ]
    texts = ["".join(map(text_of, line)) for line in lines]
    assert max(map(line_width, lines)) <= width and texts[0].count("×") == 1
    assert all(f"{h.owner}:{h.waiting}" in " ".join(texts) for h in handoffs)


@pytest.mark.parametrize(("width", "height"), [(30, 2), (48, 2), (74, 6)])
def test_the_panel_says_that_equal_partitions_may_differ_until_it_can_tell(width, height):
    view, comparison = view_of(CALM), RootComparison()
    ring, last_lines = view.ring, []
    for number, root in enumerate((b"a", b"b", b"b")):
        reports = [
            report(member.id, roots=[RootHash(p, root if place else b"a") for p in range(ring.q)])
            for place, member in enumerate(ring.members)
        ]
        states = comparison.update(ring, reports, number * 1_000)
        sample = replace(view.sample, partition_states=states, unsettled=comparison.unsettled)
        last = healing.merkle_lines(replace(view, sample=sample), width, height, ())[-1]
        last_lines.append("".join(map(text_of, last)))
    assert ["may differ" in line for line in last_lines] == [False, True, False]
    assert last_lines[1].startswith(f"{sum(0 in owners for owners in ring.owners)} ")
    assert len(last_lines[1]) <= width


@pytest.mark.parametrize("at", [CALM, DRAINING])
def test_the_header_may_lack_the_hints_of_a_write_in_the_playground_until_a_poll_has_them(at):
    view = view_of(at)
    state, marked = State(hinted_ms=view.at_ms), []
    for ago_ms in (0, HINTS_LAG_MS):
        figures = status_lines(state, view, view.at_ms + ago_ms, 120)[1]
        marked.append("+?" in "".join(map(text_of, figures)))
    assert marked == [True, False] and bool(view.point.hints) == (at == DRAINING)


@pytest.mark.parametrize("height", [2, 3, 6])
def test_a_repair_that_no_poll_saw_coming_is_red_for_a_while(height):
    view = view_of(CALM)
    trace = ExchangeTrace("n1", "n2", 1, 0, 1.0, b"", (), (), 49, 3, 3, 500)

    def red_marks(age_ms):
        traces = (SeenTrace(trace, 1_000, view.at_ms - age_ms),)
        lines = healing.merkle_lines(replace(view, traces=traces), 48, height, ())
        return [text for text, tone in lines[0] if tone == "bad"]

    view = replace(view, sample=replace(view.sample, partition_states=EQUAL * view.ring.q))
    assert red_marks(5_000) == ["◆"]
    assert red_marks(healing.FOUND_MS) == []


@pytest.mark.parametrize(("age_ms", "is_shown"), [(500, False), (4_000, True)])
def test_a_staged_change_is_on_the_overview(age_ms, is_shown):
    staged = (StagedView("leave", "n3", age_ms),)
    view = seen(look(report("n1", staged=staged), report("n2"), report("n3")))
    notes = [each for each in troubles_of(view, view.at_ms) if each.key == "staged"]
    assert ["leave n3" in note.why for note in notes] == [True] * is_shown


def test_one_cut_link_is_not_called_a_network_partition():
    link = Listed(id="x", target="n1|n2", kind="partition", since=0, expires=1, state="", nodes=())
    assert fault_label(link) == "cut link"
    assert fault_label(replace(link, target="n1|n2,n3")) == "network partition"
