"""The trace of an exchange says what really happened, is bounded, and can be drawn."""

from __future__ import annotations

import random

import msgspec
import pytest

from kvctl.output import cells
from kvctl.render.merkle import paths_of, step_text, trace_json, trace_text, tree_lines
from kvnode import config
from kvnode.core.healing.exchange import PREFIX_BYTES
from kvnode.core.state.events import EventLog
from kvnode.core.values.hashtree import Span, leaf_of, span_of
from kvnode.protocol import messages as m
from kvnode.protocol.reports import ExchangeTrace, TracedBranch
from kvnode.protocol.ring import partition_of
from kvnode.protocol.types import NodeId
from kvnode.sim.world.world import World
from tests.harness.sim.repairs import RARE, plant, repair

KEYS = [b"{cart}%d" % i for i in range(400)]
"""They are in one partition, and fill the leaves of one slot."""


def pair() -> tuple[World, int, NodeId, NodeId]:
    """Two nodes with the same keys; their partition, the node that begins, and the other one."""
    world = World(1, nodes=2, n=2, settings=RARE)
    world.run(1_000)
    partition = partition_of(KEYS[0], world.ring.q)
    first, second = world.ring.owner_ids(partition)
    for key in KEYS:
        plant(world, first, key, b"v")
        plant(world, second, key, b"v")
    return world, partition, first, second


def traces(world: World, node: str, partition: int) -> tuple[ExchangeTrace, ...]:
    """Ask a node as `kvctl explain --partition` does."""
    reply = world.ask(node, m.Events(world.clients.next_number(), 0, traces_of=partition))
    assert isinstance(reply, m.EventList)
    return reply.traces


def test_a_trace_follows_the_hashes_down_to_the_keys_that_were_sent() -> None:
    """Each side lacks one key of 400."""
    world, partition, first, second = pair()
    plant(world, first, b"{cart}milk", b"v")
    plant(world, second, b"{cart}tea", b"v")
    root = span_of(partition, world.ring.q)
    before = [
        [world.node(node).local.store.tree.hash(part)[:PREFIX_BYTES] for part in root.parts()]
        for node in (first, second)
    ]
    repair(world)
    trace = traces(world, first, partition)[0]
    assert (trace.node, trace.peer, trace.keys_repaired) == (first, second, 2)
    assert [trace.branches[0].ours, trace.branches[0].theirs] == [b"".join(b) for b in before]
    assert {(k.key, k.way) for k in trace.keys} == {
        (b"{cart}milk", "sent"),
        (b"{cart}tea", "received"),
    }
    assert trace.nodes_compared == 1 + sum(len(b.ours) // PREFIX_BYTES for b in trace.branches)
    for path in paths_of(trace):
        span = root
        for level in path.levels:
            assert level.followed in level.differing
            span = Span(*span.parts()[level.followed])
        assert [leaf_of(key.key) for key in path.keys] == [span.start]


def test_a_key_that_goes_both_ways_counts_once() -> None:
    world, partition, first, second = pair()
    plant(world, first, b"{cart}milk", b"one")
    plant(world, second, b"{cart}milk", b"other", time=2)
    repair(world)
    trace = traces(world, first, partition)[0]
    assert {key.way for key in trace.keys} == {"sent", "received"}
    assert trace.keys_repaired == 1


def test_equal_roots_do_not_push_out_the_exchange_that_repaired() -> None:
    """Both are kept, and a console that has seen the repair gets only the newer check."""
    world, partition, first, _ = pair()
    plant(world, first, b"{cart}milk", b"v")
    repair(world)
    repair(world)
    repaired, checked = traces(world, first, partition)
    assert (repaired.keys_repaired, checked.nodes_compared, checked.branches) == (1, 1, ())
    log = world.node(first).local.events
    assert log.traces_after(0) == (repaired,)
    assert [trace.keys_repaired for trace in log.traces_after(log.number)] == [0]
    assert "roots equal" in "\n".join(trace_text(checked, 401, 80))
    plain = world.ask(first, m.Events(world.clients.next_number(), 0))
    assert isinstance(plain, m.EventList) and plain.traces == ()


def test_a_trace_is_small_however_much_differs() -> None:
    """One node lacks 3,000 long keys."""
    world = World(1, nodes=2, n=2, q=16, settings=RARE)
    world.run(1_000)
    for i in range(3_000):
        plant(world, "n1", b"{%d}%04d" % (i % 40, i) + b"k" * 200, b"v")
    repair(world)
    found = [t for n in ("n1", "n2") for p in range(16) for t in traces(world, n, p)]
    assert sum(trace.keys_repaired for trace in found) == 3_000
    for trace in found:
        raw = msgspec.msgpack.encode(trace)
        assert len(raw) < 4_096
        assert msgspec.msgpack.decode(raw, type=ExchangeTrace) == trace
        assert len(paths_of(trace)) <= config.TRACE_PATHS
        assert bool(paths_of(trace)[0].keys) == bool(trace.keys_repaired)
    log = EventLog(NodeId("n1"))
    for partition in range(config.TRACES_MAX + 1):
        log.add_trace(msgspec.structs.replace(found[0], partition=partition))
    assert (len(log.traces_of(0)), len(log.traces_of(1))) == (0, 1)


@pytest.mark.parametrize("width", [116, 76, 56])
def test_the_trees_are_drawn_step_by_step_within_their_width(width: int) -> None:
    """Each step adds lines, and the last one has the key on an arrow towards the side that lacked it."""
    world, partition, first, _ = pair()
    plant(world, first, b"{cart}\x1b[2J", b"v")
    repair(world)
    trace = traces(world, first, partition)[0]
    (path,) = paths_of(trace)
    steps = [
        ["".join(text for text, _ in line) for line in tree_lines(trace, path, width, 30, step)]
        for step in range(path.steps)
    ]
    assert sorted({len(lines) for lines in steps}) == [len(lines) for lines in steps]
    assert max(map(cells, steps[-1])) <= width
    assert "".join(steps[1]).count("●") == 2
    assert "►" in steps[-1][-1] and "◄" not in steps[-1][-1]
    assert "{cart}\\x1b[2J" in steps[-1][-1]


def test_a_trace_that_makes_no_sense_is_drawn_without_an_error() -> None:
    """A recording may hold anything that has the right types."""
    world, partition, first, _ = pair()
    plant(world, first, b"{cart}milk", b"v")
    repair(world)
    real = traces(world, first, partition)[0]
    for seed in range(200):
        rng = random.Random(seed)
        length = rng.choice((0, 5, 6, 12, 18, 96, 256))
        branches = tuple(
            TracedBranch(
                rng.choice((-1, 0, 16)),
                rng.choice((-4, 0, 1, 2, 16, 256)),
                rng.randbytes(length),
                rng.randbytes(rng.choice((length, 7))),
            )
            for _ in range(rng.randrange(5))
        )
        trace = msgspec.structs.replace(real, branches=branches, root=rng.randbytes(seed % 3))
        assert len(trace_json(trace, 0)["branches"]) == len(branches), seed
        for path in paths_of(trace):
            assert tree_lines(trace, path, rng.randrange(130), rng.randrange(30)), seed
            assert all(step_text(trace, path, step) for step in range(path.steps)), seed
