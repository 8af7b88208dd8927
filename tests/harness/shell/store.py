"""What tests of engines say to one: records to write, and what must be found."""

from __future__ import annotations

import itertools
import select
import time
from collections.abc import Iterable
from typing import NamedTuple

from kvnode.config import Settings
from kvnode.core.values.consensus import Register, encode_register
from kvnode.core.values.hashtree import LEAVES, HashTree, Span, leaf_of
from kvnode.core.values.marks import weigh
from kvnode.core.values.order import span_after
from kvnode.core.values.store import HOLE, Store, Unreadable, each_row
from kvnode.core.values.versions import Held, held_of
from kvnode.protocol.ring import SLOTS
from kvnode.protocol.types import Ballot, Version, encode_record
from kvnode.shell.store import Engine

SMALL = Settings(memtable_bytes=20_000, cache_bytes=10_000, compress_min_bytes=64)
"""So small that flushes, cache evictions and compression happen in every longer test."""


def held(value: bytes | None, time_: int = 1, actor: int = 7) -> Held:
    """A record of one version."""
    return held_of((Version(actor, time_, {}, value),), actor)


def wait(engine: Engine, turn: int) -> None:
    """Until a turn is durable, as the loop waits: on the engine's descriptor."""
    deadline = time.monotonic() + 20
    poller = select.poll()
    poller.register(engine.fileno(), select.POLLIN)
    while engine.durable() < turn:
        assert time.monotonic() < deadline, f"turn {turn} is not durable after 20 s"
        poller.poll(250)


class Stored(NamedTuple):
    """A key and what is held of it."""

    key: bytes
    held: Held


def first_rows(store: Store, after: bytes, prefix: bytes, limit: int, *, registers: bool) -> list:
    """Up to `limit` keys above `after` that start with `prefix`, each with its row."""
    rows = each_row(store, span_after(after, prefix), limit, registers=registers)
    return list(itertools.islice(rows, limit))


def scan_registers(store: Store, after: bytes, prefix: bytes, limit: int) -> list:
    """The `first_rows` of registers."""
    return first_rows(store, after, prefix, limit, registers=True)


def scan_records(store: Store, after: bytes, prefix: bytes, limit: int) -> list[Stored]:
    """The `first_rows` of records, each of which `get` must show too. Raises `Unreadable` at a damaged one."""
    found = []
    for key, blob in first_rows(store, after, prefix, limit, registers=False):
        if blob == HOLE:
            raise Unreadable(key)
        record = store.get(key)
        assert record is not None and record.blob == blob, key
        found.append(Stored(key, record))
    return found


def everything(engine: Engine, prefix: bytes = b"", page: int = 7) -> list[Stored]:
    """All that a scan finds, page by page."""
    found: list[Stored] = []
    after = b""
    while rows := scan_records(engine, after, prefix, page):
        found += rows
        after = rows[-1].key
    return found


def assert_tree_is_exact(engine: Engine, ever: Iterable[bytes], what: str) -> None:
    """The tree is what all that is held gives; the leaves of all keys ever written hold it, in
    order.
    """
    rows = everything(engine, page=500)
    tree = HashTree()
    for row in rows:
        tree.change(row.key, b"", row.held.digest)
    for key, register in scan_registers(engine, b"", b"", 10_000):
        tree.change(key, b"", weigh(register).mark)
    wrong = [slot for slot in range(SLOTS) if engine.tree.page(slot) != tree.page(slot)]
    assert not wrong, f"{what}: the leaves of slots {wrong} are wrong"
    whole = Span(0, LEAVES)
    assert engine.tree.hash(whole) == tree.hash(whole), what
    found = [
        engine.leaf(leaf)
        for leaf in sorted({leaf_of(key) for key in (*ever, *(row.key for row in rows))})
    ]
    assert all(leaf == sorted(leaf) for leaf in ([key for key, _ in leaf] for leaf in found)), what
    assert sorted(itertools.chain(*found)) == [(row.key, row.held) for row in rows], what


def register(value: bytes | None, time: int, promised: int = 0) -> bytes:
    """One as an acceptor keeps it: a value, or a tombstone, accepted at a time; maybe a later
    promise.
    """
    accepted = Ballot(time, 7)
    record = encode_record((Version(7, time, {}, value),))
    return encode_register(Register(Ballot(time + promised, 7), accepted, record))
