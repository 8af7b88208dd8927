"""Round trips and commits of the requests that applications send, and the longest turn of a large one.

python -m bench trips
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import count
from pathlib import Path
from statistics import mean, mode
from typing import Any
from unittest.mock import patch

from bench import jobs
from bench.counted import logged
from bench.lockstep import LockstepCluster, VirtualClock
from bench.page import publish, table
from bench.series import Timeline
from kvnode.core.transactions.forwarding import Forwarding
from kvnode.shell.serve import tune_interpreter

JOBS = 20
ELEMENTS = 1_000_000
METHOD = f"""\
One client sends {JOBS} jobs of `bench/jobs.py` back to back to real nodes, which run on a virtual clock.
The keys have no hash tag. Trips and syncs are those that a request most often waits for,
one after the other. Commits are the mean of all nodes together. A cell has these three figures."""
ROWS: dict[type[jobs.Work], tuple[str, ...]] = {
    jobs.PlainCommands: ("INCR", "GET"),
    jobs.TwoMultis: ("BRPOP of a long list", "MULTI: ZADD, HSET", "MULTI: ZREM, HDEL"),
    jobs.ScriptedQueue: ("script: add a job", "script: take it", "script: finish it"),
    jobs.SharedMultis: ("MULTI of five keys",),
    jobs.Leaderboard: ("ZINCRBY, large sorted set", "ZREVRANK"),
    jobs.LargeHash: ("HSET, large hash", "pipeline of 100 such"),
    jobs.BulkWrites: ("MSET of 50", "pipeline of 50 SETs"),
}
"""Workload -> the requests of each of its jobs."""
FORWARDED = (jobs.TwoMultis, jobs.ScriptedQueue, jobs.SharedMultis, jobs.LargeHash)
TRIP_MS, SYNC_MS = 0.5, 1
FORWARDING_METHOD = f"""\
On five nodes, the client's node owns none of the keys, which have one hash tag.
It forwards each request to an owner, or commits it itself.
A cell has the trips, syncs and commits, and the latency if a trip takes {TRIP_MS} ms and a sync {SYNC_MS} ms."""


@contextmanager
def new_cluster(clock: VirtualClock, nodes: int) -> Iterator[tuple[LockstepCluster, Timeline]]:
    """A new cluster."""
    with (
        tempfile.TemporaryDirectory() as home,
        closing(LockstepCluster(clock, Path(home), nodes)) as cluster,
    ):
        yield cluster, Timeline(clock, cluster)


def rows_of(work: jobs.Work, cluster: LockstepCluster, timeline: Timeline) -> Iterator[list[str]]:
    """A row for each request of a job."""
    names, counts = ROWS[type(work)], []

    def counted(commands: list[jobs.Command]) -> list[Any]:
        before = logged(cluster)[1]
        replies, hops, syncs = timeline.ask(commands)
        counts.append((hops / 2, syncs, logged(cluster)[1] - before))
        return replies

    jobs.run(work.prepare(), counted)
    jobs.run(work.job(JOBS), counted)
    counts.clear()
    for number in range(JOBS):
        jobs.run(work.job(number), counted)
    for place, name in enumerate(names):
        trips, syncs, commits = zip(*counts[place :: len(names)], strict=True)
        yield [name, f"{mode(trips):g}", str(mode(syncs)), f"{mean(commits):.1f}"]
    assert jobs.run(work.count(), counted) == JOBS + 1, "a job was lost or doubled"


def untagged_rows(cluster: LockstepCluster, timeline: Timeline) -> list[list[str]]:
    """The rows of all workloads."""
    works = [work(f"{number}:") for number, work in enumerate(ROWS)]
    return [row for work in works for row in rows_of(work, cluster, timeline)]


def forwarding_rows(cluster: LockstepCluster, timeline: Timeline) -> Iterator[list[str]]:
    """Each request on keys of other nodes, with the forwarding that only saves rounds and without it."""
    routes = next(iter(cluster.nodes.values())).local.routes
    tags = (f"{{{number}}}" for number in count())
    foreign = (tag for tag in tags if not routes.holds(routes.partition(tag.encode())))
    for work in FORWARDED:
        forwarded = list(rows_of(work(next(foreign)), cluster, timeline))
        with patch.object(Forwarding, "_owners_for_one_round", return_value=()):
            kept = list(rows_of(work(next(foreign)), cluster, timeline))
        for first, second in zip(forwarded, kept, strict=True):
            yield [first[0], _with_latency(*first[1:]), _with_latency(*second[1:])]


def _with_latency(trips: str, syncs: str, commits: str) -> str:
    return f"{trips}; {syncs}; {commits}; {float(trips) * TRIP_MS + int(syncs) * SYNC_MS:.1f} ms"


def longest_turn(timeline: Timeline) -> str:
    """Remove every tenth element of a long list, and time the turns of all nodes."""
    elements = [b"job%d" % (number % 10) for number in range(10_000)]
    for _ in range(ELEMENTS // len(elements)):
        timeline.ask([("RPUSH", "long", *elements)])
    timeline.pause(100)
    timeline.turns.clear()
    assert timeline.ask([("LREM", "long", 0, "job7")])[0] == [ELEMENTS // 10]
    timeline.pause(1)
    longest, total = max(timeline.turns), sum(timeline.turns)
    return (
        f"`LREM` of every tenth of {ELEMENTS:,} elements takes {total:.2f} s of CPU time on all nodes. "
        f"The longest turn has {100 * longest / total:.1f} % of that."
    )


def main() -> None:
    """Measure, and publish the result."""
    tune_interpreter()
    clock = VirtualClock()
    with new_cluster(clock, 3) as (cluster, timeline):
        on_three = untagged_rows(cluster, timeline)
        large = longest_turn(timeline)
    with new_cluster(clock, 5) as (cluster, timeline):
        on_five = untagged_rows(cluster, timeline)
        compared = table(
            ("request", "forwarded", "not forwarded"), list(forwarding_rows(cluster, timeline))
        )
    rows = [
        [three[0], "; ".join(three[1:]), "; ".join(five[1:])]
        for three, five in zip(on_three, on_five, strict=True)
    ]
    counted = table(("request", "3 nodes", "5 nodes"), rows)
    publish("trips", METHOD, counted, large, FORWARDING_METHOD, compared)


if __name__ == "__main__":
    main()
