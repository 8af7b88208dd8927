"""What more nodes would do to throughput, and what would make them serve more. Pure.

Promises: `cluster plan` and the autoscaler judge the same work in the same way.
"""

from __future__ import annotations

from typing import NamedTuple

from kvctl.facts.health import reports_of
from kvnode.protocol.reports import RECENT_REQUESTS, RECENT_UNTAGGED
from kvnode.protocol.requests import ChangeKind, ClusterReport, Plan
from kvnode.protocol.ring import Ring
from kvnode.protocol.shares import settled

REQUESTS_MIN = 100
"""Fewer recent requests say nothing about a workload."""
TRANSACTIONS_SHARE = 0.25
"""From this share of the commands on, a further node costs more than it gains. Transactions whose keys
have different owners lose about 40 % of their throughput. Pipelines lose none, as they share commits."""
HASH_TAG_CURE = (
    'give the keys of each queue one hash tag, such as prefix: "{jobs}" in BullMQ or '
    'global_keyprefix "{jobs}" in Celery (docs/redis.md "Hash tags for queues"). That renames the '
    "keys: drain the queue first, and change producers and workers together"
)


class Slowdown(NamedTuple):
    """Why more nodes than copies would serve fewer requests, and what prevents that."""

    cause: str
    cure: str


def slowdown(cluster: ClusterReport) -> Slowdown | None:
    """What the recent work would suffer if its keys no longer all had the same owners."""
    requests, untagged = (
        sum(report.counters.get(name, 0) for report in reports_of(cluster))
        for name in (RECENT_REQUESTS, RECENT_UNTAGGED)
    )
    if requests < REQUESTS_MIN or not _has_one_replica_set(cluster.ring):
        return None
    if untagged < TRANSACTIONS_SHARE * requests:
        return None
    cause = (
        f"more nodes than copies would lower throughput: about {min(1, untagged / requests):.0%} "
        "of the recent work is transactions and scripts without a hash tag, "
        "which would take three round trips in place of one"
    )
    return Slowdown(cause, HASH_TAG_CURE)


def slowdown_warnings(plan: Plan, cluster: ClusterReport) -> tuple[str, ...]:
    """The cause and the cure, if this plan would slow the recent work."""
    if plan.problem or _has_one_replica_set(settled(plan.ring)):
        return ()
    return slowdown(cluster) or ()


def groups_advice(plan: Plan) -> tuple[str, ...]:
    """The gain and the price of groups, if a join leaves members first in several replica sets."""
    joins = any(change.kind == ChangeKind.JOIN for change in plan.changes)
    chosen = plan.changes_placement or plan.ring.keeps_groups
    if plan.problem or chosen or not joins:
        return ()
    firsts = {(owners[0], frozenset(owners)) for owners in settled(plan.ring).owners}
    if len(dict(firsts)) == len(firsts):
        return ()
    return (
        "Cluster-aware clients get more throughput with: kvctl cluster regroup --keep",
        "The price: more data moves, and losses become rarer but larger.",
    )


def _has_one_replica_set(ring: Ring) -> bool:
    return len(set(map(frozenset, ring.owners))) == 1
