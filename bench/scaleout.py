"""The throughput and messages of clusters that grew by single joins, with a core for each node.

`model.py` is the model. A run with options prints its result, and does not save it.
"""

from __future__ import annotations

import argparse
import resource
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from msgspec.structs import replace

from bench.counted import PIPELINE, VALUE, Operation, gets, pack
from bench.lockstep import LockstepCluster, VirtualClock
from bench.model import Figures, Model, Workload
from bench.page import publish, table
from bench.results import ROOT, ratios, spread
from kvnode.core.placement.founding import found
from kvnode.core.placement.plan import plan_of
from kvnode.protocol.requests import Change, ChangeKind
from kvnode.protocol.ring import Ring
from kvnode.protocol.shares import settled
from kvnode.shell.serve import tune_interpreter

IN_FLIGHT, ROUNDS = 85, 5
GROUPED = "groups"
"""Not imported, because `--source` may name a release without this placement."""
METHOD = f"""\
**This is a model, not a measurement of nine machines.**
It is an event simulation that runs the real node code in one process, on a virtual clock. Each iteration of
a node's event loop occupies that node's simulated core for the CPU time that it really took. Sending,
disk syncs and network hops have fixed costs.
A rate is the number of requests answered per second of virtual time.

Each cluster grew from three nodes by single joins, and has a core and {IN_FLIGHT} requests in flight
for each node. An `MGET` or a pipeline has {PIPELINE} keys. It counts as eight of the requests in flight,
but as one request in the tables. Redis clients use mode `strong`. Flushes and the clients' CPU time are left out.
The cluster "regrouped" ran `kvctl cluster regroup` after its joins, and "groups" kept its groups at each join.
A cluster-aware client sends each key to its first owner; the other Redis clients send any key to any node.
The second table counts messages per request, which can be below 1 because requests share messages.
The first table has the rate of three nodes, and for each larger cluster the ratio to that rate:
the median of {ROUNDS} interleaved rounds, and their range."""


def mget(*keys: bytes) -> Operation:
    """MGET."""
    return [(pack((b"MGET", *keys)), 1 + 2 * len(keys))]


def sets(*keys: bytes) -> Operation:
    """SET, or a pipeline of them."""
    return [(b"".join(pack((b"SET", key, VALUE)) for key in keys), len(keys))]


ROUTABLE = {
    "get": Workload("`GET`", gets),
    "set": Workload("`SET`", sets, writes=True),
    "get-pipeline": Workload("pipeline of `GET`s", gets, PIPELINE, weight=8),
    "set-pipeline": Workload("pipeline of `SET`s", sets, PIPELINE, weight=8, writes=True, length=2),
}
WORKLOADS = {
    **ROUTABLE,
    "mget": Workload("`MGET`", mget, PIPELINE, weight=8),
    "eventual-get": Workload("eventual get, Python client", None, IN_FLIGHT, weight=IN_FLIGHT),
    **{
        f"aware-{name}": work._replace(title=f"cluster-aware {work.title}", aware=True)
        for name, work in ROUTABLE.items()
    },
}


def grown(ring: Ring, **options: Any) -> Ring:
    """A ring with the owners that it has if all members but three join one by one."""
    current = found(ring.cluster, ring.members[:3], ring.n, ring.q, **options)
    for member in ring.members[3:]:
        plan = plan_of(current, [Change(ChangeKind.JOIN, member.id, member)])
        assert not plan.problem, plan.problem
        current = settled(plan.ring)
    return replace(
        current, cluster_id=ring.cluster_id, epoch=ring.epoch, since=ring.since, joining=()
    )


def regrouped(ring: Ring) -> Ring:
    """A grown ring after `kvctl cluster regroup`."""
    return replace(ring, owners=settled(plan_of(grown(ring), (), regroup=True).ring).owners)


PLACEMENTS: dict[str, Callable[[Ring], Ring]] = {
    "": grown,
    "regrouped": regrouped,
    GROUPED: partial(grown, placement=GROUPED),
}


class Shape(NamedTuple):
    """The size and placement of a cluster."""

    nodes: int
    placement: str = ""

    def __str__(self) -> str:
        return f"{self.nodes} nodes, {self.placement}".removesuffix(", ")


SHAPES = [Shape(4), Shape(5), Shape(9), Shape(9, "regrouped"), Shape(5, GROUPED)]


def parse_shape(text: str) -> Shape:
    """`9` or `9:regrouped`."""
    nodes, _, placement = text.partition(":")
    if not nodes.isdecimal() or int(nodes) < 3 or placement not in PLACEMENTS:
        endings = " or ".join(f":{name}" for name in PLACEMENTS if name)
        raise argparse.ArgumentTypeError(f"{text!r} is not 3 or more, with an optional {endings}")
    return Shape(int(nodes), placement)


def compare(models: dict[Shape, Model], work: Workload) -> list[Figures]:
    """One round of clusters that run side by side."""
    for shape, model in models.items():
        model.start(work, IN_FLIGHT * shape.nodes)
    running = list(models.values())
    while running:
        running = [model for model in running if model.run_slice()]
    return [model.finish() for model in models.values()]


def measure(
    shapes: Sequence[Shape], workloads: Sequence[Workload], rounds: int
) -> Iterator[tuple[Workload, list[tuple[Figures, ...]]]]:
    """For each workload, the rounds of each cluster."""
    clock, models = VirtualClock(), {}
    with ExitStack() as stack:
        for shape in shapes:
            home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            cluster = LockstepCluster(clock, home, shape.nodes, PLACEMENTS[shape.placement])
            models[shape] = Model(clock, stack.enter_context(closing(cluster)), workloads)
        tune_interpreter()
        for work in workloads:
            print(f"measuring {work.title}", file=sys.stderr)
            yield work, list(zip(*(compare(models, work) for _ in range(rounds)), strict=True))


def tables(shapes: Sequence[Shape], workloads: Sequence[Workload], rounds: int) -> list[str]:
    """Measure throughput, relative to the first cluster, and messages."""
    rates, messages = [], []
    for work, clusters in measure(shapes, workloads, rounds):
        first, *others = ([run.rate for run in runs] for runs in clusters)
        gains = (spread(ratios(other, first), 2) for other in others)
        rates.append([work.title, f"{round(median(first), -1):,.0f}/s", *gains])
        counts = (median(run.messages for run in runs) for runs in clusters)
        messages.append([work.title, *(f"{count:.2f}" for count in counts)])
    return [
        table(("throughput", *map(str, shapes)), rates),
        table(("messages between nodes for a request", *map(str, shapes)), messages),
    ]


def run_with_source(source: Path) -> int:
    """Run this command line on the nodes of another checkout. Returns its exit code."""
    with tempfile.TemporaryDirectory() as home:
        Path(home, "kvnode").symlink_to(source.resolve() / "kvnode")
        Path(home, "bench").symlink_to(ROOT / "bench")
        command = [sys.executable, "-m", "bench.scaleout", *sys.argv[1:], "--source", ""]
        return subprocess.call(command, cwd=home)


def main() -> None:
    """Measure and publish."""
    parser = argparse.ArgumentParser(description=__doc__)
    add_list = partial(parser.add_argument, nargs="+")
    add_list("--work", choices=WORKLOADS, default=list(WORKLOADS))
    add_list("--nodes", type=parse_shape, default=SHAPES, help="such as 4 5:groups 9:regrouped")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    parser.add_argument("--source", help="another checkout, whose nodes are measured")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("rounds must be positive")
    if options.source:
        if not Path(options.source, "kvnode").is_dir():
            parser.error(f"{options.source} is not a checkout: it has no folder kvnode")
        sys.exit(run_with_source(Path(options.source)))
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    shapes = list(dict.fromkeys([Shape(3), *options.nodes]))
    report = tables(shapes, [WORKLOADS[name] for name in options.work], options.rounds)
    if sys.argv[1:]:
        print(*report, sep="\n\n")
    else:
        publish("scale-out", METHOD, *report)


if __name__ == "__main__":
    main()
