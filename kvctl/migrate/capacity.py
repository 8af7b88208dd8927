"""Which keys a database of the cluster can hold. Pure.

Promises: it errs by a few bytes towards a refusal, so a key that passes is also accepted by the nodes.
"""

from __future__ import annotations

from typing import NamedTuple

from kvctl.client.errors import Invalid
from kvctl.client.requests import key_bytes
from kvctl.migrate.values import KeyValue, elements
from kvnode import config
from kvnode.protocol.redis.kinds import pack_collection


class KeySizes(NamedTuple):
    """What decides whether a key fits."""

    key: bytes
    kind: str
    pair_bytes: int
    """Of the key with its string, or with its largest element."""
    total_bytes: int

    def problem(self, pair_bytes_max: int = config.PAIR_BYTES_CEILING) -> str:
        """Why an ordinary database with this limit cannot hold the key; empty if it can."""
        try:
            key_bytes(self.key)
        except Invalid as error:
            return error.message
        limit = pair_bytes_max
        if self.kind != "string":
            limit = min(limit, config.PAIR_BYTES_CEILING - config.PAGE_OVERHEAD_BYTES)
        if self.pair_bytes > limit:
            return f"it needs {self.pair_bytes:,} bytes for a key and its value; the limit is {limit:,}"
        return ""

    def cache_problem(self) -> str:
        """The same for a cache."""
        if self.kind == "stream":
            return "a cache holds no streams"
        if self.total_bytes > (limit := config.PAIR_BYTES_CEILING):
            return f"it has {self.total_bytes:,} bytes; the limit in a cache is {limit:,}"
        return self.problem()


def measure_key(value: KeyValue) -> KeySizes:
    """The sizes of a key, from one pass over its parts."""
    largest = 0
    total = 0
    for part in value.parts():
        total += len(part.value)
        if part.kind == "stream":
            sizes = (len(pack_collection(entry)) for entry in elements(part))
        else:
            sizes = (sum(map(len, element)) for element in elements(part))
        largest = max(largest, max(sizes, default=0))
    return KeySizes(value.key, part.kind, len(value.key) + largest, len(value.key) + total)
