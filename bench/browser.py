"""How long the console takes to open a collection of a million elements, and one of a thousand.

    python -m bench.browser [TYPE ...]

A console without a terminal asks one real node. The time runs from `:key KEY` until the rows are
there. The requests alone are timed too, since drawing costs the same for both and would hide them.
They take a few milliseconds, so they get more pairs, and run before the threads of the console do.
"""

from __future__ import annotations

import asyncio
import os
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from statistics import median

from kvctl import Client
from kvctl.cli.programs.dashboard import live_console
from kvctl.client.items import Sibling
from kvctl.console.app import Console
from kvctl.console.elementtable import SIDE_ROWS, ElementTable
from kvctl.console.screens.key import fetch_details
from kvctl.operate.elements import read_window
from kvctl.operate.parts import PartWriter
from kvctl.target import Target
from kvctl.testing import cluster
from kvnode.protocol.redis.elements import WindowQuery
from kvnode.protocol.redis.kinds import COLLECTIONS, LIST, SET, STREAM, ZSET, pack_collection
from kvnode.protocol.redis.pages import name_key

SIZES = 1_000, 1_000_000
PAIRS, PART_ELEMENTS, RATIO_MAX, PATIENCE_S = 9, 10_000, 2.0, 30
REQUEST_PAIRS = 99
FIRST_MS = 1_790_000_000_000


def parts_of(kind: int, count: int) -> Iterator[object]:
    """The members of each part. They follow the order of the pages, which is quickest."""
    names = [b"user:%07d" % number for number in range(count)]
    if kind not in (LIST, STREAM):
        names.sort(key=name_key)
    for start in range(0, count, PART_ELEMENTS):
        part = list(enumerate(names[start : start + PART_ELEMENTS], start))
        if kind in (LIST, SET):
            yield [name for _, name in part]
        elif kind == STREAM:
            entries = {((FIRST_MS + n) << 64).to_bytes(16): [b"login", name] for n, name in part}
            yield max(entries), entries
        else:
            yield {name: float(n) if kind == ZSET else b"%d" % n for n, name in part}


def fill(client: Client, kind: int, count: int) -> bytes:
    """Write a collection, and return its key."""
    key = f"{COLLECTIONS[kind]}:{count}".encode()
    writer = PartWriter(client, key)
    for members in parts_of(kind, count):
        writer.add(Sibling(pack_collection(members), 0, 0, meta=kind))
    writer.finish()
    return key


def requests_ms(client: Client, key: bytes) -> float:
    """The time of the requests that the page of a key sends."""
    begun = time.perf_counter()
    fetch_details(client, key)
    read_window(client, key, WindowQuery(count=SIDE_ROWS))
    return 1000 * (time.perf_counter() - begun)


async def opening_ms(app: Console, key: bytes) -> float:
    """The time until the page of a key has its rows."""
    begun = time.perf_counter()
    app.command(f"key {key.decode()}")
    while all(table.bare for table in app.screen.query(ElementTable)):
        assert time.perf_counter() < begun + PATIENCE_S, f"{key!r} does not open"
        await asyncio.sleep(0.002)
    took = time.perf_counter() - begun
    await app.pop_screen()
    return 1000 * took


def report(title: str, pairs: list[list[float]]) -> float:
    """Print the medians of interleaved pairs, and return that of their ratios."""
    small, large = map(median, zip(*pairs, strict=True))
    ratios = [million / thousand for thousand, million in pairs]
    print(
        f"{title:<17} {small:6.1f} ms for a thousand, {large:6.1f} ms for a million: "
        f"{median(ratios):.2f} times ({min(ratios):.2f} to {max(ratios):.2f})"
    )
    return median(ratios)


async def measure(client: Client, target: Target, names: Sequence[str]) -> list[str]:
    """Measure these types, and return those that miss the goal."""
    kinds = {name: kind for kind, name in COLLECTIONS.items()}
    keys = {name: [fill(client, kinds[name], count) for count in SIZES] for name in names}
    for name, pair in keys.items():
        asked = [[requests_ms(client, key) for key in pair] for _ in range(REQUEST_PAIRS)]
        report(f"{name}, requests", asked)
    app, missed = live_console(target, readonly=True), []
    async with app.run_test(size=(120, 36)) as pilot:
        await pilot.pause()
        for name, pair in keys.items():
            opened = [[await opening_ms(app, key) for key in pair] for _ in range(PAIRS)]
            if report(f"{name}, opening", opened) > RATIO_MAX:
                missed.append(name)
    return missed


def main(names: Sequence[str]) -> None:
    """Start a node, and measure."""
    with tempfile.TemporaryDirectory() as home:
        os.environ["KVCTL_HOME"] = home
        with cluster(1) as node, node.client(timeout=PATIENCE_S) as client:
            missed = asyncio.run(measure(client, Target((node.endpoints,)), names))
    if missed:
        sys.exit(f"more than {RATIO_MAX} times as long: {', '.join(missed)}")


if __name__ == "__main__":
    main(sys.argv[1:] or list(COLLECTIONS.values()))
