"""The trace of a request whose client has asked for its story. No other request has one.

Promises: a step is recorded where its message is sent or counted. Never: changes what a request does.
"""

from __future__ import annotations

from collections.abc import Container, Iterable

from kvnode.core.state.local import Local
from kvnode.protocol import refusals, traces
from kvnode.protocol.requests import Answer, Get, Hinted, Put, Story
from kvnode.protocol.traces import TraceStep
from kvnode.protocol.types import EVENTUAL, Millis, NodeId

UNANSWERED = ("unreachable", "silent", "suspected", "slow")
"""Why a node is given up although it has sent nothing."""


class RequestTrace:
    """What the coordinator of one request has sent and heard so far."""

    __slots__ = ("answers", "hinted", "started", "steps")

    def __init__(self, started: Millis) -> None:
        self.started = started
        self.steps: list[TraceStep] = []
        self.answers: list[Answer] = []
        self.hinted: list[Hinted] = []

    def add(
        self, now: Millis, kind: str, node: str, detail: str = "", have: int = 0, need: int = 0
    ) -> None:
        """Record a step."""
        self.steps.append(TraceStep(self._ms(now), kind, NodeId(node), detail, have, need))

    def begin_round(self, now: Millis, name: str, need: int, have: int = 0) -> None:
        """A round begins. have: the votes that it takes over from the one before."""
        self.add(now, traces.ROUND, "", name, have, need)

    def send(self, now: Millis, nodes: Iterable[NodeId], skipped: Container[NodeId] = ()) -> None:
        """The request of the round leaves for these nodes, but for those that are skipped."""
        for node in nodes:
            self.add(now, traces.SKIPPED if node in skipped else traces.SENT, node)

    def hint(self, now: Millis, owner: NodeId, holder: NodeId) -> None:
        """A node is to keep the write for an owner."""
        self.hinted.append(Hinted(owner, holder))
        self.add(now, traces.HINTED, holder, owner)

    def answer(
        self, now: Millis, node: NodeId, role: str, reply: str, *, ok: bool, have: int, need: int
    ) -> None:
        """A node has answered, or is given up. `have` and `need` are those of its round."""
        detail = refusals.state_of(reply)
        self.answers.append(Answer(node=node, kind=role, ok=ok, ms=self._ms(now), told=detail))
        if ok:
            self.add(now, traces.ANSWERED, node, detail, have, need)
        elif reply == "absent":
            self.add(now, traces.ANSWERED, node, detail)
        else:
            self.add(now, traces.LOST if reply in UNANSWERED else traces.REFUSED, node, detail)

    def story(
        self,
        local: Local,
        key: bytes,
        mode: int,
        condition: str = "",
        repaired: tuple[NodeId, ...] = (),
    ) -> Story:
        """The story for the reply that leaves now."""
        partition = local.routes.partition(key)
        return Story(
            coordinator=local.me,
            mode=mode,
            epoch=local.routes.epoch,
            partition=partition,
            owners=local.routes.owners[partition],
            answers=tuple(self.answers),
            strict=mode != EVENTUAL,
            took_ms=self._ms(local.now),
            condition=condition,
            hinted=tuple(self.hinted),
            repaired=repaired,
            steps=tuple(self.steps),
        )

    def _ms(self, now: Millis) -> float:
        return round(now - self.started, 3)


def story_of_refusal(
    local: Local, request: Get | Put, round_name: str, need: int, out: Iterable[NodeId]
) -> Story | None:
    """The story of a request that is not begun, because these owners are out. None if nobody asked."""
    if not request.story:
        return None
    trace = RequestTrace(local.now)
    trace.begin_round(local.now, round_name, need)
    for owner in out:
        if owner == local.me:
            trace.add(local.now, traces.REFUSED, owner, refusals.state_of(refusals.LOST_VOTES))
        else:
            trace.add(local.now, traces.SKIPPED, owner)
    return trace.story(local, request.key, request.mode)
