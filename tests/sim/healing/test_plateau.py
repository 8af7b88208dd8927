"""Garbage levels off under a steady load, and expired keys that nobody reads leave counts and disk.

The scrubber keeps its day in all of these: what goes was found by the sweep.
"""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.state.floors import for_ballots
from kvnode.core.values.consensus import decode_register
from kvnode.core.values.order import KeyOrder
from kvnode.protocol.redis.databases import TABLES_HEADER
from kvnode.protocol.ring import partition_of
from kvnode.sim.world.world import World
from tests.harness.cases import later
from tests.harness.sim.churn import LIFE_S, SHORT, Churn, weather_a_load
from tests.harness.sim.dialogue import ask, send

MODES = ["strong", "eventual"]


def started(settings: Settings = SHORT) -> World:
    world = World(1, settings=settings)
    world.run(1_000)
    return world


def counted(world: World) -> list[int]:
    return [node.disk.live_keys for node in world.nodes.values() if node.up]


def registers_under(world: World, command: str, rate: int, seconds: int) -> list[int]:
    """The registers of n1 after each second of so many commands, each on a new key."""
    wire, rows = world.node("n1").door.connect(), []
    for second in range(seconds):
        send(wire, *(command.format(f"key:{n}:{second}") for n in range(rate)))
        world.run(1_000)
        rows.append(len(world.disk("n1").kept_registers))
    return rows


def test_sessions_that_expire_leave_a_number_of_rows_that_levels_off() -> None:
    """A row lasts for its time to live, the grace, and the wait for old ballots."""
    rows = registers_under(started(), "SET {} x EX 1", rate=15, seconds=40)
    assert 15 * 25 <= max(rows) <= 15 * 29


@pytest.mark.parametrize("command", ["GETDEL {}", *later("SET {} x PX 100")])
def test_the_sweep_keeps_up_with_writes_far_beyond_its_own_pace(
    command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its fixed pace is cut to a tenth of the load. Commands on missing keys leave promises."""
    monkeypatch.setattr(config, "SWEEP_ROWS_PER_S", 2)
    monkeypatch.setattr(config, "DUE_SOON_BYTES_MAX", 2_000)
    monkeypatch.setattr(config, "EXPIRIES_AT_ONCE", 0)
    monkeypatch.setattr(config, "EXPIRIES_AT_ONCE_IDLE", 0)
    monkeypatch.setattr(config, "SWEEP_PAGE", 4)
    rows = registers_under(started(), command, rate=20, seconds=100)
    assert max(rows) <= 2 * 20 * 27


def test_many_keys_that_expire_at_once_leave_room_for_clients(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The disks are slow. Rounds that are begun faster than they end would all miss their deadline."""
    monkeypatch.setattr(config, "CLIENTS_REQUESTS", 0)  # each node counts as busy
    world = started()
    for number in range(150):
        world.wait(world.put(f"k{number}", "v", "n1", mode="strong", ttl_ms=3_000))
    world.run(2 * config.SWEEP_NOTE_MS)
    for node in world.nodes.values():
        node.node._registering.reaper._earned = 0
        node.disk.commit = (2_000, 2_000)
    loads = []
    while any(counted(world)):
        assert world.now_ms < 20_000
        world.run(100)
        loads += [node.node._proposer.load for node in world.nodes.values()]
    assert config.EXPIRIES_AT_ONCE <= max(loads) <= 2 * config.EXPIRIES_AT_ONCE


def test_a_tombstone_under_the_promise_of_a_refused_write_goes_and_the_promise_holds() -> None:
    world = started()
    world.network.holds_cut = 0.0
    ask(world, "n1", "SET k v", "DEL k")
    world.run(100)
    world.partition({"n1"}, {"n2", "n3"})
    assert ask(world, "n1", "SET k again") != [b"OK"]
    world.run(config.PROMISE_MS + 100)
    world.heal()
    tombstone = decode_register(world.disk("n1").accepted(b"k"))
    assert tombstone.promised > tombstone.accepted

    world.run(30_000)

    assert not any(node.disk.kept_registers for node in world.nodes.values())
    outbox, partition = world.node("n1").local.outbox, partition_of(b"k", world.ring.q)
    assert for_ballots(outbox, partition, b"k").promised >= tombstone.promised


@pytest.mark.parametrize("mode", MODES)
def test_expired_keys_that_nobody_reads_leave_counts_and_disk_within_seconds(mode: str) -> None:
    """With the default settings. More of them than one page holds, among keys that stay."""
    world = started(Settings())
    for number in range(100):
        ttl_ms = 3_000 if number % 5 else 0
        world.wait(world.put(f"k{number}", "x" * 500, "n1", mode=mode, ttl_ms=ttl_ms))
    world.run(1_000)
    assert counted(world) == [100] * 3

    world.run(4_000)

    assert counted(world) == [20] * 3
    disk = world.disk("n2").snapshot()
    blobs = [*disk.registers.values(), *(held.blob for held in disk.records.values())]
    assert sum(b"x" * 500 in blob for blob in blobs) == 20


@pytest.mark.parametrize("mode", MODES)
def test_keys_expire_after_a_restart_and_while_their_first_owner_is_down(mode: str) -> None:
    world = started(Settings())
    world.wait(world.put("k", "v", "n1", mode=mode, ttl_ms=8_000))
    world.settle()
    first, *others = world.owners("k")
    world.crash(*world.names)
    world.restart(*others)
    world.run(6_000)
    assert counted(world) == [1, 1]
    world.run(5_000)
    assert counted(world) == [0, 0]
    world.restart(first)
    world.run_until(lambda: counted(world) == [0, 0, 0])


def test_keys_without_a_majority_do_not_hold_up_the_expiry_of_others() -> None:
    """The sweep of n1 meets many keys whose two other owners are down before the one that can go."""
    world = World(1, nodes=5)
    world.run(1_000)
    names = [f"a{number}" for number in range(1_000)]
    _, *down = owners = world.owners(next(k for k in names if world.owners(k)[0] == "n1"))
    stuck = [key for key in names if set(world.owners(key)) == set(owners)][:50]
    free = next(
        key
        for key in (f"z{number}" for number in range(1_000))
        if world.owners(key)[0] == "n1" and not set(down) <= set(world.owners(key))
    )
    assert len(stuck) == 50
    for key in (*stuck, free):
        world.wait(world.put(key, "v", "n1", mode="strong", ttl_ms=4_000))
    world.crash(*down)
    world.run(6_000)
    assert world.disk("n1").live_keys == len(stuck)


def test_an_expired_sibling_goes_and_the_other_one_stays() -> None:
    world = started()
    world.wait(world.put("k", "brief", "n1", ttl_ms=1_000, siblings=True))
    world.wait(world.put("k", "lasting", "n2", ttl_ms=60_000, siblings=True))
    world.run(3_000)
    assert [{v.value for v in record} for record in world.replicas("k").values()] == [
        {None, b"lasting"}
    ] * 3


def test_a_node_that_starts_alone_with_a_wrong_clock_drops_no_value() -> None:
    """No exchange would bring the bytes back: the version is the same with them and without."""
    world = started()
    world.wait(world.put("k", "v", "n1", ttl_ms=3_600_000))
    world.settle()
    world.partition({"n2"}, {"n1", "n3"})
    world.crash("n2")
    world.wall_skew("n2", 7_200_000)
    world.restart("n2")
    world.run(5_000)
    assert counted(world) == [1] * 3


def test_a_node_whose_clock_was_behind_at_its_first_start_drops_expired_values() -> None:
    world = started()
    world.crash("n2")
    world.wipe("n2")
    world.wall_skew("n2", -3_600_000)
    world.restart("n2")
    world.run(500)
    world.wall_skew("n2", 0)
    world.run(2_000)
    for key, ttl_ms in (("short", 1_000), ("long", 60_000)):
        world.wait(world.put(key, "v", "n1", ttl_ms=ttl_ms))
    world.run(5_000)
    assert counted(world) == [1] * 3


def noted_passes(monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """Gets each span of keys that is read from now on, but for those in which tables keep their jobs."""
    spans: list[object] = []
    between = KeyOrder.between

    def noting(order, span, limit):
        if span.low < TABLES_HEADER:
            spans.append(span)
        return between(order, span, limit)

    monkeypatch.setattr(KeyOrder, "between", noting)
    return spans


def test_a_store_in_which_nothing_is_due_is_not_read(monkeypatch: pytest.MonkeyPatch) -> None:
    """Values that stay, a long time to live, and a tombstone within its grace."""
    world = started(Settings())
    ask(world, "n1", "SET stays v", "SET long v EX 3600", "SET gone v", "DEL gone")
    world.run(config.BALLOTS_DEAD_MS + 2_000)
    pages = noted_passes(monkeypatch)
    monkeypatch.setattr(type(world.disk("n1")), "due_keys", lambda *args, **_: pages.append(args))
    world.run(3_000)
    assert not pages


def test_short_lived_keys_go_without_a_pass_over_the_store(monkeypatch: pytest.MonkeyPatch) -> None:
    world = started()
    ask(world, "n1", "SET stays v")
    pages = noted_passes(monkeypatch)
    ask(world, "n1", *(f"SET k{n} v EX 1" for n in range(9)), "GETDEL missing")
    world.run(35_000)
    assert [set(node.disk.kept_registers) for node in world.nodes.values()] == [{b"stays"}] * 3
    assert not pages


def test_a_key_expires_though_its_first_owner_dies_after_the_write() -> None:
    world = started(Settings())
    world.wait(world.put("k", "v", "n1", mode="strong", ttl_ms=3_000))
    world.run(1_500)
    world.crash(world.owners("k")[0])
    world.run(2_500 + config.DUE_SOON_WAIT_MS)
    assert counted(world) == [0, 0]


def test_a_tombstone_that_cannot_go_in_time_is_left_to_the_sweep() -> None:
    """An owner is away for longer than the others remember the key."""
    world = started()
    ask(world, "n1", "SET k v", "DEL k")
    world.settle()
    world.crash(away := world.owners("k")[1])
    world.run(40_000)
    assert not any(n.node._registering.reaper._soon.times for n in world.nodes.values() if n.up)
    world.restart(away)
    world.run(30_000)
    assert not any(node.disk.kept_registers for node in world.nodes.values())


@pytest.mark.slow
def test_a_load_of_all_kinds_leaves_no_old_row_in_either_mode() -> None:
    world = started()
    churn = Churn(world, rate=5)
    world.run((LIFE_S + 30) * 1_000)
    assert len(churn.began) > 900
    assert not churn.overdue(30_000)
    assert not list(churn.wrong())


@pytest.mark.parametrize("seed", later(1, 2, 3))
def test_what_piles_up_under_hostile_faults_and_ring_changes_goes_under_load(seed: int) -> None:
    world, _ = weather_a_load(seed)
    assert world.ring.epoch > 1
