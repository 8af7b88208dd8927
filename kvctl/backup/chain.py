"""A chain: a whole backup, and the incremental ones that follow it.

Promises: its blocks are those that a whole backup of its last moment would have. A file is taken as a base
only if its manifest is the one that was named. Never: holds more than one block of each file.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property
from itertools import chain
from operator import attrgetter
from pathlib import Path

from msgspec.structs import replace

from kvctl.backup.entries import unexpired
from kvctl.backup.file import (
    BackupBase,
    BackupCounts,
    BackupReader,
    BlockCutter,
    Manifest,
    open_backup,
)
from kvctl.client.errors import Invalid, KvError, Refused
from kvctl.output import show, utc
from kvnode import config
from kvnode.core.values.hashtree import LEAVES, leaves_of
from kvnode.core.values.leafsets import LeafHashes, each_leaf, overlay
from kvnode.protocol.backup.restores import BackupEntry

WHOLE = "take a full backup, without --since"


class BackupChain:
    """The files of a backup, the whole one first. A whole backup is a chain of one."""

    def __init__(self, files: Sequence[BackupReader]) -> None:
        self.files = files
        self.last = files[-1]

    @cached_property
    def manifest(self) -> Manifest:
        """The manifest of all files together. Of several files, this reads every block."""
        if len(self.files) == 1:
            return self.last.manifest
        counts = BackupCounts()
        for block in self.blocks():
            counts.add(block)
        return replace(self.last.manifest, counts=counts, sha256=self.last.identity)

    def blocks(self) -> Iterator[list[BackupEntry]]:
        """All keys in byte order. Raises `Invalid`, at the latest after the last block."""
        if len(self.files) == 1:
            yield from self.last.blocks()
            return
        newest = bytearray(LEAVES)
        for number, file in enumerate(self.files[1:], 1):
            for leaf in each_leaf(file.leaves().replaced):
                newest[leaf] = number
        parts = [self._entries(number, newest) for number in range(len(self.files))]
        cutter = BlockCutter()
        yield from cutter.add(heapq.merge(*parts, key=attrgetter("key")))
        yield from cutter.rest()

    def _entries(self, number: int, newest: bytearray) -> Iterator[BackupEntry]:
        """What is left of one file. `newest`: leaf -> the last file that has replaced it."""
        wall = self.last.manifest.source.taken_ms
        for block in self.files[number].blocks():
            for entry, leaf in zip(block, leaves_of([entry.key for entry in block]), strict=True):
                if newest[leaf] == number and (left := unexpired(entry, wall)) is not None:
                    yield left

    def hashes(self) -> LeafHashes:
        """The leaves from which the next backup starts. Raises `Refused` if there can be none."""
        if self.last.manifest.source.incomplete:
            raise Refused(f"{self.last.name} is incomplete", WHOLE)
        if not self.last.manifest.leaves_bytes:
            raise Refused(
                f"{self.last.name} is from an older release, and has no hashes to compare", WHOLE
            )
        if len(self.files) >= config.BACKUP_CHAIN_MAX:
            raise Refused(
                f"{self.last.name} ends a chain of {len(self.files)} files, which is the limit",
                WHOLE,
            )
        return self.leaf_hashes()

    def leaf_hashes(self) -> LeafHashes:
        """The leaves of its last moment. Raises `Invalid`."""
        hashes = self.files[0].leaves().hashes
        for file in self.files[1:]:
            leaves = file.leaves()
            overlay(hashes, leaves.hashes, leaves.replaced)
        return hashes

    def check_successor(self, cluster: str, wall_ms: int) -> None:
        """Raise `Refused` unless a backup with this cluster's name and this moment may follow."""
        name, source = self.last.name, self.last.manifest.source
        if cluster != source.cluster:
            raise Refused(
                f"{name} is a backup of cluster {show(source.cluster)}, not of {show(cluster)}",
                WHOLE,
            )
        if wall_ms < source.taken_ms:
            text = f"{name} is dated {utc(source.taken_ms)}, which is ahead of the cluster's clocks"
            raise Refused(f"{text}: it may lack values that have not expired yet", WHOLE)


@contextmanager
def open_chain(path: str) -> Iterator[BackupChain]:
    """The chain that ends with this file. Raises `Invalid`, or `OSError` if there is no such file."""
    with ExitStack() as stack:
        files = [stack.enter_context(open_backup(path))]
        while (base := files[0].manifest.base) is not None:
            if len(files) >= config.BACKUP_CHAIN_MAX:
                raise Invalid(f"{files[-1].name} ends a chain of more than {len(files)} files")
            files.insert(0, _open_base(files[0], base, stack))
        yield BackupChain(files)


def dependents(path: Path) -> list[str]:
    """The names of the incremental backups in the folder of a file that have it as their base."""
    names = []
    with suppress(KvError, OSError), open_backup(str(path)) as base:
        for other in sorted(path.resolve().parent.iterdir()):
            with suppress(KvError, OSError), open_backup(str(other)) as reader:
                if reader.manifest.base and reader.manifest.base.identity == base.identity:
                    names.append(other.name)
    return names


def _open_base(file: BackupReader, base: BackupBase, stack: ExitStack) -> BackupReader:
    """Find a base where it was, or under any name beside the file that needs it."""
    folder = Path(file.path).resolve().parent
    problems = []
    for candidate in chain([folder / base.path], folder.iterdir()):
        try:
            with ExitStack() as attempt:
                reader = attempt.enter_context(open_backup(str(candidate)))
                if reader.identity == base.identity:
                    stack.push(attempt.pop_all())
                    return reader
            problems.append("that file has been replaced by another backup")
        except KvError as error:
            problems.append(error.message)
        except (OSError, ValueError) as error:
            problems.append(getattr(error, "strerror", "that is not a file name"))
    text = f"{file.name} has only the changes since {show(base.path)}: {problems[0]}"
    raise Invalid(text, f"put that backup into {show(str(folder))}, under any name")
