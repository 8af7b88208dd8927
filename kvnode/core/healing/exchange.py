"""Exchange: what the side that began an exchange remembers of it, and the totals of all exchanges.

Promises: values and sums only. Never: sends anything, or reads the store.
"""

from __future__ import annotations

from msgspec import Struct, field

from kvnode import config
from kvnode.core.healing.trace import Tracer
from kvnode.core.values.hashtree import Span
from kvnode.protocol.messages import ExchangeView, KeysCompared, RepairView, TreeCompared
from kvnode.protocol.reports import ExchangeTrace
from kvnode.protocol.ring import Partition
from kvnode.protocol.types import Millis, NodeId, WallMillis

PREFIX_BYTES = 6
"""How much of a hash is sent and compared. Two spans that differ look alike once in 2^48 cases, and
only until the next write."""

Pair = tuple[Partition, NodeId]


def within(key: bytes, after: bytes, until: bytes) -> bool:
    """Whether a key is above `after` and not above `until`; an empty one is no bound."""
    return key > after and (not until or key <= until)


class Exchange(Struct, gc=False):
    """One exchange that this node began."""

    rid: int
    partition: Partition
    peer: NodeId
    began: WallMillis
    due: Millis
    """When the other side must have answered. Invariant: it is to come, unless `parked`."""
    since: Millis
    """When it began, by the clock of turns."""
    question: int = 0
    """The number of the last question. Only the answer to it counts."""
    awaits: type[TreeCompared | KeysCompared] | None = None
    """What kind of answer the last question asks for; None once that has come. Invariant: None while
    there are any `writing`."""
    step: str = "root"
    """What people see of its progress."""
    spans: list[Span] = []
    """Spans that differ, and whose parts have not been compared yet."""
    compared: set[Span] = set()
    """Spans whose parts the other side was asked for in the last question."""
    leaves: list[Span] = []
    """Leaves that differ, and whose keys have not been compared yet."""
    asked: tuple[Span, ...] = ()
    """Leaves whose keys are being compared."""
    after: bytes = b""
    """A leaf with more keys than fit into one message is compared in parts: above this key..."""
    until: bytes = b""
    """...and up to this one. Empty: no bound."""
    writing: set[int] = set()
    """Request ids of the records that the other side has not confirmed."""
    skipped: int = 0
    """How many records could not be merged. If there are any, the exchange does not count."""
    again: bool = False
    """Whether the keys in `asked` must be compared once more: not everything fitted, or it is
    unclear who has the later version."""
    repeats: int = 0
    """How often they have been compared again."""
    parked: bool = False
    """Whether it waits because of the limit on bytes a second."""
    charged: int = 0
    """How many of its bytes have been counted against that limit."""
    registers: bool = False
    """Whether either side has registers in leaves that differ. An exchange does not settle those."""
    full: bool = False
    """Whether the other side must send every record that differs, also those that look older."""
    nodes_compared: int = 0
    keys_compared: int = 0
    keys_repaired: int = 0
    bytes_sent: int = 0
    tracer: Tracer = field(default_factory=Tracer)

    def trace(
        self, me: NodeId, now: Millis, wall: WallMillis, problem: str, keys: int
    ) -> ExchangeTrace:
        """Its record, once it is over. `problem` says why it was given up."""
        return ExchangeTrace(
            node=me,
            peer=self.peer,
            partition=self.partition,
            ended_ms=wall,
            took_ms=float(now - self.since),
            root=self.tracer.root,
            branches=tuple(self.tracer.branches),
            keys=tuple(self.tracer.keys),
            nodes_compared=self.nodes_compared,
            keys_compared=self.keys_compared,
            keys_repaired=self.keys_repaired,
            bytes_sent=self.bytes_sent,
            problem=problem[: config.TEXT_CHARS_MAX],
            keys_estimated=keys,
        )

    def view(self) -> ExchangeView:
        """How far it has come."""
        size = sum(span.size for span in (*self.spans, *self.leaves))
        return ExchangeView(
            partition=self.partition,
            peer=self.peer,
            step=self.step,
            size=size,
            nodes_compared=self.nodes_compared,
            keys_compared=self.keys_compared,
            keys_repaired=self.keys_repaired,
            bytes_sent=self.bytes_sent,
        )


class Totals(Struct, gc=False):
    """Sums over all exchanges of this boot."""

    exchanges: int = 0
    nodes_compared: int = 0
    keys_compared: int = 0
    keys_repaired: int = 0
    bytes_sent: int = 0
    failed: int = 0

    def view(
        self, active: tuple[ExchangeView, ...], *, waiting: int, oldest: WallMillis, paused: bool
    ) -> RepairView:
        """The totals and the exchanges under way, for a report."""
        return RepairView(
            paused=paused,
            active=active,
            waiting=waiting,
            exchanges=self.exchanges,
            nodes_compared=self.nodes_compared,
            keys_compared=self.keys_compared,
            keys_repaired=self.keys_repaired,
            bytes_sent=self.bytes_sent,
            failed=self.failed,
            oldest_ms=oldest,
        )

    def add(self, exchange: Exchange) -> None:
        """Count what an exchange did, whether it succeeded or not."""
        self.nodes_compared += exchange.nodes_compared
        self.keys_compared += exchange.keys_compared
        self.keys_repaired += exchange.keys_repaired
        self.bytes_sent += exchange.bytes_sent
