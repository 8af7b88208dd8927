"""Redis' own tests: `make redis-suite REDIS=/path/to/redis-7.2.4`.

Only the units about strings, keys and connections are run, and of these the tests that an external
server can take. Each unit gets new nodes, so that it does not scan what another one has deleted.
"""

from __future__ import annotations

import re
import time
from pathlib import Path

from tests.suites.servers import HOST, arguments, conclude, run, server
from tools.live.procs import free_ports

UNITS = (
    "unit/type/string",
    "unit/type/incr",
    "unit/keyspace",
    "unit/expire",
    "unit/scan",
    "unit/protocol",
    "unit/quit",
    "unit/info-command",
    "unit/other",
)
GOAL = 210
"""A Redis with nothing but strings passes 223."""
UNIT_S = 1_800
FLAGS = ("--singledb", "--ignore-encoding", "--ignore-digest", "--durable")
OUTCOME = re.compile(r"^\[(ok|err|exception)\]: (.*)\n(?=(.*))", re.MULTILINE)


def run_unit(suite: Path, port: int, unit: str) -> dict[str, str]:
    """Test -> why it failed, or nothing if it passed."""
    command = ["./runtest", "--host", HOST, "--port", str(port), *FLAGS, "--clients", "1"]
    command += ["--baseport", str(free_ports(1, beside=(10_000,))[0])]  # it needs both to exist
    command += ["--tags", "-needs:repl -needs:debug", "--single", unit]
    _, output = run(command, suite, UNIT_S, TERM="dumb")
    outcomes = {
        f"{unit} {number} {name.partition(' in tests/')[0]}": "" if word == "ok" else why or word
        for number, (word, name, why) in enumerate(OUTCOME.findall(output), 1)
    }
    return (
        outcomes if "The End" in output else outcomes | {unit: f"it ended early: {output[-180:]}"}
    )


def main() -> None:
    """Run all units."""
    asked = arguments("the source of Redis 7.2.4")
    outcomes: dict[str, str] = {}
    for unit in asked.only or UNITS:
        began = time.monotonic()
        with server("redis", peer=asked.peer) as port:
            found = run_unit(asked.path, port, unit)
        passed, took = list(found.values()).count(""), time.monotonic() - began
        print(f"{unit}: {passed} of {len(found)} in {took:.0f} s", flush=True)
        outcomes |= found
    conclude(outcomes, GOAL)


if __name__ == "__main__":
    main()
