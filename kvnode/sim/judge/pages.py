"""The checker of stored pages: each head reaches all of its pages, and every page is reached.

Promises: it reads the stored forms itself, without the tree's code. Never: knows what clients were told.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from kvnode.core.functions import GONE, Content
from kvnode.protocol.redis.databases import PAGES_HEADER
from kvnode.protocol.redis.pages import (
    ANCHOR,
    Child,
    Head,
    digest_of_page,
    is_receipt,
    page_key,
    split_page_key,
    unpack_branch,
    unpack_head,
    unpack_leaf,
)


def page_problems(contents: Mapping[bytes, Content], *, collected: bool = True) -> list[str]:
    """What is wrong with the heads and pages among all keys of a cluster.

    collected: whether the collector has had its time. If not, the pages that it will find may be there.
    """
    problems: list[str] = []
    heads: dict[bytes, Head] = {}
    reached: set[bytes] = set()
    for key, content in contents.items():
        if (head := unpack_head(content.kind, content.value)) is None:
            continue
        if head.key != key or heads.setdefault(head.id, head) is not head:
            problems.append(f"{key!r} has the head of another key")
        if head.highest != ANCHOR:
            reached.add(anchor := page_key(head.id, ANCHOR))
            if contents.get(anchor, GONE).value != key:
                problems.append(f"the anchor of {key!r} does not name it")
        for root in head.roots:
            problems += _walk(contents, head, root.children, root.height, reached)
    for key, content in contents.items():
        if is_receipt(key) and content.expires_at:
            continue
        if key.startswith(PAGES_HEADER) and content.value is not None and key not in reached:
            collection, number = split_page_key(key)
            if collected or (collection in heads and not heads[collection].abandoned):
                problems.append(f"page {number} of {collection.hex()} is orphaned")
    return problems


def _walk(
    contents: Mapping[bytes, Content],
    head: Head,
    children: list[Child],
    height: int,
    reached: set[bytes],
) -> Iterator[str]:
    for child in children:
        key, name = page_key(head.id, child.number), f"page {child.number} of {head.key!r}"
        if key in reached or any(start <= child.number < stop for start, stop in head.free):
            yield f"{name} is used twice, or is also free"
        reached.add(key)
        page = contents.get(key, GONE).value
        if page is None or digest_of_page(page) != child.digest:
            yield f"{name} is lost"
            continue
        below = unpack_branch(page) if height > 1 else []
        count = sum(each.count for each in below) if below else len(unpack_leaf(page))
        if count != child.count:
            yield f"{name} has {count} entries, and its parent counts {child.count}"
        yield from _walk(contents, head, below, height - 1, reached)
