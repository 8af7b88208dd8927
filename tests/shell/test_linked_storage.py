"""The files of a data directory may be symbolic links or bind mounts."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from kvnode import config
from kvnode.core.values.damage import REBUILD_ID, REPAIRED_ID
from kvnode.core.values.store import Aside
from kvnode.shell.rebuild.offline import readable_rows
from kvnode.shell.store import StoreFailed
from tests.harness.shell import rot
from tests.harness.shell.model import until
from tests.harness.shell.storage import delete, opened, replace, write
from tests.harness.shell.store import held
from tests.harness.source import ROOT

PARTS = [("sqlite", "table.db"), ("sqlite", "log.db"), ("rocksdb", "table.rocks")]


@pytest.fixture(autouse=True)
def every_turn_polls(monkeypatch):
    monkeypatch.setattr(config, "DISK_LOOK_S", 0)


def moved_away(name, part, folder):
    """A data directory with the key `old`, and the place on another disk to which a part has moved."""
    data, target = folder / "data", folder / "disk [2]" / "n1.part"
    with opened(name, data) as engine:
        engine.submit(2, {b"old": held(b"value")})
        write(engine, 3)
    target.parent.mkdir()
    (data / part).rename(target)
    return data, target


def linked(name, part, folder):
    data, target = moved_away(name, part, folder)
    (data / part).symlink_to(Path("..", target.parent.name, target.name))
    return data, target


def rebuild(engine):
    engine.health.report("disk I/O error")
    rot.flush(engine)
    assert engine.health.rebuilds and engine.get(b"old") and not engine.lost_storage()


@pytest.mark.parametrize("harm", [delete, replace])
@pytest.mark.parametrize(("name", "part"), PARTS)
def test_a_linked_part_is_served_until_its_target_is_lost(name, part, harm, tmp_path):
    data, target = linked(name, part, tmp_path)
    with opened(name, data) as engine:
        assert engine.get(b"old") and not engine.lost_storage()

        harm(target)

        with pytest.raises(StoreFailed, match=f"lost its storage: .*{part} was"):
            engine.durable()


@pytest.mark.parametrize("part", ["table.db", "log.db"])
def test_the_wal_beside_the_target_is_watched(part, tmp_path):
    data, target = linked("sqlite", part, tmp_path)
    with opened("sqlite", data) as engine:
        Path(f"{target}-wal").unlink()
        assert "n1.part-wal was deleted" in engine.lost_storage()


def test_a_rebuild_keeps_the_table_behind_its_link(tmp_path):
    data, target = linked("sqlite", "table.db", tmp_path)
    with opened("sqlite", data) as engine:
        rebuild(engine)
        assert Path(f"{target}.old1").exists()
        engine.submit(9, {}, Aside({}, {REPAIRED_ID: engine.fact(REBUILD_ID)}))
        until(engine, lambda: not Path(f"{target}.old1").exists())
    assert list(data.glob("table.db*")) == [data / "table.db"] and (data / "table.db").is_symlink()
    with opened("sqlite", data) as engine:
        assert engine.get(b"old")


@pytest.mark.parametrize("ending", ["new", "rebuilt"])
def test_a_rebuild_that_was_left_beside_the_link_begins_again(ending, tmp_path):
    data, target = linked("sqlite", "table.db", tmp_path)
    shutil.copy(target, data / f"table.db.{ending}")
    with opened("sqlite", data) as engine:
        rot.flush(engine)
        assert engine.health.rebuilds == 1 and engine.get(b"old")
    assert list(data.glob("table.db*")) == [data / "table.db"]


def test_salvage_reads_the_wal_beside_the_target(tmp_path):
    data, target = linked("sqlite", "table.db", tmp_path)
    crashed = tmp_path / "crashed"
    with opened("sqlite", data) as engine:
        engine.submit(2, {b"in the wal": held(b"value")})
        write(engine, 3)
        rot.flush(engine)
        subprocess.run(["cp", "-r", target.parent, crashed], check=True)
    link = tmp_path / "link"
    link.symlink_to(crashed / target.name)
    with readable_rows(link, tmp_path) as rows:
        assert b"in the wal" in [row[0] for row in rows]


def with_a_mounted_table(folder):
    """Runs in a mount namespace of its own."""
    config.DISK_LOOK_S = 0
    data, target = moved_away("sqlite", "table.db", Path(folder))
    (data / "table.db").touch()
    subprocess.run(["mount", "--bind", target, data / "table.db"], check=True)
    with opened("sqlite", data) as engine:
        rebuild(engine)
    assert (data / "table.db").samefile(target) and (data / "table.db.old1").exists()
    with opened("sqlite", data) as engine:
        assert engine.get(b"old") and not engine.health.damage and not engine.lost_storage()
        target.unlink()
        assert "table.db was deleted" in engine.lost_storage()


def test_a_mounted_table_is_rebuilt_in_place_and_its_deletion_is_noticed(tmp_path):
    unshare = ["unshare", "--map-root-user", "--mount"]
    if not shutil.which("unshare") or subprocess.run([*unshare, "true"], check=False).returncode:
        pytest.skip("needs a mount namespace")
    program = f"import {__name__} as test; test.with_a_mounted_table({str(tmp_path)!r})"
    subprocess.run([*unshare, sys.executable, "-c", program], cwd=ROOT, check=True, timeout=120)
