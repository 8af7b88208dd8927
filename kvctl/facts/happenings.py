"""Happenings: what the events of all nodes come to, one line for each fact. Pure.

Promises: what several nodes noticed of one node within a few seconds is one fact, which names that
node and all who noticed it. In a split no node is called down that only the other side has lost. What
was repaired between two nodes is one line, however many partitions that were. Never: joins what was
said of different nodes, but for the two sides of a split.

    n1: n3: suspect -> down (...)        n1: n3 cannot be reached
    n2: n3: suspect -> down (...)   ─►   "n3 is down", seen by n1, n2

    n1, n2: n3 is down      n3: n1 is down, n2 is down
         ─►   "n1,n2 lost sight of n3"   "n3 lost sight of n1,n2"
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from functools import lru_cache

import msgspec
from msgspec import Struct

from kvctl.facts.health import DOWN, SUSPECT, UP, size
from kvctl.output import natural_list
from kvnode.protocol.requests import Event

INFO, WARNING, ERROR = "info", "warning", "error"
LEVELS = (INFO, WARNING, ERROR)
SAME_MS = 5_000
"""Equal events within this time are one fact: by then every node has noticed it."""
REPAIR_MS = 60_000
"""Repairs with one node are one fact while no longer pause than this is between two of them."""
LIVENESS, AWAY, BACK = "liveness", "cannot be reached", "can be reached again"
LINKS = (AWAY, BACK)
NOTICED = (
    ("liveness", re.compile(r"(\S+): \S+ -> (up|suspect|down)\b.*"), ""),
    ("incarnation", re.compile(r"(\S+) began incarnation \d+()(?: \(told by \S+\))?"), UP),
    ("suspect", re.compile(r"(\S+) has been silent for .*()"), SUSPECT),
    ("avoided", re.compile(r"(\S+) (?:cannot be reached|did not answer).*()"), AWAY),
    ("heard", re.compile(r"(\S+) answers again()"), BACK),
)
"""The events in which a node tells of another one: kind, text, and what it comes to."""
ABORTED = "repair with "
COUNTED = (
    (
        "repair",
        re.compile(r"partition \d+ with (\S+) given up at \w+: (.*)"),
        ABORTED + "{} aborted: {}",
    ),
    (
        "hints",
        re.compile(r"all hints for (\S+) are delivered\b()"),
        "all hints for {} are delivered{}",
    ),
    ("operator", re.compile(r"(\S+) ((?:was|goes) .*)"), "{} {}"),
    ("ended", re.compile(r"(\S+) (ended: .*)"), "{} {}"),
)
"""The events that differ only in their figures: kind, text, and what they come to. While a node is out
of reach, there may be hundreds of them.
"""
REPAIRED = re.compile(
    r"partition \d+ with (\S+): (\d+) of \d+ keys compared differed(?:, (\d+) bytes sent)?"
)
REWORDED = (
    (
        "stall",
        re.compile(r"this node stood still for (\d+) ms.*"),
        "this process did not run for {} ms: it was paused, or the machine was busy",
    ),
    (
        "incarnation",
        re.compile(r"peers remember incarnation (\d+): now one more"),
        "the other nodes knew incarnation {} of this node, so it took a later one",
    ),
    (
        "votes",
        re.compile("this node casts ballots in all its partitions"),
        "ready to vote in all its partitions",
    ),
    (
        "recovered",
        re.compile("this node counts for quorum reads in all its partitions"),
        "ready for quorum reads in all its partitions",
    ),
)
"""The events that nodes tell in words of their own: kind, text, and how people read it."""
KIND_LEVELS = dict.fromkeys(
    ("unreadable", "damage", "amnesia", "branch", "removed", "ended"), ERROR
) | dict.fromkeys(
    (
        "overloaded",
        "oversized",
        "unsupported",
        "unread",
        "connections",
        "script",
        "votes",
        "clock",
        "stall",
        "nonsense",
        "address",
        "fault",
        "staged",
        "operator",
    ),
    WARNING,
)
GOOD = re.compile(
    r".*(again|is over|is healed|casts ballots in all its partitions|recovered \d+ strong keys?)"
)
"""Texts that say that a trouble has ended."""
LOST, FOUND = "{} lost sight of {}", "{} found {} again"
"""What the two sides of a split say of each other."""
STATE_LEVELS = {DOWN: ERROR, SUSPECT: WARNING, AWAY: WARNING}


class Happening(Struct, frozen=True):
    """One fact, told by one or more nodes."""

    at_ms: int
    """When the first of them noticed it."""
    kind: str
    text: str
    level: str
    """`info`, `warning` or `error`."""
    about: str
    """The node that others noticed. Empty if nodes speak of themselves."""
    told_by: tuple[str, ...]
    facts: tuple[str, ...] = ()
    """What `happening` makes of each event that belongs to this. Equal ones are told once."""
    until_ms: int = 0
    """When the last of them noticed it."""

    @property
    def nodes(self) -> tuple[str, ...]:
        """The nodes that this is about."""
        return (self.about,) if self.about else self.told_by


def identity(event: Event) -> tuple[str, int, int | str]:
    """What tells an event from all others. A restarted node counts its events from 1 again, and its
    audit records come back under new numbers.
    """
    return event.node, event.wall_ms, event.text if event.kind == "audit" else event.number


class Filter(Struct, frozen=True):
    """Which events are wanted. What is empty excludes nothing."""

    since_ms: int = 0
    nodes: Collection[str] = ()
    """Events about these nodes, and those that they tell."""
    kinds: Collection[str] = ()
    level: str = INFO
    """The lowest level."""

    def wants(self, event: Event) -> bool:
        """Whether this event passes."""
        one = happening(event)
        return (
            event.wall_ms >= self.since_ms
            and (not self.nodes or not {one.about, event.node}.isdisjoint(self.nodes))
            and (not self.kinds or not {one.kind, event.kind}.isdisjoint(self.kinds))
            and LEVELS.index(one.level) >= LEVELS.index(self.level)
        )


@lru_cache(maxsize=4096)  # the console reads the same events once a second
def happening(event: Event) -> Happening:
    """What a single event says."""
    about, kind, text = "", event.kind, event.text
    level = INFO if GOOD.fullmatch(text) else KIND_LEVELS.get(event.kind, INFO)
    for name, pattern, state in NOTICED:
        found = pattern.fullmatch(event.text) if name == event.kind else None
        if found is not None:
            state = state or found[2]
            about, kind, level = found[1], LIVENESS, STATE_LEVELS.get(state, INFO)
            text = f"{about} {state}" if state in LINKS else f"{about} is {state}"
    for name, pattern, told in COUNTED:
        found = pattern.match(event.text) if name == event.kind else None
        if found is not None:
            about, text = found[1], told.format(*found.groups())
    for name, pattern, told in REWORDED:
        found = pattern.fullmatch(event.text) if name == event.kind else None
        if found is not None:
            text = told.format(*found.groups())
    fact = text
    found = REPAIRED.match(event.text) if event.kind == "repair" else None
    if found is not None:
        about, fact = found[1], f"repaired with {found[1]}"
    return Happening(
        at_ms=event.wall_ms,
        kind=kind,
        text=text,
        level=level,
        about=about,
        told_by=(event.node,),
        facts=(fact,),
        until_ms=event.wall_ms,
    )


def happenings(events: Iterable[Event]) -> list[Happening]:
    """Every fact once, oldest first."""
    found: list[Happening] = []
    last: dict[str, int] = {}
    repairs: dict[int, list[Event]] = {}
    turns: dict[str, list[tuple[int, bool]]] = {}
    for event in sorted(events, key=lambda e: (e.wall_ms, e.node, e.number)):
        one = happening(event)
        (fact,) = one.facts
        at = last.get(fact)
        if at is not None and _is_same(found[at], one):
            told_by = tuple(sorted({*found[at].told_by, event.node}))
            found[at] = msgspec.structs.replace(found[at], told_by=told_by, until_ms=one.at_ms)
        else:
            at = last[fact] = len(found)
            found.append(one)
            if one.about and one.text.endswith((UP, DOWN)):
                turns.setdefault(one.about, []).append((one.at_ms, one.text.endswith(DOWN)))
        if one.text != fact:
            repairs.setdefault(at, []).append(event)
    for at, several in repairs.items():
        found[at] = msgspec.structs.replace(found[at], text=_repairs_text(several))
    return _of_splits([one for one in found if not _is_detail(one, turns.get(one.about, ()))])


def _is_same(known: Happening, one: Happening) -> bool:
    """Whether an event belongs to a fact with the same text."""
    if known.text != known.facts[0]:  # a repair: they come one after the other
        return one.at_ms - known.until_ms <= REPAIR_MS
    return one.at_ms - known.at_ms <= SAME_MS


def _repairs_text(events: Sequence[Event]) -> str:
    """What was repaired with one node. A single partition is told as its node tells it."""
    if len(events) == 1:
        return events[0].text
    found = [match for event in events if (match := REPAIRED.match(event.text))]
    keys, sent = (sum(int(match[i] or 0) for match in found) for i in (2, 3))
    return (
        f"repaired {keys:,} keys in {len(found)} partitions with {found[0][1]}, {size(sent)} sent"
    )


def _of_splits(found: Sequence[Happening]) -> list[Happening]:
    """Say of the sides of a split who lost sight of whom, and who found whom: no node is down there."""
    joined: list[Happening] = []
    cut: set[str] = set()
    downs = [one for one in found if one.text == f"{one.about} is {DOWN}"]
    for one in found:
        if one in downs and any(_lost_each_other(one, other) for other in downs):
            cut.add(one.about)
            _join(joined, one, LOST)
        elif one.about in cut and one.text == f"{one.about} is {UP}":
            cut.remove(one.about)
            _join(joined, one, FOUND)
        else:
            joined.append(one)
    return joined


def _join(joined: list[Happening], one: Happening, words: str) -> None:
    """Add what the same nodes say of one more node to their line, or begin that line."""
    by = natural_list(one.told_by, ",")
    for i, other in enumerate(joined):
        same = other.text == words.format(by, natural_list(other.about.split(","), ","))
        if same and one.at_ms - other.at_ms <= SAME_MS:
            about = ",".join(sorted((*other.about.split(","), one.about)))
            joined[i] = msgspec.structs.replace(
                other,
                about=about,
                text=words.format(by, natural_list(about.split(","), ",")),
                facts=(*other.facts, *one.facts),
                until_ms=max(other.until_ms, one.until_ms),
            )
            return
    joined.append(msgspec.structs.replace(one, text=words.format(by, one.about)))


def _lost_each_other(one: Happening, other: Happening) -> bool:
    """Whether two nodes, both alive, call each other down."""
    return (
        other.about in one.told_by
        and one.about in other.told_by
        and abs(one.at_ms - other.at_ms) <= SAME_MS
    )


def _is_detail(one: Happening, turns: Sequence[tuple[int, bool]]) -> bool:
    """Whether this only follows from a node's going down or coming up, which another line says.
    `turns` has the times at which the node did so, and whether it went down.
    """
    if one.text.startswith(ABORTED):
        before = [down for at_ms, down in turns if at_ms <= one.at_ms + SAME_MS]
        return bool(before) and before[-1]
    small = one.about and one.text.endswith((SUSPECT, *LINKS))
    return bool(small) and any(abs(one.at_ms - at_ms) <= SAME_MS for at_ms, _ in turns)
