"""`kvctl simulate`: runs whole clusters on a virtual clock, one for each seed, and checks every
promise.

Promises: the same seed gives the same run, down to the hash of every frame. A failure prints the
command that repeats it. All cores are used. Never: touches a real cluster or a network.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.words import PROFILES, Usage
from kvctl.effects import Reads
from kvnode.protocol.types import MODES

if TYPE_CHECKING:
    from kvctl.output import View
    from kvctl.scenarios.verdict import Verdict

SEEDS_MAX = 1_000_000
MINUTES_MAX, NODES_MAX, RATE_MAX = 24 * 60, 64, 10_000
LONG_RUNS = ("native", "redis")
MINUTES, RATE = 10, 20
DENSE_SECONDS, DENSE_RATE = 4, 32
"""The defaults of all other clients, whose runs are short and dense."""


def register(app: typer.Typer) -> None:
    """Add the command."""
    command(app, Reads(host=True))(simulate)


def simulate(
    ctl: Ctl,
    seed: Annotated[str, typer.Option(metavar="N|A..B", help="A seed, or a range of seeds.")] = "1",
    nodes: Annotated[int, typer.Option(metavar="N", help="Number of nodes.")] = 5,
    minutes: Annotated[
        int | None, typer.Option(metavar="N", help="Simulated minutes of work (default: 10).")
    ] = None,
    seconds: Annotated[
        int | None,
        typer.Option(
            metavar="N", help="The same in seconds (default: 4, except for native and redis)."
        ),
    ] = None,
    profile: Annotated[str, typer.Option(metavar="P", help="calm, rough or hostile.")] = "rough",
    mode: Annotated[
        str | None,
        typer.Option("--mode", metavar="MODE", help="eventual (default), quorum or strong."),
    ] = None,
    clients: Annotated[
        str,
        typer.Option(
            metavar="C",
            help="native, defaults, redis, transactions, dynamodb, groups, sentinel, mixed, any, "
            "or a list: redis,backups.",
        ),
    ] = "native",
    rate: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            help="Operations/s (default: 20 for native and redis, otherwise 32).",
        ),
    ] = None,
    reshape: Annotated[
        bool, typer.Option("--reshape", help="Let nodes join, leave and be replaced.")
    ] = False,
    placement: Annotated[
        str, typer.Option("--placement", metavar="PLACEMENT", help="spread or groups.")
    ] = "spread",
    jobs: Annotated[
        int | None, typer.Option(metavar="N", help="Processes (default: one for each core).")
    ] = None,
    faults: Annotated[
        str | None,
        typer.Option("--faults", metavar="LIST", help="Keep only these faults: 3,7-9."),
    ] = None,
    ops: Annotated[
        str | None,
        typer.Option("--ops", metavar="LIST", help="Keep only these operations: 12,40-80."),
    ] = None,
    shrink: Annotated[
        bool, typer.Option("--shrink", help="Reduce a failing run to a minimal one.")
    ] = False,
) -> None:
    """Test the guarantees on simulated clusters with random faults. Exits with 1 on a violation."""
    from kvctl.scenarios.simulating import Wanted
    from kvnode.protocol.ring import PLACEMENTS

    seeds = _seeds(seed)
    wanted = Wanted(
        nodes=_within("nodes", nodes, NODES_MAX),
        minutes=_within("minutes", MINUTES if minutes is None else minutes, MINUTES_MAX),
        seconds=_seconds(seconds, minutes, clients),
        profile=_word("profile", profile, PROFILES),
        mode=_mode(mode, clients),
        clients=_clients(clients),
        rate=_rate(rate, clients),
        reshape=reshape,
        placement=_word("placement", placement, PLACEMENTS),
        faults=_list("faults", faults),
        ops=_list("ops", ops),
    )
    cores = _within("jobs", jobs if jobs is not None else os.cpu_count() or 1, 1_024)
    if (faults is not None or ops is not None or shrink) and len(seeds) > 1:
        raise Usage("--faults, --ops and --shrink are for one seed")
    verdicts = []
    for verdict in _run(seeds, wanted, cores):
        verdicts.append(verdict)
        if ctl.form == "jsonl":  # a run of hours should show its lines while it runs
            ctl.show(_view([verdict], clients))
            sys.stdout.flush()
    _conclude(ctl, verdicts, clients)
    if not all(verdict.passed for verdict in verdicts):
        if shrink:
            _shrink(ctl, seeds[0], wanted)
        raise typer.Exit(1)


def _conclude(ctl: Ctl, verdicts: list[Verdict], clients: str) -> None:
    if ctl.form != "jsonl":
        ctl.show(_view(verdicts, clients))
    if clients != "native" and len(verdicts) > 1:
        ctl.note(_in_all(verdicts))
    if pairs := _pairs(verdicts, clients):
        ctl.note(pairs)
    for verdict in [verdict for verdict in verdicts if not verdict.passed][:20]:
        ctl.note(verdict.explain())


def _run(seeds: range, wanted: object, cores: int) -> Iterator[Verdict]:
    from kvctl.scenarios.simulating import Wanted, run_all

    assert isinstance(wanted, Wanted)
    live, failed = sys.stderr.isatty(), 0
    for done, verdict in enumerate(run_all(seeds, wanted, cores), 1):
        failed += not verdict.passed
        if live:
            _progress(f"{done} of {len(seeds)} seeds, {failed} failed")
        yield verdict
    if live:
        _progress("")


def _shrink(ctl: Ctl, seed: int, wanted: object) -> None:
    from kvctl.scenarios.simulating import Wanted, shrunk

    assert isinstance(wanted, Wanted)
    ctl.note("shrinking: up to 200 runs")
    ctl.note(shrunk(seed, wanted))


def _progress(text: str) -> None:
    sys.stderr.write(f"\r{text:<60}\r")
    sys.stderr.flush()


def _view(verdicts: list[Verdict], clients: str) -> View:
    from kvctl.output import Json, Table, View

    lines = tuple(verdict.as_json() for verdict in verdicts)
    data: dict[str, Json] = dict(lines[0])
    if len(verdicts) > 1:
        bad = [verdict.seed for verdict in verdicts if not verdict.passed]
        data = {"seeds": len(verdicts), "passed": len(verdicts) - len(bad), "failed": bad}
        data |= _sums(verdicts)
    cells = [_cells(verdict, clients) for verdict in verdicts]
    columns, rows = tuple(cells[0]), tuple(tuple(map(str, row.values())) for row in cells)
    return View("simulate", data, Table(columns, rows, frozenset(columns) - {"VERDICT"}), lines)


def _cells(verdict: Verdict, clients: str) -> dict[str, object]:
    """Column -> what the row of a seed shows there."""
    judged, report = verdict.judgement, verdict.report
    native = {
        "OPS": judged.operations,
        "ACKED": judged.acknowledged,
        "LOST": judged.lost,
        "STALE": judged.stale_reads,
        "SIBLINGS": judged.max_siblings,
    }
    redis = {
        "COMMANDS": judged.operations,
        "ACKED": judged.acknowledged,
        "UNKNOWN": judged.indeterminate,
        "FAILED": judged.failed,
        "JUDGED": judged.registers,
    }
    return {
        "SEED": verdict.seed,
        "VERDICT": verdict.word,
        **(native if clients == "native" else redis),
        "FAULTS": sum(report.faults.values()),
        "SIM S": (report.sim_ms or 0) // 1000,
        "EVENTS": report.events,
        "TOOK S": f"{verdict.took_s:.1f}",
    }


def _sums(verdicts: list[Verdict]) -> dict[str, int]:
    judged = [verdict.judgement for verdict in verdicts]
    return {
        "ops": sum(one.operations for one in judged),
        "indeterminate": sum(one.indeterminate for one in judged),
        "histories": sum(one.registers for one in judged),
        "not_judged": sum(len(one.unjudged) for one in judged),
    }


def _in_all(verdicts: list[Verdict]) -> str:
    sums, passed = _sums(verdicts), sum(verdict.passed for verdict in verdicts)
    return (
        f"{passed} of {len(verdicts)} seeds pass: {sums['ops']} commands, "
        f"{sums['indeterminate']} with an unknown outcome; "
        f"{sums['histories']} histories checked, {sums['not_judged']} not checked"
    )


def _pairs(verdicts: list[Verdict], clients: str) -> str:
    """Which features have met on one key, and which have not."""
    from kvnode.sim.presets import SOLO, possible_pairs

    if clients in SOLO:
        return ""
    pairs = possible_pairs(clients)
    met = [pair for pair in pairs if any(pair in verdict.report.pairs for verdict in verdicts)]
    text = (
        f"{len(met)} of {len(pairs)} pairs of features met on one key: {', '.join(met) or 'none'}"
    )
    missing = ", ".join(pair for pair in pairs if pair not in met)
    return f"{text}. Never met: {missing}" if missing else text


# ---- words of the command line -----------------------------------------------------------------


def _seeds(text: str) -> range:
    match = re.fullmatch(r"(\d{1,12})(?:\.\.(\d{1,12}))?", text)
    if match is None:
        raise Usage(f"--seed {text!r} is neither a seed nor a range: write 7 or 1..100")
    first, last = int(match[1]), int(match[2] or match[1])
    if last < first or last - first >= SEEDS_MAX:
        raise Usage(f"--seed {text!r}: from a lower to a higher one, at most {SEEDS_MAX} of them")
    return range(first, last + 1)


def _clients(text: str) -> str:
    from kvnode.sim.presets import candidates
    from kvnode.sim.workloads.registry import CHANCES

    try:
        candidates(text)
    except KeyError as error:
        raise Usage(
            f"--clients must be mixed, any, or one or more of {', '.join(CHANCES)}; not {error}"
        ) from error
    return text


def _mode(mode: str | None, clients: str) -> str:
    if _clients(clients) == "native":
        return _word("mode", "eventual" if mode is None else mode, tuple(MODES))
    if mode not in (None, "strong"):
        raise Usage(f"--clients {clients} takes no mode: leave --mode out")
    return "strong"


def _seconds(seconds: int | None, minutes: int | None, clients: str) -> int | None:
    if seconds is None:
        return DENSE_SECONDS if clients not in LONG_RUNS and minutes is None else None
    if minutes is not None:
        raise Usage("--minutes and --seconds both say how long a run is: give one of them")
    return _within("seconds", seconds, MINUTES_MAX * 60)


def _rate(rate: int | None, clients: str) -> int:
    if rate is None:
        return DENSE_RATE if clients not in LONG_RUNS else RATE
    return _within("rate", rate, RATE_MAX)


def _within(name: str, number: int, most: int) -> int:
    if not 1 <= number <= most:
        raise Usage(f"--{name} must be 1..{most}, not {number}")
    return number


def _word(name: str, text: str, words: tuple[str, ...]) -> str:
    if text not in words:
        raise Usage(f"--{name} must be one of {', '.join(words)}; not {text!r}")
    return text


def _list(name: str, text: str | None) -> str | None:
    if text is not None and not re.fullmatch(r"(\d{1,9}(-\d{1,9})?(,\d{1,9}(-\d{1,9})?)*)?", text):
        raise Usage(
            f"--{name} {text!r} is not a list of numbers: write 3,7-9; or nothing in quotes for none"
        )
    return text
