"""The exporter: a thread that reads spans of the ring into row files.

Promises: each key is as it was at the request, or later; each row has passed its checksum, and the
keys of the others are named. So are leaves that do not add up (`leafcheck.py`).
Never: writes, or looks into a memtable outside the loop.
"""

from __future__ import annotations

import time
from bisect import bisect_left
from collections.abc import Callable, Iterator
from contextlib import closing
from heapq import merge
from operator import itemgetter
from queue import SimpleQueue
from threading import Event, Thread

from msgspec.structs import replace

from kvnode import config
from kvnode.core.values.bulk import EngineJob, FileRequest, MadeFile
from kvnode.core.values.hashtree import HashTree
from kvnode.core.values.rowfile import SpanRow, build_file
from kvnode.shell.bulk.leafcheck import LeafCheck
from kvnode.shell.bulk.resting import Resting
from kvnode.shell.disk.format import Damaged, decode_register_row, record_in
from kvnode.shell.disk.keyfilter import KeyFilter
from kvnode.shell.disk.memtable import Memtable
from kvnode.shell.sqlite.layers import UNUSABLE
from kvnode.shell.sqlite.table import Table


class Unflushed:
    """What the memtables hold of some leaves. An empty row was dropped."""

    def __init__(self, memtables: tuple[Memtable, ...], start: int, end: int) -> None:
        """`memtables`: the oldest first."""
        self.records: dict[bytes, bytes] = {}
        self.registers: dict[bytes, bytes] = {}
        self.places: set[tuple[int, bytes]] = set()
        span = range(start, end)
        for memtable in memtables:
            leaves = memtable.leaves
            few = len(leaves) < len(span)
            for leaf in filter(span.__contains__, leaves) if few else leaves.keys() & span:
                for key in memtable.keys_in(leaf):
                    self.places.add((leaf, key))
                    if (held := memtable.records.get(key)) is not None:
                        self.records[key] = held.blob
                    if (register := memtable.registers.get(key)) is not None:
                        self.registers[key] = register


ExportJob = tuple[FileRequest, Unflushed, LeafCheck | None, EngineJob[MadeFile]]


class Exporter(Thread):
    """Makes one file after another. It starts with the first."""

    def __init__(self, open_table: Callable[[], Table], key_filter: KeyFilter) -> None:
        """`key_filter`: the live one, which loses no key that has a row."""
        super().__init__(name="exporter", daemon=True)
        self._open_table = open_table
        self._key_filter = key_filter
        self._jobs: SimpleQueue[ExportJob | None] = SimpleQueue()
        self._stopping = Event()

    def make_file(
        self, request: FileRequest, memtables: tuple[Memtable, ...], tree: HashTree | None
    ) -> EngineJob[MadeFile]:
        """Begin a file, whose rows are compared with the tree if one is given. Called by the loop."""
        start = request.runs[0][0]
        if any(len(memtable.leaves) > config.FILE_LEAVES_MAX for memtable in memtables):
            end = min(request.end, start + config.FILE_LEAVES_MAX)
            runs = [(first, min(last, end)) for first, last in request.runs if first < end]
            request = replace(request, runs=runs, end=end)
        job: EngineJob[MadeFile] = EngineJob()
        check = None if tree is None else LeafCheck(tree, request, self._key_filter)
        self._jobs.put((request, Unflushed(memtables, start, request.end), check, job))
        if self.ident is None:
            self.start()
        return job

    @property
    def died(self) -> bool:
        """Whether a bug has ended the thread."""
        return self.ident is not None and not self.is_alive()

    def stop(self, seconds: float) -> bool:
        """End the thread. False if that did not happen in time."""
        self._stopping.set()
        self._jobs.put(None)
        if self.is_alive():
            self.join(seconds)
        return not self.is_alive()

    def run(self) -> None:
        """Make files until told to stop."""
        while (work := self._jobs.get()) is not None:
            request, unflushed, check, job = work
            if self._stopping.is_set():
                job.result = MadeFile(data=b"")
                continue
            try:
                job.result = self._read(request, unflushed, check, job)
            except UNUSABLE:
                job.result = MadeFile(data=b"")

    def _read(
        self,
        request: FileRequest,
        unflushed: Unflushed,
        check: LeafCheck | None,
        job: EngineJob[MadeFile],
    ) -> MadeFile:
        rest = Resting(self._stopping, lambda: job.share)
        until = time.monotonic() + config.FILE_S_MAX

        def go_on() -> bool:
            rest()
            return time.monotonic() < until

        with closing(self._open_table()) as table:
            rows = _newest(table, self._key_filter, request, unflushed)
            if check is not None:
                rows = check.passing(rows)
            if not request.records:
                rows = ((leaf, key, b"", register) for leaf, key, _, register in rows)
            try:
                made = build_file(request, rows, go_on)
            except UNUSABLE as error:
                raise table.broken(error) from error
        return made if check is None else replace(made, suspect=check.suspect(made, rest))


def _newest(
    table: Table, keys: KeyFilter, request: FileRequest, unflushed: Unflushed
) -> Iterator[SpanRow]:
    """The rows of a request in the order of their places, those of the memtables over the table's."""
    places, after, last = sorted(unflushed.places), request.after, b""
    records, registers = unflushed.records, unflushed.registers
    for start, end in request.runs:
        rows = table.span_rows(start, end, after, keys)
        fresh = places[
            bisect_left(places, (start, after + b"\0")) : bisect_left(places, (end, b""))
        ]
        if fresh:
            rows = merge(rows, [(*place, None, None) for place in fresh], key=itemgetter(0, 1))
        after = b""
        for leaf, key, record_row, register_row in rows:
            if key == last:
                continue
            last, record, register = key, records.get(key), registers.get(key)
            if record is register is record_row is register_row is None:
                yield leaf, key, None, None  # the index names it: the key in its row is damaged
                continue
            if record is None:
                record = b"" if record_row is None else _sound(record_in, key, record_row)
            if not request.registers:
                register = b""
            elif register is None:
                register = (
                    b"" if register_row is None else _sound(decode_register_row, key, register_row)
                )
            yield leaf, key, record, register


def _sound(decode: Callable[[bytes, bytes], bytes], key: bytes, row: bytes) -> bytes | None:
    try:
        return decode(key, row)
    except Damaged:
        return None
