"""Bad links in the drawn ring. Pure.

Promises: a mark in the middle of each line tells its kind without colour, and an arrow tells the
direction of a one-way link. Never: draws more lines than can be told apart. The node that they share
is marked then.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from itertools import product

from kvctl.console.model.view import node_list
from kvctl.console.text.canvas import XY, Canvas, between
from kvctl.console.widgets.tones import Line
from kvctl.facts.sickness import ClusterSickness, LinkGroup, SickLink
from kvctl.output import show
from kvnode.protocol.availability import DEAD, LOSSY, SLOW

MARKS = {DEAD: "╳", SLOW: "~", LOSSY: "%"}
TONES = {DEAD: "bad", SLOW: "warn", LOSSY: "warn"}
SICK = "!"
"""Stands before the name of a node whose disk is slow, or that several bad links share."""
ARROWS = "→↘↓↙←↖↑↗"
LINES_MAX = 6


def draw_links(canvas: Canvas, sickness: ClusterSickness, places: Mapping[str, XY]) -> None:
    """Join the ends of each bad link whose nodes have a place. Call it after their names are drawn."""
    links = [link for link in sickness.links if places.keys() >= set(link.ends)]
    if len(links) > LINES_MAX:
        links = [group.links[0] for group in sickness.link_groups if not group.is_shared]
        links = [link for link in links if places.keys() >= set(link.ends)][:LINES_MAX]
    for link in links:
        start, end = places[link.sender], places[link.receiver]
        tone = TONES[link.kind]
        canvas.line(start, end, tone, every=2 if link.kind == LOSSY else 1)
        mark = _mark(link, start, end)
        # Between neighbours in a small ring there is room only in the row below or above.
        for below, share in product((0, 1, -1), (0.5, 0.4, 0.6, 0.3, 0.7)):
            spot = between(start, end, share)
            if canvas.is_free(spot, mark, below):
                canvas.label(spot, mark, tone, below)
                break


def _mark(link: SickLink, start: XY, end: XY) -> str:
    mark = MARKS[link.kind]
    if link.both_ways:
        return mark
    angle = math.atan2(end[1] - start[1], end[0] - start[0])
    arrow = ARROWS[round(angle / math.tau * len(ARROWS)) % len(ARROWS)]
    return arrow + mark if end[0] < start[0] else mark + arrow


def caption(sickness: ClusterSickness, width: int) -> str:
    """Say what the marks stand for, as far as there is room. Empty if there are none."""
    parts = [_brief(group) for group in sickness.link_groups]
    disks: dict[str, list[str]] = {}
    for disk in sickness.disks:
        disks.setdefault(sickness.of_node(disk.node), []).append(disk.node)
    parts += [f"{SICK} {what}: {node_list(nodes)}" for what, nodes in disks.items()]
    for shown in range(len(parts), 0, -1):
        more = [f"+{len(parts) - shown}"] if shown < len(parts) else []
        text = ", ".join(parts[:shown] + more)
        if len(text) + 2 <= width or shown == 1:
            return text
    return ""


def _brief(group: LinkGroup) -> str:
    mark, node = MARKS[group.kind], show(group.node)
    if group.is_shared:
        return f"{mark} {group.kind} links {group.direction} {node}"
    link = group.links[0]
    return f"{mark} {group.kind} link {node}{'↔' if link.both_ways else '→'}{show(link.receiver)}"


def link_legend(sickness: ClusterSickness) -> list[Line]:
    """What the marks mean that the ring has now."""
    kinds = {link.kind for link in sickness.links}
    marks = [(MARKS[kind], TONES[kind], f"a {kind} link") for kind in MARKS if kind in kinds]
    if not all(link.both_ways for link in sickness.links):
        marks.append(("→", "plain", "only in this direction"))
    if sickness.disks or any(group.is_shared for group in sickness.link_groups):
        marks.append((SICK, "warn", "a sick node"))
    return [((f"{mark} ", tone), (f" {words}", "dim")) for mark, tone, words in marks]
