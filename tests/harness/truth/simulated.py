"""The verdict of `kvctl.facts` on simulated nodes, judged by requests.

A seed injects one or two faults. Five seconds later it gathers the nodes' reports, and sends gets and
puts to every partition: with the Python client, and through the node that the Sentinel ports name.
Half of the seeds have no writes before that, and wait for the test of an idle disk.
The same requests judge the metric of each node. A last part stops a node
that `can-stop` and the dry run allow to stop.
Nothing here knows how the verdict is made. Run seeds with `python -m tests.harness.truth.simulated 1..100`.
"""

from __future__ import annotations

import sys
from collections import Counter
from functools import partial
from itertools import combinations_with_replacement, count, product
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.facts.blast import loss
from kvctl.facts.health import joined, unsure_of
from kvctl.facts.quorums import of_cluster
from kvctl.facts.rules import OK, findings
from kvctl.facts.sickness import sickness_of
from kvctl.facts.stopping import stop_problem
from kvctl.scenarios.sessions import SimSessions
from kvnode.config import DISK_TEST_MS
from kvnode.protocol.availability import is_abstaining, unserved_at
from kvnode.protocol.faultkinds import LINKS, FaultLayer, kinds_in
from kvnode.protocol.reports import DoorView
from kvnode.protocol.requests import Status
from kvnode.protocol.ring import partition_of
from kvnode.sim.cases.case import PlannedFault
from kvnode.sim.judge.redis import NO_REPLY, ErrorReply
from kvnode.sim.world.clock import START, derive, millis, tenths
from tests.harness.sim.doors import started
from tests.harness.sim.hardware import (
    HARDWARE_AMOUNTS,
    OF_CONNECTIONS,
    SLOW_SYNC_MS,
    break_world,
    links_of,
)
from tests.harness.sim.sickness import LARGE_VALUE, Sickness, native
from tests.harness.truth.requests import (
    FAILS,
    NO_CLAIM,
    WORKS,
    Outcome,
    claim_counts,
    false_claims,
)

NEW_DISK = "new-disk"
"""A node is wiped, and starts again at once."""
INJECTED = kinds_in(*set(FaultLayer) - {FaultLayer.TABLES})
KINDS = (*INJECTED, *HARDWARE_AMOUNTS, NEW_DISK)
PAIRS = list(combinations_with_replacement(KINDS, 2))
AMOUNTS = {
    "delay": (200, 700, 1_200, 3_000, 5_000, 30_000),
    "drop": (5, 50, 90, 100),
    "corrupt": (50, 100),
    "duplicate": (50,),
    "reorder": (50,),
    "slow-disk": (200, 1_000, 3_000, 8_000, 60_000),
    "skew": (-3_600_000, 5_000, 3_600_000),
    **HARDWARE_AMOUNTS,
}
INJECTED_GREY = ("partition", "delay", "drop", "slow-disk", "kill")
GREY = (*INJECTED_GREY, "large-packets", "dead-data", NEW_DISK)
"""Pairs of these cost quorums in the least obvious ways, so every other seed draws one."""
MEASURED_LOSSES = ("kill", "dead-data", "large-packets")
"""A dry run must see these without being told of them."""
BEGINS_MS, COVERED_MS, LASTS_MS = 3_000, 5_000, 60_000
SENT_OVER_MS = 500
PARTITIONS = 32
"""Enough for any three of five nodes to share some."""
PUTS = ("quorum put", "strong put", "eventual put", "SET")


def draw_fault(rng, kind, node, names):
    amount = rng.choice(AMOUNTS.get(kind, (0,)))
    lasts_ms = 500 if kind in ("restart", NEW_DISK) else LASTS_MS
    kind = "wipe" if kind == NEW_DISK else kind
    fault = PlannedFault(
        at_ms=BEGINS_MS, lasts_ms=lasts_ms, kind=kind, nodes=(node,), amount=amount
    )
    if kind not in (*LINKS, *OF_CONNECTIONS):
        return fault
    others = [name for name in names if name != node]
    peers = tuple(sorted(rng.sample(others, rng.choice((1, 1, 2, len(others))))))
    senders, receivers = rng.choice((((node,), peers), (peers, (node,))))
    return replace(fault, nodes=senders, others=receivers, one_way=rng.random() < 0.5)


def struck_links(fault):
    """The sender and the receiver of each direction that a fault is on."""
    if fault.kind in OF_CONNECTIONS:
        return links_of(fault)
    links = {(sender, receiver) for sender in fault.nodes for receiver in fault.others}
    if fault.kind == "partition" and not fault.one_way:
        links |= {(receiver, sender) for sender, receiver in links}
    return links


def key_in(partition, prefix):
    keys = (f"{prefix}:{number}" for number in count())
    return next(key for key in keys if partition_of(key.encode(), PARTITIONS) == partition)


def redis_set(key):
    """A connection that is closed without a reply is a failure too."""

    def send(run, via, then):
        def on_reply(reply):
            is_refused = reply is NO_REPLY or isinstance(reply, ErrorReply)
            then(str(reply) if is_refused else None)

        run.world.node(via).door.connect().send(
            [(b"SET", key.encode(), LARGE_VALUE.encode())], on_reply
        )

    return send


class Run:
    """One world, with its faults."""

    def __init__(self, seed, nodes, faults):
        self.world = world = started(seed, nodes=nodes, q=PARTITIONS, has_sentinel=lambda _: True)
        world.native = SimSessions(world)
        self.rng, self._is_busy = derive(seed, "requests"), bool(seed % 4 < 2)
        break_world(world, faults)
        for partition in range(world.ring.q):
            for mode in ("quorum", "strong"):
                world.put(key_in(partition, f"old {mode}"), "v", "", mode=mode)
        self._keep_busy()
        covered_ms = COVERED_MS if self._is_busy else COVERED_MS + DISK_TEST_MS
        world.run(millis(START) + BEGINS_MS + covered_ms - world.now_ms)

    def _keep_busy(self):
        """Writes that are not judged."""
        if self._is_busy:
            key = f"busy:{self.rng.randrange(1_000)}"
            self.world.put(key, "v", "", client="busy")
            self.world.timeline.after(tenths(100), self._keep_busy)

    def look(self):
        """The reports of all nodes that can answer."""
        world = self.world
        running = [
            name for name in world.names if world.serves(name) and not world.node(name).paused
        ]
        answers = []
        for name in running:
            request = Status(10**9 + world.clients.next_number(), 1)
            world.clients.question(b"operator", name, request, answers.append)
        world.run(100)
        cluster = joined(answers)
        reports = tuple(report and self._completed(report) for report in cluster.reports)
        return replace(cluster, reports=reports)

    def _completed(self, report):
        """Add what a real node's shell says of its Sentinel port, and of a full disk."""
        replies = []
        wire = self.world.node(report.id).door.connect_sentinel()
        wire.send([(b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", b"mymaster")], replies.append)
        self.world.run(10)
        named = replies[0][0].decode() if replies and isinstance(replies[0], list) else ""
        is_full = bool(self.world.disk(report.id).fullness)
        doors = (DoorView("sentinel", "", 0, 0, 0.0, named),)
        return replace(
            report, doors=doors, disk_full=is_full, writable=report.writable and not is_full
        )

    def send(self, named):
        """Send each kind of request to each partition. Returns their errors, once they have ended."""
        requests = {
            "quorum put": lambda key: native("put", key, LARGE_VALUE, mode="quorum"),
            "strong put": lambda key: native("put", key, "v", mode="strong"),
            "eventual put": lambda key: native("put", key, "v"),
            "old quorum": lambda key: native("get", key, mode="quorum"),
            "old strong": lambda key: native("get", key, mode="strong"),
        }
        if named and self.world.serves(named) and not self.world.node(named).paused:
            requests["SET"] = redis_set
        errors = dict.fromkeys(product(requests, range(PARTITIONS)), "no answer")
        for kind, partition in errors:
            send = requests[kind](key_in(partition, kind))
            note = partial(errors.__setitem__, (kind, partition))
            after = tenths(self.rng.uniform(0, SENT_OVER_MS))
            self.world.timeline.after(after, send, self, named, note)
        return errors


def claim_of(cluster, quorums, kind, partition):
    """What the verdict says of a request. It has no claim where it warns, or where `check` does."""
    is_lost = partition in quorums.lost_partitions
    owners = cluster.ring.owners[partition]
    if kind in PUTS and any(r and r.disk_full for r in (cluster.reports[i] for i in owners)):
        return NO_CLAIM
    is_refilling = any(r and is_abstaining(r) for r in (cluster.reports[i] for i in owners))
    if is_lost and is_refilling and kind != "strong put":
        return NO_CLAIM  # such an owner takes writes, and may hold some keys again
    if kind == "eventual put":
        if not quorums.writable or partition in quorums.without_puts:
            return FAILS
        is_sure = all(side.accepts_puts for side in quorums.sides) or not is_lost
        return WORKS if is_sure and partition not in quorums.unreliable else NO_CLAIM
    if partition in quorums.bridged and kind != "quorum put":
        return NO_CLAIM
    if is_lost:
        return WORKS if kind not in PUTS and partition in quorums.readable else FAILS
    if kind == "SET" and (quorums.split or quorums.named_hangs):
        return NO_CLAIM
    if kind == "SET" and partition in quorums.lost_to_named:
        return FAILS
    return NO_CLAIM if partition in quorums.unreliable else WORKS


def wrong_culprits(cluster, faults):
    """Whatever is named must have a fault, and each link or disk that does not work must be named."""
    quorums = of_cluster(cluster)
    answering = {report.id for report in cluster.reports if report}
    struck = {link for fault in faults for link in struck_links(fault)}
    named = set()
    for link in (*quorums.sickness.links, *quorums.cut.links):
        named |= {link.ends, link.ends[::-1]} if link.both_ways else {link.ends}
    restarted = {fault.nodes[0] for fault in faults if fault.lasts_ms < LASTS_MS}
    # Only a clock offset from the time before a delay tells its direction.
    undirected = {link[::-1] for link in struck if restarted.intersection(link)}
    for sender, receiver in named - struck - undirected:
        yield f"the link from {sender} to {receiver} is blamed, and has no fault"
    slow = {fault.nodes[0]: fault.amount for fault in faults if fault.kind.startswith("slow-")}
    slow |= {fault.nodes[0]: SLOW_SYNC_MS for fault in faults if fault.kind.endswith("syncs")}
    disks = {disk.node for disk in quorums.sickness.disks}
    for node in disks - slow.keys():
        yield f"the disk of {node} is blamed, and has no fault"
    for node in {node for node in answering & slow.keys() if slow[node] >= 3_000} - disks:
        yield f"the disk of {node} hangs, and is not named"
    for fault in faults:
        is_total = fault.kind in ("drop", "corrupt") and fault.amount == 100
        if is_total or fault.kind in ("partition", "dead-data", "large-packets"):
            for link in struck_links(fault) - named:
                if answering.issuperset(link):
                    yield f"the link from {link[0]} to {link[1]} is dead, and is not named"
    states = {finding.rule: finding.state for finding in findings(cluster)}
    if (named and states["network"] == OK) or (disks and states["commits"] == OK):
        yield "check passes a link or a disk that the verdict names"


def metrics_of(cluster):
    """The partitions that the metric of each node counts."""
    return [set(unserved_at(cluster.ring, report)) for report in cluster.reports if report]


def false_metrics(looks, outcomes):
    """Some node counts each partition whose puts fail as the verdict says. One that all count has no quorum."""
    metrics = [metrics_of(cluster) for cluster in looks]
    by_any = set().union(*(counted for each in metrics for counted in each))
    by_all = set.intersection(*(counted for each in metrics for counted in each))
    puts = [outcome for outcome in outcomes if outcome.kind == "strong put"]
    if missed := {put.partition for put in puts if put.claim == FAILS and put.error} - by_any:
        yield f"puts fail in the partitions {sorted(missed)}, and no node's metric counts them"
    counted = [
        put._replace(kind="by the metrics, a put", claim=FAILS)
        for put in puts
        if put.claim != NO_CLAIM
    ]
    yield from false_claims(put for put in counted if put.partition in by_all)


def false_permissions(run, faults, outcomes):
    """Stop a node that `can-stop` or the dry run lets stop. The puts that worked must still work."""
    cluster, world = run.look(), run.world
    up = [report.id for report in cluster.reports if report]
    unsure, sickness = unsure_of(cluster), sickness_of(cluster.reports)
    sound = [name for name in up if all(name not in fault.nodes for fault in faults)]
    allowed = [name for name in sound if not stop_problem(cluster, [name])]
    if not of_cluster(cluster).split and all(fault.kind in MEASURED_LOSSES for fault in faults):
        allowed += [
            name for name in sound if not loss(cluster.ring, up, [], [name], unsure, sickness).risk
        ]
    if not allowed:
        return
    world.crash(stopped := run.rng.choice(allowed))
    world.run(COVERED_MS)
    errors = run.send("")
    world.run(SENT_OVER_MS + 5_000)
    yield from false_claims(
        put._replace(kind=f"without {stopped}, a put", error=errors[put.kind, put.partition])
        for put in outcomes
        if put.kind == "quorum put" and put.claim == WORKS and not put.error
    )


class Verdict(NamedTuple):
    faults: list[PlannedFault]
    falsehoods: list[str]
    counts: Counter


def judge_faults(seed, nodes, faults):
    """A claim counts if the verdict makes it both before the requests and while they are under way."""
    run = Run(seed, nodes, faults)
    before = run.look()
    named = of_cluster(before).named
    errors = run.send(named)
    run.world.run(SENT_OVER_MS + 1_000)
    during = run.look()
    run.world.run(5_000)
    is_mild = any(Sickness("", fault, None).is_mild for fault in faults)
    first, second = of_cluster(before), of_cluster(during)
    outcomes = []
    for (kind, partition), error in errors.items():
        claim = claim_of(before, first, kind, partition)
        is_steady = claim == claim_of(during, second, kind, partition)
        is_steady &= kind != "SET" or second.named == named
        if not is_steady or (is_mild and claim == WORKS):
            claim = NO_CLAIM
        outcomes.append(Outcome(kind, claim, partition, error))
    falsehoods = [*false_claims(outcomes), *wrong_culprits(during, faults)]
    falsehoods += false_metrics((before, during), outcomes)
    falsehoods += false_permissions(run, faults, outcomes)
    counts = claim_counts(outcomes)
    counts["through the named node"] = sum(
        o.kind == "SET" and o.claim != NO_CLAIM for o in outcomes
    )
    return Verdict(faults, falsehoods, counts)


def judge_kinds(seed, kinds):
    """Draw a fault of each of these kinds, each on another node."""
    rng = derive(seed, "faults")
    names = [f"n{number + 1}" for number in range(rng.choice((3, 4, 5, 5, 5)))]
    struck = zip(kinds, rng.sample(names, len(kinds)), strict=True)
    return judge_faults(seed, len(names), [draw_fault(rng, *each, names) for each in struck])


def kinds_of(seed):
    """The first seeds have each kind alone. Of the others, the even ones go through all pairs."""
    if seed <= len(KINDS):
        return (KINDS[seed - 1],)
    if seed % 2:
        return tuple(sorted(derive(seed, "kinds").choices(GREY, k=2), key=KINDS.index))
    pairs = derive(0, "pairs").sample(PAIRS, len(PAIRS))
    return pairs[seed // 2 % len(pairs)]


def main(seeds):
    first, last = map(int, seeds.split(".."))
    counts, failed = Counter(), 0
    for seed in range(first, last + 1):
        verdict = judge_kinds(seed, kinds_of(seed))
        counts += verdict.counts
        failed += bool(verdict.falsehoods)
        if verdict.falsehoods:
            print(f"seed {seed}:", *verdict.faults, *verdict.falsehoods, sep="\n  ", flush=True)
    met = {kinds_of(seed) for seed in range(first, last + 1)}
    print(
        f"{failed} of {last - first + 1} seeds failed. {len(met - set(PAIRS))} of {len(KINDS)} kinds "
        f"alone, {len(met & set(PAIRS))} of {len(PAIRS)} pairs; {dict(counts)}"
    )
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
