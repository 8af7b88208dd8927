"""What more nodes would do to throughput, and what would make them serve more. Pure.

Promises: `cluster plan` and the autoscaler judge the same work in the same way.
"""

from __future__ import annotations

from typing import NamedTuple

from kvctl.facts.health import reports_of
from kvnode.protocol.reports import RECENT_PIPELINED, RECENT_REQUESTS, RECENT_UNTAGGED
from kvnode.protocol.requests import ChangeKind, ClusterReport, Plan
from kvnode.protocol.ring import Ring
from kvnode.protocol.shares import settled

REQUESTS_MIN = 100
"""Fewer recent requests say nothing about a workload."""
TRANSACTIONS_SHARE, PIPELINES_SHARE = 0.1, 0.5
"""From these shares of the commands on, locks cost more than a further node gains. With
locks, transactions lose about two thirds of their throughput, and pipelines one third."""
HASH_TAG_CURE = (
    'give the keys of each queue one hash tag, such as prefix: "{jobs}" in BullMQ or '
    'global_keyprefix "{jobs}" in Celery (docs/redis.md "Hash tags for queues"). That renames the '
    "keys: drain the queue first, and change producers and workers together"
)
PIPELINE_CURE = (
    "let the clients send KV.ORDER keys, or use cluster-aware clients and "
    "kvctl cluster regroup --keep"
)


class Slowdown(NamedTuple):
    """Why more nodes than copies would serve fewer requests, and what prevents that."""

    cause: str
    cure: str


def slowdown(cluster: ClusterReport, *, keeps_groups: bool) -> Slowdown | None:
    """What the recent work would suffer if its keys no longer all had the same owners."""
    requests, untagged, pipelined = (
        sum(report.counters.get(name, 0) for report in reports_of(cluster))
        for name in (RECENT_REQUESTS, RECENT_UNTAGGED, RECENT_PIPELINED)
    )
    if requests < REQUESTS_MIN or not _has_one_replica_set(cluster.ring):
        return None

    def cause(commands: int, kind: str) -> str:
        return (
            f"more nodes than copies would lower throughput: about {min(1, commands / requests):.0%} "
            f"of the recent work is {kind} without a hash tag, which would take three round trips in place of one"
        )

    if untagged >= TRANSACTIONS_SHARE * requests:
        return Slowdown(cause(untagged, "transactions and scripts"), HASH_TAG_CURE)
    if pipelined >= PIPELINES_SHARE * requests and not keeps_groups:
        return Slowdown(cause(pipelined, "pipelines"), PIPELINE_CURE)
    return None


def slowdown_warnings(plan: Plan, cluster: ClusterReport) -> tuple[str, ...]:
    """The cause and the cure, if this plan would slow the recent work."""
    if plan.problem or _has_one_replica_set(settled(plan.ring)):
        return ()
    return slowdown(cluster, keeps_groups=plan.ring.keeps_groups) or ()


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
