"""Repacking: fills the table's pages again after many rows have gone, so that whole pages become free.

Promises: no transaction changes what the table holds. Never: needs room for a second copy, as VACUUM
does; moves rows that are out of order, which would hide that damage.

Partitions are spread evenly over the keys. When half of them have moved away, each page is half empty,
and SQLite merges pages only below a third. So runs of rows are deleted and inserted again, in order.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from kvnode import config
from kvnode.shell.disk.worker import Worker
from kvnode.shell.sqlite.steps import Statement
from kvnode.shell.store import FileDamaged

# ruff: noqa: S608 -- all names come from `TREES`


class BTree(NamedTuple):
    """One SQL table."""

    name: str
    key: tuple[str, ...]
    payload: str
    """Its largest column. A row in which that is large has pages of its own, and stays."""
    counted: bool = False
    """Whether the flusher counts the rows that are removed from it."""


TREES = (
    BTree("kv", ("key",), "value", counted=True),
    BTree("registers", ("key",), "value", counted=True),
    BTree("pieces", ("id",), "piece"),
    BTree("places", ("leaf", "key"), "key"),
    BTree("due", ("register", "key"), "key"),
)


def repack(worker: Worker) -> Iterator[Iterator[Statement]]:
    """The transactions of one pass. Flushes may come between them. Raises `StoreFailed`."""
    for tree in TREES:
        key, marks = ", ".join(tree.key), ", ".join("?" * len(tree.key))
        following = f"SELECT {key} FROM {tree.name} WHERE ({key}) > ({marks}) ORDER BY {key} LIMIT 1 OFFSET ?"
        after: tuple[Any, ...] = (-1,) * len(tree.key)  # numbers sort before bytes
        while last := worker.ask(following, (*after, config.REPACK_ROWS - 1)):
            run = f"FROM {tree.name} WHERE ({key}) > ({marks}) AND ({key}) <= ({marks})"
            yield _rewrite(worker, tree, run, (*after, *last))
            after = last


def _rewrite(worker: Worker, tree: BTree, run: str, bounds: tuple[Any, ...]) -> Iterator[Statement]:
    """The statements for one run. Each has to be carried out before the next one is taken."""
    small = f"{run} AND length({tree.payload}) <= {config.SCAN_ROW_BYTES}"
    yield Statement(
        f"CREATE TEMP TABLE run AS SELECT * {small} ORDER BY {', '.join(tree.key)}", bounds
    )
    this, following = (", ".join(f"{row}.{column}" for column in tree.key) for row in "ab")
    disorder = (
        f"SELECT 1 FROM run a JOIN run b ON b.rowid = a.rowid + 1 WHERE ({following}) <= ({this})"
    )
    if worker.ask(disorder) or worker.ask(f"SELECT count(*) {run}", bounds) != (
        config.REPACK_ROWS,
    ):
        raise FileDamaged("keys are out of order")
    (copied,) = worker.ask("SELECT count(*) FROM run") or (0,)
    yield Statement(f"DELETE {small}", bounds, removes=copied if tree.counted else 0)
    if worker.ask("SELECT changes()") != (copied,):
        raise FileDamaged("rows cannot be found by their keys")
    yield Statement(f"INSERT INTO {tree.name} SELECT * FROM run ORDER BY rowid", ())
    yield Statement("DROP TABLE run", ())
