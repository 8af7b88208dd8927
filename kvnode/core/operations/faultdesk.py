"""Where orders to break this node arrive: the shell obeys them, if it was started to.

Promises: a node that was not started with `--allow-faults` refuses, and says how to allow it; what
is told as in force is so from the next turn on, before anything that follows the answer. Never:
breaks anything itself. Input: SetFault, HealFault, ListFaults.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol, assert_never

from kvnode import config
from kvnode.core.state.dispatch import Handled, from_client
from kvnode.core.state.local import Local
from kvnode.protocol import causes, events
from kvnode.protocol.failures import Failure
from kvnode.protocol.faults import (
    Fault,
    FaultList,
    FaultOrder,
    HealFault,
    ListFaults,
    SetFault,
    problem_of,
    time_problem,
)
from kvnode.protocol.messages import Failed
from kvnode.protocol.types import Address, Millis, WallMillis


class Breakable(Protocol):
    """The shell's side: what stands between this node and its network, disk and clock."""

    @property
    def faults(self) -> tuple[Fault, ...]:
        """Those in force."""
        ...

    def begin(self, fault: Fault, for_ms: int, now: Millis, wall: WallMillis) -> Fault:
        """Put this fault in force, in place of one of the same id. As it is now told."""
        ...

    def end(self, fault: Fault, now: Millis) -> None:
        """Undo it."""
        ...


class FaultDesk:
    """Takes fault orders of clients."""

    def __init__(
        self, local: Local, breakable: Breakable | None, changed: Callable[[], None]
    ) -> None:
        """`breakable`: None where this node was not started to allow faults. `changed` is told of orders."""
        self._changed = changed
        self._local = local
        self._breakable = breakable

    def rows_for_clients(self) -> tuple[Handled, ...]:
        """The messages of clients, and their handlers."""
        return (
            from_client(SetFault, self.on_order),
            from_client(HealFault, self.on_order),
            from_client(ListFaults, self.on_order),
        )

    @property
    def faults(self) -> tuple[Fault, ...]:
        """Those in force here."""
        return self._breakable.faults if self._breakable is not None else ()

    def on_order(self, client: Address, order: FaultOrder) -> None:
        """Obey, or say why not."""
        local, breakable = self._local, self._breakable
        match order:
            case ListFaults(rid=rid):
                local.outbox.send(client, FaultList(rid, self.faults))
            case _ if breakable is None:
                self._refuse(client, order, causes.FAULTS_DISABLED())
            case SetFault():
                self._set(client, order, breakable)
            case HealFault(rid=rid, id=wanted):
                healed = tuple(f for f in breakable.faults if wanted in ("", f.id))
                for fault in healed:
                    breakable.end(fault, local.now)
                    local.event(events.FAULT_HEALED(id=fault.id, fault=fault.kind))
                self._changed()
                local.outbox.send(client, FaultList(rid, healed))
            case _:
                assert_never(order)

    def _set(self, client: Address, order: SetFault, breakable: Breakable) -> None:
        local, fault = self._local, order.fault
        if order.deadline and local.steady > order.deadline:
            return self._refuse(client, order, causes.AFTER_DEADLINE().with_hint("kvctl fault ls"))
        problem = problem_of(fault, local.routes.members) or time_problem(order.for_ms)
        if problem:
            return self._refuse(client, order, causes.BAD_FAULT(problem=problem))
        if not fault.concerns(local.me):
            return self._refuse(client, order, causes.FAULT_OF_OTHER_NODE(node=local.me))
        if len(breakable.faults) >= config.FAULTS_MAX:
            return self._refuse(client, order, causes.TOO_MANY_FAULTS(limit=config.FAULTS_MAX))
        fault = breakable.begin(fault, order.for_ms, local.now, local.wall)
        self._changed()
        local.event(
            events.FAULT_STARTED(id=fault.id, fault=fault.kind, seconds=order.for_ms / 1000)
        )
        return local.outbox.send(client, FaultList(order.rid, (fault,)))

    def _refuse(self, client: Address, order: FaultOrder, failure: Failure) -> None:
        self._local.outbox.send(client, Failed.of(failure, order.rid, self._local.routes.epoch))
