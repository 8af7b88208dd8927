"""A section of docs/performance.md in which figures depend on one quantity: a table, and its plots.

Promises: the plots show the figures of the table, and each axis of a figure begins at zero.
Never: fits or smooths a curve.
"""

from __future__ import annotations

from collections.abc import Mapping

from matplotlib import rc_context
from matplotlib.figure import Figure

from bench.page import FOLDER, table
from bench.report import COLOURS

Series = Mapping[int, Mapping[str, float]]
"""Value of the quantity -> name of a figure -> what was measured."""

PLOTS_ABREAST = 3
STYLE = {"svg.fonttype": "none", "svg.hashsalt": "kvnode", "font.size": 9}
"""Text stays text, and the same figures give the same file."""


def shown(number: float) -> str:
    """A figure with as many digits as mean something."""
    return f"{number:,.0f}" if number >= 100 else f"{number:.3g}"


def plotted(name: str, quantity: str, series: Series) -> str:
    """Write bench/plots/NAME.svg. Returns the picture and its table in Markdown."""
    figures = list(next(iter(series.values())))
    lines = -(-len(figures) // PLOTS_ABREAST)
    (FOLDER / "plots").mkdir(exist_ok=True)
    with rc_context(STYLE):
        picture = Figure((3.3 * PLOTS_ABREAST, 2.3 * lines), layout="constrained")
        for place, figure in enumerate(figures, 1):
            plot = picture.add_subplot(lines, PLOTS_ABREAST, place, title=figure, xlabel=quantity)
            values = [row[figure] for row in series.values()]
            plot.plot(list(series), values, "o-", color=COLOURS["kvnode"])
            plot.set_xscale("log" if max(series) >= 10 * min(series) else "linear")
            plot.set_ylim(0, 1.1 * max(values) or 1)
            plot.spines[["top", "right"]].set_visible(False)
        picture.savefig(FOLDER / f"plots/{name}.svg", metadata={"Date": None})
    rows = [(f"{at:,}", *map(shown, row.values())) for at, row in series.items()]
    return f"![By {quantity}](../bench/plots/{name}.svg)\n\n{table((quantity, *figures), rows)}"
