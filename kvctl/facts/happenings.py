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

from collections.abc import Collection, Iterable, Sequence
from functools import lru_cache

import msgspec
from msgspec import Struct

from kvctl.facts.health import DOWN, SUSPECT, UP, size
from kvctl.output import natural_list
from kvnode.protocol import events as declared
from kvnode.protocol.events import kind_label, type_of
from kvnode.protocol.eventtype import ERROR, INFO, WARNING, render
from kvnode.protocol.requests import Event

LEVELS = (INFO, WARNING, ERROR)
SAME_MS = 5_000
"""Equal events within this time are one fact: by then every node has noticed it."""
REPAIR_MS = 60_000
"""Repairs with one node are one fact while no longer pause than this, and no new fault, is between
two of them.
"""
LIVENESS, AWAY, BACK = "liveness", "cannot be reached", "can be reached again"
LATE = "did not answer in time"
LINKS = (AWAY, BACK, LATE)
OPPOSITES = {UP: DOWN, DOWN: UP, AWAY: BACK, BACK: AWAY}
STATES = {
    declared.PEER_UP: UP,
    declared.PEER_RESTARTED: UP,
    declared.PEER_RESTART_RELAYED: UP,
    declared.PEER_SILENT: SUSPECT,
    declared.PEER_SUSPECTED: SUSPECT,
    declared.PEER_DOWN: DOWN,
    declared.PEER_UNREACHABLE: AWAY,
    declared.PEER_TIMED_OUT: LATE,
    declared.FORWARD_TIMED_OUT: LATE,
    declared.PEER_ANSWERS: BACK,
}
"""The events in which a node reports the state of another one."""
SUMMARIES = {
    declared.REPAIR_ABORTED: "repair with {node} aborted: {reason}",
    declared.HINTS_DELIVERED: "a node has delivered its hints for {node}",
}
"""One line for events that differ only in their figures. While a node is out of reach, there may be
hundreds of them.
"""
PROCESS_KINDS = ("operator", "ended")
"""The kinds in which kvctl reports on the process of a node."""
LOST, FOUND = "{} lost sight of {}", "{} found {} again"
"""What the two sides of a split say of each other."""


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
    event: Event
    """The first of its events."""
    facts: tuple[str, ...] = ()
    """What `happening` makes of each event that belongs to this. Equal ones are told once."""
    until_ms: int = 0
    """When the last of them noticed it."""
    count: int = 1
    """How many events it stands for."""
    state: str = ""
    """The state that was reported of the node, if any: a value of `STATES`."""
    of_split: bool = False
    """Whether it says that one side of a split has lost or found the other."""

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
        kinds = {one.kind, event.kind, kind_label(event.kind)}
        return (
            event.wall_ms >= self.since_ms
            and (not self.nodes or not {one.about, event.node}.isdisjoint(self.nodes))
            and (not self.kinds or not kinds.isdisjoint(self.kinds))
            and LEVELS.index(one.level) >= LEVELS.index(self.level)
        )


@lru_cache(maxsize=4096)  # the console reads the same events once a second
def happening(event: Event) -> Happening:
    """What a single event says."""
    about, kind, text = "", event.kind, event.text
    event_type, fields, state = type_of(event), event.fields, ""
    if event_type in STATES:
        about, kind, state = fields["node"], LIVENESS, STATES[event_type]
        text = _state_text(about, state)
    elif event_type in SUMMARIES:
        about, text = fields["node"], render(SUMMARIES[event_type], fields)
    elif kind in PROCESS_KINDS:
        about = str(fields.get("node", ""))
    fact = text
    if event_type is declared.PARTITION_REPAIRED:
        about, fact = fields["node"], f"repaired with {fields['node']}"
    return Happening(
        at_ms=event.wall_ms,
        kind=kind,
        text=text,
        level=event.level if event.level in LEVELS else INFO,
        about=about,
        told_by=(event.node,),
        event=event,
        state=state,
        facts=(fact,),
        until_ms=event.wall_ms,
    )


def _state_text(node: str, state: str) -> str:
    return f"{node} {state}" if state in LINKS else f"{node} is {state}"


def happenings(events: Iterable[Event]) -> list[Happening]:
    """Every fact once, oldest first."""
    found: list[Happening] = []
    last: dict[str, int] = {}
    repairs: dict[int, list[Event]] = {}
    turns: dict[str, list[tuple[int, bool]]] = {}
    for event in sorted(events, key=lambda e: (e.wall_ms, e.node, e.number)):
        one = happening(event)
        (fact,) = one.facts
        if type_of(event) is declared.FAULT_STARTED:  # else its repairs would be dated before it
            last = {known: at for known, at in last.items() if at not in repairs}
        at = last.get(fact)
        if at is not None and _is_same(found[at], one):
            told_by = tuple(sorted({*found[at].told_by, event.node}))
            found[at] = msgspec.structs.replace(
                found[at], told_by=told_by, until_ms=one.at_ms, count=found[at].count + 1
            )
        else:
            at = last[fact] = len(found)
            found.append(one)
            if one.state in OPPOSITES:  # what is said after this is news again
                last.pop(_state_text(one.about, OPPOSITES[one.state]), None)
            if one.state in (UP, DOWN):
                turns.setdefault(one.about, []).append((one.at_ms, one.state == DOWN))
            elif type_of(event) is declared.JOIN_REQUESTED:  # its links are still being made
                turns.setdefault(event.fields["node"], []).append((one.at_ms, False))
        if type_of(event) is declared.PARTITION_REPAIRED:
            repairs.setdefault(at, []).append(event)
    for at, several in repairs.items():
        found[at] = msgspec.structs.replace(found[at], text=_repairs_text(several))
    return _of_splits([one for one in found if not _is_detail(one, turns.get(one.about, ()))])


def _is_same(known: Happening, one: Happening) -> bool:
    """Whether an event belongs to a fact with the same text."""
    if known.event.cause == declared.PARTITION_REPAIRED.name:  # they come one after the other
        return one.at_ms - known.until_ms <= REPAIR_MS
    return one.at_ms - known.at_ms <= SAME_MS


def _repairs_text(events: Sequence[Event]) -> str:
    """What was repaired with one node. A single partition is told as its node tells it."""
    if len(events) == 1:
        return events[0].text
    keys = sum(event.fields["repaired"] for event in events)
    sent = sum(event.fields["sent"] for event in events)
    peer = events[0].fields["node"]
    return f"repaired {keys:,} keys in {len(events)} partitions with {peer}, {size(sent)} sent"


def _of_splits(found: Sequence[Happening]) -> list[Happening]:
    """Say of the sides of a split who lost sight of whom, and who found whom: no node is down there."""
    joined: list[Happening] = []
    cut: set[str] = set()
    downs = [one for one in found if one.state == DOWN]
    for one in found:
        if one in downs and any(_lost_each_other(one, other) for other in downs):
            cut.add(one.about)
            _join(joined, one, LOST)
        elif one.about in cut and one.state == UP:
            cut.remove(one.about)
            _join(joined, one, FOUND)
        else:
            joined.append(one)
    return joined


def _join(joined: list[Happening], one: Happening, words: str) -> None:
    """Add what the same nodes say of one more node to their line, or begin that line."""
    by = natural_list(one.told_by, ",")
    for i, other in enumerate(joined):
        same = other.of_split and (other.state, other.told_by) == (one.state, one.told_by)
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
    joined.append(msgspec.structs.replace(one, text=words.format(by, one.about), of_split=True))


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
    if one.event.cause == declared.REPAIR_ABORTED.name:
        before = [down for at_ms, down in turns if at_ms <= one.at_ms + SAME_MS]
        return bool(before) and before[-1]
    small = one.state in (SUSPECT, *LINKS)
    return small and any(abs(one.at_ms - at_ms) <= SAME_MS for at_ms, _ in turns)
