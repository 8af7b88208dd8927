"""The storage engines by name.

Promises: an engine is open, checked, replayed and migrated when `open_engine` returns. Never: falls back to
another engine.
"""

from __future__ import annotations

from contextlib import ExitStack, closing
from pathlib import Path

from kvnode.config import Settings
from kvnode.shell.disk.escaping import escape_keys
from kvnode.shell.memory import MemoryEngine
from kvnode.shell.sqlite.engine import SqliteEngine
from kvnode.shell.store import Engine, StoreFailed

ENGINES = ("sqlite", "rocksdb", "memory")


def open_engine(
    name: str, path: Path | None, node: str, durability: str, settings: Settings
) -> Engine:
    """Open the engine of that name. Raises `StoreFailed`."""
    assert name in ENGINES
    if name == "memory":
        return MemoryEngine(node)
    assert path is not None
    while True:
        with ExitStack() as undo:
            engine = undo.enter_context(closing(_open(name, path, node, durability, settings)))
            if engine.unescaped:
                if escape_keys(engine):
                    continue
                engine.note_escaped()
            undo.pop_all()
            return engine


def _open(name: str, path: Path, node: str, durability: str, settings: Settings) -> SqliteEngine:
    if name == "rocksdb":
        try:
            from kvnode.shell.rocks.engine import RocksEngine
        except ImportError as error:
            raise StoreFailed(
                f"engine rocksdb needs the package rocksdict ({error}): "
                "run pip install rocksdict, under Python 3.14"
            ) from error
        return RocksEngine(path, node, durability, settings)
    return SqliteEngine(path, node, durability, settings)
