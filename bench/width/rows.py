"""The rows of `python -m bench width`."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from bench.width import works

Work = Callable[[Any], float]
FLOOR = "own `put_many`"


class Row(NamedTuple):
    """One kind of work. Less is better in each figure."""

    title: str
    work: Work
    peer: str = ""
    """A name of `targets.PEERS`, or `FLOOR`. Without one, the row is only compared with another checkout."""
    peer_work: Work | None = None
    """What the peer does, if not the same."""
    keys: int = 20_000
    mode: str = "strong"
    unit: str = "s"
    fills: bool = False
    """Whether the work begins by writing all keys."""

    @property
    def data(self) -> tuple[int, str]:
        """Rows with the same data share a cluster."""
        return self.keys, self.mode


# The rows of one cluster run in this order. Those that add keys of their own come last.
# fmt: off
ROWS = {
    "scan": Row("redis-py's `scan_iter()`", works.scan_iter, "Redis"),
    "dbsize": Row("`DBSIZE`", works.dbsize, "Redis"),
    "keys": Row("`KEYS`", works.list_keys, "Redis"),
    "mget": Row("`MGET`, 100 keys at a time", works.mget, "Redis"),
    "python-scan": Row("`Client.scan`", works.python_scan, "etcd", works.etcd_export),
    "memcached": Row("memcached `set` and `get`, 100 keys at a time", works.memcached_multi, "memcached"),
    "repair": Row("`kvctl repair run`, where nothing differs", works.repair, FLOOR),
    "shrink": Row("`kvctl cluster resize` from six nodes to five", works.shrink, FLOOR),
    "flushdb": Row("`FLUSHDB`", works.flushdb, FLOOR),
    "import": Row("`kvctl import` from Redis", works.import_redis, FLOOR),
    "import-rdb": Row("`kvctl import` of an RDB file", partial(works.import_redis, rdb=True), FLOOR),
    "import-file": Row("`kvctl import` of an export", works.import_file, FLOOR),
    "publish": Row("500 times `PUBLISH` to a subscriber", works.publish, "Redis"),
    "queue": Row("50 times `RPUSH` to a waiting `BLPOP`", works.queue, "Redis"),
    "set": Row("`SADD` and `SMEMBERS` of one large set", works.fill_set, "Redis"),
    "p99-repair": Row("a client's p99 beside `repair run`", works.p99_repair, unit="ms"),
    "p99-export": Row("a client's p99 beside an export", works.p99_export, unit="ms"),
    "p99-catch-up": Row("a client's p99 beside a catch-up", works.p99_catch_up, unit="ms"),
    "p99-shrink": Row("a client's p99 beside a shrink", works.p99_shrink, unit="ms"),

    "dynamodb": Row("DynamoDB's `BatchWriteItem` and `Scan`", works.dynamodb, FLOOR, keys=5_000),

    "export": Row("`kvctl export` of strong keys", works.export, "etcd", works.etcd_export, 30_000),

    "export-eventual": Row("`kvctl export` of eventual keys", works.export, "etcd", works.etcd_export,
                           30_000, "eventual"),
    "delete": Row("a delete by prefix with `kvctl`", works.delete_prefix, FLOOR, keys=30_000, mode="eventual"),

    "catch-up": Row("a node starts, and catches up on 3 of 5 strong keys", works.catch_up, FLOOR,
                    keys=80_000, fills=True),

    "idle": Row("CPU of fifteen idle nodes", works.idle_cpu, keys=0, unit="cores"),
}
# fmt: on

COMPARED = (
    *("scan", "dbsize", "repair", "shrink", "export", "export-eventual", "catch-up", "idle"),
    *(name for name in ROWS if name.startswith("p99-")),
)
"""The rows that are compared with another checkout, unless others are named."""
