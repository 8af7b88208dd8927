"""Clients that have waited for a node: they connect in its first turn, and again as it becomes ready.

Promises: that holds for each restart, new disk and join of the first act. Never: asks whether the node
is ready: a load balancer may not.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kvnode.protocol.types import NodeId
from kvnode.sim.world.clock import derive, tenths
from kvnode.sim.world.machine import SimNode
from kvnode.sim.world.world import World

VISITS_MAX = 4
"""For each disk. Many requests of unknown outcome would take too long to judge."""
AGAIN_WITHIN_MS = 600


class EarlyClients:
    """Watches the machines of a world."""

    def __init__(self, world: World, visitors: Sequence[Callable[[NodeId], None]]) -> None:
        """Each of the `visitors` sends requests to the node that it is given."""
        self._world = world
        self._visitors = visitors
        self._rng = derive(world.seed, "arrivals")
        self._stages = {name: _stage(machine) for name, machine in world.nodes.items()}
        self._visits: list[int] = []
        world.after_turn.append(self._after_turn)

    def stop(self) -> None:
        """Send no more clients."""
        self._world.after_turn.remove(self._after_turn)
        self._visitors = ()

    def _after_turn(self, machine: SimNode) -> None:
        stage = _stage(machine)
        if self._stages.get(machine.label) == stage:
            return
        self._stages[machine.label] = stage
        if self._visits.count(machine.disk.disk_id) < VISITS_MAX:
            self._visits.append(machine.disk.disk_id)
            self._world.happened["clients at a starting node"] += 1
            self._visit(machine, self._visitors)
            later = tenths(self._rng.uniform(0, AGAIN_WITHIN_MS))
            self._world.timeline.after(
                later, self._visit, machine, [self._rng.choice(self._visitors)]
            )

    def _visit(self, machine: SimNode, visitors: Sequence[Callable[[NodeId], None]]) -> None:
        if machine.up and self._visitors:
            for visitor in visitors:
                visitor(machine.label)


def _stage(machine: SimNode) -> tuple[int, int, bool, bool]:
    local = machine.local
    is_member = local.me in local.routes.members
    return machine.disk.disk_id, machine.boot, is_member, bool(local.standing.refusal)
