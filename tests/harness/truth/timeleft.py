"""The times left that the overview has shown during a repair, against the time of its end."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

FACTOR, SLACK_S = 2, 5.0
ONE_WRONG_IN = 10
"""One sample in so many may be outside that bound."""
LEFT = re.compile(r"about (?:(\d+)m)?(\d+)s left")


class Shown(NamedTuple):
    """The last line of the panel Merkle repair, and the keys that were still healing then."""

    at_s: float
    line: str
    keys_left: int


def judged(samples: Sequence[Shown], ended_s: float) -> list[Shown]:
    """The samples from a quarter of the way on, in time and in keys."""
    if not samples:
        return []
    first = samples[0]
    return [
        shown
        for shown in samples
        if 4 * (shown.at_s - first.at_s) >= ended_s - first.at_s
        and 4 * shown.keys_left <= 3 * first.keys_left
    ]


def wrong_times(samples: Sequence[Shown], ended_s: float) -> Iterator[str]:
    """Times that are off by more than `FACTOR` and `SLACK_S`. Only the last seconds may have none."""
    for shown in judged(samples, ended_s):
        true_s, found = ended_s - shown.at_s, LEFT.search(shown.line)
        said_s = 60 * int(found[1] or 0) + int(found[2]) if found else 0
        if abs(said_s - true_s) > SLACK_S and not true_s / FACTOR <= said_s <= true_s * FACTOR:
            yield f"{true_s:.1f} s before the end of the repair, the panel said: {shown.line}"


def check_times(samples: Sequence[Shown], ended_s: float) -> int:
    """Raises `AssertionError` with all samples if too many are wrong. Returns how many were judged."""
    wrong = list(wrong_times(samples, ended_s))
    course = [f"{s.at_s - ended_s:6.1f} s {s.keys_left:4} keys  {s.line}" for s in samples]
    count = len(judged(samples, ended_s))
    assert len(wrong) <= math.ceil(count / ONE_WRONG_IN), "\n".join((*wrong, *course))
    return count
