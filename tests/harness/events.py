"""Finding events by their declarations, whatever their sentences are."""

from __future__ import annotations

from typing import Any

from kvnode.core.state.local import Local
from kvnode.protocol.eventtype import EventType, parts_of
from kvnode.protocol.requests import Event


def emitted(local: Local, declared: EventType) -> list[dict[str, Any]]:
    """The fields of each such event of a node."""
    return [event.fields for event in local.events.after(0) if event.cause == declared.name]


def says(text: str, declared: EventType) -> bool:
    """Whether output for people has the sentence of this event, with any values."""
    return all(literal in text for literal, _, _ in parts_of(declared.sentence))


def example(declared: EventType) -> Event:
    """An event in which each field has a value of its own."""
    values = {}
    for number, (name, kind) in enumerate(declared.fields.items(), 7001):
        values[name] = f"n{number}" if kind is str else number
    return declared(**values).event(1, 1_000, "n1")
