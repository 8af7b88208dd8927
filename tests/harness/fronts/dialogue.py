"""Dialogues that a real server once had with a client, as text: what was sent, and what came back.

    > GET a
    < $1\\r\\nx\\r\\n

A line of what was sent ends with CR and LF, which the text leaves out. Other bytes that are no plain
characters stand as escapes.
"""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple


class Exchange(NamedTuple):
    """One request and its reply."""

    sent: bytes
    answered: bytes


def _bytes(text: str) -> bytes:
    return text.encode("latin-1").decode("unicode_escape").encode("latin-1")


def read_dialogue(path: Path) -> list[Exchange]:
    """The exchanges of a file, in their order."""
    lines = path.read_text("ascii").splitlines()
    return [
        Exchange(_bytes(sent.removeprefix("> ")) + b"\r\n", _bytes(answered.removeprefix("< ")))
        for sent, answered in zip(lines[::2], lines[1::2], strict=True)
    ]
