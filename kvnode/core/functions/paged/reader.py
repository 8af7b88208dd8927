"""The pages of one evaluation: those that it has read, and those that it lacks.

Promises: a page is used only if it has the digest that its parent names. Never: waits for a page, or
takes a missing one for empty: the evaluation is discarded, and runs again with it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import msgspec

from kvnode import config
from kvnode.core.functions.content import Refused, refused_read
from kvnode.protocol import causes
from kvnode.protocol.redis.pages import (
    Child,
    page_key,
    unpack_branch,
    unpack_leaf,
)

FindPage = Callable[[bytes, bytes], bytes | None]
"""The key and the digest of a page -> that page, if it is at hand."""
OnWork = Callable[[int], None]
"""Is told of so many entries that were handled. Other work may be done before it returns."""

DAMAGED = refused_read(causes.PAGE_DAMAGED())
READS_TOO_MUCH = refused_read(
    causes.READS_TOO_MANY_PAGES(megabytes=config.PAGES_READ_BYTES_MAX >> 20)
)


class PagesMissing(Exception):
    """A command cannot go on. `PageReader.missing` has what it needs."""


class PageReader:
    """Decodes each page once."""

    def __init__(
        self,
        given: Mapping[bytes, bytes],
        find: FindPage | None = None,
        on_work: OnWork | None = None,
        memory_max: int = 0,
    ) -> None:
        """`given`: digest -> page. `find` is asked for any other one."""
        self._given = given
        self._find = find
        self.on_work = on_work
        self._decoded: dict[tuple[bytes, int], list[Any]] = {}
        self._bytes = 0
        self._memory_max = memory_max
        self.memory = 0
        self.missing: dict[bytes, bytes] = {}
        """Key -> digest."""
        self.exceeded = False
        """Whether a command was refused for what this evaluation has read in all."""

    def read(self, collection: bytes, child: Child, height: int) -> list[Any] | None:
        """The entries of a leaf, or the children of a branch; None if the page is missing."""
        items = self._decoded.get((child.digest, height))
        if items is not None:
            return items
        key = page_key(collection, child.number)
        if key in self.missing:
            return None
        if not height:
            self._count(child)
        page = self._given.get(child.digest)
        if page is None and self._find is not None:
            page = self._find(key, child.digest)
        if page is None:
            self.missing[key] = child.digest
            return None
        try:
            items = unpack_branch(page) if height else unpack_leaf(page)
        except msgspec.MsgspecError:
            raise Refused(DAMAGED) from None
        self._decoded[child.digest, height] = items
        if self.on_work:
            self.on_work(config.PAGE_WORK + len(items))
        return items

    def _count(self, leaf: Child) -> None:
        self.memory += leaf.size + leaf.count * config.REPLY_ELEMENT_BYTES
        if (
            self._bytes + leaf.size > config.PAGES_READ_BYTES_MAX
            or 0 < self._memory_max < self.memory
        ):
            self.exceeded = True
            raise Refused(READS_TOO_MUCH)
        self._bytes += leaf.size

    @property
    def count(self) -> int:
        """How many pages were decoded."""
        return len(self._decoded)

    @property
    def ahead(self) -> int:
        """How many neighbours on each side are fetched with a missing page. It grows with the pages
        that were read, so a walk through a collection needs few evaluations.
        """
        if len(self.missing) >= config.PAGES_AHEAD_MAX or len(self._decoded) < 8:
            return 0
        return min(len(self._decoded), config.PAGES_AHEAD_MAX) // 2

    def read_ahead(self, collection: bytes, children: Iterable[Child]) -> None:
        """Have these leaves fetched too, unless they are unusually large."""
        for child in children:
            if child.digest not in self._given and child.size <= config.PAGE_BYTES_MAX:
                self.missing[page_key(collection, child.number)] = child.digest
