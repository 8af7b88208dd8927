"""Receipts: how an item recognizes a write that comes again, and what that write was answered.

Promises: for `RECEIPT_MS` a receipt is in its item or in one of its numbered pages, however many writes
follow. Never: lets an item grow without bound.

    receipts         the latest ones, each: id | time | length | reply
    older_receipts   a copy of page number `pages`, so that a reader of the pages can catch up
    left_at          the latest time in the pages before that one
    long_replies     in the same form, for as long as there is room
"""

from __future__ import annotations

import struct
from collections.abc import Iterator

from kvnode import config
from kvnode.protocol.dynamodb.messages import WRITE_ID_BYTES
from kvnode.protocol.dynamodb.stored import StoredItem
from kvnode.protocol.types import WallMillis

LONG, REJECTED = b"+", b"-"
"""In place of a reply: it was too long; the write was not made, and must never be."""
_HEAD = struct.Struct(f">{WRITE_ID_BYTES}sQH")


def _each(page: bytes) -> Iterator[tuple[bytes, WallMillis, int, int]]:
    """Id and time of each receipt, where it starts, and where it stops."""
    start = 0
    while start < len(page):
        write_id, wall, length = _HEAD.unpack_from(page, start)
        yield write_id, wall, start, (start := start + _HEAD.size + length)


def reply_in(page: bytes, write_id: bytes) -> bytes | None:
    """The reply in a write's receipt; None if the page has no such receipt."""
    for found, _, start, stop in _each(page) if write_id in page else ():
        if found == write_id:
            return page[start + _HEAD.size : stop]
    return None


def is_latest(item: StoredItem, write_id: bytes) -> bool:
    """Whether this write has the item's last receipt."""
    return [found for found, *_ in _each(item.receipts)][-1:] == [write_id]


def _trimmed(page: bytes, wall: WallMillis, room: int = config.LONG_REPLIES_BYTES) -> bytes:
    """A page without the receipts at its start that are too old, or too many."""
    for _, made, start, _ in _each(page):
        if made > wall - config.RECEIPT_MS and len(page) - start <= room:
            return page[start:]
    return b""


def add_receipt(
    item: StoredItem, write_id: bytes, wall: WallMillis, reply: bytes, dated: WallMillis
) -> bytes:
    """Give an item a receipt with the time `dated`. Returns what must be stored with it as page
    `item.pages`, if anything.
    """
    if len(reply) > config.RECEIPT_REPLY_BYTES:
        if len(reply) <= config.LONG_REPLY_BYTES:
            item.long_replies += _HEAD.pack(write_id, dated, len(reply)) + reply
        reply = LONG
    item.long_replies = item.long_replies and _trimmed(item.long_replies, wall)
    item.older_receipts = item.older_receipts and _trimmed(item.older_receipts, wall)
    latest, full = item.receipts and _trimmed(item.receipts, wall), b""
    if len(latest) >= config.RECEIPT_PAGE_BYTES:
        item.left_at = max([item.left_at, *(made for _, made, *_ in _each(item.older_receipts))])
        item.older_receipts, item.pages, latest, full = latest, item.pages + 1, b"", latest
    item.receipts = latest + _HEAD.pack(write_id, dated, len(reply)) + reply
    return full
