"""The refill: a disk that has lost something gets the bulk of each partition as files, from one owner.

Promises: exchanges of a partition wait until its files are here, or no owner gives any. Registers are
asked for only where this node casts no vote. Never: makes the node count or vote again: exchanges and
`registers/recovery/rejoin.py` do, and find little left. Input: ticks.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.core.state.ports import Fetch, Fetcher
from kvnode.core.values.hashtree import span_of
from kvnode.protocol import events
from kvnode.protocol.ring import Partition
from kvnode.protocol.topology import AskFile, Purpose, SpanFile
from kvnode.protocol.types import Millis


class Refill:
    """The partitions whose files this node still asks for."""

    def __init__(self, local: Local, fetcher: Fetcher, lacking: Callable[[], set[int]]) -> None:
        """`lacking`: the partitions in which this disk is known to have lost something."""
        self._local = local
        self._fetcher = fetcher
        self._lacking = lacking
        self._fetches: dict[int, Fetch] = {}
        self._failures: Counter[int] = Counter()
        """Partition -> how many of its fetches have failed."""
        self._over: set[int] = set()
        self._rows = 0

    def on_tick(self, now: Millis) -> None:
        """See which fetches have ended, and start the next ones."""
        local, standing = self._local, self._local.standing
        lacking = self._lacking()
        for partition, fetch in list(self._fetches.items()):
            if partition not in lacking:
                self._fetcher.cancel(fetch)
            if not fetch.active and (fetch.done or now >= fetch.ended + config.TRANSFER_RETRY_MS):
                del self._fetches[partition]
                self._failures[partition] += 1
                if fetch.done or self._failures[partition] >= config.REFILL_TRIES:
                    del self._failures[partition]
                    self._over.add(partition)
        self._over &= lacking
        standing.refilling = lacking - self._over
        if standing.known:
            waiting = sorted(standing.refilling - self._fetches.keys())
            for partition in waiting[: config.TRANSFERS_ACTIVE_MAX - len(self._fetches)]:
                self._start(Partition(partition))
        if self._rows and not standing.refilling:
            local.event(events.ROWS_REFILLED(rows=self._rows))
            self._rows = 0

    @property
    def active(self) -> bool:
        """Whether anything of a refill is remembered."""
        return bool(self._fetches or self._over or self._local.standing.refilling)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        for partition, fetch in self._fetches.items():
            unsafe = fetch.purpose is Purpose.REFILL and self._local.standing.votes(partition)
            shared = self._local.routes.peers[partition]
            assert not (unsafe and fetch.active and shared), (
                f"{partition} votes, and takes registers"
            )

    def _start(self, partition: Partition) -> None:
        local = self._local
        peers = [p for p in local.routes.peers[partition] or () if p not in local.peers.suspected]
        if not peers:
            self._over.add(partition)
            return None
        voteless = not local.standing.votes(partition) and partition not in local.standing.unheard
        self._fetches[partition] = fetch = Fetch(
            partition=partition,
            source=peers[(partition + self._failures[partition]) % len(peers)],
            purpose=Purpose.REFILL if voteless else Purpose.RECORDS,
            cursor=(span_of(partition, local.routes.ring.q).start, b""),
            admit=lambda request, file: "",
            stored=self._on_stored,
        )
        return self._fetcher.start(fetch)

    def _on_stored(self, request: AskFile, file: SpanFile) -> None:
        self._rows += file.rows
        self._local.counters.update(refilled_rows=file.rows, refilled_bytes=len(file.data))
