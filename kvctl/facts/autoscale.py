"""The policy of the autoscaler: should the cluster grow, shrink, or stay as it is, and why? Pure.

Promises: nothing begins while a member is suspect, down or silent, while partitions move, while
changes are staged, during a restore, or before the cool-down is over. One change is made at a time, within the
limits, and at least n members stay. A change never calls for its opposite: the cluster shrinks only
if one member fewer would not be too full. Where racks go before balance, the load is that of the
members of the busiest rack, and no member leaves that the racks need. Never: acts.
`operate/scaler.py` does.

    mean load of a member    > high   grow
                             < low, and with one member fewer still not above high   shrink
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum

from msgspec import Struct

from kvctl.client.space import disk_room
from kvctl.facts.annotations import annotations_of, under_maintenance
from kvctl.facts.growth import Slowdown, slowdown
from kvctl.facts.health import UP, reports_of, size, states
from kvctl.facts.racks import busiest
from kvctl.facts.replicacount import positions
from kvctl.facts.shape import leave_space_problems, progress
from kvctl.facts.tombstones import tombstone_bytes
from kvnode.protocol import causes
from kvnode.protocol.requests import Change, ClusterReport
from kvnode.protocol.ring import Ring
from kvnode.protocol.shares import racks_suffice
from kvnode.protocol.types import NodeId

HEADROOMS = 2
"""A member is short of disk space with less than so many times its headroom free."""
MEASURING = "measuring"
"""The cause of a wait for the request rate, which takes two looks at every member."""
DISK, BYTES, OPS = "disk", "bytes", "ops"
NO_HELP = {
    DISK: "the fullest disk has no more space. See what else fills it",
    BYTES: "the fullest member kept its share. Look for a large hash tag",
    OPS: "the busiest member kept its share. Look for a hot key, or clients that use one node",
}
"""Each load that makes a cluster grow, and what to say if a new node did not lower it."""
FULL = 1 << 60
"""The highest pressure. Pressures are integers, because annotations keep them."""


class Do(StrEnum):
    """What to do now."""

    GROW = "grow"
    SHRINK = "shrink"
    REPLACE = "replace"
    CANCEL = "cancel"
    """A change waits for a dead member, and keeps it from being replaced."""
    WAIT = "wait"
    """Something stands in the way, or some time has to pass."""
    REST = "rest"
    """There is nothing to do."""


class Limits(Struct, frozen=True, kw_only=True):
    """What the operator asked for. Loads are for each member; None if a load does not matter."""

    least: int
    most: int
    high_bytes: int
    low_bytes: int
    high_ops: float | None = None
    low_ops: float | None = None
    cooldown_s: float = 60.0
    replace_after_s: float | None = None
    resizes: bool = True
    """False if dead members are replaced, and nothing else."""

    def problem(self) -> str:
        """What is wrong with the limits, as a sentence. Empty if nothing is."""
        if self.replace_after_s is not None and self.replace_after_s < 1:
            return "--replace-after must be at least 1s"
        if not 1 <= self.least <= self.most:
            return f"--min {self.least} --max {self.most}: it must be 1 <= min <= max"
        if not 0 <= self.low_bytes < self.high_bytes:
            return f"--low-bytes {self.low_bytes} must be below --high-bytes {self.high_bytes}"
        if (self.low_ops or 0) >= (self.high_ops or float("inf")):
            return f"--low-ops {self.low_ops} must be below --high-ops {self.high_ops}"
        return ""


class Observation(Struct, frozen=True, kw_only=True):
    """The cluster at one moment, as far as the policy needs it."""

    now_s: float
    n: int
    members: tuple[NodeId, ...]
    """The members by their numbers, or else as they joined. The last one leaves first."""
    odd: tuple[str, ...] = ()
    """Members that are not up, or did not answer, each with its state: `n3 suspect`."""
    agreed: bool = True
    """Whether all members have a ring of the same epoch."""
    moving: str = ""
    """What is on its way, as a sentence. Empty if nothing is."""
    restoring: bool = False
    """Whether a member knows of an unfinished restore."""
    staged: int = 0
    """How many changes are staged, by anybody."""
    bytes: int
    """The bytes of values and tombstones on all members together."""
    ops_per_s: float | None = None
    """The requests a second on all members together. None until that is known."""
    sharing: dict[int, float] = {}
    """A number of members -> how many share the load as the busiest rack feels it. Only for the present
    number and one fewer, and only where racks go before balance."""
    rack: str = ""
    """The rack in which a new node is of most use; empty without racks."""
    last_is_needed: bool = False
    """Whether without the last member the racks would be too few."""
    short_of_space: tuple[NodeId, ...] = ()
    """The members whose disks are nearly full, whatever fills them."""
    leave_problems: tuple[str, ...] = ()
    """Who would be short of disk space without the last member, as sentences."""
    maintenance: tuple[NodeId, ...] = ()
    pressures: dict[str, int] = {}
    """Load -> how hard it presses on the member that has the most of it."""
    goals: dict[str, int] = {}
    """Load -> the pressure below which the node that was added for it has helped."""
    slowdown: Slowdown | None = None
    """Why one more member would serve fewer requests."""

    def helped(self, load: str) -> bool:
        """Whether the last growth for this load, if there was one, has reached its goal."""
        return load not in self.goals or self.pressures.get(load, FULL) < self.goals[load]


class Decision(Struct, frozen=True):
    """What to do, and why."""

    do: Do
    cause: str
    """The reason in a word, for programs."""
    reason: str
    """The reason in a sentence."""
    node: NodeId | None = None
    """The member that is to leave, if one is."""
    loads: tuple[str, ...] = ()
    """The loads for which a node is added."""


def decide(seen: Observation, limits: Limits, changed_s: float) -> Decision:
    """Decide what to do now. `changed_s` is when the last change was finished."""
    stop = _obstacle(seen, limits, changed_s)
    return stop if stop is not None else _by_load(seen, limits)


def _obstacle(seen: Observation, limits: Limits, changed_s: float) -> Decision | None:
    """The decision to wait, if nothing may begin now."""
    if seen.odd:
        return Decision(Do.WAIT, "unwell", f"{', '.join(seen.odd)}: every member must be up first")
    if seen.restoring:
        return Decision(Do.WAIT, "restoring", causes.RESTORE_UNFINISHED().sentence)
    if seen.moving:
        return Decision(Do.WAIT, "moving", seen.moving)
    if not seen.agreed:
        return Decision(Do.WAIT, "disagree", "the members are on different epochs")
    if seen.staged:
        return Decision(
            Do.WAIT, "staged", f"{seen.staged} changes are staged by someone: one change at a time"
        )
    left = changed_s + limits.cooldown_s - seen.now_s
    if left > 0:
        return Decision(
            Do.WAIT,
            "cool-down",
            f"the last change was done just now: {left:.0f} s of cool-down are left",
        )
    return None


def _by_load(seen: Observation, limits: Limits) -> Decision:
    count = len(seen.members)
    if not limits.resizes:
        return Decision(Do.REST, "all-up", "every member is up")
    if count < limits.least:
        return Decision(
            Do.GROW, "below-min", f"{count} members, at least {limits.least} are wanted"
        )
    if count > limits.most:
        return _shrink(seen, "above-max", f"{count} members, at most {limits.most} are wanted")
    above = _above(seen, limits, count)
    if above and count == limits.most:
        return Decision(Do.REST, "at-max", f"{above}, but {count} members are the most allowed")
    if above:
        return _grow(seen, _high_loads(seen, limits, count))
    if seen.ops_per_s is None and (limits.high_ops, limits.low_ops) != (None, None):
        return Decision(Do.WAIT, MEASURING, "the request rate is not known yet")
    if not _below(seen, limits, count):
        return Decision(Do.REST, "between", f"{_load(seen, count)}: between the watermarks")
    if count <= max(limits.least, seen.n):
        return Decision(
            Do.REST,
            "at-min",
            f"{_load(seen, count)}: low, but {count} members are the fewest allowed",
        )
    fuller = _above(seen, limits, count - 1)
    if fuller:
        return Decision(
            Do.REST, "between", f"{_load(seen, count)}: low, but with one member fewer {fuller}"
        )
    return _shrink(seen, "low", f"{_load(seen, count)}: below the low watermark")


def _grow(seen: Observation, high: dict[str, str]) -> Decision:
    loads = tuple(load for load in high if seen.helped(load))
    if not loads:
        load, reason = next(iter(high.items()))
        text = f"{reason}, but the last new node did not help: {NO_HELP[load]}"
        return Decision(Do.REST, "no-help", text)
    if seen.slowdown and loads == (OPS,):
        cause, cure = seen.slowdown
        return Decision(Do.REST, "slower", f"{high[OPS]}, but {cause}; {cure}")
    rack = f"; rack {seen.rack} needs it" if seen.rack else ""
    return Decision(Do.GROW, "high", high[loads[0]] + rack, loads=loads)


def _shrink(seen: Observation, cause: str, reason: str) -> Decision:
    """The last member leaves, because a StatefulSet can only stop its highest pod."""
    if len(seen.members) <= seen.n:
        return Decision(Do.REST, "at-n", f"{reason}, but each key has {seen.n} copies")
    if seen.members[-1] in seen.maintenance:
        text = f"{reason}, but {seen.members[-1]} is under maintenance"
        return Decision(Do.WAIT, "maintenance", text)
    if seen.last_is_needed:
        text = f"{reason}, but without {seen.members[-1]} the loss of a rack would cost quorums"
        return Decision(Do.REST, "at-racks", text)
    if seen.leave_problems:
        text = f"{reason}, but without {seen.members[-1]}, {'; '.join(seen.leave_problems)}"
        return Decision(Do.REST, "at-disk", text)
    return Decision(Do.SHRINK, cause, reason, seen.members[-1])


def _above(seen: Observation, limits: Limits, members: int) -> str:
    """Which high watermark so many members would exceed, as a sentence. Empty if none."""
    return next(iter(_high_loads(seen, limits, members).values()), "")


def _high_loads(seen: Observation, limits: Limits, members: int) -> dict[str, str]:
    high = {}
    if seen.short_of_space:
        high[DISK] = f"disk space is short on {', '.join(seen.short_of_space)}"
    count = seen.sharing.get(members, members)
    if seen.bytes > limits.high_bytes * count:
        high[BYTES] = (
            f"{size(round(seen.bytes / count))} a member, the high watermark is "
            f"{size(limits.high_bytes)}"
        )
    if limits.high_ops is not None and (seen.ops_per_s or 0) > limits.high_ops * count:
        high[OPS] = (
            f"{(seen.ops_per_s or 0) / count:.0f} requests/s a member, the high watermark is "
            f"{limits.high_ops:.0f}"
        )
    return high


def _below(seen: Observation, limits: Limits, count: int) -> bool:
    """Whether every load is below its low watermark.

    A load without a low watermark does not keep the cluster from shrinking.
    """
    if seen.bytes >= limits.low_bytes * count:
        return False
    return limits.low_ops is None or (
        seen.ops_per_s is not None and seen.ops_per_s < limits.low_ops * count
    )


def _load(seen: Observation, count: int) -> str:
    ops = "" if seen.ops_per_s is None else f", {seen.ops_per_s / count:.0f} requests/s"
    return f"{size(round(seen.bytes / count))}{ops} a member"


# ---- seeing ----------------------------------------------------------------------------------


class LoadMeter:
    """Turns reports into observations. It remembers the counters, to tell requests a second."""

    def __init__(self) -> None:
        self._before: dict[tuple[NodeId, int], int] = {}
        self._at_s = 0.0

    def read(
        self,
        cluster: ClusterReport,
        staged: Sequence[Change],
        now_s: float,
        *,
        regroup: bool = False,
    ) -> Observation:
        """Observe the cluster. Requests a second are counted since the last call."""
        ring = cluster.ring
        counts = {(r.id, r.boot): r.counters.get("requests", 0) for r in reports_of(cluster)}
        known = self._before.keys() & counts.keys()
        since_s = now_s - self._at_s
        requests = [counts[key] - self._before[key] for key in known]
        ops = sum(requests) / since_s if known and known == counts.keys() and since_s > 0 else None
        self._before, self._at_s = counts, now_s
        odd = tuple(
            f"{member.id} {state if state != UP else 'does not answer'}"
            for member, state, report in zip(
                ring.members, states(cluster), cluster.reports, strict=True
            )
            if state != UP or report is None
        )
        numbered, noted = positions(cluster), annotations_of(cluster)
        members = sorted(ring.members, key=lambda member: numbered.get(member.id, 0))
        copies = min(ring.n, len(members))
        goals = {load: noted.get(goal_name(load, len(members)), 0) for load in NO_HELP}
        racked = racks_suffice(members, copies)
        sizes = [some for some in (members, members[:-1]) if racked and some]
        return Observation(
            restoring=any(
                report.cause == causes.RESTORE_UNFINISHED for report in reports_of(cluster)
            ),
            now_s=now_s,
            n=ring.n,
            members=tuple(m.id for m in members),
            odd=odd,
            agreed=len({r.epoch for r in reports_of(cluster)}) <= 1,
            moving=_moving(cluster),
            staged=len(staged) + regroup,
            bytes=sum(r.value_bytes + tombstone_bytes(r) for r in reports_of(cluster)),
            ops_per_s=ops,
            maintenance=under_maintenance(cluster),
            pressures=_pressures(cluster, [] if ops is None else requests),
            goals={load: goal for load, goal in goals.items() if goal},
            sharing={len(some): busiest(some, ring.n)[1] for some in sizes},
            rack=busiest(members, ring.n)[0] if racked else "",
            last_is_needed=racked and not racks_suffice(members[:-1], copies),
            short_of_space=tuple(r.id for r in reports_of(cluster) if disk_room(r, HEADROOMS) == 0),
            leave_problems=tuple(leave_space_problems(cluster, members[-1].id, HEADROOMS)),
            slowdown=slowdown(cluster) if copies == ring.n else None,
        )


def _pressures(cluster: ClusterReport, requests: list[int]) -> dict[str, int]:
    """Bytes and requests are judged by the largest share, which does not change with the demand."""
    reports = reports_of(cluster)
    pressures = {DISK: FULL - min((r.disk_free_bytes for r in reports), default=0)}
    for load, amounts in (BYTES, [r.value_bytes for r in reports]), (OPS, requests):
        if any(amounts):
            pressures[load] = FULL * max(amounts) // sum(amounts)
    return pressures


def goal_name(load: str, members: int) -> str:
    """The annotation with the goal of the growth to so many members."""
    return f"autoscale:goal:{load}:{members}"


def growth_goals(seen: Observation, loads: Sequence[str], grown: Ring) -> dict[str, int]:
    """The annotations by which a join is judged later: it must bring half of the planned relief.

    Where no relief is planned, as for the first of one new node in each rack, there is no goal.
    """
    old = [member for member in grown.members if member.id in seen.members]
    ratio = busiest(old, grown.n)[1] / busiest(grown.members, grown.n)[1]
    goals = dict.fromkeys(NO_HELP, 0)
    if ratio < 0.999 and len(old) >= grown.n:
        for load in seen.pressures.keys() & loads:
            pressure = seen.pressures[load]
            goals[load] = pressure if load == DISK else int(pressure * (1 + ratio) / 2)
    return {goal_name(load, len(grown.members)): goal for load, goal in goals.items()}


def _moving(cluster: ClusterReport) -> str:
    """What is on its way: partitions that move, members that leave, or copies that are to be
    dropped.
    """
    from kvctl.facts.shape import progress_text

    way = progress(cluster)
    if way.partitions:
        return progress_text(way)
    if cluster.ring.leaving:
        return f"{', '.join(cluster.ring.leaving)} is yet to leave"
    return f"{way.dropping} copies are yet to be dropped" if way.dropping else ""
