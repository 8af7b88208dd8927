"""`kvctl cache`: databases that evict to stay within a budget.

Never: makes a cache of a database that holds keys without a yes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, DryRun, Yes, command, group
from kvctl.cli.line.consent import agreed
from kvctl.cli.line.words import Usage, byte_count
from kvctl.effects import Changes, Db, Destroys, Reads
from kvctl.output import Table, View, size
from kvnode.config import CACHE_BUDGET_BYTES_MAX, CACHE_BUDGET_BYTES_MIN, DATABASES

if TYPE_CHECKING:
    from kvctl.output import Object

app = group("Databases that evict old keys to stay within a budget.")
COLUMNS = ("DB", "BUDGET", "USED", "TOMBSTONES", "EVICTIONS", "MEMCACHED", "STATE")

Database = Annotated[
    int, typer.Argument(metavar="DB", min=0, max=DATABASES - 1, show_default=False)
]


def register(parent: typer.Typer) -> None:
    """Add this group."""
    parent.add_typer(app, name="cache")


@command(app, Reads())
def ls(ctl: Ctl) -> None:
    """List the caches. Sizes are those of the fullest node."""
    _show(ctl, "cache.ls")


@command(
    app,
    Destroys(
        question="Make database {0} a cache of {1}. Its keys MAY BE EVICTED.",
        loses_data=True,
        db=Db.NEEDLESS,
    ),
    name="set",
)
def set_budget(
    ctl: Ctl,
    database: Database,
    budget: Annotated[str, typer.Argument(metavar="SIZE", show_default=False)],
    memcached: Annotated[
        bool | None,
        typer.Option(
            "--memcached/--no-memcached", help="Serve this database on the memcached ports."
        ),
    ] = None,
    yes: Yes = False,
    dry_run: DryRun = False,
) -> None:
    """Make a database a cache, or change its budget on each node."""
    from kvctl.operate.caches import declare_cache, declaring_risks

    budget_bytes = budget_of(budget)
    cluster = ctl.look()
    risks = declaring_risks(ctl.client(), cluster, database)
    what = f"make database {database} a cache of {size(budget_bytes)}"
    if agreed(ctl, "cache.set", what, risks, yes=yes, dry_run=dry_run):
        declare_cache(ctl.client(), cluster, database, budget_bytes, memcached=memcached)
        _show(ctl, "cache.set")


@command(app, Changes(db=Db.NEEDLESS))
def unset(ctl: Ctl, database: Database) -> None:
    """Make a cache an ordinary database, with the keys that it has.

    Every member must be up. If the memcached ports serve it, they return to database 0.
    """
    from kvctl.operate.caches import remove_cache

    remove_cache(ctl.client(), ctl.look(), database)
    _show(ctl, "cache.unset")


def budget_of(text: str) -> int:
    """The bytes of a budget. Raises `Usage`."""
    budget = byte_count(text)
    if not CACHE_BUDGET_BYTES_MIN <= budget <= CACHE_BUDGET_BYTES_MAX:
        bounds = f"{size(CACHE_BUDGET_BYTES_MIN)} to {size(CACHE_BUDGET_BYTES_MAX)}"
        raise Usage(f"the budget of a cache is from {bounds}, not {budget:,} bytes")
    return budget


def cache_flag(text: str) -> tuple[int, int]:
    """The database and the budget that `kvctl up --cache` names. Raises `Usage`."""
    db, _, budget = text.partition("=")
    if not budget or db not in map(str, range(DATABASES)):
        raise Usage(f"--cache takes a database from 0 to {DATABASES - 1} and a size, as in 15=64MB")
    return int(db), budget_of(budget)


def _show(ctl: Ctl, name: str) -> None:
    from kvctl.facts.caches import caches_of

    caches = caches_of(ctl.look()).values()
    rows = tuple(
        (
            str(cache.db),
            size(cache.budget_bytes),
            size(cache.used_bytes),
            size(cache.tombstone_bytes),
            str(cache.evictions),
            "yes" if cache.memcached else "no",
            f"full on {', '.join(cache.full_on)}" if cache.full_on else "ok",
        )
        for cache in caches
    )
    objects: list[Object] = [cache._asdict() for cache in caches]
    table = Table(COLUMNS, rows, right=frozenset(COLUMNS[1:5]))
    ctl.show(View(name, {"caches": objects}, table, objects))
