"""The file of a backup is whole, or is refused with the reason."""

from __future__ import annotations

import gzip
import stat
import struct
import zlib
from pathlib import Path

import pytest

from kvctl.backup.file import MAGIC, BackupCaches, new_backup, open_backup
from kvctl.client.errors import Invalid, KvError
from kvctl.scenarios.tools import SOURCE, file_of
from kvnode import config
from kvnode.protocol.backup.restores import BackupEntry, BackupValue
from tests.backup.fuzz import fuzz_backup, read, sealed

ENTRIES = [
    BackupEntry(b"cart", None, (BackupValue(b"milk", 0, 0), BackupValue(b"eggs", 4 << 40, 0))),
    BackupEntry(b"flags", BackupValue(b"\0\xff", 0, 42 << 8), ()),
    BackupEntry(b"hash", BackupValue(b"\x81\xc4\x01f\xc4\x01v", 0, 1), ()),
    BackupEntry(b"hidden", BackupValue(None, 0, 0), (BackupValue(b"stray", 0, 0),)),
]
FORMAT_1 = Path(__file__).with_name("format-1.kvbackup")


@pytest.fixture
def whole(monkeypatch: pytest.MonkeyPatch) -> bytes:
    """A backup of two blocks."""
    monkeypatch.setattr(config, "BACKUP_BLOCK_BYTES", 15)
    return file_of(ENTRIES)


@pytest.mark.parametrize("number", [1, 3, 4, 5])
def test_a_stored_backup_opens_in_every_release(number: int) -> None:
    with open_backup(str(FORMAT_1.with_name(f"format-{number}.kvbackup"))) as reader:
        assert [entry for block in reader.blocks() for entry in block] == ENTRIES
    counts = reader.manifest.counts
    assert (counts.keys, counts.strong_keys, counts.keys_with_expiry) == (4, 3, 1)
    assert (counts.value_bytes, counts.largest_pair_bytes) == (41, 11)
    assert bool(reader.manifest.source.incomplete) == (number == 4)
    source = reader.manifest.source
    if number == 5:
        assert (source.cluster_id, source.predecessors) == ("0123456789abcdef", {"name:sim": 7})
        assert source.caches == BackupCaches({15: 16_000_000}, 15)
    else:
        assert (source.cluster_id, source.predecessors, source.caches) == ("", {}, None)


def test_every_flipped_bit_is_noticed() -> None:
    whole = FORMAT_1.with_name("format-2-since.kvbackup").read_bytes()
    for bit in range(8 * len(whole)):
        changed = bytearray(whole)
        changed[bit // 8] ^= 1 << bit % 8
        with pytest.raises(Invalid, match="damaged"):
            read(bytes(changed))


def test_every_cut_is_noticed(whole: bytes) -> None:
    for length in range(1, len(whole)):
        with pytest.raises(Invalid, match=r"is cut off|is damaged"):
            read(whole[:length])


def test_a_missing_block_is_noticed(whole: bytes) -> None:
    second = 24 + int.from_bytes(whole[16:20])
    with pytest.raises(Invalid, match="its blocks are not those that its manifest names"):
        read(whole[:16] + whole[second:])


def test_a_newer_format_is_told_from_damage(whole: bytes) -> None:
    header = MAGIC + struct.pack(">I", 6)
    with pytest.raises(Invalid, match="has format 6; this kvctl reads format 5"):
        read(header + struct.pack(">I", zlib.crc32(header)) + whole[16:])


@pytest.mark.parametrize(
    ("data", "hint"),
    [(b"", ""), (b"hello", ""), (b"{}", "import"), (gzip.compress(b"{}", mtime=0), "import")],
)
def test_another_file_is_no_backup(data: bytes, hint: str) -> None:
    with pytest.raises(Invalid, match="is not a backup") as refused:
        read(data)
    assert hint in refused.value.hint


def test_a_block_is_not_unpacked_beyond_its_limit(whole: bytes, monkeypatch) -> None:
    monkeypatch.setattr(config, "BACKUP_BLOCK_BYTES_MAX", 1_000)
    block = zlib.compress(b"\x91\x93\xc4\x01k\x93\xc5\x27\x10" + bytes(10_000) + b"\0\0\x90")
    with pytest.raises(Invalid, match=r"block 1, at byte 16, cannot be read .*truncated"):
        read(sealed(block, whole[whole.rindex(b'{"format"') : -16]))


def test_a_backup_that_fails_leaves_the_old_file_and_no_other(tmp_path: Path) -> None:
    path = tmp_path / "b"
    with new_backup(path) as writer:
        writer.add(ENTRIES)
        writer.finish(SOURCE)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600

    with pytest.raises(KvError, match="a node died"), new_backup(path) as writer:
        raise KvError("a node died")

    assert list(tmp_path.iterdir()) == [path]
    assert read(path.read_bytes()) == ENTRIES


def test_random_backups_read_back_and_random_damage_is_refused() -> None:
    for seed in range(200):
        fuzz_backup(seed)
