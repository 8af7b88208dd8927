"""A change of members, drawn: every copy of the ring before it, and after it. Pure.

Promises: a ring has one lane for each copy of a partition; a copy that stays has the same place and
colour in both rings; the bright share of the cells is the share of the copies that move. Never: shows
which owner is first: the ring screen does.

    before: the copies that will go are bright         after: the same cells, in their takers' colours
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kvctl.console.text import cells
from kvctl.console.text.bands import draw_lanes, stand_ins
from kvctl.console.text.canvas import Canvas
from kvctl.console.text.ringpicture import RADIUS_MIN, RingStyle
from kvctl.console.widgets.tones import COLOURS, Line
from kvctl.facts.shape import transfers
from kvctl.render.merkle import counted
from kvnode.protocol.ring import Ring

ARCS_MAX = 64
STAYS = 40
"""How bright a copy is that stays, in percent."""


class CopyPlace(NamedTuple):
    """Who has one copy of a partition before and after; empty where there is no such copy."""

    before: str
    after: str


def places_of(ring: Ring) -> list[list[CopyPlace]]:
    """For each partition the places of its copies. A taker has the place of its giver."""
    places = [[CopyPlace(node, node) for node in ring.owner_ids(p)] for p in range(ring.q)]
    for move in transfers(ring):
        own, place = places[move.partition], CopyPlace(move.giver or "", move.taker or "")
        if move.giver is None:
            own.append(place)
        else:
            own[own.index(CopyPlace(move.giver, move.giver))] = place
    return places


def change_lines(ring: Ring, style: RingStyle, done: float | None = None) -> list[Line]:
    """Draw the moves of a ring; or all its copies, if it has none. `done` is the share of the moves
    that has been made, once they have begun: the left ring shows that many as made.
    """
    radius, arcs = _measures(ring, style)
    if radius < RADIUS_MIN:
        return [(("too small for the ring", "dim"),)]
    places = places_of(ring)
    shown = stand_ins({move.partition for move in ring.moves}, ring.q, arcs)
    moving = [p for p in shown if any(place.before != place.after for place in places[p])]
    made = moving[: int((done or 0) * len(moving))]
    stages = {"before" if done is None else "now": made, "after": moving} if moving else {"": []}
    canvas, width = Canvas(style.width, style.height), style.width // len(stages)
    depth = max(len(places[p]) for p in shown)
    radii = (radius - min(radius - 3, max(3, depth * round(radius / 7))), radius)
    for at, (title, arrived) in enumerate(stages.items()):
        rows = [_tones(ring, places[p], style, arrived=p in arrived) for p in shown]
        lanes = [[row[lane] if lane < len(row) else "" for row in rows] for lane in range(depth)]
        x = at * width + width // 2
        draw_lanes(canvas, x, style.height, radii, lanes)
        canvas.label((x, style.height), title, "bright")
    if moving:
        canvas.label((width, style.height), "►", "bright")
    return canvas.lines()


def cell_text(ring: Ring, style: RingStyle) -> str:
    """Say what a lane and a cell stand for."""
    each = ring.q // _measures(ring, style)[1]
    return f"a row is a copy, a cell {counted(each, 'partition')}"


def _measures(ring: Ring, style: RingStyle) -> tuple[int, int]:
    """The radius of a ring, and the number of its arcs."""
    radius = min(style.height, style.width // (4 if ring.moves else 2) - 1)
    radius -= radius > 2 * RADIUS_MIN  # a margin, where there is room for one
    return radius, min(ring.q, ARCS_MAX, 1 << max(4, (2 * max(0, radius)).bit_length() - 1))


def _tones(
    ring: Ring, places: Sequence[CopyPlace], style: RingStyle, *, arrived: bool
) -> list[str]:
    """The tone of each copy of a partition. Where nodes have no colours, givers and takers have."""
    nodes = [member.id for member in ring.members]
    coloured = (style.colour or not ring.moves) and len(nodes) <= len(COLOURS)
    colours: Mapping[str, str] = cells.colours(nodes)
    tones = []
    for before, after in places:
        node = after if arrived else before
        if not node:
            tones.append("")
        elif before != after:
            tones.append(colours[node] if coloured else "plain" if arrived else "plain/55")
        elif not coloured:
            tones.append("plain/20")
        else:
            tones.append(
                f"{colours[node]}/{STAYS}" if ring.moves and style.shades else colours[node]
            )
    return tones
