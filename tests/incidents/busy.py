"""Run five healthy nodes at half their peak load, with a join and a rolling restart.

Looks at the cluster every second. Exits with 1 if a link, a disk or a client was blamed, or a quorum called lost.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kvctl import Client
from kvctl.facts.quorums import of_cluster
from kvctl.facts.refusals import refusals_text, refused_clients
from kvctl.facts.sickness import described
from kvctl.operate.look import look
from tests.conftest import Kvctl
from tools.live.procs import free_ports

NODES = 5
BENCH_S, RESTART_S = 20, 120


def run(kvctl: Kvctl, *words: str):
    """Run a command that may take minutes."""
    line = [sys.executable, "-m", "kvctl", *words, "-o", "json"]
    ran = subprocess.run(line, env=kvctl.env, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, (words, ran.stderr)
    return json.loads(ran.stdout)


def bench(kvctl: Kvctl, *flags: str) -> dict:
    return run(kvctl, "bench", "--workload", "a", "--duration", f"{BENCH_S}s", *flags)


def keep_loaded(kvctl: Kvctl, rate: int, until: float) -> None:
    while time.monotonic() < until:
        result = bench(kvctl, "--rate", str(rate))
        print(
            f"{result['ops_per_s']:,.0f} requests a second, errors: {result['errors']}", flush=True
        )


def operate(kvctl: Kvctl, seconds: float) -> None:
    time.sleep(seconds / 5)
    print("adding a node", flush=True)
    run(kvctl, "cluster", "resize", str(NODES + 1), "--yes")
    time.sleep(seconds / 5)
    for node in (f"n{number + 1}" for number in range(NODES + 1)):
        deadline = time.monotonic() + RESTART_S
        while (ran := kvctl("node", "can-stop", node)).code:
            assert time.monotonic() < deadline, ran.errors
            time.sleep(1)
        print(f"restarting {node}", flush=True)
        run(kvctl, "fault", "restart", node, "--yes")


def alarms(client: Client) -> Iterator[str]:
    cluster = look(client)
    quorums = of_cluster(cluster)
    yield from map(refusals_text, refused_clients(filter(None, cluster.reports)))
    yield from described(quorums.sickness.culprits)
    yield from quorums.doubts
    if quorums.lost:
        yield f"quorums: {quorums.counts}"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.incidents.busy", description=__doc__)
    parser.add_argument("--minutes", type=int, default=10)
    seconds = 60 * parser.parse_args().minutes
    looks = alarmed = 0
    with tempfile.TemporaryDirectory() as home:
        kvctl, first = Kvctl(Path(home)), free_ports(NODES + 1, in_a_row=True)[0]
        try:
            kvctl.up(NODES, first=first, forked=False)
            peak = bench(kvctl)["ops_per_s"]
            print(f"the peak is {peak:,.0f} requests a second", flush=True)
            until = time.monotonic() + seconds
            endpoints = ",".join(f"127.0.0.1:{first + i}" for i in range(NODES))
            with ThreadPoolExecutor() as pool, Client(endpoints, 10, key="") as client:
                jobs = [
                    pool.submit(keep_loaded, kvctl, round(peak / 2), until),
                    pool.submit(operate, kvctl, seconds),
                ]
                while not all(job.done() for job in jobs):
                    found = list(alarms(client))
                    looks += 1
                    alarmed += bool(found)
                    if found:
                        print(f"{time.strftime('%X')} ALARM: {'; '.join(found)}", flush=True)
                    time.sleep(1)
                for job in jobs:
                    job.result()
        finally:
            kvctl.end()
    print(f"{alarmed} of {looks} looks had an alarm")
    return int(bool(alarmed))


if __name__ == "__main__":
    sys.exit(main())
