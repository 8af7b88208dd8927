"""The features that workloads run side by side, and which pairs of them have met on one key.

Promises: two features have met if both were at work on one key at one moment. Never: judges.

A new feature joins `Feature`. `make test-mixed` then fails until it has met each other one, or `APART`
says why it does not.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable
from enum import StrEnum
from itertools import combinations

from kvnode.protocol.consensus import PrepareTransaction, ReleaseRegisters
from kvnode.protocol.messages import Message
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
    CONTEXT = "causal-context"
    CONDITION = "compare-and-set"
    COMMAND = "read-modify-write"
    CONSUMER_GROUP = "consumer-group"
    LARGE_COLLECTION = "large-collection"
    CACHE = "cache"
    BLOCKING_POP = "blocking-pop"
    RECORD_COMMIT = "commit-by-record"


ORDER = list(Feature)


def pair_name(*pair: Feature) -> str:
    """How reports name a pair."""
    return "+".join(feature for feature in ORDER if feature in pair)


def _apart(feature: Feature, others: str, reason: str) -> dict[str, str]:
    return {pair_name(feature, Feature(other)): reason for other in others.split()}


APART = {
    **_apart(Feature.BACKUP, "restore", "a node refuses a backup while it restores one"),
    **_apart(Feature.MERGE, "backup restore", "the simulated operator does one after the other"),
    **_apart(
        Feature.TABLE,
        "no-mode convert causal-context compare-and-set read-modify-write transaction script "
        "expiry flush merge consumer-group large-collection cache blocking-pop",
        "only the DynamoDB port writes the keys of tables",
    ),
    **_apart(Feature.CONSUMER_GROUP, "blocking-pop", "a group needs a stream, which has no pop"),
    **_apart(Feature.CONSUMER_GROUP, "cache", "a cache refuses streams"),
    **_apart(Feature.RECORD_COMMIT, "cache", "a transaction on a key of a cache takes locks"),
}
"""The pairs that do not meet, and why."""


def pairs_of(features: Collection[Feature]) -> list[str]:
    """The pairs of these features that must meet."""
    pairs = combinations([feature for feature in Feature if feature in features], 2)
    return [pair_name(*pair) for pair in pairs if pair_name(*pair) not in APART]


class Meetings:
    """Counts the meetings of one run."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._at_work: dict[bytes, Counter[Feature]] = {}
        self.counts: Counter[str] = Counter()
        """Name of a pair -> how often one of the two began on a key while the other was at work."""
        world.on_send.append(self._on_send)

    def _on_send(self, messages: list[Message]) -> None:
        """The nodes choose a commit by a record, so only its messages show where it is at work."""
        for message in messages:
            if type(message) is PrepareTransaction or type(message) is ReleaseRegisters:
                self.begin(Feature.RECORD_COMMIT, message.keys)()

    def begin(self, feature: Feature, keys: Iterable[bytes]) -> Callable[..., None]:
        """A feature begins to work on these stored keys. Returns the function that ends that."""
        counters = {key: self._at_work.setdefault(key, Counter()) for key in keys}
        for key, at_work in counters.items():
            surroundings = self._surroundings(key)
            at_work[feature] += 1
            # A watch or a merge lasts so long that these states begin during it.
            lasting = surroundings | {Feature.WATCH, Feature.MERGE}
            present = [each for each in ORDER if at_work[each] or each in surroundings]
            for pair in combinations(present, 2):
                if feature in pair or lasting.issuperset(pair):
                    self.counts[pair_name(*pair)] += 1

        def end(*_: object) -> None:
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
