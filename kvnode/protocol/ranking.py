"""Which node to ask first, and when to ask a second one. Nodes and clients go by the same rules.

Promises: nodes of equal rank keep their order, so that a healthy cluster spreads its load as the ring
does. Never: reads a clock, or decides anything that safety rests on.

See docs/internals/hedging.md, and Dean and Barroso, "The Tail at Scale" (2013).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kvnode import config
from kvnode.protocol.ring import Member
from kvnode.protocol.types import Millis


def outside_rack(members: Iterable[Member], rack: str) -> list[Member]:
    """The members that are not in this rack; none for one who names no rack."""
    return [member for member in members if member.rack != rack] if rack else []


class Ranking[Node: str]:
    """Orders nodes by health, then by speed, then by rack."""

    __slots__ = ("remote", "slow")

    def __init__(self) -> None:
        self.remote: frozenset[Node] = frozenset()
        """The nodes in other racks."""
        self.slow: dict[Node, Millis] = {}
        """Node -> until when it counts as slow."""

    def order(
        self, nodes: Iterable[Node], trouble: Callable[[Node], int] = lambda _: 0
    ) -> tuple[Node, ...]:
        """The best node first. `trouble` is 0 for a healthy node, and higher for a worse one."""
        slow, remote = self.slow, self.remote
        return tuple(sorted(nodes, key=lambda node: (trouble(node), node in slow, node in remote)))

    def overtaken(self, node: Node, now: Millis) -> None:
        """Another node was asked later than this one and has answered first, or a deadline has passed."""
        self.slow[node] = now + config.SLOW_FOR_MS

    def expire(self, now: Millis) -> list[Node]:
        """Give their share back to the nodes that have been slow for long enough, and return them."""
        over = [node for node, until in self.slow.items() if until <= now]
        for node in over:
            del self.slow[node]
        return over


class HedgeDelay:
    """How long one kind of request waits for its first node: twice a fading peak of recent answers.

    One slow node cannot lengthen it. That takes slow answers of two nodes, or a hedge in vain.
    """

    __slots__ = ("_answers", "_grows_from", "_least_ms", "_slowest", "ms")

    def __init__(self, least_ms: Millis, first_ms: Millis = 0) -> None:
        self._least_ms = least_ms
        self.ms = first_ms or least_ms
        self._answers = 2
        """Over about how many answers it fades: the more have come, the slower."""
        self._slowest = ""
        """The node of the last slow answer."""
        self._grows_from: Millis = 0

    def note(self, node: str, took_ms: Millis, now: Millis) -> None:
        """A node has answered after this time."""
        if self._answers < config.HEDGE_MEMORY:
            self._answers += 1
        if 2 * took_ms > self.ms and node != self._slowest:
            if self._slowest:
                self._grow(2 * min(took_ms, self.ms), now)
            self._slowest = node
        elif self.ms > self._least_ms:
            self.ms = max(self._least_ms, self.ms - self.ms / self._answers)

    def in_vain(self, now: Millis) -> None:
        """The first node has answered before its hedge did."""
        self._grow(2 * self.ms, now)

    def _grow(self, ms: Millis, now: Millis) -> None:
        """All the requests that one stall has delayed count once."""
        if now >= self._grows_from:
            self._grows_from = now + self.ms
            self.ms = min(ms, config.HEDGE_MS_MAX)


class HedgeBudget:
    """A token bucket that answers and time fill, so that hedges cannot feed an overload."""

    __slots__ = ("_filled_at", "_tokens", "answers")

    def __init__(self) -> None:
        self.answers = 0
        """The answers since the last hedge was wanted. Whoever gets one adds it."""
        self._tokens: float = config.HEDGES_SAVED
        self._filled_at: Millis = 0

    def grants(self, now: Millis, hedges: int = 1) -> bool:
        """Whether these hedges may leave. If they are more than are saved, later ones pay for that."""
        earned = self.answers * config.HEDGE_SHARE
        earned += (now - self._filled_at) * config.HEDGES_PER_S / 1000
        self._tokens = min(self._tokens + earned, config.HEDGES_SAVED)
        self._filled_at = now
        self.answers = 0
        if self._tokens < 1:
            return False
        self._tokens -= hedges
        return True
