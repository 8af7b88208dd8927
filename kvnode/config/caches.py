"""Limits of cache databases.

Promises: each share is one of a cache's budget on one node. Never: applies to another database.
"""

from __future__ import annotations

CACHE_BUDGET_BYTES_MIN, CACHE_BUDGET_BYTES_MAX = 4_000_000, 10**12
"""The budgets that kvctl declares. A few of the largest values must fit."""

CACHE_GRACE_MS = 10_000
"""The grace of a tombstone in a cache, unless `grace_ms` is shorter. `BALLOTS_DEAD_MS` follow it."""

CACHE_EVICT_SHARE, CACHE_REFUSE_SHARE = 0.9, 1.2
"""Above the first share a node evicts. Above the second it refuses writes that add data."""

CACHE_SHRINK_SHARE = 2
"""So far above its budget, that has been lowered. Then evictions take their time from the budget for
background work. Others must keep up with the writes."""

CACHE_VALUES_SHARE_MIN = 0.25
"""Values keep this share however many tombstones there are. Evicting a small value frees next to
nothing until its tombstone is reaped."""

EVICTION_CANDIDATES, EVICTIONS_AT_ONCE = 2_048, 1_024
"""The oldest keys of a cache that one tick looks at, and the evictions that a node has under way."""

EVICTION_CANDIDATE_BYTES = 16 * 1024 * 1024
"""The bytes of those keys. With more, other owners would lose patience and compete for them."""

EVICTION_WAIT_MS = 150
"""How long an owner leaves an eviction to each owner before it, so that their rounds do not compete."""

CACHE_SCAN_ROWS = 256
"""Rows that one tick reads to count a cache, to discard it, or to revisit its tombstones."""

CACHE_REVISIT_MS = 5_000
"""A tombstone that has outlasted its grace is offered to the reaper this often."""

DECLARATIONS_LEASE_MS = 1_000
"""For how long a node relies on the declarations that a majority has told it, from when it asked."""

DECLARATIONS_RETRY_MS = 100
"""How soon it asks again while a client waits for them."""

UNDECLARED_REQUESTS_MAX, UNDECLARED_MS_MAX = 1_024, 500
"""How many requests wait at a new disk for its first declarations, and how long. Others are refused."""
