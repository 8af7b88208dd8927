"""Redis' own tests: `make redis-suite REDIS=/path/to/redis-7.2.4`.

The units about the kinds of values that exist here, keys, transactions, scripts and connections are run,
and of these the tests that an external server can take. Each unit gets new nodes, so that it does not
scan what another one has deleted. The run fails if a test fails for a reason that is not in `DECLARED`.
"""

from __future__ import annotations

import os
import re
import shutil
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from threading import Lock

from tests.suites.servers import HOST, arguments, run, server
from tools.live.procs import free_ports

UNITS = (
    *("unit/type/zset", "unit/type/set", "unit/type/hash", "unit/type/list", "unit/scripting"),
    *("unit/multi", "unit/type/string", "unit/type/incr", "unit/keyspace", "unit/expire"),
    *("unit/scan", "unit/protocol", "unit/quit", "unit/info-command", "unit/other"),
    *("unit/pubsub", "unit/pubsubshard", "unit/type/stream", "unit/type/stream-cgroups"),
)
AT_ONCE, UNIT_S = 3, int(os.environ.get("UNIT_S", "1800"))
FLAGS = ("--singledb", "--ignore-encoding", "--ignore-digest", "--durable")
OUTCOME = re.compile(r"^\[(ok|err|exception)\]: (.*)\n(?=(.*))", re.MULTILINE)

LEFT_OUT = (
    "unsubscribe inside multi",
    "Timedout|script timeout",
    "OOM|oom|use-memory|queueing commands #2|MULTI with (SAVE|SHUTDOWN|config error)",
)
"""Tests of subscriptions in a transaction, of BUSY,
and of `maxmemory` and the like. They wait in vain, or leave their
connection in a state in which all later tests fail."""
LONG = "[Ff]uzz|[Ss]tress|ziplist implementation|skiplist implementation|histogram|does not leak|issue #4906"
"""Random and repeated tests that send thousands of commands, one at a time. They are run with `TEST_ALL=1`."""
DECLARED = {
    "a command that does not exist here": (
        r"n (sub)?command '|n Redis command called|\"dump\": no such|does not track"
    ),
    "a setting that cannot be set": r"SET failed|for CONFIG SET",
    "a figure that INFO does not have": (
        r"rejected_calls|master_repl_offset|cached_scripts|errorr?stat|increase dirty|total_blocking_keys"
    ),
    "what a script cannot use": r"not allowed from script",
    "the time of a script": r"cmsgpack pack/unpack smoke.*processor time",
    "a count before an unsubscription is confirmed": r"UNSUBSCRIBE without arguments.*equal to '1'",
    "a blocking pop that is not part of its push": "(PUSH resulting from|Linked LMOVEs|Circular).*Expected",
    "an exact trim": r"(XADD with LIMIT delete|XTRIM with MAXLEN option basic).*Expected \[r XLEN",
    "the idle time of a polling consumer": r"Consumer seen-time.*idle\] < 80",
    "a counter that Redis 6 lacks": r"Loading from legacy .*v6\.2.*entries-read",
    "the size of a pair": r"max_pair_bytes",
}
"""The kinds of failures that docs/internals/suites.md declares -> what their names and messages match."""
CLOSE_WAITERS = rb"""
rename test plain_test
proc test {args} {
    set failed $::num_failed
    uplevel 1 [list plain_test {*}$args]
    if {$::num_failed > $failed} {
        foreach {_ id} [regexp -all -inline -line {^id=(\d+) .* flags=b } [r client list]] {
            r client kill id $id
        }
    }
}
"""
"""A test that fails leaves its blocked clients behind, and later tests count them."""


def run_unit(suite: Path, port: int, unit: str) -> dict[str, str]:
    """Test -> why it failed, or nothing if it passed."""
    command = ["./runtest", "--host", HOST, "--port", str(port), *FLAGS, "--clients", "1"]
    command += ["--baseport", str(free_ports(1, beside=(10_000,))[0])]  # it needs both to exist
    command += ["--tags", "-needs:repl -needs:debug", "--single", unit]
    for pattern in LEFT_OUT if os.environ.get("TEST_ALL") else (*LEFT_OUT, LONG):
        command += ["--skiptest", f"/{pattern}"]
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(suite / "runtest", folder)
        shutil.copytree(suite / "tests", Path(folder) / "tests")
        scripting = Path(folder) / "tests/unit/scripting.tcl"
        # It runs most tests twice: by FCALL, which does not exist here, and by EVAL.
        scripting.write_bytes(scripting.read_bytes().replace(b"is_eval {0 1}", b"is_eval {1}"))
        shards = Path(folder) / "tests/unit/pubsubshard.tcl"
        # Its first part needs no replica, so an external server can take it.
        shards.write_bytes(shards.read_bytes().replace(b" external:skip", b"", 1))
        if unit.startswith(("unit/type/list", "unit/type/zset", "unit/type/stream")):
            source = Path(folder) / f"tests/{unit}.tcl"
            source.write_bytes(CLOSE_WAITERS + source.read_bytes())
        _, output = run(command, Path(folder), UNIT_S, TERM="dumb")
    outcomes = {
        f"{unit} {number} {name.partition(' in tests/')[0]}": "" if word == "ok" else why or word
        for number, (word, name, why) in enumerate(OUTCOME.findall(output), 1)
    }
    return (
        outcomes if "The End" in output else outcomes | {unit: f"it ended early: {output[-180:]}"}
    )


def kind_of(name: str, why: str) -> str:
    """Which declared kind a failure is of; empty if of none."""
    return next((k for k, marks in DECLARED.items() if re.search(marks, f"{name} {why}")), "")


def main() -> None:
    """Run all units, and count their failures by kind."""
    asked, starting = arguments("the source of Redis 7.2.4"), Lock()

    def run_alone(unit: str) -> dict[str, str]:
        began = time.monotonic()
        with ExitStack() as stack:
            with starting:
                port = stack.enter_context(server("redis", peer=asked.peer))
            found = run_unit(asked.path, port, unit)
        passed, took = list(found.values()).count(""), time.monotonic() - began
        failed = [f"  {name}: {' '.join(why.split())[:200]}" for name, why in found.items() if why]
        print(f"{unit}: {passed} of {len(found)} in {took:.0f} s", *failed, sep="\n", flush=True)
        return found

    with ThreadPoolExecutor(AT_ONCE) as pool:
        outcomes = [
            each for found in pool.map(run_alone, asked.only or UNITS) for each in found.items()
        ]
    kinds = Counter(kind_of(name, why) for name, why in outcomes if why)
    for kind, count in kinds.most_common():
        print(f"{count} failed for {kind or 'a reason that is NOT DECLARED'}")
    print(f"{len(outcomes) - kinds.total()} of {len(outcomes)} passed")
    raise SystemExit("" in kinds)


if __name__ == "__main__":
    main()
