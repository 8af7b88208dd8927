"""The rules of the bulk transfer, one story each (docs/internals/transfer.md)."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvnode import config
from kvnode.config import Settings
from kvnode.core.state.floors import floor_of, raise_floor
from kvnode.core.values.consensus import decode_register, pack_ballot, with_promise
from kvnode.core.values.rowfile import FileRows
from kvnode.core.values.versions import held_of
from kvnode.protocol import messages as m
from kvnode.protocol.types import Ballot, Version
from kvnode.sim.world.world import World
from tests.harness.shell.store import held, register
from tests.harness.sim.reshaping import (
    JOIN,
    KEYS,
    LEAVE,
    REPLACE,
    committed,
    filled,
    outside,
    read_back,
    until_shaped,
)

FAST = Settings()


def of_both_modes(settings: Settings = FAST) -> World:
    world = filled(settings=settings)
    for number in range(KEYS):
        assert world.wait(world.put(f"s{number}", "v", "n1", mode="strong")).written
    world.settle()
    return world


def replacing(world: World) -> None:
    """n4 takes all places of n3, which is its only source."""
    outside(world, "n4")
    committed(world, "n1", (REPLACE, "n3", "n4"))


def intercept(world: World, name: str, kind: type, keeps) -> list:
    """Keep back the messages to a node that `keeps` says. Each can be delivered by calling it."""
    table, kept = world.node(name).node._from_node, []
    handler = table[kind]
    table[kind] = lambda *told: (
        kept.append(lambda: handler(*told)) if keeps(told[1]) else handler(*told)
    )
    return kept


def test_a_wiped_disk_gets_each_row_once_and_the_exchanges_find_nothing():
    world = of_both_modes()
    world.wipe("n3")
    world.restart("n3")
    rows = []
    intercept(world, "n3", m.SpanFile, lambda file: rows.append(file.rows))
    world.converge()
    world.run_until(lambda: world.voting)

    assert sum(rows) == world.disk("n3").live_keys == 2 * KEYS
    assert not any(node.node.exchanges.totals.keys_repaired for node in world.nodes.values())


@pytest.mark.parametrize("refill", [False, True])
def test_a_receiver_goes_on_after_a_crash(refill):
    """It is sent little twice, and no faster than the throttle allows."""
    world, name = filled(settings=Settings(transfer_bytes_per_s=500)), "n3" if refill else "n4"
    size = sum(len(key) + len(record.blob) + 4 for key, record in world.disk("n1").records.items())
    if refill:
        world.wipe("n3")
        world.restart("n3")
    else:
        replacing(world)
    began = world.now_ms
    world.run_until(lambda: len(world.disk(name).keys) >= KEYS * 2 // 3)
    assert world.now_ms - began > 0.6 * size / 500 * 1_000
    world.crash(name)
    world.restart(name)
    world.run_until(lambda: len(world.disk(name).keys) == KEYS)

    assert 0 < world.node(name).node.transfers.pace.bytes < 0.5 * size


def test_known_keys_are_merged_versions_by_history_and_registers_by_ballot():
    world = World(seed=1)
    world.run(1_000)
    node, outbox = world.node("n1").node, world.node("n1").local.outbox
    tombstone = held_of((Version(8, 5, {7: 1}, None),))
    outbox.write(b"deleted", tombstone)
    outbox.write(b"both", held(b"ours", 1, actor=8))
    outbox.keep_registers({b"newer": register(b"ours", 5), b"older": register(b"ours", 1, 8)})

    records = dict.fromkeys([b"deleted", b"both"], held(b"theirs").blob)
    node.transfers.receiver._merge(
        FileRows(records, dict.fromkeys([b"newer", b"older"], register(b"theirs", 3, 4)))
    )

    assert outbox.read(b"deleted") == tombstone
    assert {version.value for version in outbox.read(b"both").record()} == {b"ours", b"theirs"}
    assert outbox.register(b"newer") == register(b"ours", 5, 2)
    assert outbox.register(b"older") == register(b"theirs", 3, 6)


def test_one_of_five_owners_skips_no_leaf_to_get_its_votes_back():
    """Its refill has made the leaves equal, and a promise is in none."""
    world = World(seed=1, nodes=5, n=5)
    assert world.wait(world.put("k", "v", "n1", mode="strong")).written
    world.settle()
    world.wipe("n5")
    world.restart("n5")
    world.run_until(lambda: bool(world.disk("n5").accepted(b"k")))
    promised = with_promise(
        world.disk("n1").accepted(b"k"), pack_ballot(Ballot(world.wall_ms + 999 << 16, 1))
    )
    for name in ("n1", "n2"):
        world.node(name).local.outbox.keep_register(b"k", promised)
    world.run(config.BALLOTS_DEAD_MS + 2_000)
    assert decode_register(world.disk("n5").accepted(b"k")) == decode_register(promised)


def test_the_floor_travels():
    world, floor = filled(settings=FAST), Ballot(77, 7)
    raise_floor(world.node("n3").local.outbox, 5, floor)
    replacing(world)
    until_shaped(world)
    assert floor_of(world.node("n4").local.outbox, 5) == floor


def test_a_source_mends_a_damaged_record_before_it_sends_the_file():
    world = filled(settings=FAST)
    world.disk("n3").damage(b"k7")
    replacing(world)
    until_shaped(world)
    assert world.node("n4").local.counters["moved_rows"] == len(world.disk("n4").keys) == KEYS
    assert not world.disk("n4").kept_registers


def test_a_file_that_is_damaged_on_its_way_is_asked_for_again():
    world = filled(settings=FAST)
    outside(world, "n4")
    table, damaged = world.node("n4").node._from_node, []
    handler = table[m.SpanFile]

    def flip(sender, file):
        if b"v17" in file.data and not damaged:
            damaged.append(file := replace(file, data=file.data.replace(b"v17", b"v71")))
        handler(sender, file)

    table[m.SpanFile] = flip
    committed(world, "n1", (REPLACE, "n3", "n4"))
    until_shaped(world)
    assert damaged and [version.value for version in world.disk("n4").holds(b"k17")] == [b"v17"]
    assert world.node("n4").local.counters["moved_rows"] == KEYS


def test_a_receiver_without_room_stores_nothing_and_says_why():
    world = filled(settings=FAST)
    outside(world, "n4")
    world.disk("n4").room = world.disk("n1").live_bytes // 2
    committed(world, "n1", (JOIN, "n4", ""))
    world.run(5_000)
    world.run_until(
        lambda: "the disk of n4 has room for" in world.node("n4").node.shaping.view().waiting
    )
    assert world.node("n4").node.shaping.view().lacks_room
    pace = world.node("n4").node.transfers.pace
    received = pace.bytes
    world.run(config.TRANSFER_NO_ROOM_MS)
    assert 0 < pace.bytes - received < received / 4, "only one file is asked for again"
    for node in world.nodes.values():
        assert node.node.shaping.wake_at == node.local.now + config.TRANSFER_RETRY_MS
    assert not world.disk("n4").keys

    world.disk("n4").room *= 2
    until_shaped(world)
    read_back(world, "n4")


def test_a_source_that_has_lost_its_standing_meanwhile_sends_no_file():
    world = filled(settings=FAST)
    world.disk("n3").job_commits = 500
    replacing(world)
    source = world.node("n3").node.transfers.source
    world.run_until(lambda: bool(source.exports))
    world.node("n3").node._on_lost()
    world.run(2_000)
    assert not source.exports and not world.disk("n4").keys


def test_no_deleted_key_returns_with_a_file_of_a_cancelled_move():
    """The engine of n4 takes minutes for the file. Meanwhile the move is cancelled, and the key deleted."""
    world = World(seed=1, settings=Settings(grace_ms=60_000, repair_interval_ms=20_000))
    world.run(1_000)
    assert world.wait(world.put("k", "old", "n1", mode="strong")).written
    outside(world, "n4")
    disk, jobs = world.disk("n4"), []
    disk._later = lambda job, work: jobs.append((job, work))
    committed(world, "n1", (JOIN, "n4", ""), (LEAVE, "n3", ""))
    world.run_until(lambda: bool(jobs))
    assert isinstance(
        world.ask("n1", m.CancelMoves(world.clients.next_number(), 5_000)), m.Committed
    )
    world.run(1_000)
    assert world.wait(world.put("k", None, "n1", mode="strong")).written

    world.run(100_000)
    assert world.disk("n1").accepted(b"k"), (
        "the tombstone has gone, and the old value is on its way"
    )

    jobs[0][0].result = jobs[0][1]()
    assert disk.accepted(b"k")
    world.run_until(lambda: not any(n.disk.accepted(b"k") for n in world.nodes.values()), 120_000)


def test_nothing_is_reaped_while_a_file_of_a_refill_is_on_its_way():
    """Not even by an agreement whose exchanges with this node are over."""
    world = filled(settings=FAST)
    world.wipe("n3")
    world.restart("n3")
    world.disk("n3").job_commits = 20_000
    world.run(4_000)
    assert world.node("n1").node.membership.left_over()
    world.disk("n3").job_commits = 1
    world.run_until(lambda: not world.node("n1").node.membership.left_over())
    assert len(world.disk("n3").keys) == KEYS


def test_beside_an_open_snapshot_rows_come_by_turns():
    """So the snapshot can keep what they replace."""
    world = filled(settings=FAST)
    outside(world, "n4")
    world.node("n4").node.transfers._snapshot_open = lambda: True
    world.disk("n4")._add_new = lambda rows: pytest.fail("rows pass the snapshot by")
    committed(world, "n1", (REPLACE, "n3", "n4"))
    until_shaped(world)
    assert len(world.disk("n4").keys) == KEYS


def test_a_value_that_came_in_a_file_expires():
    world = filled(settings=FAST)
    for name in world.nodes:
        world.disk(name).plant(
            b"brief", held_of((Version(7, 1, {}, b"v", world.wall_ms + 15_000),))
        )
    replacing(world)
    world.run_until(lambda: world.disk("n4").live_keys == KEYS + 1)
    world.run_until(lambda: world.disk("n4").live_keys == KEYS, 20_000)


@pytest.mark.parametrize("crash", [False, True])
def test_beside_clients_a_file_is_stored_by_turns(monkeypatch, crash):
    """Its keys share a hash tag. A crash between two turns loses none of them."""
    world, keys = filled(), [f"{{tag}}{number}" for number in range(21)]
    for number, key in enumerate(keys):
        mode = "strong" if number % 2 else "quorum"
        assert world.wait(world.put(key, "v", "n1", mode=mode)).written
    world.settle()
    monkeypatch.setattr(config, "BULK_ROWS", 2)
    monkeypatch.setattr(config, "CLIENTS_REQUESTS", 0)
    replacing(world)

    def arrived() -> int:
        disk = world.disk("n4")
        return sum(bool(disk.get(key.encode()) or disk.register(key.encode())) for key in keys)

    world.run_until(arrived)
    assert arrived() <= 2
    if crash:
        world.crash("n4")
        world.restart("n4")
    until_shaped(world)

    assert arrived() == len(keys)
