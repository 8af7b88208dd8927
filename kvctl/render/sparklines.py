"""Values as a row of bars. Pure."""

from __future__ import annotations

from collections.abc import Sequence

BARS = "▁▂▃▄▅▆▇█"


def spark(values: Sequence[float | None], width: int, levels: int = len(BARS)) -> str:
    """Show the last `width` values as bars, with a gap for each unknown one."""
    shown = list(values)[-width:]
    known = [v for v in shown if v is not None]
    top = max(known, default=0.0)
    text = "".join(
        " " if v is None else BARS[round(v / top * (levels - 1))] if top > 0 else BARS[0]
        for v in shown
    )
    return text.rjust(width)
