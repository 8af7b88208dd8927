"""Functions that read some elements of a collection, and that change one: for kvctl and its console.

Promises: the work does not grow with the collection. A change happens only if its element is as the
client has seen it, whatever became of the others. Never: gives a stream an id above its last one.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

import msgspec
from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions.content import (
    GONE,
    SYNTAX,
    Content,
    Function,
    Outcome,
    Refused,
    table,
)
from kvnode.core.functions.paged.entries import (
    Paged,
    by_name,
    pack_score,
    paged_in,
    scored,
)
from kvnode.core.functions.paged.listplaces import fingerprint_of, is_back, locate, place_at
from kvnode.core.functions.paged.reader import DAMAGED
from kvnode.core.functions.paged.tree import Tree
from kvnode.core.functions.paged.views import PagedDict, PagedList, empty, extended
from kvnode.protocol.redis.elements import (
    CHANGE,
    WINDOW,
    Element,
    ElementSwap,
    ElementWindow,
    ListPlace,
    Swapped,
    WindowQuery,
)
from kvnode.protocol.redis.kinds import (
    HEAD_KINDS,
    LIST,
    SET,
    STREAM,
    STREAM_ID_BYTES,
    ZSET,
    pack_collection,
    unpack_collection,
)
from kvnode.protocol.redis.pages import name_key, unpack_leaf
from kvnode.protocol.types import HASH


def _decoded[T](packed: bytes, form: type[T]) -> T:
    try:
        return msgspec.msgpack.decode(packed, type=form)
    except msgspec.MsgspecError, RecursionError, UnicodeDecodeError:
        raise Refused(SYNTAX) from None


def _collection_in(content: Content) -> Paged | None:
    """A collection of any size as trees, so that its order stays when it shrinks."""
    if content.kind in HEAD_KINDS:
        raise Refused(DAMAGED)
    if paged := paged_in(content):
        return paged
    items = unpack_collection(content.kind, content.value or b"")
    return extended(empty(content.kind), items) if items else None


def _is_of(kind: int, element: Element) -> bool:
    match element.value:
        case bytes():
            return kind == HASH
        case float(score):
            return kind == ZSET and not math.isnan(score)
        case tuple(fields):
            paired = bool(fields) and len(fields) % 2 == 0
            return kind == STREAM and paired and len(element.name) == STREAM_ID_BYTES
        case _:
            return kind in (LIST, SET)


# ---- reading -----------------------------------------------------------------------------------


def read_window(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:window`: takes a `WindowQuery`, and gives an `ElementWindow`. Null without a collection."""
    query = _decoded(args[0], WindowQuery)
    paged = _collection_in(content)
    if paged is None:
        return Outcome(None)
    tree = paged.score_tree if paged.kind == ZSET else paged.trees[0]
    position = _position(paged.kind, tree, query)
    ranks = _ranks(tree, position, query)
    window = ElementWindow(
        kind=paged.kind,
        length=len(tree),
        fingerprint=fingerprint_of(tree),
        expires_at=content.expires_at,
        last_id=paged.last_id,
        position=position,
        start=ranks.start,
        elements=_elements(paged.kind, tree.slice(ranks.start, ranks.stop)),
    )
    return Outcome(pack_collection(window))


def _position(kind: int, tree: Tree, query: WindowQuery) -> int:
    anchor = query.anchor
    if anchor is not None and _is_of(kind, anchor):
        if kind != LIST:
            return tree.rank(_bound(kind, anchor, behind=query.behind))
        if query.place is not None:
            for reach in (config.LIST_REACH_NEAR, config.LIST_REACH_MAX):
                if (index := locate(tree, query.place, [anchor.name], reach)) is not None:
                    return index
    if query.rank < 0:
        return max(query.rank + len(tree), 0)
    return min(query.rank, len(tree))


def _bound(kind: int, element: Element, *, behind: bool) -> bytes:
    """What sorts just before the entry of an element, or just behind it."""
    if isinstance(element.value, float):
        start, following = pack_score(element.value) + element.name, b"\0"
    elif kind == STREAM:
        start, following = element.name, b"\xff"
    else:
        start, following = name_key(element.name), b"\1"
    return start + following if behind else start


def _ranks(tree: Tree, position: int, query: WindowQuery) -> range:
    before, count = query.before, query.count
    while True:
        ranks = range(max(position - before, 0), min(position + count, len(tree)))
        if max(before, count) <= 2 or tree.size_around(ranks) <= config.WINDOW_BYTES:
            return ranks
        before = (before + 1) // 2
        count = (count + 1) // 2


def _elements(kind: int, entries: list[bytes]) -> list[Element]:
    if kind == LIST:
        return list(map(Element, entries))
    if kind == SET:
        return list(map(Element, by_name(kind, entries)))
    if kind == STREAM:
        return [
            Element(entry[:STREAM_ID_BYTES], tuple(unpack_leaf(entry[STREAM_ID_BYTES:])))
            for entry in entries
        ]
    pairs = scored(entries) if kind == ZSET else by_name(kind, entries).items()
    return [Element(name, value) for name, value in pairs]


# ---- writing -----------------------------------------------------------------------------------


def change_element(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:change`: takes an `ElementSwap`, and gives `Swapped`. Null if the element is not as expected."""
    swap = _decoded(args[0], ElementSwap)
    named = [element for element in (swap.old, swap.new) if element is not None]
    if not named or not all(_is_of(swap.kind, element) for element in named):
        raise Refused(SYNTAX)
    paged = _collection_in(content)
    if content.value is None and swap.revives_until is not None:
        if 0 < swap.revives_until <= now:
            return Outcome(None)
        paged = empty(swap.kind)
        content = content._replace(expires_at=swap.revives_until)
    if paged is None or paged.kind != swap.kind:
        return Outcome(None)
    place = None
    if swap.kind == LIST:
        changed, place = _swap_in_list(paged, swap)
    elif swap.kind == STREAM:
        changed = _swap_in_stream(paged, swap, named[0])
    else:
        changed = _swap_by_name(paged, swap)
    if changed is None:
        return Outcome(None)
    length = len(changed.trees[0])
    reply = pack_collection(Swapped(length, content.expires_at, place))
    return Outcome(reply, changed.within(content) if length or swap.kind == STREAM else GONE)


def _swap_in_list(paged: Paged, swap: ElementSwap) -> tuple[Paged | None, ListPlace | None]:
    old = [swap.old.name] if swap.old else []
    new = [swap.new.name] if swap.new else []
    if swap.place is not None:
        index = locate(paged.trees[0], swap.place, old, config.LIST_REACH_MAX)
    elif old:
        raise Refused(SYNTAX)
    else:
        index = len(paged.trees[0])
    if index is None:
        return None, None
    if swap.place is not None and not old and is_back(paged.trees[0], swap.place, index, new[0]):
        return None, None
    elements = PagedList(paged)
    elements[index : index + len(old)] = new
    changed = elements.changed()
    has_twin = swap.place is not None and swap.place.has_twin
    return changed, place_at(changed.trees[0], index, len(new), has_twin=has_twin)


def _swap_by_name(paged: Paged, swap: ElementSwap) -> Paged | None:
    names = PagedDict(paged)
    old, new = swap.old, swap.new
    if old is not None:
        if names.get(old.name) != (b"" if paged.kind == SET else old.value):
            return None
        if new is None or new.name != old.name:
            names.pop(old.name)
    if new is not None:
        if new.name in names and (old is None or old.name != new.name):
            return None
        names[new.name] = new.value
    return names.changed()


def _swap_in_stream(stream: Paged, swap: ElementSwap, entry: Element) -> Paged | None:
    if swap.new is not None and swap.new.name != entry.name:
        raise Refused(SYNTAX)
    tree, *groups = stream.trees
    start = tree.rank(entry.name)
    stop = tree.rank(_bound(STREAM, entry, behind=True))
    if _elements(STREAM, tree.slice(start, stop)) != ([swap.old] if swap.old else []):
        return None
    if swap.old is not None:
        tree = tree.delete(start, stop)
    elif not (stream.removed and any(entry.name) and entry.name <= stream.max_deleted_id):
        return None  # only a deleted entry can come back
    if swap.new is None:
        stream = replace(stream, max_deleted_id=max(stream.max_deleted_id, entry.name))
    else:
        fields = pack_collection(swap.new.value)
        tree = tree.insert(start, [entry.name + fields])
        stream = replace(stream, largest=max(stream.largest, len(fields)))
    removed = stream.removed + len(stream.trees[0]) - len(tree)
    return replace(stream, trees=(tree, *groups), removed=removed)


FUNCTIONS: dict[bytes, Function] = table(
    (WINDOW, read_window, 1, 1), (CHANGE, change_element, 1, 1)
)
