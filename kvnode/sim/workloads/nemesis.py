"""The nemesis: the faults and the changes of the ring of each stage, and the healing after them."""

from __future__ import annotations

from collections import Counter
from math import ceil

from msgspec.structs import replace

from kvnode import config
from kvnode.sim.cases.breaker import Breaker
from kvnode.sim.cases.case import CACHE
from kvnode.sim.cases.reshaping import Operators
from kvnode.sim.workloads.base import HEALS_WITHIN_MS, RunContext, Workload
from kvnode.sim.workloads.features import Feature
from kvnode.sim.world.clock import START, millis


class Nemesis(Workload):
    """Takes part in every run."""

    features = (Feature.MOVE, Feature.SKEW)
    joins_restore = True

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self.healed_ms: int | None = None
        """The longest time that the cluster has needed to converge."""
        self.faults: Counter[str] = Counter()
        self._operators: list[Operators] = []
        self._begin(0, self.case.restore_stage_ms)

    def restart(self) -> None:
        self._begin(self.case.restore_stage_ms, config.FOREVER_MS)

    @property
    def changes(self) -> Counter[str]:
        """Kind -> how many changes of the ring were committed."""
        return sum((operators.counts for operators in self._operators), Counter())

    def _begin(self, from_ms: int, until_ms: int) -> None:
        """Schedule what is planned between these times. The first of them is now."""
        world, shift = self.world, ceil(millis(self.world.timeline.now - START)) - from_ms
        faults = [f for f in self.case.faults if from_ms <= f.at_ms < until_ms]
        changes = [c for c in self.case.changes if from_ms <= c.at_ms < until_ms]
        self.breaker = Breaker(world, [replace(f, at_ms=f.at_ms + shift) for f in faults])
        self.breaker.counts = self.faults
        self._operators.append(
            Operators(world, [replace(c, at_ms=c.at_ms + shift) for c in changes])
        )

    def heal(self) -> None:
        """End all faults, and wait until the cluster has converged."""
        world, case, began_ms = self.world, self.case, self.world.now_ms
        self._operators[-1].stop()
        self.breaker.mend()
        # Partitions move to a lost disk only once the writes that it had confirmed are over. A node
        # that has just been started knows neither of its loss yet, nor of the change.
        receivers = [node.node.shaping.taking for node in world.nodes.values() if node.up]
        waits = any(receiver.wait_ms for receiver in receivers) and not world.shaped
        waits |= bool(case.changes) and any(fault.kind == "wipe" for fault in case.faults)
        world.converge(HEALS_WITHIN_MS + waits * world.settings.write_deadline_ms)
        self.breaker.scrub(HEALS_WITHIN_MS + world.settings.write_deadline_ms)
        self.healed_ms = max(self.healed_ms or 0, int(world.now_ms - began_ms))
        if case.load.mode == "strong":
            world.run_until(lambda: world.voting, HEALS_WITHIN_MS)


class TurnChecker(Workload):
    """Where turns take time, none may take so long that peers stop waiting for its node."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        if CACHE not in self.case.workloads:  # a cache is filled first
            self.world.charge_turns(charged=self.case.charges)

    def settle(self) -> None:
        self.world.charge_turns(charged=False)
        for name, machine in self.world.nodes.items():
            self.world.happened["nodes whose turns took time"] += bool(machine.cost.longest)
            if (took_ms := millis(machine.cost.longest)) > config.SILENT_MS:
                text = f"a turn took {took_ms} ms; the limit is {config.SILENT_MS}"
                self.fail("turns_are_short", name.encode(), text)
