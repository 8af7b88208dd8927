"""`kvctl load`: steady traffic that reads back what it wrote, with a line of counts each second.

Promises: it goes on through every failure of the cluster; its keys are its own, and expire. Never:
exits with 0 after an acknowledged write was lost.
"""

from __future__ import annotations

import math
import sys
import time
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.words import Usage, seconds
from kvctl.client.errors import KvError
from kvctl.effects import Changes, Db

if TYPE_CHECKING:
    from kvctl.operate.load import CheckedLoad

RATE, KEYS = 100, 5_000
RATE_MAX, KEYS_MAX = 100_000, 1_000_000
TICK_S = 0.1
LINE_S = 1.0
LAST_LOOKS = 3
"""How often unconfirmed writes are looked for when the time is over."""


def register(app: typer.Typer) -> None:
    """Add the command."""
    command(app, Changes(terminal=lambda given: given["for_"] is None, db=Db.OBEYED))(load)


def load(
    ctl: Ctl,
    rate: Annotated[
        int, typer.Option(metavar="N", min=1, max=RATE_MAX, help="Maximum writes/s.")
    ] = RATE,
    keys: Annotated[
        int, typer.Option(metavar="N", min=1, max=KEYS_MAX, help="How many keys to use.")
    ] = KEYS,
    for_: Annotated[
        str | None,
        typer.Option("--for", metavar="TIME", help="How long to run.", show_default="until Ctrl-C"),
    ] = None,
) -> None:
    """Generate test traffic and count lost writes.

    Every write is read back. The keys begin with `load:` and expire after an hour. A write counts
    as lost if no replica has it while all nodes answer and no hints are left.
    """
    from kvctl.operate.load import CheckedLoad

    lasts = math.inf if for_ is None else seconds(for_)
    if lasts <= 0:
        raise Usage("--for must be longer than 0s")
    ctl.client().admin.ring()  # a cluster that is not there is an error, and no count of failures
    run = CheckedLoad(ctl.client(), keys, time.monotonic)
    last = shown = time.monotonic()
    end, due = last + lasts, 1.0
    while (now := time.monotonic()) < end:
        # What a slow cluster has held up is not made up for in a burst.
        due, last = due + min(now - last, 2 * TICK_S) * rate, now
        run.write(int(due))
        due %= 1
        if now - shown >= LINE_S:
            shown = now
            run.settle()
            show_counts(ctl, run)
        time.sleep(max(0.0, now + TICK_S - time.monotonic()))
    for _ in range(LAST_LOOKS):
        run.settle()
    show_counts(ctl, run)
    if run.counts.lost:
        names = ", ".join(run.counts.lost_keys)
        raise KvError(f"{run.counts.lost:,} acknowledged writes are lost, among them {names}")


def show_counts(ctl: Ctl, run: CheckedLoad) -> None:
    """Print the counts as they are now."""
    import msgspec

    from kvctl.output import Table, View

    data = {"prefix": run.prefix, **msgspec.structs.asdict(run.counts)}
    names = ("acknowledged", "read_back", "lost", "unconfirmed", "failed")
    columns = tuple(name.upper().replace("_", " ") for name in names)
    table = Table(columns, (tuple(str(data[name]) for name in names),), frozenset(columns))
    ctl.show(View("load", data, table, brief=run.counts.text))
    sys.stdout.flush()
