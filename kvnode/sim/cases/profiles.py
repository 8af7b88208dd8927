"""Profiles: calm, rough and hostile weather, and a case of each that is drawn from a seed.

Promises: each seed has its own sizes and its own few kinds of faults. A run with everything at once
hides what a run with two faults shows (swarm testing, Groce 2012). Never: draws a fault that nobody
could mend.

    calm      nothing breaks
    rough     a bad week: one thing at a time, for seconds; clocks a few seconds off
    hostile   everything, at once: all nodes killed together, a disk lost, a clock an hour off
"""

from __future__ import annotations

from random import Random

from msgspec import Struct
from msgspec.structs import replace

from kvnode.protocol.ring import GROUPED, SPREAD
from kvnode.sim.cases.case import (
    DYNAMODB,
    EITHER,
    GROUPS,
    MIXED,
    NATIVE,
    REDIS,
    TRANSACTIONS,
    Case,
    Load,
    PlannedFault,
    Reshape,
    plan,
)
from kvnode.sim.cases.groups import plan_workers
from kvnode.sim.cases.redis import plan_commands
from kvnode.sim.cases.tables import plan_calls
from kvnode.sim.cases.variations import copies_of, vary
from kvnode.sim.cases.workloads import plan_strikes, plan_transactions
from kvnode.sim.mixed.plan import DURABLE, RESTORED_FROM_MS, Act, plan_mixed, second_act
from kvnode.sim.world.clock import derive
from kvnode.sim.world.world import ring_of


class Profile(Struct, frozen=True, kw_only=True):
    """How much goes wrong, and how often."""

    every_ms: tuple[int, int]
    """Shortest and longest time between two faults."""
    lasts_ms: tuple[int, int]
    kinds: tuple[str, ...]
    """Kinds of faults. Each seed draws some of them."""
    skews_ms: tuple[int, ...] = (0,)
    together: int = 1
    """Most nodes that one fault may strike; 0 for all."""
    wipes: int = 0
    """One seed in so many loses a disk; 0 for none."""
    reshapes: int = 0
    """One seed in so many changes the shape of its cluster all the time; 0 for none."""


ROUGH = (
    "kill",
    "stop",
    "pause",
    "partition",
    "delay",
    "drop",
    "duplicate",
    "reorder",
    "corrupt",
    "slow-disk",
    "skew",
)
PROFILES = {
    "calm": Profile(every_ms=(0, 0), lasts_ms=(0, 0), kinds=()),
    "rough": Profile(
        every_ms=(2_000, 20_000),
        lasts_ms=(500, 10_000),
        kinds=ROUGH,
        skews_ms=(-5_000, -200, 200, 5_000),
    ),
    "hostile": Profile(
        every_ms=(200, 4_000),
        lasts_ms=(50, 8_000),
        kinds=(*ROUGH, "fail-fsync", "full-disk"),
        together=0,
        wipes=3,
        reshapes=3,
        skews_ms=(-3_600_000, -5_000, -200, 200, 5_000, 3_600_000),
    ),
}
PLANS = {
    NATIVE: plan,
    REDIS: plan_commands,
    TRANSACTIONS: plan_transactions,
    DYNAMODB: plan_calls,
    GROUPS: plan_workers,
}
"""Clients -> how their operations are drawn."""
DENSER = 6
"""Runs with transactions are short: their faults and changes come and go so many times as fast."""


def draw(
    seed: int,
    profile: str,
    *,
    nodes: int = 5,
    minutes: int = 10,
    mode: str = "eventual",
    rate: int = 20,
    reshape: bool = False,
    clients: str = NATIVE,
    seconds: int | None = None,
    placement: str = SPREAD,
) -> Case:
    """The case of a seed. With `reshape` the shape of the cluster changes, whatever the profile
    says. `seconds` takes the place of `minutes`.
    """
    weather = PROFILES[profile]
    pace = DENSER if clients in (TRANSACTIONS, MIXED, DYNAMODB, GROUPS) else 1
    runs_ms = minutes * 60_000 if seconds is None else seconds * 1_000
    lasts_ms = runs_ms * pace
    shape = derive(seed, f"shape {profile}")
    wiped = nodes >= 3 and weather.wipes > 0 and shape.randrange(weather.wipes) == 0
    change = derive(seed, f"reshapes {profile}")
    changes = (
        _changes(change, nodes, lasts_ms)
        if reshape or _one_in(change, weather.reshapes, nodes)
        else []
    )
    if reshape and clients == MIXED:
        changes = _with_regrouping(derive(seed, "regroups"), changes, lasts_ms, placement)
    replaced = any(one.kind == "replace" for one in changes)
    load = Load(
        clients=shape.choice((3, 8, 16)),
        keys=shape.choice((5, 20, 100)),
        rate=rate,
        mode=mode if clients == NATIVE else "strong",
        speaks=clients,
        value_bytes=shape.choice((0, 0, 100, 1_000)),
        timeout_ms=shape.choice((500, 2_000)),
        single=not (wiped or replaced),  # where a disk is lost, one copy is no promise
    )
    faults = (
        _faults(derive(seed, f"faults {profile}"), weather, nodes, lasts_ms)
        if weather.kinds
        else []
    )
    faults += _on_newcomers(change, changes) if faults else []
    if wiped and not replaced:
        faults.append(_wipe(shape, nodes, lasts_ms))
    faults = [replace(f, at_ms=f.at_ms // pace, lasts_ms=f.lasts_ms // pace) for f in faults]
    ops = () if clients == MIXED else PLANS[clients](derive(seed, "operations"), load, runs_ms)
    if clients in (TRANSACTIONS, DYNAMODB, GROUPS) and weather.kinds:
        faults += plan_strikes(derive(seed, "strikes"), ops[:: 1 + (clients == DYNAMODB)], nodes)
    case = Case(
        name=profile,
        seed=seed,
        nodes=nodes,
        n=min(3, nodes),
        load=load,
        lasts_ms=runs_ms,
        ops=ops,
        faults=tuple(sorted(faults, key=lambda fault: fault.at_ms)),
        changes=tuple(replace(one, at_ms=one.at_ms // pace) for one in changes),
        placement=placement,
    )
    return _with_native_clients(case, weather) if clients in (NATIVE, MIXED) else case


def _wipe(rng: Random, nodes: int, lasts_ms: int) -> PlannedFault:
    """The loss of a disk, in the second quarter of a run."""
    victim = f"n{rng.randint(1, nodes)}"
    at_ms = rng.randrange(lasts_ms // 4, lasts_ms // 2)
    return PlannedFault(at_ms=at_ms, lasts_ms=rng.randint(500, 5_000), kind="wipe", nodes=(victim,))


def _with_native_clients(case: Case, weather: Profile) -> Case:
    """A case with its variations."""
    load = replace(case.load, via=EITHER)
    case = replace(case, load=load, n=copies_of(case.seed, case.nodes, disks_lost=case.disks_lost))
    if load.speaks == MIXED:
        case = _with_new_disk(_mixed(case, weather), weather)
    return vary(case, faults=bool(weather.kinds))


def _mixed(case: Case, weather: Profile) -> Case:
    """A case with the operations of the mixed workload, and with faults and a join for its restore."""
    rng, second = derive(case.seed, "operations"), second_act(case.lasts_ms)
    ring = ring_of(case.nodes, case.n, 16, placement=case.placement)
    ops, faults = plan_mixed(rng, case.load, case.lasts_ms, ring, calm=not weather.kinds)
    if weather.kinds:
        packets = tuple(op for op in ops if op.commands and op.at_ms < second and op.key != DURABLE)
        faults += plan_strikes(rng, packets, case.nodes)[:: 1 + case.seed % 3]
        faults += [
            replace(fault, at_ms=second + fault.at_ms // 30, lasts_ms=fault.lasts_ms // 30)
            for fault in _faults(rng, weather, case.nodes, 6 * RESTORED_FROM_MS)
        ]
    joins = bool(case.changes) and not rng.randrange(3)
    join = Reshape(at_ms=second + rng.randrange(40), kind="join", node=f"n{case.nodes + 20}")
    return replace(
        case,
        ops=ops,
        faults=tuple(sorted((*case.faults, *faults), key=lambda fault: fault.at_ms)),
        changes=case.changes + (join,) * joins,
    )


def _with_new_disk(case: Case, weather: Profile) -> Case:
    """In a third of the seeds the restore is interrupted, and a join, a replacement or a wipe comes
    at about that time.
    """
    rng, second = derive(case.seed, "new disk"), second_act(case.lasts_ms)
    if not weather.wipes or rng.randrange(3):
        return case
    rounds = rng.randint(4, 7)
    ops = tuple(replace(op, count=rounds) if op.condition == Act.RESTORE else op for op in case.ops)
    case = replace(case, ops=ops)
    at_ms = second + rng.randrange(300)
    old, new = f"n{rng.randint(1, case.nodes)}", f"n{case.nodes + 21}"
    kind = rng.choice(("join", "replace", "wipe")) if case.n >= 3 else "join"
    if kind == "wipe":
        wipe = PlannedFault(at_ms=at_ms, lasts_ms=rng.randint(10, 500), kind=kind, nodes=(old,))
        faults = sorted((*case.faults, wipe), key=lambda fault: fault.at_ms)
        return replace(case, faults=tuple(faults))
    change = Reshape(at_ms=at_ms, kind=kind, node=new)
    if kind == "replace":
        change = replace(change, node=old, new=new)
    return replace(case, changes=(*case.changes, change))


def _with_regrouping(
    rng: Random, changes: list[Reshape], lasts_ms: int, placement: str
) -> list[Reshape]:
    """In every other seed a regrouping comes before these changes, or among them. A cluster that
    keeps groups withdraws that choice instead, and soon makes it again.
    """
    if not rng.randrange(2):
        return changes
    regroup = Reshape(at_ms=rng.choice((100, rng.randrange(lasts_ms // 2))), kind="regroup")
    added = [regroup]
    if placement == GROUPED:
        again_ms = regroup.at_ms + lasts_ms // 4
        added = [replace(regroup, keep=False), replace(regroup, at_ms=again_ms, keep=True)]
    return sorted([*changes, *added], key=lambda change: change.at_ms)


def _on_newcomers(rng: Random, changes: list[Reshape]) -> list[PlannedFault]:
    """Faults for the nodes that join, mostly while they take over their partitions."""
    found = []
    for one in changes:
        name = one.new or (one.node if one.kind == "join" else "")
        if name and rng.randrange(3):
            kind = rng.choice(("kill", "kill", "pause", "full-disk", "fail-fsync", "slow-disk"))
            at_ms = one.at_ms + rng.randint(300, 5_000)
            lasts_ms = rng.randint(100, 4_000)
            found.append(
                PlannedFault(at_ms=at_ms, lasts_ms=lasts_ms, kind=kind, nodes=(name,), amount=200)
            )
    return found


def _one_in(rng: Random, seeds: int, nodes: int) -> bool:
    return seeds > 0 and nodes >= 3 and rng.randrange(seeds) == 0


def _changes(rng: Random, nodes: int, lasts_ms: int) -> list[Reshape]:
    """Nodes that join, leave and are replaced, one after the other, and now and then two at a time."""
    names = [f"n{i}" for i in range(1, nodes + 1)]
    number, at_ms, found = nodes, 0, list[Reshape]()
    replaces = rng.randrange(3) == 0
    while (
        at_ms := at_ms + rng.choice((200, 3_000, 8_000, 15_000))
    ) < lasts_ms * 4 // 5 and number < nodes + 12:
        kind = rng.choice(("join", "join", "leave", "leave", "replace", "cancel"))
        if kind == "join" or (kind == "replace" and not replaces):
            number += 1
            names.append(f"n{number}")
            found.append(Reshape(at_ms=at_ms, kind="join", node=names[-1]))
        elif kind == "cancel":
            found.append(Reshape(at_ms=at_ms, kind="cancel"))
        elif len(names) > 3:
            gone = names.pop(rng.randrange(len(names)))
            new = ""
            if kind == "replace":
                number += 1
                new = f"n{number}"
                names.append(new)
                replaces = False  # only one disk at a time may be lost
            found.append(Reshape(at_ms=at_ms, kind=kind, node=gone, new=new))
    return found


def _faults(rng: Random, weather: Profile, nodes: int, lasts_ms: int) -> list[PlannedFault]:
    names = [f"n{i}" for i in range(1, nodes + 1)]
    kinds = rng.sample(weather.kinds, rng.randint(2, min(5, len(weather.kinds))))
    stretch = rng.choice((1, 1, 3))  # some seeds are calmer than others
    found: list[PlannedFault] = []
    at_ms = 0
    while (at_ms := at_ms + stretch * rng.randint(*weather.every_ms)) < lasts_ms:
        found.append(_fault(rng, weather, names, rng.choice(kinds), at_ms))
    return found


def _fault(rng: Random, weather: Profile, names: list[str], kind: str, at_ms: int) -> PlannedFault:
    most = len(names) if weather.together == 0 else weather.together
    struck = (
        names[:]
        if most > 1 and rng.randrange(6) == 0
        else rng.sample(names, rng.randint(1, min(2, most)))
    )
    others: list[str] = []
    if kind == "partition" and len(names) > 1:
        mixed = rng.sample(names, len(names))
        at = rng.randint(1, len(names) - 1)
        struck, others = mixed[:at], mixed[at:]
    if kind == "skew":
        struck = struck[:1]  # if all clocks were wrong, nobody could tell
    amount = {
        "delay": rng.choice((20, 200, 1_000)),
        "drop": rng.choice((5, 30)),
        "duplicate": rng.choice((10, 50)),
        "reorder": rng.choice((10, 50)),
        "corrupt": rng.choice((2, 20)),
        "slow-disk": rng.choice((20, 100, 500)),
        "skew": rng.choice(weather.skews_ms),
    }.get(kind, 0)
    return PlannedFault(
        at_ms=at_ms,
        lasts_ms=rng.randint(*weather.lasts_ms),
        kind=kind,
        nodes=tuple(sorted(struck)),
        others=tuple(sorted(others)),
        one_way=kind == "partition" and rng.randrange(5) < 2,
        amount=amount,
        jitter=amount // 2 if kind == "delay" else 0,
    )
