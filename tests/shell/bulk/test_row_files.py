"""Engines make row files and take them in (docs/internals/transfer.md)."""

from __future__ import annotations

import threading
from contextlib import closing
from random import Random
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from kvnode.config import Settings
from kvnode.core.state.budget import Budget
from kvnode.core.state.intake import Delivery, FileIntake
from kvnode.core.values.bulk import CheckedRows, EngineJob, FileRequest
from kvnode.core.values.consensus import decode_register, hole_of, pack_ballot, with_promise
from kvnode.core.values.hashtree import LEAVES, Span
from kvnode.core.values.rowfile import decode_rows
from kvnode.core.values.store import GONE, Aside, Unreadable
from kvnode.core.values.versions import NO_ACTOR
from kvnode.protocol.types import Ballot
from kvnode.shell.bulk.resting import Resting
from kvnode.shell.disk.keyfilter import ANY_KEY
from kvnode.shell.engines import open_engine
from tests.harness.shell.engines import ENGINE_CASES
from tests.harness.shell.rowfiles import file_of, files_of, finished, fuzz, incoming, taken_in
from tests.harness.shell.sqlite import as_stored, edit, neighbours, settle
from tests.harness.shell.store import (
    SMALL,
    assert_tree_is_exact,
    everything,
    held,
    register,
    scan_registers,
    wait,
)

ON_DISK = pytest.mark.parametrize("name", ENGINE_CASES[:2])
EACH_TURN = Settings(memtable_bytes=0)
BARE = with_promise(b"", pack_ballot(Ballot(9, 9)))


def opening(name, path, settings=SMALL):
    return closing(open_engine(name, path, "n1", "fsync", settings))


def contents(engine):
    """All that can be seen of a store."""
    records = [(row.key, row.held.blob) for row in everything(engine, page=50)]
    registers = [
        (key, decode_register(kept)) for key, kept in scan_registers(engine, b"", b"", 9_999)
    ]
    stats = engine.stats()
    assert stats.counters.get("registers", len(registers)) == len(registers)
    return records, registers, engine.tree.hash(Span(0, LEAVES)), stats.keys, stats.value_bytes


@pytest.mark.parametrize("receiver", ENGINE_CASES)
@pytest.mark.parametrize("source", ENGINE_CASES)
def test_any_engine_takes_in_what_any_other_makes(source, receiver, tmp_path):
    """Rows of all sizes, flushed and not, dropped ones, and a leaf that is larger than a file."""
    rng, keys = Random(1), [b"k%d" % n for n in range(150)] + neighbours(30)
    with opening(source, tmp_path / "a") as engine:
        for turn in range(1, 81):
            values = [None, b"", bytes(3_000), rng.randbytes(100), rng.randbytes(5_000)]
            values = values[: 5 if turn < 75 else 2]
            records = {
                k: rng.choice([GONE, *[held(v, turn) for v in values]]) for k in rng.sample(keys, 4)
            }
            kinds = [b"", BARE, *[register(v, turn, turn % 2) for v in values]]
            engine.submit(
                turn, records, Aside({}, {}, {k: rng.choice(kinds) for k in rng.sample(keys, 4)})
            )
            wait(engine, turn)
        files, expected = files_of(engine), contents(engine)
    assert sum(file.rows for file in files) == len(expected[0]) + len(expected[1])

    with opening(receiver, tmp_path / "b") as engine:
        for turn, back in enumerate(taken_in(engine, *[incoming(file.data) for file in files]), 1):
            assert receiver == "memory" or not (back.records or back.registers)
            engine.submit(turn, back.records, Aside({}, {}, back.registers))
        assert contents(engine) == expected
        # Both are in their first boot, in which the source's actor would count.
        assert {row.held.actor for row in everything(engine)} == {NO_ACTOR}
    if receiver != "memory":
        with opening(receiver, tmp_path / "b") as engine:
            assert contents(engine) == expected
            assert not engine.stats().counters["leaves_rebuilt"]


@ON_DISK
def test_a_key_that_has_a_row_is_handed_back(name, tmp_path):
    """So is one that an earlier file of the same intake has."""
    with opening(name, tmp_path, EACH_TURN) as engine:
        engine.submit(1, {b"a": held(None, 5)}, Aside({}, {}, {b"b": BARE}))
        settle(engine, 1)
        records = dict.fromkeys([b"a", b"b", b"c"], held(b"old"))

        first, bad, second = taken_in(
            engine, file_of(records), incoming(b"?"), file_of({b"c": held(b"2", 2)})
        )

        assert ([*first.records], bad, [*second.records]) == ([b"a", b"b"], None, [b"c"])
        assert [engine.get(key) for key in records] == [
            held(None, 5),
            None,
            as_stored(held(b"old")),
        ]
        assert_tree_is_exact(engine, records, name)


@ON_DISK
@pytest.mark.parametrize("flushes", [True, False])
@pytest.mark.parametrize("crowded", [True, False])
def test_writes_during_an_intake_win_and_its_rows_show_at_once(
    name, flushes, crowded, tmp_path, monkeypatch
):
    """The table has the rows already, and the loop goes on reading and writing their keys. The key
    filter of a crowded store lets those reads through.
    """
    keys = neighbours(4)
    with opening(name, tmp_path, EACH_TURN if flushes else SMALL) as engine:
        engine.submit(1, {b"x": held(b"x")}, Aside({}, {}, {b"x": BARE}))
        settle(engine, 1)
        if crowded:
            engine._layers.key_filter.bits[:] = bytes([ANY_KEY]) * (2 * LEAVES)
        inserted, go_on, insert = threading.Event(), threading.Event(), engine._flusher.insert
        monkeypatch.setattr(
            engine._flusher, "insert", lambda *a: (insert(*a), inserted.set(), go_on.wait(20))[0]
        )
        file = file_of(
            dict.fromkeys(keys, held(b"file")), dict.fromkeys(keys, register(b"file", 1))
        )
        before, job = contents(engine), engine.take_in([file], direct=True, share=1)
        engine.durable()
        assert inserted.wait(20)

        assert contents(engine) == before
        assert not any(engine.get(key) or engine.register(key) for key in keys)
        engine.submit(
            2, {keys[0]: held(b"client", 2), keys[1]: GONE}, Aside({}, {}, {keys[2]: BARE})
        )
        wait(engine, 2)
        go_on.set()
        (back,) = finished(engine, job)

        assert [*back.records] == [*back.registers] == keys[:3]
        assert engine.get(keys[0]) == held(b"client", 2) and engine.register(keys[2]) == BARE
        assert engine.get(keys[3]) and engine.register(keys[3])
        assert engine.stats().keys == 7
        assert_tree_is_exact(engine, keys, name)
        settle(engine, 2)
        expected = contents(engine)
    with opening(name, tmp_path) as engine:
        assert contents(engine) == expected


@pytest.mark.parametrize("name", ENGINE_CASES)
def test_promises_in_memory_go_into_the_file_and_lost_registers_are_named(name, tmp_path):
    with opening(name, tmp_path) as engine:
        kept = register(b"v", 1)
        engine.submit(1, {}, Aside({}, {}, {b"a": kept, b"b": kept, b"c": hole_of(kept)}))

        (file,) = files_of(
            engine, promised=pack_ballot(Ballot(5, 0)), promises={b"a": pack_ballot(Ballot(8, 0))}
        )

    promised = {
        k: decode_register(r).promised.time for k, r in decode_rows(file.data).registers.items()
    }
    assert (promised, file.damaged) == ({b"a": 8, b"b": 5}, [b"c"])


def test_a_damaged_row_neither_travels_nor_is_overwritten(tmp_path):
    records = dict.fromkeys([b"flipped", b"nameless", b"sound", b"unplaced"], held(b"value"))
    records[b"large"] = held(Random(1).randbytes(5_000))
    with opening("sqlite", tmp_path, EACH_TURN) as engine:
        engine.submit(1, records, Aside({}, {}, {b"vote": register(b"value", 1)}))
        settle(engine, 1)
    table = tmp_path / "table.db"
    for kind, key in (("kv", b"flipped"), ("registers", b"vote")):
        ((row,),) = edit(table, f"SELECT value FROM {kind} WHERE key=?", key)
        edit(table, f"UPDATE {kind} SET value=? WHERE key=?", row.replace(b"value", b"valve"), key)
    edit(table, "UPDATE kv SET key=x'00' WHERE key=?", b"nameless")
    edit(table, "DELETE FROM pieces WHERE id = (SELECT max(id) FROM pieces)")

    with opening("sqlite", tmp_path) as engine:
        (file,) = files_of(engine)
        assert (
            sorted(file.damaged) == [b"flipped", b"large", b"nameless", b"vote"] and file.rows == 2
        )
        edit(table, "DELETE FROM places WHERE key=?", b"unplaced")
        assert taken_in(engine, file_of(records))[0].records.keys() == records.keys()
        for key in (b"flipped", b"large", b"nameless"):
            with pytest.raises(Unreadable):
                engine.get(key)


@ON_DISK
def test_the_leaves_follow_from_the_rows_and_not_from_what_their_heads_say(name, tmp_path):
    kept = register(b"v", 1)
    with opening(name, tmp_path) as engine:
        taken_in(engine, file_of({}, {b"k": kept[:33] + b"\x01" * 20 + kept[53:]}))

        assert engine.stats().value_bytes == 2
        assert_tree_is_exact(engine, [], name)


@ON_DISK
def test_without_room_for_the_transaction_all_is_handed_back(name, tmp_path, monkeypatch):
    with opening(name, tmp_path) as engine:
        monkeypatch.setattr(engine._space, "free_bytes", lambda: engine._space.headroom)
        before = contents(engine)

        (back,) = taken_in(engine, file_of({b"k": held(b"v")}))

        assert [*back.records] == [b"k"] and contents(engine) == before


@pytest.mark.parametrize("value_bytes", [100, 5_000])
def test_a_disk_that_fills_during_an_intake_keeps_none_of_its_rows(value_bytes, tmp_path):
    rng = Random(1)
    keys = [b"{one slot}%d" % n for n in range(600_000 // value_bytes)]
    file = file_of({key: held(rng.randbytes(value_bytes)) for key in keys})
    with opening("sqlite", tmp_path) as engine:
        before, worker = contents(engine), engine._flusher._worker
        (pages,) = worker.ask("PRAGMA page_count")
        worker.ask(f"PRAGMA max_page_count={pages + 50}")

        (back,) = taken_in(engine, file)

        assert [*back.records] == keys and contents(engine) == before
        worker.ask("PRAGMA max_page_count=1000000")
        assert not taken_in(engine, file)[0].records
    with opening("sqlite", tmp_path) as engine:
        assert [row.key for row in everything(engine, page=500)] == sorted(keys)


@pytest.mark.parametrize("damage", ["leaf = leaf + 1", "key = 7"])
def test_no_file_is_made_from_a_damaged_index(damage, tmp_path):
    with opening("sqlite", tmp_path, EACH_TURN) as engine:
        engine.submit(1, {b"%d" % n: held(b"value") for n in range(100)}, None)
        settle(engine, 1)
    edit(tmp_path / "table.db", f"UPDATE places SET {damage} WHERE key=?", b"50")

    with opening("sqlite", tmp_path) as engine:
        request = FileRequest(runs=[(0, LEAVES)], end=LEAVES, bytes_max=100_000)
        assert finished(engine, engine.make_file(request)).data == b""


def test_a_changed_file_is_refused_or_harmless():
    assert 20 < sum(map(fuzz, range(1_500))) < 1_400


@ON_DISK
@pytest.mark.parametrize(
    ("clients", "full", "rests"), [(False, False, False), (True, False, True), (True, True, False)]
)
def test_an_intake_under_way_rests_for_clients_but_not_beside_a_full_memtable(
    name, clients, full, rests, tmp_path, monkeypatch
):
    monkeypatch.setattr("kvnode.config.BULK_BURST_S", 0)
    with opening(name, tmp_path, EACH_TURN) as engine:
        flusher, waits = engine._flusher, []
        begun, go_on, insert = threading.Event(), threading.Event(), flusher.insert
        monkeypatch.setattr(
            flusher, "insert", lambda *a: (begun.set(), go_on.wait(20), insert(*a))[-1]
        )
        monkeypatch.setattr(
            "kvnode.shell.bulk.ingest.Resting",
            lambda _, share: Resting(SimpleNamespace(wait=waits.append), share),
        )
        job = engine.take_in([file_of({b"a": held(b"1")})], direct=True, share=1)
        engine.durable()
        assert begun.wait(20) and not waits

        job.share = 0.5 if clients else 1
        if full:
            engine.submit(1, {b"b": held(b"2")})
        go_on.set()
        finished(engine, job)

        assert bool(waits) == rests and engine.get(b"a")


def test_the_core_tells_a_running_intake_that_clients_have_come():
    job = EngineJob()
    store = SimpleNamespace(take_in=lambda *_, **__: job)
    budget = Budget(80)
    intake = FileIntake(store, Mock(any_registers=False), budget)
    intake.add(Delivery(data=b"rows", slots=(), merge=bool, wanted=lambda: True, then=bool))
    for budget.limited, share in ((False, 1), (True, 0.8), (False, 1)):
        intake.on_tick(0, snapshot_open=False)
        assert job.share == share


@pytest.mark.parametrize("share", [1, 2 / 3, 0.2])
def test_a_thread_works_for_its_share_of_the_time(share, monkeypatch):
    clock = SimpleNamespace(wall=0.0)

    def wait(seconds):
        clock.wall += seconds

    monkeypatch.setattr(
        "kvnode.shell.bulk.resting.time", SimpleNamespace(monotonic=lambda: clock.wall)
    )
    rest = Resting(SimpleNamespace(wait=wait), lambda: share)
    for _ in range(1_000):
        clock.wall += 0.002
        rest()
    assert 2 / clock.wall == pytest.approx(share, 0.01)


@pytest.mark.parametrize(
    ("clients", "value_bytes", "by_commit"),
    [(False, 10, [100]), (True, 10, [32, 32, 32, 4]), (True, 5_000, [16] * 6 + [4])],
)
def test_beside_clients_few_rows_are_merged_for_each_commit(clients, value_bytes, by_commit):
    """The engine hands back all rows here, as it does with those of known keys."""
    records = {b"%d" % number: held(bytes(value_bytes)) for number in range(100)}
    store = Mock(fullness=0, **{"take_in.return_value": EngineJob([CheckedRows(records, {})])})
    outbox = Mock(number=1, when_durable=lambda then, stored: then(stored))
    budget = Budget(20)
    budget.limited = clients
    intake, merged, told = FileIntake(store, outbox, budget), [], []
    intake.add(
        Delivery(
            data=b"rows",
            slots=(),
            merge=lambda rows: merged.append(len(rows.records)) or True,
            wanted=lambda: True,
            then=told.append,
        )
    )
    intake.on_tick(0, snapshot_open=False)
    intake.check_invariants()

    assert merged == by_commit
    assert told == [True] and not intake.active
    assert store.take_in.call_args.kwargs["direct"]


@pytest.mark.parametrize(("clients", "files"), [(False, 5), (True, 3)])
def test_beside_clients_a_transaction_has_a_bounded_number_of_rows(clients, files):
    store, budget = Mock(**{"take_in.return_value": EngineJob()}), Budget(20)
    budget.limited = clients
    intake = FileIntake(store, Mock(), budget)
    for _ in range(5):
        intake.add(
            Delivery(
                data=b"rows", slots=(), merge=bool, wanted=lambda: True, then=bool, rows=10_000
            )
        )
    assert intake.full == clients
    intake.on_tick(0, snapshot_open=False)
    assert len(store.take_in.call_args.args[0]) == files
