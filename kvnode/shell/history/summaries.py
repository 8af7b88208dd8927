"""Several samples as one, and the choice of what a sample names. Pure.

Promises: counts add up and peaks stay, so that a short incident shows in a long summary.
Never: loses the counts of a client that it does not name.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from functools import reduce
from heapq import nlargest
from operator import attrgetter
from typing import Any

from msgspec.structs import replace

from kvnode import config
from kvnode.protocol.measurements import (
    OTHER_CLIENTS,
    PEAKS,
    ClientFigures,
    KeyFigures,
    LinkFigures,
    NodeSample,
    Timing,
    rounded_ms,
)

type Figures = ClientFigures | KeyFigures | LinkFigures | NodeSample | Timing

LATEST = {
    *("until_ms", "boot", "keys", "hints", "rss_bytes", "connections", "peer", "client", "key"),
    *("disk_bytes", "disk_free_bytes", "disk_headroom_bytes"),
    *("native_connections", "epoch", "version"),
}
HIGHEST = frozenset(("max_ms", "peak_mean_ms", "pending_sync_ms", "siblings"))
LOWEST = frozenset(("since_ms", "min_disk_free_bytes"))
"""How fields are combined. All others are added."""

CLIENT_RANKS: tuple[Callable[[ClientFigures], float], ...] = (
    *map(attrgetter, ("requests", "deletes", "took_ms", "rows", "reply_bytes")),
    *map(attrgetter, ("work_ms", "connections", "cut_off")),
    lambda client: sum(client.errors.values()),
)
KEY_RANKS = tuple(map(attrgetter, ("reads", "writes", "took_ms", "conflicts", "siblings")))


def summary(earlier: NodeSample, later: NodeSample) -> NodeSample:
    """One sample for the time of both."""
    peaks = {name: max(earlier.peak_per_s(name), later.peak_per_s(name)) for name in PEAKS}
    slow = [entry for entry in (earlier.slowest, later.slowest) if entry is not None]
    return _combined(
        earlier,
        later,
        peaks={name: rounded_ms(rate) for name, rate in peaks.items() if rate},
        links=worst_links(_by_name(earlier.links + later.links, "peer", combined_link)),
        hot_keys=leading_keys(_by_name(earlier.hot_keys + later.hot_keys, "key", _combined)),
        clients=leading_clients(_by_name(earlier.clients + later.clients, "client", _combined)),
        queues=longest_queues(earlier.queues | later.queues),
        stream_backlogs=longest_queues(earlier.stream_backlogs | later.stream_backlogs),
        clock_error_ms=max(earlier.clock_error_ms, later.clock_error_ms, key=abs),
        slowest=max(slow, key=attrgetter("took_ms"), default=None),
    )


def combined_link(earlier: LinkFigures, later: LinkFigures) -> LinkFigures:
    """The figures of one link for the time of both."""
    minima = [link.min_rtt_ms for link in (earlier, later) if link.rtt.count]
    return _combined(earlier, later, min_rtt_ms=min(minima, default=0))


def leading_clients(clients: Sequence[ClientFigures]) -> tuple[ClientFigures, ...]:
    """Those that lead in any figure, and the sum of the others."""
    named = [each for each in clients if each.client != OTHER_CLIENTS]
    leaders = _leaders(named, CLIENT_RANKS)
    labels = {each.client for each in leaders}
    others = [each for each in clients if each.client not in labels]
    if len(others) <= 1:
        return (*leaders, *others)
    return (*leaders, replace(reduce(_combined, others), client=OTHER_CLIENTS))


def leading_keys(keys: Sequence[KeyFigures]) -> tuple[KeyFigures, ...]:
    """Those that lead in any figure."""
    return _leaders(keys, KEY_RANKS)


def longest_queues(lengths: Mapping[bytes, int]) -> dict[bytes, int]:
    """As many as a sample has room for."""
    longest = nlargest(config.SAMPLE_QUEUES, lengths, key=lengths.__getitem__)
    return {key[: config.HISTORY_KEY_BYTES]: lengths[key] for key in longest}


def worst_links(links: Iterable[LinkFigures]) -> tuple[LinkFigures, ...]:
    """As many as a sample has room for, by name."""
    worst = nlargest(
        config.SAMPLE_LINKS, links, key=lambda link: (link.lost + link.outliers, link.rtt.max_ms)
    )
    return tuple(sorted(worst, key=attrgetter("peer")))


def _leaders[Part: Figures](
    parts: Sequence[Part], ranks: Iterable[Callable[[Part], float]]
) -> tuple[Part, ...]:
    leaders = {
        id(part): part
        for rank in ranks
        for part in nlargest(config.SAMPLE_LEADERS, parts, key=rank)
        if rank(part)
    }
    return tuple(leaders.values())


def _by_name[Part: Figures](
    parts: Iterable[Part], field: str, add: Callable[[Part, Part], Part]
) -> list[Part]:
    totals: dict[Hashable, Part] = {}
    for part in parts:
        name = getattr(part, field)
        totals[name] = add(totals[name], part) if name in totals else part
    return list(totals.values())


def _combined[Part: Figures](earlier: Part, later: Part, **fields: Any) -> Part:
    for name in later.__struct_fields__:
        if name not in fields and name not in LATEST:
            fields[name] = _combined_field(name, getattr(earlier, name), getattr(later, name))
    return replace(later, **fields)


def _combined_field(name: str, earlier: Any, later: Any) -> Any:
    if name in HIGHEST:
        return max(earlier, later)
    if name in LOWEST:
        return min(earlier, later)
    if isinstance(later, Timing):
        return _combined(earlier, later)
    if isinstance(later, dict):
        return earlier | {key: earlier.get(key, 0) + count for key, count in later.items()}
    return earlier + later
