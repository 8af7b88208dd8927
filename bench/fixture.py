"""`make bench-fixture`: what `kvctl.testing` costs a test suite, beside moto's server.

Promises: the systems take turns in one run, and get the same calls of boto3. Never: talks to anything but
the loopback ports of its own processes.

    python -m bench.fixture EMULATORS     EMULATORS has moto in `python`
"""

from __future__ import annotations

import os
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from importlib import import_module
from pathlib import Path
from typing import Any
from unittest.mock import patch

from bench.dynamodb import create, emulator
from bench.page import publish, table
from bench.results import in_turn, spread
from bench.systems import Running
from kvctl.testing import cluster
from tools.live.aws import client_environment

ROUNDS, TESTS, ITEMS = 3, 5, 10
START, TEST, RESET = "start, until a table is made", "a small test", "the reset after it"
RESTART, FLUSH = "a reset with a restart", "a reset of 10 keys with `flush`"
METHOD = f"""\
The small test creates a table with an index, puts {ITEMS} items and queries them, with boto3.
Each figure is the median of {ROUNDS} rounds, with its range.
A round runs the test and its reset five times, so those two rows have five samples from each round.
moto, an emulator of AWS, runs as a server, with one copy in memory. The nodes sync each write to disk."""
Times = defaultdict[str, list[float]]


@contextmanager
def timed(times: Times, row: str) -> Iterator[None]:
    """Note the milliseconds of a block."""
    began = time.perf_counter()
    yield
    times[row].append((time.perf_counter() - began) * 1_000)


def small_test(db: Any) -> None:
    """Create a table, fill it and query it."""
    key, swapped = (
        [{"AttributeName": first, "KeyType": "HASH"}, {"AttributeName": second, "KeyType": "RANGE"}]
        for first, second in (("pk", "sk"), ("sk", "pk"))
    )
    db.create_table(
        TableName="orders",
        KeySchema=key,
        AttributeDefinitions=[
            {"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk")
        ],
        GlobalSecondaryIndexes=[
            {"IndexName": "swapped", "KeySchema": swapped, "Projection": {"ProjectionType": "ALL"}}
        ],
        BillingMode="PAY_PER_REQUEST",
    )
    for number in range(ITEMS):
        db.put_item(TableName="orders", Item={"pk": {"S": "a"}, "sk": {"S": str(number)}})
    found = db.query(
        TableName="orders",
        KeyConditionExpression="pk = :p",
        ExpressionAttributeValues={":p": {"S": "a"}},
        ConsistentRead=True,
    )
    assert found["Count"] == ITEMS


def run_tests(times: Times, endpoint: str, reset: Callable[[], None]) -> None:
    """Time some tests, and the resets between them."""
    with patch.dict(os.environ, client_environment(endpoint), clear=True):
        db = import_module("boto3").client("dynamodb", endpoint_url=endpoint)
    for _ in range(TESTS):
        with timed(times, TEST):
            small_test(db)
        with timed(times, RESET):
            reset()


def measure_nodes(times: Times, nodes: int) -> None:
    """One round of `kvctl.testing`."""
    with ExitStack() as stack:
        with timed(times, START):
            started = stack.enter_context(cluster(nodes))
            create(Running([started.dynamodb_endpoint.removeprefix("http://")], []), "items", "pk")
        run_tests(times, started.dynamodb_endpoint, started.reset)
        client = started.client()
        for number in range(ITEMS):
            client.put(str(number), b"v", mode="strong")
        with timed(times, FLUSH):
            started.reset(flush=True)
        with timed(times, RESTART):
            started.reset()


def measure_moto(times: Times, emulators: Path) -> None:
    """One round of moto."""

    def reset() -> None:
        with closing(HTTPConnection(address)) as connection:
            connection.request("POST", "/moto-api/reset")
            assert connection.getresponse().status == 200

    command = f"PYTHONPATH={emulators / 'python'}", sys.executable, "-m", "moto.server"
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        with timed(times, START):
            (address,) = emulator(Path(home), stack, *command).addresses
        run_tests(times, f"http://{address}", reset)


def main(emulators: Path) -> None:
    """Measure, and write the section."""
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    measure_moto(defaultdict(list), emulators)  # which compiles its modules
    columns: list[Times] = [defaultdict(list) for _ in range(3)]
    systems: tuple[Callable[[], None], ...] = (
        lambda: measure_nodes(columns[0], 1),
        lambda: measure_nodes(columns[1], 3),
        lambda: measure_moto(columns[2], emulators),
    )
    for measure in in_turn(systems, ROUNDS):
        measure()

    def cell(ms: list[float]) -> str:
        return spread(ms) if ms else ""

    rows = [[row, *(cell(times[row]) for times in columns)] for row in columns[0]]
    publish(
        "fixture",
        METHOD,
        table(("ms", "1 node", "3 nodes", "moto"), rows),
    )


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
