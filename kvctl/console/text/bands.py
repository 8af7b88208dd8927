"""Circular bands that are cut into arcs: what every drawn ring is made of. Pure.

Promises: an arc stands for many partitions or keys, and the share of marked arcs is the share of those
that are marked. Never: marks every arc that has a marked member, which would show a sixth as nearly all.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Sequence
from functools import lru_cache

from kvctl.console.text.canvas import Canvas

SAMPLES = (0.125, 0.375, 0.625, 0.875)
"""Where a pixel is probed, in both directions, to find how much of it the band covers."""


@lru_cache(maxsize=32)
def band_pixels(inner: float, outer: float, arcs: int) -> list[tuple[int, int, int, float]]:
    """The pixels between two radii: place, arc, and how much of the pixel is covered."""
    found = []
    span = range(-math.ceil(outer), math.ceil(outer))
    for x in span:
        for y in span:
            if inner - 1 < math.hypot(x + 0.5, y + 0.5) < outer + 1:
                hits = sum(
                    inner <= math.hypot(x + i, y + j) < outer for i in SAMPLES for j in SAMPLES
                )
                turn = math.atan2(x + 0.5, -y - 0.5) / math.tau % 1
                found.append((x, y, int(turn * arcs), hits / len(SAMPLES) ** 2))
    return found


def marked_arcs(marked: Collection[int], total: int, arcs: int) -> dict[int, int]:
    """Arc -> one of its marked members, for as many arcs as are the share of the marked among `total`
    members, and one at least. The arcs with the most marked members are taken.
    """
    inside: dict[int, list[int]] = {}
    for member in sorted(marked):
        inside.setdefault(member * arcs // total, []).append(member)
    # Among equals every third arc or so comes first, so that the marks are spread.
    fullest = sorted(inside, key=lambda arc: (-len(inside[arc]), arc * 0.382 % 1))
    wanted = max(1, round(len(marked) * arcs / total))
    return {arc: inside[arc][len(inside[arc]) // 2] for arc in sorted(fullest[:wanted])}


def stand_ins(marked: Collection[int], total: int, arcs: int) -> list[int]:
    """For each arc the member that it shows: a marked one in the `marked_arcs`, and else another."""
    chosen, shown = marked_arcs(marked, total, arcs), []
    for arc in range(arcs):
        members = range(-(-arc * total // arcs), -(-(arc + 1) * total // arcs))
        others = (member for member in members if member not in marked)
        shown.append(chosen[arc] if arc in chosen else next(others, members[0]))
    return shown


def fair_sample(firsts: Sequence[int], arcs: int, before: Sequence[int] = ()) -> list[int]:
    """For each arc one of its partitions, so that each first owner has about its share of the arcs.

    An earlier sample changes only for a node with under half of its share, so that old nodes do not
    trade arcs in a join.
    """
    each, owned = len(firsts) // arcs, Counter(firsts)
    shown = list(before or range(0, len(firsts), each))
    drawn = Counter(firsts[partition] for partition in shown)
    for node, count in owned.items():
        least = (count // each + 1) // 2 if before else count // each
        for _ in range(least - drawn[node]):
            givers = {
                p: firsts[shown[p // each]] for p, first in enumerate(firsts) if first == node
            }
            surplus, partition = max((drawn[g] * each - owned[g], p) for p, g in givers.items())
            if surplus > 0:
                drawn.update({node: 1, givers[partition]: -1})
                shown[partition // each] = partition
    return shown


def draw_lanes(
    canvas: Canvas, x: int, y: int, radii: tuple[int, int], lanes: Sequence[Sequence[str]]
) -> None:
    """Draw bands inside each other between two radii, the first one outermost. Each has a tone for each
    of its arcs; an empty tone leaves a gap.
    """
    inner, outer = radii
    for dx, dy, arc, cover in band_pixels(inner, outer, len(lanes[0])):
        depth = (outer - math.hypot(dx + 0.5, dy + 0.5)) / (outer - inner)
        tone = lanes[min(max(0, int(depth * len(lanes))), len(lanes) - 1)][arc]
        if tone and cover > 0.5:
            canvas.pixels[x + dx, y + dy] = tone
