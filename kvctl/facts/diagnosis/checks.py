"""The rules about what `kvctl check` would have reported of a node, which each sample notes."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

from kvctl.facts.diagnosis.timeline import Episode, Hit, Incident, Timeline
from kvctl.facts.diagnosis.wording import listed
from kvctl.facts.evidence import Evidence
from kvctl.facts.health import span
from kvctl.facts.rules import HELP
from kvctl.facts.thresholds import disk_is_short
from kvctl.output import show, size, tally
from kvnode.protocol.measurements import NodeCondition, NodeSample


class PastCheck(NamedTuple):
    """How a condition is reported. Its value names the rule of `kvctl check`."""

    text: str
    """Follows the names of the nodes."""
    harmless: bool = False
    """Whether requests neither fail nor wait for it."""
    routine: bool = False
    """Whether it follows an ordinary restart."""


CHECKS = {
    NodeCondition.CLOCK_SKEW: PastCheck("saw clocks that were too far apart"),
    NodeCondition.WRONG_ADDRESS: PastCheck("found another node at the address of a member"),
    NodeCondition.DAMAGE: PastCheck("had damaged rows"),
    NodeCondition.NOT_WRITABLE: PastCheck("took no writes"),
    NodeCondition.NO_VOTES: PastCheck("could not vote on some strong keys", routine=True),
    NodeCondition.RECOVERING: PastCheck("did not count for quorum reads", routine=True),
    NodeCondition.CREDENTIALS: PastCheck(
        "had an expired certificate or a failed reload", harmless=True
    ),
    NodeCondition.MISSING_COPIES: PastCheck("saw partitions with too few copies", harmless=True),
    NodeCondition.OTHER_SETTINGS: PastCheck("had peers with other settings", harmless=True),
    NodeCondition.OVERSIZED_WRITES: PastCheck("reported writes that were too large", harmless=True),
    NodeCondition.MALFORMED_MESSAGES: PastCheck("reported malformed messages", harmless=True),
    NodeCondition.REPAIR_PAUSED: PastCheck("had repair paused", harmless=True),
}
SHORT_DISK = PastCheck("had little free space", harmless=True)


def _has(condition: NodeCondition) -> Callable[[NodeSample], bool]:
    return lambda sample: condition in sample.conditions


def _episodes(timeline: Timeline, holds: Callable[[NodeSample], bool]) -> list[Episode]:
    return timeline.episodes(Hit(node, sample) for node, sample in timeline if holds(sample))


def full_disks(timeline: Timeline) -> Iterator[Incident]:
    """Nodes that refused new data for lack of space."""
    for episode in _episodes(timeline, _has(NodeCondition.DISK_FULL)):
        nodes = listed(episode.nodes)
        worst = min(episode.samples, key=lambda sample: sample.min_disk_free_bytes)
        text = (
            f"{size(worst.min_disk_free_bytes)} were free, "
            f"and a node keeps {size(worst.disk_headroom_bytes)} as headroom"
        )
        plot = timeline.plot(episode, lambda sample: sample.disk_free_bytes / 2**20)
        yield Incident(
            episode=episode,
            subjects=tuple(map(show, episode.nodes)),
            sentence=f"{nodes} {episode.be} out of disk space",
            evidence=(Evidence(text, "free space", "MB", plot),),
            effect="a full node refuses new data",
            next=f"find what has filled the disk of {nodes}, or enlarge it",
            needs_symptom=episode.ongoing,
        )


def full_caches(timeline: Timeline) -> Iterator[Incident]:
    """Caches that refused writes, because eviction did not keep them within their budgets."""
    for episode in _episodes(timeline, lambda sample: _cache_refusals(sample) > 0):
        evicted = sum(sample.counters.get("evicted", 0) for sample in timeline.during(episode))
        refused = sum(map(_cache_refusals, episode.samples))
        text = f"the nodes refused {tally(refused, 'write')}, and evicted {tally(evicted, 'key')}"
        plot = timeline.plot(episode, lambda sample: _cache_refusals(sample) / sample.seconds)
        yield Incident(
            episode=episode,
            subjects=(),
            sentence=f"a cache {episode.tense('refuses', 'refused')} writes on "
            f"{listed(episode.nodes)}: it {episode.tense('is', 'was')} far over its budget",
            evidence=(Evidence(text, "refused writes", "/s", plot),),
            next="write less, or raise the budget with kvctl cache set; kvctl cache ls shows it",
        )


def _cache_refusals(sample: NodeSample) -> int:
    return sample.counters.get("cache_writes_refused", 0)


def failed_checks(timeline: Timeline) -> Iterator[Incident]:
    """The other conditions."""
    for condition, check in CHECKS.items():
        yield from _failed(timeline, condition.value, check, _has(condition))
    yield from _failed(timeline, "disk", SHORT_DISK, _is_short_of_space)


def _is_short_of_space(sample: NodeSample) -> bool:
    is_full = NodeCondition.DISK_FULL in sample.conditions
    return bool(sample.disk_free_bytes) and disk_is_short(sample) and not is_full


def _failed(
    timeline: Timeline, rule: str, check: PastCheck, holds: Callable[[NodeSample], bool]
) -> Iterator[Incident]:
    for episode in _episodes(timeline, holds):
        text = f"the check's rule '{rule}' did not hold for {span(episode.length_ms)}"
        yield Incident(
            episode=episode,
            subjects=tuple(map(show, episode.nodes)),
            sentence=f"{listed(episode.nodes)} {check.text}",
            evidence=(Evidence(text, rule, "", timeline.plot(episode, holds)),),
            next=HELP.get(rule, "kvctl check"),
            harmless=check.harmless,
            needs_symptom=check.routine or episode.ongoing or not episode.sustained,
        )
