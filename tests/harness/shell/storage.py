"""An engine that flushes each write, and what can happen to its files."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from kvnode.config import Settings
from kvnode.shell.engines import open_engine
from tests.harness.shell.sqlite import settle
from tests.harness.shell.store import held


@contextmanager
def opened(name: str, path: Path) -> Iterator:
    if name == "rocksdb":
        pytest.importorskip("rocksdict")
    with closing(open_engine(name, path, "n1", "fsync", Settings(memtable_bytes=0))) as engine:
        write(engine, 1)
        yield engine


def write(engine, turn: int) -> None:
    engine.submit(turn, {b"key": held(b"%d" % turn)})
    settle(engine, turn)


def delete(path: Path) -> None:
    (shutil.rmtree if path.is_dir() else Path.unlink)(path)


def move(path: Path) -> Path:
    return path.rename(path.with_name("moved"))


def replace(path: Path) -> None:
    copy = shutil.copytree if path.is_dir() else shutil.copy
    copy(move(path), path)
