"""`make bench-large`: how fast much data is restored, refilled and moved.

Promises: the commands are the real ones with default settings, and each rate is set against the floor
of the same run. Never: counts a key that the node does not hold in the end.

    python -m bench.large.moves [--shape KEYSxBYTES]... [--dir DIR] [--until STEP]
"""

from __future__ import annotations

import argparse
import os
import shutil
import time
from itertools import product
from pathlib import Path
from statistics import median

from bench.backup import SHAPES, change, key_of, write_backup
from bench.large import floor
from bench.large.site import Site
from bench.page import publish, table
from kvctl.operate.bench import Bench, Plan
from kvnode import config

LOAD = Plan(op="mixed", rate=500, keys=2_000, duration_s=12)


class Run:
    """The steps for one shape of data. Each returns its figures."""

    def __init__(self, home: Path, keys: int, value_bytes: int) -> None:
        self.site = Site(home, 9 * keys * (value_bytes + 200))
        self._tenth = Site(home / "tenth")
        self._keys, self._value_bytes = keys, value_bytes
        self.steps = (
            *(self.prepare, self.floor, self.restore, self.backup),
            *(self.refill, self.start, self.join, self.small),
        )

    def prepare(self) -> None:
        """Make the floor's table, a backup, and a cluster with a tenth of the data."""
        floor.fill(self.site.home, list(map(key_of, range(self._keys))), self._value_bytes)
        for site, keys in ((self.site, self._keys), (self._tenth, self._keys // 10)):
            (site.home / "backup").unlink(missing_ok=True)
            write_backup(site.home / "backup", keys, self._value_bytes)
        try:
            restore_s(self._tenth)
        finally:
            self._tenth.down()
        os.sync()

    def floor(self) -> float:
        """Rows a second."""
        return floor.rows_per_s(self.site.home)

    def restore(self) -> float:
        """Copies a second."""
        took_s = restore_s(self.site)
        return sum(report.keys for report in self.site.reports().values()) / took_s

    def refill(self) -> float:
        """Seconds, with the fixed wait."""
        self.site.up()
        return self.site.refill_s(self._keys)

    def start(self) -> list[float]:
        """Seconds with all data and with a tenth, after the same writes."""
        try:
            for site in (self.site, self._tenth):
                Bench(site.up(), LOAD).load()
            pairs = [(self.site.restart_s(), self._tenth.restart_s()) for _ in range(3)]
        finally:
            self._tenth.down()
        return list(map(median, zip(*pairs, strict=True)))

    def join(self) -> list[float]:
        """Seconds, planned seconds, and keys of the new node."""
        return [*timed_change(self.site, "join", "n4"), self.site.until("n4", bool).keys]

    def small(self) -> list[float]:
        """Seconds and planned seconds of a join with a tenth of the data, and of a leave after it."""
        self.site.down()
        try:
            return [
                *timed_change(self._tenth, "join", "n4"),
                *timed_change(self._tenth, "leave", "n4"),
            ]
        finally:
            self._tenth.down()

    def backup(self) -> list[float]:
        """Seconds and bytes of a whole backup, and of one with `--since` after 1 % of the keys changed."""
        client, whole, later = self.site.up(), self.site.home / "whole", self.site.home / "later"
        create = ("backup", "create", "--yes", "--rate", "none")
        whole_s = self.site.timed(*create, whole)
        change(client, self._keys, self._value_bytes)
        later_s = self.site.timed(*create, later, "--since", whole)
        figures = [whole_s, whole.stat().st_size, later_s, later.stat().st_size]
        for file in (whole, later):
            file.unlink()
        return figures

    def column(self) -> dict[str, str]:
        """The figures, by the names of their rows."""
        figures = self.site.figures
        join_s, planned_s, keys = figures["join"]
        start_s, tenth_s = figures["start"]
        whole_s, whole_bytes, later_s, later_bytes = figures["backup"]

        def to_floor(per_s: float) -> str:
            return f"{per_s:,.0f} ({per_s / figures['floor']:.2f})"

        return {
            "the floor, rows a second": f"{figures['floor']:,.0f}",
            "a restore, copies a second (to the floor)": to_floor(figures["restore"]),
            "a refill, keys a second": to_floor(self._keys / figures["refill"]),
            "the same, less the fixed wait of 20 s": to_floor(
                self._keys / (figures["refill"] - config.BALLOTS_DEAD_MS / 1_000)
            ),
            "a join, keys a second": to_floor(keys / join_s),
            "that join, measured s": f"{join_s:.0f}",
            "that join, estimated s": f"{planned_s:.0f}",
            **{
                f"a {change} with a tenth of the data, {kind} s": f"{seconds:.0f}"
                for (change, kind), seconds in zip(
                    product(("join", "leave"), ("measured", "estimated")),
                    figures["small"],
                    strict=True,
                )
            },
            "a start after SIGKILL, seconds (to a tenth of the data)": f"{start_s:.2f} ({start_s / tenth_s:.2f})",
            "a whole backup": f"{whole_s:.0f} s, {whole_bytes / 1e6:,.0f} MB",
            "`--since` after 1 % of the keys changed (to that)": (
                f"{later_s:.1f} s ({later_s / whole_s:.2f}), "
                f"{later_bytes / 1e6:.1f} MB ({later_bytes / whole_bytes:.3f})"
            ),
        }


def _commit(site: Site, action: str, node: str) -> tuple[float, float]:
    """Begin a change, once the last one is cleaned up. When that was, and the seconds of its plan."""
    for member in site.reports():
        site.until(member, lambda report: report.moves and not report.moves.dropping)
    if action == "join":
        site.ctl("node", "add", node)
    site.ctl("cluster", action, node, *["--yes"] * (action == "leave"))
    plan, began = site.ctl("cluster", "plan"), time.monotonic()
    site.ctl("cluster", "commit", "--yes")
    return began, plan["time_s"]


def timed_change(site: Site, action: str, node: str) -> tuple[float, float]:
    """The seconds of a join or a leave, and those of its plan."""
    began, planned_s = _commit(site, action, node)
    site.wait("ring-ready")
    return time.monotonic() - began, planned_s


def restore_s(site: Site) -> float:
    """The seconds of a restore of the site's backup into a new cluster."""
    site.down(wipe=True)
    site.up()
    return site.timed("backup", "restore", site.home / "backup", "--yes", "--rate", "none")


def main() -> None:
    """Measure what is left to measure, and write the section."""
    parser = argparse.ArgumentParser()
    parser.add_argument(
        "--shape", action="append", type=lambda text: tuple(map(int, text.split("x")))
    )
    parser.add_argument("--dir", type=Path, default=Path("build/bench-large"))
    parser.add_argument("--until", metavar="STEP", help="stop after it; the next run goes on")
    options, columns, homes = parser.parse_args(), {}, []
    for keys, value_bytes in options.shape or SHAPES:
        run = Run(options.dir / f"{keys}x{value_bytes}", keys, value_bytes)
        if not run.site.run(run.steps, options.until):
            return
        columns[f"{keys:,} pairs of {value_bytes:,} B"] = run.column()
        homes.append(run.site.home)
    rows = [(name, *(column[name] for column in columns.values())) for name in run.column()]
    publish(
        "large",
        "Three nodes with SQLite, random values, half of the keys strong; one run. The floor is SQLite "
        "alone, which copies as many rows by way of files and checks nothing. A join lasts until "
        "`wait ring-ready`, a refill until the node has converged and votes; it copies during its fixed "
        "wait, too. The plan of the join knows no earlier move.",
        table(("", *columns), rows),
    )
    for home in homes:
        shutil.rmtree(home)


if __name__ == "__main__":
    main()
