"""The headline of the benchmark `peers`: its main figures, a plot, and where kvnode is slower."""

from __future__ import annotations

from itertools import product
from statistics import median
from xml.sax.saxutils import escape

from bench.results import Samples, ratios

OURS = "kvnode strong"
OURS_ON_FIVE = f"{OURS}, 5 nodes"
OPERATIONS = {"put": "writes", "get": "reads"}
CONNECTIONS = (256, 8, 1)
NOTICEABLE = 1.1
"""A smaller factor between two systems is noise."""
BLUE, GREY = "#5fb0f5", "#9aa5b1"
PANEL_WIDTH, LABEL_WIDTH, BAR_WIDTH, LINE = 420, 160, 190, 18


def workload(op: str, connections: int) -> str:
    """The name of a workload: `writes, 8 connections`."""
    return f"{OPERATIONS[op]}, {connections} connection{'' if connections == 1 else 's'}"


def quantity(op: str, connections: int, unit: str = "requests/s") -> str:
    """The name under which the samples of a workload are saved."""
    return f"{workload(op, connections)}: {unit}"


ROWS = {
    "writes/s, 256 connections": (quantity("put", 256), 0),
    "reads/s, 256 connections": (quantity("get", 256), 0),
    "single write, median ms": (quantity("put", 1, "p50 ms"), 2),
    "single read, median ms": (quantity("get", 1, "p50 ms"), 2),
}
"""Label -> quantity and decimal places."""
QUEUE, QUEUE_ROW = (
    "BullMQ jobs run per second",
    "BullMQ jobs/s, one worker (Redis without replicas)",
)


def losses(samples: Samples) -> str:
    """The workloads in which another system serves more requests than mode `strong`."""
    lines = []
    for system, theirs in samples.items():
        if system.startswith("kvnode"):
            continue
        faster = []
        for op, connections in product(OPERATIONS, CONNECTIONS):
            rate = quantity(op, connections)
            factor = median(ratios(theirs[rate], samples[OURS][rate]))
            if factor >= NOTICEABLE:
                name = workload(op, connections).replace(",", " with")
                faster.append(f"{name} ({factor:.1f}×)")
        if faster:
            lines.append(f"- **{system} is faster** than mode `strong` at {', '.join(faster)}.")
    if lines:
        lines.insert(
            0,
            "The factors below compare each system with three nodes of kvnode.\n"
            "Each is the median of the ratios within the rounds, not the quotient of the figures above.\n"
            f"Factors below {NOTICEABLE} are left out as noise.\n",
        )
    return "\n".join(lines)


def panel(title: str, rates: dict[str, list[float]]) -> list[str]:
    """SVG elements: a bar from zero to each system's median, and a line for its range."""
    scale = BAR_WIDTH / max(map(max, rates.values()))
    parts = [f'<text x="8" y="{LINE}" font-weight="bold">{title}</text>']
    for place, (system, values) in enumerate(rates.items(), 2):
        y = place * LINE
        low, middle, high = (round(scale * pick(values)) for pick in (min, median, max))
        colour = BLUE if system.startswith("kvnode") else GREY
        parts += [
            f'<text x="{LABEL_WIDTH - 8}" y="{y}" text-anchor="end">{escape(system)}</text>',
            f'<rect x="{LABEL_WIDTH}" y="{y - 11}" width="{middle}" height="14" fill="{colour}"/>',
            f'<path d="M{LABEL_WIDTH + low} {y - 4}h{high - low}" stroke="#24292f"/>',
            f'<text x="{LABEL_WIDTH + high + 6}" y="{y}">{median(values):,.0f}</text>',
        ]
    return parts


def plot(samples: Samples) -> str:
    """An SVG picture with one panel per workload."""
    panel_height = (len(samples) + 2) * LINE
    size = f'width="{len(OPERATIONS) * PANEL_WIDTH}" height="{len(CONNECTIONS) * panel_height}"'
    style = 'font-family="sans-serif" font-size="12" fill="#24292f"'
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} {style}>',
        f'<rect {size} fill="#fff"/>',
    ]
    for (column, op), (row, connections) in product(enumerate(OPERATIONS), enumerate(CONNECTIONS)):
        rate = quantity(op, connections)
        parts.append(f'<g transform="translate({column * PANEL_WIDTH} {row * panel_height})">')
        parts += panel(rate, {system: each[rate] for system, each in samples.items()})
        parts.append("</g>")
    return "\n".join([*parts, "</svg>\n"])
