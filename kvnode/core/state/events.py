"""Events: what happened on this node, told for people, and the traces of its last exchanges.

Promises: the newest events are kept in order, under numbers that never repeat in one boot.
Never: records a get or a put.
"""

from __future__ import annotations

from collections import deque
from itertools import islice

from kvnode import config
from kvnode.protocol.eventtype import Occurrence
from kvnode.protocol.messages import Event
from kvnode.protocol.reports import ExchangeTrace
from kvnode.protocol.types import NodeId, WallMillis


class EventLog:
    """Events of one node."""

    def __init__(self, node: NodeId) -> None:
        self._node = node
        self._events: deque[Event] = deque(maxlen=config.EVENTS_MAX)
        self._protected: deque[Event] = deque(maxlen=config.AUDIT_RECORDS_MAX)
        self.restored = 0
        """The events up to this number are from earlier boots, and were logged then."""
        self.number = 0
        """The number of the newest event."""
        self._repairs: dict[int, tuple[int, ExchangeTrace]] = {}
        """Partition -> its last exchange that repaired a key, and the number of the event that
        tells of it. The oldest is first."""
        self._checks: dict[int, tuple[int, ExchangeTrace]] = {}
        """The same for exchanges that repaired none, which would soon push the others out."""

    def add(self, wall: WallMillis, occurrence: Occurrence, *, protected: bool = False) -> None:
        """Remember that something happened. Only `protected` events displace one of their sort."""
        self.number += 1
        event = occurrence.event(self.number, wall, self._node)
        (self._protected if protected else self._events).append(event)

    def after(self, number: int) -> tuple[Event, ...]:
        """All events after the one with this number."""
        if number >= self.number:
            return ()
        later = [event for event in (*self._protected, *self._events) if event.number > number]
        return tuple(sorted(later, key=lambda event: event.number))

    def add_trace(self, trace: ExchangeTrace) -> None:
        """Remember an exchange that is over. Its event, if it has one, was added just before."""
        kept = self._repairs if trace.keys_repaired else self._checks
        kept.pop(trace.partition, None)
        kept[trace.partition] = self.number, trace
        if len(kept) > config.TRACES_MAX:
            del kept[next(iter(kept))]

    def traces_after(self, number: int) -> tuple[ExchangeTrace, ...]:
        """The newest exchanges that repaired keys after the event with this number, oldest first.
        If there are none, the last other exchange.
        """
        newest = islice(reversed(self._repairs.values()), config.TRACES_TOLD)
        repairs = [trace for event, trace in newest if event > number]
        checks = [trace for _, trace in islice(reversed(self._checks.values()), 1)]
        return tuple(reversed(repairs or checks))

    def traces_of(self, partition: int) -> tuple[ExchangeTrace, ...]:
        """The last exchange of a partition that repaired keys, and the last one that did not."""
        return tuple(
            kept[partition][1] for kept in (self._repairs, self._checks) if partition in kept
        )
