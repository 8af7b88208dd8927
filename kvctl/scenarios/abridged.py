"""The commands of demos and labs and their output, without what a reader does not need. Pure.

Promises: only ids, timestamps, digests and the ends of contexts are left out. Never: changes what a
claim or a condition is checked against.
"""

from __future__ import annotations

import re
from itertools import takewhile

from kvctl.output import aligned

HIDDEN_COLUMNS = {"ID", "SINCE", "AT", "PID", "PLAN", "CONTEXT", "TOOK_MS"}
_TIMESTAMP = r"\d{4}-\d\d-\d\dT[\d:.]+Z"
_NOISE = re.compile(
    rf"(,? at|  )? ?{_TIMESTAMP}|  digest \S+|(?<=^Plan) [0-9a-f]{{12}}"
    r"|(?:(?<=Z  )|(?<=^  ))[0-9a-f]{16}  "
)
_CONTEXT = re.compile(r"\b(c1\.[\w-]{6})[\w-]{12,}")
_HEADER = re.compile(r"[A-Z_ ]+")


def short_contexts(text: str) -> str:
    """The text with only the beginning of each context."""
    return _CONTEXT.sub(r"\1…", text)


def abridged(output: str) -> list[str]:
    """The lines of a command's output."""
    lines = output.rstrip().splitlines()
    for start in range(len(lines)):
        if _HEADER.fullmatch(lines[start]) and HIDDEN_COLUMNS.intersection(_cells(lines[start])):
            table = _narrowed(lines[start:])
            lines[start : start + len(table)] = table
    return [short_contexts(_NOISE.sub("", line)) for line in lines]


def _narrowed(lines: list[str]) -> list[str]:
    """The table with which these lines begin, without its hidden columns."""
    header = _cells(lines[0])
    rows = takewhile(lambda row: len(row) == len(header), map(_cells, lines))
    kept = [index for index, name in enumerate(header) if name not in HIDDEN_COLUMNS]
    columns, *body = ([row[index] for index in kept] for row in rows)
    return list(aligned(columns, body, frozenset()))


def _cells(line: str) -> list[str]:
    return re.split(r" {2,}", line.strip())
