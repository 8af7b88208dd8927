"""The ring, drawn as a circle with its nodes. Pure.

Promises: slot 0 is at the top, and slots grow clockwise; each arc has the colour of the first owner of
one of its partitions, by fair shares; the red share of the ring is the share without a quorum, and
one arc at least; without colour, letters and shapes say the same.
Never: gives the place of a node a meaning: it owns arcs all around.

    outside   the letters of the arcs, the mark of a key, a thin arc for each replica that moves
    band      the arcs; dark where the first owner is out of reach, thick and red without a quorum
    inside    the nodes, the way of a key, hints on their way, bad links (`ringlinks.py`)

While the network is split, each side has a ring of its own, as that side sees it. Where there is
room for one ring only, the nodes stand by sides, and the ring is cut between those.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from itertools import pairwise, product
from typing import NamedTuple

from kvctl.console.model.view import node_list
from kvctl.console.text.bands import band_pixels, fair_sample, marked_arcs
from kvctl.console.text.canvas import XY, Canvas, between
from kvctl.console.text.figures import count
from kvctl.console.text.ringlinks import SICK, caption, draw_links
from kvctl.console.text.ringscene import FALLBACK, OUT, OWNER, RingScene, Stop
from kvctl.console.widgets.tones import Line, fit, width_of
from kvctl.facts.health import UP, reached
from kvctl.output import show
from kvctl.render.merkle import counted
from kvnode.protocol.availability import ReachTable, mask_of, set_bits

RADIUS_MIN, NAMES_RADIUS_MIN = 7, 11
SIDE_CELLS_MIN = 24
"""The least width of the ring of one side."""
MARGIN = 2
"""Pixels around the band, for what is drawn outside it."""
CARD = 14
"""The width of the text beside the ring that describes a node."""
NAME_MAX = 8
NAME_SHIFTS = 0, -1, 1, -2, 2, -3, 3
"""The rows by which the name of a key may move, so that it covers no description of a node."""
NAME_ROOM_MIN = 4
"""With fewer cells for each node, a ring beside a table has dots in place of names."""
ARC_PIXELS_MIN = 2.3
ARCS_A_NODE = 7
"""More arcs than this for each node look like noise. Up to nine nodes have 32, so that a join does not
cut the ring anew."""
PHASES = 3
"""Frames after which hints on their way are at the same places again."""


class RingStyle(NamedTuple):
    """How a picture is drawn."""

    width: int
    height: int
    colour: bool = True
    phase: int = 0
    shades: bool = True
    """Whether the terminal has shades of a colour, with which edges are smoothed."""
    bare: bool = False
    """Whether a table beside the ring names the nodes, so that a small ring need not name all."""


class Circle(NamedTuple):
    """Where one ring stands, and who sees it."""

    x: int
    y: int
    radius: int
    nodes: Sequence[str]
    reach: frozenset[str]

    @property
    def inner(self) -> float:
        """The radius of the inner edge of the band."""
        return self.radius - max(2, round(self.radius * 0.16))

    def at(self, turn: float, radius: float) -> XY:
        """The point at a share of a whole turn, clockwise from the top."""
        angle = turn * math.tau
        return self.x + radius * math.sin(angle), self.y - radius * math.cos(angle)

    def turn_of(self, node: str) -> float:
        """The direction in which a node stands."""
        return (self.nodes.index(node) + 0.5) / len(self.nodes)

    def place_of(self, node: str) -> XY:
        """The middle of the cell in which a node stands."""
        share = 0 if len(self.nodes) == 1 else 0.62 if len(self.nodes) < 9 else 0.74
        x, y = self.at(self.turn_of(node), self.inner * share)
        return round(x), y // 2 * 2 + 1


def ring_lines(scene: RingScene, style: RingStyle) -> list[Line]:
    """Draw the ring, or one ring for each side of a split."""
    canvas = Canvas(style.width, style.height)
    circles = _circles(scene, style)
    if circles[0].radius < RADIUS_MIN:
        return [(("too small for the ring", "dim"),)]
    for circle in circles:
        cards = len(circles) == 1 and circle.x - circle.radius - MARGIN >= CARD
        way = scene.way(circle.reach)
        _band(canvas, scene, circle, style, _lost(scene, circle, by_side=len(circles) > 1))
        if len(circles) == 1:
            _cuts(canvas, scene, circle)
        if not scene.sickness:  # the lines of hints would be taken for bad links
            _hints(canvas, scene, circle, style.phase)
        if cards:  # first, so that the name of the key can avoid them
            _cards(canvas, scene, circle, way)
        for partition in scene.hot:
            at = circle.at((partition + 0.5) / scene.ring.q, (circle.inner + circle.radius) / 2)
            canvas.label(at, f" ▲ p{partition} ", "ground on warn")
        _way(canvas, scene, circle, way, style.width // len(circles), has_cards=cards)
        _badges(canvas, scene, circle, style, notes=None if cards else way)
        draw_links(canvas, scene.sickness, {node: circle.place_of(node) for node in circle.nodes})
        if (
            not cards
            and len(circles) == 1
            and not (style.bare and circle.radius <= NAMES_RADIUS_MIN)
        ):
            _side_numbers(canvas, scene, circle)
    if len(circles) > 1:
        _sides(canvas, scene, circles)
    return canvas.lines()


def node_at(scene: RingScene, style: RingStyle, x: int, row: int) -> str:
    """The node that stands nearest to a cell; empty if none is drawn."""
    places = {node: c.place_of(node) for c in _circles(scene, style) for node in c.nodes}
    return min(places, key=lambda node: math.dist(places[node], (x + 0.5, 2 * row + 1)), default="")


def arcs_of(scene: RingScene, radius: int) -> int:
    """Into how many arcs a ring of this size is cut."""
    fitting = int(math.tau * radius / (1.1 if scene.large else ARC_PIXELS_MIN))
    wanted = min(fitting, ARCS_A_NODE * max(5, len(scene.nodes)))
    return min(scene.ring.q, 1 << max(4, wanted.bit_length() - 1))


def scale_text(scene: RingScene, style: RingStyle) -> str:
    """Say what the marks of bad links and disks stand for, or else what an arc does."""
    if scene.sickness:
        return caption(scene.sickness, style.width)
    each = scene.ring.q // arcs_of(scene, _circles(scene, style)[0].radius)
    text = f"an arc is {counted(each, 'partition')} of {scene.ring.q}"
    return text if len(text) + 2 <= style.width else f"arc: {counted(each, 'partition')}"


def flowing(scene: RingScene) -> bool:
    """Whether hints are being delivered, so that the picture moves."""
    return any(held.hints.reachable and held.hints.count for held in scene.view.hints)


def _circles(scene: RingScene, style: RingStyle) -> list[Circle]:
    sides = scene.view.quorums.sides
    if len(sides) < 2 or style.width // len(sides) < SIDE_CELLS_MIN:
        radius = min(style.height, style.width // 2) - MARGIN
        beside = style.width // 2 - MARGIN - CARD
        radius = beside if radius * 0.8 <= beside < radius else radius
        if style.bare and radius < NAMES_RADIUS_MIN:
            radius += 1  # the names inside need the room more than the marks outside
        nodes = sorted(scene.named, key=lambda node: _side_of(scene, node))
        return [Circle(style.width // 2, style.height, radius, nodes, scene.live)]
    reach = reached(scene.ring, scene.view.sample.reports)
    width = style.width // len(sides)
    radius = min(style.height - 3, width // 2 - 1) - MARGIN
    return [
        Circle(
            x=i * width + width // 2,
            y=style.height - 3,
            radius=radius,
            nodes=[node for node in scene.named if node in side.nodes],
            reach=frozenset(scene.nodes[at] for at in set_bits(reach[scene.index[side.nodes[0]]])),
        )
        for i, side in enumerate(sides)
    ]


def _side_of(scene: RingScene, node: str) -> int:
    """The number of a node's side; 0 if it is on none."""
    return (scene.rows[node].side or 0) if node in scene.rows else 0


def _cuts(canvas: Canvas, scene: RingScene, circle: Circle) -> None:
    """Cut the ring from its middle outwards, between neighbours on different sides of a split."""
    sides = [_side_of(scene, node) for node in circle.nodes]
    turns = [at / len(sides) for at, side in enumerate(sides) if side != sides[at - 1]]
    if scene.view.quorums.split and not turns:  # the other side has no named node
        turns = [0.0]
    for turn in turns:
        for radius in range(int(circle.inner) - 1, circle.radius + MARGIN):
            x, y = circle.at(turn, radius)
            for dx, dy in product((-1, 0, 1), repeat=2):
                canvas.pixels.pop((int(x + dx), int(y + dy)), None)
        canvas.line((circle.x, circle.y), circle.at(turn, circle.radius + MARGIN), "red")
        canvas.label(circle.at(turn, circle.radius - 1), "╳", "bad")


def _band(
    canvas: Canvas, scene: RingScene, circle: Circle, style: RingStyle, lost: Sequence[int]
) -> None:
    arcs, colour = arcs_of(scene, circle.radius), style.colour
    each = scene.ring.q // arcs
    firsts, size = [owners[0] for owners in scene.ring.owners], (scene.ring.q, arcs)
    scene.samples[size] = fair_sample(firsts, arcs, scene.samples.get(size, ()))
    shown = list(scene.samples[size])
    if scene.large:  # a node has few partitions, and each of them counts
        own = scene.index[scene.selected]
        for partition, owners in enumerate(scene.ring.owners):
            if own in owners and scene.ring.owners[shown[partition // each]][0] != own:
                shown[partition // each] = partition
    red = set(marked_arcs(lost, scene.ring.q, arcs))
    if scene.partition is not None:
        shown[scene.partition // each] = scene.partition
        (red.add if scene.partition in lost else red.discard)(scene.partition // each)
    looks = [_look(scene, circle, partition, colour=colour) for partition in shown]
    smooth = colour and style.shades
    for x, y, arc, cover in band_pixels(circle.inner, circle.radius, arcs):
        tone, percent = looks[arc]
        if not colour and percent < 50:
            if cover > 0.5 and (percent > 30 or (x + y) % 2):
                canvas.dot((circle.x + x + 0.5, circle.y + y + 0.5), "dim")
        elif cover > (0.2 if smooth else 0.5):
            edge = 1 if cover > 0.7 or not smooth else 0.65 if cover > 0.45 else 0.3
            edge *= 0.6 if red and smooth and percent == 100 else 1
            canvas.pixels[circle.x + x, circle.y + y] = f"{tone}/{round(percent * edge)}"
    for x, y, arc, cover in band_pixels(circle.inner - 1, circle.radius + 1, arcs) if red else ():
        if arc in red and cover > 0.5:
            canvas.pixels[circle.x + x, circle.y + y] = "red"
    for arc, partition in enumerate(shown):
        taker = scene.takers.get(partition)
        # One copy of the partition moves, and so the thin arc has that share of its length.
        for i in range(round(8 / scene.ring.n) if taker else 0):
            for radius in (circle.radius + 1.2, circle.radius + 1.7):
                canvas.dot(circle.at((arc + i / 8) / arcs, radius), scene.colour(taker or ""))
        if not colour and (arc in red or not (scene.large or taker or arc % (arcs // 32 or 1))):
            first = scene.ring.owner_ids(partition)[0]
            at = circle.at((arc + 0.5) / arcs, circle.radius + 1.4)
            tone = "bad" if arc in red else "plain" if first in circle.reach else "dim"
            canvas.label(at, "!" if arc in red else scene.letter(first), tone)


def _look(scene: RingScene, circle: Circle, partition: int, *, colour: bool) -> tuple[str, int]:
    """The tone of the arc of a partition, and how bright it is, in percent."""
    owners = scene.ring.owner_ids(partition)
    node, percent = str(owners[0]), 100
    if scene.selected and node != scene.selected:
        node, percent = (scene.selected, 45) if scene.selected in owners else (node, 22)
    if node not in circle.reach and node == scene.selected:
        return "bad", percent * 3 // 5  # dark would be lost among the rest
    if node not in circle.reach:
        return "plain", 14 if percent > 22 else 6
    if percent == 22:
        return "plain", percent
    return scene.colour(node) if colour else "plain", percent


def _lost(scene: RingScene, circle: Circle, *, by_side: bool) -> Sequence[int]:
    """The partitions without a quorum: anywhere, or on the side of this ring."""
    if not by_side:
        return scene.view.quorums.lost_partitions
    table = ReachTable.among(mask_of(scene.index[node] for node in circle.reach))
    return [p for p, state in enumerate(table.states(scene.ring.owners)) if state.is_lost]


def _hints(canvas: Canvas, scene: RingScene, circle: Circle, phase: int) -> None:
    """Join each node that keeps hints to their owner. Hints that are delivered move along."""
    for held in scene.view.hints:
        owner = held.hints.owner
        if not held.hints.count or not {held.holder, owner} <= set(circle.nodes):
            continue
        start, end = circle.place_of(held.holder), circle.place_of(owner)
        if held.hints.reachable:
            canvas.line(start, end, scene.colour(owner) + "/55")
            beads = max(1, round(math.dist(start, end) / 7))
            for bead in range(beads):
                x, y = between(start, end, (bead + phase % PHASES / PHASES) / beads)
                canvas.text(int(x), int(y // 2), "●", scene.colour(owner))
        elif scene.partition is None and not scene.view.quorums.split:
            canvas.line(start, end, "warn/80", every=2)


def _way(
    canvas: Canvas,
    scene: RingScene,
    circle: Circle,
    way: Sequence[Stop],
    width: int,
    *,
    has_cards: bool,
) -> None:
    """Mark the key, and join its place to the nodes that a write goes to. The name of the key stays
    within the `width` that this ring has.
    """
    if scene.partition is None:
        return
    turn = (scene.partition + 0.5) / scene.ring.q
    if scene.key:  # at the edge of its arc it would seem to belong to the next one
        arcs = arcs_of(scene, circle.radius)
        turn = (int(turn * arcs) + 0.5) / arcs
    start, hub = circle.at(turn, circle.inner - 1), (circle.x, circle.y // 2 * 2 + 1)
    # The line to the middle bends through the nearest gap between two nodes.
    gaps = max(1, len(circle.nodes))
    bend = circle.at(round(turn * gaps) / gaps, circle.inner * 0.75)
    curve = [
        between(between(start, bend, i / 8), between(bend, hub, i / 8), i / 8) for i in range(9)
    ]
    for here, there in pairwise(curve):
        canvas.line(here, there, "plain")
    for stop in way:
        if stop.node in circle.nodes and stop.role != FALLBACK:
            tone = "faint" if stop.role == OUT else scene.colour(stop.node)
            canvas.line(hub, circle.place_of(stop.node), tone, 1 if stop.role == OWNER else 2)
    canvas.label(start, "◆", "bright")
    canvas.label(hub, "◆", "bright")
    name = _short(show(scene.key), 14) if scene.key else f"p{scene.partition}"
    x, y = circle.at(turn, circle.radius + 1)
    x += math.sin(turn * math.tau) * (width_of(name) / 2 + 1)
    leeway = max(0, (width - width_of(name)) // 2 - 3)
    x = min(max(x, circle.x - leeway), circle.x + leeway) if width < canvas.width else x
    at, text = (x, min(max(y, 0), 2 * canvas.height - 1)), f" {name} "
    shifts = NAME_SHIFTS if has_cards else ()
    below = next((rows for rows in shifts if canvas.is_free(at, text, rows)), 0)
    canvas.label(at, text, "ground on plain", below)


def _badges(
    canvas: Canvas, scene: RingScene, circle: Circle, style: RingStyle, notes: Sequence[Stop] | None
) -> None:
    """Name the nodes. With `notes` there are no cards, and the most urgent fact is below each name."""
    room = circle.inner * 4 / max(1, len(circle.nodes))
    roles = {stop.node: stop.words for stop in notes or () if not style.bare}
    for node in sorted(circle.nodes, key=lambda node: node == scene.marked):  # that one on top
        pointer = "▸" if node == scene.marked else ""
        at, (state, tone) = circle.place_of(node), scene.state(node)
        name = _short(show(node), max(3, min(NAME_MAX, int(room))))
        if not style.colour and not scene.large:
            name = f"{scene.letter(node)}:{name}" if room > 6 else scene.letter(node)
        is_sick = node in circle.reach and bool(scene.sickness.of_node(node))
        if is_sick:
            canvas.label(at, f"{pointer}{SICK}{name}", "warn")
        elif style.bare and style.colour and room < NAME_ROOM_MIN and not pointer:
            is_up = node in circle.reach
            canvas.label(at, "●" if is_up else "×", scene.colour(node) if is_up else tone)
        elif node in circle.reach:
            mark = pointer or (" " if room > 5 else "")
            text, look = f"{mark}{name}{' ' * bool(mark)}", f"ground on {scene.colour(node)}"
            canvas.label(
                at,
                text,
                look if style.colour and not (pointer and style.bare) else "ground on plain",
            )
        elif node in scene.rows:
            canvas.label(at, f"{pointer}×{name}", tone)
        else:
            tone = scene.colour(node)  # that of the arcs which it will take
            canvas.label(at, f"+{name}", tone)
        hints = scene.hints(node)
        if hints and circle.inner <= 16:  # a bare number must be the one in the table of nodes
            kept = scene.rows[node].point.hints
            hints = count(kept) if kept else ""
        hints = "" if scene.view.quorums.split else hints  # they stand below each side
        hints = "" if scene.sickness.links else hints  # the marks of the links need the room
        if is_sick and (scene.sickness.links or circle.inner <= NAMES_RADIUS_MIN):
            state = ""  # the caption has it
        note = roles.get(node) or (state if state != UP else hints)
        if notes is not None and room > 7 and note:
            canvas.label(at, note, "plain" if node in roles else "warn" if state == UP else tone, 1)
    if scene.large:
        rest = len(circle.reach.difference(circle.nodes))
        below = 0 if len(circle.nodes) != 1 and scene.partition is None else 2
        canvas.label((circle.x, circle.y), f"{rest} more up", "dim", below)


def _side_numbers(canvas: Canvas, scene: RingScene, circle: Circle) -> None:
    """Say above each node on which side of a split it is."""
    for node in circle.nodes:
        row = scene.rows.get(node)
        if row is not None and row.side is not None:
            text = f"side {row.side}" if len(circle.nodes) < circle.inner * 0.6 else str(row.side)
            canvas.label(circle.place_of(node), text, "bright", -1)


def _cards(canvas: Canvas, scene: RingScene, circle: Circle, way: Sequence[Stop]) -> None:
    """Describe each node beside the ring, in its direction."""
    stops = {stop.node: stop for stop in way}
    half = (len(circle.nodes) + 1) // 2
    for right, nodes in ((True, circle.nodes[:half]), (False, circle.nodes[half:][::-1])):
        pitch = canvas.height / max(1, len(nodes))
        for i, node in enumerate(nodes):
            lines = _card(scene, node, stops.get(node))[: max(1, int(pitch))]
            row = max(0, round((i + 0.5) * pitch - 1.5)) if pitch >= 3 else int(i * pitch)
            rise = min(abs(2 * y + 1 - circle.y) for y in range(row, row + max(3, len(lines))))
            edge = round(math.sqrt(max(0, (circle.radius + MARGIN) ** 2 - rise**2))) + 2
            edge = min(max(edge, circle.radius * 2 // 3), circle.radius + MARGIN)
            x = circle.x + edge + 1 if right else circle.x - edge - CARD
            for below, line in enumerate(lines):
                at = x
                for text, tone in line:
                    canvas.text(at, row + below, text, tone)
                    at += width_of(text)


def _card(scene: RingScene, node: str, stop: Stop | None) -> list[list[tuple[str, str]]]:
    state, tone = scene.state(node)
    row = scene.rows.get(node)
    name = _short(show(node), max(3, CARD - 4 - len(state)))
    mark = "●" if node in scene.live else "+" if row is None else "×"
    lines = [[(f"{mark} {name} ", scene.colour(node)), (state, tone)]]
    if state == scene.sickness.of_node(node):
        name = _short(show(node), CARD - 3)
        lines = [[(f"{SICK} {name}", scene.colour(node))], [(f"  {state}", tone)]]
    if stop is not None:
        words = stop.phrase("hint")
        lines.append(
            [("◆ " + _short(words, CARD - 3), "dim" if stop.role == FALLBACK else "bright")]
        )
    if row is not None and row.side is not None:
        lines.append([(f"  side {row.side}", "bright")])
    if scene.hints(node):
        lines.append(
            [(f"{scene.hints(node):>{min(CARD - 1, len(scene.hints(node)) + 2)}}", "warn")]
        )
    gains = scene.gains(node)
    if gains:
        lines.append([(f"  takes {count(gains)}", "accent")])
    if row is not None and row.current is not None:
        keys = row.current.keys
        lines.append([(f"  {count(keys)} key{'s' * (keys != 1)}", "dim")])
    return lines


def _sides(canvas: Canvas, scene: RingScene, circles: Sequence[Circle]) -> None:
    """Say below each ring what its side can serve, and draw the cut between the rings."""
    width = canvas.width // len(circles)
    for i, (circle, side) in enumerate(zip(circles, scene.view.quorums.sides, strict=True)):
        foot = (circle.x, circle.y + circle.radius + MARGIN + 1)
        lost = scene.ring.q - side.served
        served = f"no quorum: {lost} of {scene.ring.q}" if lost else "a quorum everywhere"
        hints = sum(scene.rows[node].point.hints for node in side.nodes)
        names = node_list(side.nodes)
        if width_of(f"side {i + 1}: {names}") > width - 2:
            names = counted(len(side.nodes), "node")
        canvas.label(foot, _short(f"side {i + 1}: {names}", width - 2), "bright")
        canvas.label(foot, served, "bad" if lost else "good", 1)
        canvas.label(foot, f"keeps {counted(hints, 'hint')}" if hints else "", "dim", 2)
        for row in range(canvas.height if i else 0):
            canvas.text(i * width, row, "╲╱"[row % 2], "dim")


def _short(text: str, width: int) -> str:
    """A text of at most this width. Names mostly differ at their end, so that is kept."""
    if width_of(text) <= width:
        return text
    return fit(text[::-1], width).rstrip()[::-1]
