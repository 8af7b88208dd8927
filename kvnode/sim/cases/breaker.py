"""The kinds of faults (`FAULTS`), and the breaker, which injects those of a case into a simulated world.

Promises: overlapping faults of one kind end one by one; `mend` undoes all that are left; only
faults that found something to break are counted. Never: decides anything: the case did.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from kvnode.protocol.types import Address, NodeId
from kvnode.sim.cases.case import BAD_DISKS, LINKS, PROCESS, SHARES, PlannedFault
from kvnode.sim.world.clock import START, tenths
from kvnode.sim.world.disk import SimDisk
from kvnode.sim.world.machine import WAKES_WITHIN
from kvnode.sim.world.network import CLEAR, Weather
from kvnode.sim.world.world import World

QUICK_COMMIT = SimDisk.COMMIT


class Breaker:
    """The faults of one run."""

    def __init__(self, world: World, faults: Sequence[PlannedFault]) -> None:
        self._world = world
        self._over = False
        self._active: dict[int, PlannedFault] = {}
        self.counts: Counter[str] = Counter()
        """How often each kind of fault was carried out."""
        for place, fault in enumerate(faults):
            world.timeline.at(START + tenths(fault.at_ms), self._begin, place, fault)

    def _begin(self, place: int, fault: PlannedFault) -> None:
        begin = FAULTS[fault.kind].begin
        if self._over or (begin is not None and not begin(self, fault)):
            return
        self.counts[fault.kind] += 1
        self._active[place] = fault
        self._add_up(fault)
        self._world.timeline.after(tenths(fault.lasts_ms), self._end, place)

    def _end(self, place: int) -> None:
        if self._over:
            return
        fault = self._active.pop(place)
        self._add_up(fault)
        if fault.kind not in (*PROCESS, *BAD_DISKS):
            return
        for name in fault.nodes:
            kinds = {other.kind for other in self._active.values() if name in other.nodes}
            if fault.kind in BAD_DISKS and kinds.isdisjoint(BAD_DISKS):
                self._world.disk(name).mend()
            self._rise(name)

    def mend(self) -> None:
        """End all faults, and begin no more."""
        self._over = True
        self._active.clear()
        self._links()
        for name, node in self._world.nodes.items():
            node.disk.mend()
            node.disk.commit = QUICK_COMMIT
            if node.clock.skew_ms:
                self._world.wall_skew(name, 0)
            self._rise(name)
            # A commit that has just failed stops its node a moment later.
            self._world.timeline.after(WAKES_WITHIN + 1, self._rise, name)

    # ---- machines --------------------------------------------------------------------------

    def kill(self, fault: PlannedFault) -> bool:
        up = [name for name in fault.nodes if self._world.node(name).up]
        self._world.crash(*up)
        return bool(up)

    def stop(self, fault: PlannedFault) -> bool:
        """A stop may take longer than its fault. The machine then starts again at once."""
        told = [self._world.node(name).terminate(partial(self._rise, name)) for name in fault.nodes]
        return any(told)

    def wipe(self, fault: PlannedFault) -> bool:
        for name in fault.nodes:
            self._world.wipe(name)
        return True

    def pause(self, fault: PlannedFault) -> bool:
        stood = False
        for name in fault.nodes:
            node = self._world.node(name)
            if node.up and not node.paused:
                node.pause()
                stood = True
        return stood

    def _rise(self, name: str) -> None:
        node = self._world.node(name)
        if any(name in fault.nodes and fault.kind in PROCESS for fault in self._active.values()):
            return  # another fault keeps it down
        if not node.up:
            node.restart()
        elif node.paused:
            node.resume()

    # ---- what lies between and beneath -----------------------------------------------------

    def _add_up(self, fault: PlannedFault) -> None:
        """Apply the sum of all active faults of this kind, after one of them began or ended."""
        if fault.kind in LINKS:
            self._links()
        for name in fault.nodes:
            alike = [
                f.amount for f in self._active.values() if f.kind == fault.kind and name in f.nodes
            ]
            if fault.kind == "slow-disk":
                late = tenths(sum(alike))
                self._world.disk(name).commit = (late, late * 2) if late else QUICK_COMMIT
            elif fault.kind == "skew":
                self._world.wall_skew(name, sum(alike))

    def _links(self) -> None:
        """Set up the network as the active faults want it."""
        network = self._world.network
        self._world.heal()
        for fault in self._active.values():
            if fault.kind == "partition":
                self._world.partition(fault.nodes, fault.others, one_way=fault.one_way)
        weather: dict[tuple[Address, Address], Weather] = {}
        for fault in self._active.values():
            if FAULTS[fault.kind].worsens:
                for name in fault.nodes:
                    for peer in fault.others or [
                        other for other in self._world.nodes if other != name
                    ]:
                        link = NodeId(name), NodeId(peer)
                        weather[link] = _worse(weather.get(link, CLEAR), fault)
        network.weather = weather

    def fail(self, fault: PlannedFault) -> bool:
        for name in fault.nodes:
            self._world.disk(name).fail_next_commit()
        return True

    def fill(self, fault: PlannedFault) -> bool:
        for name in fault.nodes:
            self._world.disk(name).fill()
        return True


def _worse(weather: Weather, fault: PlannedFault) -> Weather:
    field = FAULTS[fault.kind].worsens
    if fault.kind in SHARES:
        return weather._replace(**{field: max(getattr(weather, field), fault.amount)})
    if weather.delay >= tenths(fault.amount):
        return weather
    return weather._replace(delay=tenths(fault.amount), jitter=tenths(fault.jitter))


class FaultKind(NamedTuple):
    """How one kind of fault is injected, and drawn."""

    begin: Callable[[Breaker, PlannedFault], bool] | None = None
    """What happens at its beginning. It returns whether there was anything to break."""
    worsens: str = ""
    """The field of a link's `Weather` that it raises while it lasts."""
    amounts: tuple[int, ...] = ()
    profiles: tuple[str, ...] = ("rough", "hostile")
    """Those that draw it at random times."""


FAULTS = {
    "kill": FaultKind(Breaker.kill),
    "stop": FaultKind(Breaker.stop),
    "wipe": FaultKind(Breaker.wipe, profiles=()),
    "pause": FaultKind(Breaker.pause),
    "partition": FaultKind(),
    "delay": FaultKind(worsens="delay", amounts=(20, 200, 1_000)),
    "drop": FaultKind(worsens="loss", amounts=(5, 30)),
    "duplicate": FaultKind(worsens="duplication", amounts=(10, 50)),
    "reorder": FaultKind(worsens="overtaken", amounts=(10, 50)),
    "corrupt": FaultKind(worsens="corruption", amounts=(2, 20)),
    "slow-disk": FaultKind(amounts=(20, 100, 500)),
    "skew": FaultKind(amounts=(-3_600_000, -5_000, -200, 200, 5_000, 3_600_000)),
    "fail-fsync": FaultKind(Breaker.fail, profiles=("hostile",)),
    "full-disk": FaultKind(Breaker.fill, profiles=("hostile",)),
}
