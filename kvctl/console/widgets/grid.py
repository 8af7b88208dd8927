"""All partitions as cells: owners, live replicas, and a mark where a quorum is at risk.

Promises: the cursor stays on its partition through every refresh; the mark says the same as the
tone. Never: draws cells that are not on the screen.

    ▇▇▇   its owners, in their colours         ▇·▇  one is out of reach        ×××  no quorum
    ABC3  without colour: owners, and how many live     B2·  one failure from losing it     C1!  no quorum
"""

from __future__ import annotations

from typing import ClassVar

from msgspec import Struct
from rich.segment import Segment
from textual import events
from textual.binding import BindingType
from textual.geometry import Region, Size
from textual.message import Message
from textual.scroll_view import ScrollView
from textual.strip import Strip

from kvctl.console.keymap import Key, bindings
from kvctl.console.widgets.tones import Span, Toned, fit

GRID_KEYS = (
    Key(id="cell_left", keys="left", action="move(-1)", label="Left", about="previous partition"),
    Key(id="cell_right", keys="right", action="move(1)", label="Right", about="next partition"),
    Key(id="cell_up", keys="up,k", action="rows(-1)", label="Up", about="one row up"),
    Key(id="cell_down", keys="down,j", action="rows(1)", label="Down", about="one row down"),
    Key(id="cell_first", keys="home,g", action="to(0)", label="First", about="first partition"),
    Key(id="cell_last", keys="end,G", action="to(-1)", label="Last", about="last partition"),
    Key(
        id="open",
        keys="enter",
        action="open",
        label="Open",
        about="open the partition under the cursor",
        show=True,
    ),
)
STATE = 2
"""The width of a state such as `2·`."""
LABEL = 6
"""The width of the number before each row."""


class PartitionCell(Struct, frozen=True, gc=False):
    """What the grid shows of one partition."""

    owners: str
    """One letter for each owner. Only the first is shown where there is no room."""
    state: str
    tone: str
    blocks: tuple[Span, ...] = ()
    """One for each owner. They are shown in place of letters and state."""


def _across(size: int, width: int) -> int:
    """How many partitions of this width fit in a row: a multiple of 8 where possible."""
    room = max(1, (width - LABEL) // (size + 1))
    return room // 8 * 8 if room >= 8 else room


class Cells(Toned, ScrollView, can_focus=True):
    """The grid of all partitions."""

    BINDINGS: ClassVar[list[BindingType]] = bindings(GRID_KEYS)

    class PartitionSelected(Message):
        """The user opens a partition."""

        def __init__(self, partition: int) -> None:
            super().__init__()
            self.partition = partition

    class PartitionHighlighted(Message):
        """The cursor has moved to another partition."""

        def __init__(self, partition: int) -> None:
            super().__init__()
            self.partition = partition

    opens = "partition"
    """What enter opens."""

    def __init__(self, id: str | None = None) -> None:
        super().__init__(id=id)
        self._cells: tuple[PartitionCell, ...] = ()
        self._wide = 1
        """The width of a partition."""
        self.cursor = 0
        """The partition under the cursor."""

    def show(self, cells: tuple[PartitionCell, ...]) -> None:
        """Show these partitions."""
        if cells != self._cells:
            self._cells = cells
            self.cursor = min(self.cursor, max(0, len(cells) - 1))
            self._measure()
            self.refresh()

    @property
    def seen(self) -> str:
        """Which partitions are visible, if not all are."""
        top, rows = round(self.scroll_y), self.scrollable_content_region.height
        last = min((top + rows) * self.across, len(self._cells)) - 1
        if not self._cells or not rows or (not top and last == len(self._cells) - 1):
            return ""
        below = "▼" if last < len(self._cells) - 1 else ""
        return f"{'▲' if top else ''}{below} {top * self.across}-{last} of "

    @property
    def across(self) -> int:
        """How many partitions are in a row."""
        return _across(self._wide, self.scrollable_content_region.width)

    @property
    def _widest(self) -> int:
        return max((len(c.blocks) or len(c.owners) + STATE for c in self._cells), default=1)

    def rows_in(self, width: int) -> int:
        """Return how many rows there are in a grid of this width if all cells name all owners."""
        return -(-len(self._cells) // _across(self._widest, width))

    def _measure(self) -> None:
        region = self.scrollable_content_region
        whole = self.rows_in(region.width) <= region.height or any(c.blocks for c in self._cells)
        self._wide = self._widest if whole else 1 + STATE
        self.virtual_size = Size(self.size.width, -(-len(self._cells) // self.across))

    def on_resize(self) -> None:
        """Fit the rows to the new width, and keep the cursor in sight."""
        self._measure()
        self.call_after_refresh(self.show_cursor)

    def show_cursor(self) -> None:
        """Scroll to the row of the cursor, and have the page say what is in sight."""
        self.scroll_to_region(
            Region(0, self.cursor // self.across, 1, 1), animate=False, immediate=True
        )
        self.post_message(self.PartitionHighlighted(self.cursor))

    def _line_at(self, y: int) -> Strip:
        width, across = self.scrollable_content_region.width, self.across
        first = (y + round(self.scroll_offset.y)) * across
        if first >= len(self._cells):
            return Strip.blank(width)
        parts = [Segment(fit(str(first), LABEL - 1, right=True) + " ", self.tone("dim"))]
        for at in range(first, min(first + across, len(self._cells))):
            cell = self._cells[at]
            spans = cell.blocks or ((cell.owners[: self._wide - STATE] + cell.state, cell.tone),)
            under = self.tone("cursor" if self.has_focus else "blur") if at == self.cursor else None
            parts += [  # a background of its own, as that of no quorum, stays under the cursor
                Segment(text, self.tone(tone) + (None if " on " in tone else under))
                for text, tone in spans
            ]
            gap = ("◂" if under else "").ljust(self._wide + 1 - sum(len(t) for t, _ in spans))
            parts.append(Segment(gap, self.tone("bright")))
        return Strip(parts).adjust_cell_length(width)

    def render_line(self, y: int) -> Strip:
        """Draw one row."""
        return self.painted(self._line_at(y))

    def action_move(self, by: int) -> None:
        """Move the cursor left or right."""
        self.action_to(min(max(0, self.cursor + by), len(self._cells) - 1))

    def action_rows(self, by: int) -> None:
        """Move the cursor up or down."""
        to = self.cursor + by * self.across
        if 0 <= to < len(self._cells):
            self.action_to(to)

    def action_to(self, partition: int) -> None:
        """Move the cursor to a partition; -1 is the last one."""
        self.cursor = partition if partition >= 0 else max(0, len(self._cells) - 1)
        self.show_cursor()
        self.refresh()

    def action_open(self) -> None:
        """Open the partition under the cursor."""
        if self._cells:
            self.post_message(self.PartitionSelected(self.cursor))

    def on_click(self, event: events.Click) -> None:
        """Move the cursor to the clicked partition. A second click opens it."""
        place = event.get_content_offset(self)
        if place is None or place.x < LABEL:
            return
        column = (place.x - LABEL) // (self._wide + 1)
        at = (place.y + round(self.scroll_offset.y)) * self.across + min(column, self.across - 1)
        if 0 <= at < len(self._cells):
            again = at == self.cursor and event.chain > 1
            self.action_to(at)
            if again:
                self.action_open()
