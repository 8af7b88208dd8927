"""What the console concludes from samples: quorums, rates, states and troubles. No test needs a screen
or a node.
"""

from __future__ import annotations

import msgspec

from kvctl.console.model.sample import GONE, NodeProcess, Sample, cluster_report, nonsense
from kvctl.console.model.troubles import CRITICAL, DEGRADED, availability_of, troubles_of
from kvctl.console.model.view import ClusterView, advance
from kvctl.console.text.facts import fact_lines
from kvctl.console.text.nodetable import FULL, node_rows
from kvctl.facts.health import DOWN, UP
from kvctl.facts.rules import Finding, findings
from kvctl.render.faults import ACTIVE, Listed
from kvnode.protocol.messages import DoorView, Event, NodeReport
from kvnode.protocol.ring import Member
from kvnode.protocol.types import NodeId
from tests.harness.kvctl.reports import (
    N1,
    N2,
    N3,
    WALL,
    cluster,
    hints,
    repair,
    report,
    sees,
)
from tests.harness.kvctl.samples import RING, look, seen


def split(*sides: tuple[NodeId, ...]) -> tuple[NodeReport, ...]:
    """Make reports of nodes that consider all nodes on other sides down."""
    return tuple(
        report(
            n, peers=tuple(sees(o, UP if o in side else DOWN) for s in sides for o in s if o != n)
        )
        for side in sides
        for n in side
    )


def test_all_is_well() -> None:
    """If three nodes see each other, everything can be read and written, and nothing is wrong."""
    view = seen(look(*map(report, (N1, N2, N3))))
    assert availability_of(view).word == "READ-WRITE"
    assert troubles_of(view, WALL) == []
    assert [row.state for row in view.rows] == [UP] * 3
    assert view.quorums.served == RING.q
    assert view.quorums.margin == 1


def test_rates_are_those_of_the_nodes_own_counters() -> None:
    """Ten requests in two seconds of the node's uptime are five per second, whenever the answer
    came.
    """
    first = report(
        N1, uptime_ms=10_000, counters={"gets": 5, "failed_unavailable": 1}, took=(0, 10)
    )
    then = report(
        N1, uptime_ms=12_000, counters={"gets": 11, "failed_unavailable": 3}, took=(0, 18, 2)
    )
    view = seen(look(first, None, None), look(then, None, None, at_ms=WALL + 900))
    point = view.point
    assert point.ops_s == 5
    assert point.gets_s == 3
    assert point.errors_s == 1
    assert point.p50_ms is not None
    assert point.p99_ms is not None
    assert point.p50_ms < point.p99_ms


def test_a_restart_makes_no_rate() -> None:
    """A restart resets the counters, so there is no rate across it."""
    view = seen(
        look(report(N1, took=(100,)), None, None),
        look(report(N1, boot=2, uptime_ms=100, took=(3,)), None, None, at_ms=WALL + 1000),
    )
    assert view.point.ops_s is None


def test_a_silent_node_keeps_its_last_report_and_says_how_old_it_is() -> None:
    """A silent node has no rate, and its last report has an age."""
    view = seen(
        look(*map(report, (N1, N2, N3))),
        look(report(N1), report(N2), None, at_ms=WALL + 1000),
    )
    row = view.row("n3")
    assert row is not None
    assert not row.fresh
    assert row.heard_ms == WALL
    assert row.report is not None
    assert row.point.ops_s is None


def test_when_no_node_answers_nothing_is_told_as_if_it_were_seen() -> None:
    """If no node answers, the view says CANNOT SEE with the reason, and has no hints and no rates."""
    view = seen(
        look(*(report(n, hints=(hints(N1),)) for n in (N2, N3)), None),
        Sample(at_ms=WALL + 5000, problem="no answer from 127.0.0.1:1", reports=(None,) * 3),
    )
    verdict = availability_of(view)
    assert (verdict.word, verdict.level) == ("CANNOT SEE", CRITICAL)
    assert "127.0.0.1:1" in verdict.text
    assert view.hints == ()
    assert view.seen_ms == WALL
    assert not any(row.fresh for row in view.rows)
    assert view.point.ops_s is None


def test_a_split_is_told_by_its_sides() -> None:
    """If nodes answer the console but not each other, the view lists both sides with their quorums."""
    view = seen(look(*split((N1,), (N2, N3))))
    assert availability_of(view).word == "SPLIT"
    assert [(side.nodes, side.served) for side in view.quorums.sides] == [
        (("n1",), 0),
        (("n2", "n3"), 16),
    ]
    (trouble,) = [t for t in troubles_of(view, WALL) if t.key == "split"]
    assert trouble.level == DEGRADED
    assert "n1 | n2,n3" in trouble.what
    assert [row.state for row in view.rows] == [UP] * 3, "each answers, and its side sees it"


def test_a_node_that_has_just_restarted_is_no_split() -> None:
    """It counts for no quorum until the others have noticed it. If they do not, that is a split."""
    missed = msgspec.structs.replace(sees(N1, DOWN), silent_ms=20_000)
    others = report(N2, peers=(missed, sees(N3))), report(N3, peers=(missed, sees(N2)))
    view = seen(look(report(N1, uptime_ms=300), *others))
    assert availability_of(view).word == "READ-WRITE"
    assert view.quorums.one_failure_away == RING.q
    assert not [t for t in troubles_of(view, WALL) if t.key == "split"]
    assert availability_of(seen(look(report(N1, uptime_ms=4_000), *others))).word == "SPLIT"


def test_without_a_majority_there_is_no_quorum() -> None:
    """One node of three has no quorum, and a put takes two nodes, owners or not."""
    view = seen(look(report(N1, peers=(sees(N2, DOWN), sees(N3, DOWN))), None, None))
    verdict = availability_of(view)
    assert verdict.word == "NO QUORUM"
    assert "nothing can be written" in verdict.text
    assert view.quorums.margin == 0


def test_hints_tell_when_they_will_be_gone() -> None:
    """The remaining time follows from the delivery rate; without delivery, the text names the
    missing owner.
    """
    moving = report(N1, hints=(hints(N3, 90, 20.0, reachable=True),))
    (trouble,) = troubles_of(seen(look(moving, report(N2), report(N3))), WALL)
    assert trouble.heals == "in 4s, at about 20/s"
    stuck = report(N1, hints=(hints(N3, 90),))
    (trouble,) = troubles_of(seen(look(stuck, report(N2), report(N3))), WALL)
    assert trouble.heals == "when n3 can be reached"


def test_hints_for_many_nodes_are_one_trouble() -> None:
    """In a split there are some for every node. One line leaves room for the others."""
    kept = tuple(hints(owner, 30) for owner in (N1, N2, N3))
    (trouble,) = troubles_of(seen(look(report(N1, hints=kept), report(N2), report(N3))), WALL)
    assert trouble.what == "90 hints for 3 nodes"
    assert trouble.heals == "when reachable"
    assert trouble.command == ("hints", "deliver")


def test_a_killed_node_names_its_fault_and_what_heals_it() -> None:
    """The trouble names the fault, its end, and the command that heals it."""
    fault = Listed(
        id="f1",
        target="n3",
        kind="kill",
        since=WALL - 4000,
        expires=None,
        state=ACTIVE,
        nodes=("n3",),
    )
    dead = (sees(N3, DOWN), sees(N2))
    sample = look(
        report(N1, peers=dead),
        report(N2, peers=(sees(N1), sees(N3, DOWN))),
        None,
        processes=(NodeProcess("n3", GONE),),
        faults=(fault,),
    )
    view = seen(sample)
    (trouble,) = [t for t in troubles_of(view, WALL) if t.key == "node n3"]
    assert trouble.what == "n3 is down"
    assert "fault f1: kill" in trouble.why
    assert trouble.heals == "when you heal it"
    assert trouble.command == ("fault", "heal", "f1")


def test_a_fault_has_a_window_from_when_to_when() -> None:
    """A fault opens one window, which closes when the fault ends."""
    fault = Listed(
        id="f1",
        target="n3",
        kind="kill",
        since=WALL + 500,
        expires=None,
        state=ACTIVE,
        nodes=("n3",),
    )
    all_up = [report(n) for n in (N1, N2, N3)]
    view = seen(
        look(*all_up),
        look(*all_up, at_ms=WALL + 1000, faults=(fault,)),
        look(*all_up, at_ms=WALL + 2000, faults=(fault,)),
        look(*all_up, at_ms=WALL + 3000),
    )
    (window,) = view.windows
    assert (window.since_ms, window.until_ms) == (WALL + 500, WALL + 3000)


def test_events_are_in_order_and_bounded() -> None:
    """A late event is sorted in, and the oldest events are dropped."""

    def event(number: int, wall: int) -> Event:
        return Event(number=number, wall_ms=wall, node=N1, kind="k", text=str(number))

    view = seen(
        look(report(N1), None, None, events=(event(1, WALL), event(3, WALL + 20))),
        look(report(N1), None, None, events=(event(2, WALL + 10),)),
        look(report(N1), None, None, events=tuple(event(i, WALL + i) for i in range(100, 2_150))),
    )
    numbers = [e.number for e in view.events]
    assert len(numbers) == 2_000
    assert numbers == sorted(numbers)


def test_points_are_bounded() -> None:
    """The plots keep ten minutes of samples."""
    view = ClusterView()
    sample = look(*map(report, (N1, N2, N3)))
    for i in range(700):
        view = advance(view, msgspec.structs.replace(sample, at_ms=WALL + i * 1000), RING)
    assert len(view.points) == 600
    assert view.points[-1].at_ms == WALL + 699_000


def test_what_makes_no_sense_is_told_and_not_shown() -> None:
    """An inconsistent report is described in a sentence instead of being shown."""
    told = cluster()
    assert nonsense(told) == ""
    bad = msgspec.structs.replace(told.ring, owners=((0, 1, 9),) * 16)
    assert "not members" in nonsense(msgspec.structs.replace(told, ring=bad))
    assert "as that of" in nonsense(
        msgspec.structs.replace(told, reports=(report(N2), report(N1), None))
    )
    assert "not 16" in nonsense(
        msgspec.structs.replace(
            told, ring=msgspec.structs.replace(told.ring, owners=told.ring.owners[:3])
        )
    )


def test_a_paused_repair_and_missed_writes_are_troubles() -> None:
    """Each of them has a trouble with a command that helps."""
    paused = report(N1, repair=repair(paused=True), needs_repair=2)
    found = {t.key: t for t in troubles_of(seen(look(paused, report(N2), report(N3))), WALL)}
    assert found["repair age"].command == ("repair", "resume")
    assert "n1 2" in found["needs repair"].why


def test_clients_at_the_front_doors_are_told_where_there_are_any() -> None:
    """The nodes screen has their columns only then."""
    door = DoorView("redis", "127.0.0.1:8001", 2, 900, 40.0)
    view = seen(look(report(N1, doors=(door,)), report(N2), report(N3)))
    titles = [column.title for column in FULL.columns]
    cells = [
        dict(zip(titles, row.cells, strict=True))
        for row in node_rows(FULL, view, WALL, colour=True)[:2]
    ]
    assert [(row["CLIENTS"], row["COMMANDS/S"]) for row in cells] == [("2", "40"), ("", "")]
    told = "".join(str(line) for line in fact_lines(view.rows[0], WALL, 200))
    assert "127.0.0.1:8001, 2 clients, 40 commands/s" in told


def test_node_ids_of_any_length_and_all_states_make_rows() -> None:
    """The rows follow the members of the ring, and reports of former members are dropped."""
    view = seen(look(*map(report, (N1, N2, N3))))
    long = NodeId("x" * 64)
    members = (*RING.members[:2], Member(long, "127.0.0.1:9", "h"))
    ring = msgspec.structs.replace(RING, epoch=2, members=members)
    view = advance(view, look(report(N1), report(N2), report(long), at_ms=WALL + 1000), ring)
    assert [row.id for row in view.rows] == ["n1", "n2", long]
    assert set(view.last_reports) == {"n1", "n2", long}


def test_when_no_node_answers_nothing_is_said_to_be_known() -> None:
    """Without an answer, the ring and the last reports stay, and every current figure is unknown."""
    nobody = look(None, None, None, at_ms=WALL + 1_000, problem="no answer from anybody")
    view = seen(look(*map(report, (N1, N2, N3))), nobody)
    assert availability_of(view).word == "CANNOT SEE"
    assert view.quorums.live == ()
    assert view.point.hints is None
    assert view.point.served is None
    assert view.ring is RING
    assert [(row.state, row.fresh, row.report is not None, row.phi) for row in view.rows] == [
        (DOWN, False, True, None)
    ] * 3


def test_every_finding_of_check_is_listed_also_of_a_rule_that_the_console_does_not_know(
    monkeypatch,
):
    view = seen(look(report(N1, version="9.9", holes=2), report(N2), report(N3)))
    told = [f for f in findings(cluster_report(RING, view.sample)) if f.state != "OK"]
    assert [f.rule for f in told] == ["votes", "versions"]
    assert [(t.key, t.why) for t in troubles_of(view, WALL)] == [(f.rule, f.detail) for f in told]

    new = Finding("moths", "FAIL", "n2 has three", "kvctl repair run")
    monkeypatch.setattr("kvctl.facts.rules._sizes", lambda cluster: new)
    first = troubles_of(view, WALL)[0]
    assert (first.level, first.why, first.command) == (CRITICAL, new.detail, ("repair", "run"))
