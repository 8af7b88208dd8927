"""The caches of a cluster, from the reports of its members. Pure."""

from __future__ import annotations

from typing import NamedTuple

from kvctl.facts.annotations import entries_of
from kvctl.facts.health import reports_of
from kvnode.protocol.caches import budgets_in, memcached_database_in
from kvnode.protocol.requests import ClusterReport


class CacheSummary(NamedTuple):
    """One cache. Its sizes are the largest of any node, because the budget applies to each."""

    db: int
    budget_bytes: int
    used_bytes: int
    tombstone_bytes: int
    evictions: int
    memcached: bool
    full_on: list[str]


def caches_of(cluster: ClusterReport) -> dict[int, CacheSummary]:
    """Each declared cache, by its database."""
    entries, caches = entries_of(cluster), {}
    for db, budget in budgets_in(entries).items():
        views = {r.id: view for r in reports_of(cluster) for view in r.caches if view.db == db}
        caches[db] = CacheSummary(
            db=db,
            budget_bytes=budget,
            used_bytes=max((view.used_bytes for view in views.values()), default=0),
            tombstone_bytes=max((view.tombstone_bytes for view in views.values()), default=0),
            evictions=sum(view.evictions for view in views.values()),
            memcached=db == memcached_database_in(entries),
            full_on=[node for node, view in views.items() if view.full],
        )
    return caches
