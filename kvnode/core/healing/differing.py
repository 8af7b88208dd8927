"""Differing pairs: the partitions that this node and another owner hold differently, why, and when
the next exchange is due.

Promises: a pair is forgotten only after both sides were found alike, or after an exchange brought
everything over. If exchanges fail, they are tried less and less often, but at once when the owner is
back or either side has changed. Bounded. Never: begins an exchange.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import Struct

from kvnode import config
from kvnode.core.healing.exchange import Pair
from kvnode.core.state.local import Local
from kvnode.protocol.messages import Difference
from kvnode.protocol.ring import Partition
from kvnode.protocol.types import Millis, NodeId, WallMillis

MISSED = "it missed a write"
UNLIKE = "their roots differ"
REGISTERS = "the registers that differ are being repaired"


class PairState(Struct, gc=False):
    """What is known of one pair."""

    why: str
    since: WallMillis
    due: Millis
    """When the next exchange may begin. Invariant: at most a round of exchanges from now."""
    wait: Millis
    """How long to wait after that one."""
    known: bool
    """Whether the two sides surely differ. If not, an exchange merely failed to end."""
    noted: Millis
    """When a difference was last noticed. An exchange that began earlier may have missed it."""
    roots: tuple[bytes, bytes] | None = None
    """Both sides' roots when they were last found to differ."""


class Differing:
    """The differing pairs of one node."""

    def __init__(self, local: Local) -> None:
        self._local = local
        self._routes = local.routes
        self._pairs: dict[Pair, PairState] = {}
        self.newly_unlike = False
        """Whether roots have shown a new difference since the last call of `due`."""

    def __contains__(self, pair: object) -> bool:
        """Whether a partition and an owner are known to differ."""
        found = self._pairs.get(pair)  # type: ignore[call-overload]
        return found is not None and found.known

    def __iter__(self) -> Iterator[Pair]:
        """The pairs that are known to differ."""
        return iter([pair for pair, one in self._pairs.items() if one.known])

    def __len__(self) -> int:
        """How many pairs are known to differ."""
        return sum(one.known for one in self._pairs.values())

    def note(self, pair: Pair, why: str, *, known: bool = True, after: Millis = 0) -> None:
        """This pair differs, or may: an exchange is due.

        known: whether it surely differs. after: how long to wait before the first exchange.
        """
        if pair[1] not in (self._local.routes.peers[pair[0]] or ()):
            return  # this node is no owner; the owners will notice that their roots differ
        one, now = self._pairs.get(pair), self._local.now
        if one is None:
            if len(self._pairs) < config.NEEDS_REPAIR_MAX:
                self._pairs[pair] = PairState(
                    why=why,
                    since=self._local.wall,
                    due=now + after,
                    wait=config.REPAIR_AGAIN_MS,
                    known=known,
                    noted=now,
                )
        elif known:
            one.noted = now
            if not one.known:
                one.why, one.known = why, True

    def missed(self, partition: int, owner: NodeId) -> None:
        """An owner missed a write that no node keeps for it: only an exchange can bring it."""
        self.note((Partition(partition), owner), MISSED)

    def unlike(self, pair: Pair, roots: tuple[bytes, bytes]) -> None:
        """The roots of this pair differ while nobody writes there.

        If they are not the same roots as last time, it is worth trying again soon.
        """
        self.note(pair, UNLIKE)
        one = self._pairs.get(pair)
        if one is not None and one.roots != roots:
            self.newly_unlike = True
            one.roots, one.wait = roots, config.REPAIR_AGAIN_MS
            one.due = min(one.due, self._local.now + config.REPAIR_AGAIN_MS)

    def alike(self, pair: Pair, since: Millis) -> None:
        """Both sides hold everything that either held at `since`."""
        one = self._pairs.get(pair)
        if one is not None and one.noted <= since:
            del self._pairs[pair]

    def due(self) -> list[Pair]:
        """The pairs whose exchange should begin now, the one that has waited longest first. Each
        gets a later time for its next one.
        """
        now, local = self._local.now, self._local
        if self._routes is not local.routes:
            self._routes = local.routes
            for partition, peer in list(self._pairs):
                if peer not in (local.routes.peers[partition] or ()):
                    del self._pairs[partition, peer]
        self.newly_unlike = False
        found = []
        for pair, one in self._pairs.items():
            if one.due <= now and pair[1] not in local.peers.avoided:
                found.append((one.due, pair))
                one.due = now + one.wait
                one.wait = min(2 * one.wait, local.settings.repair_interval_ms)
        return [pair for _, pair in sorted(found)]

    def check_invariants(self) -> None:
        """What must hold between turns, of the pair known for longest. Raises AssertionError."""
        if self._pairs:
            pair, one = next(iter(self._pairs.items()))
            round_ms = max(self._local.settings.repair_interval_ms, config.REPAIR_AGAIN_MS)
            assert one.due <= self._local.now + round_ms, f"{pair} differ, and nobody looks again"

    def views(self, most: int = config.DIFFERENCES_TOLD) -> tuple[Difference, ...]:
        """The first pairs that differ, for people: why, and when the next exchange is due."""
        now, avoided = self._local.now, self._local.peers.avoided
        known = sorted((pair, one) for pair, one in self._pairs.items() if one.known)
        return tuple(
            Difference(
                partition=partition,
                peer=NodeId(peer),
                why=one.why,
                since_ms=one.since,
                due_ms=None if peer in avoided else max(0, int(one.due - now)),
            )
            for (partition, peer), one in known[:most]
        )
