"""Registers in the engines: apart from the key's versions, durable with their turn, read on
demand.
"""

from __future__ import annotations

import shutil
from contextlib import closing
from pathlib import Path

import pytest

from kvnode.config import Settings
from kvnode.core.values.hashtree import LEAVES, NOTHING, Span, leaf_of
from kvnode.core.values.store import HOLE, Aside, Unreadable
from kvnode.shell.disk.directory import TABLE
from kvnode.shell.engines import open_engine
from kvnode.shell.sqlite.recount import Recount
from tests.harness.shell.engines import ENGINE_CASES
from tests.harness.shell.sqlite import NO_FLUSH, edit, opening, settle
from tests.harness.shell.store import (
    assert_tree_is_exact,
    everything,
    held,
    register,
    scan_registers,
    wait,
)

EVERY_TURN = Settings(memtable_bytes=0, cache_bytes=0)


def registers(**kept: bytes | None) -> Aside:
    """Registers of these values; the time is in their last digit."""
    return Aside(
        {},
        {},
        {key.encode(): register(value, 1 + (value or b"0")[-1]) for key, value in kept.items()},
    )


@pytest.mark.parametrize("name", ENGINE_CASES)
def test_a_register_is_no_version_of_its_key(name: str, tmp_path: Path) -> None:
    """Read at once, alone in its turn or beside writes; no scan shows it, tree and counters do;
    pages join.
    """
    engine = open_engine(
        name, None if name == "memory" else tmp_path / "n1", "n1", "fsync", NO_FLUSH
    )
    assert engine.register(b"a") == b""
    engine.submit(1, {}, registers(a=b"1", b=b"2", c=None))
    engine.submit(2, {b"a": held(b"v")}, registers(a=b"4"))
    a, b, c = registers(a=b"4", b=b"2", c=None).registers.values()

    assert (engine.register(b"a"), engine.register(b"b")) == (a, b)
    assert scan_registers(engine, b"", b"", 2) == [(b"a", a), (b"b", b)]
    assert scan_registers(engine, b"b", b"", 2) == [(b"c", c)]
    assert scan_registers(engine, b"", b"b", 2) == [(b"b", b)]
    assert engine.registers_in(leaf_of(b"a")) == [(b"a", a)]
    assert [row.key for row in everything(engine)] == [b"a"]
    assert (engine.stats().keys, engine.stats().value_bytes) == (3, 6)
    wait(engine, 2)
    assert_tree_is_exact(engine, [b"a", b"b"], "registers")
    engine.close()


@pytest.mark.parametrize("name", ENGINE_CASES)
def test_a_reaped_register_is_gone_and_a_promise_changes_no_tree(name: str, tmp_path: Path) -> None:
    """The tree names what was accepted under which ballot; with the register its entry goes."""
    engine = open_engine(
        name, None if name == "memory" else tmp_path / "n1", "n1", "fsync", NO_FLUSH
    )
    engine.submit(1, {}, registers(a=b"1"))
    one = engine.tree.hash(Span(0, LEAVES))
    engine.submit(2, {}, Aside({}, {}, {b"a": register(b"1", 1 + b"1"[0], promised=9)}))
    assert engine.tree.hash(Span(0, LEAVES)) == one != NOTHING

    engine.submit(3, {}, Aside({}, {}, {b"a": b""}))
    assert engine.tree.hash(Span(0, LEAVES)) == NOTHING
    assert (
        engine.register(b"a"),
        scan_registers(engine, b"", b"", 9),
        engine.stats().keys,
    ) == (
        b"",
        [],
        0,
    )
    assert engine.registers_in(leaf_of(b"a")) == []
    wait(engine, 3)
    engine.close()


@pytest.mark.parametrize("settings", [NO_FLUSH, EVERY_TURN], ids=["in the log", "in the table"])
def test_a_register_is_there_after_a_crash(settings: Settings, tmp_path: Path) -> None:
    """Each as it was last kept, however often the directory is opened since; one that was reaped is
    not.
    """
    with opening(tmp_path / "n1", settings) as engine:
        for turn in range(1, 41):
            engine.submit(turn, {}, registers(**{f"k{turn % 7}": b"r%d" % turn}))
            settle(engine, turn)
        engine.submit(41, {}, Aside({}, {}, {b"k6": b""}))
        settle(engine, 41)
        shutil.copytree(tmp_path / "n1", tmp_path / "crashed")
    kept = registers(**{f"k{turn % 7}": b"r%d" % turn for turn in range(34, 41)}).registers
    del kept[b"k6"]

    for _ in range(2):
        with opening(tmp_path / "crashed", settings) as engine:
            assert scan_registers(engine, b"", b"", 100) == sorted(kept.items())
            assert all(engine.register(key) == kept.get(key, b"") for key in (*kept, b"k6"))
            assert engine.stats().keys == 6
            assert_tree_is_exact(engine, kept, "registers")


def test_a_damaged_register_is_never_read(tmp_path: Path) -> None:
    """Neither as another value nor as none: whoever asks is told that it cannot be read."""
    with opening(tmp_path / "n1", EVERY_TURN) as engine:
        engine.submit(1, {}, registers(a=b"one", b=b"two"))
        settle(engine, 1)
        for turn in range(2, 6):  # whatever came before these is in the table only
            engine.submit(turn, {b"k": held(b"v", turn)})
            settle(engine, turn)
    edit(
        tmp_path / "n1" / "table.db", "UPDATE registers SET value = x'00000000ff' WHERE key = x'61'"
    )

    with opening(tmp_path / "n1") as engine:
        with pytest.raises(Unreadable):
            engine.register(b"a")
        assert scan_registers(engine, b"", b"", 10) == [
            (b"a", HOLE),
            (b"b", registers(b=b"two").registers[b"b"]),
        ]
        assert engine.register(b"b") == registers(b=b"two").registers[b"b"]
        assert engine.registers_in(leaf_of(b"a")) == [(b"a", None)]


def test_a_recount_includes_a_lost_register_of_which_nothing_is_known(tmp_path: Path) -> None:
    """It is stored as the byte by which a page shows a damaged row."""
    with opening(tmp_path / "n1", EVERY_TURN) as engine:
        engine.submit(1, {}, Aside({}, {}, {b"lost": HOLE, b"sound": register(b"v", 1)}))
        settle(engine, 1)
        layers = engine._layers
        assert layers.register_rows == 2
        layers.register_rows, layers.count_doubts = 0, 1
        recount = Recount(layers)
        while layers.count_doubts:
            recount.step()
        assert layers.register_rows == 2


def test_what_was_cached_from_the_table_is_gone_after_a_write(tmp_path: Path) -> None:
    """After a start, a record and a register are read, overwritten and flushed."""
    stored = None, b""
    for time, value in enumerate((b"1", b"2"), 1):
        settings = Settings(memtable_bytes=0)
        with closing(open_engine("sqlite", tmp_path, "n1", "fsync", settings)) as engine:
            assert (engine.get(b"k"), engine.register(b"a")) == stored
            record, aside = held(value, time, actor=0), registers(a=value)
            stored = record, aside.registers[b"a"]
            engine.submit(1, {b"k": record}, aside)
            settle(engine, 1)
            assert (engine.get(b"k"), engine.register(b"a")) == stored


def test_a_cached_register_hides_neither_a_later_one_nor_damage(tmp_path: Path) -> None:
    """Each is flushed, and then read twice. The large one reverses how generations are merged."""
    engine = open_engine("sqlite", tmp_path / "n1", "n1", "fsync", Settings(memtable_bytes=0))
    for turn, value in enumerate((b"1", b"2", b"3" * 2_000), 1):
        aside = registers(a=value)
        engine.submit(turn, {}, aside)
        settle(engine, turn)
        hits = engine.stats().counters["cache_hits"]
        assert engine.register(b"a") == engine.register(b"a") == aside.registers[b"a"]
        assert engine.stats().counters["cache_hits"] == hits + 2

    edit(tmp_path / "n1" / TABLE, "UPDATE registers SET value = x'00010203040506'")
    assert engine.registers_in(leaf_of(b"a")) == [(b"a", None)]
    with pytest.raises(Unreadable):
        engine.register(b"a")
    engine.close()


@pytest.mark.parametrize("last", [2, 3])
def test_what_waits_for_the_disk_shares_a_commit_with_the_turn_under_way(
    tmp_path: Path, last: int
) -> None:
    """And it is committed as well if that turn writes nothing."""
    engine = open_engine("sqlite", tmp_path / "n1", "n1", "fsync", NO_FLUSH)
    engine.submit(1, {}, registers(a=b"1"))
    engine.submit(2, {}, registers(b=b"2"))
    engine.gather(True)
    wait(engine, 1)
    if last == 3:
        engine.submit(3, {}, registers(c=b"3"))
    engine.gather(False)
    wait(engine, last)
    assert engine.stats().counters["commits"] == 2
    engine.close()
