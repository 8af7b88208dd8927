"""The features that the mixed workload runs side by side, and which pairs of them have met on one key.

Promises: two features have met if both were at work on one key at one moment. Never: judges.

A new feature joins `Feature`. A test then fails until `plan.py` lets it meet each other one, or `APART`
says why it cannot.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from enum import StrEnum
from itertools import combinations

from kvnode.protocol.ring import partition_of
from kvnode.sim.world.world import World


class Feature(StrEnum):
    """What may be at work on a key."""

    TRANSACTION = "transaction"
    SCRIPT = "script"
    EXPIRY = "expiry"
    NO_MODE = "no-mode"
    CONVERT = "convert"
    FLUSH = "flush"
    BACKUP = "backup"
    RESTORE = "restore"
    MERGE = "merge"
    MOVE = "move"
    FULL_DISK = "full-disk"
    SKEW = "skew"
    TABLE = "table"
    WATCH = "watch"


APART = {(Feature.BACKUP, Feature.RESTORE): "a node refuses a backup while it restores one"}
APART |= {
    (feature, Feature.MERGE): "the one simulated operator does one after the other"
    for feature in (Feature.BACKUP, Feature.RESTORE)
}
APART |= {
    (Feature(name), Feature.TABLE): "only the DynamoDB door writes the keys of tables"
    for name in ("transaction", "script", "expiry", "no-mode", "convert", "flush", "merge")
}
"""The pairs that cannot meet, and why."""


def pair_name(first: Feature, second: Feature) -> str:
    """How reports name a pair."""
    return f"{first}+{second}"


PAIRS = tuple(pair_name(*pair) for pair in combinations(Feature, 2) if pair not in APART)
"""The pairs that can meet."""


class Meetings:
    """Counts the meetings of one run."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._at_work: dict[bytes, Counter[Feature]] = {}
        self.counts: Counter[str] = Counter()
        """Name of a pair -> how often one of the two began on a key while the other was at work."""

    def begin(self, feature: Feature, keys: Iterable[bytes]) -> Callable[[], None]:
        """A feature begins to work on these stored keys. Returns the function that ends that."""
        counters = {key: self._at_work.setdefault(key, Counter()) for key in keys}
        for key, at_work in counters.items():
            surroundings = self._surroundings(key)
            at_work[feature] += 1
            # A watch or a merge lasts so long that these states begin during it.
            lasting = surroundings | {Feature.WATCH, Feature.MERGE}
            present = [each for each in Feature if at_work[each] or each in surroundings]
            for pair in combinations(present, 2):
                if feature in pair or lasting.issuperset(pair):
                    self.counts[pair_name(*pair)] += 1

        def end() -> None:
            for at_work in counters.values():
                at_work[feature] -= 1

        return end

    def _surroundings(self, key: bytes) -> set[Feature]:
        """The features that are a state of the key's owners."""
        world = self._world
        owners = [world.node(name) for name in world.owners(key)]
        partition = partition_of(key, world.ring.q)
        states = {
            Feature.MOVE: any(move.partition == partition for move in world.ring.moves),
            Feature.FULL_DISK: any(owner.disk.fullness for owner in owners),
            Feature.SKEW: any(owner.clock.skew_ms for owner in owners),
        }
        return {feature for feature, holds in states.items() if holds}
