"""How values of a type are stored: text as UTF-8, everything else as JSON.

Promises: what was encoded can be decoded again, and equal values are equal bytes, so that two
clients which merge the same siblings write the same value. Never: runs anything that a value says.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Generic, TypeVar

import msgspec

from kvctl.client.errors import Invalid
from kvctl.client.items import Item
from kvnode.protocol import causes

T = TypeVar("T")


class Codec(Generic[T]):
    """Values of one type as bytes."""

    def __init__(self, kind: type[T], join: Callable[[list[T]], T] | None = None) -> None:
        """`join` makes one value of several siblings."""
        self._kind: Any = kind
        self._join = join
        try:
            self._decoder = msgspec.json.Decoder(self._kind)
        except TypeError as error:
            raise Invalid(f"values of this type cannot be stored: {error}") from None

    def encode(self, value: T) -> bytes:
        """The value as bytes. Raises `Invalid` if it is not of the type."""
        if self._kind is str and isinstance(value, str):
            return value.encode()
        try:
            raw = msgspec.json.encode(value, order="deterministic")
        except (TypeError, ValueError, RecursionError) as error:
            raise Invalid(f"this value cannot be stored: {error}") from None
        self.decode(raw)  # What is written must be readable, by others, too.
        return raw

    def decode(self, raw: bytes) -> T:
        """The value of these bytes. Raises `Invalid` if they are none of the type."""
        try:
            found: Any = raw.decode() if self._kind is str else self._decoder.decode(raw)
        except (msgspec.MsgspecError, ValueError, RecursionError) as error:
            name = getattr(self._kind, "__name__", str(self._kind))
            raise Invalid.of(causes.UNDECODABLE_VALUE(type=name, problem=error)) from None
        value: T = found
        return value

    def value_of(self, item: Item) -> T:
        """The value of a key that has one.

        Raises `Conflict` if it has siblings and nothing joins them.
        """
        if self._join is None or len(item.siblings) < 2:
            assert item.value is not None
            return self.decode(item.value)
        return self._join([self.decode(sibling.value) for sibling in item.siblings])

    @property
    def merge(self) -> Callable[[Item], bytes] | None:
        """How `Client.update` merges siblings. None if nothing joins them."""
        return None if self._join is None else lambda item: self.encode(self.value_of(item))

    def changing(self, change: Callable[[T | None], T | None]) -> Callable[[bytes | None], Any]:
        """The same change, of bytes."""

        def changed(old: bytes | None) -> bytes | None:
            new = change(None if old is None else self.decode(old))
            return None if new is None else self.encode(new)

        return changed
