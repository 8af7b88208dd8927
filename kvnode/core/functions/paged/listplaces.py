"""Finding an element again in a list that others push to and pop from.

Promises: an element counts as the one that was seen only between the same neighbours, as far as the
list still reaches. Never: chooses between two such places, or reads a whole long list.

    seen     a b c [d] e f g        index 3
    now          c [d] e f g h i    index 1: a and b were popped
    now      x y z  d  u v w        refused: that is another d
"""

from __future__ import annotations

from operator import eq

from kvnode import config
from kvnode.core.functions.paged.tree import Tree, each_of
from kvnode.protocol.redis.elements import ListPlace, neighbours, short_digest
from kvnode.protocol.redis.pages import pack_page


def fingerprint_of(tree: Tree) -> bytes:
    """A digest of all entries. It reads no page: the root has their digests."""
    return short_digest(pack_page((tree.left, tree.root, tree.right)))


def place_at(tree: Tree, index: int, width: int, *, has_twin: bool = False) -> ListPlace:
    """The place of the element at an index, or for a width of 0 of the gap before it."""
    start, entries = _around(tree, index, 0)
    before, after = neighbours(entries, index - start, index - start + width)
    return ListPlace(index=index, length=len(tree), before=before, after=after, has_twin=has_twin)


def locate(tree: Tree, place: ListPlace, seen: list[bytes], reach: int) -> int | None:
    """The index that a place has now, within `reach` of its old distance from either end.

    seen: the element at that place, or nothing for a gap.
    """
    unchanged = place.length == len(tree) and place.fingerprint in (b"", fingerprint_of(tree))
    if unchanged and _matches(tree, place, seen, place.index, 0):
        return place.index
    if place.has_twin:
        return None
    reach = min(reach, len(tree) * config.STEP_BYTES // max(tree.size, 1))
    centres = sorted({place.index, place.index + len(tree) - place.length})
    searches = [(tree, place, seen, centre, reach) for centre in centres]
    found = set[int]().union(*each_of(_matches, searches))
    return found.pop() if len(found) == 1 else None


def is_back(tree: Tree, place: ListPlace, gap: int, element: bytes) -> bool:
    """Whether an element that was deleted at an end of the list stands beside its gap again.

    Such a gap has neighbours on one side only, so it is still found after it was filled.
    """
    start = gap if place.before else max(gap - 1, 0)
    stop = gap if place.after else min(gap + 1, len(tree))
    return element in tree.slice(start, stop)


def _around(tree: Tree, centre: int, reach: int) -> tuple[int, list[bytes]]:
    """The entries within reach and their neighbours, with the index of the first."""
    reach += config.LIST_NEIGHBOURS
    start = min(max(centre - reach, 0), len(tree))
    stop = min(max(centre + reach + 1, 0), len(tree))
    return start, tree.slice(start, stop)


def _matches(tree: Tree, place: ListPlace, seen: list[bytes], centre: int, reach: int) -> list[int]:
    start, entries = _around(tree, centre, reach)
    found = []
    for at in sorted(_candidates(entries, place, seen)):
        if abs(start + at - centre) > reach:
            continue
        before, after = neighbours(entries, at, at + len(seen))
        agreed = [*map(eq, before, place.before), *map(eq, after, place.after)]
        if all(agreed) and (agreed or place.length == len(tree) == len(seen)):
            found.append(start + at)
        if len(found) > 1:
            break
    return found


def _candidates(entries: list[bytes], place: ListPlace, seen: list[bytes]) -> set[int]:
    """The equal elements, or the gaps beside a nearest neighbour. An empty list has a gap, too."""
    if seen:
        return {at for at, entry in enumerate(entries) if entry == seen[0]}
    gaps = {0}
    for at, digest in enumerate(map(short_digest, entries)):
        if digest in place.before[:1]:
            gaps.add(at + 1)
        if digest in place.after[:1]:
            gaps.add(at)
    return gaps
