"""`kvctl bench`: measures the throughput and the latency of a workload on a running cluster.

Promises: every format has the figures of docs/cli.md "Cluster". Ctrl-C prints the figures
until then. Never: counts the warm-up, or a read that returned a wrong value.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.keys.options import Mode, R, W
from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.signals import ending
from kvctl.cli.line.words import Usage, count, mode_word, seconds
from kvctl.effects import Changes, Db
from kvctl.output import suggest

if TYPE_CHECKING:
    from kvctl.operate.bench import Bench, Plan, Result
    from kvctl.output import View
    from kvnode.protocol.requests import Welcome

PERCENTS = (50, 95, 99, 99.9)


def register(app: typer.Typer) -> None:
    """Add the command."""
    command(app, Changes(reports=True, db=Db.OBEYED))(bench)


def bench(
    ctl: Ctl,
    op: Annotated[
        str | None, typer.Option(metavar="OP", help="get, put or mixed (half and half).")
    ] = None,
    workload: Annotated[
        str | None, typer.Option(metavar="W", help="YCSB's a, b, c, d or f, instead of --op.")
    ] = None,
    in_flight: Annotated[
        int, typer.Option(metavar="N", help="Number of concurrent requests.")
    ] = 50,
    duration: Annotated[str, typer.Option(metavar="TIME", help="How long to measure.")] = "10s",
    value_size: Annotated[int, typer.Option(metavar="BYTES", help="Size of a value.")] = 100,
    keys: Annotated[int, typer.Option(metavar="N", help="How many keys to use.")] = 10_000,
    rate: Annotated[
        float | None,
        typer.Option(metavar="N", help="Requests/s (default: no limit)."),
    ] = None,
    mode: Mode = None,
    r: R = None,
    w: W = None,
    keep: Annotated[
        bool, typer.Option("--keep", help="Leave the keys of this run in the cluster.")
    ] = False,
) -> None:
    """Measure throughput and latency.

    The benchmark writes its own keys, warms up for a second, and then sends requests from one
    process. Latency is measured from when a request was due. Every value that is read is verified,
    and the keys are deleted at the end.
    """
    from msgspec.structs import replace

    from kvctl.client.requests import count_of
    from kvctl.operate.bench import Bench, Plan
    from kvctl.operate.caches import is_cache

    if op is None and workload is None:
        op = "mixed"
    plan = Plan(
        op=op,
        workload=workload,
        in_flight=in_flight,
        duration_s=seconds(duration),
        value_bytes=value_size,
        keys=keys,
        mode=mode_word("eventual" if mode is None else mode),
        r=count_of(count(r, "r"), "r"),
        w=count_of(count(w, "w"), "w"),
        rate=rate,
    )
    problem = plan.problem()
    if problem:
        raise Usage(problem)
    client = ctl.client()
    if mode is None and is_cache(client):
        plan = replace(plan, mode="strong")
    run = Bench(client, plan)
    live = sys.stderr.isatty()
    try:
        run.load(lambda done: _progress(f"writing {done} of {keys} keys") if live else None)
        result = run.run(
            lambda share, ops: (
                _progress(f"{share:4.0%}  {ops} done" if share else "warming up") if live else None
            )
        )
        if live:
            _progress("")
        ctl.show(bench_view(plan, result, client.admin.welcome(), r, w))
    finally:
        if keep or ending.exit:  # deleting may take longer than whoever stops this wants to wait
            ctl.note(suggest("kept: kvctl delete --prefix {}", run.prefix))
        else:
            clean(ctl, run, live=live)


def clean(ctl: Ctl, run: Bench, *, live: bool) -> None:
    """Delete the keys of a run, and say so if some of them remain."""
    left = 1
    try:
        left = run.clean(lambda done: _progress(f"deleted {done} keys") if live else None)
    finally:
        if live:
            _progress("")
        if left:
            ctl.note(suggest("some keys of this run remain: kvctl delete --prefix {}", run.prefix))


def _progress(text: str) -> None:
    sys.stderr.write(f"\r{text:<60}\r")
    sys.stderr.flush()


def bench_view(plan: Plan, result: Result, welcome: Welcome, r: str | None, w: str | None) -> View:
    """The view of a result."""
    from kvctl.output import Table, View
    from kvnode.protocol.ring import majority

    n = min(welcome.ring.n, len(welcome.ring.members))
    words = {None: majority(n), "one": 1, "quorum": majority(n), "all": n}
    percentiles = result.latency.percentiles_ms(PERCENTS)
    name = "op" if plan.op is not None else "workload"
    figures = {
        "ops": result.ops,
        "ops_per_s": round(result.ops_per_s, 1),
        "p50_ms": percentiles[0],
        "p95_ms": percentiles[1],
        "p99_ms": percentiles[2],
        "p999_ms": percentiles[3],
        "max_ms": result.latency.max_us / 1000 if result.ops else None,
    }
    data = figures | {
        name: plan.op or plan.workload,
        "in_flight": plan.in_flight,
        "duration_s": round(result.took_s, 3),
        "value_bytes": plan.value_bytes,
        "keys": plan.keys,
        "mode": plan.mode,
        "n": n,
        "r": words.get(r) or int(r or 0),
        "w": words.get(w) or int(w or 0),
        "durability": welcome.durability,
        "errors": dict(sorted(result.errors.items())),
        "not_found": result.not_found,
        "client_cpu": round(result.client_cpu, 3),
        "fsync_ms": None if result.fsync_ms is None else round(result.fsync_ms, 3),
    }
    failed = sum(result.errors.values())
    row = (
        str(plan.op or plan.workload),
        str(plan.in_flight),
        *(_figure(f) for f in figures.values()),
        str(failed),
    )
    columns = (
        name.upper(),
        "IN FLIGHT",
        "OPS",
        "OPS/S",
        "P50 MS",
        "P95 MS",
        "P99 MS",
        "P99.9 MS",
        "MAX MS",
        "ERRORS",
    )
    below = [
        f"N={n} R={data['r']} W={data['w']} {plan.mode}, {plan.value_bytes}-byte values, "
        f"{welcome.durability}"
    ]
    below += [f"{count} x {kind}" for kind, count in sorted(result.errors.items())]
    return View(
        "bench",
        data,
        Table(
            columns=columns,
            rows=(row,),
            right=frozenset(columns[1:]),
            wide_from=None,
            above=(),
            below=tuple(below),
        ),
    )


def _figure(value: float | None) -> str:
    return "-" if value is None else f"{value:,.2f}" if isinstance(value, float) else f"{value:,}"
