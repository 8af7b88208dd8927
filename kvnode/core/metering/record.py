"""The record of one metered request, and the work that it stands for.

Promises: the work of a request does not grow while it waits. Never: reads a clock.

The Lua process measures its processor time. The loop serves many requests in each step, so their
shares of it are estimated from the keys, rows, pages and bytes of each.
"""

from __future__ import annotations

from typing import Any

from msgspec import Struct

from kvnode import config
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.messages import Got, Scanned, Transact, Written
from kvnode.protocol.types import Millis


class RequestRecord(Struct, gc=False):
    """A request that is sampled, large or slow. The fields after `work_us` are set with its reply."""

    request: Any
    client: ClientLabel
    port: int
    weight: int
    """How many requests it stands for; 0 if only the slow log wants it."""
    work_us: int = 0
    reply: Any = None
    took_ms: Millis = 0
    """Its time in this node, work and waiting together."""
    command: bytes = b""
    """As its client calls it. Empty for a native request, and for several commands of a pipeline."""
    function: bytes = b""
    """As the node calls it."""
    key: bytes = b""
    """Its first stored key."""
    writes: bool = False
    rows: int = 0
    reply_bytes: int = 0

    def finish(self, reply: Any, took_ms: Millis) -> None:
        """Note the outcome, and add the work of the loop."""
        self.reply = reply
        self.took_ms = took_ms
        if type(reply) is Got:
            self.reply_bytes = len(reply.record)
        elif type(reply) is Written:
            self.reply_bytes = len(reply.reply)
        elif type(reply) is Scanned:
            self.rows = len(reply.rows)
            self.reply_bytes = sum([len(row.record) for row in reply.rows])
            self.work_us += self.rows * config.ROW_WORK_US
        keys_us = config.WRITE_WORK_US if self.writes else config.READ_WORK_US
        if type(self.request) is Transact:
            keys_us *= len(self.request.steps or self.request.gets)
        self.work_us += keys_us + self.reply_bytes // config.BYTES_PER_WORK_US
