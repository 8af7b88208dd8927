"""`kvctl backup`: create, verify and restore. The work is done in `kvctl/backup`.

Promises: a file is checked to its last byte before a restore writes anything. Never: replaces a file
without a yes.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from operator import itemgetter
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.keys.progressbar import progress_bar
from kvctl.cli.line.command import Ctl, DryRun, Yes, command, group
from kvctl.cli.line.consent import agreed
from kvctl.cli.line.words import Usage, byte_rate, moment_ms, seconds, some_seconds
from kvctl.client.errors import Invalid
from kvctl.effects import Db, Destroys, Parameters, Reads
from kvctl.output import Json, Object, Table, View, show, suggest, tally, utc

if TYPE_CHECKING:
    from kvctl.backup.chain import BackupChain
    from kvctl.backup.file import Manifest

app = group("Create, verify and restore backups.")

REFUSES = "the cluster refuses clients until that is done"

BackupPath = Annotated[
    str,
    typer.Argument(
        metavar="PATH", show_default=False, help="The backup file, or a directory of backups."
    ),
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
AcceptIncomplete = Annotated[
    bool,
    typer.Option(
        "--allow-incomplete", help="Accept an incomplete backup, or a merge that leaves out tables."
    ),
]
At = Annotated[
    str | None,
    typer.Option(
        "--at",
        metavar="TIME",
        help="In a directory, the last backup up to this time: 2030-01-31T14:05Z, or 10m for ten minutes ago.",
    ),
]


def register(parent: typer.Typer) -> None:
    """Add this group."""
    parent.add_typer(app, name="backup")


@command(
    app,
    Destroys(
        question="Write a backup of all databases to {0}, replacing a file of that name.",
        host=True,
        terminal=itemgetter("every"),
    ),
)
def create(
    ctl: Ctl,
    path: BackupPath,
    rate: Rate = "20MB/s",
    since: Since = None,
    yes: Yes = False,
    dry_run: DryRun = False,
    allow_incomplete: AllowIncomplete = False,
    every: Annotated[
        str | None,
        typer.Option(
            metavar="TIME", help="Keep running, and add a backup to the directory PATH this often."
        ),
    ] = None,
    keep: Annotated[
        str | None,
        typer.Option(
            metavar="TIME", help="With --every, remove backups older than this (default: none)."
        ),
    ] = None,
) -> None:
    """Write a consistent snapshot of all data to a file, without downtime.

    Exits with 6 and writes no file if some keys have no quorum. With --since, exits with 8 if the
    changes since that backup cannot be determined, and with 9 if its chain is damaged.
    """
    from kvctl.backup.chain import dependents, open_chain
    from kvctl.backup.create import HiddenDamage
    from kvctl.backup.members import LiveMembers, reasons
    from kvctl.backup.take import take_backup
    from kvctl.cli.keys.backupcreate import backup_options, earlier_of

    if every is not None:
        if since is not None or allow_incomplete:
            raise Usage("--every cannot be used with --since or --allow-incomplete")
        _create_regularly(ctl, path, byte_rate(rate), every, keep, dry_run=dry_run)
        return
    if keep is not None:
        raise Usage("--keep needs --every")
    bytes_per_s, target, started = byte_rate(rate), Path(path), time.monotonic()
    if path in ("", "-") or path.endswith("/") or (target.exists() and not target.is_file()):
        raise Usage(f"a backup needs the name of a file, not '{show(path)}'")
    if allow_incomplete and since is not None:
        raise Usage(
            "--allow-incomplete cannot be used with --since: lost keys would count as deleted"
        )
    client = ctl.client()
    what = f"back up cluster {show(client.admin.ring().cluster)} to {show(path)}"
    risks = ["that file is replaced, once the new one is complete"] if target.exists() else []
    if orphans := ", ".join(map(show, dependents(target))):
        risks.append(f"{orphans} cannot be restored without the replaced file")
    with ExitStack() as stack:
        chain = None if since is None else stack.enter_context(open_chain(since))
        earlier = earlier_of(chain, target) if chain else None
        if chain:
            _check_base(chain)
        if not agreed(ctl, "backup.create", what, risks, yes=yes, dry_run=dry_run):
            return
        options = backup_options(ctl, client, bytes_per_s, allow_incomplete=allow_incomplete)
        take = partial(take_backup, LiveMembers(client), target, earlier, options)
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


def _check_base(chain: BackupChain) -> None:
    """Raise `Invalid` if a backup that follows this chain could not be restored."""
    try:
        with progress_bar("verifying", sum(f.manifest.counts.keys for f in chain.files)) as advance:
            for file in chain.files:
                for block in file.blocks():
                    advance(len(block))
    except Invalid as error:
        text = f"no backup was taken: {error.message}"
        raise Invalid(text, "take a full backup, without --since") from None


def _create_regularly(
    ctl: Ctl, path: str, bytes_per_s: int, every: str, keep: str | None, *, dry_run: bool
) -> None:
    from kvctl.cli.keys.backupcreate import run_schedule

    folder, every_s, keep_s = Path(path), seconds(every), some_seconds(keep)
    if path in ("", "-") or (folder.exists() and not folder.is_dir()):
        raise Usage(f"--every needs the name of a directory, not '{show(path)}'")
    if every_s <= 0 or (keep_s is not None and keep_s < every_s):
        raise Usage("--every must be above 0, and --keep at least as long")
    what = f"add a backup to {show(path)} every {every}"
    risks = [f"its backups are removed after {keep}"] if keep else []
    if agreed(ctl, "backup.create", what, risks, yes=True, dry_run=dry_run):
        run_schedule(ctl, folder, bytes_per_s, every_s, keep_s)


def _chosen_file(ctl: Ctl, path: str, at: str | None) -> str:
    """The path itself, or the right backup in a directory."""
    from kvctl.backup.folder import backup_at

    if os.path.isdir(path):
        return str(backup_at(Path(path), None if at is None else moment_ms(at), ctl.note))
    if at is not None:
        raise Usage(f"--at needs a directory of backups, and '{show(path)}' is not a directory")
    return path


def _warn_if_incomplete(ctl: Ctl, manifest: Manifest) -> None:
    if manifest.source.incomplete:
        ctl.note(f"the backup is incomplete: {show(manifest.source.incomplete)}")


def _require_complete(ctl: Ctl, manifest: Manifest, *, allow_incomplete: bool) -> None:
    if manifest.source.incomplete and not allow_incomplete:
        raise Invalid(
            f"the backup is incomplete: {show(manifest.source.incomplete)}",
            "use another backup, or accept this one with --allow-incomplete",
        )
    _warn_if_incomplete(ctl, manifest)


@command(app, Reads(host=True))
def verify(
    ctl: Ctl, path: BackupPath, at: At = None, allow_incomplete: AcceptIncomplete = False
) -> None:
    """Verify a backup and the earlier backups that it depends on.

    This needs no cluster. Exits with 9 if a file is missing, truncated, corrupt, in a newer format,
    marked as incomplete, or not a backup.
    """
    from kvctl.backup.chain import open_chain

    path = _chosen_file(ctl, path, at)
    with open_chain(path) as chain:
        _check(chain)
    manifest = chain.manifest
    _require_complete(ctl, manifest, allow_incomplete=allow_incomplete)
    state = "undamaged, but incomplete" if manifest.source.incomplete else "whole"
    brief = f"ok  {show(path)} is {state}: {_contents(manifest)}"
    brief += f", in a chain of {len(chain.files)} files" if manifest.base else ""
    ctl.show(
        backup_view(
            "backup.verify", path, manifest, brief, files=[file.path for file in chain.files]
        )
    )


def _db_of_restore(given: Parameters) -> Db:
    return Db.OBEYED if given["merge"] and given["table"] is None else Db.REFUSED


def _restore_question(given: Parameters) -> str:
    what = "Merge" if given["merge"] else "Restore ALL DATABASES of"
    return f"{what} the backup {show(given['path'])} into this cluster."


@command(
    app,
    Destroys(
        question=_restore_question,
        host=True,
        db=_db_of_restore,
        instead_of_db="--merge without --table restores the keys of one database",
    ),
)
def restore(
    ctl: Ctl,
    path: BackupPath,
    rate: Rate = "none",
    yes: Yes = False,
    dry_run: DryRun = False,
    at: At = None,
    merge: Annotated[
        bool, typer.Option("--merge", help="Write the absent keys into a running cluster.")
    ] = False,
    prefix: Annotated[
        str | None,
        typer.Option("--prefix", metavar="PREFIX", help="Merge only keys that begin with this."),
    ] = None,
    table: Annotated[
        str | None, typer.Option(metavar="NAME", help="Merge this DynamoDB table, as a new table.")
    ] = None,
    new_name: Annotated[
        str | None,
        typer.Option("--as", metavar="NAME", help="Its new name (default: NAME-restored)."),
    ] = None,
    overwrite: Annotated[
        bool, typer.Option("--overwrite", help="Let a merge replace keys that exist.")
    ] = False,
    allow_incomplete: AcceptIncomplete = False,
) -> None:
    """Restore a backup into an empty cluster, or merge it into a running one.

    Without --merge, every node must be up, and the cluster refuses clients until the restore is
    complete. Exits with 8 if the cluster is not empty, and with 9 if a directory has the backups
    of several clusters: then name one of the files that it lists.

    --merge writes the keys that are absent, also those that were deleted on purpose, in all
    databases or that of --db. Run the same command again to resume either kind.
    """
    from kvctl.backup.chain import open_chain
    from kvctl.backup.file import open_backup
    from kvctl.cli.keys.backupmerge import MergeCommand, MergeOptions

    if not merge and (overwrite or prefix is not None or table is not None):
        raise Usage("--prefix, --table and --overwrite need --merge")
    if table is None and new_name is not None:
        raise Usage("--as needs --table")
    if table is not None and (overwrite or prefix is not None):
        raise Usage("--table cannot be used with --prefix or --overwrite")
    newest_of = Path(path) if at is None and os.path.isdir(path) else None
    path = _chosen_file(ctl, path, at)
    with open_backup(path) as last:
        _require_complete(ctl, last.manifest, allow_incomplete=allow_incomplete)
    if not merge:
        _restore_all(ctl, path, rate, newest_of, yes=yes, dry_run=dry_run)
        return
    options = MergeOptions(
        db=ctl.shared.db,
        prefix=ctl.prefix(prefix or ""),
        table=table,
        new_name=f"{table}-restored" if new_name is None else new_name,
        overwrite=overwrite,
        bytes_per_s=byte_rate(rate),
        dry_run=dry_run,
        allow_incomplete=allow_incomplete,
    )
    with open_chain(path) as chain:
        MergeCommand(ctl, chain, options).run(yes=yes)


def _restore_all(
    ctl: Ctl, path: str, rate: str, newest_of: Path | None, *, yes: bool, dry_run: bool
) -> None:
    """`newest_of` is the directory, if the operator has named neither a file nor a time."""
    from kvctl.backup import restore as restoring
    from kvctl.backup.chain import open_chain
    from kvctl.backup.entries import has_expired
    from kvctl.backup.folder import check_empty_choice
    from kvctl.backup.members import LiveMembers

    bytes_per_s, started = byte_rate(rate), time.monotonic()
    with open_chain(path) as chain:
        manifest, members = chain.manifest, LiveMembers(ctl.client())
        if newest_of:
            check_empty_choice(newest_of, manifest, ctl.note)
        plan = restoring.plan_restore(members, manifest, dry_run=dry_run, warn=ctl.note)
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
                accept = " --allow-incomplete" if manifest.source.incomplete else ""
                again = suggest("kvctl backup restore {}" + accept, path)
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
        "cluster_id": source.cluster_id,
        "caches": list(source.caches.budgets) if source.caches else [],
    }
    table = Table(("FIELD", "VALUE"), tuple((field, _cell(value)) for field, value in data.items()))
    return View(name, data, table, brief=brief)


def _cell(value: Json) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    return show(",".join(map(str, value)) if isinstance(value, list) else str(value)) or "-"
