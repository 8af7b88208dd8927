"""Events as lines of text, one line for each fact. Pure functions.

Promises: events are folded as `kvctl events` folds them, by `facts/happenings.py`; a line ends with
the nodes that noticed the fact; the newest line is at the bottom. Never: folds by itself.

    n1: n3: suspect -> down       n2: n3: suspect -> down     ─►     n3 is down  seen by n1,n2
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from kvctl.console.model.view import fault_name, node_list
from kvctl.console.text.figures import clock
from kvctl.console.widgets.tones import Line
from kvctl.facts.happenings import ERROR, REPAIRED, WARNING, Happening, happening, happenings
from kvctl.output import tally
from kvnode.protocol.requests import Event

READ_MAX = 400
"""How many of the newest events are folded for a few lines."""
KIND = 9
"""The width of the column of kinds."""
LEVEL_TONES = {ERROR: "bad", WARNING: "warn"}
FAULT = re.compile(r"(\S+) (\S+) (is (?:in force|over|healed).*)")


def event_text(fact: Happening) -> str:
    """The text of a fact for people. A repair begins with its result, since its end may be cut off."""
    if fact.kind == "fault" and (match := FAULT.fullmatch(fact.text)):
        return f"{match[1]} {fault_name(match[2])} {match[3]}"
    if fact.kind == "repair" and (match := REPAIRED.match(fact.text)):
        return f"repaired {tally(int(match[2]), 'key')} in {fact.text.partition(':')[0]}"
    return fact.text


def event_lines(events: Sequence[Event], room: int) -> list[Line]:
    """Return the newest facts, as many as there is room for."""
    return [_line(one) for one in happenings(events[-READ_MAX:])[-room:]]


def event_line(event: Event) -> Line:
    """Return a single event as a line: `14:03:20 liveness  n3 is down  seen by n1`."""
    return _line(happening(event))


def _line(one: Happening) -> Line:
    told_by = node_list(one.told_by)
    # What `kvctl` did it has not seen, and who lost whom in a split is in the text.
    known = one.told_by == ("kvctl",) or one.text.startswith(f"{told_by} ")
    return (
        (f"{clock(one.at_ms)} ", "dim"),
        (f"{one.kind:<{KIND}.{KIND}} ", "accent"),
        (event_text(one), LEVEL_TONES.get(one.level, "plain")),
        ("" if known else f"  {'seen by ' if one.about else ''}{told_by}", "dim"),
    )
