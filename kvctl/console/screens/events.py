"""Events: what happened on all nodes and in this console, one line for each fact.

Promises: while the table follows, the newest event is visible; moving the cursor up ends that, and
the cursor stays on its event. Never: shows an event twice.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from textual.binding import BindingType
from textual.widget import Widget

from kvctl.console.actions import Action
from kvctl.console.keymap import Key, bindings
from kvctl.console.model.view import ClusterView, node_list
from kvctl.console.page import Page
from kvctl.console.text.events import event_text, event_tone
from kvctl.console.text.figures import clock
from kvctl.console.widgets.dialogs import TextDialog, fact_table
from kvctl.console.widgets.pane import Text
from kvctl.console.widgets.table import KeyTable
from kvctl.console.widgets.tones import Line
from kvctl.facts.happenings import Happening, happening, happenings
from kvctl.output import show, utc
from kvctl.render.fields import TableField, TableFields, toned
from kvnode.protocol.events import kind_label
from kvnode.protocol.requests import Event

SHOWN_MAX = 1_000
FIELDS = TableFields[Happening](
    TableField("AT", lambda h: h.at_ms, toned(clock, "dim")),
    TableField("KIND", lambda h: (kind_label(h.kind), "accent"), most=12),
    TableField("EVENT", lambda h: (event_text(h), event_tone(h)), flex=True),
    TableField(
        "SEEN BY",
        lambda h: (node_list(h.told_by), "dim"),
        order=lambda h: len(h.told_by),
        most=20,
        rank=1,
    ),
)
ACTS = (
    Key(
        id="follow",
        keys="f",
        action="follow",
        label="Follow",
        about="keep the newest event visible, or stop doing so",
        show=True,
    ),
)


class Events(Page):
    """All events."""

    NAME = "events"
    FOCUS = "#all-events"
    BINDINGS: ClassVar[list[BindingType]] = bindings(ACTS)

    def body(self) -> Iterable[Widget]:
        """The table, and what each node reported of the selected event."""
        yield KeyTable(FIELDS.columns, id="all-events", empty="no events yet", opens="details")
        yield Text(id="event", classes="frame")

    def on_mount(self) -> None:
        """Start with the newest event."""
        self.query_one("#event").border_title = "What the nodes reported"
        self.following = True
        self._shown: dict[str, Happening] = {}
        super().on_mount()

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show the events of this view."""
        facts = happenings(self.board.all_events()[-SHOWN_MAX:])
        self._shown = {f"{one.at_ms} {one.told_by[0]} {one.text}": one for one in facts}
        shown = self.query_one("#all-events", KeyTable)
        shown.border_title = "Events" + ("  following" if self.following else "")
        shown.show([FIELDS.row(key, one) for key, one in self._shown.items()])
        if self.following:
            shown.action_end(1)
        self._show_selected()

    def _show_selected(self) -> None:
        """Show what each node reported: the table has one line for all of it."""
        one = self._shown.get(self.query_one("#all-events", KeyTable).cursor_key)
        told = [] if one is None else reports_of(one, self.board.all_events())
        self.query_one("#event", Text).show([report_line(event) for event in told])

    def on_key_table_row_highlighted(self, event: KeyTable.RowHighlighted) -> None:
        """Show the event. Stop following when the user moves up to read."""
        self._show_selected()
        keys = event.table.keys
        if self.following and keys and event.key != keys[-1] and event.table.cursor_key != keys[-1]:
            self.following = False

    def on_key_table_row_selected(self, opened: KeyTable.RowSelected) -> None:
        """Show all details of a fact."""
        one = self._shown.get(opened.key)
        if one is not None:
            facts = {
                "at": utc(one.at_ms) or "-",
                "about": node_list(one.nodes, ", "),
                "kind": kind_label(one.kind),
                "level": one.level,
                "event": one.text,
                "seen by": node_list(one.told_by, ", "),
            }
            self.app.push_screen(TextDialog("Event", fact_table(facts, self.size.width - 20)))

    def action_follow(self) -> None:
        """Start or stop following."""
        self.following = not self.following
        self.renew()

    def subject(self) -> Action:
        """Return the command that shows the latest events."""
        return Action(("events", "--since", "10m"))


def reports_of(one: Happening, events: Iterable[Event]) -> list[Event]:
    """Return the events that a fact was made of."""
    return [
        event
        for event in events
        if one.at_ms <= event.wall_ms <= one.until_ms and happening(event).facts[0] in one.facts
    ]


def report_line(event: Event) -> Line:
    """Return an event in the words of the node that reported it."""
    at = (utc(event.wall_ms) or "-").partition("T")[2]
    return ((f"{at}  ", "dim"), (f"{show(event.node)}  ", "head"), event.text)
