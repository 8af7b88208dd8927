"""`kvctl backup`: create, verify and restore. The work is done in `kvctl/backup`.

Promises: a file is checked to its last byte before a restore writes anything. Never: replaces a file
without a yes.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, DryRun, Yes, command, group
from kvctl.cli.line.consent import agreed
from kvctl.cli.line.words import Usage, byte_rate
from kvctl.effects import Destroys, Reads
from kvctl.output import Json, Object, Table, View, show, suggest, tally, utc
from kvnode import __version__

if TYPE_CHECKING:
    from kvctl.backup.chain import BackupChain
    from kvctl.backup.create import ClusterSnapshot
    from kvctl.backup.file import BackupBase, Manifest
    from kvctl.client.blocking import Client

app = group("Create, verify and restore backups.")

REFUSES = "the cluster refuses clients until that is done"

BackupPath = Annotated[
    str, typer.Argument(metavar="PATH", show_default=False, help="The backup file.")
]
Rate = Annotated[
    str,
    typer.Option("--rate", metavar="RATE", help="Rate limit, such as 10MB/s, or none."),
]
Since = Annotated[
    str | None,
    typer.Option("--since", metavar="FILE", help="Write only what has changed since this backup."),
]
AllowIncomplete = Annotated[
    bool,
    typer.Option(
        "--allow-incomplete",
        help="If keys are lost or have no quorum, save what is left and mark it as incomplete.",
    ),
]


def register(parent: typer.Typer) -> None:
    """Add this group."""
    parent.add_typer(app, name="backup")


@command(app, Destroys(question="Write a backup to {0}, replacing a file of that name.", host=True))
def create(
    ctl: Ctl,
    path: BackupPath,
    rate: Rate = "20MB/s",
    since: Since = None,
    yes: Yes = False,
    dry_run: DryRun = False,
    allow_incomplete: AllowIncomplete = False,
) -> None:
    """Write a consistent snapshot of all data to a file, without downtime.

    Exits with 6 and writes no file if some keys have no quorum. With --since, exits with 8 if the
    changes since that backup cannot be determined.
    """
    from kvctl.backup.chain import dependents, open_chain
    from kvctl.backup.create import HiddenDamage
    from kvctl.backup.members import reasons

    bytes_per_s, target, started = byte_rate(rate), Path(path), time.monotonic()
    if path in ("", "-") or path.endswith("/") or (target.exists() and not target.is_file()):
        raise Usage(f"a backup needs the name of a file, not '{show(path)}'")
    if allow_incomplete and since is not None:
        raise Usage("--allow-incomplete cannot go with --since: lost keys would count as deleted")
    client = ctl.client()
    what = f"back up cluster {show(client.admin.ring().cluster)} to {show(path)}"
    risks = ["that file is replaced, once the new one is whole"] if target.exists() else []
    if orphans := ", ".join(map(show, dependents(target))):
        risks.append(f"{orphans} cannot be restored without the replaced file")
    with ExitStack() as stack:
        chain = None if since is None else stack.enter_context(open_chain(since))
        base, hashes = (_base_of(chain, target), chain.hashes()) if chain else (None, None)
        if not agreed(ctl, "backup.create", what, risks, yes=yes, dry_run=dry_run):
            return
        take = partial(_take, client, target, bytes_per_s, chain, base, hashes, allow_incomplete)
        try:
            snapshot, manifest = take()
        except HiddenDamage:
            ctl.note("a node's table is damaged: the backup begins again while it is rebuilt")
            snapshot, manifest = take()
    if orphans:
        ctl.note(risks[-1])
    _warn_if_incomplete(ctl, manifest)
    if snapshot.absent and not manifest.source.incomplete:
        ctl.note(f"read from the other owners, without {reasons(snapshot.absent)}")
    brief = f"ok  {tally(manifest.counts.keys, 'key')} backed up to {show(path)}"
    brief += f", with the changes since {show(since)}: keep both" if since else ""
    ctl.show(backup_view("backup.create", path, manifest, brief, took_ms=_since(started)))


def _take(
    client: Client,
    target: Path,
    bytes_per_s: int,
    chain: BackupChain | None,
    base: BackupBase | None,
    hashes: dict[int, bytes] | None,
    allow_incomplete: bool,
) -> tuple[ClusterSnapshot, Manifest]:
    """One attempt at a backup. `chain`, `base` and `hashes` describe the backup that it follows."""
    from kvctl.backup.create import ClusterSnapshot
    from kvctl.backup.file import FORMAT, INCOMPLETE_FORMAT, BackupSource, new_backup
    from kvctl.backup.members import LiveMembers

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


def _warn_if_incomplete(ctl: Ctl, manifest: Manifest) -> None:
    if manifest.source.incomplete:
        ctl.note(f"the backup is incomplete: {show(manifest.source.incomplete)}")


def _base_of(chain: BackupChain, target: Path) -> BackupBase:
    """How a new file names the chain that it follows. Raises `Usage` if it would replace a part of it."""
    from kvctl.backup.file import BackupBase

    if target.exists() and any(target.samefile(file.path) for file in chain.files):
        raise Usage(
            f"the new backup needs {show(str(target))}, and cannot replace it: choose another name"
        )
    relative = os.path.relpath(Path(chain.last.path).resolve(), target.resolve().parent)
    return BackupBase(relative.encode(errors="replace").decode(), chain.last.identity)


@command(app, Reads(host=True))
def verify(ctl: Ctl, path: BackupPath) -> None:
    """Verify a backup and the earlier backups that it depends on.

    This needs no cluster. Exits with 9 if a file is missing, truncated, corrupt, in a newer format,
    or not a backup.
    """
    from kvctl.backup.chain import open_chain

    with open_chain(path) as chain:
        _check(chain)
    manifest = chain.manifest
    _warn_if_incomplete(ctl, manifest)
    state = "undamaged, but incomplete" if manifest.source.incomplete else "whole"
    brief = f"ok  {show(path)} is {state}: {_contents(manifest)}"
    brief += f", in a chain of {len(chain.files)} files" if manifest.base else ""
    ctl.show(
        backup_view(
            "backup.verify", path, manifest, brief, files=[file.path for file in chain.files]
        )
    )


@command(app, Destroys(question="Restore the backup {0} into this cluster.", host=True))
def restore(
    ctl: Ctl, path: BackupPath, rate: Rate = "none", yes: Yes = False, dry_run: DryRun = False
) -> None:
    """Restore a backup into an empty cluster of any size.

    Every node must be up, and the cluster refuses clients until the restore is complete. Run the
    same command again to resume it. Exits with 8 if the cluster is not empty.
    """
    from kvctl.backup import restore as restoring
    from kvctl.backup.chain import open_chain
    from kvctl.backup.entries import has_expired
    from kvctl.backup.members import LiveMembers

    bytes_per_s, started = byte_rate(rate), time.monotonic()
    with open_chain(path) as chain:
        manifest, members = chain.manifest, LiveMembers(ctl.client())
        _warn_if_incomplete(ctl, manifest)
        plan = restoring.plan_restore(members, manifest, dry_run=dry_run)
        expired = _check(chain, partial(has_expired, wall=plan.wall_ms) if dry_run else None)
        into = f"into cluster {show(plan.ring.cluster)}, of {tally(len(plan.ring.members), 'node')}"
        if plan.progress.loading:
            into += f", from block {plan.progress.blocks + 1:,} of {manifest.counts.blocks:,} on"
        what = f"restore {_contents(manifest)}, {into}"
        if not dry_run:
            ctl.confirm(f"{what}: {REFUSES}", yes=yes)
            plan = restoring.plan_restore(members, manifest)
            try:
                with progress_bar("restoring", manifest.counts.keys) as advance:
                    expired = restoring.restore(members, plan, chain.blocks(), bytes_per_s, advance)
            except KeyboardInterrupt:
                again = suggest("kvctl backup restore {}", path)
                ctl.note(f"stopped: the cluster refuses clients until {again} has finished")
                raise
    keys = manifest.counts.keys - expired
    brief = (
        f"would restore {tally(keys, 'key')}" if dry_run else f"ok  {tally(keys, 'key')} restored"
    )
    brief += f" {into}" + (f"; {expired:,} more have expired" if expired else "")
    figures: Object = {"restored": keys, "expired": expired, "skipped_blocks": plan.progress.blocks}
    figures |= {"dry_run": dry_run, "took_ms": _since(started)}
    if dry_run:
        figures |= {"would": what, "risks": [REFUSES]}
    ctl.show(backup_view("backup.restore", path, manifest, brief, **figures))


def _check(chain: BackupChain, counted: Callable[..., bool] | None = None) -> int:
    """Read a whole backup. Returns for how many of its entries `counted` is true."""
    count = 0
    with progress_bar("verifying", chain.manifest.counts.keys) as advance:
        for block in chain.blocks():
            count += sum(map(counted, block)) if counted else 0
            advance(len(block))
    return count


def _contents(manifest: Manifest) -> str:
    source, keys = manifest.source, tally(manifest.counts.keys, "key")
    return f"{keys} of cluster {show(source.cluster)}, as of {utc(source.taken_ms)}"


def _since(started: float) -> int:
    return round((time.monotonic() - started) * 1000)


def backup_view(name: str, path: str, manifest: Manifest, brief: str, **figures: Json) -> View:
    """A manifest, with the figures of a command."""
    from msgspec.structs import asdict

    source = manifest.source
    data: Object = {
        "file": path,
        "format": manifest.format,
        "cluster": source.cluster,
        "taken_at": utc(source.taken_ms),
        **asdict(manifest.counts),
        "absent_nodes": list(source.absent),
        "sha256": manifest.sha256,
        **figures,
        "since": manifest.base.path if manifest.base else "",
        "incomplete": source.incomplete,
    }
    table = Table(("FIELD", "VALUE"), tuple((field, _cell(value)) for field, value in data.items()))
    return View(name, data, table, brief=brief)


def _cell(value: Json) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    return show(",".join(map(str, value)) if isinstance(value, list) else str(value)) or "-"


@contextmanager
def progress_bar(what: str, keys: int) -> Iterator[Callable[[int], None]]:
    """A bar on stderr, on a terminal only. Yields the function that advances it."""
    if not sys.stderr.isatty():
        yield lambda _: None
        return
    from rich import progress
    from rich.console import Console

    columns = (
        progress.TextColumn(what),
        progress.BarColumn(),
        progress.TextColumn("{task.completed:,.0f} of {task.total:,.0f} keys"),
        progress.TimeRemainingColumn(),
    )
    console = Console(stderr=True)
    with progress.Progress(*columns, console=console, transient=True, redirect_stdout=False) as bar:
        task = bar.add_task(what, total=keys)
        yield lambda count: bar.advance(task, count)
