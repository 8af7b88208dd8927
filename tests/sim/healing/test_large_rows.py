"""Background work takes large rows a few at a time, and still finishes."""

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.protocol.annotations import Annotate, Annotation
from kvnode.protocol.caches import budget_name
from kvnode.protocol.requests import RunScrub
from kvnode.sim.world.disk import SimDisk
from tests.harness.sim.doors import ask, started

KEYS, ROW, LIMIT = 120, 900, 2_000
VALUE = "x" * ROW


@pytest.fixture(autouse=True)
def small_limit(monkeypatch):
    monkeypatch.setattr(config, "BACKGROUND_BYTES_MAX", LIMIT)


class Peaks:
    """The most rows that any turn from now on writes, and the most leaves with rows that it reads."""

    def __init__(self, world, monkeypatch):
        self.written = self.leaves = 0
        self._read = set()
        submit, registers_in = SimDisk.submit, SimDisk.registers_in

        def counted_submit(disk, number, writes, aside):
            self.written = max(self.written, len(writes) + (len(aside.registers) if aside else 0))
            return submit(disk, number, writes, aside)

        def counted_read(disk, leaf):
            self._read.add(leaf)
            return registers_in(disk, leaf)

        monkeypatch.setattr(SimDisk, "submit", counted_submit)
        monkeypatch.setattr(SimDisk, "registers_in", counted_read)
        world.after_turn.append(self._end_turn)

    def _end_turn(self, _):
        self.leaves = max(self.leaves, len(self._read))
        self._read.clear()


def fill(world, mode="strong", options="", via="n1"):
    """The keys share a hash tag, and so their owners."""
    lines = [f"SET {{t}}{number} {VALUE} {options}" for number in range(KEYS)]
    assert ask(world, via, f"KV.MODE {mode}", *lines) == b"OK"
    world.run(1_500)


def total(world, counter):
    return sum(world.node(name).local.counters[counter] for name in world.names)


def test_evictions(monkeypatch):
    world = started()
    fill(world)
    peaks = Peaks(world, monkeypatch)
    for name in world.names:
        world.ask(
            name, Annotate(world.clients.next_number(), (Annotation(1, budget_name(0), 999),))
        )
    world.run_until(lambda: total(world, "evicted") == KEYS)
    assert peaks.written <= 9


def test_expiry(monkeypatch):
    world = started()
    fill(world, options=f"PXAT {world.wall_ms + 3_000}")
    peaks = Peaks(world, monkeypatch)
    world.run_until(lambda: total(world, "registers_expired") == KEYS)
    assert peaks.written <= 6


def test_a_scrub(monkeypatch):
    world = started()
    fill(world)
    peaks = Peaks(world, monkeypatch)
    world.ask("n1", RunScrub(world.clients.next_number()))
    world.run_until(lambda: not world.node("n1").node.report().damage.scrub_ordered)
    assert total(world, "scrubbed_keys") == KEYS and peaks.leaves <= 3


@pytest.mark.parametrize("mode", ["strong", "eventual"])
@pytest.mark.parametrize("begins", ["n1", "n3"])
def test_repair(monkeypatch, mode, begins):
    world = started(settings=Settings(hint_bytes=0))
    world.partition(["n1", "n2"], ["n3"])
    world.run(5_000)
    fill(world, mode)
    for name in world.names:
        world.node(name).node.rounds.paused = name != begins
    peaks = Peaks(world, monkeypatch)
    world.heal()
    world.run_until(
        lambda: all(world.node(n).node.report().keys == KEYS for n in world.names), 200_000
    )
    assert peaks.leaves <= 6 and peaks.written <= 9


def test_hints():
    world = started(nodes=4)
    first, _, last = world.owners("{t}")
    world.crash(last)
    world.run(5_000)
    fill(world, "eventual", via=first)
    assert world.hinted == KEYS
    in_flight = []
    world.after_turn.append(lambda machine: in_flight.append(machine.node.hints.in_flight))
    world.restart(last)
    world.run_until(lambda: not world.hinted)
    assert 0 < max(in_flight) <= 3
