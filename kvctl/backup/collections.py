"""The large collections among the entries of a backup or a disk, put together without a cluster.

Promises: a collection comes whole, with each page checked against its parent, or not at all. Never:
keeps heads or pages in memory: they wait in a temporary file.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator

import msgspec

from kvctl.operate.parts import PartSpool, as_part
from kvnode import config
from kvnode.core.functions.content import Content
from kvnode.core.functions.paged.entries import opened
from kvnode.core.functions.paged.parts import FUNCTIONS
from kvnode.core.functions.paged.reader import PageReader, PagesMissing
from kvnode.protocol.backup.restores import BackupEntry, BackupValue
from kvnode.protocol.redis.databases import PAGES_HEADER
from kvnode.protocol.redis.kinds import HEAD, HEAD_KINDS
from kvnode.protocol.redis.pages import digest_of_page, kind_of, unpack_head


class LargeCollections:
    """Is offered every entry, and then gives the collections."""

    def __init__(self) -> None:
        self._file = tempfile.SpooledTemporaryFile(config.PAIR_BYTES_CEILING)  # noqa: SIM115
        self._places: dict[bytes, tuple[int, int]] = {}
        """Stored key -> the offset and the length of its value in the file."""

    def takes(self, entry: BackupEntry) -> bool:
        """Keep an entry if it is a head or a page. Those mean nothing by themselves."""
        value = entry.register
        if value is None:
            return False
        if not (entry.key.startswith(PAGES_HEADER) or kind_of(value.meta) in HEAD_KINDS):
            return False
        offset = self._file.seek(0, os.SEEK_END)
        self._places[entry.key] = offset, self._file.write(msgspec.msgpack.encode(value))
        return True

    def __iter__(self) -> Iterator[tuple[bytes, PartSpool | None]]:
        """The stored key of each head, with its parts, or None if a page is missing."""
        for key in self._places:
            if not key.startswith(PAGES_HEADER):
                yield key, self.parts(self._read(key))

    def close(self) -> None:
        """Remove the file."""
        self._file.close()

    def _read(self, key: bytes) -> BackupValue:
        offset, length = self._places[key]
        self._file.seek(offset)
        return msgspec.msgpack.decode(self._file.read(length), type=BackupValue)

    def _page(self, key: bytes, digest: bytes) -> bytes | None:
        page = self._read(key).value if key in self._places else None
        return page if page is not None and digest_of_page(page) == digest else None

    def parts(self, stored: BackupValue) -> PartSpool | None:
        """The parts of the collection with this head; None if a page is missing."""
        kind = kind_of(stored.meta)
        head = unpack_head(kind, stored.value)
        spool, cursor, count = PartSpool(), b"", config.ELEMENTS_AT_ONCE_MAX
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
                case _:
                    count = count // 8 if reader.exceeded else 0
        spool.close()
        return None
