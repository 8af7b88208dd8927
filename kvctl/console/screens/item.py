"""The page of one item of a DynamoDB table: `:item TABLE KEY [SORT_KEY]`.

Never: writes: only clients of DynamoDB do.
"""

from __future__ import annotations

import json
import time

from kvctl.client.blocking import Client
from kvctl.client.errors import KvError
from kvctl.client.items import Item
from kvctl.console.actions import Action
from kvctl.console.board import Board
from kvctl.console.keymap import CHANGING
from kvctl.console.screens.key import KeyPage
from kvctl.console.text.replicas import KeyDetails
from kvctl.console.text.values import attributes_text
from kvctl.operate.fields import FieldName
from kvctl.operate.tables import fetch_item, item_sides, locate
from kvctl.render.explain import combined


class ItemPage(KeyPage):
    """The attributes of an item, and on request its replicas."""

    NOUN = "Item"
    FOLLOWS = False

    def __init__(self, board: Board, table: str, *parts: str) -> None:
        super().__init__(board, "/".join((table, *parts)).encode())
        self._table, self._parts = table, parts

    def question(self, client: Client) -> KeyDetails:
        """Fetch all copies of the item, and what a strong read returns."""
        place = locate(client, self._table, self._parts)
        sides = tuple(item_sides(client, place, attributes_text))
        item, problem = None, ""
        try:
            item = fetch_item(client, place)
        except KvError as error:
            problem = error.message
        return KeyDetails(
            explained=combined(sides),
            item=item,
            q=client.admin.ring().q,
            wall_ms=time.time_ns() // 1_000_000,
            sides=sides,
            problem=problem,
        )

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Return False for the keys that change something."""
        return action not in CHANGING and super().check_action(action, parameters)

    def fields_of(self, item: Item) -> list[FieldName]:
        """The names of the attributes."""
        return [FieldName(name.encode()) for name in json.loads(item.siblings[0].value)]

    def field_content(self, item: Item, field: FieldName) -> bytes:
        """All of one attribute: a string as it is, and other types as DynamoDB's JSON."""
        attribute = json.loads(item.siblings[0].value)[field.name.decode()]
        return str(attribute.get("S", json.dumps(attribute, ensure_ascii=False))).encode()

    def subject(self) -> Action:
        """Return the command that prints what is shown."""
        command = "explain" if self.replicas else "get"
        return Action((command, "--table", self._table, "--", *self._parts))
