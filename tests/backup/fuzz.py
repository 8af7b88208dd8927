"""Seeded damage to backups: `python -m tests.backup.fuzz`."""

from __future__ import annotations

import io
import struct
import zlib
from hashlib import sha256
from random import Random, SystemRandom

import msgspec
from msgspec.structs import replace

from kvctl.backup.file import MAGIC, BackupCaches, BackupReader
from kvctl.client.errors import Invalid
from kvctl.scenarios.tools import SOURCE, file_of
from kvnode.protocol.backup.restores import BackupEntry, BackupValue
from tests.harness.kvctl.filefuzz import damaged


def read(data: bytes) -> list[BackupEntry]:
    """The entries of a backup. Raises `Invalid`."""
    return [entry for block in BackupReader(io.BytesIO(data), "f").blocks() for entry in block]


def random_entries(rng: Random) -> list[BackupEntry]:
    def value() -> BackupValue:
        return BackupValue(rng.randbytes(rng.randrange(9)), rng.getrandbits(40), rng.getrandbits(9))

    keys = sorted({rng.randbytes(rng.randint(1, 4)) for _ in range(rng.randrange(8))})
    return [
        BackupEntry(key, rng.choice((None, value())), (value(), value())[: rng.randint(1, 2)])
        for key in keys
    ]


def sealed(block: bytes, manifest: bytes) -> bytes:
    """A file of one block and a manifest, whose own checksums fit whatever they hold."""
    head = file_of([])[:16] + struct.pack(">II", len(block), zlib.crc32(block))
    return (
        head + block + manifest + struct.pack(">II8s", len(manifest), zlib.crc32(manifest), MAGIC)
    )


def fuzz_backup(seed: int) -> None:
    """A backup reads back as it was written, and a changed one is refused in one line."""
    rng = Random(seed)
    entries = random_entries(rng)
    whole = file_of(entries)
    assert read(whole) == entries, seed
    manifest = whole[whole.rindex(b'{"format"') : -16]
    block = zlib.compress(damaged(rng, msgspec.msgpack.encode(entries)))
    hashes = {rng.randrange(9): bytes(512)}
    leaves = zlib.compress(damaged(rng, msgspec.msgpack.encode([hashes, {3: rng.getrandbits(64)}])))
    told = {"leaves_bytes": len(leaves), "leaves_sha256": sha256(leaves).hexdigest()}
    caches = BackupCaches({rng.randrange(20): rng.getrandbits(40)}, rng.randrange(20))
    cluster_id = rng.randbytes(rng.choice((7, 8))).hex()
    source = replace(SOURCE, cluster_id=cluster_id, predecessors={"name:a": 1}, caches=caches)
    named = damaged(rng, msgspec.json.encode(msgspec.json.decode(manifest) | {"source": source}))
    text = msgspec.json.encode(msgspec.json.decode(manifest) | told)
    for data in (
        whole[: -16 - len(manifest)] + leaves + sealed(b"", text)[24:],
        whole[: -16 - len(manifest)] + sealed(b"", named)[24:],
        damaged(rng, whole),
        sealed(block, rng.choice((manifest, damaged(rng, manifest)))),
    ):
        try:
            assert read(data) == entries, seed
        except Invalid as error:
            assert "\n" not in error.message, seed


if __name__ == "__main__":
    first = SystemRandom().getrandbits(32)
    for number in range(first, first + 30_000):
        fuzz_backup(number)
    print(f"backups: seeds {first}..{first + 30_000} are read or refused")
