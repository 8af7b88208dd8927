"""The commands that tell of the whole cluster: status, check, diagnose and wait.

Promises: every address is asked, so that no node's opinion stands for the whole. Never: changes
anything.
"""

from __future__ import annotations

import sys
import time
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.watching import EVERY, Every, Watch, shown
from kvctl.cli.line.words import Usage, moment_ms, seconds
from kvctl.cli.nodes.localcluster import ended_nodes, local_cluster, process_faults
from kvctl.client.errors import KvError
from kvctl.effects import Reads

if TYPE_CHECKING:
    from kvctl.facts.conditions import ConvergenceWait
    from kvctl.facts.diagnosis.causes import Diagnosis
    from kvctl.facts.rules import Finding
    from kvctl.output import Object

CONDITIONS = ("ring-ready", "hints-drained", "converged")
POLL_S, POLL_S_MAX = 0.1, 0.5
"""`wait` pauses for a tenth of the time it has waited, within these: each look is work for all nodes."""
SILENT_S = 2.0
"""After this time `wait` says what it waits for."""


def register(app: typer.Typer) -> None:
    """Add these commands."""
    command(app, Reads())(status)
    command(app, Reads())(check)
    command(app, Reads())(diagnose)
    command(app, Reads())(wait)


def status(ctl: Ctl, watch: Watch = False, every: Every = EVERY) -> None:
    """Show the nodes and the availability of the cluster."""
    from kvctl.render.cluster import status_view

    shown(ctl, lambda: status_view(ctl.look(), process_faults(ctl), ended_nodes(ctl)), watch, every)


def check(ctl: Ctl, watch: Watch = False, every: Every = EVERY) -> None:
    """Run the health checks. Exits with 0, 10 (degraded) or 11 (critical)."""
    from kvctl.facts.diagnosis.shared import without_repeats
    from kvctl.render.cluster import check_lines, check_view, exit_of
    from kvctl.render.diagnosis import headline

    fold = sys.stdout.isatty()
    if watch:
        return shown(ctl, lambda: check_view(*_checked(ctl), fold=fold), watch, every)
    found, notes = _checked(ctl)
    if ctl.piped_by_default:
        # Scripts read these lines: there is one for each rule.
        print(check_lines(found), flush=True)
        for note in without_repeats(notes):
            ctl.note(headline(note))
    else:
        ctl.show(check_view(found, notes, fold=fold))
    if exit_of(found):
        raise typer.Exit(exit_of(found))
    return None


def _checked(ctl: Ctl) -> tuple[list[Finding], list[Finding]]:
    from kvctl.operate.diagnose import RECENT_S

    found, diagnosis = _findings(ctl, RECENT_S)
    return found, diagnosis.notes


def _findings(
    ctl: Ctl, since_s: float, until_ms: int | None = None, *, is_diagnosis: bool = False
) -> tuple[list[Finding], Diagnosis]:
    """What the rules find in the present state, and in the history.

    is_diagnosis: also wait for the history of nodes that gave no report in time, and label the
    warnings that injected faults explain. Scripts read those of `check` as they are.
    """
    from kvctl.facts.health import silent
    from kvctl.facts.ordernotes import order_notes
    from kvctl.facts.rules import findings
    from kvctl.facts.staged import staged_notes
    from kvctl.facts.unsupported import unsupported_notes
    from kvctl.operate.diagnose import diagnose, label_present
    from kvctl.operate.modes import check_modes
    from kvctl.operate.ports import port_notes

    cluster = ctl.look()
    client = ctl.client()
    own = local_cluster(ctl)
    local = own is not None
    processes = own.faults() if own else None
    found = [*findings(cluster, ended_nodes(ctl), local=local), check_modes(client)]
    if is_diagnosis:
        found = [label_present(finding, cluster, processes) for finding in found]
    skipped = [] if is_diagnosis else silent(cluster)
    diagnosis = diagnose(
        client, since_s, until_ms=until_ms, silent=skipped, local=local, processes=processes
    )
    if until_ms is None:
        diagnosis.notes.extend(unsupported_notes(filter(None, cluster.reports)))
        diagnosis.notes.extend(port_notes(cluster))
        diagnosis.notes.extend(staged_notes(cluster))
        diagnosis.notes.extend(order_notes(cluster))
    return found, diagnosis


def diagnose(
    ctl: Ctl,
    since: Annotated[
        str, typer.Option("--since", metavar="TIME", help="How far to look back. Nodes keep a day.")
    ] = "15m",
    until: Annotated[
        str | None,
        typer.Option(
            "--until",
            metavar="TIME",
            help="Look back from this time: 2030-01-31T14:05Z, or 2h ago as 2h.",
        ),
    ] = None,
) -> None:
    """Say what is or was wrong, and what to do next."""
    from kvctl.facts.diagnosis.causes import most_important_first
    from kvctl.render.diagnosis import diagnosis_view

    since_s = seconds(since)
    if since_s < 1:
        raise Usage(f"--since must be at least 1s, not {since!r}")
    until_ms = None if until is None else moment_ms(until)
    if until_ms is not None and not 0 < until_ms <= (time.time() + since_s) * 1_000:
        raise Usage(f"--until must be between 1970 and now, not {until!r}")
    present, diagnosis = _findings(ctl, since_s, until_ms, is_diagnosis=True)
    found = most_important_first(present, diagnosis.notes) if until is None else diagnosis.notes
    view = diagnosis_view(found, diagnosis)
    if ctl.piped_by_default:
        print(view.text)
        return
    ctl.show(view)
    if ctl.form not in ("table", "wide", "json", "yaml"):
        for text in diagnosis.unseen:
            ctl.note(f"not seen: {text}")


def wait(
    ctl: Ctl,
    condition: Annotated[str, typer.Argument(metavar="|".join(CONDITIONS), show_default=False)],
    timeout: Annotated[
        str,
        typer.Option("--timeout", metavar="TIME", help="Give up after this time, with exit 11."),
    ] = "60s",
) -> None:
    """Wait until a condition is met. Exits with 11 on a timeout."""
    from kvctl.facts.conditions import SETTLE_S, ConvergenceWait
    from kvctl.output import Table, View

    if condition not in CONDITIONS:
        raise Usage(f"there is no condition {condition!r}: {', '.join(CONDITIONS)}")
    ctl.endpoints()  # If the cluster is stopped, there is nothing to wait for.
    begun = time.monotonic()
    deadline = begun + seconds(timeout)
    convergence, told = ConvergenceWait(), ""
    while True:
        problem = _unmet(ctl, condition, convergence)
        took_ms = round((time.monotonic() - begun) * 1000)
        if not problem and not convergence.is_settling:
            row = (condition, "yes", str(took_ms))
            data: Object = {"condition": condition, "met": True, "took_ms": took_ms}
            return ctl.show(View("wait", data, Table(("CONDITION", "MET", "TOOK_MS"), (row,))))
        if problem and not told and time.monotonic() - begun > SILENT_S:
            told = problem
            ctl.note(f"waiting: {problem}")
        if time.monotonic() > deadline:
            why = problem or f"the condition was met, but must still hold {SETTLE_S:.0f} s later"
            raise TimedOut(f"not {condition} within {seconds(timeout):g} s: {why}", "kvctl status")
        pause = min(max(POLL_S, (time.monotonic() - begun) / 10), POLL_S_MAX)
        time.sleep(pause if problem else SETTLE_S)


def _unmet(ctl: Ctl, condition: str, convergence: ConvergenceWait) -> str:
    """Why a condition does not hold now, as a sentence. Empty if it holds."""
    from kvctl.facts.conditions import CONDITIONS as PROBLEMS
    from kvctl.operate.look import look

    try:
        # Connect each time, because nodes may have ended and the ring may have changed.
        with ctl.target.client() as client:
            if condition == "converged":
                return convergence.unmet(look(client, roots=True), time.monotonic())
            return PROBLEMS[condition](look(client))
    except KvError as error:
        return error.message


class TimedOut(KvError):
    """The condition did not hold in time."""

    exit = 11
