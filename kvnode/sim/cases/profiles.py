"""Profiles: the faults and the changes of the ring that a seed draws.

Promises: each seed has its own few kinds of faults. A run with everything at once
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

from kvnode.protocol.ring import GROUPED
from kvnode.sim.cases.breaker import FAULTS
from kvnode.sim.cases.case import Case, PlannedFault, Reshape
from kvnode.sim.world.clock import derive


class Profile(Struct, frozen=True, kw_only=True):
    """How much goes wrong, and how often."""

    every_ms: tuple[int, int]
    """Shortest and longest time between two faults."""
    lasts_ms: tuple[int, int]
    kinds: tuple[str, ...]
    """Kinds of faults. Each seed draws some of them."""
    amount_max: int = 5_000
    """The largest amount of a fault, in its own unit."""
    together: int = 1
    """Most nodes that one fault may strike; 0 for all."""
    wipes: int = 0
    """One seed in so many loses a disk; 0 for none."""
    reshapes: int = 0
    """One seed in so many changes the shape of its cluster all the time; 0 for none."""


def _kinds_of(profile: str) -> tuple[str, ...]:
    return tuple(name for name, kind in FAULTS.items() if profile in kind.profiles)


PROFILES = {
    "calm": Profile(every_ms=(0, 0), lasts_ms=(0, 0), kinds=()),
    "rough": Profile(
        every_ms=(2_000, 20_000),
        lasts_ms=(500, 10_000),
        kinds=_kinds_of("rough"),
    ),
    "hostile": Profile(
        every_ms=(200, 4_000),
        lasts_ms=(50, 8_000),
        kinds=_kinds_of("hostile"),
        together=0,
        wipes=3,
        reshapes=3,
        amount_max=3_600_000,
    ),
}


def with_nemesis(case: Case, *, pace: int, reshape: bool) -> Case:
    """A case with the faults, the changes of the ring and the sizes of the profile that it names.

    pace: so many times as fast as the profile says.
    """
    seed, nodes, profile = case.seed, case.nodes, PROFILES[case.name]
    lasts_ms = case.lasts_ms * pace
    shape, change = derive(seed, f"shape {case.name}"), derive(seed, f"reshapes {case.name}")
    wiped = _one_in(shape, profile.wipes, nodes)
    changes, faults = [], []
    if reshape or _one_in(change, profile.reshapes, nodes):
        changes = _changes(change, nodes, lasts_ms)
    if reshape and case.mixed:
        changes = _with_regrouping(derive(seed, "regroups"), changes, lasts_ms, case.placement)
    replaced = any(each.kind == "replace" for each in changes)
    load = replace(
        case.load,
        clients=shape.choice((3, 8, 16)),
        keys=shape.choice((5, 20, 100)),
        value_bytes=shape.choice((0, 0, 100, 1_000)),
        timeout_ms=shape.choice((500, 2_000)),
        single=not (wiped or replaced),  # where a disk is lost, one copy is no promise
    )
    if profile.kinds:
        faults = draw_faults(derive(seed, f"faults {case.name}"), profile, nodes, lasts_ms)
    faults += _on_newcomers(change, changes) if faults else []
    if wiped and not replaced:
        faults.append(_wipe(shape, nodes, lasts_ms))
    faults = [replace(f, at_ms=f.at_ms // pace, lasts_ms=f.lasts_ms // pace) for f in faults]
    changes = [replace(each, at_ms=each.at_ms // pace) for each in changes]
    return replace(case, load=load, changes=tuple(changes)).plus(faults=faults)


def _wipe(rng: Random, nodes: int, lasts_ms: int) -> PlannedFault:
    """The loss of a disk, in the second quarter of a run."""
    victim = f"n{rng.randint(1, nodes)}"
    at_ms = rng.randrange(lasts_ms // 4, lasts_ms // 2)
    return PlannedFault(at_ms=at_ms, lasts_ms=rng.randint(500, 5_000), kind="wipe", nodes=(victim,))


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


def draw_faults(rng: Random, weather: Profile, nodes: int, lasts_ms: int) -> list[PlannedFault]:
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
        name: rng.choice([amount for amount in each.amounts if abs(amount) <= weather.amount_max])
        for name, each in FAULTS.items()
        if each.amounts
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
