"""The large collections among the entries of a backup or a disk, put together without a cluster.

Promises: a collection comes whole, with each page checked against its parent, or not at all. Never:
keeps heads or pages in memory: they wait in a temporary file.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator

import msgspec

from kvctl.client.errors import KvError
from kvctl.operate.parts import FIRST_STEP_ELEMENTS, PartSpool, as_part, next_step
from kvnode import config
from kvnode.core.functions.content import Content
from kvnode.core.functions.paged.entries import opened
from kvnode.core.functions.paged.parts import FUNCTIONS
from kvnode.core.functions.paged.reader import PageReader, PagesMissing
from kvnode.protocol.backup.restores import BackupEntry, BackupValue
from kvnode.protocol.redis.databases import PAGES_HEADER
from kvnode.protocol.redis.kinds import HEAD, HEAD_KINDS, LIST
from kvnode.protocol.redis.pages import FIRST_PART, digest_of_page, kind_of, unpack_head

_decode = msgspec.msgpack.Decoder(BackupValue).decode


class LargeCollections:
    """Is offered every entry, and then gives the collections."""

    def __init__(self) -> None:
        self._table = sqlite3.connect("")  # a temporary file without a name
        self._table.execute("CREATE TABLE entries (key BLOB PRIMARY KEY, value BLOB)")

    def takes(self, entry: BackupEntry) -> bool:
        """Keep an entry if it is a head or a page. Those mean nothing by themselves."""
        value = entry.register
        if value is None:
            return False
        if not (entry.key.startswith(PAGES_HEADER) or kind_of(value.meta) in HEAD_KINDS):
            return False
        try:
            row = entry.key, msgspec.msgpack.encode(value)
            self._table.execute("INSERT OR REPLACE INTO entries VALUES (?, ?)", row)
        except sqlite3.Error as error:
            text = f"the pages of large collections cannot be kept in a temporary file: {error}"
            raise KvError(text, "set TMPDIR to a disk with room") from error
        return True

    def __iter__(self) -> Iterator[tuple[bytes, PartSpool | None]]:
        """The stored key of each head, with its parts, or None if a page is missing."""
        heads = "SELECT key, value FROM entries WHERE key < ? ORDER BY key"
        for key, value in self._table.execute(heads, (PAGES_HEADER,)):
            yield key, self.parts(_decode(value))

    def close(self) -> None:
        """Remove the file."""
        self._table.close()

    def _page(self, key: bytes, digest: bytes) -> bytes | None:
        row = self._table.execute("SELECT value FROM entries WHERE key = ?", (key,)).fetchone()
        page = None if row is None else _decode(row[0]).value
        return page if page is not None and digest_of_page(page) == digest else None

    def parts(self, stored: BackupValue) -> PartSpool | None:
        """The parts of the collection with this head; None if a page is missing."""
        kind = kind_of(stored.meta)
        head = unpack_head(kind, stored.value)
        spool, cursor, count = PartSpool(), FIRST_PART, config.ELEMENTS_AT_ONCE_MAX
        is_list = kind == HEAD | LIST  # whose steps `kv:part` does not keep small
        if is_list:
            count = FIRST_STEP_ELEMENTS
        while head is not None and count:
            reader = PageReader({}, self._page)
            content = opened(kind ^ HEAD, head, reader).within(Content(None, stored.expires_at))
            try:
                reply = FUNCTIONS[b"kv:part"](content, (cursor, b"%d" % count), 0).reply
            except PagesMissing:
                break
            match reply:
                case (_, bytes(cursor), tuple(part)):
                    spool.add(as_part(part))
                    if not cursor:
                        return spool
                    if is_list:
                        count = next_step(count, as_part(part))
                case _:
                    count = count // 8 if reader.exceeded else 0
        spool.close()
        return None
