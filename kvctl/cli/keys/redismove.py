"""What `kvctl import` and `kvctl export` do with the URL of a Redis.

Promises: exit 0 only if nothing was left out, and every key of the source is equal in the target.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing

from msgspec.structs import asdict

from kvctl.cli.keys.figures import show_figures
from kvctl.cli.keys.progressbar import counting, progress_bar
from kvctl.cli.line.command import Ctl
from kvctl.client.errors import Invalid, Refused
from kvctl.migrate.assessment import DataAssessment, evicts, missing_commands, up_line
from kvctl.migrate.migration import Migration
from kvctl.migrate.ourside import ClusterSide
from kvctl.migrate.redisside import RedisSide
from kvctl.migrate.server import RedisServer
from kvctl.migrate.values import MigrationSide
from kvctl.operate.modes import databases
from kvctl.operate.tables import list_tables
from kvctl.output import Object, tally
from kvnode.config import DATABASES


def _chosen(server: RedisServer, ours: int | None, every: Iterable[int]) -> dict[int, int]:
    """Each database of Redis that takes part, with ours. A number for one side holds for both."""
    theirs = ours if server.url_db is None else server.url_db
    if theirs is None:
        return {db: db for db in sorted(every)}
    return {theirs: theirs if ours is None else ours}


def _to_import(
    ctl: Ctl, server: RedisServer, leave_out: Callable[[str], None]
) -> tuple[dict[int, int], int]:
    """The databases that can be imported, and the number of their keys."""
    counts = server.key_counts()
    chosen = _chosen(server, ctl.shared.db, {*counts, *range(DATABASES)})
    if len(chosen) == 1:
        server.select(*chosen)
    elif server.has_functions():
        leave_out("the libraries of FUNCTION LOAD")
    for db in [theirs for theirs, ours in chosen.items() if ours >= DATABASES]:
        leave_out(
            f"database {db} with {tally(counts.get(db, 0), 'key')}: the last one here is "
            f"{DATABASES - 1}. End the URL with /{db}, and name another with --db"
        )
        del chosen[db]
    return chosen, sum(counts.get(db, 0) for db in chosen)


def import_redis(ctl: Ctl, url: str) -> None:
    """Copy the keys of a Redis into the cluster, and compare."""
    with closing(RedisServer(url)) as server:
        client = ctl.client()
        migration = Migration(ctl.note, server.tolerance_ms, overwrite=True)
        chosen, keys = _to_import(ctl, server, migration.leave_out)
        sides = [
            (RedisSide(server, theirs), ClusterSide(client.database(ours)))
            for theirs, ours in chosen.items()
        ]
        _migrate(ctl, "import.redis", migration, sides, keys)
    _require_complete(migration, "remove the causes, pause all writers, and import again")


def export_redis(ctl: Ctl, url: str, prefix: bytes, *, overwrite: bool) -> None:
    """Copy the keys of the cluster into a Redis, and compare."""
    with closing(RedisServer(url)) as server:
        if server.version < (6, 2):
            raise Refused("export --to needs Redis 6.2 or newer")
        client = ctl.client()
        migration = Migration(ctl.note, server.tolerance_ms, overwrite=overwrite)
        chosen = _chosen(server, ctl.shared.db, (each.db for each in databases(client)))
        if len(chosen) > 1 and not prefix:
            for table in list_tables(client):
                migration.leave_out(f"the DynamoDB table {table.name}")
        sides = [
            (
                ClusterSide(client.database(ours), prefix),
                RedisSide(server, theirs, prefix, overwrite=overwrite),
            )
            for theirs, ours in chosen.items()
        ]
        _migrate(ctl, "export.redis", migration, sides, None)
    hint = "remove the causes, pause all writers, and export again"
    _require_complete(migration, hint if overwrite else f"{hint}; --overwrite replaces keys")


def _migrate(
    ctl: Ctl,
    name: str,
    migration: Migration,
    sides: Sequence[tuple[MigrationSide, MigrationSide]],
    keys: int | None,
) -> None:
    started = time.monotonic()
    took: Object = {}
    for what, step, field in (
        ("copied", migration.copy, "copy_ms"),
        ("compared", migration.compare, "took_ms"),
    ):
        with counting(what) if keys is None else progress_bar(what, keys) as tick:
            for source, target in sides:
                step(source, target, tick)
        took[field] = round((time.monotonic() - started) * 1000)
    counts = migration.counts
    brief = (
        f"{tally(counts.copied, 'key')} copied, {counts.left_out:,} left out; compared: {counts.equal:,} equal, "
        f"{counts.different:,} different, {counts.only_in_target:,} only in the target"
    )
    show_figures(ctl, name, asdict(counts) | took, brief)


def _require_complete(migration: Migration, hint: str) -> None:
    counts = migration.counts
    if counts.left_out or counts.different:
        text = f"{counts.left_out:,} left out, {counts.different:,} different"
        raise Invalid(f"the copy is not complete: {text}", hint)


def assess_redis(ctl: Ctl, url: str) -> None:
    """Say whether a move will work."""
    data = DataAssessment(ctl.note)
    with closing(RedisServer(url)) as server:
        missing, administrative = missing_commands(server)
        for name, calls in missing.items():
            ctl.note(f"not supported: {name}, of which Redis has served {tally(calls, 'call')}")
        if administrative:
            ctl.note(f"administrative commands that nodes lack: {', '.join(administrative)}")
        if evicts(server):
            ctl.note(
                "this Redis evicts keys. Here only a cache does: add --cache DB=SIZE to kvctl up"
            )
        chosen, keys = _to_import(ctl, server, data.leave_out)
        with progress_bar("read", keys) as tick:
            for db in chosen:
                data.read(RedisSide(server, db), tick)
    figures: Object = {
        "keys": data.keys,
        "left_out": data.left_out,
        "largest_pair_bytes": data.largest_pair_bytes,
        "missing_commands": list(missing),
        "up": up_line(server),
    }
    verdict = f"{data.left_out:,} would be left out, {tally(len(missing), 'command')} not supported"
    brief = f"{tally(data.keys, 'key')} read, {verdict}; start with: {up_line(server)}"
    show_figures(ctl, "import.assessment", figures, brief)
    if data.left_out or missing:
        raise Invalid(f"the application cannot move as it is: {verdict}")
