"""The work of `kvctl backup create`: one backup, or one after the other with `--every`."""

from __future__ import annotations

import os
import sys
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from kvctl.backup.catalog import retention_cutoff
from kvctl.backup.chain import BackupChain, open_chain
from kvctl.backup.file import BackupBase, cluster_id_of, open_backup
from kvctl.backup.folder import BackupSchedule, locked
from kvctl.backup.members import LiveMembers, reasons
from kvctl.backup.take import BackupOptions, Earlier, take_backup
from kvctl.cli.keys.progressbar import progress_bar
from kvctl.cli.line.running import Ctl
from kvctl.cli.line.words import Usage
from kvctl.client.blocking import Client
from kvctl.client.errors import KvError
from kvctl.output import Object, Table, View, schema, show, to_json, utc

RETRY_S_MAX = 60.0


def backup_options(
    ctl: Ctl, client: Client, bytes_per_s: int, *, allow_incomplete: bool = False
) -> BackupOptions:
    """The options of a backup that reports to the terminal."""
    return BackupOptions(
        max_pair_bytes=client.admin.welcome().max_pair_bytes,
        bytes_per_s=bytes_per_s,
        allow_incomplete=allow_incomplete,
        warn=ctl.note,
        progress=partial(progress_bar, "backing up"),
    )


def earlier_of(chain: BackupChain, target: Path) -> Earlier:
    """A chain as the base of a new file. Raises `Usage` if that would replace a part of it."""
    if target.exists() and any(target.samefile(file.path) for file in chain.files):
        raise Usage(
            f"the new backup needs {show(str(target))}, and cannot replace it: choose another name"
        )
    relative = os.path.relpath(Path(chain.last.path).resolve(), target.resolve().parent)
    base = BackupBase(relative.encode(errors="replace").decode(), chain.last.identity)
    return Earlier(chain, base, chain.hashes())


def run_schedule(
    ctl: Ctl, folder: Path, bytes_per_s: int, every_s: float, keep_s: float | None
) -> None:
    """Take backups until a signal comes. A failure is reported, and the next attempt follows."""

    def take(target: Path, since: Path | None) -> None:
        with ExitStack() as stack:
            client = stack.enter_context(ctl.target.client(ctl.timeout_s))
            chain = stack.enter_context(open_chain(str(since))) if since else None
            earlier = earlier_of(chain, target) if chain else None
            options = backup_options(ctl, client, bytes_per_s)
            snapshot, _ = take_backup(LiveMembers(client), target, earlier, options)
        if snapshot.absent:
            ctl.note(f"read from the other owners, without {reasons(snapshot.absent)}")

    keep_ms = None if keep_s is None else int(keep_s * 1000)
    schedule = BackupSchedule(folder, ctl.note)

    def back_up_and_prune() -> None:
        with ctl.target.client(ctl.timeout_s) as client:
            cluster = LiveMembers(client).look()
        cluster_id = cluster_id_of(cluster.ring)
        clocks = [report.wall_ms if report else 0 for report in cluster.reports]
        cutoff_ms = retention_cutoff(keep_ms, time.time_ns() // 1_000_000, clocks)
        try:
            path = schedule.add(take, cluster_id, cutoff_ms)
        except KvError, OSError:
            _prune(ctl, schedule, cluster_id, cutoff_ms)  # the disk may be full
            raise
        _show_taken(ctl, path)
        _prune(ctl, schedule, cluster_id, cutoff_ms)

    with ctl.target.client(ctl.timeout_s) as first:
        first.admin.ring()  # a wrong address or key ends the command
    with locked(folder):
        while True:
            started, pause_s = time.monotonic(), every_s
            try:
                back_up_and_prune()
            except BrokenPipeError:
                raise
            except (KvError, OSError) as error:
                pause_s = min(every_s, RETRY_S_MAX)
                ctl.note(f"the backup failed, and is tried again: {error}")
            time.sleep(max(0.0, started + pause_s - time.monotonic()))


def _prune(ctl: Ctl, schedule: BackupSchedule, cluster_id: str, cutoff_ms: int) -> None:
    if cutoff_ms <= 0:
        return
    try:
        for path in schedule.prune(cluster_id, cutoff_ms):
            ctl.note(f"removed {show(str(path))}")
    except OSError as error:
        ctl.note(f"old backups cannot be removed: {error}")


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
