"""A frame or a stored record changes only with a new number, and clients' frames only grow."""

from __future__ import annotations

import enum
from pathlib import Path
from typing import Any

import pytest
from msgspec import defstruct

from tests.releases import layouts

NAMES = (*layouts.NUMBERED, "clients")


@pytest.mark.parametrize("name", NAMES)
def test_the_layout_is_the_recorded_one(name: str) -> None:
    """`make layouts` records a change that keeps the promises, and refuses any other."""
    old, new = layouts.read(layouts.recorded(name)), layouts.current(name)
    assert layouts.refusals(name, old, new) == []
    assert layouts.differences(old, new) == [], "if this is meant, run: make layouts"


class Color(enum.IntEnum):
    """The values of a field."""

    RED = 1


def message(*fields: tuple[Any, ...]) -> layouts.Layout:
    """The layout of one message with these fields."""
    return layouts.layout_of({"3": defstruct("Put", fields, array_like=True, tag=3)})


KEY, TTL, COLOR = ("key", bytes), ("ttl", int, 0), ("color", Color | None, None)


@pytest.mark.parametrize(
    ("fields", "served"),
    [
        ((KEY, TTL, COLOR, ("more", tuple[int, str], (0, ""))), True),
        ((("key", bytes, b""), TTL, COLOR), True),
        ((KEY, ("more", int, 0), TTL, COLOR), False),
        ((KEY, TTL), False),
        ((("key", str), TTL, COLOR), False),
        ((KEY, ("ttl", int, 1), COLOR), False),
        ((KEY, ("ttl", int), COLOR), False),
        ((KEY, TTL, ("color", enum.IntEnum("Color", {"RED": 2}) | None, None)), False),
    ],
)
def test_a_message_of_clients_may_only_gain_optional_fields_at_its_end(
    fields: tuple[Any, ...], served: bool
) -> None:
    """Each of these changes is noticed, and only the harmless ones can be recorded."""
    old, new = message(KEY, TTL, COLOR), message(*fields)
    assert layouts.differences(old, new)
    assert (not layouts.breaks(old, new)) == served


def test_a_new_field_without_a_default_breaks_clients() -> None:
    """Their frames lack it."""
    assert layouts.breaks(message(KEY), message(KEY, ("more", int)))


@pytest.mark.parametrize("name", layouts.NUMBERED)
def test_a_change_cannot_be_recorded_under_a_released_number(name: str) -> None:
    """Under the next one it can."""
    number = layouts.released(name)
    old = {"number": str(number), **message(KEY)}
    assert layouts.refusals(name, old, {"number": str(number), **message(KEY, TTL)})
    assert not layouts.refusals(name, old, {**layouts.current(name), "number": str(number + 1)})


def test_the_next_protocol_keeps_what_the_last_release_says(tmp_path: Path) -> None:
    """Or the two could not be members of one cluster. The release after the next is free of it."""
    first, second = tmp_path / "first", tmp_path / "second"
    for release, number, layout in ((first, 2, message(KEY, TTL)), (second, 3, message(KEY))):
        release.mkdir()
        (release / "manifest.json").write_text(f'{{"protocol": {number}}}')
        layouts.write(release / "protocol.txt", layout)
    assert not layouts.cannot_roll([first], message(KEY, TTL, COLOR), oldest=2)
    assert "members of first break" in layouts.cannot_roll([first], message(KEY), oldest=2)[0]
    assert "must stay 2" in layouts.cannot_roll([first], message(KEY, TTL), oldest=3)[0]
    assert not layouts.cannot_roll([first, second], message(KEY), oldest=3)
