"""Compares the rows of an export with the hash tree, because a damaged index skips rows silently.

Promises: each complete leaf of a file that may have a register and does not add up is named. The other
leaves are left to the exchange that follows. Never: calls that damage: a flush
may have changed the rows since the request. The loop reads such a leaf again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import compress, filterfalse
from operator import itemgetter

from kvnode.core.values.bulk import FileRequest, MadeFile
from kvnode.core.values.hashtree import SLOT_LEAVES, HashTree
from kvnode.core.values.marks import terms_of
from kvnode.core.values.rowfile import SpanRow
from kvnode.core.values.versions import ABSENT, merge_held
from kvnode.shell.disk.keyfilter import REGISTERS, KeyFilter
from kvnode.shell.sqlite.steps import slices


class LeafCheck:
    """The check of one file."""

    def __init__(self, tree: HashTree, request: FileRequest, key_filter: KeyFilter) -> None:
        """Copy the leaves as they are now. Called by the loop."""
        slots = range(request.runs[0][0] // SLOT_LEAVES, -(-request.end // SLOT_LEAVES))
        self._pages = {slot: page for slot in slots if (page := tree.page(slot))}
        self._request = request
        self._may_have_register = memoryview(key_filter.bits)[REGISTERS:]
        self._rows: list[SpanRow] = []

    def passing(self, rows: Iterable[SpanRow]) -> Iterator[SpanRow]:
        """The same rows. Those that are taken are remembered."""
        for row in rows:
            if self._may_have_register[row[0]]:
                self._rows.append(row)
            yield row

    def suspect(self, made: MadeFile, rest: Callable[[], None]) -> list[int]:
        """The leaves that have something left when the file's rows are taken out of them. A leaf that
        began in an earlier file and ends in this one is among them.
        """
        left = HashTree()
        left.begin_with(self._pages)
        for rows in slices(self._rows, rest):
            if with_register := list(filter(itemgetter(3), rows)):
                leaves, keys, _, registers = zip(*with_register, strict=True)
                firsts, seconds, _ = zip(*terms_of(keys, registers), strict=True)
                left.flip(zip(leaves, firsts, seconds, strict=True))
            records = [(leaf, key, merge_held(None, row)) for leaf, key, row, _ in rows if row]
            left.change_all([(leaf, key, held.digest, ABSENT) for leaf, key, held in records])
        suspect: list[int] = []
        for start, end in self._request.runs:
            checked = compress(range(start, min(end, made.leaf)), self._may_have_register[start:])
            suspect += filterfalse(left.is_empty, checked)
        return suspect
