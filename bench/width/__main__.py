"""Times features beside a peer or the product's own floor, or beside another checkout.

python -m bench width [ROW ...] [--rounds N] [--baseline CHECKOUT] [--divide N]
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from itertools import groupby
from pathlib import Path
from statistics import median
from typing import NamedTuple

from bench.page import publish, table
from bench.rates import version_of
from bench.results import ROOT, in_turn, ratios, spread
from bench.width.rows import COMPARED, FLOOR, ROWS, Row, Work
from bench.width.targets import PEERS, Cluster, Target, start_peer
from bench.width.works import write_keys

SMALLER = 10
METHOD = """\
Five nodes with default settings hold values of 100 B, and take turns with the peer. Each row is {rounds}.
Redis has two replicas and syncs each write, etcd has three members and is read by `etcdctl get --prefix`,
and memcached is one process without a disk. Where no peer does the same work, the floor is the time in which
`put_many` writes the same keys. The times of kvctl include its start. An import from Redis or an
RDB file includes the comparison with its source. A subscriber or `BLPOP` waits at another node than
the sender, but in Redis at the primary. Each result is checked.
A ratio is kvnode's time divided by the other's, and the worst comes first."""


class Figures(NamedTuple):
    """The figures of one row in each round."""

    row: Row
    keys: int
    ours: list[float]
    theirs: list[float]

    @property
    def ratio(self) -> list[float]:
        """Ours divided by theirs."""
        return ratios(self.ours, self.theirs)


def take_turns(row: Row, sides: Sequence[tuple[Work, Target]], rounds: int) -> Figures:
    """Measure a row on our cluster and on the other side."""
    for _, target in sides:
        if not (target.value or row.fills):
            target.fill()
    found: tuple[list[float], list[float]] = [], []
    for side in in_turn((0, 1), rounds):
        work, target = sides[side]
        if isinstance(target, Cluster):
            target.converge()
        found[side].append(work(target))
    return Figures(row, len(sides[0][1].keys), *found)


def measure(
    names: Sequence[str], rounds: int, divisor: int, baseline: Path | None
) -> Iterator[Figures]:
    """Measure these rows, on new clusters for each kind of data."""
    rows = [row for name, row in ROWS.items() if name in names]
    for (keys, mode), group in groupby(rows, lambda row: row.data):
        size = keys // divisor
        with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
            home = Path(folder)
            ours = Cluster(home / "ours", stack, ROOT, size, mode)
            other = Cluster(home / "other", stack, baseline, size, mode) if baseline else None
            peers: dict[str, Target] = {}
            for row in group:
                theirs: tuple[Work, Target]
                if other is not None:
                    theirs = row.work, other
                elif row.peer == FLOOR:
                    theirs = write_keys, ours
                else:
                    if row.peer not in peers:
                        peers[row.peer] = start_peer(row.peer, home / row.peer, stack, size)
                    theirs = row.peer_work or row.work, peers[row.peer]
                figures = take_turns(row, ((row.work, ours), theirs), rounds)
                print(
                    row.title,
                    size,
                    spread(figures.ours, 3),
                    spread(figures.theirs, 3),
                    file=sys.stderr,
                )
                yield figures


def beside_checkout(found: list[Figures], version: str) -> str:
    """The table of gains, with the smallest first."""
    rows = [
        (
            f"{each.row.title}, {each.row.unit}",
            f"{each.keys:,}",
            spread(each.ours, 2),
            spread(each.theirs, 2),
            spread(ratios(each.theirs, each.ours), 2),
        )
        for each in sorted(found, key=lambda each: -median(each.ratio))
    ]
    return table(("", "keys", "this checkout", version, "gain"), rows)


def beside_peers(large: list[Figures], small: list[Figures]) -> str:
    """The table of ratios, with the worst first."""
    rows = [
        (
            full.row.title,
            f"{full.keys:,}",
            f"{median(full.ours):.2f}",
            f"{full.row.peer}: {median(full.theirs):.4f}",
            spread(full.ratio, 1),
            f"{median(tenth.ratio):,.1f}",
        )
        for full, tenth in sorted(
            zip(large, small, strict=True), key=lambda sizes: -median(sizes[0].ratio)
        )
    ]
    return table(("", "keys", "kvnode, s", "beside, s", "ratio", "with a tenth of the keys"), rows)


def arguments() -> argparse.Namespace:
    """The parsed command line."""
    parser = argparse.ArgumentParser("python -m bench width", description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=", ".join(ROWS))
    parser.add_argument("--rounds", type=int, help="default: 3, or 5 with --baseline")
    parser.add_argument("--baseline", type=Path, help="compare with this checkout instead of peers")
    parser.add_argument("--divide", type=int, default=1, metavar="N", help="use fewer keys")
    options = parser.parse_args()
    if options.rounds is None:
        options.rounds = 5 if options.baseline else 3
    if min(options.rounds, options.divide) < 1:
        parser.error("--rounds and --divide must be positive")
    for name in options.rows:
        if name not in ROWS:
            parser.error(f"unknown row {name!r}; choose from {', '.join(ROWS)}")
        if not (ROWS[name].peer or options.baseline):
            parser.error(f"the row {name} has no peer; give --baseline CHECKOUT")
    return options


def main() -> None:
    """Measure, and publish the result if it has all rows beside their peers."""
    options = arguments()
    if options.baseline:
        version, baseline = version_of(options.baseline), options.baseline.resolve()
        found = measure(options.rows or COMPARED, options.rounds, options.divide, baseline)
        print(beside_checkout(list(found), version))
        return
    names = options.rows or [name for name, row in ROWS.items() if row.peer]
    peers = {ROWS[name].peer for name in names} - {FLOOR}
    missing = [program for peer in peers for program in PEERS[peer][0].missing]
    if "etcd" in peers and not shutil.which("etcdctl"):
        missing.append("etcdctl")
    if missing:
        sys.exit(f"install {', '.join(missing)}, or name the rows that need no such peer")
    small = list(measure(names, options.rounds, SMALLER * options.divide, None))
    large = list(measure(names, options.rounds, options.divide, None))
    if options.rows or options.divide > 1:
        print(beside_peers(large, small))
    else:
        rounds = f"the median of {options.rounds} rounds" if options.rounds > 1 else "one round"
        publish("width", METHOD.format(rounds=rounds), beside_peers(large, small))


if __name__ == "__main__":
    main()
