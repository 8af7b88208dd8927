"""What the declaration of an event consists of. The declarations are in `events.py`.

Promises: an event has exactly the fields that its declaration names, and fits into a message.
Never: takes a field's value for a template.

A sentence declares the fields and their types:

    {node}         text
    {ms:d}         an integer
    {hints:hint}   an integer, shown with this noun: "1 hint", "2 hints"
    {seconds:g}    a float

The levels:

    error      a node is down or refuses to work, or its data is lost or damaged
    warning    the cluster is degraded, or may have lost something: look soon
    info       starts, stops, changes of shape, recoveries
    debug      single steps of background work that are retried. kvctl lists them as `info`

An error in the log is a reason to page somebody. So one that the cluster survives is `logged_as` a warning.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from string import Formatter
from typing import Any, NamedTuple

from kvnode import config
from kvnode.protocol.requests import Event, EventPairs
from kvnode.protocol.types import NodeId

DEBUG, INFO, WARNING, ERROR = LEVELS = ("debug", "info", "warning", "error")
_TYPES: dict[str, type] = {"": str, "d": int, "g": float}


class EventType:
    """The declaration of an event. Call it with the values of its fields."""

    def __init__(
        self, name: str, kind: str, level: str, sentence: str, logged_as: str = ""
    ) -> None:
        self.name = name
        self.kind = kind
        self.level = level
        self.log_level = logged_as or level
        self.sentence = sentence
        self.fields = {
            field: _TYPES.get(spec, int) for _, field, spec in parts_of(sentence) if field
        }

    def __repr__(self) -> str:
        return f"<event {self.name}>"

    def __call__(self, **values: str | float) -> Occurrence:
        """An occurrence of this event."""
        assert values.keys() == self.fields.keys(), f"{self} has the fields {list(self.fields)}"
        pairs = []
        for name, convert in self.fields.items():
            value = convert(values[name])
            pairs.append((name, value[: config.TEXT_CHARS_MAX] if convert is str else value))
        return Occurrence(self, tuple(pairs))

    def accepts(self, values: Mapping[str, object]) -> bool:
        """Whether each field has a value of its type. A later release may send more."""
        return all(type(values.get(name)) is wanted for name, wanted in self.fields.items())


class Occurrence(NamedTuple):
    """An event with its values, before it gets a number, a time and a node."""

    type: EventType
    pairs: EventPairs

    @property
    def text(self) -> str:
        """The sentence, for people."""
        return render(self.type.sentence, dict(self.pairs))

    def event(self, number: int, wall_ms: int, node: str) -> Event:
        """The event that a node keeps of this."""
        return Event(
            number=number,
            wall_ms=wall_ms,
            node=NodeId(node),
            kind=self.type.kind,
            text=self.text,
            cause=self.type.name,
            level=self.type.level,
            pairs=self.pairs,
        )


@cache
def parts_of(sentence: str) -> tuple[tuple[str, str, str], ...]:
    """Each literal text of a sentence, with the name and format of the field after it, if any."""
    parts = Formatter().parse(sentence)
    return tuple((literal, name or "", spec or "") for literal, name, spec, _ in parts)


def render(sentence: str, values: Mapping[str, Any]) -> str:
    """Fill in the fields of a sentence."""
    text = ""
    for literal, name, spec in parts_of(sentence):
        text += literal
        if spec not in _TYPES:
            text += f"1 {spec}" if values[name] == 1 else f"{values[name]} {spec}s"
        elif name:
            text += format(values[name], spec)
    return text[: config.TEXT_CHARS_MAX]
