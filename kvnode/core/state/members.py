"""The one way to ask members a question and gather their answers.

Promises: each inquiry ends exactly once, by its deadline. A member counts once, and only with the kind of
answer that was asked for. Never: judges an answer, or repeats a question. Input: answers, ReplicaRefused,
lost peers, rings, ticks.

    local.members.ask(Inquiry(nodes, question, Answer, then, deadline, enough=rule))

An inquiry ends when nobody is waited for, when its rule has enough, at its deadline, or when its owners
change. Gets, puts and rounds of consensus count their own votes, in batches.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from enum import Enum, auto
from typing import Any, Protocol

from msgspec import Struct

from kvnode.core.state.deadlines import AT_ONCE, NO_TIMER, Deadlines
from kvnode.core.state.dispatch import from_node
from kvnode.core.state.outbox import Outbox
from kvnode.core.state.peers import Peers
from kvnode.core.state.questions import Questions, name_of
from kvnode.core.state.ringchange import RingChange, RingStage, ring_hook
from kvnode.protocol.messages import Message, RegisterRead, ReplicaRead, ReplicaRefused, Votes
from kvnode.protocol.types import Millis, NodeId

UNREACHABLE, NO_ANSWER = "unreachable", "no answer"
WHOLE_RING = -1
"""In place of a partition: any new ring ends the inquiry."""


class Inquirer(Protocol):
    """What is needed of `Local`."""

    now: Millis
    peers: Peers
    outbox: Outbox
    questions: Questions

    def ignore(self, what: str) -> None:
        """Count a message that was rightly ignored."""

    def may_hedge(self, requests: int, *, again: bool) -> bool:
        """Whether the budget allows a hedge."""


class Wait(Enum):
    """Whom an inquiry asks, and how long it waits once it has enough."""

    NO_LONGER = auto()
    BRIEFLY = auto()
    """For the members that are about as fast as the others."""
    HALF_THE_TIME = auto()
    ONE_BY_ONE = auto()
    """It asks the best member first, and the next one if that is late or not enough."""


class Inquiry[Answer](Struct, eq=False):
    """One question to some members, and what they have answered."""

    nodes: Iterable[NodeId]
    question: Callable[[int, NodeId], Message]
    """Makes the message with this request id for this member."""
    kind: type[Answer]
    then: Callable[[Inquiry[Answer]], object]
    deadline: Millis
    enough: Callable[[Inquiry[Answer]], object] | None = None
    """Without it all are waited for."""
    wait: Wait = Wait.NO_LONGER
    about: Callable[[Answer], NodeId] | None = None
    """Whom an answer names. It counts only if that is its sender."""
    partition: int | None = None
    """If the owners of this partition change, the inquiry ends as `moved`."""
    skip: Collection[NodeId] = ()
    """Members that count as unreachable without being asked."""
    send: Callable[[NodeId, Message], None] | None = None
    """Another method of the outbox than `send`."""
    background: bool = False
    """Whether nobody waits for it, so that it keeps this node neither awake nor from stopping."""

    answers: dict[NodeId, Answer] = {}
    missing: dict[NodeId, str] = {}
    """Member -> its refusal, `UNREACHABLE` or `NO_ANSWER`. In the end each is here or in `answers`."""
    moved: bool = False

    rid: int = 0
    waiting: list[NodeId] = []
    """Invariant: not empty between turns."""
    unasked: list[NodeId] = []
    began: Millis = 0
    look_at: Millis = NO_TIMER
    """When its grace ends, or a hedge is due."""
    wanted_hedge: bool = False


class Members:
    """The inquiries of one node."""

    def __init__(self, local: Inquirer) -> None:
        self._local = local
        self._rids = local.questions.asker(
            from_node(ReplicaRead, self.on_answer),
            from_node(RegisterRead, self.on_answer),
            from_node(Votes, self.on_answer),
            from_node(ReplicaRefused, self._on_refused),
        )
        self._open: dict[int, Inquiry[Any]] = {}
        self._foreground: dict[int, Inquiry[Any]] = {}
        """Invariant: those of `_open` that are not in the background."""
        self._deadlines = Deadlines()

    def ask(self, inquiry: Inquiry[Any]) -> None:
        """Send the question. If there is nobody to ask, the inquiry ends at once."""
        local = self._local
        inquiry.rid = self._rids.next()
        inquiry.began = local.now
        for node in local.peers.ranked(tuple(inquiry.nodes)):
            if node in inquiry.skip:
                inquiry.missing[node] = UNREACHABLE
            else:
                inquiry.unasked.append(node)
        self._open[inquiry.rid] = inquiry
        if not inquiry.background:
            self._foreground[inquiry.rid] = inquiry
        self._deadlines.add(inquiry.rid, inquiry.deadline)
        while inquiry.unasked and inquiry.wait is not Wait.ONE_BY_ONE:
            self._ask_next(inquiry)
        self._step(inquiry)

    def _ask_next(self, inquiry: Inquiry[Any]) -> None:
        local = self._local
        node = inquiry.unasked.pop(0)
        inquiry.waiting.append(node)
        send = inquiry.send or local.outbox.send
        send(node, inquiry.question(inquiry.rid, node))
        if inquiry.wait is Wait.ONE_BY_ONE:
            inquiry.look_at = local.now + local.peers.read_delay.ms if inquiry.unasked else NO_TIMER

    def awaits(self, rid: int) -> bool:
        """Whether this is the id of an open inquiry."""
        return rid in self._open

    def on_answer(self, sender: NodeId, answer: Any) -> None:
        """A member has answered."""
        local = self._local
        inquiry = self._open.get(answer.rid)
        if inquiry is None or sender not in inquiry.waiting or type(answer) is not inquiry.kind:
            return local.ignore(name_of(type(answer)))
        if inquiry.about is not None and inquiry.about(answer) != sender:
            return local.ignore(name_of(type(answer)))
        first = inquiry.waiting[0]
        inquiry.waiting.remove(sender)
        inquiry.answers[sender] = answer
        if inquiry.wait is Wait.ONE_BY_ONE:
            local.peers.hedges.answers += 1
            local.peers.on_race((first,), inquiry.waiting, local.now)
        return self._step(inquiry)

    def _on_refused(self, sender: NodeId, refused: ReplicaRefused) -> None:
        if refused.rid not in self._open:
            return self._local.ignore("replica_refused")
        return self._miss(self._open[refused.rid], sender, refused.reason)

    def on_peer_lost(self, peer: NodeId) -> None:
        """Do not wait for a member that cannot be reached."""
        for inquiry in list(self._open.values()):
            self._miss(inquiry, peer, UNREACHABLE)

    def _miss(self, inquiry: Inquiry[Any], node: NodeId, why: str) -> None:
        if node in inquiry.waiting:
            inquiry.waiting.remove(node)
            inquiry.missing[node] = why
            self._step(inquiry)

    def _step(self, inquiry: Inquiry[Any]) -> None:
        if not inquiry.waiting and not inquiry.unasked:
            self._end(inquiry)
        elif (grace := self._grace_of(inquiry)) > self._local.now:
            inquiry.look_at = grace
        elif inquiry.enough is not None and inquiry.enough(inquiry):
            self._end(inquiry)
        elif not inquiry.waiting:
            self._ask_next(inquiry)

    def _grace_of(self, inquiry: Inquiry[Any]) -> Millis:
        """Until when the members that have not answered are waited for, even if there are enough."""
        peers, began = self._local.peers, inquiry.began
        if inquiry.wait is Wait.HALF_THE_TIME:
            return (began + inquiry.deadline) / 2
        if inquiry.wait is Wait.BRIEFLY and not all(map(peers.lags, inquiry.waiting)):
            return began + max(peers.read_delay.ms, 1.5 * (self._local.now - began))
        return 0

    def _end(self, inquiry: Inquiry[Any]) -> None:
        del self._open[inquiry.rid]
        self._foreground.pop(inquiry.rid, None)
        inquiry.missing |= dict.fromkeys(inquiry.waiting + inquiry.unasked, NO_ANSWER)
        inquiry.waiting = []
        inquiry.then(inquiry)

    @ring_hook(RingStage.QUESTIONS)
    def on_ring(self, change: RingChange) -> None:
        """Some partitions have other owners, or are to: those who were asked may not be all."""
        for inquiry in list(self._open.values()):
            if inquiry.partition == WHOLE_RING or inquiry.partition in change.partitions:
                inquiry.moved = True
                self._end(inquiry)

    def on_tick(self, now: Millis) -> None:
        """End what is overdue or has had its grace, and hedge."""
        for rid in self._deadlines.due(now):
            if rid in self._open:
                self._end(self._open[rid])
        for inquiry in list(self._foreground.values()) if self._foreground else ():
            if inquiry.look_at <= now:
                self._on_late(inquiry, now)

    def _on_late(self, inquiry: Inquiry[Any], now: Millis) -> None:
        local = self._local
        if inquiry.wait is Wait.ONE_BY_ONE:
            again, inquiry.wanted_hedge = inquiry.wanted_hedge, True
            if local.may_hedge(1, again=again):
                self._ask_next(inquiry)
            return
        inquiry.look_at = NO_TIMER
        if inquiry.enough is not None and inquiry.enough(inquiry):
            for node in inquiry.waiting:
                local.peers.ranking.overtaken(node, now)
            self._end(inquiry)

    @property
    def busy(self) -> bool:
        """Whether somebody waits for an inquiry."""
        return bool(self._foreground)

    @property
    def wake_at(self) -> Millis:
        """At once while a member may turn out to be late."""
        return AT_ONCE if self._foreground else NO_TIMER

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        if not self._open:
            return
        for inquiry in self._open.values():
            assert inquiry.waiting, f"an inquiry for {inquiry.kind.__name__} waits for nobody"
            nodes = [*inquiry.waiting, *inquiry.unasked, *inquiry.answers, *inquiry.missing]
            assert len(nodes) == len(set(nodes)), f"one of {nodes} counts twice"
        endless = self._deadlines.lacking(self._open)
        assert not endless, f"nothing ends the inquiries {endless}"
