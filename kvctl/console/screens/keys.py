"""Keys: a search by prefix, page by page, and the values of the selected key. Enter opens a key.

Promises: the keys are fetched whenever the screen opens, and it says when; a search that ended early
says so, and so does one that found not all owners of the keys; terminal controls in keys and values
are shown as text. Never: scans more than it shows, or scans again by itself while it is open.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from textual import work
from textual.binding import BindingType
from textual.containers import Horizontal
from textual.content import Content
from textual.events import ScreenResume
from textual.widget import Widget

from kvctl.client.blocking import Client
from kvctl.client.errors import KvError, Unavailable
from kvctl.client.items import Item
from kvctl.console.actions import Action
from kvctl.console.keymap import Key, bindings
from kvctl.console.model.view import ClusterView
from kvctl.console.page import Page
from kvctl.console.questionpage import AGAIN
from kvctl.console.screens.key import KeyPage, arg_of, chopped
from kvctl.console.text.figures import age, clock
from kvctl.console.widgets import table
from kvctl.console.widgets.dialogs import Form
from kvctl.console.widgets.pane import Pane, Text
from kvctl.console.widgets.prompt import Prompt
from kvctl.console.widgets.table import Column, KeyTable
from kvctl.console.widgets.tones import Line, clean
from kvctl.output import show, utc
from kvctl.render.collections import readable
from kvnode.protocol.ring import partition_of
from kvnode.protocol.types import time_to_wall

PAGE = 200
VALUE_CHARS = 200
VALUE_BYTES = 4_000
"""How much of a value is shown beside the list."""
ONE_OWNER = "; not all owners answer, so values may be old"
COLUMNS = (
    Column("KEY", most=48),
    Column("KIND"),
    Column("SIBLINGS", right=True),
    Column("BYTES", right=True, rank=2),
    Column("PART", right=True, rank=3),
    Column("OWNERS", most=24, rank=4),
    Column("VALUE", flex=True, rank=1),
)
ACTS = (
    Key(
        id="more_keys",
        keys="m",
        action="more",
        label="More",
        about="fetch the next page",
        show=True,
    ),
    Key(id="put_key", keys="n", action="put", label="New", about="write a key", show=True),
    Key(
        id="all_keys",
        keys="a",
        action="search('')",
        label="All",
        about="list all keys",
        show=True,
    ),
    AGAIN,
)


class Keys(Page):
    """Keys with a prefix."""

    FILTER_HINT = "prefix of the keys to search"
    NAME = "keys"
    FOCUS = "#keys"
    BINDINGS: ClassVar[list[BindingType]] = bindings(ACTS)

    def body(self) -> Iterable[Widget]:
        """The state of the search, the keys found, and the values of the selected one."""
        yield Text(id="searched")
        with Horizontal():
            yield KeyTable(
                COLUMNS,
                id="keys",
                empty="No keys to show. Press / to search by prefix, or n to write a key.",
                opens="key",
            )
            yield Pane(id="value")

    def on_mount(self) -> None:
        """Set the title."""
        self.query_one("#keys").border_title = "Keys"
        self._items: list[Item] = []
        self._raw: dict[str, bytes] = {}
        self._prefix = ""
        self._told: Line = ()
        self._more = False
        self._asked_ms = 0
        super().on_mount()

    def on_screen_resume(self, event: ScreenResume) -> None:
        """Search when the screen opens, and when it is returned to."""
        self.action_again()

    def action_again(self) -> None:
        """Repeat the search, with as many pages as there are."""
        self._scan(max(1, -(-len(self._items) // PAGE)) * PAGE)

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show the keys found. They change only with the next search."""
        asked = f"  asked {clock(self._asked_ms)}, {age(now_ms - self._asked_ms)} ago"
        self.query_one("#searched", Text).show(
            [(*self._told, (asked * bool(self._asked_ms), "dim"))]
        )
        self._raw = {show(item.key): item.key for item in self._items}
        self.query_one("#keys", KeyTable).show([row_of(view, item) for item in self._items])
        self._show_selected()

    def _show_selected(self) -> None:
        """Show the values of the selected key in full."""
        pane, key = self.query_one("#value", Pane), self.query_one("#keys", KeyTable).cursor_key
        found = next((item for item in self._items if show(item.key) == key), None)
        pane.border_title = Content(f"Key {clean(key)}" if found is not None else "Value")
        pane.show(value_lines(found, pane.room) if found is not None else [])

    def on_key_table_row_highlighted(self) -> None:
        """Show the values of the key that is selected now."""
        self._show_selected()

    def filter(self, text: str) -> None:
        """Do nothing while a prefix is being typed: enter starts the search."""

    def on_input_submitted(self, event: object) -> None:
        """Start a search for the prefix that was typed."""
        prompt = self.query_one(Prompt)
        if prompt.kind == "filter":
            text = prompt.value
            prompt.end()
            self.take_focus()
            self.action_search(text)
        else:
            super().on_input_submitted(event)  # type: ignore[arg-type]

    def action_search(self, prefix: str) -> None:
        """Search from the first key with this prefix."""
        self._prefix, self._items = prefix, []
        self._scan(PAGE)

    def action_more(self) -> None:
        """Fetch the next page."""
        if self._more:
            self._scan(len(self._items) + PAGE)

    @work(exclusive=True, group="ask")
    async def _scan(self, limit: int) -> None:
        prefix = self._prefix.encode("utf-8", "surrogateescape")
        name = f" with the prefix {show(prefix)}" if prefix else ""
        self._told = ((f" searching keys{name} ...", "dim"),)
        self.renew()

        def scan(client: Client) -> tuple[list[Item], str]:
            try:
                return list(client.scan(prefix, limit)), ""
            except Unavailable:  # one owner is enough to name a key, on either side of a split
                return list(client.scan(prefix, limit, r=1)), ONE_OWNER

        try:
            self._items, warning = await self.board.asker.ask(scan)
        except KvError as error:
            self._told, self._more = ((f" keys{name}: {error.message}", "bad"),), False
        else:
            self._more, self._asked_ms = len(self._items) >= limit, self.board.now_ms()
            more = "; press m for more" if self._more else ""
            keys = "1 key" if len(self._items) == 1 else f"{len(self._items)} keys"
            self._told = (f" {keys}{name}{more}", (warning, "warn"))
        self.renew()

    def on_key_table_row_selected(self, event: KeyTable.RowSelected) -> None:
        """Open the page of the key."""
        self.app.push_screen(KeyPage(self.board, self._raw[event.key]))

    def subject(self) -> Action:
        """Return the command that explains the selected key, or that repeats the search."""
        key = self._raw.get(self.query_one("#keys", KeyTable).cursor_key)
        if key is None:
            return Action(("scan", *((self._prefix,) if self._prefix else ())))
        return Action(("explain", "--", arg_of(key)))

    @work
    async def action_put(self) -> None:
        """Ask for a key and a value, and write them."""
        fields = [
            ("key", "", "as text"),
            ("value", "", "as text"),
            ("mode", "", "eventual, quorum or strong; empty for that of the key"),
        ]
        form = await self.app.push_screen_wait(Form("Put", fields, "Put"))
        if form and form["key"]:
            mode = ("--mode", form["mode"]) if form["mode"] else ()
            await self.board.act(Action(("put", *mode, "--", form["key"], form["value"]))).wait()
            self.action_again()


def value_lines(item: Item, width: int) -> list[Line]:
    """Return all values of a key, each with the time at which it was written."""
    values = item.siblings
    if not values:
        return [(("(deleted)", "warn"),)]
    lines: list[Line] = []
    if len(values) > 1:
        lines += [((f"{len(values)} siblings: open the key to merge them", "warn"),), ()]
    for value in values:
        if not item.register:
            lines.append(((f"written {utc(time_to_wall(value.time)) or '-'}", "dim"),))
        text = readable(value.value, value.meta)
        lines += [(part,) for part in chopped(show(text[:VALUE_BYTES]), width)]
        if len(text) > VALUE_BYTES:
            lines.append(((f"… {len(value.value):,} bytes in all", "dim"),))
        lines.append(())
    return lines


def row_of(view: ClusterView, item: Item) -> table.Row:
    """Return the table row of a key."""
    values = item.siblings
    texts = [readable(v.value, v.meta) for v in values]
    shown = " | ".join(show(text[:VALUE_CHARS]) or "(empty)" for text in texts) or "(deleted)"
    part, owners = "-", "-"
    if view.ring is not None:
        at = partition_of(item.key, view.ring.q)
        part, owners = str(at), ",".join(map(show, view.ring.owner_ids(at)))
    size = sum(len(v.value) for v in values)
    return table.Row(
        show(item.key),
        (
            show(item.key),
            ("register", "accent") if item.register else "value",
            (str(len(values)), "warn") if len(values) > 1 else ("-", "dim"),
            f"{size:,}",
            part,
            owners,
            shown,
        ),
        (
            show(item.key),
            str(item.register),
            len(values),
            size,
            int(part) if part != "-" else None,
            owners,
            shown,
        ),
    )
