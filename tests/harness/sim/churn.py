"""A steady load of short-lived keys in both modes, and a count of the rows that it leaves behind.

python -m tests.harness.sim.churn FIRST LAST     hostile seeds with ring changes, one line each
"""

from __future__ import annotations

import sys
from collections.abc import Iterator

from kvnode.config import Settings
from kvnode.core.values.consensus import known_of
from kvnode.protocol.authors import Author
from kvnode.protocol.messages import Got, Written
from kvnode.protocol.types import time_to_wall
from kvnode.sim.cases.breaker import Breaker
from kvnode.sim.cases.reshaping import Operators
from kvnode.sim.presets import draw
from kvnode.sim.world.clients import Call
from kvnode.sim.world.clock import derive, tenths
from kvnode.sim.world.world import World

SHORT = Settings(write_deadline_ms=2_000, grace_ms=4_000, repair_interval_ms=10_000)
"""The scrubber takes its usual day, so it finds nothing."""
LIFE_S = 240
"""The longest that a short-lived key leaves a row, in a cluster that is well. Most of it is three
minutes for clocks that differ."""
FAULTS_S = 200
"""Long enough for both reapers to be at work while things break."""
KINDS = ("expires", "deleted", "missing", "expires", "deleted", "stays")


class Churn:
    """Clients that begin a new key at a fixed rate."""

    def __init__(self, world: World, rate: float) -> None:
        self._world, self._each = world, tenths(1_000 / rate)
        self._rng = derive(world.seed, "churn")
        self._author = Author(derive(world.seed, "churn author"))
        self.began: dict[bytes, float] = {}
        """Short-lived key -> when it was first used, in ms."""
        self.expected: dict[tuple[bytes, str], list[bytes]] = {}
        """Key and mode -> what a read must give in the end, where the clients know it."""
        self.running = True
        world.timeline.after(self._each, self._begin, 0)

    def _put(self, key: bytes, value: bytes | None, mode: str, **more: object) -> Call:
        world = self._world
        up = [member.id for member in world.ring.members if world.serves(member.id)]
        if mode == "eventual":  # only a name lets a context cover all attempts at a write
            more["name"] = self._author.name(key, world.wall_ms, alone=True)
        return world.put(key, value, self._rng.choice(up or world.names), mode=mode, **more)

    def _begin(self, number: int) -> None:
        if not self.running:
            return
        self._world.timeline.after(self._each, self._begin, number + 1)
        kind, mode = self._rng.choice(KINDS), self._rng.choice(("strong", "eventual"))
        key = f"{kind}:{number}".encode()
        if kind == "missing":
            self._put(key, None, "strong", function=b"GETDEL")
        else:
            call = self._put(key, b"v", mode, ttl_ms=1_000 if kind == "expires" else 0)
            call.on_done = lambda call: self._written(call, key, kind, mode)
        if kind in ("missing", "expires"):
            self.began[key] = self._world.now_ms

    def _written(self, call: Call, key: bytes, kind: str, mode: str) -> None:
        if not isinstance(call.result, Written):
            return
        if kind == "stays":
            self.expected[key, mode] = [b"v"]
        elif kind == "deleted":
            seen = call if mode == "eventual" else None
            self._put(key, None, mode, context=seen).on_done = lambda c: self._deleted(c, key, mode)

    def _deleted(self, call: Call, key: bytes, mode: str) -> None:
        if isinstance(call.result, Written):
            self.expected[key, mode] = []
            self.began[key] = self._world.now_ms

    def overdue(self, since_ms: float) -> list[tuple[str, bytes]]:
        """Node and key of each row whose short-lived key began before this time."""
        return [
            (name, key)
            for name, key in rows(self._world)
            if self.began.get(key, since_ms) < since_ms
        ]

    def wrong(self) -> Iterator[tuple[bytes, object]]:
        """Keys that were deleted and are back, or were written and are gone."""
        world = self._world
        for (key, mode), values in list(self.expected.items()):  # writes go on meanwhile
            call = world.wait(world.get(key, world.owners(key)[0], mode=mode))
            if not isinstance(call.result, Got) or call.values != values:
                yield key, call.result


def rows(world: World) -> Iterator[tuple[str, bytes]]:
    """Node and key of all records and registers, but those that a wrong clock has dated ahead."""
    ahead = world.wall_ms + 60_000
    for member in world.ring.members:
        disk = world.disk(member.id)
        for key, held in disk.records.items():
            if all(max(time_to_wall(v.time), v.expires_at) < ahead for v in held.record()):
                yield member.id, key
        for key, kept in disk.kept_registers.items():
            if time_to_wall(known_of(kept).promised.time) < ahead:
                yield member.id, key


def weather_a_load(seed: int, profile: str = "hostile", rate: float = 2) -> tuple[World, Churn]:
    """Faults and ring changes under load, then the load alone. Fails if a key that should be gone
    still has a row, or a read is wrong.
    """
    case = draw(seed, profile, nodes=4, seconds=FAULTS_S, rate=1, reshape=True)
    world = World(seed, nodes=case.nodes, n=case.n, settings=SHORT)
    breaker, operators = Breaker(world, case.faults), Operators(world, case.changes)
    churn = Churn(world, rate)
    world.run(case.lasts_ms)
    operators.stop()
    breaker.mend()
    world.run_until(lambda: world.shaped and world.voting and world.well, within_ms=120_000)
    mended = world.now_ms
    world.run((LIFE_S + 20) * 1_000)
    overdue = churn.overdue(mended + 20_000)
    assert not overdue, f"seed {seed}: {len(overdue)} rows stay, such as {overdue[:4]}"
    churn.running = False
    wrong = [] if case.disks_lost else list(churn.wrong())
    assert not wrong, f"seed {seed}: {wrong[:4]}"
    return world, churn


if __name__ == "__main__":
    for each in range(int(sys.argv[1]), int(sys.argv[2]) + 1):
        try:
            ended, load = weather_a_load(each)
            print(
                f"seed {each}: {len(load.began)} short-lived keys, epoch {ended.ring.epoch}",
                flush=True,
            )
        except AssertionError as error:
            print(f"FAILED {each}: {error}", flush=True)
