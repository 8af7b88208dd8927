"""A storage engine on real files, against dicts: `python -m tests.harness.shell.model ENGINE RESTARTS [SEED]`.

Each boot is a forked process. It compares the directory with the model, runs seeded steps, and ends with
a clean stop or SIGKILL. The kill comes after a seeded number of SQL statements and RocksDB calls, so it
falls inside replays, migrations, flushes and imports. Before each step the process writes down what it
will change. The next boot must find every acknowledged change, and a prefix of the others.
"""

from __future__ import annotations

import itertools
import os
import pickle
import random
import select
import signal
import sqlite3
import sys
import tempfile
import time
import traceback
from collections import Counter
from contextlib import suppress
from pathlib import Path

from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.bulk import FileRequest, IncomingFile
from kvnode.core.values.consensus import Register, decode_register, encode_register
from kvnode.core.values.contents import Contents
from kvnode.core.values.hashtree import LEAVES, leaf_of
from kvnode.core.values.rowfile import FileRows, check_file, decode_rows, encode_rows
from kvnode.core.values.store import GONE, Aside, Hint
from kvnode.core.values.versions import held_of
from kvnode.protocol.ring import SLOTS
from kvnode.protocol.types import NO_BALLOT, Ballot, Version, decode_record, encode_record
from kvnode.shell.disk.keyfilter import RECORDS, REGISTERS
from kvnode.shell.disk.memtable import EMPTY
from kvnode.shell.disk.worker import Worker
from kvnode.shell.engines import open_engine
from kvnode.shell.sqlite.migration import STAGE
from tests.harness.shell.sqlite import connect_with_old_limit, edit, neighbours
from tests.harness.shell.store import first_rows, scan_registers

KEYS = [*(b"k%02d" % number for number in range(50)), *neighbours(8), b"long" * 900, b"\xff"]
GROUPS = [KEYS[start::4] for start in range(4)]
"""Keys that are dropped and imported together, as those of a partition are."""
FACTS = ("a", "b")
BOOTS_OF_A_DIRECTORY = 25


def changed(state, change):
    """A state maps (kind, name) to bytes. Empty bytes in a change remove the entry."""
    return {name: value for name, value in (state | change).items() if value}


def of_kind(state, wanted):
    return {name: value for (kind, name), value in state.items() if kind == wanted}


def as_held(blob):
    return held_of(decode_record(blob), blob=blob) if blob else GONE


def read_state(engine):
    state = {
        ("record", key): row for key, row in first_rows(engine, b"", b"", 10**6, registers=False)
    }
    state |= {("register", key): row for key, row in scan_registers(engine, b"", b"", 10**6)}
    state |= {("hint", key): hint.held.blob for (_, key), hint in engine.hints().items()}
    return state | {("fact", name): engine.fact(name) for name in FACTS if engine.fact(name)}


def until(engine, condition):
    deadline = time.monotonic() + 60
    while engine.durable() is not None and not condition():
        assert time.monotonic() < deadline, "the engine makes no progress"
        select.select([engine], [], [], 0.005)


def compare(engine, state):
    """Rows, hash tree, key filter, due times and counters are those of the state."""
    model = Contents()
    model.write({key: as_held(blob) for key, blob in of_kind(state, "record").items()})
    model.write_registers(of_kind(state, "register"))
    for key in KEYS:
        leaf, key_filter = leaf_of(key), engine._layers.key_filter
        assert engine.get(key) == model.get(key), key
        assert engine.register(key) == model.register(key), key
        assert key_filter.may_have(RECORDS, key, leaf) or not model.get(key), key
        assert key_filter.may_have(REGISTERS, key, leaf) or not model.register(key), key
    for slot in {*engine.tree.slots(), *model.tree.slots()}:
        assert engine.tree.page(slot) == model.tree.page(slot), f"the leaves of slot {slot}"
    for leaf in set(map(leaf_of, KEYS)):
        assert engine.leaf(leaf) == model.leaf(leaf)
        assert engine.registers_in(leaf) == model.registers_in(leaf)
    for registers in (False, True):
        found, due = (set(s.due_keys(1 << 50, 0, registers=registers)) for s in (engine, model))
        assert found & set(KEYS) >= due & set(KEYS), "a key would never expire"
    stats = engine.stats()
    counted = stats.keys, stats.value_bytes, stats.counters["registers"]
    assert counted == (model.live_keys, model.live_bytes, len(model.kept_registers)), "counters"
    assert model.tombstones.counters().items() <= stats.counters.items(), "tombstones"
    for name in ("unreadable_rows", "index_damaged", "table_rebuilds"):
        assert not stats.counters.get(name), f"a crash is taken for damage: {name}"


class Boot:
    """The steps of one process."""

    def __init__(self, engine, state, rng, note):
        self.engine, self.state, self.rng, self.note = engine, state, rng, note
        self.turn = 0

    def row(self, kind):
        rng, at = self.rng, self.rng.randrange(1, 1 << 40)
        value = rng.choice([None, b"", b"text " * 40, rng.randbytes(20), rng.randbytes(2_500)])
        expires_at = rng.choice([0, 0, at]) if value is not None else 0
        record = encode_record((Version(7, at, {}, value, expires_at=expires_at),))
        if kind != "register":
            return record
        accepted, value = (NO_BALLOT, b"") if rng.random() < 0.1 else (Ballot(at, 7), record)
        return encode_register(Register(Ballot(at + rng.randrange(2), 7), accepted, value))

    def submit(self, change):
        self.state = changed(self.state, change)
        self.note("change", change)
        self.turn += 1
        hints = {
            ("n2", key): Hint(as_held(blob), 1) if blob else None
            for key, blob in of_kind(change, "hint").items()
        }
        writes = {key: as_held(blob) for key, blob in of_kind(change, "record").items()}
        aside = Aside(hints, of_kind(change, "fact"), of_kind(change, "register"))
        self.engine.submit(self.turn, writes, aside)

    def write(self, keys=KEYS):
        rng, change = self.rng, {}
        for key in rng.sample(keys, rng.randrange(1, 9)):
            kind = rng.choice(["record", "record", "register", "register", "hint"])
            change[kind, key] = self.row(kind) if rng.random() < 0.8 else b""
        self.submit(change | {("fact", rng.choice(FACTS)): rng.randbytes(rng.randrange(3))})

    def expire(self):
        """An expired record loses its bytes and keeps its digest. A promise changes no hash either."""
        change = {}
        for key, blob in of_kind(self.state, "record").items():
            (version,) = decode_record(blob)
            if version.expires_at:
                expired = Version(7, version.time, {}, None, expires_at=version.expires_at)
                change["record", key] = encode_record((expired,))
        for key, row in list(of_kind(self.state, "register").items())[:3]:
            old = decode_register(row)
            promised = Ballot(old.promised.time + 1, 7)
            change["register", key] = encode_register(Register(promised, old.accepted, old.value))
        self.submit(change)

    def commit(self):
        until(self.engine, lambda: self.engine.durable() >= self.turn)
        self.note("acknowledged", self.state)

    def flush(self):
        self.commit()
        until(self.engine, lambda: self.engine._layers.frozen is EMPTY)

    def move_away_and_back(self):
        group = self.rng.choice(GROUPS)
        self.submit({("fact", "a"): b"a commit is in flight"})
        self.submit({(kind, key): b"" for key in group for kind in ("record", "register")})
        self.rng.choice([self.flush, self.commit])()
        self.bulk_import(group)

    def bulk_import(self, keys=None):
        """After a kill, each imported row may be there or not. Clients write meanwhile."""
        rng = self.rng
        self.commit()
        names = [(rng.choice(["record", "register"]), key) for key in keys or rng.sample(KEYS, 12)]
        rows = {name: self.row(name[0]) for name in names}
        data = encode_rows(FileRows(of_kind(rows, "record"), of_kind(rows, "register")))
        file = IncomingFile(data, range(SLOTS), 1 << 62)
        rows |= {("register", k): r for k, r in check_file(file, lambda: None).registers.items()}
        self.note("importing", rows)
        job = self.engine.take_in([file], direct=True, share=1)
        self.engine.durable()
        for _ in range(rng.randrange(2)):
            self.write()
        until(self.engine, lambda: job.result is not None)
        (back,) = job.result
        merged = {n: row for n, row in rows.items() if n[1] in back.records | back.registers}
        self.state = changed(self.state, rows)
        self.submit(merged)
        self.commit()
        self.note("importing", {})

    def export(self):
        records, registers, leaf, after = {}, {}, 0, b""
        while leaf < LEAVES:
            request = FileRequest(runs=[(leaf, LEAVES)], end=LEAVES, bytes_max=30_000, after=after)
            job = self.engine.make_file(request)
            until(self.engine, lambda job=job: job.result is not None)
            assert not job.result.damaged
            rows, leaf, after = decode_rows(job.result.data), job.result.leaf, job.result.after
            records |= rows.records
            registers |= rows.registers
        assert records == of_kind(self.state, "record")
        assert registers == of_kind(self.state, "register")

    def check(self):
        assert read_state(self.engine) == self.state
        compare(self.engine, self.state)

    def run(self):
        others = [self.expire, self.commit, self.flush, self.bulk_import, self.export, self.check]
        steps = [self.write] * 6 + [self.move_away_and_back] * 2 + others
        for _ in range(self.rng.randrange(1, 14)):
            self.rng.choice(steps)()
            self.engine.durable()


def kill_after(calls, name):
    """SIGKILL this process before the given number of writes to its files."""
    count = itertools.count()

    def counting(real):
        def call(*args):
            if next(count) == calls:
                os.kill(os.getpid(), signal.SIGKILL)
            return real(*args)

        return call

    Worker.begin = counting(Worker.begin)
    if name == "rocksdb":
        from kvnode.shell.rocks.database import Database

        Database.write, Database.sync = counting(Database.write), counting(Database.sync)


def undo_migration(name, path):
    """Take away the index of due rows and the count of keys, as in a directory of format 3."""
    if name == "sqlite":
        edit(path / "table.db", "DELETE FROM due")
        edit(path / "table.db", "DELETE FROM meta WHERE key IN (?, 'counted', 'keys')", STAGE)
    else:
        from kvnode.shell.rocks.database import Database

        database = Database(path / "table.rocks")
        names = [name for prefix in (b"d", b"e") for name, _ in database.under(prefix)]
        assert database.write(
            [(name, None) for name in (*names, b"mcounted", b"mkeys", b"m" + STAGE.encode())]
        )
        database.sync()
        database.close()


def one_boot(name, path, rng, states, importing, note):
    config.FLUSH_ROWS, config.FLUSH_STATEMENTS, config.MIGRATION_ROWS = 8, rng.choice([1, 4]), 10
    config.SCAN_PAGE_MAX = 10
    sqlite3.connect = connect_with_old_limit
    settings = Settings(
        memtable_bytes=rng.choice([0, 8_000, 8_000, 40_000]),
        cache_bytes=rng.choice([0, 10_000, 1_000_000]),
        compress_min_bytes=64,
    )
    clean = rng.random() < 0.4
    if not clean:
        kill_after(rng.randrange(250 if name == "sqlite" else 80), name)
    engine = open_engine(name, path, "n1", "fsync", settings)
    found = read_state(engine)
    wrong = min(
        (
            [n for n in found | state if found.get(n) not in (state.get(n), importing.get(n, ...))]
            for state in states
        ),
        key=len,
    )
    assert not wrong, f"rows differ from what was acknowledged: {str(wrong)[:300]}"
    note("acknowledged", found)
    note("importing", {})
    compare(engine, found)
    boot = Boot(engine, found, rng, note)
    boot.run()
    if not clean:
        os.kill(os.getpid(), signal.SIGKILL)
    engine.close()
    note("acknowledged", boot.state)
    if rng.random() < 0.2:
        undo_migration(name, path)


def run_directory(name, folder, seed, boots):
    """Boot one directory so often. Returns how the processes ended."""
    states, importing, ends = [{}], {}, Counter()
    for number in range(boots):
        with (folder / "notes").open("w+b", buffering=0) as notes:
            if not (pid := os.fork()):
                try:
                    rng = random.Random(f"{seed} {number}")
                    note = lambda *entry: notes.write(pickle.dumps(entry))  # noqa: E731
                    one_boot(name, folder / "data", rng, states, importing, note)
                except BaseException:  # noqa: BLE001
                    traceback.print_exc()
                    os._exit(1)
                os._exit(0)
            code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
            assert code in (0, -signal.SIGKILL), f"{name}, seed {seed}, boot {number}"
            ends["kills" if code else "clean stops"] += 1
            notes.seek(0)
            with suppress(EOFError, pickle.UnpicklingError):
                while True:
                    match pickle.load(notes):
                        case "change", change:
                            states.append(changed(states[-1], change))
                        case "acknowledged", state:
                            states = [state]
                        case "importing", rows:
                            importing = rows
    return ends


def main(name, restarts, seed="1"):
    ends = Counter()
    for number in range(int(restarts) // BOOTS_OF_A_DIRECTORY):
        with tempfile.TemporaryDirectory() as folder:
            ends += run_directory(name, Path(folder), int(seed) + number, BOOTS_OF_A_DIRECTORY)
    print(f"{name}: {ends.total()} restarts passed, {dict(ends)}")


if __name__ == "__main__":
    main(*sys.argv[1:])
