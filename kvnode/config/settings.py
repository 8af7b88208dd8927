"""The settings of a node: what an operator may change, with `--config FILE.toml`.

Promises: every setting has a default that works; a value that cannot be used is refused with one
sentence. Never: changes while a node runs.
"""

from __future__ import annotations

import re

import msgspec

from kvnode.config.collections import PAGE_BYTES_MAX, PAGE_BYTES_MIN
from kvnode.config.fronts import TRANSACTION_BYTES, TRANSACTION_BYTES_MIN
from kvnode.config.healing import HINTS_PER_S_CEILING
from kvnode.config.memory import REQUEST_MEMORY_BYTES, REQUEST_MEMORY_BYTES_MIN
from kvnode.config.requests import AVOID_MS, WRITE_DEADLINE_MAX_MS, WRITE_DEADLINE_MIN_MS
from kvnode.config.versions import PAIR_BYTES_CEILING

__all__ = ["MUST_AGREE", "PRESETS", "SHOULD_AGREE", "Settings"]

MUST_AGREE = ("write_deadline_ms", "grace_ms")
"""Settings on which it depends that deleted keys stay deleted."""
SHOULD_AGREE = (
    "max_pair_bytes",
    "deadline_ms",
    "durability",
    "allow_flush",
    "allow_unenforced_settings",
    "redis_mode",
    "pubsub_counts",
    "sentinel_master",
    "identities_digest",
)
"""Settings that make the outcome of a request depend on the node that it reaches."""
PRESETS: dict[str, dict[str, int]] = {
    "none": {},
    "redis": {
        "max_pair_bytes": PAIR_BYTES_CEILING,
        "allow_flush": True,
        "redis_cluster_enabled": False,
    },
}
"""The defaults that each preset replaces."""


class Settings(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """What an operator may set, by `--config FILE.toml`. Every field has a working default."""

    deadline_ms: int = 2_000
    """How long a request may take when the client names no time."""

    max_pair_bytes: int = 10_000
    """Key plus value. A larger pair is refused as invalid, stored nowhere."""

    memtable_bytes: int = 32 * 1024 * 1024
    """Recent writes kept in memory before a flush to the table begins. `REPLAY_BYTES_MAX` of log begin
    one, too."""

    cache_bytes: int = 64 * 1024 * 1024
    """Hot records kept in memory; the least recently used go first."""

    compress_min_bytes: int = 256
    """Records smaller than this are stored as they are."""

    avoid_ms: int = AVOID_MS
    """How long a peer without a connection is not waited for."""

    slow_request_ms: int = 25
    """A request that takes at least this long goes into the slow log."""

    hint_bytes: int = 256 * 1024 * 1024
    """Hints a node keeps for others, in memory and on disk, `ENTRY_OVERHEAD_BYTES` each included.
    Beyond it new ones are refused."""

    hint_age_ms: int = 3 * 3_600_000
    """An owner away for longer gets its hints' contents from the other owners, by anti-entropy."""

    hints_per_s: int = 2_000
    """How many hints a node delivers to one owner a second."""

    repair_interval_ms: int = 60_000
    """Each partition is compared with each other owner about this often."""

    repair_bytes_per_s: int = 8 * 1024 * 1024
    """How much the exchanges that a node begins may send a second, both sides together."""

    transfer_bytes_per_s: int = 32 * 1024 * 1024
    """How much a node that takes partitions over receives a second; 0 for no bound."""

    background_percent: int = 20
    """The least share of its time that a busy node gives to moves, refills, hints, repair, scrubbing
    and cleanup."""

    scrub_interval_ms: int = 24 * 3_600_000
    """Each record is read and checked about this often."""

    write_deadline_ms: int = WRITE_DEADLINE_MAX_MS
    """No write is applied later than so long after it was asked for. It must be the same on every
    node."""

    grace_ms: int = 24 * 3_600_000
    """Youngest tombstone that may be reaped, and twice how old a restored copy of a disk may be. At
    least twice the write deadline: a write that the tombstone does not cover may still be on its
    way."""

    disk_headroom_bytes: int = 256 * 1024 * 1024
    """With less free space than this, or than a quarter of a small disk, the node takes no writes that
    add data. 0 for no such limit."""

    snapshot_bytes: int = 32 * 1024 * 1024
    """Memory for the old values of keys that are written while a backup has not read them yet. Beyond
    it they go to disk."""

    allow_flush: bool = False
    """Whether clients of Redis and memcached may delete all keys with FLUSHALL and `flush_all`."""

    allow_unenforced_settings: bool = False
    """Whether a cluster with keys stores the encryption, point-in-time recovery and policy of a DynamoDB
    table, which have no effect. One without keys always does."""

    redis_mode: str = "strong"
    """The mode in which connections of Redis clients begin: strong, quorum or eventual."""

    pubsub_counts: str = "cluster"
    """Whose subscribers PUBSUB NUMSUB counts: those of the `cluster`, or for clients that add up all
    nodes themselves, those of this `node`."""

    page_bytes: int = 8_000
    """The size of the pages that this node writes of a large collection. A collection gets pages
    once it is a quarter larger than one, or exceeds `max_pair_bytes`."""

    max_transaction_bytes: int = TRANSACTION_BYTES
    """The plain values that one command, transaction or script may read; and its replies together with
    the strings that it writes. The node needs about five times as much memory for it."""

    redis_cluster_enabled: bool = True
    """What INFO reports as `cluster_enabled`. Some libraries choose their kind of client by it."""

    preset: str = "none"
    """One of `PRESETS`. A starting node takes from it each setting that is not given otherwise."""

    request_memory_bytes: int = REQUEST_MEMORY_BYTES
    """The memory of all large requests together: their input, their values and their unread replies.
    Further ones wait. A single request may need more, and then runs alone."""

    sentinel_master: str = "mymaster"
    """The name under which clients ask the Sentinel port for a node."""

    def lasts(self, asked_ms: int) -> int:
        """How long a request may live: as was asked, by default `deadline_ms`, never beyond the
        write deadline.
        """
        ms = asked_ms or self.deadline_ms
        return ms if ms < self.write_deadline_ms else self.write_deadline_ms

    def problems(self) -> list[str]:
        """What is wrong with these values, one sentence each; empty when they can be used."""
        found = []
        if self.preset not in PRESETS:
            found.append(f"preset must be {' or '.join(PRESETS)}, not {self.preset[:40]!r}")
        if not 1 <= self.max_pair_bytes <= PAIR_BYTES_CEILING:
            found.append(
                f"max_pair_bytes must be 1..{PAIR_BYTES_CEILING}, not {self.max_pair_bytes}"
            )
        if not WRITE_DEADLINE_MIN_MS <= self.write_deadline_ms <= WRITE_DEADLINE_MAX_MS:
            found.append(
                f"write_deadline_ms must be {WRITE_DEADLINE_MIN_MS}..{WRITE_DEADLINE_MAX_MS}, "
                f"not {self.write_deadline_ms}"
            )
        if not 1 <= self.deadline_ms <= self.write_deadline_ms:
            found.append(f"deadline_ms must be 1..{self.write_deadline_ms}, not {self.deadline_ms}")
        if self.grace_ms < 2 * self.write_deadline_ms:
            found.append(
                f"grace_ms must be at least {2 * self.write_deadline_ms}, twice write_deadline_ms"
            )
        if not 1 <= self.hints_per_s <= HINTS_PER_S_CEILING:
            found.append(f"hints_per_s must be 1..{HINTS_PER_S_CEILING}, not {self.hints_per_s}")
        if self.pubsub_counts not in ("cluster", "node"):
            found.append(f"pubsub_counts must be cluster or node, not {self.pubsub_counts[:40]!r}")
        if not PAGE_BYTES_MIN <= self.page_bytes <= PAGE_BYTES_MAX:
            found.append(
                f"page_bytes must be {PAGE_BYTES_MIN}..{PAGE_BYTES_MAX}, not {self.page_bytes}"
            )
        if self.max_transaction_bytes < TRANSACTION_BYTES_MIN:
            found.append(
                f"max_transaction_bytes must be at least {TRANSACTION_BYTES_MIN}, "
                f"not {self.max_transaction_bytes}"
            )
        if self.request_memory_bytes < REQUEST_MEMORY_BYTES_MIN:
            found.append(
                f"request_memory_bytes must be at least {REQUEST_MEMORY_BYTES_MIN}, "
                f"not {self.request_memory_bytes}"
            )
        if not 1 <= self.background_percent <= 100:
            found.append(f"background_percent must be 1..100, not {self.background_percent}")
        if self.redis_mode not in ("strong", "quorum", "eventual"):
            found.append(
                f"redis_mode must be strong, quorum or eventual, not {self.redis_mode[:40]!r}"
            )
        if not re.fullmatch(r"[A-Za-z0-9._-]{1,64}", self.sentinel_master):
            found.append(
                "sentinel_master must have 1 to 64 letters, digits and ._-, "
                f"not {self.sentinel_master[:80]!r}"
            )
        for name in ("repair_interval_ms", "scrub_interval_ms"):
            if getattr(self, name) < 1_000:
                found.append(f"{name} must be at least 1000, not {getattr(self, name)}")
        for name in (
            "memtable_bytes",
            "cache_bytes",
            "compress_min_bytes",
            "avoid_ms",
            "slow_request_ms",
            "hint_bytes",
            "hint_age_ms",
            "repair_bytes_per_s",
            "transfer_bytes_per_s",
            "snapshot_bytes",
            "disk_headroom_bytes",
        ):
            if getattr(self, name) < 0:
                found.append(f"{name} must not be negative")
        return found
