"""Writers that run under strace. They stand apart from their tests, so as not to load pytest there."""

from __future__ import annotations

from pathlib import Path

from kvnode.config import Settings
from kvnode.core.values.store import Aside
from kvnode.shell.engines import open_engine
from kvnode.shell.sqlite.engine import SqliteEngine
from kvnode.shell.store import StoreFailed
from tests.harness.shell.store import held, wait


def child(path: str, durability: str, turns: str, memtable: str, name: str = "sqlite") -> None:
    """Write turns one by one, and say which are durable, and how it ended."""
    try:
        engine = open_engine(
            name, Path(path), "n1", durability, Settings(memtable_bytes=int(memtable))
        )
    except StoreFailed as failed:
        return print(f"refused: {failed}", flush=True)
    try:
        for turn in range(1, int(turns) + 1):
            engine.submit(
                turn, {b"k%04d" % turn: held(b"v" * 500, turn), b"last": held(b"%d" % turn, turn)}
            )
            wait(engine, turn)
            print(f"durable {turn}", flush=True)
    except StoreFailed as failed:
        print(f"failed: {failed}", flush=True)
        for again in (engine.durable, lambda: engine.submit(10_000, {})):
            try:
                again()
                print("took more", flush=True)
            except StoreFailed:
                print("refused more", flush=True)
        found = engine.get(b"k0001")
        print("reads" if found is not None else "does not read", flush=True)
    engine.close()
    return print("closed", flush=True)


def voter(path: str, durability: str, turns: str, memtable: str) -> None:
    """Note a fact in each turn."""
    engine = SqliteEngine(Path(path), "n1", durability, Settings(memtable_bytes=int(memtable)))
    for turn in range(1, int(turns) + 1):
        engine.submit(turn, {}, Aside({}, {"promised": b"%d" % turn}))
        wait(engine, turn)
        print(f"durable {turn}", flush=True)
    engine.close()
