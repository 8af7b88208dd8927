"""Cause each incident four times, and see whether the first finding of `kvctl diagnose` names it.

One run of each four asks only after the incident is over and all nodes were restarted. Exits with 1
unless 90 % of all runs are right, and three quarters of the runs of each cause.
"""

from __future__ import annotations

import argparse
import json
import os
import secrets
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import closing
from pathlib import Path
from random import Random

from tests.hosts.network import Network, why_not_here
from tests.incidents.causes import CALM_S, CAUSES, CLIENT_NAMES, Draw, Truth
from tests.incidents.saved import file_name
from tests.incidents.stage import NODES, Stage

ROUNDS = 4
NICENESS = -15
"""Other work on the machine would starve the nodes, which is an incident of its own."""


def cause_and_ask(stage: Stage, cause: str, draw: Draw, *, restart: bool) -> tuple[Truth, str]:
    """The right answer, and that of `kvctl diagnose` as JSON."""
    steps = CAUSES[cause](stage, draw)
    next(steps)
    with stage.client("ordinary"):
        time.sleep(CALM_S)
        truth = next(steps)
        assert truth is not None
        if restart:
            next(steps, None)
            stage.restart_all()
        answer = stage.kvctl("diagnose", "--since", f"{stage.asked_s}s", "-o", "json")
        next(steps, None)
    return truth, answer


def run(cause: str, seed: int, number: int, keep: Path | None) -> bool:
    """Make one run and print it. True if the first finding is right."""
    rng = Random(f"{seed} {cause} {number}")
    draw = Draw(rng, rng.choice(list(NODES)), rng.choice(CLIENT_NAMES), variant=number % 2 == 1)
    restart = number % ROUNDS == Random(f"{seed} {cause}").randrange(ROUNDS)
    with tempfile.TemporaryDirectory() as home, closing(Network(Path(home))) as network:
        stage = Stage(network)
        truth, answer = cause_and_ask(stage, cause, draw, restart=restart)
        if keep is not None:
            path = keep.resolve() / file_name(cause, seed, number, truth.subjects)
            stage.python("tests.incidents.saved", "--fetch", stage.asked_s, path)
    findings = json.loads(answer)["findings"]
    named = [(finding["rule"], tuple(sorted(finding["subjects"]))) for finding in findings]
    right = named[:1] == [(cause, truth.subjects)]
    title = " ".join(["ok  " if right else "MISS", cause, *truth.subjects])
    print(f"{title}: {truth.description}{'; asked after a restart' if restart else ''}")
    for finding in findings:
        print(f"       {finding['rule']}: {finding['detail']}")
    return right


def main() -> int:
    """Make all runs, and print the score."""
    parser = argparse.ArgumentParser(prog="python -m tests.incidents", description=__doc__)
    parser.add_argument("--seed", type=int, default=secrets.randbelow(1_000_000))
    parser.add_argument("--cause", action="append", choices=CAUSES, help="by default all")
    parser.add_argument("--round", action="append", type=int, choices=range(ROUNDS))
    parser.add_argument("--keep", type=Path, metavar="DIR", help="save each run's history here")
    args = parser.parse_args()
    if problem := why_not_here():
        parser.error(problem)
    os.setpriority(os.PRIO_PROCESS, 0, NICENESS)
    causes = args.cause or list(CAUSES)
    rounds = args.round or range(ROUNDS)
    print(f"seed {args.seed}")
    found: Counter[str] = Counter()
    for number in rounds:
        for cause in causes:
            try:
                found[cause] += run(cause, args.seed, number, args.keep)
            except (AssertionError, subprocess.TimeoutExpired) as error:
                print(f"MISS {cause}: the run failed: {error}")
            sys.stdout.flush()
    for cause in causes:
        print(f"{found[cause]} of {len(rounds)}  {cause}")
    runs = len(rounds) * len(causes)
    print(f"{found.total()} of {runs} first findings were right")
    each_found = all(found[cause] >= 0.75 * len(rounds) for cause in causes)
    return 0 if each_found and found.total() >= 0.9 * runs else 1


if __name__ == "__main__":
    sys.exit(main())
