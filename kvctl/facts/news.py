"""News: how one fact about a node went from member to member, by their own events. Pure.

Promises: every step is an event of the member that took it, with the sources that it named. Never:
corrects their times, so steps of different members may be out of order by a small skew.

    n1: n3 has been silent for 1720 ms                    n1 is a reporter
    n2: n3: up -> suspect (suspected by n1)          ─►   n2 has heard of one reporter
    n2: n3: suspect -> down (suspected by n1, n4)         n2 knows of two, and calls n3 down
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec import Struct

from kvctl.facts.health import DOWN, SUSPECT, UP
from kvnode.config import BEAT_MS, DIRECT_BEATS_MAX, GOSSIP_MS
from kvnode.protocol import events as declared
from kvnode.protocol.requests import Event

REPORTS, RESTARTED = "reports", "restarted"
PAUSE_MS = 10_000
"""After a longer pause, what is said of a node is new news."""
VERDICTS = {declared.PEER_UP: UP, declared.PEER_SUSPECTED: SUSPECT, declared.PEER_DOWN: DOWN}


class NewsStep(Struct, frozen=True):
    """A member notices or learns something."""

    at_ms: int
    node: str
    what: str
    """`reports` for its own suspicion, its verdicts `suspect` and `down`, or `restarted`."""
    sources: tuple[str, ...] = ()
    """The reporters that it knows of, or the member that told it of the restart."""


class News(Struct):
    """A silence or a restart of one node, and the steps by which it became known."""

    about: str
    steps: list[NewsStep]

    @property
    def restart(self) -> bool:
        """Whether it is of a restart."""
        return self.steps[0].what == RESTARTED

    @property
    def knowing(self) -> set[str]:
        """The members that know of the restart, or call the node down."""
        return {step.node for step in self.steps if step.what in (DOWN, RESTARTED)}

    @property
    def text(self) -> str:
        """The news in a few words."""
        state = "has restarted" if self.restart else "is down" if self.knowing else "is suspected"
        return f"{self.about} {state}"

    def round_ms(self, members: int) -> float:
        """How often members pass it on: suspicions go with the heartbeats of a small cluster, and
        all that is relayed goes with its gossip.
        """
        relayed = self.restart and any(step.sources != (self.about,) for step in self.steps)
        return GOSSIP_MS if relayed or members > DIRECT_BEATS_MAX else BEAT_MS

    def rounds(self, members: int) -> list[int]:
        """The round of each step, from 1. What is relayed arrives a round after its source knew it."""
        knew: dict[str, int] = {}
        numbers = [1]
        for step in self.steps:
            timed = 1 + int((step.at_ms - self.steps[0].at_ms) // self.round_ms(members))
            relayed = 1 + knew.get(step.sources[0], 0) if self.restart else 1
            numbers.append(max(numbers[-1], timed, relayed))
            knew[step.node] = numbers[-1]
        return numbers[1:]

    def known_after(self, members: int) -> int:
        """The round in which the last member came to know it. Later reports add nothing."""
        rounds = self.rounds(members)
        first: dict[str, int] = {}
        for step, number in zip(self.steps, rounds, strict=True):
            if step.what in (DOWN, RESTARTED):
                first.setdefault(step.node, number)
        return max(first.values(), default=rounds[-1])


def news_of(events: Iterable[Event]) -> list[News]:
    """All news in these events, the oldest first."""
    found: list[News] = []
    current: dict[tuple[str, bool], News] = {}
    # Within one millisecond a report comes before what follows from it.
    for about, step in sorted(_steps(events), key=lambda s: (s[1].at_ms, s[1].what != REPORTS)):
        subject = about, step.what == RESTARTED
        news = current.get(subject)
        if step.what not in (REPORTS, SUSPECT, DOWN, RESTARTED):
            current.pop(subject, None)
        elif news is None or _is_over(news, step):
            found.append(news := News(about, [step]))
            current[subject] = news
        else:
            news.steps.append(step)
    return found


def _is_over(news: News, step: NewsStep) -> bool:
    again = step.what == RESTARTED and step.node in news.knowing
    return again or step.at_ms - news.steps[-1].at_ms > PAUSE_MS


def _steps(events: Iterable[Event]) -> Iterator[tuple[str, NewsStep]]:
    """Each step, and the node that it is about."""
    for event in events:
        at_ms, node = event.wall_ms, event.node
        event_type, fields = declared.type_of(event), event.fields
        if event_type is declared.PEER_SILENT:
            yield fields["node"], NewsStep(at_ms, node, REPORTS)
        elif event_type is declared.PEER_RESTARTED:
            yield fields["node"], NewsStep(at_ms, node, RESTARTED, (fields["node"],))
        elif event_type is declared.PEER_RESTART_RELAYED:
            yield fields["node"], NewsStep(at_ms, node, RESTARTED, (fields["source"],))
        elif event_type in VERDICTS:
            state = VERDICTS[event_type]
            reporters = () if state == UP else tuple(fields["reporters"].split(", "))
            if (state, reporters) != (SUSPECT, (node,)):  # that is its own report once more
                yield fields["node"], NewsStep(at_ms, node, state, reporters)
