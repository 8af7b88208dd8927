"""Leaf lists: what this node holds in the leaves of the hash tree that differ, for one message.

Promises: as many leaves as fit into one message, whole; or a part of one leaf, in the order of its
keys, with the key where that part ends. Never: sends anything.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import Struct

from kvnode import config
from kvnode.core.healing.exchange import within
from kvnode.core.values.hashtree import Span
from kvnode.core.values.marks import MARK_BYTES, LeafRows
from kvnode.core.values.store import Store
from kvnode.core.values.versions import Held
from kvnode.protocol.messages import Accepting, Dots

Entries = list[tuple[bytes, Held | None]]


class LeafList(Struct, gc=False):
    """The keys of some leaves: versions by their digests, registers by their ballots."""

    spans: tuple[Span, ...]
    dots: list[Dots]
    registers: list[Accepting]
    until: bytes
    """Where a part of a leaf ends; empty if the leaves are whole."""

    @property
    def size(self) -> int:
        """About how many bytes it takes in a message."""
        versions = sum(len(dot.key) + len(dot.digest) for dot in self.dots)
        registers = sum(len(one.key) + MARK_BYTES for one in self.registers)
        return 8 * len(self.spans) + versions + registers


def read_leaves(
    store: Store, spans: Sequence[Span], *, whole: bool
) -> Iterator[tuple[Span, LeafRows]]:
    """The rows of each span, as far as one turn may read. So the last span may be cut short, unless they
    are needed `whole`. Raises `Unreadable`.
    """
    room = config.BACKGROUND_BYTES_MAX
    for span in spans:
        rows = LeafRows([], [])
        for leaf in store.tree.held_in(span):
            found = LeafRows(store.leaf(leaf), store.registers_in(leaf))
            rows.records.extend(found.records)
            rows.registers.extend(found.registers)
            room -= found.size
            if room <= 0 and not whole:
                yield Span(span.start, leaf + 1 - span.start), rows
                return
        yield span, rows


def split_leaves(spans: Sequence[Span], count: int) -> tuple[list[Span], list[Span]]:
    """The first so many leaves of these spans, and the others."""
    first = []
    for place, (start, size) in enumerate(spans):
        if count < size:
            if count:
                first.append(Span(start, count))
            return first, [Span(start + count, size - count), *spans[place + 1 :]]
        first.append(Span(start, size))
        count -= size
    return first, []


def leaf_list(store: Store, leaves: Sequence[Span], after: bytes) -> LeafList:
    """List the first of these leaves, as many as fit. Raises `Unreadable`.

    after: of the first leaf, only what comes after this key, as the rest was listed before.
    """
    spans: list[Span] = []
    dots: list[Dots] = []
    registers: list[Accepting] = []
    until = b""
    for span, rows in read_leaves(store, leaves, whole=bool(after)):
        held = rows.records
        kept = [Accepting(key, ballot) for key, ballot in rows.accepted()]
        in_parts = bool(after) or max(len(held), len(kept)) > config.EXCHANGE_KEYS_MAX
        if in_parts:
            if spans:
                break
            held, kept, until = _part(held, kept, after)
        elif max(len(dots) + len(held), len(registers) + len(kept)) > config.EXCHANGE_KEYS_MAX:
            break
        dots += [Dots(key, h.digest if h is not None else b"") for key, h in held]
        registers += kept
        spans.append(span)
        if in_parts:
            break
    return LeafList(tuple(spans), dots, registers, until)


def _part(
    held: Entries, kept: list[Accepting], after: bytes
) -> tuple[Entries, list[Accepting], bytes]:
    """The next part of a leaf that one message cannot list, and the key where it ends; empty if it
    is the last part.
    """
    most = config.EXCHANGE_KEYS_MAX
    keys = sorted(
        key for key in {*(key for key, _ in held), *(one.key for one in kept)} if key > after
    )
    until = keys[most - 1] if len(keys) > most else b""
    return (
        [entry for entry in held if within(entry[0], after, until)],
        [one for one in kept if within(one.key, after, until)],
        until,
    )
