"""Where the throttles and the budget are set: by an operator, or from the members when this node joins.

Promises: a joining node copies nothing before it has the orders of the members that it hears. Never:
waits for a silent member, loosens a limit by inheritance, or inherits after a restart.
Input: ThrottleMoves, ThrottleHints, SetBudget, Reported, rings, ticks.

docs/internals/topology.md "Inherited orders" has the rule and its reasons.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec import Struct

from kvnode import config
from kvnode.core.state.dispatch import Handled, from_client
from kvnode.core.state.local import Local
from kvnode.core.state.members import Inquiry
from kvnode.core.state.ringchange import RingChange, RingStage, ring_hook
from kvnode.protocol import events
from kvnode.protocol.messages import Done, Report, Reported, SetBudget, ThrottleHints, ThrottleMoves
from kvnode.protocol.orders import (
    BUDGET,
    HINTS_THROTTLE,
    MOVES_THROTTLE,
    REPAIR_THROTTLE,
    WorkLimit,
    order_in,
)
from kvnode.protocol.ring import JOINING
from kvnode.protocol.types import Address, Millis, NodeId


class Inheritance(Struct):
    """What a node has learnt of the members' orders since it began to join."""

    epoch: int
    """That of the ring which has let it in."""
    began: Millis
    unanswered: set[NodeId]
    limits: list[WorkLimit]
    """Those that no operator has set here since. Such an order is newer than any answer."""
    answered: bool = False
    ask_at: Millis = 0.0


class OrderDesk:
    """Takes the orders that limit background work."""

    def __init__(
        self,
        local: Local,
        setters: Mapping[WorkLimit, Callable[[int], None]],
        epoch_of: Callable[[NodeId], int],
    ) -> None:
        """`setters` give a mechanism its new limit. `epoch_of`: the epoch in a member's heartbeats."""
        self._local = local
        self._setters = setters
        self._epoch_of = epoch_of
        self._inheritance: Inheritance | None = None
        """Invariant: None unless this node is joining."""

    def rows_for_clients(self) -> tuple[Handled, ...]:
        """The messages of clients, and their handlers."""
        return (
            from_client(ThrottleMoves, self.on_throttle_moves),
            from_client(ThrottleHints, self.on_throttle_hints),
            from_client(SetBudget, self.on_set_budget),
        )

    def on_start(self) -> None:
        """Warn of a setting under which some work never ends."""
        if not self._local.limits.value(REPAIR_THROTTLE):
            self._local.event(events.REPAIR_LIMIT_ZERO())

    # ---- an operator's orders --------------------------------------------------------------

    def on_throttle_moves(self, client: Address, order: ThrottleMoves) -> None:
        """Limit the bytes that transfers bring."""
        self._obey(client, order.rid, MOVES_THROTTLE, None if order.reset else order.bytes_per_s)

    def on_throttle_hints(self, client: Address, order: ThrottleHints) -> None:
        """Limit the hints that are delivered."""
        self._obey(client, order.rid, HINTS_THROTTLE, None if order.reset else order.per_s)

    def on_set_budget(self, client: Address, order: SetBudget) -> None:
        """Set the least share of the time for background work."""
        self._obey(client, order.rid, BUDGET, None if order.reset else order.percent)

    def _obey(self, client: Address, rid: int, limit: WorkLimit, value: int | None) -> None:
        if self._inheritance is not None and limit in self._inheritance.limits:
            self._inheritance.limits.remove(limit)
        self._set(limit, value)
        self._local.outbox.send(client, Done(rid, self._local.limits.value(limit)))

    def _set(self, limit: WorkLimit, value: int | None) -> None:
        limits = self._local.limits
        before = limits.value(limit)
        limits.order(limit, value)
        if limits.value(limit) != before:
            self._setters[limit](limits.value(limit))

    # ---- inherited orders ------------------------------------------------------------------

    @ring_hook(RingStage.SETTLED)
    def on_ring(self, change: RingChange) -> None:
        """Ask the members for their orders if this ring lets the node in."""
        local, ring = self._local, self._local.routes.ring
        if ring.membership(local.me) != JOINING:
            self._inheritance = None
        elif not change.before.is_member:
            members = {node for node in local.routes.others if node not in ring.joining}
            self._inheritance = Inheritance(ring.epoch, local.now, members, list(self._setters))
            self.on_tick(local.now)

    def on_tick(self, now: Millis) -> None:
        """Ask the members that have not answered, and note whether the budget holds work back."""
        local, inheritance = self._local, self._inheritance
        if local.budget.limited and local.budget.is_at_minimum:
            local.limits.note_held(BUDGET, now)
        if inheritance is None or now < inheritance.ask_at:
            return
        inheritance.ask_at = now + config.INHERIT_RETRY_MS
        for member in sorted(inheritance.unanswered.intersection(local.routes.others)):
            inquiry = Inquiry(
                nodes=(member,),
                question=lambda rid, _: Report(rid),
                kind=Reported,
                about=lambda reported: reported.report.id,
                then=self._on_answer,
                deadline=now + config.TRANSFER_STEP_MS,
                send=local.outbox.tell,
                background=True,
            )
            local.members.ask(inquiry)

    def _on_answer(self, inquiry: Inquiry[Reported]) -> None:
        local, inheritance = self._local, self._inheritance
        for member, reported in inquiry.answers.items():
            if inheritance is None or member not in inheritance.unanswered:
                return
            inheritance.unanswered.remove(member)
            inheritance.answered = True
            for limit in inheritance.limits:
                own, order = local.limits.value(limit), order_in(reported.report, limit)
                if order is None or limit.to_inherit(own, [order]) is None:
                    continue
                self._set(limit, order)
                if order != own:
                    local.event(events.ORDER_INHERITED(limit=limit.name, value=order, node=member))

    def awaits_orders(self) -> bool:
        """Whether copying must wait, because a member that this node hears may have an order."""
        inheritance = self._inheritance
        if inheritance is None or not inheritance.unanswered:
            return False
        if not inheritance.answered:
            return True
        if self._local.now - inheritance.began >= config.INHERIT_WAIT_MS:
            return False
        return any(self._epoch_of(node) >= inheritance.epoch for node in inheritance.unanswered)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        if self._inheritance is not None:
            state = self._local.routes.ring.membership(self._local.me)
            assert state == JOINING, f"a node that is {state} still inherits orders"
