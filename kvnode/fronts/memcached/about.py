"""What a node tells memcached clients about itself.

Promises: every figure is the node's own, under the name where tools look for it. Never: counts commands.
"""

from __future__ import annotations

from kvnode.config import GUESTS_MAX, PAIR_BYTES_CEILING, Settings
from kvnode.core.functions import Pairs, Reply
from kvnode.fronts.common.asking import Ask
from kvnode.fronts.memcached.connection import MEMCACHED_VERSION
from kvnode.protocol.caches import CacheView, memcached_database_in
from kvnode.protocol.reports import NodeReport


def node_stats(
    ask: Ask, report: NodeReport, settings: Settings, connections: int, wall_s: int
) -> Reply:
    """The node's part of `stats`; with an argument, of `stats settings`."""
    rows = _limits(settings) if ask.args else _stats(report, connections, wall_s)
    db = memcached_database_in(report.annotations or ())
    for cache in report.caches:
        if cache.db == db:
            rows |= _cache_limits(cache) if ask.args else _cache_stats(cache)
    return Pairs(tuple((name.encode(), str(value).encode()) for name, value in rows.items()))


def _limits(settings: Settings) -> dict[str, object]:
    """What `stats settings` of memcached tells."""
    return {
        "maxbytes": 0,
        "maxconns": GUESTS_MAX,
        "evictions": "off",
        "cas_enabled": "yes",
        "binding_protocol": "auto-negotiate",
        "item_size_max": settings.max_pair_bytes,
        "flush_enabled": "yes" if settings.allow_flush else "no",
    }


def _stats(report: NodeReport, connections: int, wall_s: int) -> dict[str, object]:
    """What `stats` of memcached tells."""
    return {
        "pid": report.pid,
        "uptime": report.uptime_ms // 1000,
        "time": wall_s,
        "version": MEMCACHED_VERSION,
        "curr_connections": connections,
        "curr_items": report.keys,
        "bytes": report.value_bytes,
        "limit_maxbytes": 0,
        "threads": 1,
        "evictions": 0,
    }


def _cache_limits(cache: CacheView) -> dict[str, object]:
    return {"maxbytes": cache.budget_bytes, "evictions": "on", "item_size_max": PAIR_BYTES_CEILING}


def _cache_stats(cache: CacheView) -> dict[str, object]:
    return {
        "curr_items": cache.keys,
        "bytes": cache.used_bytes,
        "limit_maxbytes": cache.budget_bytes,
        "evictions": cache.evictions,
    }
