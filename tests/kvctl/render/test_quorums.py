"""Which partitions have a quorum, and on which side of a split: one set of figures for `status`,
`check`, the dry run of a fault and the console. No node runs.
"""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from kvctl.facts.blast import blast, loss, reach
from kvctl.facts.health import joined, states, unsure_of
from kvctl.facts.quorums import of_cluster, quorums_among, quorums_if_up
from kvctl.facts.rules import findings
from kvctl.render.cluster import nodes_view, status_view
from kvnode.protocol.availability import ReachTable, set_bits
from kvnode.protocol.faults import Fault
from kvnode.protocol.messages import ClusterReport, NodeReport
from kvnode.protocol.ring import Ring, majority
from kvnode.protocol.types import NodeId
from tests.harness.core.hand import ring_of
from tests.harness.kvctl.reports import N1, N2, N3, cluster, report, sees

SIX = ring_of("n1 n2 n3 n4 n5 n6", q=64)
NAMES = tuple(member.id for member in SIX.members)
LEFT, RIGHT = NAMES[:2], NAMES[2:]


def split() -> ClusterReport:
    """Six nodes that all run, of which two and four do not reach each other."""
    return ClusterReport(1, SIX, tuple(seen_from(node) for node in NAMES), N1)


def seen_from(node: NodeId) -> NodeReport:
    side = LEFT if node in LEFT else RIGHT
    peers = tuple(sees(o, "up" if o in side else "down", by=side) for o in NAMES if o != node)
    return report(node, peers=peers)


def test_a_split_is_told_as_one_and_not_as_the_opinion_of_a_side() -> None:
    """All six nodes are up. `status`, `node ls` and `check` name both sides with what they serve."""
    told = split()
    view = status_view(told, {})
    served = [side.served for side in of_cluster(told).sides]
    assert 0 < served[0] < served[1]
    assert sum(served) == SIX.q
    assert states(told) == ["up"] * 6
    assert "6 of 6 nodes up" in view.table.above[0]
    assert f"n1,n2 can serve {served[0]} of 64 partitions" in "\n".join(view.table.above)
    assert [node["side"] for node in view.data["nodes"]] == [1, 1, 2, 2, 2, 2]  # type: ignore[index, union-attr, call-overload]
    assert "Side" in view.table.always
    assert nodes_view([{"id": "n6", "address": "", "state": "up", "member": "", "pid": 1, "data": ""}],
                      of_cluster(told)).data["nodes"][0]["side"] == 2  # fmt: skip # type: ignore[index]

    by_rule = {finding.rule: finding for finding in findings(told)}
    assert by_rule["network"].state == "WARN"
    assert "n3,n4,n5,n6 can serve" in by_rule["network"].detail
    for text in ("\n".join(view.table.above), by_rule["network"].detail):
        assert "every side accepts puts in mode eventual" in text
    assert {by_rule[r].state for r in ("members", "coverage", "r and w available")} == {"OK"}


def test_the_dry_run_of_a_split_has_the_figures_that_status_shows_in_it() -> None:
    """What was foretold is what is seen: counts, margin, and each side."""
    foretold = blast(SIX, NAMES, [], Fault("x", "partition", LEFT, RIGHT)).after
    assert foretold == of_cluster(split())


def test_the_dry_run_says_what_a_split_costs_and_what_it_does_not() -> None:
    """Puts in mode eventual take two nodes, owners or not, so a node that is alone takes none."""
    for alone, told in (
        (LEFT, "every side accepts puts in mode eventual"),
        (LEFT[:1], "only n2,n3,n4,n5,n6 accept puts in mode eventual"),
    ):
        others = tuple(name for name in NAMES if name not in alone)
        radius = blast(SIX, NAMES, [], Fault("x", "partition", alone, others))
        assert told in radius.lines()
        assert "one failure away" in radius.outlook


def test_a_node_that_is_still_refilling_its_disk_makes_nothing_safe() -> None:
    """After a wipe of n2, `status` and the dry run say that the next kill takes quorums away, and
    agree on how many: mode strong waits for them.
    """
    for weak in ({"recovering": 16, "unsure": "its disk is new"}, {"voteless": 16}):
        told = cluster(report(N1), report(N2, **weak), report(N3))
        now, up = of_cluster(told), {N1, N2, N3}
        assert now.counts == "0 lost, 16 one failure away, 0 safe"
        assert now.writable, "puts in mode eventual need no votes"
        assert "n2 " in " ".join(
            line for line in status_view(told, {}).table.above if "quorum" in line
        )
        radius = loss(told.ring, up, [], [N1], unsure_of(told))
        assert radius.before.counts == now.counts
        assert radius.risk == "16 of 16 partitions would lose their quorum"
        third = blast(told.ring, up, [], Fault("x", "full-disk", (N3,)), unsure_of(told))
        assert third.after.lost == 16

        gone = cluster(report(N1), report(N2, **weak), down=(N3,))
        by_rule = {finding.rule: finding for finding in findings(gone)}
        assert by_rule["r and w available"].state == "FAIL"
        assert "; n2 " in by_rule["r and w available"].detail


def test_a_partition_is_lost_or_one_failure_away_or_safe() -> None:
    """Three copies survive any failure, two none, and one is no quorum."""
    ring = cluster().ring
    told = {up: quorums_if_up(ring, range(up)) for up in (3, 2, 1, 0)}
    assert {up: found.counts for up, found in told.items()} == {
        3: "0 lost, 0 one failure away, 16 safe",
        2: "0 lost, 16 one failure away, 0 safe",
        1: "16 lost, 0 one failure away, 0 safe",
        0: "16 lost, 0 one failure away, 0 safe",
    }
    assert [found.margin for found in told.values()] == [1.0, 0.0, 0.0, 0.0]


@given(st.lists(st.integers(1, 63), min_size=6, max_size=6), st.integers(0, 63))
def test_the_counts_are_those_of_trying_each_failure(reaches: list[int], up: int) -> None:
    """Whoever reaches whom: a partition is one failure away if some node's end takes its quorum."""
    table = ReachTable({i: reaches[i] & up | 1 << i for i in set_bits(up)})

    def lost(gone: int) -> set[int]:
        left = {i: mask & ~gone for i, mask in table.reach.items() if not gone >> i & 1}
        return {
            p
            for p, owners in enumerate(SIX.owners)
            if not any(serves(SIX, p, left.get(owner, 0)) for owner in owners)
        }

    now = lost(0)
    later = [lost(1 << i) - now for i in range(6)]
    found = quorums_among(SIX, table, table.reach)
    assert set(found.lost_partitions) == now
    assert found.one_failure_away == len(set().union(*later))
    assert found.margin == (SIX.q - len(now) - max(map(len, later))) / SIX.q


def serves(ring: Ring, partition: int, mask: int) -> bool:
    owners = ring.owners[partition]
    return sum(mask >> o & 1 for o in owners) >= majority(len(owners))


def test_what_both_sides_gathered_becomes_one_report() -> None:
    """Each node speaks for itself, and the newest ring counts."""
    one = cluster(report(N1, keys=1), report(N2, keys=1))
    other = cluster(report(N2, keys=2), report(N3, keys=2), asked=N2)
    both = joined([one, other])
    assert [r and r.keys for r in both.reports] == [1, 2, 2]
    assert both.asked == N1


def test_a_node_that_nobody_reaches_counts_for_nothing() -> None:
    """Its loss changes nothing, and the fault that cut it off is to blame."""
    cut = reach(SIX, NAMES, [Fault("x", "partition", (N3,), tuple(n for n in NAMES if n != N3))])
    assert [side.nodes for side in cut.sides if side.served == 0] == [("n3",)]
    assert cut.lost == 0
