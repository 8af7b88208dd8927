"""Run clients of all protocols and job queues on healthy nodes, with one rolling restart.

Asks every minute, and at the end for the whole time. Exits with 1 if there was a finding: its evidence
shows whether it is true of the machine.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from kvctl import Client
from kvctl.facts.diagnosis.causes import most_important_first
from kvctl.facts.rules import findings
from kvctl.operate.diagnose import RECENT_S, diagnose
from kvctl.operate.look import look
from kvctl.render.diagnosis import diagnosis_view
from kvctl.testing import cluster
from tests.incidents.saved import save
from tools.live.applications import QUEUES, Application
from tools.live.aws import client_environment
from tools.soak.load import running_load

JOB_PAUSE_MS = 200
JOBS_A_MINUTE_MIN = 60


@contextmanager
def running_queues(urls: Sequence[str]) -> Iterator[dict[str, Application]]:
    """Celery and BullMQ, each with a steady producer at one node, and a worker at each other one."""
    settings = {"JOBS": str(10**9), "PAUSE_MS": str(JOB_PAUSE_MS)}
    applications = {}
    with ExitStack() as stack:
        for name in ("celery", "bullmq"):
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            producer, worker = QUEUES[name]
            for url in urls:
                applications[name] = Application(folder, url, **settings)
                line = producer if url == urls[0] else worker
                stack.enter_context(applications[name].started(line))
        yield applications


def count_jobs(queues: dict[str, Application], done: dict[str, int]) -> None:
    """Print how many jobs each queue has run, which must be clearly more than the last time."""
    for name, application in queues.items():
        count = len(application.done)
        assert count >= done.get(name, 0) + JOBS_A_MINUTE_MIN, (
            f"{name} has stalled: {application.output}"
        )
        done[name] = count
        print(f"  {name} has run {count:,} jobs", flush=True)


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
    if args.minutes < 1 or args.rate < 1:
        parser.error("--minutes and --rate must be at least 1")
    seen: set[object] = set()
    with cluster() as running:
        environment = client_environment(running.dynamodb_endpoint)
        os.environ.clear()
        os.environ.update(environment)
        client = running.client(timeout=10)
        began = time.time()
        nodes = [running.node(name) for name in running.nodes]
        done: dict[str, int] = {}
        with (
            running_load(nodes, args.rate) as workers,
            running_queues([node.redis_url for node in nodes]) as queues,
        ):
            for minute in range(1, args.minutes + 1):
                time.sleep(max(0, began + 60 * minute - time.time()))
                answered = sum(worker.answered for worker in workers)
                print(f"minute {minute}: {answered:,} requests answered", flush=True)
                count_jobs(queues, done)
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
