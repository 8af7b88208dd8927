"""Row files for tests of engines, and the fuzzer of their parser: `make fuzz` runs this module."""

from __future__ import annotations

import select
import time
from random import Random
from zlib import crc32

from kvnode.core.values.bulk import FileRequest, IncomingFile
from kvnode.core.values.contents import Contents
from kvnode.core.values.due import record_due, register_due
from kvnode.core.values.hashtree import LEAVES, leaf_of
from kvnode.core.values.rowfile import FileRows, check_file, encode_rows
from kvnode.core.values.store import Aside
from kvnode.protocol.ring import SLOTS
from tests.harness.shell.store import held, register


def incoming(data: bytes) -> IncomingFile:
    return IncomingFile(data, range(SLOTS), 1 << 62)


def file_of(records: dict, registers: dict | None = None) -> IncomingFile:
    blobs = {key: record.blob for key, record in records.items()}
    return incoming(encode_rows(FileRows(blobs, registers or {})))


def finished(engine, job):
    """The result of a job, with the engine tended as by the loop."""
    deadline = time.monotonic() + 20
    while job.result is None:
        assert time.monotonic() < deadline, "the job does not end"
        select.select([engine], [], [], 0.002)
        engine.durable()
    return job.result


def taken_in(engine, *files: IncomingFile):
    """What the engine hands back of these files."""
    return finished(engine, engine.take_in(files, direct=True, share=1))


def files_of(engine, bytes_max: int = 20_000, **more) -> list:
    """All that an engine holds, file by file."""
    files, leaf, after = [], 0, b""
    while leaf < LEAVES:
        request = FileRequest(
            runs=[(leaf, LEAVES)], end=LEAVES, after=after, bytes_max=bytes_max, **more
        )
        files.append(made := finished(engine, engine.make_file(request)))
        assert made.data, "the span cannot be read"
        leaf, after = made.leaf, made.after
    return files


def fuzz(seed: int) -> bool:
    """Change a file below its checksum. It is refused, or gives a store with an exact tree. True then."""
    rng = Random(seed)
    data = file_of(
        {b"a": held(b"1"), b"b": held(None)}, {b"c": register(b"2", 5, 1), b"d": register(None, 6)}
    ).data
    body = bytearray(data[4:])
    for _ in range(rng.randint(1, 3)):
        at = rng.randrange(len(body))
        body[at : at + rng.choice([0, 1, 1, 1, 9])] = rng.choice(
            [rng.randbytes(1)] * 9 + [b"\x91" * 5_000]
        )
    assert body == data[4:] or check_file(incoming(data[:4] + body), lambda: None) is None, seed
    rows = check_file(incoming(crc32(body).to_bytes(4) + body), lambda: None)
    if rows is not None:
        store = Contents()
        store.apply(rows.records, Aside({}, {}, rows.registers))
        assert not any(store.mend_leaf(leaf_of(key)) for key in rows.records | rows.registers), seed
        dues = [
            *map(record_due, rows.records.values()),
            *map(register_due, rows.registers.values()),
        ]
        assert all(0 <= due[1] < 1 << 63 for due in dues if due), seed
    return rows is not None


if __name__ == "__main__":
    print(f"{sum(map(fuzz, range(200_000)))} of 200000 changed row files were still valid")
