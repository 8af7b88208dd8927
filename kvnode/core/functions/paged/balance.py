"""Balancing: splits and merges the changed nodes of a tree, so that each fits a page.

Promises: the entries stay the same. A leaf has at most `page_bytes`, or one entry; the root half as
much; each end as much. Never: rewrites a page that has not changed, but to merge it with a neighbour
that is less than a quarter full.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from itertools import accumulate

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions.paged.tree import ENTRY_OVERHEAD, Draft, Items, Tree, size_of

RUN_ENTRIES_MAX = 32_768
"""A longer run of drafts is divided in parts, between which the evaluation can be interrupted."""


class Balancer:
    """Balances trees for one size of page."""

    def __init__(self, page_bytes: int, *, has_ends: bool) -> None:
        # Without ends every change rewrites a leaf, so a smaller one pays.
        self._leaf_bytes = page_bytes if has_ends else page_bytes // 2
        self._children_max = max(page_bytes // config.PAGE_CHILD_BYTES, config.PAGE_CHILDREN_MIN)

    def balanced(self, tree: Tree) -> Tree:
        """The same tree, in which each draft can be a page. Raises `PagesMissing`."""
        if count := self._overflow(tree.right):
            tree = replace(tree.with_leaf(tree.right[:count], -1), right=tree.right[count:])
        if count := self._overflow(tree.left[::-1]):
            tree = replace(tree.with_leaf(tree.left[-count:], 0), left=tree.left[:-count])
        root, height = tree.root, tree.height
        if height:
            root = self._balance(tree, root, height)
        while height and len(root) == 1 and type(root[0]) is Draft:
            root = root[0].items
            height -= 1
        while self._fill(root, height) > 1 / 2:
            root = self._split(tree, root, height)
            height += 1
        return replace(tree, root=root, height=height)

    def _fill(self, items: Items, height: int) -> float:
        """The share of a page that a node needs."""
        return len(items) / self._children_max if height else size_of(items) / self._leaf_bytes

    def _overflow(self, end: list[bytes]) -> int:
        """How many entries leave an end, which is given from the inside: none, one full page, or all."""
        if self._fill(end, 0) <= 1:
            return 0
        count = bisect_right(_offsets(end), self._leaf_bytes) - 1
        return count if self._fill(end[count:], 0) <= 1 else len(end)

    def _balance(self, tree: Tree, children: Items, height: int) -> Items:
        """The children of a branch, with each run of drafts divided anew."""
        done: Items = []
        kinds = list(map(type, children))
        at = 0
        while Draft in kinds[at:]:
            start = kinds.index(Draft, at)
            done += children[at:start]
            at = start
            items: Items = []
            while at < len(children) and kinds[at] is Draft and len(items) < RUN_ENTRIES_MAX:
                items += children[at].items
                at += 1
            if height > 1:
                items = self._balance(tree, items, height - 1)
            elif at == start + 1 and 1 / 4 < children[start].size / self._leaf_bytes <= 1:
                done.append(children[start])  # a single leaf that still fits its page
                continue
            if self._fill(items, height - 1) <= 1 / 4:
                if at < len(children) and self._may_merge(items, children[at].size, height - 1):
                    items = items + tree.below(children, at, height)
                    at += 1
                elif done and self._may_merge(items, done[-1].size, height - 1):
                    items = tree.below(done, len(done) - 1, height) + items
                    done.pop()
            done += self._split(tree, items, height - 1)
        return done + children[at:]

    def _may_merge(self, items: Items, neighbour_size: int, height: int) -> bool:
        return height > 0 or size_of(items) + neighbour_size <= self._leaf_bytes

    def _split(self, tree: Tree, items: Items, height: int) -> Items:
        """A node as few drafts of about the same size."""
        if self._fill(items, height) <= 1:
            return [tree.draft(items, height)]
        room = self._children_max if height else self._leaf_bytes
        aim = room if tree.has_ends else int(room * config.PAGE_FILL)
        offsets = range(len(items) + 1) if height else _offsets(items)
        drafts, start = [], 0
        while start < len(items):
            rest = offsets[-1] - offsets[start]
            pages = -(-rest // aim)
            even = bisect_left(offsets, offsets[start] + rest // pages)
            full = bisect_right(offsets, offsets[start] + room) - 1
            stop = max(min(even, full), start + 1)
            drafts.append(tree.draft(items[start:stop], height))
            start = stop
        return drafts


def _offsets(entries: list[bytes]) -> list[int]:
    """Where each entry begins in a page, and where the last one ends."""
    return [0, *accumulate([len(entry) + ENTRY_OVERHEAD for entry in entries])]
