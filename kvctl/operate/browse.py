"""A search for keys by prefix or pattern, in a database or a DynamoDB table, page by page.

Promises: a page costs one request, however many keys there are. A pattern means what it means to
Redis, and only the keys that begin with its literal start are read. Never: holds more than a page.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from msgspec import Struct

from kvctl.client.blocking import Client
from kvctl.client.items import Item
from kvctl.operate.tables import TableItem, find_table, items_prefix
from kvnode import config
from kvnode.protocol.dynamodb.stored import StoredTable
from kvnode.protocol.redis.databases import TABLES
from kvnode.protocol.redis.patterns import matches, prefix_of
from kvnode.protocol.requests import Scan, Scanned
from kvnode.protocol.types import DEFAULT

SEPARATORS = re.compile(rb"[:/]")
"""What ends a level of the prefix tree."""


class Branch(Struct, frozen=True):
    """The keys that share a prefix, as one row of the prefix tree."""

    prefix: bytes
    count: int
    complete: bool
    """False if further keys were skipped without being counted."""


class SearchPage(Struct, frozen=True):
    """The matches among the next keys."""

    items: list[Item]
    examined: int
    after: bytes | None
    """Where the next page begins; None after the last one."""
    branches: tuple[Branch, ...] = ()


def folded(page: SearchPage, prefix: bytes) -> SearchPage:
    """A page as the level of the prefix tree below `prefix`. The next page skips the last branch."""
    leaves = []
    counts: dict[bytes, int] = {}
    for item in page.items:
        separator = SEPARATORS.search(item.key, len(prefix))
        if separator is None:
            leaves.append(item)
        else:
            branch = item.key[: separator.end()]
            counts[branch] = counts.get(branch, 0) + 1
    after = page.after
    branches = []
    for branch, count in counts.items():
        goes_on = page.after is not None and page.after.startswith(branch)
        if goes_on:
            after = branch.ljust(config.KEY_BYTES_MAX, b"\xff")
        branches.append(Branch(branch, count, complete=not goes_on))
    return SearchPage(leaves, page.examined, after, tuple(branches))


def parent_of(prefix: bytes) -> bytes:
    """The prefix one level further up in the tree."""
    ends = [separator.end() for separator in SEPARATORS.finditer(prefix[:-1])]
    return prefix[: max(ends, default=0)]


class KeySearch:
    """The keys that have a prefix and match a pattern. An item's key is `KEY` or `KEY/SORT_KEY`."""

    def __init__(
        self,
        prefix: bytes = b"",
        pattern: bytes | None = None,
        table: str | None = None,
        *,
        literal: bool = False,
    ) -> None:
        """With `literal`, keys that begin with the very text of the pattern are found too."""
        self._literal = literal
        self.prefix, self.pattern, self.table = prefix, pattern, table
        self._stored: StoredTable | None = None

    @classmethod
    def of_text(cls, text: bytes, table: str | None = None) -> KeySearch:
        """A search for the keys that begin with a text, or that match it as a pattern."""
        if prefix_of(text) == text:
            return cls(text, None, table)
        return cls(b"", text, table, literal=True)

    def below(self, prefix: bytes) -> KeySearch:
        """The same search with another prefix."""
        return KeySearch(prefix, self.pattern, self.table, literal=self._literal)

    def _wanted(self, item: Item) -> bool:
        if not item.key.startswith(self.prefix):
            return False
        if self._literal and item.key.startswith(self.pattern or b""):
            return item.found
        return (self.pattern is None or matches(self.pattern, item.key)) and item.found

    def page(
        self, client: Client, after: bytes = b"", r: int = DEFAULT, *, keys_only: bool = False
    ) -> SearchPage:
        """Read one page. Raises `KvError`."""
        db = client.db
        start = max(self.prefix, prefix_of(self.pattern or b""), key=len)[: config.KEY_BYTES_MAX]
        if self.table is not None:
            self._stored = self._stored or find_table(client, self.table)
            db, start = TABLES, items_prefix(self._stored)
            keys_only = False  # the key of an item is in its value
        reply = client.admin.ask(
            Scanned,
            lambda rid, ms: Scan(
                rid,
                after,
                start,
                config.SCAN_PAGE_MAX,
                r,
                ms,
                db=db,
                live=True,
                describe=True,
                keys_only=keys_only,
            ),
        )
        registers = set(reply.registers)
        items = (
            TableItem(self._stored, row.key, row.record)
            if self._stored
            else Item(row.key, row.record, register=row.key in registers, db=db)
            for row in reply.rows
        )
        following = reply.after if reply.more else None
        return SearchPage(list(filter(self._wanted, items)), len(reply.rows), following)

    def items(
        self, client: Client, after: bytes | None = b"", *, keys_only: bool = False
    ) -> Iterator[Item]:
        """All matches. Raises `KvError`."""
        while after is not None:
            page = self.page(client, after, keys_only=keys_only)
            yield from page.items
            after = page.after
