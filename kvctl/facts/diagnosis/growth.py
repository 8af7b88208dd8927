"""The rules about figures that only grow, and about the limit that connections reach."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import pairwise

from kvctl.facts.damage import key_name
from kvctl.facts.diagnosis.timeline import Episode, Hit, Incident, Timeline
from kvctl.facts.diagnosis.wording import client_name, client_text, listed
from kvctl.facts.evidence import Evidence
from kvctl.output import show, tally
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.measurements import OTHER_CLIENTS, NodeSample

RISES_MIN = 5
SETBACK_SHARE = 0.25
"""A figure that loses so much of what it has gained has stopped growing."""
LEAKED_MIN = 100
IDLE_REQUESTS_PER_S = 1
"""Added connections that send more than this each are in use."""
HANDSHAKE_REQUESTS = 10
BACKLOG_MIN = 200
BACKLOG_MS = 16_000
"""A shorter rise is a burst, which is what a queue is for."""


def _rises(
    timeline: Timeline, hits: Iterable[Hit], figure: Callable[[NodeSample], int], least: int
) -> Iterator[Episode]:
    """The times in which a figure grew by `least`, in many steps. Each hit is a new maximum."""
    runs: list[list[Hit]] = []
    for hit in hits:
        value = figure(hit.sample)
        if not runs:
            runs.append([hit])
            continue
        low = figure(runs[-1][0].sample)
        high = figure(runs[-1][-1].sample)
        if value > high:
            runs[-1].append(hit)
        elif high - value >= SETBACK_SHARE * (high - low):
            runs.append([hit])
    for run in runs:
        if len(run) <= RISES_MIN:
            continue
        for episode in timeline.episodes(run):
            steps = [after - before for before, after in pairwise(map(figure, episode.samples))]
            if len(steps) >= RISES_MIN and sum(steps) >= max(least, 2 * max(steps)):
                yield episode


def connection_leaks(timeline: Timeline) -> Iterator[Incident]:
    """Connections that are opened again and again, and are neither used nor closed."""
    found: list[Episode] = []
    for node, samples in timeline.samples.items():
        hits = (Hit(node, sample) for sample in samples)
        rises = _rises(timeline, hits, connections, LEAKED_MIN)
        found += filter(_stay_idle, rises)
    for episode in timeline.merged(found):
        yield _leak(timeline, episode)


def connections(sample: NodeSample) -> int:
    """Those of clients to all ports."""
    return sample.connections + sample.native_connections


def _stay_idle(episode: Episode) -> bool:
    """Whether the requests have not grown with the connections. Their client may be busy otherwise."""
    first, *_, before, last = episode.samples
    label = _opener(episode)

    def rate(sample: NodeSample) -> float:
        others = [each for each in sample.clients if label not in (None, each.client)]
        return (sample.requests - sum(each.requests for each in others)) / sample.seconds

    handshakes = HANDSHAKE_REQUESTS * (connections(last) - connections(before)) / last.seconds
    added = connections(last) - connections(first)
    return rate(last) - rate(first) - handshakes < IDLE_REQUESTS_PER_S * added


def _opener(episode: Episode) -> ClientLabel | None:
    """The client whose connections grew most, if they are a good part of a leak."""
    first: dict[tuple[str, ClientLabel], int] = {}
    grown: Counter[ClientLabel] = Counter()
    for node, sample in episode.hits:
        for each in sample.clients:
            if each.connections and each.client != OTHER_CLIENTS:
                began = first.setdefault((node, each.client), each.connections)
                grown[each.client] = max(grown[each.client], each.connections - began)
    return next((label for label, count in grown.most_common(1) if count >= LEAKED_MIN / 2), None)


def _leak(timeline: Timeline, episode: Episode) -> Incident:
    label = _opener(episode)
    counts = list(map(connections, episode.samples))
    text = f"those of a node rose from {min(counts):,} to {max(counts):,}, and were hardly used"
    plot = timeline.plot(episode, connections)
    return Incident(
        episode=episode,
        subjects=() if label is None else (client_name(label),),
        sentence=f"{'some client' if label is None else client_text(label)} "
        f"{episode.tense('keeps', 'kept')} opening connections to {listed(episode.nodes)}",
        evidence=(Evidence(text, "connections", "", plot),),
        effect="at its limit a node refuses new connections",
        next="make it close its connections, or share one pool; kvctl activity counts them",
        harmless=True,
    )


def connection_limits(timeline: Timeline) -> Iterator[Incident]:
    """Nodes that had no room for new connections, however fast the others came."""
    for episode in timeline.episodes(Hit(node, s) for node, s in timeline if _refused(s)):
        fullest = max(episode.samples, key=connections)
        count = sum(map(_refused, episode.samples))
        text = f"{tally(count, 'attempt')} failed, with {connections(fullest):,} connections open on a node"
        sentence = (
            f"{listed(episode.nodes)} {episode.tense('cannot', 'could not')} take more connections"
        )
        for each in fullest.clients:
            if each.client != OTHER_CLIENTS and 2 * each.connections > connections(fullest):
                holds = episode.tense("holds", "held")
                sentence += f": {client_text(each.client)} {holds} {each.connections:,}"
                break
        yield Incident(
            episode=episode,
            subjects=tuple(map(show, episode.nodes)),
            sentence=sentence,
            evidence=(Evidence(text, "connections", "", timeline.plot(episode, connections)),),
            effect="new clients cannot connect, and their requests are not counted",
            next="close idle connections, shrink the pools, or raise the node's ulimit -n",
            harmless=True,
        )


def _refused(sample: NodeSample) -> int:
    return sample.counters.get("connections_refused", 0)


def growing_queues(timeline: Timeline) -> Iterator[Incident]:
    """Lists that gain elements faster than they lose them, and streams whose groups fall behind."""
    hits: defaultdict[tuple[bytes, str], list[Hit]] = defaultdict(list)
    for node, sample in timeline:
        for key in backlogs(sample):
            hits[key, node].append(Hit(node, sample))
    found: defaultdict[bytes, list[Episode]] = defaultdict(list)
    for (key, _), own in hits.items():
        found[key] += _rises(timeline, own, partial(_length, key), BACKLOG_MIN)
    for key, rises in found.items():
        for episode in timeline.merged(rises):
            if episode.length_ms >= BACKLOG_MS:
                yield _backlog(timeline, episode, key)


def backlogs(sample: NodeSample) -> dict[bytes, int]:
    """Stored key -> the elements that wait in a list or stream."""
    return sample.queues | sample.stream_backlogs


def _length(key: bytes, sample: NodeSample) -> int:
    return backlogs(sample)[key]


def _backlog(timeline: Timeline, episode: Episode, key: bytes) -> Incident:
    lengths = [_length(key, sample) for sample in episode.samples]
    per_minute = (max(lengths) - min(lengths)) * 60_000 // episode.length_ms
    is_stream = key in episode.samples[-1].stream_backlogs
    figure = "the lag and pending entries of its slowest group" if is_stream else "its length"
    text = f"{figure} rose from {min(lengths):,} to {max(lengths):,}"
    plot = timeline.plot(episode, lambda sample: backlogs(sample).get(key))
    return Incident(
        episode=episode,
        subjects=(key_name(key),),
        sentence=f"the queue {key_name(key)} {episode.tense('keeps', 'kept')} growing, "
        f"by {per_minute:,} elements a minute",
        evidence=(Evidence(text, "backlog", "", plot[: len(episode.nodes)]),),
        effect="its jobs wait longer and longer",
        next="add workers, or start them if none run; kvctl queues shows rates and lags",
        harmless=True,
    )
