"""A counted B+tree of byte strings, which are found by position or, if they are sorted, by value.

Promises: a tree never changes: each change makes a new one that shares the rest. So a command that
fails has changed nothing. Never: minds the size of a page (`balance.py` does, once, at the end).

    left    root: [Child, Draft, Child]    right
                     │      │      │
                   page   items   page        entries at height 0, children above

A `Child` is a stored page, and a `Draft` one that has changed. None of them is empty. Any method may
raise `PagesMissing`, after it has noted all pages that it can tell it needs.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import accumulate
from operator import attrgetter
from typing import Any, TypeAlias, final

from msgspec import Struct
from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions.content import Refused, refused_read
from kvnode.core.functions.paged.reader import DAMAGED, PageReader, PagesMissing
from kvnode.protocol import causes
from kvnode.protocol.redis.pages import Child

Items: TypeAlias = list[Any]
"""The entries of a leaf, or the children of a branch."""

ENTRY_OVERHEAD = 3
"""The header of an entry in a page."""
TOO_MANY = refused_read(causes.TOO_MANY_ELEMENTS(limit=config.ELEMENTS_AT_ONCE_MAX))
_count, _size, _first = attrgetter("count"), attrgetter("size"), attrgetter("first")


@final
class Draft(Struct, frozen=True, gc=False):
    """A page that is not stored yet. `Child` explains the fields."""

    count: int
    size: int
    first: bytes
    items: Items


def count_of(items: Items, height: int) -> int:
    """How many entries are in or below a node."""
    return sum(map(_count, items)) if height else len(items)


def size_of(items: Items, height: int = 0) -> int:
    """The bytes of the entries in or below a node."""
    if height:
        return sum(map(_size, items))
    return sum(map(len, items)) + ENTRY_OVERHEAD * len(items)


def each_of[T](function: Callable[..., T], calls: Iterable[tuple[Any, ...]]) -> list[T]:
    """The results of several calls. All are made even if one lacks pages, so that all are noted."""
    results, complete = [], True
    for args in calls:
        try:
            results.append(function(*args))
        except PagesMissing:
            complete = False
    if not complete:
        raise PagesMissing
    return results


class Tree(Struct, frozen=True, kw_only=True):
    """A sequence of entries."""

    first_bytes: int
    """How much of its first entry a child keeps; 0 if the entries are not sorted."""
    has_ends: bool
    """Whether entries at both ends stay in `left` and `right`."""
    root: Items = []
    height: int = 0
    left: list[bytes] = []
    right: list[bytes] = []
    collection: bytes = b""
    reader: PageReader | None = None
    """None while the tree has no stored page."""

    def __len__(self) -> int:
        return len(self.left) + count_of(self.root, self.height) + len(self.right)

    @property
    def size(self) -> int:
        """The bytes of all entries."""
        return size_of(self.left) + size_of(self.root, self.height) + size_of(self.right)

    def below(self, children: Items, place: int, height: int) -> Items:
        """The items of one child of a branch that has this height."""
        child = children[place]
        if type(child) is Draft:
            return child.items
        assert self.reader is not None
        items = self.reader.read(self.collection, child, height - 1)
        if items is not None:
            return items
        if height == 1 and (ahead := self.reader.ahead):
            near = children[max(place - ahead, 0) : place + ahead]
            self.reader.read_ahead(self.collection, [each for each in near if type(each) is Child])
        raise PagesMissing

    def note_work(self, entries: int) -> None:
        """So many entries were handled: a long evaluation may be interrupted here."""
        if self.reader is not None and self.reader.on_work:
            self.reader.on_work(entries)

    def draft(self, items: Items, height: int) -> Draft:
        """A changed node as a child."""
        self.note_work(len(items))
        first = items[0].first if height else items[0][: self.first_bytes]
        return Draft(count_of(items, height), size_of(items, height), first, items)

    def _drafts(self, items: Items, height: int) -> Items:
        """The same for a node that may be empty, or very long."""
        if len(items) <= config.DRAFT_ENTRIES_MAX:
            return [self.draft(items, height)] if items else []
        step = config.DRAFT_ENTRIES_MAX // 4
        return [self.draft(items[at : at + step], height) for at in range(0, len(items), step)]

    def _with_root(self, root: Items) -> Tree:
        if len(root) > config.DRAFT_ENTRIES_MAX:
            return replace(self, root=self._drafts(root, self.height), height=self.height + 1)
        return replace(self, root=root, height=self.height if root else 0)

    # ---- by position -----------------------------------------------------------------------

    def slice(self, start: int, stop: int) -> list[bytes]:
        """The entries from one position up to another. Both are within the tree."""
        if stop - start > config.ELEMENTS_AT_ONCE_MAX:
            raise Refused(TOO_MANY)
        found = self.left[start:stop]
        before = len(self.left)
        self._slice(self.root, self.height, start - before, stop - before, found)
        if self.right:
            before += count_of(self.root, self.height)
            found += self.right[max(start - before, 0) : max(stop - before, 0)]
        return found

    def _slice(self, items: Items, height: int, start: int, stop: int, found: list[bytes]) -> None:
        start = max(start, 0)
        if stop <= start:
            return
        if not height:
            found += items[start:stop]
            return
        starts = [0, *accumulate(map(_count, items))]

        def visit(place: int) -> None:
            below = self.below(items, place, height)
            self._slice(below, height - 1, start - starts[place], stop - starts[place], found)

        end = min(bisect_left(starts, stop), len(items))
        each_of(visit, zip(range(bisect_right(starts, start) - 1, end)))

    def insert(self, position: int, entries: list[bytes]) -> Tree:
        """A tree with ends, with these entries before a position."""
        inner = position - len(self.left)
        beyond = inner - count_of(self.root, self.height)
        if beyond >= 0 and position:
            return replace(self, right=_inserted(self.right, beyond, entries))
        if inner <= 0:
            return replace(self, left=_inserted(self.left, position, entries))
        return self._with_root(self._insert(self.root, self.height, inner, entries))

    def _insert(self, items: Items, height: int, position: int, entries: list[bytes]) -> Items:
        if not height:
            return _inserted(items, position, entries)
        starts = [0, *accumulate(map(_count, items))]
        place = bisect_right(starts, position) - 1
        below = self.below(items, place, height)
        changed = self._insert(below, height - 1, position - starts[place], entries)
        return items[:place] + self._drafts(changed, height - 1) + items[place + 1 :]

    def delete(self, start: int, stop: int) -> Tree:
        """The tree without the entries from one position up to another. Pages in between are not read."""
        before, inner = len(self.left), count_of(self.root, self.height)
        left = _without(self.left, start, stop)
        right = _without(self.right, start - before - inner, stop - before - inner)
        tree = replace(self, left=left, right=right)
        start, stop = max(start - before, 0), min(stop - before, inner)
        if start >= stop:
            return tree
        tree = tree._with_root(self._delete(self.root, self.height, start, stop))
        if self.has_ends and not (start or left):
            return tree._with_leaf_as_end(0)
        if self.has_ends and stop == inner and not right:
            return tree._with_leaf_as_end(-1)
        return tree

    def _delete(self, items: Items, height: int, start: int, stop: int) -> Items:
        if not height:
            return _without(items, start, stop)
        starts = [0, *accumulate(map(_count, items))]
        first = bisect_right(starts, max(start, 0)) - 1
        last = min(bisect_left(starts, stop), len(items)) - 1
        kept = []
        for place in sorted({first, last}):
            if starts[place] < start or stop < starts[place + 1]:
                below = self.below(items, place, height)
                rest = self._delete(below, height - 1, start - starts[place], stop - starts[place])
                kept += self._drafts(rest, height - 1)
        return items[:first] + kept + items[last + 1 :]

    def _with_leaf_as_end(self, side: int) -> Tree:
        """Move the first or last leaf to the empty end beside it, if it has to be written anyway."""
        leaf = self.root
        for _ in range(self.height):
            if type(leaf[side]) is not Draft:
                return self
            leaf = leaf[side].items
        start = count_of(self.root, self.height) - len(leaf) if side else 0
        tree = self._with_root(self._delete(self.root, self.height, start, start + len(leaf)))
        return replace(tree, right=leaf) if side else replace(tree, left=leaf)

    def with_leaf(self, entries: list[bytes], side: int) -> Tree:
        """The tree with a new first leaf, or for side -1 a new last one."""
        return self._with_root(self._attach(self.root, self.height, entries, side))

    def _attach(self, items: Items, height: int, entries: list[bytes], side: int) -> Items:
        new = entries
        if height > 1:
            new = self._attach(self.below(items, side, height), height - 1, entries, side)
            items = items[:-1] if side else items[1:]
        if height:
            new = self._drafts(new, height - 1)
        return items + new if side else new + items

    # ---- by value --------------------------------------------------------------------------

    def rank(self, bound: bytes) -> int:
        """How many entries sort below these bytes."""
        rank, items = bisect_left(self.left, bound), self.root
        if rank < len(self.left):
            return rank
        if self.right and self.right[0] <= bound:
            return rank + count_of(items, self.height) + bisect_left(self.right, bound)
        for height in range(self.height, 0, -1):
            place = self._place(items, height, bound)
            rank += count_of(items[:place], height)
            items = self.below(items, place, height)
        return rank + bisect_left(items, bound)

    def _place(self, children: Items, height: int, bound: bytes) -> int:
        """The last child whose first entry is below a bound, or else the first child."""
        start = bound[: self.first_bytes]
        place = bisect_left(children, start, key=_first)
        if place < len(children) and children[place].first == start != bound:
            # What these children keep of their first entries does not tell.
            end = bisect_right(children, start, key=_first)
            place = bisect_left(
                range(end), bound, place, key=lambda at: self._first_entry(children, at, height)
            )
        return max(place - 1, 0)

    def _first_entry(self, children: Items, place: int, height: int) -> bytes:
        items = self.below(children, place, height)
        entry: bytes = self._first_entry(items, 0, height - 1) if height > 1 else items[0]
        return entry

    def _groups(
        self, children: Items, height: int, bounds: list[bytes]
    ) -> Iterator[tuple[int, list[bytes]]]:
        """The children to which sorted bounds lead, each with its bounds."""
        groups: dict[int, list[bytes]] = {}
        places = each_of(self._place, [(children, height, bound) for bound in bounds])
        for place, bound in zip(places, bounds, strict=True):
            groups.setdefault(place, []).append(bound)
        return iter(groups.items())

    def predecessors(self, bounds: Iterable[bytes]) -> dict[bytes, bytes]:
        """For each bound the last entry below it, if there is one. The tree has no ends."""
        found: dict[bytes, bytes] = {}
        self._predecessors(self.root, self.height, sorted(bounds), found)
        return found

    def _predecessors(
        self, items: Items, height: int, bounds: list[bytes], found: dict[bytes, bytes]
    ) -> None:
        def visit(place: int, group: list[bytes]) -> None:
            self._predecessors(self.below(items, place, height), height - 1, group, found)

        if height:
            each_of(visit, self._groups(items, height, bounds))
            return
        for bound in bounds:
            if at := bisect_left(items, bound):
                found[bound] = items[at - 1]

    def update(self, removed: Sequence[bytes], added: Sequence[bytes]) -> Tree:
        """A sorted tree without ends, less some of its entries and with some new ones."""
        bounds = sorted([entry + b"\0" for entry in (*removed, *added)])
        return self._with_root(self._update(self.root, self.height, bounds, set(removed)))

    def _update(self, items: Items, height: int, bounds: list[bytes], removed: set[bytes]) -> Items:
        changed = items.copy()

        def visit(place: int, group: list[bytes]) -> tuple[int, Items]:
            return place, self._update(self.below(items, place, height), height - 1, group, removed)

        if height:
            for place, below in reversed(each_of(visit, self._groups(items, height, bounds))):
                changed[place : place + 1] = self._drafts(below, height - 1)
            return changed
        for bound in bounds:
            entry = bound[:-1]
            if entry in removed:
                place = bisect_left(changed, entry)
                if place == len(changed) or changed[place] != entry:
                    raise Refused(DAMAGED)  # the trees of a sorted set disagree
                del changed[place]
            else:
                insort(changed, entry)
        return changed

    # ---- what a read would cost; none of these reads a leaf ---------------------------------

    def size_around(self, ranks: range) -> int:
        """The bytes of the pages that have the entries at these positions."""
        before = len(self.left)
        return self._size_around(self.root, self.height, ranks.start - before, ranks.stop - before)

    def _size_around(self, items: Items, height: int, start: int, stop: int) -> int:
        if not height:
            return 0
        size = 0
        for place, child in enumerate(items):
            if start < child.count and stop > 0:
                if height == 1 or (start <= 0 and child.count <= stop):
                    size += child.size
                else:
                    below = self.below(items, place, height)
                    size += self._size_around(below, height - 1, start, stop)
            start -= child.count
            stop -= child.count
        return size

    def size_at(self, starts: list[bytes]) -> int:
        """The bytes of the pages where the entries belong that begin with these `first_bytes`."""
        return self._size_at(self.root, self.height, starts) if self.height else 0

    def _size_at(self, children: Items, height: int, starts: list[bytes]) -> int:
        groups: dict[int, list[bytes]] = {}
        for start in starts:
            place = max(bisect_right(children, start, key=_first) - 1, 0)
            groups.setdefault(place, []).append(start)
        if height == 1:
            return sum(children[place].size for place in groups)

        def visit(place: int, group: list[bytes]) -> int:
            return self._size_at(self.below(children, place, height), height - 1, group)

        return sum(each_of(visit, groups.items()))

    def page_numbers(self, but: frozenset[int] = frozenset()) -> list[int]:
        """The pages of a stored tree, except some and all below them. It reads no leaf."""
        numbers: list[int] = []
        level = self.root
        for height in range(self.height, 0, -1):
            level = [child for child in level if child.number not in but]
            numbers += [child.number for child in level]
            if height > 1:
                nodes = each_of(self.below, [(level, at, height) for at in range(len(level))])
                level = [child for node in nodes for child in node]
        return numbers


def _inserted(entries: list[bytes], position: int, new: list[bytes]) -> list[bytes]:
    return entries[:position] + new + entries[position:]


def _without(entries: list[bytes], start: int, stop: int) -> list[bytes]:
    start = max(start, 0)
    return entries[:start] + entries[max(stop, start) :]
