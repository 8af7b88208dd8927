"""The Lua processes of a world.

Promises: a job goes through the encoding of real nodes, takes a while, and dies with its node. Never:
runs Lua itself: the interpreter belongs to the shell, and is handed in.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from kvnode.core.functions.evaluation import ScriptJob, ScriptResult, Step
from kvnode.core.node import Node
from kvnode.protocol.transactions import SCRIPT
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
        self.script_takes: Callable[[bytes], Tenths] = lambda _: 0
        """The processor time of a script with this source. A node runs such scripts one after the other."""
        self._busy_until: dict[SimNode, Tenths] = {}
        self.jobs = self.transactions = 0
        world.after_turn.append(self._take_jobs)

    def _take_jobs(self, machine: SimNode) -> None:
        for job in machine.node.scripts.take_jobs() if machine.node.scripts.due else ():
            self.jobs += 1
            sent = msgspec.msgpack.decode(msgspec.msgpack.encode(job), type=ScriptJob)
            wait = self._rng.randint(*self.takes)
            work = [self._work(steps) for steps in sent.transactions]
            self.transactions += len(work)
            if any(work):
                now = self._timeline.now
                self._busy_until[machine] = max(now, self._busy_until.get(machine, 0)) + sum(work)
                wait += self._busy_until[machine] - now
            self._timeline.after(wait, self._deliver, machine, machine.node, sent, work)

    def _work(self, steps: list[Step]) -> Tenths:
        return sum(
            self.script_takes(args[0]) for _, name, args, _ in steps if name == SCRIPT and args
        )

    def _deliver(self, machine: SimNode, node: Node, job: ScriptJob, work: list[Tenths]) -> None:
        if machine.up and machine.node is node:
            result = self._evaluate(job)
            if any(work):
                result.work_us = tuple(100 * each for each in work)
            node.scripts.on_result(result)
            machine.wake()
