"""The samples of all nodes, and the episodes in which a condition held.

A rule marks the samples in which its condition holds as hits. Hits that are close in time form an
episode, and an episode that is long or large enough is an incident.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple, TypeAlias

from msgspec import Struct

from kvctl.client.admin.history import ClusterHistory
from kvctl.facts.diagnosis.wording import clock
from kvctl.facts.evidence import Evidence, TimeSeries
from kvctl.output import show
from kvnode.protocol.histogram import coarse_percentiles_ms
from kvnode.protocol.measurements import NodeSample, Timing

EPISODE_GAP_MS = 30_000
"""Hits that are further apart belong to different episodes."""
ONGOING_MS = 6_000
"""An episode whose last hit is older has ended."""
SUSTAINED_S = 6
"""Most conditions must hold for so long."""
SUSTAINED_WITHIN_MS = 20_000
CONTEXT_MS = 300_000
"""The time before and after an episode that is plotted, and that it is compared with."""

Figure: TypeAlias = Callable[[NodeSample], float | None]
"""One value of a sample. None if it was not measured."""


class Hit(NamedTuple):
    """A sample in which a condition held."""

    node: str
    sample: NodeSample


class Episode(Struct, frozen=True):
    """A stretch of time in which something was wrong."""

    began_ms: int
    ended_ms: int
    ongoing: bool
    hits: Sequence[Hit] = ()

    @property
    def nodes(self) -> tuple[str, ...]:
        """The nodes that have hits."""
        return tuple(sorted({hit.node for hit in self.hits}))

    @property
    def samples(self) -> list[NodeSample]:
        """The samples of the hits."""
        return [hit.sample for hit in self.hits]

    @property
    def length_ms(self) -> int:
        """From its beginning to its end."""
        return max(1, self.ended_ms - self.began_ms)

    @property
    def sustained(self) -> bool:
        """Whether the condition held on one node for `SUSTAINED_S` within `SUSTAINED_WITHIN_MS`."""
        recent: dict[str, list[NodeSample]] = {}
        for node, sample in self.hits:
            oldest_ms = sample.until_ms - SUSTAINED_WITHIN_MS
            recent[node] = [*(s for s in recent.get(node, ()) if s.since_ms >= oldest_ms), sample]
            if round(sum(s.seconds for s in recent[node])) >= SUSTAINED_S:
                return True
        return False

    @property
    def be(self) -> str:
        """The form of "to be" for its nodes."""
        return self.tense("is", "was") if len(self.nodes) == 1 else self.tense("are", "were")

    def held_s(self, held_ms: Callable[[NodeSample], int]) -> int:
        """The longest that a condition held on one node. It may fill only a part of a summary."""
        totals: Counter[str] = Counter()
        for node, sample in self.hits:
            totals[node] += held_ms(sample)
        return round(max(totals.values()) / 1_000)

    def overlaps(self, other: Episode) -> bool:
        """Whether the two share a moment."""
        return self.began_ms <= other.ended_ms and other.began_ms <= self.ended_ms

    def tense(self, present: str, past: str) -> str:
        """The words that fit."""
        return present if self.ongoing else past


class Incident(Struct, frozen=True, kw_only=True):
    """What a rule has found. All its text is safe to print."""

    episode: Episode
    subjects: tuple[str, ...]
    sentence: str
    """Without the time."""
    evidence: tuple[Evidence, ...]
    next: str
    effect: str = ""
    """What clients saw, apart from latency and failures."""
    kind: str = ""
    """Tells apart the incidents of one rule that are no repeats of each other."""
    independent: bool = False
    """Whether no other incident can have caused it."""
    harmless: bool = False
    """Whether it cannot have caused another one."""
    needs_symptom: bool = False
    """Whether it is reported only as the cause of another one: it is routine, or `check` shows it now."""
    lingers_ms: int = 0
    """For how long it may outlast its cause."""
    minor: bool = False
    """Whether it is too small to make a finding of a routine cause."""


class Timeline:
    """What the rules judge."""

    def __init__(self, history: ClusterHistory, racks: Mapping[str, str]) -> None:
        self.history = history
        self.racks = racks
        self.now_ms = max((node.wall_ms for node in history.nodes.values()), default=0)
        self.samples = {
            name: sorted(node.samples, key=lambda sample: sample.since_ms)
            for name, node in sorted(history.nodes.items())
        }
        self.versions = {sample.version for _, sample in self}
        self._epochs = [(0, 0)]
        """When each newer epoch was first seen."""
        for until_ms, epoch in sorted((sample.until_ms, sample.epoch) for _, sample in self):
            if epoch > self._epochs[-1][1]:
                self._epochs.append((until_ms, epoch))

    def __iter__(self) -> Iterator[tuple[str, NodeSample]]:
        return ((node, sample) for node, samples in self.samples.items() for sample in samples)

    def newest_epoch(self, wall_ms: int) -> int:
        """The highest epoch that a node has had by this time."""
        return self._epochs[bisect_right(self._epochs, wall_ms, key=lambda seen: seen[0]) - 1][1]

    def between(self, node: str, since_ms: int, until_ms: int) -> list[NodeSample]:
        """A node's samples that overlap a stretch of time."""
        samples = self.samples.get(node, [])
        first = bisect_right(samples, since_ms, key=lambda sample: sample.until_ms)
        return samples[first : bisect_left(samples, until_ms, key=lambda sample: sample.since_ms)]

    def during(self, episode: Episode, nodes: Iterable[str] | None = None) -> list[NodeSample]:
        """The samples of these nodes, by default of all, that overlap an episode."""
        return [
            sample
            for node in (self.samples if nodes is None else nodes)
            for sample in self.between(node, episode.began_ms, episode.ended_ms)
        ]

    def around(self, episode: Episode, nodes: Iterable[str] | None = None) -> list[NodeSample]:
        """Their samples shortly before and after it."""
        return [
            sample
            for node in (self.samples if nodes is None else nodes)
            for sample in self._with_context(node, episode)
            if sample.until_ms <= episode.began_ms or sample.since_ms >= episode.ended_ms
        ]

    def _with_context(self, node: str, episode: Episode) -> list[NodeSample]:
        return self.between(node, episode.began_ms - CONTEXT_MS, episode.ended_ms + CONTEXT_MS)

    def others(self, nodes: Sequence[str]) -> list[str]:
        """All nodes but these."""
        return [node for node in self.samples if node not in nodes]

    def episodes(self, hits: Iterable[Hit], gap_ms: int = EPISODE_GAP_MS) -> list[Episode]:
        """Group hits by time."""
        groups: list[list[Hit]] = []
        ends: list[int] = []
        for hit in sorted(hits, key=lambda h: h.sample.since_ms):
            if not groups or hit.sample.since_ms > ends[-1] + gap_ms:
                groups.append([])
                ends.append(0)
            groups[-1].append(hit)
            ends[-1] = max(ends[-1], hit.sample.until_ms)
        return [
            Episode(group[0].sample.since_ms, end, self.now_ms - end < ONGOING_MS, group)
            for group, end in zip(groups, ends, strict=True)
        ]

    def sustained(self, hits: Iterable[Hit]) -> list[Episode]:
        """The episodes of these hits that lasted long enough."""
        return [episode for episode in self.episodes(hits) if episode.sustained]

    def merged(self, episodes: Iterable[Episode]) -> list[Episode]:
        """Join the episodes of several nodes where they overlap."""
        joined: list[Episode] = []
        for episode in sorted(episodes, key=lambda each: each.began_ms):
            if joined and episode.began_ms < joined[-1].ended_ms:
                (joined[-1],) = self.episodes([*joined[-1].hits, *episode.hits])
            else:
                joined.append(episode)
        return joined

    def series(self, episode: Episode, node: str, figure: Figure, label: str = "") -> TimeSeries:
        """A figure of one node, during an episode and around it."""
        points = [
            (sample.since_ms, sample.until_ms, round(value, 3))
            for sample in self._with_context(node, episode)
            if (value := figure(sample)) is not None
        ]
        return TimeSeries(show(label or node), tuple(points))

    def plot(self, episode: Episode, figure: Figure) -> tuple[TimeSeries, ...]:
        """A figure of each node, beginning with those of the episode."""
        nodes = [*episode.nodes, *self.others(episode.nodes)]
        return tuple(self.series(episode, node, figure) for node in nodes)

    def when(self, episode: Episode) -> str:
        """The end of a finding's sentence."""
        began = clock(episode.began_ms, self.now_ms)
        if episode.ongoing:
            return f"since {began} UTC"
        if episode.began_ms == episode.ended_ms:
            return f"at {began} UTC"
        return f"from {began} to {clock(episode.ended_ms, episode.began_ms)} UTC"


def typical(values: Iterable[float], rank: float = 0.5) -> float:
    """The median, or another quantile. 0 of no values."""
    ordered = sorted(values)
    return ordered[int(rank * (len(ordered) - 1))] if ordered else 0.0


def combined(timings: Iterable[Timing]) -> Timing:
    """Several timings as one."""
    parts = [Timing(), *timings]
    return Timing(
        count=sum(part.count for part in parts),
        total_ms=sum(part.total_ms for part in parts),
        max_ms=max(part.max_ms for part in parts),
        peak_mean_ms=max(part.peak_mean_ms for part in parts),
    )


def added(counts: Iterable[Mapping[str, int]]) -> Counter[str]:
    """The sum of counts by name."""
    total: Counter[str] = Counter()
    for each in counts:
        total.update(each)
    return total


def per_second(samples: Sequence[NodeSample], amount: Callable[[NodeSample], float]) -> float:
    """The mean rate of an amount on one node. 0 of no samples."""
    return sum(map(amount, samples)) / sum(s.seconds for s in samples) if samples else 0.0


def latency_ms(samples: Iterable[NodeSample], percentile: float) -> float | None:
    """A percentile of the gets and puts in these samples. None if there were none."""
    counts: Counter[int] = Counter()
    for sample in samples:
        counts.update(sample.latency)
    buckets = [counts[bucket] for bucket in range(max(counts, default=-1) + 1)]
    return coarse_percentiles_ms(buckets, [percentile])[0]
