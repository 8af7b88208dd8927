"""The policy of the autoscaler: should the cluster grow, shrink, or stay as it is, and why? Pure.

Promises: nothing begins while a member is suspect, down or silent, while partitions move, while
changes are staged, or before the cool-down is over. One change is made at a time, within the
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
from kvctl.facts.health import UP, reports_of, size, states
from kvctl.facts.racks import busiest
from kvctl.facts.shape import leave_space_problems, progress
from kvctl.facts.tombstones import tombstone_bytes
from kvnode.protocol.requests import Change, ClusterReport
from kvnode.protocol.shares import racks_suffice
from kvnode.protocol.types import NodeId

HEADROOMS = 2
"""A member is short of disk space with less than so many times its headroom free."""
MEASURING = "measuring"
"""The cause of a wait for the request rate, which takes two looks at every member."""


class Do(StrEnum):
    """What to do now."""

    GROW = "grow"
    SHRINK = "shrink"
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

    def problem(self) -> str:
        """What is wrong with the limits, as a sentence. Empty if nothing is."""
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
    """The members, in the order in which they joined."""
    odd: tuple[str, ...] = ()
    """Members that are not up, or did not answer, each with its state: `n3 suspect`."""
    agreed: bool = True
    """Whether all members have a ring of the same epoch."""
    moving: str = ""
    """What is on its way, as a sentence. Empty if nothing is."""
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
    """Whether without the member that joined last the racks would be too few."""
    short_of_space: tuple[NodeId, ...] = ()
    """The members whose disks are nearly full, whatever fills them."""
    leave_problems: tuple[str, ...] = ()
    """Who would be short of disk space without the member that joined last, as sentences."""


class Decision(Struct, frozen=True):
    """What to do, and why."""

    do: Do
    cause: str
    """The reason in a word, for programs."""
    reason: str
    """The reason in a sentence."""
    node: NodeId | None = None
    """The member that is to leave, if one is."""


def decide(seen: Observation, limits: Limits, changed_s: float) -> Decision:
    """Decide what to do now. `changed_s` is when the last change was finished."""
    stop = _obstacle(seen, limits, changed_s)
    return stop if stop is not None else _by_load(seen, limits)


def _obstacle(seen: Observation, limits: Limits, changed_s: float) -> Decision | None:
    """The decision to wait, if nothing may begin now."""
    if seen.odd:
        return Decision(Do.WAIT, "unwell", f"{', '.join(seen.odd)}: every member must be up first")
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
        return Decision(Do.GROW, "high", above + f"; rack {seen.rack} needs it" * bool(seen.rack))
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


def _shrink(seen: Observation, cause: str, reason: str) -> Decision:
    """The member that joined last leaves first, which is also the order of a Kubernetes
    StatefulSet.
    """
    if len(seen.members) <= seen.n:
        return Decision(Do.REST, "at-n", f"{reason}, but each key has {seen.n} copies")
    if seen.last_is_needed:
        text = f"{reason}, but without {seen.members[-1]} a rack could not be lost"
        return Decision(Do.REST, "at-racks", text)
    if seen.leave_problems:
        text = f"{reason}, but without {seen.members[-1]}, {'; '.join(seen.leave_problems)}"
        return Decision(Do.REST, "at-disk", text)
    return Decision(Do.SHRINK, cause, reason, seen.members[-1])


def _above(seen: Observation, limits: Limits, members: int) -> str:
    """Which high watermark so many members would exceed, as a sentence. Empty if none."""
    if seen.short_of_space:
        return f"disk space is short on {', '.join(seen.short_of_space)}"
    count = seen.sharing.get(members, members)
    if seen.bytes > limits.high_bytes * count:
        return (
            f"{size(round(seen.bytes / count))} a member, the high watermark is "
            f"{size(limits.high_bytes)}"
        )
    if limits.high_ops is not None and (seen.ops_per_s or 0) > limits.high_ops * count:
        return (
            f"{(seen.ops_per_s or 0) / count:.0f} requests/s a member, the high watermark is "
            f"{limits.high_ops:.0f}"
        )
    return ""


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

    def read(self, cluster: ClusterReport, staged: Sequence[Change], now_s: float) -> Observation:
        """Observe the cluster. Requests a second are counted since the last call."""
        ring = cluster.ring
        counts = {(r.id, r.boot): r.counters.get("requests", 0) for r in reports_of(cluster)}
        known = self._before.keys() & counts.keys()
        since_s = now_s - self._at_s
        ops = (
            sum(counts[key] - self._before[key] for key in known) / since_s
            if known and known == counts.keys() and since_s > 0
            else None
        )
        self._before, self._at_s = counts, now_s
        odd = tuple(
            f"{member.id} {state if state != UP else 'does not answer'}"
            for member, state, report in zip(
                ring.members, states(cluster), cluster.reports, strict=True
            )
            if state != UP or report is None
        )
        members, copies = ring.members, min(ring.n, len(ring.members))
        racked = racks_suffice(members, copies)
        sizes = [some for some in (members, members[:-1]) if racked and some]
        return Observation(
            now_s=now_s,
            n=ring.n,
            members=tuple(m.id for m in ring.members),
            odd=odd,
            agreed=len({r.epoch for r in reports_of(cluster)}) <= 1,
            moving=_moving(cluster),
            staged=len(staged),
            bytes=sum(r.value_bytes + tombstone_bytes(r) for r in reports_of(cluster)),
            ops_per_s=ops,
            sharing={len(some): busiest(some, ring.n)[1] for some in sizes},
            rack=busiest(members, ring.n)[0] if racked else "",
            last_is_needed=racked and not racks_suffice(members[:-1], copies),
            short_of_space=tuple(r.id for r in reports_of(cluster) if disk_room(r, HEADROOMS) == 0),
            leave_problems=tuple(leave_space_problems(cluster, members[-1].id, HEADROOMS)),
        )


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
