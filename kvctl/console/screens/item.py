"""The page of one item of a DynamoDB table: `:item TABLE KEY [SORT_KEY]`.

Never: writes: only clients of DynamoDB do.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, ClassVar

from textual.binding import BindingType
from textual.content import Content
from textual.widget import Widget

from kvctl.client.blocking import Client
from kvctl.client.errors import KvError
from kvctl.console.actions import Action
from kvctl.console.board import Board
from kvctl.console.keymap import bindings
from kvctl.console.model.view import ClusterView
from kvctl.console.questionpage import AGAIN, QuestionPage
from kvctl.console.screens.key import KeyDetails, key_lines
from kvctl.console.screens.keys import value_lines
from kvctl.console.text.figures import clock
from kvctl.console.widgets.pane import Pane
from kvctl.operate.tables import fetch_item, item_sides, locate
from kvctl.output import show
from kvctl.render.why import combined


def attributes_text(item: bytes) -> bytes:
    """The JSON of an item without its type tags: `name: 'ann', cart: ['milk'], count: 3`."""
    return _plain({"M": json.loads(item)})[1:-1].encode() if item else b""


def _plain(attribute: dict[str, Any]) -> str:
    ((kind, value),) = attribute.items()
    if kind == "M":
        return "{" + ", ".join(f"{name}: {_plain(each)}" for name, each in value.items()) + "}"
    if kind == "L":
        return f"[{', '.join(map(_plain, value))}]"
    if kind in ("SS", "NS", "BS"):
        return "{" + ", ".join(_plain({kind[0]: each}) for each in value) + "}"
    return {"S": repr(value), "B": f"base64 {value}", "NULL": "null"}.get(kind, str(value).lower())


class ItemPage(QuestionPage[KeyDetails]):
    """The attributes of an item, and then its copies as those of a key."""

    NAME = "key"
    FOCUS = "#key"
    BINDINGS: ClassVar[list[BindingType]] = bindings((AGAIN,))

    def __init__(self, board: Board, table: str, *parts: str) -> None:
        super().__init__(board)
        self._table, self._parts = table, parts

    def body(self) -> Iterable[Widget]:
        """One pane."""
        yield Pane(id="key")

    def question(self, client: Client) -> KeyDetails:
        """Fetch all copies of the item, and what a strong read returns."""
        place = locate(client, self._table, self._parts)
        sides = tuple(item_sides(client, place, attributes_text))
        item, now_ms = None, time.time_ns() // 1_000_000
        with suppress(KvError):  # the copies show why a read fails
            item = fetch_item(client, place, attributes_text)
        return KeyDetails(combined(sides), item, client.admin.ring().q, now_ms, sides)

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show what was fetched."""
        pane, width = self.query_one("#key", Pane), self.size.width - 5
        label = show("/".join((self._table, *self._parts)))[:60]
        pane.border_title = Content(f"Item {label}")
        if isinstance(self.answer, str):
            return pane.show([((self.answer, "dim"),)])
        pane.border_subtitle = f"asked {clock(self.answered_ms)}"
        item = self.answer.item
        value = value_lines(item, width) if item is not None and item.found else []
        return pane.show([*value, *key_lines(label.encode(), self.answer, width)])

    def subject(self) -> Action:
        """Return the command that explains this item."""
        return Action(("explain", "--table", self._table, "--", *self._parts))
