"""A chain has what a whole backup of its last moment has, and costs by what has changed."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from kvctl.backup.chain import BackupChain, dependents, open_chain
from kvctl.backup.create import ClusterSnapshot
from kvctl.client.errors import Invalid, Refused
from kvctl.scenarios.tools import extended
from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.consensus import decode_register
from kvnode.core.values.hashtree import leaf_of
from kvnode.core.values.leafsets import each_leaf
from kvnode.protocol.messages import ChangeKind, Written
from kvnode.protocol.types import decode_record
from kvnode.sim.world.world import World
from tests.backup.simulated import SimMembers, back_up, rows_sent, values_of
from tests.harness.sim.dialogue import ask, send
from tests.harness.sim.guarding import world_of

HERE = Path(__file__).parent
OLD = {f"k{n:02}": ["old"] for n in range(40)}


def take(world: World, chain: BackupChain | None = None) -> BackupChain:
    with ClusterSnapshot(SimMembers(world)) as snapshot:
        return extended(chain, snapshot)


def entries(chain: BackupChain) -> list:
    return [entry for block in chain.blocks() for entry in block]


def filled(world: World) -> World:
    for key in list(OLD)[::2]:
        world.put(key, "old", "n1")
    ask(world, "n1", *(f"SET {key} old" for key in list(OLD)[1::2]))
    world.run(200)
    return world


def test_each_value_travels_once_and_then_only_what_has_changed() -> None:
    world = filled(world_of(5))
    chain = take(world)
    assert rows_sent(world) == len(OLD)
    world.wait(world.put("k00", "new", "n1"))
    ask(world, "n1", "SET k01 new", "SET more new")
    world.run(200)

    chain = take(world, take(world, chain))

    assert rows_sent(world) == len(OLD) + 3
    assert [file.manifest.counts.keys for file in chain.files] == [len(OLD), 3, 0]
    assert values_of(entries(chain)) == OLD | {key: ["new"] for key in ("k00", "k01", "more")}
    assert chain.manifest.counts == take(world).manifest.counts


def test_a_key_stays_deleted_after_its_tombstone_is_reaped() -> None:
    world = filled(world_of(3, Settings(grace_ms=1_000)))
    chain = take(world)
    ask(world, "n1", "DEL k01")
    world.run_until(lambda: not any(world.disk(n).register(b"k01") for n in world.names), 120_000)

    assert values_of(entries(take(world, chain))).keys() == OLD.keys() - {"k01"}


def test_a_version_that_is_older_than_the_last_backup_comes_late() -> None:
    world = filled(world_of(5))
    stranger = world.stranger("k00")
    world.partition([stranger], [name for name in world.names if name != stranger])
    world.run(3_000)
    assert isinstance(world.wait(world.put("k00", "late", stranger, w=1)).result, Written)
    world.crash(stranger)
    chain = take(world)
    assert values_of(entries(chain)) == OLD
    world.restart(stranger)
    world.heal()
    world.converge()

    assert "late" in values_of(entries(take(world, chain)))["k00"]


def test_a_hint_counts_although_no_leaf_has_changed() -> None:
    world = filled(world_of(5))
    chain, owners = take(world), world.owners("k00")
    world.partition(owners, [name for name in world.names if name not in owners])
    world.run(3_000)
    world.wait(world.put("k00", "hinted", world.stranger("k00")))

    assert "hinted" in values_of(entries(take(world, chain)))["k00"]


def test_a_move_and_a_refill_change_no_record() -> None:
    world = filled(world_of(3))
    chain = take(world)
    world.add("n4")
    world.run(2_000)
    world.reshape("n1", (ChangeKind.JOIN, "n4", ""))
    chain = take(world, chain)
    world.run_until(lambda: world.shaped)
    world.wipe("n1")
    world.restart("n1")
    world.run(100)
    chain = take(world, chain)
    world.converge()
    chain = take(world, chain)

    assert values_of(entries(chain)) == OLD
    assert all(f.manifest.counts.keys == f.manifest.counts.strong_keys for f in chain.files[1:])


def test_a_value_that_has_expired_in_an_unchanged_leaf_is_left_out() -> None:
    world = world_of(3)
    world.wait(world.put("cart", "milk", "n1", siblings=True))
    world.wait(world.put("cart", "eggs", "n2", siblings=True, ttl_ms=500))
    chain = take(world)
    world.run(600)

    chain = take(world, chain)

    assert chain.last.manifest.counts.keys == 0
    assert values_of(entries(chain)) == {"cart": ["milk"]}


def test_a_leaf_with_an_intent_is_read_again() -> None:
    """Its transaction may have been committed in another leaf."""
    world = world_of(3)
    send(world.node("n1").door.connect(), "MSET a new b new")

    def locked(node: str) -> bool:
        value = decode_register(world.disk(node).register(b"b")).value
        return bool(value and decode_record(value)[0].intent)

    world.run_until(lambda: locked("n2") and locked("n3"))
    world.crash("n1")
    world.run(50)

    chain = take(world, take(world))

    assert leaf_of(b"b") in each_leaf(chain.last.leaves().replaced)
    assert entries(chain) == back_up(world)


def test_a_chain_of_format_2_opens_in_every_release_under_any_names(tmp_path: Path) -> None:
    last = shutil.copy(HERE / "format-2-since.kvbackup", tmp_path)
    with pytest.raises(Invalid, match=r"since format-2\.kvbackup: No such file"), open_chain(last):
        pass
    shutil.copy(HERE / "format-1.kvbackup", tmp_path / "format-2.kvbackup")
    with pytest.raises(Invalid, match="replaced by another backup"), open_chain(last):
        pass
    shutil.copy(HERE / "format-2.kvbackup", tmp_path / "renamed")
    with open_chain(last) as chain:
        assert values_of(entries(chain)) == {"added": ["2"], "changed": ["2"], "same": ["1"]}


def test_it_refuses_where_the_changes_cannot_be_known(monkeypatch) -> None:
    with (
        open_chain(str(HERE / "format-1.kvbackup")) as chain,
        pytest.raises(Refused, match="older release"),
    ):
        chain.hashes()
    with open_chain(str(HERE / "format-2-since.kvbackup")) as chain:
        source = chain.last.manifest.source
        with pytest.raises(Refused, match="not of other"):
            chain.check_successor("other", source.taken_ms)
        with pytest.raises(Refused, match="ahead of the cluster's clocks"):
            chain.check_successor(source.cluster, source.taken_ms - 1)
        monkeypatch.setattr(config, "BACKUP_CHAIN_MAX", 2)
        with pytest.raises(Refused, match="a chain of 2 files"):
            chain.hashes()


def test_the_backups_that_depend_on_a_file_are_found_beside_it():
    assert dependents(HERE / "format-2.kvbackup") == ["format-2-since.kvbackup"]
    for name in ("format-2-since.kvbackup", "format-1.kvbackup", "test_chain.py", "missing"):
        assert dependents(HERE / name) == []
