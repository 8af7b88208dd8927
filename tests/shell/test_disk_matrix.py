"""Every table, every kind of row: what is made of one flipped bit, of a cut, lost, swapped or
foreign file.

One rule judges them all: the start is refused in one sentence that names the way out, or each thing
that was there is read right, or told of as unreadable, or its leaf of the hash tree shows that
something is missing, so that it is learned again. Nothing is read that never was. Full disks and
failed syncs: `shell/test_disk_faults.py`.
"""

from __future__ import annotations

import os
import random
import shutil
import sqlite3
from collections import Counter
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest

from kvnode.config import Settings
from kvnode.core.values.hashtree import Span, leaf_hash, leaf_of
from kvnode.core.values.marks import weigh
from kvnode.core.values.store import Aside, Hint, HintKey, Unreadable
from kvnode.core.values.versions import Held
from kvnode.protocol.ring import Member, Ring
from kvnode.protocol.types import NodeId
from kvnode.shell.sqlite.engine import SqliteEngine
from kvnode.shell.store import StoreFailed
from tests.harness.cases import many
from tests.harness.shell.rot import flush
from tests.harness.shell.sqlite import NO_FLUSH, SEED, as_stored, edit, opened, settle
from tests.harness.shell.store import held, register, wait

EVERY_TURN = Settings(memtable_bytes=0, cache_bytes=0, compress_min_bytes=64)
RECORDS = {b"k%02d" % i: held(b"value %d" % i * (1 + i), i + 1) for i in range(20)}
REGISTERS = {b"r%02d" % i: register(b"r%d" % i if i % 4 else None, i + 1) for i in range(12)}
HINTS: dict[HintKey, Hint | None] = {
    (NodeId("n2"), b"h%d" % i): Hint(as_stored(held(b"hint %d" % i, i + 1)), 1_000 + i)
    for i in range(4)
}
FACTS = {
    "decree": b"promised 7",
    "voteless": b"\x93\x01\x02\x03",
    "floor:3": b"below",
    "disk:n2": b"17",
}
RING = Ring(
    cluster="test",
    cluster_id=7,
    epoch=1,
    n=1,
    q=16,
    members=(Member(NodeId("n1"), "127.0.0.1:7001", "n1"),),
    owners=((0,),) * 16,
    since=(1,) * 16,
)
TABLES = {
    "log.db": ("log", "meta"),
    "table.db": ("kv", "places", "leaves", "hints", "registers", "meta"),
}
FLIPS = int(os.environ.get("DISK_FLIPS", many(1, 3)))
"""Bits flipped in each column of each table; for a long run: `DISK_FLIPS=200 pytest
tests/shell/test_disk_matrix.py`."""


@pytest.fixture(scope="module")
def sound(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with some of everything, half of it in the table alone, half of it in the log as
    well.
    """
    path = tmp_path_factory.mktemp("matrix") / "n1"
    with closing(opened(path, EVERY_TURN)) as engine:
        engine.save_ring(RING)
        engine.submit(1, RECORDS, Aside(dict(HINTS), FACTS, REGISTERS))
        settle(engine, 1)
        engine.submit(2, {b"later": held(b"x", 99)}, Aside({}, {"steady": b"1"}))
        settle(engine, 2)
    with closing(opened(path, NO_FLUSH)) as engine:
        engine.submit(1, {b"last": held(b"y", 100)}, Aside({}, {"steady": b"2"}))
        wait(engine, 1)
    return path


def judge(path: Path, what: str) -> str:
    """What becomes of a damaged directory; fails where something is invented, or gone without a
    trace.
    """
    try:
        engine = opened(path, NO_FLUSH)
    except StoreFailed as refused:
        text = str(refused)
        assert "\n" not in text, what
        assert any(
            way in text
            for way in ("start the node with an empty one", "another directory", "newer one")
        ), text
        return "refused"
    with closing(engine):
        return look(engine, what)


def look(engine: SqliteEngine, what: str) -> str:
    """The worst of what is found; see the head of this file."""
    found = {"right"}
    records = {**RECORDS, b"later": held(b"x", 99), b"last": held(b"y", 100)}
    for key, record in records.items():
        found.add(read(engine, key, as_stored(record), engine.get, what))
    for key, kept in REGISTERS.items():
        found.add(read(engine, key, kept, engine.register, what))
    hints = engine.hints()
    for of, hint in HINTS.items():
        if hints.get(of) != hint:
            assert hints.get(of) is None, what
            assert None in hints.values(), f"{what}: the hint {of} is gone without a trace"
            found.add("unreadable")
    assert all(hint is None or HINTS.get(of) == hint for of, hint in hints.items()), what
    for name, fact in {**FACTS, "steady": b"2"}.items():
        assert engine.fact(name) == fact, f"{what}: {name} is another fact"
    assert engine.identity.ring == RING, what
    assert engine.identity.boot >= 3, what
    assert engine.stats().keys == len(records) + sum(
        bool(weigh(r).live_bytes) for r in REGISTERS.values()
    ), what
    return next(worst for worst in ("missed", "unreadable", "right") if worst in found)


def read(engine: SqliteEngine, key: bytes, expected: object, get: object, what: str) -> str:
    """One key: right, unreadable, or missed by its leaf of the tree."""
    try:
        value = get(key)  # type: ignore[operator]
    except Unreadable:
        return "unreadable"
    if value == expected:
        return "right" if listed(engine, key) else "missed"
    assert not value, f"{what}: {key!r} is {value!r}, which it never was"
    assert not listed(engine, key), f"{what}: {key!r} is gone without a trace"
    return "missed"


def listed(engine: SqliteEngine, key: bytes) -> bool:
    """Whether the leaf of a key holds just what the hash tree says: else the scrubber finds it."""
    leaf = leaf_of(key)
    try:
        records: list[tuple[bytes, Held | None]] = engine.leaf(leaf)
    except Unreadable:
        assert engine.health.damage
        return False
    registers = engine.registers_in(leaf)
    entries = [(name, record.digest) for name, record in records if record is not None]
    entries += [(name, weigh(kept).mark) for name, kept in registers if kept is not None]
    return leaf_hash(entries) == engine.tree.hash(Span(leaf, 1))


def flipped(value: object, rng: random.Random) -> object:
    """A value of a column with one other bit."""
    if isinstance(value, int):
        return value ^ 1 << rng.randrange(max(2, value.bit_length()))
    data = bytearray(
        value.encode() if isinstance(value, str) else value if isinstance(value, bytes) else b""
    )
    if not data:
        return b"\x01"
    data[rng.randrange(len(data))] ^= 1 << rng.randrange(7 if isinstance(value, str) else 8)
    return data.decode() if isinstance(value, str) else bytes(data)


@pytest.mark.parametrize(
    ("file", "table"), [(file, table) for file in TABLES for table in TABLES[file]]
)
def test_one_flipped_bit_in_a_row_is_refused_or_told_of_and_invents_nothing(
    file: str, table: str, sound: Path, tmp_path: Path
) -> None:
    """Each column of each table in turn, a row and a bit drawn each time."""
    rng = random.Random(f"{SEED} {table}")
    columns = [str(row[1]) for row in edit(sound / file, f"PRAGMA table_info({table})")]
    outcomes: Counter[tuple[str, str]] = Counter()
    for number in range(FLIPS * len(columns)):
        column = columns[number % len(columns)]
        copy = tmp_path / str(number)
        shutil.copytree(sound, copy)
        rows = edit(copy / file, f"SELECT {', '.join(columns)} FROM {table}")
        row = dict(zip(columns, rng.choice(rows), strict=True))
        new = flipped(row[column], rng)
        where = " AND ".join(f"{name} IS ?" for name in columns)
        try:
            edit(copy / file, f"UPDATE {table} SET {column}=? WHERE {where}", new, *row.values())
        except sqlite3.IntegrityError:
            continue  # another row has that name
        what = f"seed {SEED}: {table}.{column} of {row} is {new!r}"
        outcomes[column, judge(copy, what)] += 1
        shutil.rmtree(copy)
    print(file, table, dict(outcomes))


@pytest.mark.parametrize(
    "sql",
    [
        "UPDATE log SET n = 1 WHERE n = (SELECT max(n) FROM log)",
        "UPDATE meta SET key = 'rinh' WHERE key = 'ring'",
        "UPDATE meta SET value = CAST(x'01' || substr(value, 2) AS BLOB) WHERE key = 'boot'",
    ],
)
def test_a_row_under_another_name_is_not_one_that_never_was(
    sql: str, sound: Path, tmp_path: Path
) -> None:
    """The last batch of the log, as if the table had it; the ring, as if this were a new directory;
    a value that looks as if it had been written before values had checksums.
    """
    copy = tmp_path / "n1"
    shutil.copytree(sound, copy)
    edit(copy / "log.db", sql)
    assert judge(copy, sql) == "refused"


def test_a_record_whose_name_is_damaged_is_a_hole_at_once(sound: Path, tmp_path: Path) -> None:
    """Not first when the scrubber comes by: an absent copy would count in quorum reads, and be
    written over as if nothing had been there. A write heals it, and its leaf; who shares the leaf,
    or never was, is read as ever.
    """
    copy, key = tmp_path / "n1", b"k07"
    shutil.copytree(sound, copy)
    edit(copy / "table.db", "UPDATE kv SET key = ? WHERE key = ?", b"k0w", key)
    never = next(name for i in count() if leaf_of(name := b"%d" % i) == leaf_of(key))
    with closing(opened(copy, NO_FLUSH)) as engine:
        before = engine.stats().keys
        for _ in range(2):
            with pytest.raises(Unreadable):
                engine.get(key)
        assert engine.get(never) is None
        engine.submit(1, {key: held(b"again", 101)})
        wait(engine, 1)
        assert engine.get(key) == held(b"again", 101)
        flush(engine)
        assert listed(engine, key)
        assert engine.stats().keys == before


def test_a_key_whose_place_is_damaged_has_one_again_after_the_rebuild(
    sound: Path, tmp_path: Path
) -> None:
    """The scrubber meets what is no place, and the table is indexed anew: no exchange or move knew
    it.
    """
    copy, key = tmp_path / "n1", b"k07"
    shutil.copytree(sound, copy)
    edit(copy / "table.db", "UPDATE places SET leaf = leaf + 1 WHERE key = ?", key)
    with closing(opened(copy, EVERY_TURN)) as engine:
        assert not listed(engine, key)
        flush(engine)
        engine.submit(1, {b"new": held(b"z", 101)})
        settle(engine, 1)
    with closing(opened(copy, NO_FLUSH)) as engine:
        assert listed(engine, key)
        assert engine.leaf(leaf_of(key)) == [(key, as_stored(RECORDS[key]))]
        assert engine.stats().keys == len(RECORDS) + 3 + sum(
            bool(weigh(r).live_bytes) for r in REGISTERS.values()
        )
