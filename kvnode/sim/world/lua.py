"""The Lua processes of a world.

Promises: a job goes through the encoding of real nodes, takes a while, and dies with its node. Never:
runs Lua itself: the interpreter belongs to the shell, and is handed in.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from kvnode.core.functions.evaluation import ScriptJob, ScriptResult
from kvnode.core.node import Node
from kvnode.sim.world.clock import Tenths
from kvnode.sim.world.machine import SimNode
from kvnode.sim.world.world import World


class SimLua:
    """Evaluates the scripts of all machines of a world."""

    def __init__(
        self,
        world: World,
        evaluate: Callable[[ScriptJob], ScriptResult],
        takes: tuple[Tenths, Tenths] = (1, 30),
    ) -> None:
        self._timeline = world.timeline
        self._rng = world.randomness("lua")
        self._evaluate = evaluate
        self.takes = takes
        """The shortest and the longest time of a job."""
        self.jobs = 0
        world.after_turn.append(self._take_jobs)

    def _take_jobs(self, machine: SimNode) -> None:
        for job in machine.node.scripts.take_jobs() if machine.node.scripts.due else ():
            self.jobs += 1
            sent = msgspec.msgpack.decode(msgspec.msgpack.encode(job), type=ScriptJob)
            wait = self._rng.randint(*self.takes)
            self._timeline.after(wait, self._deliver, machine, machine.node, sent)

    def _deliver(self, machine: SimNode, node: Node, job: ScriptJob) -> None:
        if machine.up and machine.node is node:
            node.scripts.on_result(self._evaluate(job))
            machine.wake()
