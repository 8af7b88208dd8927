"""Reading back what was acknowledged: a read that fails is no write that is lost."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from kvctl_demo.readback import read_back

from kvctl import Item, KvError, Unavailable
from kvnode.protocol.types import Version, encode_record

WRITTEN = {b"kept": b"1", b"gone": b"2", b"other": b"3", b"cut off": b"4"}


def item(key: bytes, *values: bytes) -> Item:
    """What a key holds."""
    versions = tuple(Version(actor=i, time=1, past={}, value=v) for i, v in enumerate(values))
    return Item(key, encode_record(versions) if versions else b"")


class Answers:
    """A client that gives these answers, each time the next ones."""

    def __init__(self, *answers: dict[bytes, Item | KvError]) -> None:
        self._answers = list(answers)

    def get_many(self, keys: Iterable[bytes], **_: object) -> dict[bytes, Item | KvError]:
        """The next answers."""
        told = self._answers.pop(0)
        assert set(told) == set(keys)
        return told


FIRST: dict[bytes, Item | KvError] = {
    b"kept": item(b"kept", b"1"),
    b"gone": item(b"gone"),
    b"other": item(b"other", b"another"),
    b"cut off": Unavailable("r=2 cannot be met"),
}


def back(*answers: dict[bytes, Item | KvError], **how: Any) -> Any:
    """What is made of these answers."""
    return read_back(Answers(*answers), WRITTEN, **how)  # type: ignore[arg-type]


def test_a_read_that_failed_is_told_apart_from_a_write_that_is_lost() -> None:
    """Both are counted, and each says why."""
    found = back(FIRST)

    assert found.counts == "3 read back, 2 lost, 1 could not be read"
    assert set(found.lost) == {b"gone", b"other"} and set(found.unread) == {b"cut off"}
    assert "1 could not be read: Unavailable: r=2 cannot be met" in str(found)
    assert not found.whole


def test_with_patience_only_what_could_not_be_read_is_asked_again() -> None:
    """What has been seen to be lost stays lost."""
    found = back(FIRST, {b"cut off": item(b"cut off", b"4")}, patience_s=60.0)

    assert found.counts == "4 read back, 2 lost, 0 could not be read"


def test_all_is_whole_only_if_each_write_was_seen() -> None:
    """A failed read does not show that a write is there, either."""
    there = {key: item(key, value) for key, value in WRITTEN.items()}

    assert back(there).whole
    assert not back(there | {b"kept": Unavailable("nobody is there")}).whole
