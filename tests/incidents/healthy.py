"""Run clients of all protocols on healthy nodes, with one rolling restart, and print each finding.

Asks every minute, and at the end for the whole time. Exits with 1 if there was a finding: its evidence
shows whether it is true of the machine.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from pathlib import Path

from kvctl import Client
from kvctl.facts.diagnosis.causes import most_important_first
from kvctl.facts.rules import findings
from kvctl.operate.diagnose import RECENT_S, diagnose
from kvctl.operate.look import look
from kvctl.render.diagnosis import diagnosis_view
from kvctl.testing import cluster
from tests.incidents.saved import save
from tools.live.aws import client_environment
from tools.soak.load import running_load


def print_new_findings(client: Client, since_s: float, seen: set[object]) -> None:
    """Print what `kvctl diagnose` would, if a finding is new."""
    diagnosis = diagnose(client, since_s)
    found = most_important_first(findings(look(client)), diagnosis.notes)
    keys = {(finding.rule, finding.subjects, finding.began_ms) for finding in found}
    if not seen.issuperset(keys) or since_s != RECENT_S:
        print(diagnosis_view(found, diagnosis).text, flush=True)
    seen.update(keys)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.incidents.healthy", description=__doc__)
    parser.add_argument("--minutes", type=int, default=30)
    parser.add_argument("--rate", type=int, default=150, help="requests a second")
    parser.add_argument("--keep", type=Path, metavar="FILE", help="save the history here")
    args = parser.parse_args()
    if args.minutes < 2 or args.rate < 1:
        parser.error("--minutes must be at least 2, and --rate at least 1")
    seen: set[object] = set()
    with cluster() as running:
        environment = client_environment(running.dynamodb_endpoint)
        os.environ.clear()
        os.environ.update(environment)
        client = running.client(timeout=10)
        began = time.time()
        with running_load([running.node(name) for name in running.nodes], args.rate) as workers:
            for minute in range(1, args.minutes + 1):
                time.sleep(max(0, began + 60 * minute - time.time()))
                answered = sum(worker.answered for worker in workers)
                print(f"minute {minute}: {answered:,} requests answered", flush=True)
                print_new_findings(client, RECENT_S, seen)
                if minute == args.minutes // 2:
                    for name in running.nodes:
                        print(f"restarting {name}", flush=True)
                        running.restart(name)
                        running.heal()
            print_new_findings(client, time.time() - began, seen)
            assert all(worker.is_alive() and worker.answered for worker in workers)
            if args.keep:
                save(client, args.keep, round(began * 1_000))
    print(f"{len(seen)} findings in {args.minutes} minutes")
    return 1 if seen else 0


if __name__ == "__main__":
    sys.exit(main())
