"""A table whose cursor follows its row, whatever a refresh does to the order of the rows.

Promises: messages and `cursor_key` name a row by its key; only visible rows are drawn; if there is
no room for all columns, the least important ones are left out; if the cursor's row disappears, the
cursor stays in place and the table posts the new key. Never: knows what a row means.

    show(rows) ──► filter and sort ──► find the cursor's row by its key ──► draw the visible rows
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import ClassVar

from rich.segment import Segment
from textual import events
from textual.binding import BindingType
from textual.content import Content
from textual.geometry import Size
from textual.message import Message
from textual.scroll_view import ScrollView
from textual.strip import Strip

from kvctl.console.keymap import TABLE_KEYS, bindings
from kvctl.console.widgets.tones import (
    Cell,
    Toned,
    clean,
    cut_middle,
    fit,
    joined,
    text_of,
    tone_of,
    widest,
)
from kvctl.output import natural_key
from kvctl.render.fields import Column, Row

MARK, IDLE_MARK, GAP = "▸", "▹", 2
"""The cursor in the panel where keys work, and in the others; the blanks between columns."""
NO_ROW = -1
FLEX_MIN = 12
"""The width up to which a flexible column counts when columns are left out."""


class KeyTable(Toned, ScrollView, can_focus=True):
    """A table of rows with keys."""

    BINDINGS: ClassVar[list[BindingType]] = bindings(TABLE_KEYS)
    SORTS: ClassVar[bool] = True
    """False for a table that has only a part of its rows."""

    class RowSelected(Message):
        """The user opens a row, by enter or a double click."""

        def __init__(self, table: KeyTable, key: str) -> None:
            super().__init__()
            self.table, self.key = table, key

        @property
        def control(self) -> KeyTable:
            """The table."""
            return self.table

    class RowHighlighted(Message):
        """The cursor has moved to another row."""

        def __init__(self, table: KeyTable, key: str, *, moved: bool = False) -> None:
            """`moved`: by the user, and not because the rows have changed."""
            super().__init__()
            self.moved = moved
            self.table, self.key = table, key

        @property
        def control(self) -> KeyTable:
            """The table."""
            return self.table

    def __init__(
        self,
        columns: Sequence[Column],
        *,
        empty: str = "no rows",
        opens: str = "",
        sort: int | None = None,
        id: str | None = None,
    ) -> None:
        """`empty` is shown when there are no rows. `opens` names what enter opens; empty if it opens
        nothing. `sort` is a column, or None to keep the order.
        """
        super().__init__(id=id)
        self.opens = opens
        self._columns = tuple(columns)
        self._empty = empty
        self._all: tuple[Row, ...] = ()
        self._rows: tuple[Row, ...] = ()
        self._index = NO_ROW
        self._key = ""
        self._sort, self._reverse = sort, False
        self._pattern: re.Pattern[str] | None = None
        self._but = False
        self.filter_text = ""
        self.title = ""
        self.ranking = False
        """Whether the cursor stays in the first row, whichever that is, until the user moves it."""
        self._widths: tuple[int, ...] = ()
        self._drawn: dict[tuple[int, str], Strip] = {}
        """The drawn lines, by row and by the look of the cursor on it."""

    # ---- what is shown ---------------------------------------------------------------------

    def show(self, rows: Sequence[Row]) -> None:
        """Show these rows. The cursor stays on its row."""
        given = tuple(rows)
        if given != self._all:
            self._all = given
            self._arrange()

    def show_around(self, rows: Sequence[Row], key: str, *, centred: bool = False) -> None:
        """Show these rows with the cursor on one of them, which keeps its line unless it is `centred`."""
        line = self.size.height // 2 if centred else self._index - round(self.scroll_y)
        self._all = tuple(rows)
        self._key = key
        self._arrange(in_sight=False)
        line = min(max(line, 0), max(self.size.height - 2, 0))
        self.scroll_to(y=max(self._index - line, 0), animate=False, force=True, immediate=True)

    def set_columns(self, columns: Sequence[Column]) -> None:
        """Use other columns. The rows go with the old ones."""
        if tuple(columns) != self._columns:
            self._columns, self._sort, self._all = tuple(columns), None, ()
            self._arrange()

    def set_empty(self, text: str) -> None:
        """Set what is shown while there are no rows."""
        if text != self._empty:
            self._empty = text
            self._arrange()

    def filter(self, text: str) -> None:
        """Show only rows that match a regular expression or contain a text; after `!`, only the
        others.
        """
        self.filter_text = text
        self._but = text.startswith("!")
        wanted = text.removeprefix("!")
        try:
            self._pattern = re.compile(wanted, re.IGNORECASE) if wanted else None
        except re.error, OverflowError, RecursionError, ValueError:
            self._pattern = re.compile(re.escape(wanted), re.IGNORECASE)
        self._arrange()

    @property
    def bare(self) -> bool:
        """Whether there are no rows at all, filtered out or not."""
        return not self._all

    @property
    def cursor_key(self) -> str:
        """The key of the row under the cursor; empty when there is none."""
        return self._rows[self._index].key if 0 <= self._index < len(self._rows) else ""

    @property
    def keys(self) -> tuple[str, ...]:
        """The keys of the visible rows, in their order."""
        return tuple(row.key for row in self._rows)

    def cell(self, key: str, column: int) -> str:
        """Return the text of a cell; empty if there is no such row."""
        return next((text_of(row.cells[column]) for row in self._rows if row.key == key), "")

    def _arrange(self, *, in_sight: bool = True) -> None:
        rows = [row for row in self._all if self._wanted(row)]
        if self._sort is not None:
            column = self._sort
            natural = not (self._columns[column].is_name or self._columns[column].flex)
            rows.sort(key=lambda row: _order(row, column, natural), reverse=self._reverse)
        top = round(self.scroll_target_y)
        looked_at = top <= self._index < top + max(1, self.size.height - 1)
        was_empty, self._rows = not self._rows, tuple(rows)
        if was_empty == bool(rows):
            self.refresh_bindings()  # there is something to open now, or nothing any more
        self._widths = ()
        self._drawn.clear()
        self._anchor()
        self.virtual_size = Size(self.size.width, len(rows) + 1)
        if looked_at and in_sight:  # a user who has scrolled away from the cursor stays there
            self._in_sight()
        self._caption()
        self.refresh()

    def _anchor(self) -> None:
        """Find the cursor's row by its key. If the row is gone, leave the cursor in place."""
        if self.ranking and self._index == 0 and self._rows:
            self._key = self._rows[0].key
        for i, row in enumerate(self._rows):
            if row.key == self._key:
                self._index = i
                return
        before = self._index
        self._index = min(max(before, 0), len(self._rows) - 1)
        if self._key or self._index == NO_ROW or before == NO_ROW:
            self._key = self.cursor_key
            self.post_message(self.RowHighlighted(self, self._key))

    def _wanted(self, row: Row) -> bool:
        if self._pattern is None:
            return True
        found = self._pattern.search(" ".join(map(text_of, row.cells))) is not None
        return found != self._but

    def _caption(self) -> None:
        """Show in the frame how many rows there are, their order, and the filter."""
        caption = seen(round(self.scroll_y), self.size.height - 1, len(self._rows))
        if self._pattern is not None:
            caption += f" of {len(self._all)}"
        if self._sort is not None:
            caption += f"  {'▼' if self._reverse else '▲'} {self._columns[self._sort].title}"
        if self.filter_text:
            caption += f"  </{self.filter_text}>"
        self.border_subtitle = Content(clean(caption))

    def watch_scroll_y(self, old_value: float, new_value: float) -> None:
        """Say which rows are visible now."""
        super().watch_scroll_y(old_value, new_value)
        self._caption()

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Return False for enter if it opens nothing, or if there is no row."""
        if action in ("sort", "reverse"):
            return self.SORTS
        return action != "open" or bool(self.opens and self._rows)

    # ---- keys and clicks -------------------------------------------------------------------

    def action_move(self, by: int) -> None:
        """Move the cursor some rows down, or up."""
        self.move_cursor(self._index + by)

    def move_to(self, key: str) -> None:
        """Move the cursor to a row, if it is shown."""
        if key in self.keys:
            self.move_cursor(self.keys.index(key))

    def action_page(self, by: int) -> None:
        """Move the cursor some pages down, or up."""
        self.move_cursor(self._index + by * max(1, self.size.height - 2))

    def action_end(self, which: int) -> None:
        """Move the cursor to the first or the last row."""
        self.move_cursor(0 if which < 0 else len(self._rows) - 1)

    def action_open(self) -> None:
        """Open the row under the cursor."""
        if self.cursor_key:
            self.post_message(self.RowSelected(self, self.cursor_key))

    def action_sort(self) -> None:
        """Sort by the next column."""
        at = -1 if self._sort is None else self._sort
        self._sort, self._reverse = (at + 1) % len(self._columns), False
        self._arrange()

    def action_reverse(self) -> None:
        """Reverse the order."""
        self._reverse = not self._reverse
        if self._sort is None:
            self._sort = 0
        self._arrange()

    def on_click(self, event: events.Click) -> None:
        """Move the cursor to a clicked row, and open it at the second click. Sort by a clicked
        title.
        """
        place = event.get_content_offset(self)
        if place is None:
            return
        x, y = place
        if y <= 0:
            if self.SORTS:
                self._sort_at(x)
            return
        index = y - 1 + round(self.scroll_offset.y)
        if not 0 <= index < len(self._rows):
            return
        again = index == self._index and event.chain > 1
        self.move_cursor(index)
        if again:
            self.action_open()

    def _sort_at(self, x: int) -> None:
        left = 2
        for i, width in enumerate(self._fitted()):
            if width and left <= x < left + width + GAP:
                self._reverse = not self._reverse if self._sort == i else False
                self._sort = i
                self._arrange()
                return
            left += width + GAP if width else 0

    def move_cursor(self, index: int) -> None:
        index = min(max(index, 0), len(self._rows) - 1)
        if index == self._index:
            return
        self.ranking = False
        before, self._index = self._index, index
        self._key = self.cursor_key
        self._in_sight()
        for row in (before, index):
            self.refresh_line(1 + row)
        self.post_message(self.RowHighlighted(self, self._key, moved=True))

    def _in_sight(self) -> None:
        """Scroll just enough to make the cursor's row visible."""
        rows, top = max(1, self.size.height - 1), round(self.scroll_target_y)
        if self._index < top:
            self.scroll_to(y=self._index, animate=False, force=True)
        elif self._index >= top + rows:
            self.scroll_to(y=self._index - rows + 1, animate=False, force=True)

    # ---- drawing ---------------------------------------------------------------------------

    def on_resize(self) -> None:
        """Fit the columns to the new width."""
        self._widths = ()
        self._drawn.clear()
        self.virtual_size = Size(self.size.width, len(self._rows) + 1)
        self._in_sight()
        self._caption()

    def _fitted(self) -> tuple[int, ...]:
        """Return the width of each column; 0 for those that are left out."""
        if self._widths:
            return self._widths
        room = max(0, self.scrollable_content_region.width - 2)
        titles = [len(column.title) for column in self._columns]
        columns = list(zip(*(row.cells for row in self._rows), strict=True)) or [()] * len(titles)
        wanted = [max(both) for both in zip(map(widest, columns), titles, strict=True)]
        least = [
            min(width, FLEX_MIN if column.flex else column.most)
            for width, column in zip(wanted, self._columns, strict=True)
        ]
        shown = {i for i, column in enumerate(self._columns) if not column.rare or any(columns[i])}

        def needed() -> int:
            return sum(least[i] for i in shown) + GAP * (len(shown) - 1)

        dropped = []
        while len(shown) > 1 and needed() > room:
            dropped.append(max(shown, key=lambda i: (self._columns[i].rank, i)))
            shown.remove(dropped[-1])
        # A narrow column may have gone in vain, for a wide one that had to go as well.
        if len(dropped) > 1 and needed() + GAP + least[dropped[-2]] <= room:
            shown.add(dropped[-2])
        left = max(0, room - needed())
        for i in sorted(shown):
            if self._columns[i].is_name:
                extra = min(left, wanted[i] - least[i])
                least[i] += extra
                left -= extra
        flexible = next((i for i in sorted(shown) if self._columns[i].flex), None)
        if flexible is not None:
            least[flexible] += left
        self._widths = tuple(min(width, room) if i in shown else 0 for i, width in enumerate(least))
        return self._widths

    def notify_style_update(self) -> None:
        """Redraw the table after a change of theme."""
        super().notify_style_update()
        self._drawn.clear()

    def render_line(self, y: int) -> Strip:
        """Draw one line. A drawn line is kept until its row changes, even if it is scrolled."""
        width = self.scrollable_content_region.width
        index = y - 1 + round(self.scroll_offset.y) if y else NO_ROW
        if y and index >= len(self._rows):
            return self.painted(Strip.blank(width))
        under = "" if index != self._index or not y else "cursor" if self.has_focus else "blur"
        drawn = self._drawn.get((index, under))
        if drawn is None or drawn.cell_length != width:
            drawn = self._drawn[index, under] = self.painted(self._line_at(index, under, width))
        return drawn

    def _line_at(self, index: int, under: str, width: int) -> Strip:
        """Draw a row, the titles, or the text of an empty table."""
        if index != NO_ROW:
            mark = {"cursor": MARK, "blur": IDLE_MARK}.get(under, " ")
            return self._line(f"{mark} ", self._rows[index].cells, under, width)
        if self._rows:
            return self._line("  ", [(c.title, "head") for c in self._columns], "", width)
        empty = f"no row matches /{self.filter_text}" if self.filter_text else self._empty
        return self.strip(("  ", (empty, "dim")), width)

    def _line(self, mark: str, cells: Sequence[Cell], under: str, width: int) -> Strip:
        """Join neighbouring cells of one tone: fewer segments are faster to paint."""
        spans: list[Cell] = [(mark, "accent")]
        for column, size, cell in zip(self._columns, self._fitted(), cells, strict=True):
            if size:
                text = cut_middle(text_of(cell), size) if column.is_name else text_of(cell)
                spans.append((fit(text, size, right=column.right) + " " * GAP, tone_of(cell)))
        strip = Strip(
            [Segment(text, self.tone(tone)) for text, tone in joined(spans)]
        ).adjust_cell_length(width)
        if not under:
            return strip
        return Strip(Segment.apply_style(strip, post_style=self.tone(under)), strip.cell_length)


def seen(top: int, visible: int, count: int) -> str:
    """Say how many rows there are, and which ones are visible if not all are: `▼ 1-8 of 20`."""
    if visible <= 0 or count <= visible:
        return f"{count}"
    last = min(top + visible, count)
    marks = f"{'▲' if top else ''}{'▼' if last < count else ''}"
    return f"{marks} {top + 1}-{last} of {count}"


def _order(row: Row, column: int, natural: bool) -> tuple[int, object]:
    """Sort numbers before text, and unknown values last. A `natural` order has n2 before n10; the
    keys and values of users keep the order of their characters.
    """
    value = row.order[column] if row.order else text_of(row.cells[column])
    if value is None:
        return (2, 0)
    return (
        (0, value)
        if isinstance(value, int | float)
        else (1, natural_key(str(value)) if natural else str(value))
    )
