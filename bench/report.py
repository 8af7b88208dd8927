"""The report of `make bench-peers`: its section of docs/performance.md, and a picture.

Promises: each figure is the median of all rounds; each ratio is of two medians of one run. Never:
leaves out a system because it wins.
"""

from __future__ import annotations

import statistics
from collections.abc import Iterable, Mapping, Sequence
from xml.sax.saxutils import escape

from msgspec import Struct

from bench.page import FOLDER, publish, table
from bench.systems import VALUE_BYTES, System

REFERENCES = {"to Redis": "Redis, 2 replicas", "to etcd": "etcd, 3 members"}
"""Column -> the system with which every other is compared there."""
WIDTH, BAR, LEFT = 720, 18, 230
COLOURS = {"kvnode": "#5fb0f5"}


class Workload(Struct, frozen=True):
    """How all systems are measured for one table."""

    title: str
    keys: int
    seconds: float
    in_flight: tuple[int, ...]


class Figure(Struct, frozen=True):
    """What one measurement showed."""

    per_s: float
    p50_ms: float
    p99_ms: float
    p999_ms: float
    server_us: float | None
    """CPU time of all members together for one operation."""
    client_us: float
    """CPU time of whoever asked, for one operation."""


class Point(Struct, frozen=True):
    """A measurement, and what it was of."""

    work: Workload
    system: str
    op: str
    in_flight: int
    figure: Figure


def median(points: Iterable[Point], system: str, op: str, in_flight: int) -> Figure | None:
    """The median of each figure over the rounds; None if there was none."""
    found = [p.figure for p in points if (p.system, p.op, p.in_flight) == (system, op, in_flight)]
    if not found:
        return None

    servers = [figure.server_us for figure in found if figure.server_us is not None]
    return Figure(
        per_s=statistics.median(figure.per_s for figure in found),
        p50_ms=statistics.median(figure.p50_ms for figure in found),
        p99_ms=statistics.median(figure.p99_ms for figure in found),
        p999_ms=statistics.median(figure.p999_ms for figure in found),
        server_us=statistics.median(servers) if servers else None,
        client_us=statistics.median(figure.client_us for figure in found),
    )


def write(
    points: Sequence[Point], systems: Sequence[System], works: Sequence[Workload], rounds: int
) -> None:
    """Write the section, and a picture of the first workload."""
    of_each = {work: [point for point in points if point.work == work] for work in works}
    most = works[0].in_flight[-1]
    (FOLDER / "results.svg").write_text(picture_of(of_each[works[0]], systems, most))
    publish(
        "Beside its peers",
        "bench-peers",
        f"Values have {VALUE_BYTES} bytes. Each figure is the median of {rounds} rounds, in which the "
        "systems take turns.\nWhere no client is named, a load generator in C asks, and kvnode "
        "answers at its Redis ports.",
        f"![{works[0].title} operations a second with {most} connections](../bench/results.svg)",
        "| system | an acknowledged write is |\n|---|---|\n"
        + "\n".join(f"| {system.name} | {system.promise} |" for system in systems),
        "`server` and `client` are microseconds of CPU time for one operation: of all members "
        "together, and of whoever asked.",
        *(text_of(work, of_work, systems) for work, of_work in of_each.items()),
    )


def text_of(work: Workload, points: Sequence[Point], systems: Sequence[System]) -> str:
    """The tables of one workload, in Markdown."""
    figures = ("ops/s", *REFERENCES, "p50 ms", "p99 ms", "p99.9 ms", "server µs", "client µs")
    parts = [
        f"### {work.title}",
        f"{work.keys:,} keys, each written once, and then runs of {work.seconds:g} s.",
    ]
    for op in ("put", "get"):
        runs = {s.name: [median(points, s.name, op, n) for n in work.in_flight] for s in systems}
        whole = {name: [f for f in found if f] for name, found in runs.items() if all(found)}
        if len(work.in_flight) > 1:
            parts.append(by_connections(op, work.in_flight, whole))
            continue
        bases = [median(points, name, op, work.in_flight[0]) for name in REFERENCES.values()]
        rows = [[name, *cells_of(found[0], bases)] for name, found in whole.items()]
        parts.append(table((f"{op}, {work.in_flight[0]} connections", *figures), rows))
    return "\n\n".join(parts)


def by_connections(op: str, in_flight: Sequence[int], runs: Mapping[str, Sequence[Figure]]) -> str:
    """A line for each system: its rates, and its latency with the fewest and the most connections."""
    rates = (f"ops/s with {count}" for count in in_flight)
    head = (
        f"{op}, by connections",
        *rates,
        f"p50 ms with {in_flight[0]}",
        f"p99 ms with {in_flight[-1]}",
    )
    rows = [
        [name, *(f"{f.per_s:,.0f}" for f in run), f"{run[0].p50_ms:.2f}", f"{run[-1].p99_ms:.2f}"]
        for name, run in runs.items()
    ]
    return table(head, rows)


def cells_of(figure: Figure, bases: Sequence[Figure | None]) -> list[str]:
    """The figures in a line of a table."""
    return [
        f"{figure.per_s:,.0f}",
        *("-" if base is None else f"{figure.per_s / base.per_s:.2f}" for base in bases),
        f"{figure.p50_ms:.2f}",
        f"{figure.p99_ms:.2f}",
        f"{figure.p999_ms:.2f}",
        "-" if figure.server_us is None else f"{figure.server_us:.0f}",
        f"{figure.client_us:.0f}",
    ]


def picture_of(points: Sequence[Point], systems: Sequence[System], in_flight: int) -> str:
    """Bars: operations a second of each system, puts above gets."""
    shown = [
        (op, system.name, figure.per_s)
        for op in ("put", "get")
        for system in systems
        if (figure := median(points, system.name, op, in_flight)) is not None
    ]
    most = max(per_s for _, _, per_s in shown)
    parts, y, last = [], 8, ""
    for op, name, per_s in shown:
        if op != last:
            y += 22
            parts.append(f'<text x="8" y="{y}" font-weight="bold">{op}, operations a second</text>')
            y, last = y + 10, op
        length = max(1, round((WIDTH - LEFT - 80) * per_s / most))
        colour = COLOURS.get(name.split(",")[0], "#9aa5b1")
        parts += [
            f'<text x="{LEFT - 8}" y="{y + 13}" text-anchor="end">{escape(name)}</text>',
            f'<rect x="{LEFT}" y="{y}" width="{length}" height="{BAR - 4}" fill="{colour}"/>',
            f'<text x="{LEFT + length + 6}" y="{y + 13}">{per_s:,.0f}</text>',
        ]
        y += BAR
    style = 'font-family="sans-serif" font-size="12" fill="#24292f"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y + 8}" {style}>'
    ground = f'<rect width="{WIDTH}" height="{y + 8}" fill="#ffffff"/>'
    return "\n".join([head, ground, *parts, "</svg>"]) + "\n"
