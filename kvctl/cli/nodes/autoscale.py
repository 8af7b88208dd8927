"""`kvctl autoscale`: watches the bytes and the load of the nodes, and grows or shrinks the cluster.

Promises: each decision is printed once, with its reason. Without `--apply` nothing is changed.
Never: grows or shrinks while a member is not well or another change is under way; see
`facts/autoscale.py`.
"""

from __future__ import annotations

import sys
import time
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.words import Usage, byte_count, seconds
from kvctl.effects import Changes, Db
from kvctl.output import suggest

if TYPE_CHECKING:
    from kvctl.facts.autoscale import Decision
    from kvctl.operate.launchers import Launcher
    from kvctl.operate.scaler import Turn
    from kvctl.output import Object

AGAIN_S = 10.0
"""How long the same decision is not printed again."""


def register(app: typer.Typer) -> None:
    """Add this command."""
    effect = Changes(
        host=True,
        reports=True,
        terminal=lambda given: given["apply"] and not given["once"],
        db=Db.NEEDLESS,
    )
    command(app, effect)(autoscale)


def autoscale(
    ctl: Ctl,
    least: Annotated[
        int | None, typer.Option("--min", metavar="N", help="Minimum number of members.")
    ] = None,
    most: Annotated[
        int | None, typer.Option("--max", metavar="N", help="Maximum number of members.")
    ] = None,
    high_bytes: Annotated[
        str | None, typer.Option(metavar="SIZE", help="Grow if members have more bytes than this.")
    ] = None,
    low_bytes: Annotated[
        str | None,
        typer.Option(
            metavar="SIZE", help="Shrink below this size (default: a quarter of --high-bytes)."
        ),
    ] = None,
    high_ops: Annotated[
        float | None,
        typer.Option(metavar="N", min=0, help="Grow above this many requests/s per member."),
    ] = None,
    low_ops: Annotated[
        float | None,
        typer.Option(metavar="N", min=0, help="Shrink only below this many requests/s per member."),
    ] = None,
    replace_after: Annotated[
        str | None,
        typer.Option(
            metavar="TIME",
            help="Replace a member that is down this long. A write that only it had is lost.",
        ),
    ] = None,
    cooldown: Annotated[
        str, typer.Option(metavar="TIME", help="Time to wait after a change.")
    ] = "60s",
    every: Annotated[str, typer.Option(metavar="TIME", help="Polling interval.")] = "5s",
    apply: Annotated[
        bool,
        typer.Option("--apply", help="Apply the changes, and keep running until Ctrl-C."),
    ] = False,
    launcher: Annotated[
        str,
        typer.Option(
            metavar="local|command='...'",
            help="How to start and stop nodes. With none, only waiting nodes are used.",
        ),
    ] = "local",
    watch: Annotated[
        bool, typer.Option("--watch", help="Keep running, and print new decisions.")
    ] = False,
    once: Annotated[
        bool,
        typer.Option("--once", help="Decide once and exit, even with --apply.", show_default=False),
    ] = False,
) -> None:
    """Add and remove nodes as the load changes, and replace dead ones.

    Without --apply, this prints what it would do and exits. It makes one change at a time.
    Scaling needs --min, --max and --high-bytes. --replace-after also works without them.
    """
    from kvctl.facts.autoscale import MEASURING, Limits
    from kvctl.operate.scaler import Scaler

    needed = {"--min": least, "--max": most, "--high-bytes": high_bytes}
    resizes = any(flag is not None for flag in (*needed.values(), low_bytes, high_ops, low_ops))
    missing = [name for name, value in needed.items() if value is None]
    if missing and (resizes or replace_after is None):
        raise Usage(f"scaling needs {', '.join(missing)}", "kvctl autoscale --help")
    high = 1 if high_bytes is None else byte_count(high_bytes)
    low = high // 4 if low_bytes is None else byte_count(low_bytes)
    limits = Limits(
        least=1 if least is None else least,
        most=1 if most is None else most,
        high_bytes=high,
        low_bytes=low,
        high_ops=high_ops,
        low_ops=low_ops,
        cooldown_s=seconds(cooldown),
        replace_after_s=None if replace_after is None else seconds(replace_after),
        resizes=resizes,
    )
    problem = limits.problem()
    if problem:
        raise Usage(problem)
    pause_s = max(0.1, seconds(every))
    scaler = Scaler(
        lambda: ctl.target.client(), limits, _launcher(ctl, launcher) if apply else None
    )
    told: Decision | None = None
    told_at = 0.0
    while True:
        turn = scaler.turn()
        if told is None and turn.decision.cause == MEASURING and not (turn.retired or turn.problem):
            time.sleep(pause_s)
            turn = scaler.turn()
        again = told is None or (turn.decision.do, turn.decision.cause) != (told.do, told.cause)
        if (
            again
            or turn.plan
            or turn.retired
            or turn.problem
            or time.monotonic() - told_at > AGAIN_S
        ):
            told, told_at = turn.decision, time.monotonic()
            _tell(ctl, turn, applied=apply)
        if once or not (apply or watch):
            return
        time.sleep(pause_s)


def _launcher(ctl: Ctl, text: str) -> Launcher:
    from kvctl.cli.nodes.localcluster import own_cluster
    from kvctl.operate.launchers import CommandLauncher, LocalLauncher, NoLauncher, command_words

    if text == "none":
        return NoLauncher()
    if text == "local":
        return LocalLauncher(own_cluster(ctl, None))
    words = command_words(text)
    ctl.client().admin.ring()  # a wrong address or key ends the command at once
    return CommandLauncher(words)


def _tell(ctl: Ctl, turn: Turn, *, applied: bool) -> None:
    """Print a decision as one line."""
    from kvctl.facts.health import size
    from kvctl.output import Table, View, escape, schema, to_json, utc

    decision, members = turn.decision, turn.members
    at = utc(time.time_ns() // 1_000_000)
    line: Object = {
        "at": at,
        "decision": decision.do,
        "cause": decision.cause,
        "reason": decision.reason,
        "node": decision.node,
        "members": members or None,
        "bytes_per_member": round(turn.bytes / members) if members else None,
        "ops_per_s": None if turn.ops_per_s is None else round(turn.ops_per_s, 1),
        "applied": applied and turn.plan is not None,
        "plan": turn.plan,
        "retired": list(turn.retired),
        "problem": turn.problem or None,
    }
    if ctl.form in ("json", "jsonl"):
        print(to_json({**line, "schema": schema("autoscale")}))
    elif ctl.shared.header or ctl.form_given not in (None, "table", "wide"):
        names = ("at", "decision", "members", "bytes_per_member", "node", "reason")
        row = tuple("-" if line[name] is None else escape(str(line[name])) for name in names)
        table = Table(tuple(map(str.upper, names)), (row,))
        ctl.show(View("autoscale", line, table), continued=True)
    else:
        each = (
            f"{members} members, {size(round(turn.bytes / members))} each"
            if members
            else "no answer"
        )
        print(f"{at}  {decision.do:<6}  {each}  {escape(decision.reason)}")
        for more in _more(turn, applied=applied):
            print(f"{'':26}{escape(more)}")
    sys.stdout.flush()


def _more(turn: Turn, *, applied: bool) -> list[str]:
    from kvctl.facts.autoscale import Do

    found = []
    if turn.plan:
        found.append(f"plan {turn.plan} is committed")
    elif turn.decision.do == Do.GROW and not applied:
        found.append(
            "by hand: kvctl node add, then kvctl cluster join NODE && kvctl cluster plan && "
            "kvctl cluster commit"
        )
    elif turn.decision.do == Do.SHRINK and not applied:
        found.append(
            suggest(
                "by hand: kvctl cluster leave {} && kvctl cluster plan && kvctl cluster commit",
                turn.decision.node,
            )
        )
    elif turn.decision.do == Do.REPLACE and not applied:
        found.append(suggest("by hand: kvctl cluster replace {} NEW", turn.decision.node))
    if turn.retired:
        found.append(f"{', '.join(turn.retired)} had left, and was stopped")
    if turn.problem:
        found.append(f"not done: {turn.problem}")
    return found
