"""Whether an application can move from its Redis: by its data, and by the commands that it has sent.

Promises: it reads every key as an import would. Never: needs a cluster.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from kvctl.client.errors import Invalid
from kvctl.client.requests import key_bytes
from kvctl.migrate.migration import about_key
from kvctl.migrate.values import KeyValue, MigrationSource, Unreadable, elements
from kvnode import config
from kvnode.fronts.redis.table import SPECS

if TYPE_CHECKING:
    from kvctl.migrate.server import RedisServer

UP = "kvctl up --preset redis"
SENT_BY_IMPORT = ("hpttl",)
"""Commands that nodes lack, and that an earlier run may have sent."""


def missing_commands(server: RedisServer) -> tuple[dict[str, int], list[str]]:
    """What Redis has served and nodes lack: the calls of applications, and administrative commands."""
    of_applications, administrative = {}, []
    for row, calls in sorted(server.totals("commandstats", "calls").items()):
        name = row.removeprefix("cmdstat_").lower()
        if name in SPECS or name in SENT_BY_IMPORT:
            continue
        (reply,) = server.primaries[0].pipeline([("COMMAND", "INFO", name)])
        shown = name.upper().replace("|", " ")
        match reply:
            case [[_, _, flags, *_]] if b"admin" in flags:
                administrative.append(shown)
            case _:
                of_applications[shown] = calls
    return of_applications, administrative


def up_line(server: RedisServer) -> str:
    """The command that starts a cluster for the clients of this server."""
    return f"KVNODE_REDIS_CLUSTER_ENABLED=true {UP}" if server.is_cluster else UP


def evicts(server: RedisServer) -> bool:
    """Whether the server is set up as a cache."""
    memory = server.primaries[0].info("memory")
    return memory.get("maxmemory", "0") != "0" and memory.get("maxmemory_policy") != "noeviction"


class DataAssessment:
    """What the keys of a source need."""

    def __init__(self, report: Callable[[str], None]) -> None:
        self._report = report
        self.keys = 0
        self.left_out = 0
        self.largest_pair_bytes = 0
        """Of a key with its string, or with one element."""

    def leave_out(self, what: str) -> None:
        """Report and count something that an import would not copy."""
        self.left_out += 1
        self._report(f"would be left out: {what}")

    def read(self, source: MigrationSource, tick: Callable[[int], None]) -> None:
        """Judge all keys of a database."""
        for keys in source.batches():
            for value in source.read(keys):
                self.keys += 1
                tick(1)
                problem = value.reason if isinstance(value, Unreadable) else self._problem(value)
                if problem:
                    self.leave_out(about_key(source.db, value.key, problem))

    def _problem(self, value: KeyValue) -> str:
        try:
            key_bytes(value.key)
        except Invalid as error:
            return error.message
        sizes = (sum(map(len, element)) for part in value.parts() for element in elements(part))
        size = len(value.key) + max(sizes, default=0)
        limit = config.PAIR_BYTES_CEILING
        if next(value.parts()).kind != "string":
            limit -= config.PAGE_OVERHEAD_BYTES
        if size > limit:
            return f"it needs a pair of {size:,} bytes; the most is {limit:,}"
        self.largest_pair_bytes = max(self.largest_pair_bytes, size)
        return value.loss
