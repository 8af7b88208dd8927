"""A schedule keeps chains of backups, and removes only what is its own and no longer needed."""

import errno
import os
from contextlib import suppress
from random import Random

import pytest
from msgspec.structs import replace

from kvctl.backup.chain import open_chain
from kvctl.backup.file import BackupBase, BackupLeaves, BackupSource, new_backup, open_backup
from kvctl.backup.folder import (
    BackupSchedule,
    backup_at,
    check_empty_choice,
    keep_foreign_backup,
    locked,
)
from kvctl.cli.line.words import Usage, moment_ms
from kvctl.client.errors import Invalid, KvError, Refused
from kvnode import config
from kvnode.protocol.backup.restores import BackupEntry, BackupValue

KEEP = 10


@pytest.fixture(autouse=True)
def short_chains(monkeypatch):
    monkeypatch.setattr(config, "BACKUP_CHAIN_MAX", 4)
    monkeypatch.setattr(os, "fsync", lambda _: None)


def write(path, since, now, cluster="shop", keys=(b"k",), **fields):
    base = None
    if since:
        with open_backup(str(since)) as reader:
            base = BackupBase(since.name, reader.identity)
    source = BackupSource(
        cluster=cluster, taken_ms=now, version="", max_pair_bytes=9, nodes=(), absent=()
    )
    source = replace(source, **{"cluster_id": id_of(cluster)} | fields)
    with new_backup(path) as writer:
        writer.add([BackupEntry(key, BackupValue(b"v", 0, 0), ()) for key in keys])
        writer.finish(source, BackupLeaves({}, {}), base)


def id_of(cluster):
    return cluster.encode().hex().zfill(16)


def prune(folder, now):
    return BackupSchedule(folder, print).prune(id_of("shop"), now - KEEP)


def add(folder, now, cluster="shop", **fields):
    def take(path, since):
        write(path, since, now, cluster, **fields)

    origin = fields.get("cluster_id", id_of(cluster)) or f"name:{cluster}"
    return BackupSchedule(folder, print).add(take, origin, now - KEEP)


def verified_time(path):
    with open_chain(str(path)) as chain:
        assert list(chain.blocks())
        return chain.manifest.source.taken_ms


def flip(path, at):
    data = bytearray(path.read_bytes())
    data[at] ^= 1
    path.write_bytes(data)


def test_every_time_of_the_period_can_be_restored_and_older_chains_go(tmp_path):
    for now in range(30):
        add(tmp_path, now)
        prune(tmp_path, now)
    assert sorted(map(verified_time, tmp_path.iterdir())) == list(range(16, 30))
    assert len(list(tmp_path.glob("*-full-*"))) == 4
    assert verified_time(backup_at(tmp_path, 21, print)) == 21
    assert verified_time(backup_at(tmp_path, None, print)) == 29
    with pytest.raises(Invalid, match="no backup that old"):
        backup_at(tmp_path, 15, print)


def test_files_of_others_stay_with_all_that_they_need(tmp_path):
    own = [add(tmp_path, now) for now in range(8)]
    write(tmp_path / "manual", own[1], 50)
    write(own[0].with_name(own[0].name.replace("1970", "1971")), None, 1)
    add(tmp_path, 0, "another")
    (tmp_path / "notes.txt").write_text("mine")
    assert prune(tmp_path, 1_000) == [own[3], own[2]]
    assert verified_time(tmp_path / "manual") == 50
    with pytest.raises(Invalid, match="several clusters"):
        backup_at(tmp_path, None, print)


def test_the_last_good_chain_stays_however_old_and_a_damaged_one_is_not_continued(tmp_path):
    own = [add(tmp_path, now) for now in range(10)]
    flip(own[8], 30)
    assert prune(tmp_path, 1_000) == own[3::-1]
    assert verified_time(own[7]) == 7
    assert "-full-" in add(tmp_path, 10).name


def test_a_file_that_is_unreadable_for_a_while_keeps_its_base(tmp_path):
    own = [add(tmp_path, now) for now in range(6)]
    flip(own[1], -1)
    assert not prune(tmp_path, KEEP + 3)
    flip(own[1], -1)
    assert verified_time(own[3]) == 3


@pytest.mark.parametrize("seed", range(5))
def test_a_failure_at_any_step_leaves_only_backups_that_can_be_restored(
    seed, tmp_path, monkeypatch
):
    rng, last = Random(seed), add(tmp_path, 0)

    def failing(call):
        def maybe(*args, **options):
            if rng.random() < 0.1:
                raise OSError(errno.ENOSPC, "No space left on device")
            return call(*args, **options)

        return maybe

    for now in range(1, 40):
        with locked(tmp_path), monkeypatch.context() as patch:
            assert [path.name for path in tmp_path.glob(".*")] == [".kvctl-lock"]
            for name in "fsync", "replace", "unlink":
                patch.setattr(os, name, failing(getattr(os, name)))
            with suppress(KvError, OSError):
                last = add(tmp_path, now)
            with suppress(OSError):
                prune(tmp_path, now)
        assert verified_time(last) in [verified_time(path) for path in tmp_path.glob("*.kvbackup")]


def manifest_of(path):
    with open_backup(str(path)) as reader:
        return reader.manifest


def test_several_clusters_are_listed_with_the_keys_of_their_whole_chains(tmp_path):
    first = add(tmp_path, 1)
    last = add(tmp_path, 2, keys=())
    new = add(tmp_path, 3, keys=(), cluster_id="")
    with pytest.raises(Invalid) as refused:
        backup_at(tmp_path, None, print)
    assert refused.value.message.splitlines()[1:] == [
        f"  shop (id {id_of('shop')}), 1 key as of 1970-01-01T00:00:00.002Z: {last}",
        f"  shop (no id), 0 keys as of 1970-01-01T00:00:00.003Z: {new}",
    ]
    first.unlink()
    with pytest.raises(Invalid, match="a damaged chain as of"):
        backup_at(tmp_path, None, print)


def test_an_empty_backup_is_not_restored_in_silence(tmp_path):
    warnings = []
    empty = manifest_of(add(tmp_path, 50, keys=()))
    check_empty_choice(tmp_path, empty, pytest.fail)
    earlier = add(tmp_path, 1)
    check_empty_choice(tmp_path, empty, warnings.append)
    assert "has no keys, but earlier ones have" in warnings[0]

    without_id = replace(empty, source=replace(empty.source, cluster_id=""))
    with pytest.raises(Invalid, match="may be from another cluster"):
        check_empty_choice(tmp_path, without_id, print)
    flip(earlier, -1)
    with pytest.raises(Invalid, match="may be from another cluster"):
        check_empty_choice(tmp_path, empty, print)


def test_an_empty_new_cluster_does_not_replace_the_file_of_a_lost_one(tmp_path):
    nightly = tmp_path / "nightly.kvbackup"
    write(nightly, None, 1)
    assert not keep_foreign_backup(nightly, manifest_of(add(tmp_path, 2, keys=())))
    kept = keep_foreign_backup(nightly, manifest_of(add(tmp_path, 3, keys=(), cluster_id="b" * 16)))
    assert kept != nightly and verified_time(kept) == 1


def test_a_directory_has_one_schedule(tmp_path):
    with locked(tmp_path), pytest.raises(Refused, match="another process"), locked(tmp_path):
        pass


def test_a_moment_is_a_date_or_a_time_ago():
    assert moment_ms("1970-01-01T01:00:01+01:00") == moment_ms("19700101T000001.000Z") == 1_000
    for wrong in "", "yesterday", "1405", "14:05", "2030-13-01":
        with pytest.raises(Usage, match="not a time"):
            moment_ms(wrong)
