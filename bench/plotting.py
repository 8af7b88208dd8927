"""A section of docs/performance.md in which figures depend on one quantity: a plot of each.

Promises: points are labelled with their figures, of a long curve the first and the last;
each axis of a figure begins at zero. Never: fits or smooths a curve.
"""

from __future__ import annotations

import os
from collections.abc import Mapping

from matplotlib import rc_context
from matplotlib.figure import Figure

from bench.headline import BLUE
from bench.page import NO_SAVE
from bench.results import ROOT

Series = Mapping[int, Mapping[str, float]]
"""Value of the quantity -> name of a figure -> what was measured."""

PLOTS_ABREAST, LABELS_MAX = 3, 6
STYLE = {"svg.fonttype": "none", "svg.hashsalt": "kvnode", "font.size": 9}
"""Text stays text, and the same figures give the same file."""


def shown(number: float) -> str:
    """A figure with as many digits as mean something."""
    return f"{number:,.0f}" if number >= 100 else f"{number:.3g}"


def plotted(name: str, quantity: str, series: Series) -> str:
    """Write bench/plots/NAME.svg. Returns the picture in Markdown."""
    figures = list(next(iter(series.values())))
    lines = -(-len(figures) // PLOTS_ABREAST)
    folder = "build/plots" if os.environ.get(NO_SAVE) else "bench/plots"
    (ROOT / folder).mkdir(parents=True, exist_ok=True)
    with rc_context(STYLE):
        picture = Figure((3.3 * PLOTS_ABREAST, 2.3 * lines), layout="constrained")
        for place, figure in enumerate(figures, 1):
            plot = picture.add_subplot(lines, PLOTS_ABREAST, place, title=figure, xlabel=quantity)
            values = [row[figure] for row in series.values()]
            plot.plot(list(series), values, "o-", color=BLUE)
            points = list(zip(series, values, strict=True))
            few = len(points) <= LABELS_MAX
            for point in points if few else (points[0], points[-1]):
                plot.annotate(
                    shown(point[1]), point, (0, 6), textcoords="offset points", ha="center"
                )
            if few:
                plot.set_xscale("log" if max(series) >= 10 * min(series) else "linear")
                plot.set_xticks(list(series), [_short(at) for at in series])
                plot.minorticks_off()
            plot.margins(x=0.12)
            plot.set_ylim(0, 1.2 * max(values) or 1)
            plot.spines[["top", "right"]].set_visible(False)
        picture.savefig(ROOT / folder / f"{name}.svg", metadata={"Date": None})
    return f"![By {quantity}: {'; '.join(figures)}](../{folder}/{name}.svg)"


def _short(count: int) -> str:
    """A count for an axis: 300, 10k, 2M."""
    return (
        f"{count / 1e6:g}M" if count >= 1e6 else f"{count / 1e3:g}k" if count >= 1e3 else str(count)
    )
