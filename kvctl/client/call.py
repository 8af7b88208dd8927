"""A call: one request of a client, from its first attempt to its outcome.

It only holds values. `session.py` decides where the request goes, and sends it.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import NamedTuple, TypeAlias

from kvctl.client.clocks import monotonic
from kvctl.client.errors import KvError
from kvnode.protocol.authors import Author
from kvnode.protocol.requests import ClientReply, ClientRequest

GRACE_S = 0.3
"""How long after the deadline of a request the client still waits for the node to say what became
of it."""
BACKOFF_S = 0.02
"""The first pause after a node was `Overloaded`, or while no node can be reached. The pause is
drawn between this and twice as much, and doubles each time..."""
BACKOFF_S_MAX = 0.5
"""...up to this."""

Outcome: TypeAlias = ClientReply | KvError


class Attempt(NamedTuple):
    """A request as it was sent to one node."""

    ask: ClientRequest
    address: str
    refused: bool = False
    """Whether it has ended without a trace."""


class Call:
    """A request on its way."""

    __slots__ = (
        "address",
        "ask",
        "author",
        "began",
        "deadline",
        "due",
        "fixed_author",
        "grace",
        "hedge_at",
        "judged_all",
        "lost",
        "notify",
        "outcome",
        "pause",
        "pinned",
        "refused",
        "rival",
        "sent_at",
        "tried",
        "wanted_hedge",
    )

    def __init__(
        self,
        ask: ClientRequest,
        deadline: float,
        pinned: str = "",
        notify: Callable[[Call], None] | None = None,
        grace: float = GRACE_S,
    ) -> None:
        self.ask = ask
        self.deadline = deadline
        """Until when nodes may work on it, by the clock of its session."""
        self.author: Author | None = None
        """Who names it, if it is a write that was left to the session to name."""
        self.fixed_author = 0
        """Set for such a write if it has brought an author, and gets only its number."""
        self.grace = grace
        """How much later it ends at the latest, answered or not."""
        self.due = 0.0
        """When the request was meant to be sent. The benchmark sets it, and measures from there."""
        self.pinned = pinned
        """The only address that may be asked. Empty if any may be."""
        self.notify = notify
        self.address = ""
        self.sent_at = 0.0
        self.began = 0.0
        """When its session started it first."""
        self.tried: tuple[str, ...] = ()
        self.lost = False
        """Whether a connection broke while the request was there. Then nodes that are not owners
        may help."""
        self.refused: KvError | None = None
        """The refusal of an owner that could not reach a majority, in mode `strong`. It becomes the
        outcome if no other owner can be reached either, without waiting for nodes that may restart.
        """
        self.hedge_at = inf
        """When it may go to a second node."""
        self.wanted_hedge = False
        self.rival: Attempt | None = None
        """The attempt before the present one, if that may still be answered or has left no trace."""
        self.judged_all = True
        """False if its node may not know that another attempt may have been applied."""
        self.pause = BACKOFF_S
        self.outcome: Outcome | None = None


class Budget:
    """The time that several requests have together."""

    def __init__(self, seconds: float) -> None:
        self._end = monotonic() + seconds

    @property
    def over(self) -> bool:
        """Whether it has been used up."""
        return monotonic() >= self._end

    def __call__(self) -> float:
        """How many seconds are left for the next request: at least one millisecond."""
        return max(self._end - monotonic(), 0.001)
