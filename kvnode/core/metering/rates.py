"""The rates of keys, partitions and clients that follow from the samples of the last seconds.

Promises: a key is called hot only if it was drawn too often for chance. Never: runs for a request of a key.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from heapq import nlargest

from kvnode import config
from kvnode.protocol import activity as a
from kvnode.protocol.redis.databases import stored_key
from kvnode.protocol.types import Millis

KeySample = tuple[a.ClientLabel | None, int, bytes, bool, int, int]
"""The client, the database, the key if there is one, whether it is written, the stride among requests,
and the stride among the keys of its request. The product of the two is its weight."""


class SampledRates:
    """The samples within `ACTIVITY_WINDOW_S`, added up."""

    def __init__(self, seconds: Iterable[tuple[Millis, list[KeySample]]], now: Millis) -> None:
        """`seconds`: when each began, and its samples."""
        window = config.ACTIVITY_WINDOW_S
        recent = [second for second in seconds if now - second[0] < window * 1_000]
        self._lasted = max(window - 1, (now - recent[0][0]) / 1_000 if recent else 0)
        self._weights: dict[bytes, list[int]] = {}
        """Stored key -> its reads and its writes."""
        self._commands: Counter[a.ClientLabel] = Counter()
        self.drawn: Counter[bytes] = Counter()
        """Stored key -> its samples."""
        for _, samples in recent:
            for label, db, named, writes, stride, step in samples:
                if label is not None:
                    self._commands[label] += stride * step
                if key := stored_key(db, named):
                    self._weights.setdefault(key, [0, 0])[writes] += stride * step
                    self.drawn[key] += 1

    def hottest_keys(self) -> tuple[a.KeyRate, ...]:
        """The busiest keys, with their reads and writes a second."""
        weights = self._weights
        # A key that was drawn once or twice among many is chance, and its rate would be far too high.
        known = [
            key
            for key, n in self.drawn.items()
            if n >= min(sum(weights[key]), config.HOT_KEY_SAMPLES)
        ]
        hottest = nlargest(config.ACTIVITY_ROWS, known, key=lambda key: sum(weights[key]))
        return tuple(a.KeyRate(key, *(n / self._lasted for n in weights[key])) for key in hottest)

    def by_partition(self, partition_of: Callable[[bytes], int]) -> dict[int, float]:
        """Partition -> requests a second."""
        partitions: Counter[int] = Counter()
        for key, both in self._weights.items():
            partitions[partition_of(key)] += sum(both)
        return {partition: n / self._lasted for partition, n in partitions.items()}

    def busiest_clients(self, connected: Iterable[a.ClientLabel]) -> tuple[a.ClientRate, ...]:
        """Idle clients come last. `connected` has a label for each open connection."""
        connections = Counter(connected)
        commands = self._commands.copy()
        commands.update(dict.fromkeys(connections, 0))
        busiest = commands.most_common(config.ACTIVITY_ROWS)
        return tuple(
            a.ClientRate(label, n / self._lasted, connections[label]) for label, n in busiest
        )
