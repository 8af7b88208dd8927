"""One key: its value, and on request its replicas side by side.

Promises: the value is shown once, in the form that suits it. Each replica shows what its owner
answered before the value was read. Never: overwrites a value that changed after it was read.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable, Iterable
from typing import ClassVar

from textual import work
from textual.binding import BindingType
from textual.content import Content
from textual.widget import Widget

from kvctl.client.blocking import Client
from kvctl.client.errors import KvError
from kvctl.client.items import Item
from kvctl.console import keyactions
from kvctl.console.actions import Action
from kvctl.console.board import Board
from kvctl.console.keymap import Key, bindings
from kvctl.console.model.view import ClusterView
from kvctl.console.questionpage import AGAIN, QuestionPage
from kvctl.console.text import values
from kvctl.console.text.figures import clock
from kvctl.console.text.replicas import KeyDetails, key_lines, owners_line, sameness
from kvctl.console.widgets.dialogs import TextDialog
from kvctl.console.widgets.pane import Pane, Text
from kvctl.console.widgets.table import Column, KeyTable, Row
from kvctl.console.widgets.tones import Cell, Line, cut_middle, wrapped
from kvctl.local.dotlog import remember_dots
from kvctl.operate.fields import FieldDraft, FieldName, field_names
from kvctl.operate.parts import excerpt_of, fetch_or_describe, is_described
from kvctl.operate.replicas import explain_sides
from kvctl.output import show
from kvctl.render.explain import dots_of
from kvctl.render.register import is_register
from kvctl.render.why import combined

TITLE_CELLS = 24
"""What the frame and the other words of a title take."""
ACTS = (
    Key(
        id="other_view",
        keys="v",
        action="view",
        label="View",
        about="switch between the value and its replicas, with their vector clocks or ballots",
        show=True,
    ),
    *keyactions.KEY_ACTS,
    Key(
        id="put_key",
        keys="n",
        action="put",
        label="New",
        about="add a field, or write a new string",
        show=True,
    ),
    Key(
        id="merge",
        keys="M",
        action="merge",
        label="Merge",
        about="write one value that replaces all siblings",
        show=True,
    ),
    AGAIN,
)


def fetch_details(client: Client, key: bytes) -> KeyDetails:
    """Fetch all replicas of a key, and what a read returns."""
    sides = tuple(explain_sides(client, key))
    explained, item, problem = combined(sides), None, ""
    excerpt = None
    try:
        item = fetch_or_describe(client, key, "strong" if is_register(explained) else "eventual")
        if is_described(item):
            excerpt = excerpt_of(client, key, values.PREVIEW_ROWS)
    except KvError as error:
        problem = error.message
    return KeyDetails(
        explained=explained,
        item=item,
        q=client.admin.ring().q,
        wall_ms=time.time_ns() // 1_000_000,
        sides=sides,
        problem=problem,
        excerpt=excerpt,
        earlier=remember_dots(client.db, key, dots_of(explained)),
    )


class KeyPage(QuestionPage[KeyDetails]):
    """One key."""

    NAME = "key"
    NOUN = "Key"
    FOCUS = "#key, #fields"
    FOLLOWS = True
    """Whether the value is read again when it changes."""
    BINDINGS: ClassVar[list[BindingType]] = bindings(ACTS)

    def __init__(
        self, board: Board, key: bytes, db: int | None = None, *, replicas: bool = False
    ) -> None:
        """Without `db` the key is one of the console's database. `replicas` shows them first."""
        super().__init__(board)
        self.key, self.replicas = key, replicas
        self.db = board.state.db if db is None else db
        self._drawn: object = None
        self._fields: dict[str, FieldName] = {}
        """The rows on the screen, by their keys in the table."""
        self.closed = asyncio.Event()
        self._stop_watch: threading.Event | None = None
        self._latest: Item | None = None
        """What the watch has seen, until it is compared with the screen."""

    def on_unmount(self) -> None:
        """Let the list that opened this page read the key again."""
        self.closed.set()
        self._end_watch()

    def _end_watch(self) -> None:
        if self._stop_watch is not None:
            self._stop_watch.set()
        self._stop_watch = self._latest = None

    def _follow(self) -> None:
        """Keep the value current. Replicas are not followed: each read would repair what they show."""
        if self.replicas or not (self.FOLLOWS and self.answered_ms):
            self._end_watch()
        elif self._stop_watch is None:
            self._stop_watch = self.board.asker.watch(self.db, self.key, self._on_watched)
        elif self._latest is not None and not self.waiting:
            latest, self._latest = self._latest, None
            shown = None if isinstance(self.answer, str) else self.answer.item
            if shown is None or shown.siblings != latest.siblings:
                self.action_again()

    def _on_watched(self, item: Item) -> None:
        if self._stop_watch is not None:
            self._latest = item
            self.renew()

    def body(self) -> Iterable[Widget]:
        """What the key is, and a pane or a table for its value."""
        yield Text(id="key-facts", classes="frame")
        yield Pane(id="key")
        yield KeyTable((Column(""),), id="fields", opens="field")

    def question(self, client: Client) -> KeyDetails:
        """Fetch all replicas of the key, and what a read returns."""
        return fetch_details(client.database(self.db), self.key)

    @property
    def item(self) -> Item | None:
        """The value on the screen, if there is one."""
        item = None if isinstance(self.answer, str) else self.answer.item
        return item if item is not None and item.found else None

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show what was fetched."""
        self._follow()
        where = (
            f" in database {self.db}"
            if self.db != self.board.state.db and self.NOUN == "Key"
            else ""
        )
        name = cut_middle(show(self.key), self.size.width - len(where) - TITLE_CELLS)
        title = f"{self.NOUN} {name}{where}"
        facts = self.query_one("#key-facts", Text)
        facts.display = not (
            self.replicas or isinstance(self.answer, str) or self.has_class("-low")
        )
        facts.entitle(title)
        if not isinstance(self.answer, str):
            explained = self.answer.explained
            facts.show(
                [self._facts(now_ms), (*owners_line(explained), "   ", *sameness(explained))]
            )
        state = (self.answer, self.answered_ms, self.replicas, self.size)
        if state != self._drawn:
            self._drawn = state
            self._draw("Value" if facts.display else title)

    def _facts(self, now_ms: int) -> Line:
        item = self.item
        if item is None:
            unread = not isinstance(self.answer, str) and self.answer.item is None
            return (("unreadable" if unread else "no value", "warn"),)
        ttl = values.ttl_of(item.expires_at, now_ms) if item.expires_at else "none"
        line: list[Cell] = [values.type_of(item), f"  {values.contents_of(item)}"]
        line += [("   TTL ", "dim"), ttl]
        line += [("   mode ", "dim"), "strong" if item.register else "eventual"]
        if item.siblings[-1].flags:
            line += [("   flags ", "dim"), str(item.siblings[-1].flags)]
        if len(item.siblings) > 1:
            line.append((f"   {len(item.siblings)} siblings", "warn"))
        return line

    def _draw(self, title: str) -> None:
        pane, fields = self.query_one("#key", Pane), self.query_one("#fields", KeyTable)
        table = values.table_of(self.item) if self.item and not self.replicas else None
        shown, hidden = (pane, fields) if table is None else (fields, pane)
        had_focus = self.focused in (hidden, None)
        shown.display, hidden.display = True, False
        if had_focus:
            self.take_focus()
        other = "value" if self.replicas else "replicas"
        shown.border_title = Content.assemble(title, (f"  v: {other}", "not bold dim"))
        self._fields = {}
        if table is None or self.item is None:
            pane.border_subtitle = f"asked {clock(self.answered_ms)}" if self.answered_ms else None
            pane.show(self._lines(self.size.width - 5))
        else:
            *first, last = table.titles
            fields.set_columns(
                (*(Column(name, is_name=True) for name in first), Column(last, flex=True))
            )
            self._fields = {repr(field): field for field in self.fields_of(self.item)}
            rows = zip(self._fields, table.rows, strict=True)
            fields.show([_field_row(key, row, table.titles) for key, row in rows])
        self.refresh_bindings()

    def _lines(self, width: int) -> list[Line]:
        if isinstance(self.answer, str):
            return wrapped(((self.answer, "dim"),), width)
        if self.replicas:
            return key_lines(self.key, self.answer, width, low=self.has_class("-low"))
        if self.answer.excerpt is not None:
            note = f"At most {values.PREVIEW_ROWS} are shown. Use a Redis client to change them."
            return [
                *wrapped(((note, "dim"),), width),
                *values.value_lines(self.answer.excerpt, width),
            ]
        if self.item is not None:
            return values.value_lines(self.item, width)
        why = self.answer.problem or "It was never written, was deleted, or has expired"
        return wrapped(((f"{why}. Press v to see what each replica holds.", "dim"),), width)

    def subject(self) -> Action:
        """Return the command that prints what is shown."""
        words = ("explain",) if self.replicas else ("get",)
        return keyactions.key_command(self, self.db, words, self.key)

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Return False for keys that need a value, or siblings, where there are none."""
        needed = {"expire": 1, "delete": 1, "rename": 1, "merge": 2}.get(action, 0)
        if needed > (len(self.item.siblings) if self.item else 0):
            return False
        return super().check_action(action, parameters)

    def action_view(self) -> None:
        """Switch between the value and the replicas."""
        self.replicas = not self.replicas
        self.query_one("#key", Pane).scroll_home(animate=False)
        self.renew()

    def fields_of(self, item: Item) -> list[FieldName]:
        """The identity of each row."""
        return field_names(item.siblings[0].members)

    def field_content(self, item: Item, field: FieldName) -> bytes:
        """All of one row's value."""
        return FieldDraft(item, field).content

    def on_key_table_row_selected(self, event: KeyTable.RowSelected) -> None:
        """Edit a field, or show it in full where it cannot be edited."""
        field = self._fields.get(event.key)
        if self.item is None or field is None:
            return
        if self.check_action("edit", ()):
            self._change(keyactions.edit_field, FieldDraft(self.item, field))
        else:
            content = self.field_content(self.item, field)
            lines = values.string_lines(content, min(self.size.width, 110) - 5)
            self.app.push_screen(TextDialog(event.table.cell(event.key, 0), lines))

    def _change(self, action: Callable[..., Awaitable[None]], *arguments: object) -> None:
        """Run one of `keyactions`, and read the key again."""

        async def change() -> None:
            await action(self, *arguments)
            self.action_again()

        self.run_worker(change())

    def action_edit(self) -> None:
        """Edit the whole value, or merge its siblings."""
        if self.item is None or self.waiting or is_described(self.item):
            self._change(keyactions.edit_key, self.db, self.key)
        else:
            self._change(keyactions.edit_item, self.item)

    action_merge = action_edit

    def action_put(self) -> None:
        """Add a field to the collection on the screen, or else edit the value."""
        if self._fields:
            self._change(keyactions.add_field, self.item)
        else:
            self.action_edit()

    def action_expire(self) -> None:
        """Change the time to live."""
        if self.item is not None:
            self._change(keyactions.expire_key, self.item)

    def action_delete(self) -> None:
        """Delete the selected field, or the key if no fields are shown."""
        if self.item is None:
            return
        field = self._fields.get(self.query_one("#fields", KeyTable).cursor_key)
        if field is not None:
            self._change(keyactions.delete_field, FieldDraft(self.item, field))
        elif not self._fields:
            self._change(keyactions.delete_key, self.item)

    @work
    async def action_rename(self) -> None:
        """Rename the key, and show it under its new name."""
        if self.item is not None:
            self.key = await keyactions.rename_key(self, self.item)
            self._end_watch()
            self.action_again()

    def action_undo(self) -> None:
        """Undo the last save or delete."""
        self._change(keyactions.undo_change)


def _field_row(key: str, cells: tuple[str, ...], titles: tuple[str, ...]) -> Row:
    order = tuple(
        float(cell) if title in ("INDEX", "#", "SCORE") else cell
        for cell, title in zip(cells, titles, strict=True)
    )
    return Row(key, ((cells[0], "accent"), *cells[1:]), order)
