"""`kvctl lock`: runs a command while it holds a lock.

Promises: the exit code is that of the command only if the lock was held all the time. Never: prints
on stdout, which belongs to the command.
"""

from __future__ import annotations

from contextlib import closing
from typing import Annotated

import typer

from kvctl.cli.keys.options import KeyArg
from kvctl.cli.line.command import Ctl, command, key_bytes
from kvctl.cli.line.words import Usage, seconds
from kvctl.client.errors import KvError
from kvctl.client.requests import LOCK_TTL_S
from kvctl.effects import Changes, Db


def register(app: typer.Typer) -> None:
    """Add this command."""
    command(app, Changes(host=True, terminal=True, db=Db.OBEYED))(lock)


def lock(
    ctl: Ctl,
    key: KeyArg,
    program: Annotated[
        list[str] | None, typer.Argument(metavar="-- COMMAND...", show_default=False)
    ] = None,
    wait: Annotated[
        str | None,
        typer.Option(
            metavar="TIME",
            help="How long to wait for the lock before exiting with 7. 0 tries once.",
            show_default="without end",
        ),
    ] = None,
    ttl: Annotated[
        str,
        typer.Option(
            metavar="TIME",
            help="When the lock of a dead holder is free. The command may run for longer.",
        ),
    ] = f"{LOCK_TTL_S}s",
) -> None:
    """Run a command while holding a lock.

    The lock renews itself, and `kvctl get KEY` shows its holder. The exit code is the command's.
    If the lock cannot be renewed, the command is ended before another can get it, and the exit code
    is 7. $KVCTL_LOCK_TOKEN is a fencing token, which is greater than that of every earlier holder.
    """
    from kvctl.local.guarded import GuardedCommand
    from kvctl.local.programs import require_program

    if not program or len(program) > ctl.after_dashes:
        raise Usage("lock takes one KEY, and a command after --", "kvctl lock KEY -- COMMAND")
    require_program(program[0])
    ttl_s, wait_s = seconds(ttl), None if wait is None else seconds(wait)
    reasons: set[str | None] = set()

    def on_wait(reason: KvError) -> None:
        if reason.cause not in reasons:
            reasons.add(reason.cause)
            limit = " without end (--wait limits that)" if wait is None else ""
            ctl.note(f"waiting{limit}: {reason.message}")

    with closing(GuardedCommand(program, ctl.note)) as guarded:
        key_lock = ctl.client().lock(key_bytes(key), ttl=ttl_s, wait=wait_s)
        guarded.await_watchdog()
        lease = key_lock.acquire(on_wait)
        try:
            code = guarded.run(lease)
            if lease.lost:
                ctl.note(f"{program[0]} has ended with exit code {code}, and may not have finished")
        finally:
            guarded.kill()
            key_lock.release()
    raise typer.Exit(code)
