"""The hits and misses of a port's reads, for `INFO stats` and the metrics.

Promises: each read of a pipeline or a transaction counts. Never: takes an error for a hit or a miss.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from kvnode.core.functions import Content, Problem, Reply
from kvnode.core.functions.registry import Functions
from kvnode.fronts.common.asking import Run
from kvnode.fronts.common.connection import Connection

EMPTY = Content(None)


class Lookups(Struct):
    """How many reads of a key found something, and how many did not."""

    hits: int = 0
    misses: int = 0

    def count(self, connection: Connection, runs: Sequence[Run], replies: Reply) -> None:
        """Count the replies to runs that were asked together."""
        if type(replies) is not tuple:
            return
        for place, run in enumerate(runs):
            if run.function in connection.lookups and place < len(replies):
                self.count_one(connection.functions, run, replies[place])

    def count_gets(self, replies: Sequence[Reply]) -> bool:
        """Count the replies to GETs. Returns whether any is an error."""
        kinds = list(map(type, replies))
        hits = kinds.count(bytes)
        self.hits += hits
        if hits < len(kinds):
            self.misses += replies.count(None)
            return Problem in kinds
        return False

    def count_one(self, functions: Functions, run: Run, reply: Reply) -> None:
        """Count one lookup. It has missed if it answers as it would without the key."""
        if type(reply) is Problem:
            return
        if run.function in functions.paged:
            absent = functions.paged[run.function](EMPTY, run.args, 0).reply
        elif run.function == b"GET":
            absent = None
        else:
            absent = functions.apply(run.function, run.args, EMPTY, 0).reply
        if reply == absent:
            self.misses += 1
        else:
            self.hits += 1
