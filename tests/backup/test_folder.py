"""A schedule keeps chains of backups, and removes only what is its own and no longer needed."""

import errno
import os
from contextlib import suppress
from random import Random

import pytest

from kvctl.backup.chain import open_chain
from kvctl.backup.file import BackupBase, BackupLeaves, BackupSource, new_backup, open_backup
from kvctl.backup.folder import BackupSchedule, backup_at, locked
from kvctl.cli.line.words import Usage, moment_ms
from kvctl.client.errors import Invalid, KvError, Refused
from kvnode import config
from kvnode.protocol.backup.restores import BackupEntry, BackupValue

KEEP = 10


@pytest.fixture(autouse=True)
def short_chains(monkeypatch):
    monkeypatch.setattr(config, "BACKUP_CHAIN_MAX", 4)
    monkeypatch.setattr(os, "fsync", lambda _: None)


def write(path, since, now, cluster="shop"):
    base = None
    if since:
        with open_backup(str(since)) as reader:
            base = BackupBase(since.name, reader.identity)
    source = BackupSource(
        cluster=cluster, taken_ms=now, version="", max_pair_bytes=9, nodes=(), absent=()
    )
    with new_backup(path) as writer:
        writer.add([BackupEntry(b"k", BackupValue(b"v", 0, 0), ())])
        writer.finish(source, BackupLeaves({}, {}), base)


def schedule(folder, cluster="shop"):
    return BackupSchedule(folder, cluster, KEEP, lambda _: None)


def add(folder, now, cluster="shop"):
    return schedule(folder, cluster).add(lambda path, since: write(path, since, now, cluster), now)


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
        schedule(tmp_path).prune(now)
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
    assert schedule(tmp_path).prune(1_000) == [own[3], own[2]]
    assert verified_time(tmp_path / "manual") == 50
    with pytest.raises(Invalid, match="several clusters"):
        backup_at(tmp_path, None, print)


def test_the_last_good_chain_stays_however_old_and_a_damaged_one_is_not_continued(tmp_path):
    own = [add(tmp_path, now) for now in range(10)]
    flip(own[8], 30)
    assert schedule(tmp_path).prune(1_000) == own[3::-1]
    assert verified_time(own[7]) == 7
    assert "-full-" in add(tmp_path, 10).name


def test_a_file_that_is_unreadable_for_a_while_keeps_its_base(tmp_path):
    own = [add(tmp_path, now) for now in range(6)]
    flip(own[1], -1)
    assert not schedule(tmp_path).prune(KEEP + 3)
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
                schedule(tmp_path).prune(now)
        assert verified_time(last) in [verified_time(path) for path in tmp_path.glob("*.kvbackup")]


def test_a_directory_has_one_schedule(tmp_path):
    with locked(tmp_path), pytest.raises(Refused, match="another process"), locked(tmp_path):
        pass


def test_a_moment_is_a_date_or_a_time_ago():
    assert moment_ms("1970-01-01T01:00:01+01:00") == moment_ms("19700101T000001.000Z") == 1_000
    for wrong in "", "yesterday", "1405", "14:05", "2030-13-01":
        with pytest.raises(Usage, match="not a time"):
            moment_ms(wrong)
