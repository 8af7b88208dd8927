"""Which summaries deserve a look at their samples.

A day is fetched as summaries of minutes, whose means hide a short incident. Their peaks and totals do
not. The summaries in which one of those stands out are replaced by the samples that they cover.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import chain, zip_longest

from msgspec.structs import replace

from kvctl.client.admin.history import ClusterHistory, NodeHistory
from kvctl.facts.diagnosis import checks, clients, growth, links, load, machines, reads
from kvctl.facts.diagnosis.timeline import SUSTAINED_S, typical
from kvnode.protocol.measurements import NodeCondition, NodeSample


def _held_ms(condition: str, sample: NodeSample) -> float:
    return sample.conditions.get(condition, 0)


UNUSUAL = sorted(set(NodeCondition) - {check.rule for check in checks.CHECKS if check.routine})
STANDS_OUT = 2
"""A figure must be so many times its median on that node."""
SIGNS: tuple[tuple[Callable[[NodeSample], float], float], ...] = (
    (lambda s: s.syncs.peak_mean_ms, machines.SLOW_SYNC_MS),
    (lambda s: s.paused_ms, machines.STALLED_MS),
    (lambda s: s.peak_per_s("cpu_wait_ms"), machines.STARVED_MS_PER_S),
    (lambda s: sum(link.retransmits + link.lost for link in s.links), links.LOSSES_MIN),
    (lambda s: max((link.rtt.peak_mean_ms for link in s.links), default=0), links.SLOW_RTT_MS),
    (lambda s: s.keys_removed, clients.REMOVED_MIN),
    (lambda s: s.peak_per_s("busy_ms"), load.BACKGROUND_MS_PER_S),
    (lambda s: s.overloaded, SUSTAINED_S),
    (lambda s: sum(key.conflicts for key in s.hot_keys), load.CONFLICTS_PER_S * SUSTAINED_S),
    (lambda s: sum(each.rows for each in s.clients), clients.COSTLY_ROWS_PER_S * SUSTAINED_S),
    (lambda s: sum(each.work_ms for each in s.clients), clients.COSTLY_MS_PER_S * SUSTAINED_S),
    (lambda s: sum(s.silent_peers.values()), 1),
    (lambda s: sum(s.unheard_peers.values()), 1),
    *((partial(_held_ms, condition), 1) for condition in UNUSUAL),
    (lambda s: max(growth.backlogs(s).values(), default=0), growth.BACKLOG_MIN),
    (growth.connections, growth.LEAKED_MIN),
    *((partial(reads.misses, port), reads.MISSES_MIN) for port in reads.PORTS),
    (reads.most_siblings, reads.SIBLINGS_MANY),
    (lambda s: sum(s.slow.values()), clients.ERRORS_MIN),
    (lambda s: s.errors, clients.ERRORS_MIN),
)
"""A figure of a summary, and the least value at which a rule may find something in it."""


def suspects(history: ClusterHistory, before_ms: int) -> list[tuple[int, int]]:
    """The periods of summaries that stand out: the worst of each sign, then the second worst, ..."""
    rankings = []
    for figure, least in SIGNS:
        scored = []
        for node in history.nodes.values():
            step_ms = max(1, node.step_s) * 1_000
            values = list(map(figure, node.samples))
            limit = max(least, STANDS_OUT * typical(values))
            for sample, value in zip(node.samples, values, strict=True):
                if value >= limit and sample.since_ms < before_ms:
                    start = (sample.since_ms + sample.until_ms) // 2 // step_ms * step_ms
                    scored.append((value, (start, start + step_ms)))
        rankings.append(dict.fromkeys(period for _, period in sorted(scored, reverse=True)))
    return list(dict.fromkeys(filter(None, chain.from_iterable(zip_longest(*rankings)))))


def with_details(history: ClusterHistory, details: ClusterHistory) -> ClusterHistory:
    """Replace summaries by the finer samples that cover them. No time is lost or counted twice."""
    nodes = {name: _spliced(history.nodes[name], node) for name, node in details.nodes.items()}
    return replace(history, nodes=history.nodes | nodes)


def _spliced(whole: NodeHistory, part: NodeHistory) -> NodeHistory:
    if not part.samples or part.step_s >= whole.step_s:
        return whole
    earlier = [s for s in whole.samples if s.since_ms < part.samples[0].since_ms]
    later = [s for s in whole.samples[len(earlier) :] if s.until_ms > part.samples[-1].until_ms]
    start = earlier[-1].until_ms if earlier else 0
    end = later[0].since_ms if later else float("inf")
    finer = [s for s in part.samples if start <= s.since_ms and s.until_ms <= end]
    return replace(whole, samples=(*earlier, *finer, *later))
