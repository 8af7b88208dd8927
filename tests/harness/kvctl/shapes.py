"""What five members report while their cluster changes its shape."""

from __future__ import annotations

import msgspec

from kvnode.protocol.messages import (
    Change,
    ChangeKind,
    ClusterReport,
    MovesView,
    NodeReport,
    Outsider,
)
from kvnode.protocol.ring import Member, Ring
from kvnode.protocol.types import NodeId
from tests.harness.core.hand import N1, ring_of
from tests.harness.kvctl.reports import report

N6 = NodeId("n6")
FIVE = ring_of("n1 n2 n3 n4 n5", q=64)
SIX = Member(N6, "127.0.0.1:7006", "n6")
JOIN = Change(ChangeKind.JOIN, N6, SIX)
MB = 10**6


def moves(**changed: object) -> MovesView:
    """Transfers at rest, throttled to 1 MB/s."""
    rest = MovesView(
        partitions_left=0,
        partitions_taken=0,
        bytes_received=0,
        bytes_sent=0,
        bytes_left=0,
        bytes_per_s=0.0,
        left_ms=None,
        throttle_bytes_per_s=MB,
        dropping=0,
    )
    return msgspec.structs.replace(rest, **changed)


def five(ring: Ring = FIVE, **changed: NodeReport | None) -> ClusterReport:
    """Five members with 64 MB each, and n6 outside, empty; `changed`: other reports, by node."""
    told: dict[str, NodeReport | None] = {
        m.id: report(m.id, value_bytes=64 * MB, moves=moves(), epoch=ring.epoch, peers=())
        for m in ring.members
    }
    told |= changed
    outside = changed.get("n6", report(N6, keys=0, value_bytes=0, moves=moves(), peers=()))
    members = tuple(told[m.id] for m in ring.members)
    return ClusterReport(
        rid=1,
        ring=ring,
        reports=members,
        asked=N1,
        outside=() if ring.member(N6) else (Outsider(SIX, outside),),
    )
