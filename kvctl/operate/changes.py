"""Changes of one key by a person: replace, delete, rename, and undo.

Promises: a key that somebody else has written meanwhile is left alone, with `Conflict`. That check is
exact on a strong key. An eventual key stays eventual, and a race leaves siblings there.
Never: removes the old name of a key before the new one holds its value.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from kvctl.client.blocking import put_as_given
from kvctl.client.errors import Conflict, Invalid, KvError
from kvctl.client.items import Item, Sibling, Written
from kvctl.operate.copying import CopiedValue, CopyOptions, strong_first, write_copy
from kvctl.operate.parts import fetch_without_pages
from kvctl.output import show
from kvnode.protocol import requests
from kvnode.protocol.transactions import KeyStep, Transact

if TYPE_CHECKING:
    from kvctl.client.blocking import Client


class KeyChange(NamedTuple):
    """A write, and what it has replaced."""

    before: Item
    written: Written

    def undo(self, client: Client) -> None:
        """Bring back the earlier values with their type, expiry and flags. Raises `KvError`."""
        key = self.before.key
        context = self.written.context
        mode = "strong" if self.written.register else None
        if not self.before.found:
            _delete(client, key, context, mode)
            return
        if self.before.is_description:
            raise Invalid("a stream, or a collection of more than 1 MB, cannot be brought back")
        now_ms = time.time_ns() // 1_000_000
        values = [
            value for value in strong_first(self.before) if not 0 < value.expires_at <= now_ms
        ]
        if not values:
            raise Invalid("the earlier value has expired")
        copy = CopiedValue.of(values, strong=self.written.register)
        write_copy(client, key, copy, CopyOptions(mode, if_match=context))


def replace_value(
    client: Client, item: Item, value: Sibling | None, mode: str | None = None
) -> KeyChange:
    """Replace what a read has found. None deletes it. Raises `KvError`."""
    if item.register and mode is None:
        mode = "strong"
    if value is None:
        written = _delete(client, item.key, item.context, mode)
    else:
        options = CopyOptions(mode, if_match=item.context, story=True)
        written = write_copy(client, item.key, CopiedValue((value,)), options)
    return KeyChange(item, written)


def _delete(client: Client, key: bytes, context: str, mode: str | None) -> Written:
    """Delete a key that is still as it was read, and leave it its mode. Raises `KvError`."""
    result = put_as_given(client, {key: None}, mode=mode, if_match=context, exact=False)[key]
    if isinstance(result, KvError):
        raise result
    return result


def rename(client: Client, key: bytes, new_key: bytes) -> None:
    """Move a value to an unused name. In mode `strong` that is atomic. Raises `KvError`."""
    item = fetch_without_pages(client, key)
    if not item.found:
        raise Invalid("the key has no value any more")
    if len(item.siblings) > 1:
        raise Invalid("the key has siblings: merge them first")
    target = fetch_without_pages(client, new_key)
    if target.found:
        raise Invalid(f"{show(new_key)} exists already")
    if item.register:
        _rename_register(client, key, new_key)
        return
    replace_value(client, target, item.siblings[0])
    try:
        replace_value(client, item, None)
    except KvError as error:
        raise KvError(
            f"it was copied to {show(new_key)}, but deleting the old name failed: {error.message}"
        ) from None


def _rename_register(client: Client, key: bytes, new_key: bytes) -> None:
    steps = (KeyStep(key, b"RENAMENX", (), (new_key,)),)
    written = client.admin.ask(
        requests.Written, lambda rid, ms: Transact(rid, steps, ms, db=client.db)
    )
    if msgspec.msgpack.decode(written.reply) != [1]:
        raise Conflict("one of the two keys has just been written")
