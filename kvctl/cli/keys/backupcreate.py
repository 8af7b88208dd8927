"""The work of `kvctl backup create`: one backup, or one after the other with `--every`."""

from __future__ import annotations

import os
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from kvctl.backup.chain import BackupChain, open_chain
from kvctl.backup.create import ClusterSnapshot
from kvctl.backup.file import (
    FORMAT,
    INCOMPLETE_FORMAT,
    BackupBase,
    BackupSource,
    Manifest,
    new_backup,
    open_backup,
)
from kvctl.backup.folder import BackupSchedule, locked
from kvctl.backup.members import LiveMembers, reasons
from kvctl.cli.keys.progressbar import progress_bar
from kvctl.cli.line.running import Ctl
from kvctl.cli.line.words import Usage
from kvctl.client.blocking import Client
from kvctl.client.errors import KvError
from kvctl.output import Object, Table, View, schema, show, to_json, utc
from kvnode import __version__

RETRY_S_MAX = 60.0


def take_backup(
    client: Client,
    target: Path,
    bytes_per_s: int,
    chain: BackupChain | None,
    base: BackupBase | None,
    hashes: dict[int, bytes] | None,
    allow_incomplete: bool,
) -> tuple[ClusterSnapshot, Manifest]:
    """One attempt at a backup. `chain`, `base` and `hashes` describe the backup that it follows."""
    with ExitStack() as stack:
        with new_backup(target, INCOMPLETE_FORMAT if allow_incomplete else FORMAT) as writer:
            snapshot = ClusterSnapshot(LiveMembers(client), allow_incomplete=allow_incomplete)
            stack.enter_context(snapshot)
            if chain:
                chain.check_successor(snapshot.ring.cluster, snapshot.wall_ms)
            with progress_bar("backing up", snapshot.keys) as advance:
                for entries in snapshot.entries(bytes_per_s, hashes):
                    writer.add(entries)
                    advance(len(entries))
            source = BackupSource(
                cluster=snapshot.ring.cluster,
                taken_ms=snapshot.wall_ms,
                version=__version__,
                max_pair_bytes=client.admin.welcome().max_pair_bytes,
                nodes=tuple(member.id for member in snapshot.ring.members),
                absent=tuple(sorted(snapshot.absent)),
                incomplete=snapshot.incomplete,
            )
            manifest = writer.finish(source, snapshot.leaves, base)
        if not source.incomplete:
            snapshot.note_finished()
    return snapshot, manifest


def base_of(chain: BackupChain, target: Path) -> BackupBase:
    """How a new file names the chain that it follows. Raises `Usage` if it would replace a part of it."""
    if target.exists() and any(target.samefile(file.path) for file in chain.files):
        raise Usage(
            f"the new backup needs {show(str(target))}, and cannot replace it: choose another name"
        )
    relative = os.path.relpath(Path(chain.last.path).resolve(), target.resolve().parent)
    return BackupBase(relative.encode(errors="replace").decode(), chain.last.identity)


def run_schedule(
    ctl: Ctl, folder: Path, bytes_per_s: int, every_s: float, keep_s: float | None
) -> None:
    """Take backups until a signal comes. A failure is reported, and the next attempt follows."""

    def take(target: Path, since: Path | None) -> None:
        with ExitStack() as stack:
            client = stack.enter_context(ctl.target.client(ctl.timeout_s))
            chain = stack.enter_context(open_chain(str(since))) if since else None
            base, hashes = (base_of(chain, target), chain.hashes()) if chain else (None, None)
            snapshot, _ = take_backup(client, target, bytes_per_s, chain, base, hashes, False)
        if snapshot.absent:
            ctl.note(f"read from the other owners, without {reasons(snapshot.absent)}")

    keep_ms = None if keep_s is None else int(keep_s * 1000)
    schedule = BackupSchedule(folder, ctl.client().admin.ring().cluster, keep_ms, ctl.note)
    with locked(folder):
        while True:
            started, pause_s = time.monotonic(), every_s
            try:
                path = schedule.add(take, time.time_ns() // 1_000_000)
            except (KvError, OSError) as error:
                pause_s = min(every_s, RETRY_S_MAX)
                ctl.note(f"the backup failed, and is tried again: {error}")
            else:
                _show_taken(ctl, path)
            try:
                for path in schedule.prune(time.time_ns() // 1_000_000):
                    ctl.note(f"removed {show(str(path))}")
            except OSError as error:
                ctl.note(f"old backups cannot be removed: {error}")
            time.sleep(max(0.0, started + pause_s - time.monotonic()))


def _show_taken(ctl: Ctl, path: Path) -> None:
    with open_backup(str(path)) as reader:
        data: Object = {
            "taken_at": utc(reader.manifest.source.taken_ms),
            "file": str(path),
            "keys": reader.manifest.counts.keys,
            "bytes": reader.size,
        }
    if ctl.form == "json":
        print(to_json({**data, "schema": schema("backup.scheduled")}))
    else:
        table = Table(tuple(map(str.upper, data)), (tuple(show(str(v)) for v in data.values()),))
        ctl.show(View("backup.scheduled", data, table), continued=True)
    sys.stdout.flush()
