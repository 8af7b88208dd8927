"""The rules of docs/internals/damage.md in the simulator. The first test is the example."""

import pytest

from kvctl.facts.rules import findings
from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.bulk import CheckedRows, EngineJob
from kvnode.core.values.consensus import decode_register
from kvnode.core.values.damage import (
    LOST_LEAVES,
    MARKED_RESTORED,
    REBUILD_ID,
    REPAIRED_ID,
    encode_leaves,
)
from kvnode.core.values.hashtree import leaf_of
from kvnode.core.values.leafsets import leaf_set
from kvnode.protocol import causes, refusals
from kvnode.protocol.messages import ChangeKind, Failed, RunScrub, Status, WaiveVotes
from kvnode.protocol.types import Ballot, time_to_wall
from kvnode.sim.world.world import World
from tests.harness.shell.sqlite import neighbours
from tests.harness.sim.guarding import down

DEAD_MS = 6_000
BOTH_MODES = pytest.mark.parametrize("mode", ["strong", "quorum"])


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr(config, "BALLOTS_DEAD_MS", DEAD_MS)
    monkeypatch.setattr(config, "REPAIR_PATIENCE_MS", 2_000)


def with_keys(mode, keys=("k",), **more):
    world = World(seed=1, **more)
    for key in (*keys, "other"):
        put(world, key, "v", mode)
    world.settle()
    return world


def put(world, key, value, mode):
    assert world.wait(world.put(key, value, "n1", mode=mode)).written


def get(world, key, mode, via="n1"):
    """The values of a key; None if the read fails."""
    call = world.wait(world.get(key, via=via, mode=mode, timeout_ms=1_000))
    return None if isinstance(call.result, Failed) else call.values


def damage(world, node, key, mode, scrub=True):
    disk = world.disk(node)
    (disk.damage_register if mode == "strong" else disk.damage)(key.encode())
    if scrub:
        world.order(node, RunScrub(1))


def finding(world):
    report = world.ask("n1", Status(world.clients.next_number(), 500))
    return next(each for each in findings(report) if each.rule == "damage")


@BOTH_MODES
def test_one_peer_is_enough_where_the_tree_proves_the_version(mode):
    """Also for several damaged rows of one leaf. A register waits until its ballots are dead."""
    keys = [key.decode() for key in neighbours(4)]
    world = with_keys(mode, keys)
    down(world, "n3")
    for key in keys[1:]:
        damage(world, "n2", key, mode)
    world.run(DEAD_MS - 2_000)
    assert (get(world, keys[1], mode) is None) == (mode == "strong")
    world.run(7_000)
    assert [get(world, key, mode) for key in keys] == [[b"v"]] * 4
    assert finding(world).state == "OK"


@pytest.mark.parametrize("ahead_ms", [0, 50_000])
def test_a_proved_register_promises_more_than_it_can_have_promised(ahead_ms):
    world = with_keys("strong")
    down(world, "n3")
    local = world.node("n2").local
    promised = Ballot(local.wall + ahead_ms << 16, 1)
    local.promises.keep({b"k": local.outbox.register(b"k")}, promised, local.wall)
    world.run(2_000)
    damage(world, "n2", "k", "strong")
    world.run(DEAD_MS + 3_000)
    assert decode_register(world.disk("n2").register(b"k")).promised > promised


@BOTH_MODES
def test_without_a_safe_copy_only_that_key_fails_until_an_operator_waives(mode):
    """The latest write was on n1 and n2 alone. That is remembered across a restart."""
    world = with_keys(mode)
    down(world, "n3")
    put(world, "k", "new", mode)
    for node in ("n1", "n2"):
        damage(world, node, "k", mode, scrub=False)
    for node in ("n1", "n2"):
        world.order(node, RunScrub(1))
        world.run(2_000)
        world.crash(node)
        world.disk(node).drop_hints()
    for node in world.names:
        world.restart(node)
    world.run(DEAD_MS + 4_000)
    found = finding(world)
    assert found.state == "FAIL" and "n1 finds no safe copy of k;" in found.detail
    assert "kvctl repair waive" in found.detail
    assert (get(world, "k", mode), get(world, "other", mode)) == (None, [b"v"])

    for node in ("n1", "n2"):
        world.order(node, WaiveVotes(1))
    world.run(4_000)
    assert get(world, "k", mode) == [b"v"] and finding(world).state == "OK"


@pytest.mark.parametrize("damaged", ["n1", "n2"])
@BOTH_MODES
def test_a_damaged_row_and_a_new_disk_do_not_wait_for_each_other(mode, damaged):
    world = with_keys(mode)
    world.wipe("n3")
    damage(world, damaged, "k", mode, scrub=False)
    world.restart("n3")
    get(world, "k", mode, damaged)  # the refill may come from the other owner, and not meet the row
    world.run(3 * DEAD_MS)
    assert get(world, "k", mode, "n3") == [b"v"] and finding(world).state == "OK"


def test_a_damaged_owner_and_the_receiver_of_a_move_do_not_wait_for_each_other():
    """The owner that is replaced is down."""
    world = with_keys("strong")
    world.add("n4")
    down(world, "n3")
    world.disk("n2").damage_register(b"k")
    world.reshape("n1", (ChangeKind.REPLACE, "n3", "n4"))
    world.run_until(lambda: world.ring.epoch > 2 and not world.ring.moves, 120_000)
    world.run(3 * DEAD_MS)
    assert get(world, "k", "strong") == [b"v"]


@pytest.mark.parametrize("fact", [LOST_LEAVES, MARKED_RESTORED])
def test_a_reported_loss_costs_the_vote_until_a_majority_has_told(fact):
    """Nobody else knows of the loss, so every peer would vouch for the disk after a restart."""
    world = with_keys("strong")
    down(world, "n3")
    put(world, "new", "v", "strong")
    world.crash("n1")
    world.crash("n2")
    del world.disk("n2")._platter_registers[b"new"]
    world.disk("n2")._platter_facts[fact] = encode_leaves(leaf_set([leaf_of(b"new")]))
    world.restart("n3")
    for _ in range(2):
        world.restart("n2")
        world.run(DEAD_MS + 1_000)
        assert get(world, "new", "strong", "n2") is None
        assert get(world, "other", "strong", "n2") == ([b"v"] if fact == LOST_LEAVES else None)
        world.crash("n2")
    world.restart("n1")
    world.restart("n2")
    world.run_until(lambda: not world.node("n2").local.standing.recovering)
    world.run(100)
    world.crash("n2")
    world.restart("n2")
    world.run(3_000)
    assert not world.voting
    world.run(DEAD_MS)
    down(world, "n1")
    assert get(world, "new", "strong", "n2") == [b"v"]


def with_lost_leaf():
    world = with_keys("strong", nodes=1)
    world.crash("n1")
    world.disk("n1")._platter_facts[LOST_LEAVES] = encode_leaves(leaf_set([leaf_of(b"k")]))
    world.restart("n1")
    world.run(1_000)
    return world


def test_a_loss_without_another_owner_fails_check_and_scans_until_it_is_waived():
    world = with_lost_leaf()
    assert "has lost the only copy" in finding(world).detail
    reply = world.wait(world.scan("n1")).result
    assert (
        isinstance(reply, Failed)
        and reply.cause == causes.ONLY_COPY_LOST
        and "n1" in reply.sentence
    )
    assert get(world, "other", "strong") == [b"v"]
    world.order("n1", WaiveVotes(1))
    world.run(100)
    assert finding(world).state == "OK" and world.wait(world.scan("n1")).result.rows


@BOTH_MODES
def test_a_scan_names_the_damaged_key_of_which_there_is_no_other_copy(mode):
    world = with_keys(mode, nodes=1)
    damage(world, "n1", "k", mode)
    assert "'k'" in world.wait(world.scan("n1")).result.message


@pytest.mark.parametrize("named", [False, True])
def test_a_partition_that_has_lost_its_only_copy_of_a_row_moves_after_a_waiver(named):
    world = with_keys("strong", nodes=1) if named else with_lost_leaf()
    if named:
        damage(world, "n1", "k", "strong")
    world.add("n2")
    world.run(2_000)
    world.reshape("n1", (ChangeKind.JOIN, "n2", ""))
    world.run_until(lambda: len(world.ring.moves) == 1, 120_000)
    world.run(20_000)
    assert len(world.ring.moves) == 1
    assert refusals.sentence_of(refusals.ONLY_COPY_DAMAGED) in str(
        [r.moves for r in world.ask("n1", Status(99, 500)).reports]
    )
    world.order("n1", WaiveVotes(1))
    world.run_until(lambda: not world.ring.moves, 120_000)


@BOTH_MODES
@pytest.mark.parametrize("current", [True, False])
def test_the_old_table_repairs_a_row_only_with_the_version_that_was_lost(mode, current):
    world = with_keys(mode, nodes=1)
    disk = world.disk("n1")
    old_table = CheckedRows(dict(disk.records), dict(disk.kept_registers))
    if not current:
        put(world, "k", "newer", mode)
    damage(world, "n1", "k", mode)
    world.run(2_000)
    world.node("n1").local.outbox.note(REBUILD_ID, b"id")
    world.run(2_000)
    disk.read_old_tables = lambda keys: EngineJob(old_table)
    readable_at = world.node("n1").local.wall
    world.run(DEAD_MS - 1_500)
    assert get(world, "k", mode) is None
    world.run(2 * DEAD_MS)
    assert bool(disk.fact(REPAIRED_ID)) == current
    if current and mode == "strong":
        assert time_to_wall(decode_register(disk.register(b"k")).promised.time) > readable_at
    assert get(world, "k", mode) == ([b"v"] if current else None)
    world.order("n1", WaiveVotes(1))
    world.run_until(lambda: disk.fact(REPAIRED_ID) == b"id")


def test_a_row_that_is_older_than_the_tree_is_a_loss():
    world = with_keys("strong")
    disk = world.disk("n2")
    old = disk.register(b"k")
    put(world, "k", "new", "strong")
    world.settle()
    disk.kept_registers[b"k"] = old
    world.order("n2", RunScrub(1))
    world.run(500)
    assert len(world.node("n2").local.standing.lost_votes) == 1
    world.run(DEAD_MS + 2_000)
    assert world.voting and b"new" in disk.register(b"k")


def test_after_a_rebuild_every_key_has_promised_the_present():
    """A row that had only promised may be gone, and no hash would show it."""
    world = with_keys("strong")
    local = world.node("n2").local
    rebuilt_at = local.wall
    world.disk("n2").health.rebuilds += 1
    world.run(500)
    assert time_to_wall(local.promises.forgotten(0).time) >= rebuilt_at


def test_a_node_that_restarts_often_still_scrubs_its_last_leaves(monkeypatch):
    monkeypatch.setattr(config, "SCRUB_SAVE_MS", 200)
    keys = sorted((f"k{n}" for n in range(30)), key=lambda key: leaf_of(key.encode()))
    world = with_keys("quorum", keys, settings=Settings(scrub_interval_ms=10_000))
    world.disk("n2").damage(keys[-1].encode())
    for _ in range(5):
        world.crash("n2")
        world.restart("n2")
        world.run(3_000)
    assert not world.disk("n2").damaged
