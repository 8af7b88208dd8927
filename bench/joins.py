"""The rate of a join without clients and beside one, and that client's latency.

python -m bench joins [PAIRS] [KEYSxBYTES ...] [--refill] [--baseline CHECKOUT]
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from statistics import quantiles
from typing import NamedTuple

from bench.large.moves import restore_s
from bench.large.site import Site
from bench.page import publish, table
from bench.results import ROOT, in_turn, ratios, spread
from kvctl import Client

RATE, WARM_S, ALONE_S = 100, 2, 5
SHAPES = ("100000x5000", "500000x100")
BASELINE, IDLE, BESIDE = "baseline", "idle", "beside"


class Transfer(NamedTuple):
    """One measured join or refill."""

    keys_per_s: float
    p99_alone_ms: float = 0.0
    p99_beside_ms: float = 0.0


class Period(NamedTuple):
    """When something ran, by the monotonic clock, and how many keys it moved."""

    began: float
    ended: float
    keys: int = 0

    @property
    def keys_per_s(self) -> float:
        """Its rate."""
        return self.keys / (self.ended - self.began)

    def p99_ms(self, latencies: dict[float, float]) -> float:
        """Of the requests that were due in it."""
        within = [took for due, took in latencies.items() if self.began <= due < self.ended]
        return 1_000 * quantiles(within, n=100, method="inclusive")[-1]


def send_requests(connect: str, stop: Path) -> dict[float, float]:
    """Read and write until `stop` exists. Returns when each request was due, and its latency from then."""
    latencies: dict[float, float] = {}
    with Client(connect, 10) as client:
        due = time.monotonic()
        while not stop.exists():
            time.sleep(max(0, due - time.monotonic()))
            key = f"client:{len(latencies) // 2 % 1_000}"
            if len(latencies) % 2 == 0:
                client.put(key, bytes(100), mode="strong")
            else:
                client.get(key, mode="strong")
            latencies[due] = time.monotonic() - due
            due += 1 / RATE
    return latencies


def beside_a_client(site: Site, transfer: Callable[[], Period]) -> Transfer:
    """Run a transfer while another process sends requests."""
    connect = site.ctl("node", "ls")["nodes"][0]["address"]
    stop = site.home / "stop"
    stop.unlink(missing_ok=True)
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        client = pool.submit(send_requests, connect, stop)
        try:
            time.sleep(WARM_S + ALONE_S)
            alone = Period(time.monotonic() - ALONE_S, time.monotonic())
            period = transfer()
        finally:
            stop.touch()
    latencies = client.result()
    return Transfer(period.keys_per_s, alone.p99_ms(latencies), period.p99_ms(latencies))


def commit(site: Site) -> Period:
    """Carry out the staged join."""
    began = time.monotonic()
    site.ctl("cluster", "commit", "--yes")
    site.wait("ring-ready")
    return Period(began, time.monotonic(), site.until("n4", bool).keys)


def replace_disk(site: Site, keys: int) -> Period:
    """Wipe a node. The period begins with its start."""
    # To delete its files now would stall the disk, which the other nodes share here.
    seconds = site.refill_s(keys, lambda data: data.rename(site.home / "cluster" / "removed"))
    return Period(time.monotonic() - seconds, time.monotonic(), keys)


def run(site: Site, keys: int, *, refill: bool, with_client: bool) -> dict[str, Transfer]:
    """On a copy of the filled cluster, replace a disk and then add a fourth node."""

    def timed(transfer: Callable[[], Period]) -> Transfer:
        return beside_a_client(site, transfer) if with_client else Transfer(transfer().keys_per_s)

    shutil.copytree(site.home / "filled", site.home / "cluster")
    os.sync()
    try:
        site.up()
        found = {"refill": timed(lambda: replace_disk(site, keys))} if refill else {}
        site.ctl("node", "add", "n4")
        site.ctl("cluster", "join", "n4")
        site.ctl("cluster", "plan")
        return {"join": timed(lambda: commit(site))} | found
    finally:
        site.down(wipe=True)


def filled(home: Path, checkout: Path, keys: int, value_bytes: int) -> Site:
    """A stopped cluster with data, made by the code of a checkout."""
    site = Site(home, 9 * keys * (value_bytes + 200))
    site.env |= {"PYTHONPATH": str(checkout.resolve()), "PYTHONSAFEPATH": "1"}
    program = f"from bench.backup import *; write_backup(Path('backup'), {keys}, {value_bytes})"
    subprocess.run([sys.executable, "-c", program], cwd=home, env=site.env, check=True)
    try:
        restore_s(site)
    finally:
        site.down()
    (home / "cluster").rename(home / "filled")
    return site


def measure(shape: str, options: argparse.Namespace) -> dict[str, dict[str, str]]:
    """The columns of one shape of data."""
    keys, value_bytes = map(int, shape.split("x"))
    runs: dict[str, dict[str, list[Transfer]]] = defaultdict(lambda: defaultdict(list))
    with tempfile.TemporaryDirectory() as home:
        sites = dict.fromkeys((BESIDE, IDLE), filled(Path(home, "own"), ROOT, keys, value_bytes))
        if options.baseline:
            sites[BASELINE] = filled(Path(home, BASELINE), options.baseline, keys, value_bytes)
        for setting in in_turn(list(sites), options.pairs):
            found = run(sites[setting], keys, refill=options.refill, with_client=setting == BESIDE)
            print(shape, setting, found, file=sys.stderr)
            for kind, transfer in found.items():
                runs[kind][setting].append(transfer)
    return {f"{kind}, {keys:,} x {value_bytes:,} B": cells(runs[kind]) for kind in runs}


def cells(runs: dict[str, list[Transfer]]) -> dict[str, str]:
    """One column, by the names of its rows."""
    rates = {setting: [transfer.keys_per_s for transfer in runs[setting]] for setting in runs}
    _, alone, beside = zip(*runs[BESIDE], strict=True)
    column = {
        "keys/s, idle": spread(rates[IDLE]),
        "keys/s, with the client": spread(rates[BESIDE]),
        "p99 without a transfer, ms": spread(alone),
        "p99 during it, ms": spread(beside),
        "p99 ratio": spread(ratios(beside, alone), 1),
    }
    if BASELINE in rates:
        for setting, name in ((IDLE, "idle"), (BESIDE, "with the client")):
            column[f"rate to baseline, {name}"] = spread(ratios(rates[setting], rates[BASELINE]), 2)
    return column


def main() -> None:
    """Measure, and save the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pairs", nargs="?", type=int, default=3)
    parser.add_argument("shapes", nargs="*", default=SHAPES)
    parser.add_argument("--refill", action="store_true", help="also replace a disk")
    parser.add_argument("--baseline", type=Path, help="compare with the idle rate of this checkout")
    options = parser.parse_args()
    method = (
        f"A fourth node joins three SQLite nodes. A client sends {RATE} requests per second, "
        "one at a time, alternating `strong` writes and reads. A latency counts from when its request was due, "
        "so it includes the wait behind a slow request. A failed request ends the benchmark. "
        "The default transfer throttle applies; it limits an idle join of large values. "
        "A column names the number of keys in the cluster and the size of their values. "
        "The rates count the keys that the new node receives; idle means without the client. "
        f"Figures are medians of {options.pairs} rounds, with ranges."
    )
    if options.refill:
        method += " A refill (`--refill`) includes the 20 s for which a node with a new disk does not vote."
    if options.baseline:
        program = [sys.executable, "-c", "import kvnode; print(kvnode.__version__)"]
        version = subprocess.check_output(program, cwd=options.baseline, text=True).strip()
        method += f" The baseline (`--baseline`) is an idle cluster of version {version}."
    columns: dict[str, dict[str, str]] = {}
    for shape in options.shapes:
        columns |= measure(shape, options)
    names = next(iter(columns.values()))
    rows = [[name, *(column[name] for column in columns.values())] for name in names]
    publish("joins", method, table(("", *columns), rows))


if __name__ == "__main__":
    main()
