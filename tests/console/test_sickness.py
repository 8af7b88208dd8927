"""Bad links and sick nodes on the overview."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvctl.console.model.sample import Sample
from kvctl.console.model.troubles import availability_of, troubles_of
from kvctl.console.model.view import ClusterView, advance
from kvctl.console.screens.overview import answer_lines
from kvctl.console.text.ringpicture import RingStyle, ring_lines, scale_text
from kvctl.console.text.ringscene import RingScene
from kvctl.console.text.status import State, status_lines
from kvctl.console.widgets.tones import text_of
from kvnode.core.placement.founding import found
from kvnode.protocol.reports import HintsFor
from kvnode.protocol.ring import Member
from tests.harness.kvctl.reports import WALL, measured, report, sees

NODES = [f"n{number}" for number in range(1, 6)]
RING = found("c", tuple(Member(node, f"{node}:1", node) for node in NODES), 3, 64)
SMALL = RingStyle(24, 11, colour=False, bare=True)
"""The ring of the overview at 80x24."""
DEAD = {"unheard_ms": 9_000, "unconfirmed_ms": 9_000}
LATE = {"rtt_ms": 3_000, "late_ms": 1_500}


def viewed(links=None, before=None, at_ms=WALL, **changed):
    reports = (
        report(node, peers=tuple(sees(peer) for peer in NODES if peer != node)) for node in NODES
    )
    reports = [measured(replace(r, **changed.get(r.id, {})), links or {}) for r in reports]
    sample = Sample(at_ms=at_ms, asked="n1", reports=tuple(reports))
    return advance(before or ClusterView(), sample, RING)


def text(lines):
    return "\n".join("".join(map(text_of, line)) for line in lines)


def both_ways(first, second, fields):
    return {(first, second): fields, (second, first): fields}


@pytest.mark.parametrize("peer", NODES[1:])
@pytest.mark.parametrize(
    ("fields", "mark", "kind"),
    [(DEAD, "╳", "dead"), (LATE, "~", "slow"), ({"lost_percent": 40}, "%", "lossy")],
)
def test_a_small_ring_without_colour_shows_a_bad_link(peer, fields, mark, kind):
    view = viewed(both_ways("n1", peer, fields))
    scene = RingScene(view, RING, marked="n1")
    assert mark in text(ring_lines(scene, SMALL))
    assert scale_text(scene, SMALL) == f"{mark} {kind} link n1↔{peer}"
    assert troubles_of(view, WALL)[0].what == f"the link between n1 and {peer} is {kind}"


def test_an_arrow_shows_the_direction_of_a_one_way_link():
    view = viewed({("n4", "n2"): DEAD, ("n2", "n4"): {"unconfirmed_ms": 9_000}})
    assert "←╳" in text(ring_lines(RingScene(view, RING), SMALL))


def test_many_bad_links_show_the_node_that_they_share():
    links = {}
    for peer in NODES[:4]:
        links |= both_ways("n5", peer, LATE)
    view = viewed(links)
    assert [row.sickness for row in view.rows] == ["", "", "", "", "slow links"]
    assert "!n5" in text(ring_lines(RingScene(view, RING), SMALL._replace(colour=True)))
    assert [trouble.what for trouble in troubles_of(view, WALL)] == ["4 links of n5 are slow"]


def test_the_verdict_says_what_works_while_two_disks_hang():
    view = viewed(n1={"commit_wait_ms": 8_000}, n2={"commit_wait_ms": 8_000})
    verdict = availability_of(view)
    assert verdict.word == "PARTIAL"
    assert "writes fail there; reads work; puts in mode eventual are accepted" in verdict.text
    assert "the disk of n2 hangs" in [trouble.what for trouble in troubles_of(view, WALL)]


def test_timeouts_lower_the_share_of_successes_and_conflicts_do_not():
    idle = viewed()
    assert "traffic" not in text(answer_lines(availability_of(idle), 80))
    counters = {"failed_indeterminate": 25, "refused_conflict": 10}
    busy = viewed(
        before=idle,
        at_ms=WALL + 1_000,
        n1={"uptime_ms": 6_000, "took": (75,), "counters": counters},
    )
    assert text(answer_lines(availability_of(busy), 80)).startswith(" READ-WRITE  traffic 75% ok ")


ONE_WAY = {("n4", "n2"): DEAD, ("n2", "n4"): {"unconfirmed_ms": 9_000}}


@pytest.mark.parametrize(
    ("links", "changed", "end"),
    [
        (ONE_WAY, {}, "when n4 can be reached"),
        ({}, {"n4": {"commit_wait_ms": 8_000}}, "when n4 can be reached"),
        (both_ways("n1", "n4", DEAD), {}, "delivery is starting"),
    ],
)
def test_no_delivery_is_announced_across_a_dead_link_or_to_a_hanging_disk(links, changed, end):
    view = viewed(links, n2={"hints": (HintsFor("n4", 6, 0, WALL, 0, 0.0, True),)}, **changed)
    assert [each.heals for each in troubles_of(view, WALL) if each.key == "hints n4"] == [end]
    assert view.handoffs[0].reachable == (end == "delivery is starting")


def test_the_troubles_name_the_direction_of_a_link():
    assert troubles_of(viewed(ONE_WAY), WALL)[0].what == "the link from n2 to n4 is dead one way"


def test_the_header_does_not_say_no_faults_beside_a_real_one():
    def header(view):
        return text(status_lines(State(), view, WALL, 80))

    assert "no faults" in header(viewed())
    assert "no fault injected" in header(viewed(n1={"commit_wait_ms": 8_000}))
