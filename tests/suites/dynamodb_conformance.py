"""nubo-db/dynamodb-conformance (commit 0ba4393) against three real nodes: `make dynamodb-suite`.

Promises: the suite always gets a loopback endpoint and dummy credentials. Without an endpoint it would
create and delete tables at AWS. Never: starts anything if `DYNAMODB_ENDPOINT` names another host.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import subprocess
import tempfile
from pathlib import Path

from tests.suites.servers import HOST, three_nodes
from tools.live.aws import client_environment, loopback_problem

GOALS = {
    "tier1/": 300,
    "tier2/(transactions|ttl|tags|updateTable)/": 60,
    "tier3/limits/": 62,
    "tier3/legacy-api/": 40,
    "tier3/(error-messages|validation-ordering)/": 60,
}
"""The other files test Streams and PartiQL, which are refused."""


def run_suite(folder: Path, endpoint: str, only: list[str]) -> list[dict]:
    """Vitest's report of each file."""
    environment = client_environment(endpoint)
    with tempfile.NamedTemporaryFile(suffix=".json") as report:
        command = [
            "node_modules/.bin/vitest",
            "run",
            "--reporter=json",
            f"--outputFile={report.name}",
        ]
        subprocess.run([*command, *only], cwd=folder, env=environment, check=False, timeout=3_600)
        return json.loads(Path(report.name).read_text())["testResults"]


def main(words: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("path", type=Path, help="a checkout of the suite, after `npm install`")
    parser.add_argument("only", nargs="*", help="run only these files")
    parser.add_argument("--kill", action="store_true", help="kill one of the three nodes first")
    args, endpoint = parser.parse_intermixed_args(words), os.environ.get("DYNAMODB_ENDPOINT")
    if endpoint is not None and (problem := loopback_problem(endpoint)):
        parser.error(f"DYNAMODB_ENDPOINT: {problem}")
    if not (args.path / "node_modules/.bin/vitest").exists():
        parser.error(f"{args.path} has no vitest: run `npm install --no-package-lock` there")
    if endpoint:
        files = run_suite(args.path, endpoint, args.only)
    else:
        with three_nodes("--max-pair", "10KB") as nodes:
            if args.kill:
                nodes.do("fault kill n3 --for 1h --yes")
            files = run_suite(args.path, f"http://{HOST}:{nodes.ports('dynamodb')[0]}", args.only)
    tests = [(file["name"], test) for file in files for test in file["assertionResults"]]
    missed = False
    for group, goal in GOALS.items():
        own = [test for name, test in tests if re.search(group, name)]
        failed = [test for test in own if test["status"] != "passed"]
        for test in failed:
            print(
                f"  {test['fullName']}: {' '.join(''.join(test['failureMessages']).split())[:200]}"
            )
        print(f"{group}: {len(own) - len(failed)} of {len(own)} passed; the goal is {goal}")
        missed |= len(own) - len(failed) < goal
    print(f"{sum(test['status'] == 'passed' for _, test in tests)} of {len(tests)} passed in all")
    return int(missed)


if __name__ == "__main__":
    raise SystemExit(main())
