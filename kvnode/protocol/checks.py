"""The decisions of `kvctl check` that need only a ring or one node's report. Pure.

Promises: `kvctl check` and a node's history both ask here, so they agree on what was wrong.
Never: reads a clock, or compares the reports of several nodes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from statistics import median_low
from typing import NamedTuple

from kvnode.config import (
    CLOCKS_APART_MS,
    LOG_CHECKPOINT_BYTES,
    OVERSIZED_WARN_MS,
    Settings,
    keystate,
)
from kvnode.protocol.reports import PINNED_WAL, NodeReport
from kvnode.protocol.ring import Member, Ring
from kvnode.protocol.shares import rack_limit, replicas, settled, shares
from kvnode.protocol.types import NodeId

OFF_SHARE = 1.001
"""How far the partitions of a member may be from its share, because partitions cannot be cut."""
OFF_SHARE_IN_GROUPS = 2.001
"""The same with the placement `groups`, which rounds each replica set of a member."""
DEFAULT_DEADLINE_MS = Settings().deadline_ms
REPAIR_WARN_MS = 10 * Settings().repair_interval_ms
"""A partition that was not compared for longer is worth a warning: it has missed ten rounds, so
something prevents them."""


def far_from_median(clocks: Mapping[NodeId, int]) -> dict[NodeId, int]:
    """Node -> by how many ms its clock is ahead of the median, for those that are too far from it.

    It is empty unless most clocks agree, because only then is it known which ones are wrong.
    """
    middle = median_low(clocks.values()) if clocks else 0
    wrong = {node: ms - middle for node, ms in clocks.items() if abs(ms - middle) > CLOCKS_APART_MS}
    return wrong if 2 * len(wrong) < len(clocks) else {}


def pinned_wal_bytes(report: NodeReport) -> int:
    """What a reader keeps in the log's WAL, if it has outlasted two checkpoints; else 0."""
    pinned = report.counters.get(PINNED_WAL, 0)
    return pinned if pinned > 2 * LOG_CHECKPOINT_BYTES else 0


def deadline_ms(report: NodeReport) -> int:
    """How long a request may take at this node, unless its client chooses a time."""
    values = (each.value for each in report.settings if each.name == "deadline_ms")
    value = next(values, None)
    return value if isinstance(value, int) and value > 0 else DEFAULT_DEADLINE_MS


def refuses_large_writes(report: NodeReport) -> bool:
    """Whether a node has just refused a write for its size."""
    return any(report.wall_ms - view.last_ms < OVERSIZED_WARN_MS for view in report.oversized)


def is_at_rest(ring: Ring) -> bool:
    """Whether no partition moves or lacks an owner, and no member is about to leave."""
    if ring.moves or ring.leaving:
        return False
    wanted = min(ring.n, len(ring.members))
    return all(len(set(owners)) >= wanted for owners in set(ring.owners))


def unbalanced_members(ring: Ring) -> list[NodeId]:
    """Those that will not own their share when all moves are done."""
    held = replicas(settled(ring))
    limit = OFF_SHARE_IN_GROUPS if ring.keeps_groups else OFF_SHARE
    return [node for node, share in shares(ring).items() if abs(held[node] - share) > limit]


def depends_on_one_rack(ring: Ring) -> bool:
    """Whether the loss of one of several racks will cost a quorum when all moves are done."""
    spreads = [
        Counter(ring.members[i].rack for i in owners) for owners in set(settled(ring).owners)
    ]
    if len({rack for spread in spreads for rack in spread}) < 2:
        return False
    if any(spread.total() < 3 for spread in spreads):  # The loss of any owner costs a quorum.
        return False
    return any(max(spread.values()) > rack_limit(spread.total()) for spread in spreads)


def changed_rack(member: Member, report: NodeReport) -> str:
    """The `--rack` of a member, if the ring has another one. Without the flag it keeps its rack."""
    rack = next((str(each.value) for each in report.settings if each.name == "rack"), "")
    return "" if rack == member.rack else rack


def repair_age(report: NodeReport) -> tuple[int, str]:
    """The age of a node's oldest comparison, and what began the wait if there was none yet."""
    if report.repair is None:
        return 0, ""
    if report.repair.oldest_ms:
        return report.wall_ms - report.repair.oldest_ms, ""
    if report.repair.since_ms:
        return report.wall_ms - report.repair.since_ms, "its owners changed"
    return report.uptime_ms, "its start"


class CredentialProblem(NamedTuple):
    """Something wrong with a node's certificates or keys."""

    text: str
    date_s: int | None = None
    """The date that ends the text."""
    locks_out: bool = False


def credential_problems(report: NodeReport) -> Iterator[CredentialProblem]:
    """Nodes with the same problem give the same text."""
    state = {setting.name: setting.value for setting in report.settings}
    now = report.wall_ms // 1000
    client = state.get(keystate.CLIENT_CERT)
    certificates = {
        (keystate.CERT_BEGINS, keystate.CERT_ENDS): "the server certificate",
        (keystate.CLIENT_CERT_BEGINS, keystate.CLIENT_CERT_ENDS): f"the certificate of {client}",
    }
    for (start, name), which in certificates.items():
        ends = state.get(name)
        if not isinstance(ends, int):
            continue
        if now > ends:
            yield CredentialProblem(
                f"{which} expired on", ends, locks_out=name == keystate.CERT_ENDS
            )
        elif keystate.expires_soon(int(state.get(start, 0)), ends, now):
            yield CredentialProblem(f"{which} expires on", ends)
    begins = state.get(keystate.CERT_BEGINS)
    if isinstance(begins, int) and now < begins:
        yield CredentialProblem(
            "the server certificate is not valid before", begins, locks_out=True
        )
    if keystate.RELOAD_PROBLEM in state:
        yield CredentialProblem(f"the last reload failed, and {state[keystate.RELOAD_PROBLEM]}")
    if keystate.OTHER_CLUSTER_KEY in state:
        used, other = (
            str(state[n])[:8] for n in (keystate.CLUSTER_KEY, keystate.OTHER_CLUSTER_KEY)
        )
        yield CredentialProblem(
            f"the cluster's key is being changed: {used} is used, {other} is trusted too"
        )
