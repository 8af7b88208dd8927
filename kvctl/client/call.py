"""A call: one request of a client, from its first attempt to its outcome.

It holds values, and follows the table of `attempts.py`. `session.py` decides where it goes, and sends it.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import NamedTuple, TypeAlias

from kvctl.client.attempts import AT_NODE, QUEUED, WITH_RIVAL, AttemptEvent, advance
from kvctl.client.clocks import monotonic
from kvctl.client.errors import KvError
from kvnode.protocol.authors import Author
from kvnode.protocol.requests import ClientReply, ClientRequest, Put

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
        "in_doubt",
        "lost",
        "notify",
        "outcome",
        "pause",
        "pinned",
        "refused",
        "rival",
        "sent_at",
        "state",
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
        """The attempt before the latest. Invariant: it is set in the states `WITH_RIVAL` alone."""
        self.state = QUEUED
        self.in_doubt = False
        self.pause = BACKOFF_S
        self.outcome: Outcome | None = None

    def on(self, event: AttemptEvent) -> None:
        """Take one step in the table of attempts."""
        before = self.state
        self.state, self.in_doubt = advance(before, event, in_doubt=self.in_doubt)
        if event is AttemptEvent.LATE and before in AT_NODE:
            self.rival = Attempt(self.ask, self.address)
        elif event in (AttemptEvent.REFUSED, AttemptEvent.UNKNOWN) and self.rival is not None:
            self.tried = (*self.tried, self.address)
            self.ask, self.address = self.rival
        if self.state not in WITH_RIVAL:
            self.rival = None

    @property
    def maybe_applied(self) -> bool:
        """Whether this is a put, and another attempt than its latest open one may be applied."""
        return type(self.ask) is Put and (self.in_doubt or self.state in WITH_RIVAL)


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
