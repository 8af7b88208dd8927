"""Adding, changing and deleting one field of a collection.

Promises: a field is found by its name in the latest value, so other fields may change meanwhile. An
element of a list or set is its own name. Never: overwrites a field that has changed since it was read,
or guesses among equal elements of a list that has changed.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from kvctl.client.errors import Conflict, Invalid
from kvctl.client.items import Item
from kvctl.operate.changes import KeyChange, replace_value
from kvctl.operate.editing import COLLECTIONS, pack_members, parse_score, score_text

if TYPE_CHECKING:
    from kvctl.client.blocking import Client

ATTEMPTS_MAX = 50
"""How often a write is tried while others change the rest of the collection."""


class FieldName(NamedTuple):
    """What identifies a row of a collection."""

    name: bytes
    occurrence: int = 0
    """How many equal elements of a list come before it."""


def field_names(members: Any) -> list[FieldName]:
    """The identity of each row, in their order."""
    seen = Counter[bytes]()
    names = []
    for name in members:
        names.append(FieldName(name, seen[name]))
        seen[name] += 1
    return names


class FieldDraft:
    """One row as an editor gets it: a field's value, an element, a member, or a member's score."""

    def __init__(self, item: Item, field: FieldName | None) -> None:
        """A field that the item lacks is added. None is a new element of a list or set."""
        self.item = item
        self.kind = item.siblings[0].kind
        self.noun = COLLECTIONS[self.kind][2]
        self.field = field
        self._members = cast("Any", item.siblings[0].members)
        self.is_new = field is None or field.name not in self._members

    @property
    def content(self) -> bytes:
        """The text to edit."""
        if self.field is None or self.is_new:
            return b""
        if isinstance(self._members, list):
            return self.field.name
        part = self._members[self.field.name]
        return part if isinstance(part, bytes) else score_text(part)

    def packed(self, content: bytes | None, latest: Item | None = None) -> bytes | None:
        """The collection with this content, or without the field for None. None if it is empty then.

        Raises `Invalid` or `Conflict`.
        """
        values = (latest or self.item).siblings
        if [value.kind for value in values] != [self.kind]:
            raise Conflict(f"the key is no longer a {self.kind}")
        members = values[0].members
        assert members is not None
        if isinstance(members, dict):
            self._change_mapping(members, content)
        else:
            self._change_sequence(members, content)
        return pack_members(members, self.kind) if members else None

    def _change_mapping(self, members: dict[bytes, Any], content: bytes | None) -> None:
        assert self.field is not None
        name = self.field.name
        if members.get(name) != self._members.get(name):
            raise Conflict(f"the {self.noun} has changed")
        if content is None:
            del members[name]
        elif self.kind == "zset":
            members[name] = parse_score(content)
        else:
            members[name] = content

    def _change_sequence(self, members: list[bytes], content: bytes | None) -> None:
        if self.field is None:
            assert content is not None
            members.append(content)
            return
        name = self.field.name
        unique = members.count(name) == self._members.count(name) == 1
        if not unique and members != self._members:
            raise Conflict(f"the {self.noun} has changed")
        index = field_names(members).index(self.field)
        if content is None:
            del members[index]
        elif self.kind == "set" and content != name and content in members:
            raise Invalid("the set has this member already")
        else:
            members[index] = content

    def save(self, client: Client, content: bytes | None) -> KeyChange | None:
        """Write the field, or delete it for None. Returns None if it is unchanged. Raises `KvError`."""
        if content == self.content and not self.is_new:
            return None
        for _ in range(ATTEMPTS_MAX):
            latest = client.fetch(self.item.key)
            packed = self.packed(content, latest)
            if packed == latest.value:
                return None
            value = None if packed is None else latest.changed_to(packed)
            try:
                return replace_value(client, latest, value)
            except Conflict:
                continue
        raise Invalid(f"other clients keep writing this {self.kind}: try again")
