"""The writes of a changed collection: its head, its changed pages, and its anchor.

Promises: a page that the old head reached and the new one does not is rewritten, deleted, or counted
in `Head.abandoned`. Numbers are used again, so a queue leaves no more tombstones than it once had
pages. Never: gives a number to two pages.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions.content import GONE, Changes, Content
from kvnode.core.functions.paged.tree import Draft, Items, Tree
from kvnode.protocol.redis.kinds import PAGE
from kvnode.protocol.redis.pages import (
    ANCHOR,
    Child,
    Head,
    Root,
    digest_of_page,
    pack_page,
    page_key,
)


class PageWriter:
    """Turns the drafts of one collection into pages."""

    def __init__(self, head: Head) -> None:
        self._head = head
        self._highest = head.highest
        self._free = list(head.free)
        self._dropped: list[int] = []
        """The old pages that are neither kept nor rewritten."""
        self.pages: Changes = {}

    def write(self, key: bytes, old: Sequence[Tree], new: Sequence[Tree]) -> Head:
        """The head of balanced trees under this key. Fills `pages`. Raises `PagesMissing`."""
        head = self._head
        if [tree.root for tree in old] != [tree.root for tree in new]:
            kept = frozenset[int]().union(*[_stored(tree.root, tree.height) for tree in new])
            dropped = [number for tree in old for number in tree.page_numbers(but=kept)]
            self._dropped = sorted(dropped, reverse=True)
        roots = [self._root(tree) for tree in new]
        abandons = len(self._dropped) > config.PAGES_DELETED_MAX
        if not abandons:
            self.pages |= {page_key(head.id, number): GONE for number in self._dropped}
        if self._highest != ANCHOR and (head.highest == ANCHOR or key != head.key):
            self.pages[page_key(head.id, ANCHOR)] = Content(key, kind=PAGE)
        return replace(
            head,
            key=key,
            roots=roots,
            highest=self._highest,
            free=_with_numbers(self._free, self._dropped),
            abandoned=head.abandoned + abandons,
        )

    def _root(self, tree: Tree) -> Root:
        return Root(
            height=tree.height,
            children=self._children(tree, tree.root, tree.height) if tree.height else [],
            entries=[] if tree.height else tree.root,
            left=tree.left,
            right=tree.right,
        )

    def _children(self, tree: Tree, children: Items, height: int) -> list[Child]:
        return [
            self._page(tree, each, height - 1) if type(each) is Draft else each for each in children
        ]

    def _page(self, tree: Tree, draft: Draft, height: int) -> Child:
        tree.note_work(config.PAGE_WORK + len(draft.items))
        page = pack_page(self._children(tree, draft.items, height) if height else draft.items)
        number = self._take_number()
        self.pages[page_key(self._head.id, number)] = Content(page, kind=PAGE)
        return Child(
            count=draft.count,
            size=draft.size,
            first=draft.first,
            number=number,
            digest=digest_of_page(page),
        )

    def _take_number(self) -> int:
        if self._dropped:
            return self._dropped.pop()
        if self._free:
            number, stop = self._free.pop(0)
            if number + 1 < stop:
                self._free.insert(0, (number + 1, stop))
            return number
        self._highest += 1
        return self._highest


def _stored(items: Items, height: int) -> list[int]:
    """The numbers of the topmost stored pages below a node."""
    if not height:
        return []
    numbers = []
    for child in items:
        if type(child) is Draft:
            numbers += _stored(child.items, height - 1)
        else:
            numbers.append(child.number)
    return numbers


def _with_numbers(runs: list[tuple[int, int]], numbers: list[int]) -> list[tuple[int, int]]:
    """The longest runs that these runs and numbers make together."""
    joined: list[tuple[int, int]] = []
    for start, stop in sorted(runs + [(number, number + 1) for number in numbers]):
        if joined and joined[-1][1] == start:
            joined[-1] = joined[-1][0], stop
        else:
            joined.append((start, stop))
    joined.sort(key=lambda run: run[0] - run[1])
    return sorted(joined[: config.FREE_RUNS_MAX])
