"""Keys of older directories that look like those of a database stay keys of database 0."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from kvnode.config import Settings
from kvnode.core.values.consensus import Register, encode_register
from kvnode.core.values.store import Aside, Hint
from kvnode.core.values.versions import held_of
from kvnode.protocol.redis.databases import HEADERS, MARK, stored_key
from kvnode.protocol.types import Ballot
from kvnode.shell.disk.directory import LOG
from kvnode.shell.engines import open_engine
from kvnode.shell.sqlite.engine import SqliteEngine
from kvnode.shell.store import StoreFailed
from tests.conftest import eventually
from tests.harness.core.hand import version
from tests.harness.shell.store import scan_records, scan_registers

KEYS = (b"plain", MARK, HEADERS[0] + MARK, HEADERS[1] + b"k")
"""The third one is the name that the second one gets."""


def fill(path: Path, engine: str, names: list[bytes], format_: int) -> None:
    """Make a directory that has a record, a register and a hint under each name."""
    records = {name: held_of((version(1, n + 1, value=KEYS[n]),)) for n, name in enumerate(names)}
    ballot = Ballot(1, 1)
    registers = {k: encode_register(Register(ballot, ballot, h.blob)) for k, h in records.items()}
    hints = {("n2", name): Hint(held, 1) for name, held in records.items()}
    with closing(open_engine(engine, path, "n1", "fsync", Settings())) as store:
        store.submit(1, records, Aside(hints, {}, registers))
        assert eventually(lambda: store.durable() == 1)
    with closing(sqlite3.connect(path / LOG)) as log, log:
        log.execute("UPDATE meta SET value = ? WHERE key = 'format'", (b"%d" % format_,))


def contents(path: Path, engine: str) -> tuple[object, ...]:
    """All that a directory holds once it is opened."""
    with closing(open_engine(engine, path, "n1", "fsync", Settings())) as store:
        records = [(row.key, row.held.blob) for row in scan_records(store, b"", b"", 100)]
        hints = {of: hint.held.blob for of, hint in store.hints().items()}
        return records, scan_registers(store, b"", b"", 100), hints, store.stats().keys


@pytest.mark.parametrize("engine", ["sqlite", "rocksdb"])
def test_they_get_the_header_of_database_0_once(tmp_path: Path, engine: str) -> None:
    if engine == "rocksdb":
        pytest.importorskip("rocksdict")
    fill(tmp_path / "old", engine, list(KEYS), 2)
    fill(tmp_path / "new", engine, [stored_key(0, key) for key in KEYS], 3)

    wanted = contents(tmp_path / "new", engine)

    assert [key for key, _ in wanted[0]] == [stored_key(0, key) for key in KEYS]
    assert contents(tmp_path / "old", engine) == wanted
    assert contents(tmp_path / "old", engine) == wanted


@pytest.mark.parametrize("step", ["submit", "note_escaped"])
def test_a_start_that_ends_before_or_after_the_commit_is_made_up_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    def fail(*_: object) -> None:
        raise StoreFailed("the disk is full")

    fill(tmp_path, "sqlite", list(KEYS), 2)
    with monkeypatch.context() as patch:
        patch.setattr(SqliteEngine, step, fail)
        with pytest.raises(StoreFailed):
            contents(tmp_path, "sqlite")

    assert [key for key, _ in contents(tmp_path, "sqlite")[0]] == [stored_key(0, k) for k in KEYS]
