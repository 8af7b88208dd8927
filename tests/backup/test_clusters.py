"""A backup knows its cluster: chains, restores and retention never mix two of one name."""

from __future__ import annotations

from io import BytesIO
from pathlib import Path

import pytest
from msgspec.structs import replace

from kvctl.backup.annotations import cache_warning
from kvctl.backup.catalog import Catalog, ListedBackup, retention_cutoff
from kvctl.backup.chain import BackupChain
from kvctl.backup.create import ClusterSnapshot
from kvctl.backup.file import BackupCaches, BackupReader, BackupWriter
from kvctl.backup.restore import plan_restore, restore
from kvctl.client.errors import Refused
from kvctl.scenarios.tools import SOURCE, KvctlEnded
from kvnode.protocol.annotations import Annotate, Annotation
from kvnode.protocol.backup.restores import EndRestore
from kvnode.protocol.backup.snapshots import OpenSnapshot
from kvnode.protocol.caches import MEMCACHED_DATABASE, budget_name
from tests.backup.simulated import SimMembers
from tests.harness.sim.dialogue import ask
from tests.harness.sim.guarding import world_of

A, B, C, NO_ID = "a" * 16, "b" * 16, "c" * 16, "name:sim"
CACHES = BackupCaches({5: 4_000_000}, 5)


def listed(origin, *times, succeeds=None) -> list[ListedBackup]:
    """Full backups of a schedule."""
    backups = []
    for time in times:
        cluster_id = "" if origin == NO_ID else origin
        source = replace(SOURCE, taken_ms=time, cluster_id=cluster_id, predecessors=succeeds or {})
        backup = ListedBackup(Path(), source, f"{time}{origin}", "", 1)
        backups.append(backup._replace(path=Path(backup.scheduled_name)))
    return backups


def times(backups) -> list[int]:
    return sorted(backup.taken_ms for backup in backups)


@pytest.mark.parametrize("lost", [A, NO_ID])
def test_the_operator_chooses_between_clusters_until_one_succeeds_the_other(lost):
    backups = listed(lost, 1, 2, 3) + listed(B, 4, 5)
    assert times(Catalog(backups).candidates()) == [3, 5]
    assert times(Catalog(backups).candidates(2)) == [2, 5]

    restored = Catalog(backups + listed(B, 7, succeeds={lost: 6}))
    assert times(restored.candidates()) == [7]
    assert times(restored.candidates(2)) == [2]
    assert times(restored.candidates(5)) == [3, 5], "the new cluster was still empty then"


def test_a_cluster_that_lives_on_beside_its_copy_is_not_succeeded():
    catalog = Catalog(listed(A, 1, 2, 4) + listed(B, 5, succeeds={A: 3}))
    assert times(catalog.candidates()) == [4, 5]
    assert not catalog.removable(B, 100, bool)


def test_a_successor_is_chosen_even_if_its_clocks_are_behind():
    assert times(Catalog(listed(A, 9) + listed(B, 2, succeeds={A: 9})).candidates()) == [2]


@pytest.mark.parametrize("lost", [A, NO_ID])
def test_retention_leaves_the_last_good_chain_of_every_cluster(lost):
    backups = listed(lost, 1, 2, 3) + listed(B, 4, 5)
    assert times(Catalog(backups).removable(B, 100, bool)) == [4]

    catalog = Catalog(backups + listed(B, 7, succeeds={lost: 6}) + listed(C, 9, succeeds={B: 8}))
    assert times(catalog.removable(C, 100, bool)) == [1, 2, 4, 5]
    assert times(catalog.removable(C, 100, lambda backup: backup.taken_ms != 3)) == [1, 4, 5]


def test_a_schedule_continues_only_its_own_clusters_chain():
    catalog = Catalog(listed(A, 1) + listed(NO_ID, 2))
    assert catalog.next_base(A, 0).taken_ms == 1
    assert catalog.next_base(B, 0) is None


def test_one_wrong_clock_expires_nothing_early():
    assert retention_cutoff(10, 9_999, [100, 100, 9_999]) == 90
    assert retention_cutoff(10, 100, [9_999] * 3) == 90
    assert retention_cutoff(10, 9_999, [0, 0, 9_999]) < 0
    assert retention_cutoff(None, 100, [100]) == 0


def taken(world, before=len, **fields) -> BackupChain:
    file = BytesIO()
    writer = BackupWriter(file)
    with ClusterSnapshot(SimMembers(world, before)) as snapshot:
        for entries in snapshot.entries():
            writer.add(entries)
        writer.finish(replace(snapshot.source(10_000), **fields), snapshot.leaves)
        snapshot.note_finished()
    world.run(100)
    return BackupChain([BackupReader(file, "file")])


def follow(world, chain) -> None:
    with ClusterSnapshot(SimMembers(world)) as snapshot:
        snapshot.follow(chain)


def load(world, chain, before=len) -> list[str]:
    """Restore a chain, and return the warnings."""
    members, warnings = SimMembers(world, before), []
    restore(members, plan_restore(members, chain.manifest, warn=warnings.append), chain.blocks())
    return warnings


def declare(world, values) -> None:
    entries = tuple(Annotation(1, name, value) for name, value in values.items())
    SimMembers(world).ask(lambda rid, _: Annotate(rid, entries), world.nodes, 5)


@pytest.fixture
def shop():
    world = world_of(3)
    declare(world, {budget_name(5): 4_000_000, MEMCACHED_DATABASE: 5, "maintenance:n1:0": 1})
    ask(world, "n1", "SET cart milk")
    return world


def test_a_chain_does_not_continue_in_another_cluster(shop):
    follow(shop, taken(shop))
    with pytest.raises(Refused, match=f"is a backup of cluster sim .id {A}., not of"):
        follow(shop, taken(shop, cluster_id=A))


@pytest.mark.parametrize("proof", ["time", "versions"])
def test_a_cluster_records_that_a_file_without_an_id_is_its_own(shop, proof):
    old = taken(shop, cluster_id="")
    if proof == "time":
        ask(shop, "n1", "SET cart eggs")
        shop.run(100)
    else:
        assert not taken(shop).manifest.source.succeeds(old.manifest.source)
    follow(shop, old)
    assert taken(shop).manifest.source.succeeds(old.manifest.source)


def test_equal_keys_do_not_make_a_file_without_an_id_a_clusters_own(shop):
    old, world = taken(shop, cluster_id=""), world_of(3)
    load(world, old)
    world.run(2_000)
    with pytest.raises(Refused, match="has no cluster id"):
        follow(world, old)


@pytest.mark.parametrize("last", [Annotate, EndRestore])
def test_a_restore_installs_caches_and_succession_before_any_node_serves(shop, last):
    chain, world = taken(shop, cluster_id=A), world_of(3)

    def end_kvctl(requests):
        if isinstance(requests["n1"], last):
            if last is Annotate:
                world.order("n1", requests["n1"])
            raise KvctlEnded

    def check(requests):
        if isinstance(requests["n1"], EndRestore):
            assert [node.local.caches.memcached_db for node in world.nodes.values()] == [5] * 3

    with pytest.raises(KvctlEnded):
        load(world, chain, end_kvctl)
    with pytest.raises(Refused, match="is not finished"):
        taken(world)
    assert load(world, chain, check) == []

    source = taken(world).manifest.source
    assert source.caches == CACHES and source.succeeds(chain.manifest.source)
    assert "maintenance" not in str(world.node("n1").node.report().annotations)


def test_a_backup_that_begins_as_a_restore_ends_has_its_declarations(shop):
    chain, world = taken(shop), world_of(3)

    def restore_first(requests):
        if isinstance(requests.get("n1"), OpenSnapshot):
            load(world, chain)

    assert taken(world, restore_first).manifest.source.caches == CACHES


@pytest.mark.parametrize(("db", "budget", "left"), [(7, 2_000_000, {7: 2_000_000}), (5, 0, {})])
def test_a_cluster_keeps_its_own_declarations_and_removals(shop, db, budget, left):
    world = world_of(3)
    declare(world, {budget_name(db): budget})
    (warning,) = load(world, taken(shop))
    assert "keeps its own caches" in warning and "database 5 with 4,000,000 bytes" in warning
    assert taken(world).manifest.source.caches == BackupCaches(left, 0)


def test_a_restore_of_an_older_file_warns_of_its_caches(shop):
    assert "kvctl cache set" in cache_warning(SOURCE, SimMembers(shop).look())
