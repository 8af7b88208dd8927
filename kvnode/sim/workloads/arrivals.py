"""Clients that have waited for a node: they connect in its first turn, and again as it becomes ready.

Promises: that holds for each restart, new disk and join of the first stage. Never: asks whether the node
is ready: a load balancer may not.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kvnode.protocol.types import NodeId
from kvnode.sim.workloads.base import RunContext, Workload
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.machine import SimNode

VISITS_MAX = 4
"""For each disk. Many requests of unknown outcome would take too long to judge."""
AGAIN_WITHIN_MS = 600


class EarlyClients(Workload):
    """Sends each workload that has a `visit` to the machines that start."""

    name = "arrivals"
    chance = 0.75

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        world = self.world
        self._visitors = [w.visit for w in run.workloads if type(w).visit is not Workload.visit]
        self._stages = {name: _stage(machine) for name, machine in world.nodes.items()}
        self._visits: list[int] = []
        world.after_turn.append(self._after_turn)

    def stop(self) -> None:
        """Send no more clients."""
        self.world.after_turn.remove(self._after_turn)
        self._visitors = []

    def _after_turn(self, machine: SimNode) -> None:
        stage = _stage(machine)
        if self._stages.get(machine.label) == stage:
            return
        self._stages[machine.label] = stage
        if self._visits.count(machine.disk.disk_id) < VISITS_MAX:
            self._visits.append(machine.disk.disk_id)
            self.world.happened["clients at a starting node"] += 1
            self._visit(machine, self._visitors)
            later = tenths(self.rng.uniform(0, AGAIN_WITHIN_MS))
            self.world.timeline.after(
                later, self._visit, machine, [self.rng.choice(self._visitors)]
            )

    def _visit(self, machine: SimNode, visitors: Sequence[Callable[[NodeId], None]]) -> None:
        if machine.up and self._visitors:
            for visitor in visitors:
                visitor(machine.label)


def _stage(machine: SimNode) -> tuple[int, int, bool, bool]:
    local = machine.local
    is_member = local.me in local.routes.members
    return machine.disk.disk_id, machine.boot, is_member, bool(local.standing.refusal)
