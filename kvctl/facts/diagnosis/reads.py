"""The rules about reads that are quick and get no error, and yet fail their clients: misses and siblings."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Iterator, Sequence
from functools import partial

from kvctl.facts.damage import key_name
from kvctl.facts.diagnosis.audit import preceding_commands
from kvctl.facts.diagnosis.timeline import CONTEXT_MS, Episode, Hit, Incident, Timeline, per_second
from kvctl.facts.diagnosis.wording import client_text, listed, percent, ranked
from kvctl.facts.evidence import Evidence
from kvctl.output import tally
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.measurements import OTHER_CLIENTS, NodeSample

PORTS = ("redis", "memcached")
BASELINE_SAMPLES = 30
BASELINE_HITS_MIN = 100
MISSES_MIN = 100
MISSES_PER_S = 5
MISSES_FACTOR = 3
MISSES_RISE = 0.25
"""The share of the reads that miss must rise by so much."""
HITS_LEFT = 0.75
"""Hits must fall to this share of their rate. A client that polls for a key only adds misses."""
BUSIER_FACTOR = 3

SIBLINGS_MANY = 10
"""Fewer are normal where several clients write one key."""


def cache_misses(timeline: Timeline) -> Iterator[Incident]:
    """Times in which misses took the place of hits at a port."""
    for port in PORTS:
        hits = [
            Hit(node, sample)
            for node, samples in timeline.samples.items()
            for sample in _with_more_misses(port, samples)
        ]
        for episode in timeline.sustained(hits):
            if sum(misses(port, sample) for sample in episode.samples) >= MISSES_MIN:
                yield _miss_incident(timeline, episode, port)


def misses(port: str, sample: NodeSample) -> int:
    """The reads at a port that found nothing."""
    return sample.counters.get(f"misses_{port}", 0)


def _found(port: str, sample: NodeSample) -> int:
    return sample.counters.get(f"hits_{port}", 0)


def _evicted(sample: NodeSample) -> int:
    return sample.counters.get("evicted", 0)


def _miss_share(port: str, samples: Sequence[NodeSample]) -> float:
    missed = sum(misses(port, sample) for sample in samples)
    return missed / max(1, missed + sum(_found(port, sample) for sample in samples))


def _with_more_misses(port: str, samples: Sequence[NodeSample]) -> Iterator[NodeSample]:
    """Each is compared with the last normal ones before it, so a cache that warms up has none."""
    baseline: deque[NodeSample] = deque(maxlen=BASELINE_SAMPLES)
    for sample in samples:
        if _misses_rose(port, sample, baseline):
            yield sample
        else:
            baseline.append(sample)


def _misses_rose(port: str, sample: NodeSample, baseline: Sequence[NodeSample]) -> bool:
    found = partial(_found, port)
    rate = misses(port, sample) / sample.seconds
    return (
        rate >= MISSES_PER_S
        and rate >= MISSES_FACTOR * per_second(baseline, partial(misses, port))
        and sum(map(found, baseline)) >= BASELINE_HITS_MIN
        and found(sample) / sample.seconds <= HITS_LEFT * per_second(baseline, found)
        and _miss_share(port, [sample]) >= _miss_share(port, baseline) + MISSES_RISE
    )


def _miss_incident(timeline: Timeline, episode: Episode, port: str) -> Incident:
    before = Episode(episode.began_ms - CONTEXT_MS, episode.began_ms, ongoing=False)
    usual = _miss_share(port, timeline.during(before, episode.nodes))
    missed = sum(misses(port, sample) for sample in episode.samples)
    plot = timeline.plot(episode, lambda sample: 100 * _miss_share(port, [sample]))
    evidence = [
        Evidence(f"{missed:,} reads on {listed(episode.nodes)} found nothing", "misses", "%", plot),
        *preceding_commands(timeline, episode),
    ]
    sentence = (
        f"{percent(_miss_share(port, episode.samples))} of the {port} reads "
        f"{episode.tense('miss', 'missed')}, against {percent(usual)} before"
    )
    advice = "look for a deploy that has changed the names of keys, their database or their TTL"
    during = timeline.during(episode)
    if per_second(during, _evicted) > BUSIER_FACTOR * per_second(timeline.during(before), _evicted):
        sentence = f"a cache {episode.tense('evicts', 'evicted')} more keys, and {sentence}"
        advice = "raise the budget with kvctl cache set, or give a bulk writer a cache of its own"
        text = f"the nodes evicted {tally(sum(map(_evicted, during)), 'key')}"
        plot = timeline.plot(episode, lambda sample: _evicted(sample) / sample.seconds)
        evidence.append(Evidence(text, "evictions", "/s", plot))
    return Incident(
        episode=episode,
        subjects=(),
        sentence=sentence,
        evidence=(*evidence, *_busier_clients(during, timeline.during(before))[:1]),
        effect="applications have to fetch or compute these values again",
        next=advice,
        kind=port,
        harmless=True,
        lingers_ms=CONTEXT_MS,
    )


def _busier_clients(during: Sequence[NodeSample], before: Sequence[NodeSample]) -> list[Evidence]:
    """The clients that are new or send far more, the busiest first."""
    sent: defaultdict[ClientLabel, Counter[str]] = defaultdict(Counter)
    for sample in during:
        for each in sample.clients:
            sent[each.client].update(each.commands)
    sent.pop(OTHER_CLIENTS, None)
    busier = []
    for label in sorted(sent, key=lambda label: -sent[label].total()):
        requests = partial(_requests, label)
        if per_second(during, requests) > BUSIER_FACTOR * per_second(before, requests):
            text = f"{client_text(label)} was new or far busier: it sent {ranked(sent[label])}"
            busier.append(Evidence(text))
    return busier


def _requests(label: ClientLabel, sample: NodeSample) -> int:
    return sum(each.requests for each in sample.clients if each.client == label)


def many_siblings(timeline: Timeline) -> Iterator[Incident]:
    """Keys that are read with many concurrent versions, again and again."""
    hits = (Hit(node, s) for node, s in timeline if most_siblings(s) >= SIBLINGS_MANY)
    for episode in timeline.sustained(hits):
        keys = [
            (each.siblings, each.key)
            for sample in episode.samples
            for each in sample.hot_keys
            if each.siblings >= SIBLINGS_MANY
        ]
        most, worst = max(keys)
        count = len({key for _, key in keys})
        text = f"reads found {SIBLINGS_MANY} or more under at least {tally(count, 'key')}"
        yield Incident(
            episode=episode,
            subjects=(key_name(worst),),
            sentence=f"concurrent writes {episode.tense('pile', 'piled')} up: "
            f"the key {key_name(worst)} {episode.tense('has', 'had')} up to {most:,} siblings",
            evidence=(Evidence(text, "siblings", "", timeline.plot(episode, most_siblings)),),
            effect="a reader that does not merge them gets Conflict, or only the last value",
            next="make its writers merge, and pass the context of a fresh read; kvctl why KEY explains them",
            harmless=True,
        )


def most_siblings(sample: NodeSample) -> int:
    """The most that a sampled read has returned."""
    return max((each.siblings for each in sample.hot_keys), default=0)
