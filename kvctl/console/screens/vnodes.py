"""Virtual nodes: the same keys placed in four ways, side by side.

Promises: the figures are of all keys, whatever the rings can show; on a low page the rings go first,
and the figures last. Never: asks or changes the cluster: the join is only computed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from textual.widget import Widget

from kvctl.console.model.view import ClusterView
from kvctl.console.page import Page
from kvctl.console.text import cells
from kvctl.console.text.bands import draw_lanes, stand_ins
from kvctl.console.text.canvas import Canvas
from kvctl.console.text.ringpicture import RADIUS_MIN
from kvctl.console.widgets.pane import Text
from kvctl.console.widgets.tones import Line, fit
from kvctl.facts.schemes import KEYS, VNODES, Placed, compared
from kvctl.output import show
from kvnode.protocol.ring import Ring

HEAD, FIGURES = 2, 3
"""Rows of a column above its ring, and at its end."""
BARS_MAX = 8
UNEVEN_PERCENT = 30
"""A node that is so much fuller than the average is marked."""


class VirtualNodes(Page):
    """Four ways to place keys."""

    NAME = "vnodes"

    def body(self) -> Iterable[Widget]:
        """One drawing."""
        yield Text(id="schemes", classes="frame")

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show the schemes on the members of this view."""
        drawing = self.query_one("#schemes", Text)
        title = f"Virtual nodes: the same {KEYS:,} keys, placed in four ways"
        bands = "outer band: a key's node   inner band: where a join moves it"
        drawing.entitle(title, bands * (drawing.size.height >= HEAD + FIGURES + RADIUS_MIN + 3))
        if view.ring is None or not compared(view.ring):
            drawing.show([(("there is no ring that a node could join", "dim"),)])
        else:
            drawing.show(scheme_lines(view.ring, *drawing.size))


def scheme_lines(ring: Ring, width: int, height: int) -> list[Line]:
    """A column for each scheme: its ring, the keys of each node, and what a join moves."""
    titles = (
        ("hash modulo N", "no ring"),
        ("one point a node", "plain ring"),
        ("virtual nodes", f"{VNODES} points a node"),
        ("partitions", f"{ring.q}, as here"),
    )
    schemes = list(compared(ring).values())
    canvas, each = Canvas(width, height), width // len(schemes)
    spare = height - HEAD - FIGURES
    bars = min(len(schemes[0].nodes) - 1, BARS_MAX)
    bars *= bars <= spare  # some of them would hide the fullest node
    radius = min(spare - bars, each // 2 - 1)
    radius *= radius >= RADIUS_MIN
    gap = max(0, min(1, (spare - bars - radius) // 3))
    top = max(0, spare - bars - radius - 3 * gap) // 2
    most = max(max(Counter(placed.before).values()) for placed in schemes)
    for at, (placed, (title, subtitle)) in enumerate(zip(schemes, titles, strict=True)):
        x, row = at * each + each // 2, top + HEAD + gap
        canvas.label((x, 2 * top), title, "head")
        canvas.label((x, 2 * top), subtitle, "dim", 1)
        if radius:
            _ring(canvas, placed, x, 2 * row + radius, radius)
        row += radius + gap
        colours, keys = cells.colours(placed.nodes), Counter(placed.before)
        for below, node in enumerate(placed.nodes[:bars]):
            length = max(1, round(keys[node] / most * (each - 10)))
            line = f"{fit(show(node), 3)} {keys[node] / KEYS:>3.0%} {'▇' * length}"
            canvas.text(at * each + 1, row + below, line, colours[node])
        for below, (text, tone) in enumerate(_figures(placed)):
            canvas.label((x, 2 * (row + bars + gap)), text, tone, below)
    return canvas.lines()


def _ring(canvas: Canvas, placed: Placed, x: int, y: int, radius: int) -> None:
    colours, moved = cells.colours(placed.nodes), placed.moved
    shown, band = stand_ins(moved, KEYS, 4 * radius), 2 + (radius > 12)
    before = [colours[placed.before[key]] for key in shown]
    after = [colours[placed.after[key]] if key in moved else "" for key in shown]
    draw_lanes(canvas, x, y, (radius - band, radius), [before])
    draw_lanes(canvas, x, y, (radius - 2 * band - 1, radius - band - 1), [after])


def _figures(placed: Placed) -> list[tuple[str, str]]:
    moved, new = placed.moved, show(placed.nodes[-1])
    givers, takers = ({nodes[key] for key in moved} for nodes in (placed.before, placed.after))
    giver = show(min(givers)) if len(givers) == 1 else "all" if givers else "nobody"
    needless = placed.moved_percent > 150 / len(placed.nodes)  # half again of the newcomer's share
    return [
        (f"fullest +{placed.imbalance}%", "warn" if placed.imbalance > UNEVEN_PERCENT else "good"),
        (f"a join moves {placed.moved_percent}%", "warn" if needless else "good"),
        (f"from {giver} to {new if len(takers) < 2 else 'all'}", "plain"),
    ]
