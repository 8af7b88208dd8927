"""The simulated effect of each kind of fault (`FAULTS`), and the breaker, which injects those of a case.

Promises: overlapping faults of one kind end one by one; `mend` undoes all that are left; only
faults that found something to break are counted. Never: decides anything: the case did.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from itertools import islice
from typing import NamedTuple

from kvnode.core.values.store import OVERFULL, ROOMY
from kvnode.core.values.versions import held_of
from kvnode.protocol.faultkinds import LINKS
from kvnode.protocol.redis.databases import stored_key
from kvnode.protocol.requests import RunScrub
from kvnode.protocol.types import Address, NodeId, Version
from kvnode.sim.cases.case import BAD_DISKS, PROCESS, SHARES, TEST_KEYS_DB, PlannedFault
from kvnode.sim.world.clock import START, tenths
from kvnode.sim.world.disk import SimDisk
from kvnode.sim.world.machine import WAKES_WITHIN
from kvnode.sim.world.network import CLEAR, Weather
from kvnode.sim.world.world import World

QUICK_COMMIT = SimDisk.COMMIT
LOST_PREFIX = stored_key(TEST_KEYS_DB, b"lose-writes:")
LOST_KEYS, LOST_KEYS_TRIED, PAGE_ROWS = 3, 1_000, 10


class Breaker:
    """The faults of one run."""

    def __init__(self, world: World, faults: Sequence[PlannedFault]) -> None:
        self._world = world
        self._over = False
        self._active: dict[int, PlannedFault] = {}
        self._rotted: set[str] = set()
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
        ended = list(self._active.values())
        self._active.clear()
        self._links()
        for fault in ended:
            self._hold(fault)
        for name, node in self._world.nodes.items():
            node.disk.mend()
            self._rise(name)
            # A commit that has just failed stops its node a moment later.
            self._world.timeline.after(WAKES_WITHIN + 1, self._rise, name)

    def scrub(self, within_ms: float) -> None:
        """Have the rot repaired that is left, because a node went down before its scrub."""
        world = self._world
        members = sorted(name for name in self._rotted if world.ring.member(NodeId(name)))
        for name in members:
            world.order(name, RunScrub(1))
        for disk in map(world.disk, members):
            world.run_until(partial(_is_sound, disk), within_ms)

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
        self._hold(fault)

    def _hold(self, fault: PlannedFault) -> None:
        holds = FAULTS[fault.kind].holds
        if holds is None:
            return
        alike = [other for other in self._active.values() if other.kind == fault.kind]
        for name in fault.nodes:
            holds(self, name, [other.amount for other in alike if name in other.nodes])

    def slow_down(self, name: str, amounts: list[float]) -> None:
        late = tenths(sum(amounts))
        self._world.disk(name).commit = (late, late * 2) if late else QUICK_COMMIT

    def skew(self, name: str, amounts: list[float]) -> None:
        self._world.wall_skew(name, int(sum(amounts)))

    def nearly_fill(self, name: str, amounts: list[float]) -> None:
        self._world.disk(name).fullness = OVERFULL if amounts else ROOMY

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

    def rot(self, fault: PlannedFault) -> bool:
        """A row fails its checksum, or for a page several neighbours do. A scrub follows."""
        world, rotted = self._world, False
        for name in filter(world.serves, fault.nodes):
            disk = world.disk(name)
            rows = sorted({*disk.keys, *disk.kept_registers})
            if not rows:
                continue
            first = world.randomness(f"bitrot {name} {fault.at_ms}").randrange(len(rows))
            for key in rows[first : first + (PAGE_ROWS if fault.part == "page" else 1)]:
                (disk.damage_register if key in disk.kept_registers else disk.damage)(key)
            world.order(name, RunScrub(1))
            self._rotted.add(name)
            rotted = True
        return rotted

    def lose_writes(self, fault: PlannedFault) -> bool:
        """The other owners get a few new keys, and nobody keeps a hint."""
        world, lost = self._world, False
        held = held_of((Version(1, world.wall_ms << 16, {}, b"x"),))
        for name in fault.nodes:
            prefix = b"%b%d:%b:" % (LOST_PREFIX, fault.at_ms, name.encode())
            tried = (b"%b%d" % (prefix, number) for number in range(LOST_KEYS_TRIED))
            owned = (key for key in tried if name in world.owners(key))
            for key in islice(owned, LOST_KEYS):
                for owner in filter(world.serves, world.owners(key)):
                    if owner != name:
                        world.disk(owner).plant(key, held)
                        lost = True
        return lost


def _is_sound(disk: SimDisk) -> bool:
    return not (disk.damaged or disk.damaged_registers)


def _worse(weather: Weather, fault: PlannedFault) -> Weather:
    field = FAULTS[fault.kind].worsens
    if fault.kind in SHARES:
        return weather._replace(**{field: max(getattr(weather, field), fault.amount)})
    if getattr(weather, field) >= tenths(fault.amount):
        return weather
    jitter = tenths(fault.jitter) if field == "delay" else weather.jitter
    return weather._replace(**{field: tenths(fault.amount), "jitter": jitter})


class SimulatedFault(NamedTuple):
    """How one kind of fault is injected, and drawn."""

    begin: Callable[[Breaker, PlannedFault], bool] | None = None
    """What happens at its beginning. It returns whether there was anything to break."""
    holds: Callable[[Breaker, str, list[float]], None] | None = None
    """Sets the state of a node from the amounts of its faults of this kind: none once all are over."""
    worsens: str = ""
    """The field of a link's `Weather` that it raises while it lasts: a share, or a time in tenths."""
    amounts: tuple[int, ...] = ()
    """Those that profiles draw."""
    profiles: tuple[str, ...] = ("rough", "hostile")
    """Those that draw it at random times."""


FAULTS = {
    "kill": SimulatedFault(Breaker.kill),
    "stop": SimulatedFault(Breaker.stop),
    "wipe": SimulatedFault(Breaker.wipe, profiles=()),
    "pause": SimulatedFault(Breaker.pause),
    "partition": SimulatedFault(),
    "delay": SimulatedFault(worsens="delay", amounts=(20, 200, 1_000)),
    "drop": SimulatedFault(worsens="loss", amounts=(5, 30)),
    "duplicate": SimulatedFault(worsens="duplication", amounts=(10, 50)),
    "reorder": SimulatedFault(worsens="overtaken", amounts=(10, 50)),
    "corrupt": SimulatedFault(worsens="corruption", amounts=(2, 20)),
    "slow-disk": SimulatedFault(holds=Breaker.slow_down, amounts=(20, 100, 500)),
    "skew": SimulatedFault(
        holds=Breaker.skew, amounts=(-3_600_000, -5_000, -200, 200, 5_000, 3_600_000)
    ),
    "fail-fsync": SimulatedFault(Breaker.fail, profiles=("hostile",)),
    "full-disk": SimulatedFault(Breaker.fill, profiles=("hostile",)),
    "restart": SimulatedFault(Breaker.stop, profiles=()),
    "nearly-full-disk": SimulatedFault(holds=Breaker.nearly_fill, profiles=()),
    "bitrot": SimulatedFault(Breaker.rot, profiles=()),
    "lose-writes": SimulatedFault(Breaker.lose_writes, profiles=()),
}
