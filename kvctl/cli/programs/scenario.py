"""`kvctl scenario`: runs stories of work and faults that a file describes, and judges them.

Promises: exit 0 only if every promise was kept and every expectation met. A failed run prints the
command that repeats it. Never: breaks a cluster that it did not start without a yes.
"""

from __future__ import annotations

import os
from operator import itemgetter
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, DryRun, Yes, command, group
from kvctl.cli.line.consent import would
from kvctl.cli.line.words import Usage
from kvctl.cli.programs.dashboard import NoMouse
from kvctl.cli.programs.playing import Html, play, refuse_beside_html, save
from kvctl.effects import Destroys, Reads

if TYPE_CHECKING:
    from kvctl.output import View
    from kvctl.scenarios.verdict import Verdict

PLACES = ("sim", "cluster")
TO_COPY = "kvctl scenario show NAME prints a file to copy. That of split-writeable has captions and comments."


def register(app: typer.Typer) -> None:
    """Add the group."""
    scenario = group("Run scripted workloads with faults, and check the results.")
    command(scenario, Reads(), "ls")(ls)
    command(scenario, Reads(), "show")(show)
    effect = Destroys(
        question="Run the scenario {0} on this cluster, with its load and its faults.",
        reports=True,
        host=lambda given: given["html"] or "/" in given["file"] or given["file"].endswith(".toml"),
        terminal=itemgetter("dashboard"),
    )
    command(scenario, effect, "run")(run)
    app.add_typer(scenario, name="scenario")


def ls(ctl: Ctl) -> None:
    """List the built-in scenarios."""
    from kvctl.output import Json, Table, View
    from kvctl.scenarios import shipped

    found = shipped()
    rows = tuple(
        (name, str(s.nodes), str(s.seconds), s.workload.mode, str(len(s.fault)), s.about)
        for name, s in found.items()
    )
    lines: tuple[dict[str, Json], ...] = tuple(
        {
            "name": name,
            "about": s.about,
            "nodes": s.nodes,
            "seconds": s.seconds,
            "mode": s.workload.mode,
        }
        for name, s in found.items()
    )
    columns = ("NAME", "NODES", "SECONDS", "MODE", "FAULTS", "ABOUT")
    table = Table(columns, rows, frozenset(("NODES", "SECONDS", "FAULTS")), below=(TO_COPY,))
    ctl.show(View("scenario-ls", {"scenarios": lines}, table, lines))


def show(
    ctl: Ctl,
    name: Annotated[
        str, typer.Argument(metavar="NAME", show_default=False, help="A built-in scenario.")
    ],
) -> None:
    """Print the file of a built-in scenario, to copy and change.

    split-writeable has captions for --dashboard, and explains each part of the file.
    """
    from kvctl.output import Table, View
    from kvctl.scenarios import built_in_text

    text = built_in_text(name)
    if ctl.form in ("json", "jsonl"):
        ctl.show(View("scenario-show", {"name": name, "text": text}, Table((), ())))
    else:
        print(text, end="")


def run(
    ctl: Ctl,
    file: Annotated[
        str, typer.Argument(metavar="FILE", help="A TOML file, or the name of a built-in scenario.")
    ],
    seed: Annotated[
        int | None, typer.Option(metavar="N", help="Use this seed, not the one in the file.")
    ] = None,
    on: Annotated[
        str | None,
        typer.Option("--on", metavar="WHERE", help="sim (the default), or cluster for real nodes."),
    ] = None,
    name: Annotated[
        str | None,
        typer.Option(
            "--name", metavar="NAME", help="With --on cluster: this cluster of `kvctl up`."
        ),
    ] = None,
    yes: Yes = False,
    dry_run: DryRun = False,
    dashboard: Annotated[
        bool,
        typer.Option(
            "--dashboard", help="Play it in the console with its captions, on temporary real nodes."
        ),
    ] = False,
    html: Html = None,
    no_mouse: NoMouse = False,
) -> None:
    """Run a scenario. Exits with 0 if it passes, and with 1 if it fails.

    To write your own, begin with: kvctl scenario show split-writeable > mine.toml
    """
    from kvctl.scenarios.running import outline, run_in_sim, run_on_cluster

    refuse_beside_html(html, dashboard=dashboard)
    if (dashboard or html) and (name is not None or on == "sim"):
        flag = "--on sim" if name is None else "--name"
        player = "--html" if html else "--dashboard"
        raise Usage(f"{player} plays on temporary real nodes, so it cannot be used with {flag}")
    if on is None:
        on = "sim"
    if on not in PLACES:
        raise Usage(f"--on must be {' or '.join(PLACES)}; not {on!r}")
    if seed is not None and not 0 <= seed < 1 << 62:
        raise Usage("--seed must be 0 or more")
    if name is not None and on != "cluster":
        raise Usage("--name is for --on cluster: a simulated cluster has no name")
    if dry_run:
        return _would(ctl, file, seed, name)
    if dashboard or html:
        raise typer.Exit(_play(ctl, file, seed, html, mouse=not no_mouse))
    if on == "sim":
        verdict = run_in_sim(file, seed)
    elif name is None:
        ctl.note(f"{outline(file, seed)[0]}; then the faults are healed and the results checked")
        verdict = run_on_cluster(file, seed)
    else:
        verdict = _run_on(ctl, file, seed, name, yes=yes)
    _report(ctl, verdict)
    if not verdict.passed:
        raise typer.Exit(1)
    return None


def _report(ctl: Ctl, verdict: Verdict) -> None:
    ctl.show(_view(verdict))
    if not verdict.passed:
        ctl.note(verdict.explain())


def _play(ctl: Ctl, file: str, seed: int | None, html: Path | None, *, mouse: bool) -> int:
    """Open the console, which runs this command again as its story. Returns the exit code."""
    from kvctl_demo import scenario
    from kvctl_demo.stage import HOME

    from kvctl.scenarios import load
    from kvctl.scenarios.running import live_seed

    if HOME in os.environ:
        return int(scenario.play(file, seed, lambda verdict: _report(ctl, verdict)))
    seed = live_seed(file, seed)
    words = ("scenario", "run", "--dashboard", "--seed", str(seed), "-o", ctl.form, "--", file)
    if html:
        return save(ctl, load(file).about, words, html)
    return play("scenario", words, mouse=mouse)


def _run_on(ctl: Ctl, file: str, seed: int | None, name: str, *, yes: bool) -> Verdict:
    """Run a scenario on a cluster that others may use, too, and ask first."""
    from kvctl.local.cluster import load
    from kvctl.scenarios.running import fit, outline, run_on

    cluster = load(name)
    fit(cluster, file, seed)
    what, risks = outline(file, seed)
    ctl.confirm("; ".join([f"{what}, on cluster {name}", *risks]), yes=yes)
    return run_on(cluster, file, seed)


def _would(ctl: Ctl, file: str, seed: int | None, name: str | None) -> None:
    from kvctl.scenarios.running import outline

    what, risks = outline(file, seed)
    would(ctl, "scenario-run", what, risks if name is not None else [])


PASSED = (
    "It passed: no acknowledged write is lost, no deleted value has come back, all copies are equal.",
    "Requests may fail while nodes that they need are broken, and mode eventual may read old values.",
)
"""What the figures of a run that passed mean: people wonder at those that are not 0."""


def _view(verdict: Verdict) -> View:
    from kvctl.output import Table, View

    judged, report = verdict.judgement, verdict.report
    rows = [
        ("verdict", verdict.word),
        ("operations", str(judged.operations)),
        ("writes acknowledged", str(judged.acknowledged)),
        ("indeterminate", str(judged.indeterminate)),
        ("failed", str(judged.failed)),
        ("lost", str(judged.lost)),
        ("linearizable", {True: "yes", False: "no", None: "-"}[judged.linearizable]),
        ("stale reads", str(judged.stale_reads)),
        ("most siblings", str(judged.max_siblings)),
        ("faults", ", ".join(f"{n} {kind}" for kind, n in report.faults.items()) or "none"),
    ]
    rows += [
        (
            f"puts while only {','.join(s.nodes)} reached each other",
            f"{s.acked} of {s.puts} acknowledged",
        )
        for s in report.sides
    ]
    if report.sim_ms is None:
        rows += [("took", f"{verdict.took_s:.1f} s on {verdict.nodes} real nodes")]
    else:
        rows += [("simulated", f"{report.sim_ms / 1000:.0f} s in {verdict.took_s:.1f} s")]
        rows += [("trace", report.trace_hash or "")]
    means = (("get", judged.get_ms), ("put", judged.put_ms))
    rows += [(f"mean latency of a {name}", f"{ms:g} ms") for name, ms in means if ms is not None]
    table = Table((f"SEED {verdict.seed}", ""), tuple(rows), below=PASSED * verdict.passed)
    return View("scenario-run", verdict.as_json(), table)
