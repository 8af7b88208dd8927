"""Echoes: versions that a reader must not see, because another attempt at the same write is there,
or has been overwritten.

Promises: a write that was sent twice reads as one write. Overwriting one attempt overwrites all of
them, even one that comes out of a paused node or a hint hours later. At least one version of a
record is no echo. Never: takes a version out of a record: what its past covers would come back.

    client ─ put x ─► n1 mints x1; the answer is lost
           ─ again ─► n2 mints x2                      x1 and x2 have one name (`protocol.authors`)
    reader sees x1 and deletes it                      the tombstone's past has the dot of x1, and the name
    n2 was cut off and comes back with x2              {tombstone, x2}: the past has no dot of x2, but its name

Merging looks at dots only (`versions.merge`), so a record is the same in whatever order its
versions meet. An echo stays in its record and reads as a tombstone, until the next write covers its
dot.

A version *stands over* another one if its past has that one's name, or if it is a later write of
the same author, or a later attempt at the same write. A client's blind write, and a past that has
its name, also stand over the client's earlier writes with a context (`authors.parents`). Of two
writes that were both sent twice, each may have seen one attempt at the other. They then stand over
each other, and both stay readable: they are siblings.
"""

from __future__ import annotations

from collections import Counter

from kvnode.protocol.authors import parents
from kvnode.protocol.types import Past, Record, Version


def echoes(record: Record) -> Record:
    """The versions of a record that a reader must not see."""
    if len(record) < 2:
        return ()
    authors = Counter(version.author for version in record if version.author)
    if not authors:
        return ()
    # Comparing each with each is quadratic; most siblings fail this test.
    together = _joined(record)
    suspects = [
        v
        for v in record
        if v.author
        and (
            authors[v.author] > 1
            or met(together, v)
            or not authors.keys().isdisjoint(parents(v.author, v.number))
        )
    ]
    return tuple(
        v for v in suspects if any(stands_over(u, v) and not _leads(v, u, record) for u in record)
    )


def met(past: Past, version: Version) -> bool:
    """Whether a writer that had seen `past` had seen any attempt at the write of this version, or
    a later blind write of the same client.
    """
    author, number = version.author, version.number
    if not author:
        return False
    first, second = parents(author, number)
    return past.get(author, 0) >= number or max(past.get(first, 0), past.get(second, 0)) > number


def _joined(record: Record) -> Past:
    """The union of all pasts in a record, without the names and dots of its versions."""
    together: Past = {}
    for version in record:
        for actor, time in version.past.items():
            if time > together.get(actor, 0):
                together[actor] = time
    return together


def stands_over(upper: Version, lower: Version) -> bool:
    """Whether one version stands over another."""
    if upper is lower:
        return False
    if met(upper.past, lower):
        return True
    if upper.author == lower.author:
        return upper.author != 0 and _rank(upper) > _rank(lower)
    return met({upper.author: upper.number}, lower)


def _rank(version: Version) -> tuple[int, int, int]:
    """Sorts an author's writes, and the attempts at one write."""
    return version.number, version.time, version.actor


def _leads(start: Version, goal: Version, record: Record) -> bool:
    """Whether one version stands over another, directly or by way of other versions."""
    reached, todo = [start], [start]
    while todo:
        upper = todo.pop()
        for lower in record:
            if stands_over(upper, lower) and not any(lower is known for known in reached):
                if lower is goal:
                    return True
                reached.append(lower)
                todo.append(lower)
    return False
