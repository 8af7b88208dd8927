"""How far the repair of the whole cluster has come, and how long it will take. Pure functions.

Promises: a partition counts as repaired only once its roots are equal. Never: a remaining time while
the work does not shrink.

`Convergence` follows the partitions that differ, whatever makes them equal: exchanges, hints or a
refill. `RepairProgress` follows exchanges that wait while none differs, as after `kvctl repair run`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from kvctl.console.model.sample import Sample
from kvctl.facts.handoff import RESULT_MS
from kvctl.facts.roots import DIFFERING, UNKNOWN
from kvnode.protocol.orders import REPAIR_THROTTLE, held_ms
from kvnode.protocol.reports import NodeReport
from kvnode.protocol.ring import Ring

ROUTINE = 4
"""So many exchanges of a node may wait because of its round in the background. They are no work."""
RATE_POINTS = 6
"""The number of samples over which the speed is measured."""
GAP_MS = 3_000
"""Differences that are found so soon after the last ones were repaired belong to the same repair."""
SPEED_MS, SPEED_COPIES = 5_000, 8
"""The speed is that of the shortest recent stretch that is so long, and has repaired so many."""
THROTTLED_COPIES = 128
"""A throttle keeps one speed, but sends in bursts. Under it, the stretch has repaired so many."""
STALL_MS = 10_000
"""A repair that has stood still for so long, and for longer than its rest should take, has no speed."""
BACKLOGS_MAX = 600


class Backlog(NamedTuple):
    """The stale copies of partitions that were repaired by a time, and those that were left."""

    at_ms: int
    done: int
    left: int
    queues: int
    """How many nodes are the first owner of one that is left. A first owner begins its exchanges."""
    longest_queue: int
    """The most that are left with one first owner."""


class Convergence(Struct, frozen=True, kw_only=True):
    """The repair of the partitions that have differed since all were equal."""

    since_ms: int
    """When they began to differ, or when the repair was last blocked before it had done anything."""
    pending: Mapping[int, int] = {}
    """The partitions that differ, or did when their owners last answered -> their stale copies."""
    done: int = 0
    """The stale copies that were repaired."""
    partitions: int = 0
    """The partitions that have become equal."""
    keys: int = 0
    """The keys that exchanges have repaired."""
    backlogs: tuple[Backlog, ...] = ()
    """From the last sample before it began to move, or to move again."""
    is_throttled: bool = False
    """Whether `repair_bytes_per_s` holds a node back."""
    awaits_hints: bool = False
    """Whether fewer exchanges are due than partitions differ, ever since hints waited. Owners notice no
    difference while hints keep changing a partition, so exchanges may end early, and begin again after
    the last hint. The time between says nothing about their speed."""
    ended_ms: int | None = None

    @property
    def left_ms(self) -> int | None:
        """The time for the pending partitions at the recent speed, and at least that for which the
        repair has stood still. None while they do not shrink.

        Nodes that have finished leave their share of the lacking node's time to the others, so the
        speed stays the same. Under a throttle each has a speed of its own, and the repair ends with
        the longest queue.
        """
        if len(self.backlogs) < 2:
            return None
        now = self.backlogs[-1]
        copies = THROTTLED_COPIES if self.is_throttled else SPEED_COPIES
        starts = [
            place
            for place, then in enumerate(self.backlogs)
            if now.at_ms - then.at_ms >= SPEED_MS and now.done - then.done >= copies
        ]
        recent = self.backlogs[max(starts, default=0) :]
        most = max(each.left for each in recent)
        if most - now.left < max(1, min(SPEED_COPIES, most // 10)):  # too few to give a speed
            return None
        # Until the backlog was greatest, writes have made new work and held the repair back.
        recent = recent[max(place for place, each in enumerate(recent) if each.left == most) :]
        done = now.done - recent[0].done
        if self.is_throttled:
            queue_ms = sum(a.queues * (b.at_ms - a.at_ms) for a, b in pairwise(recent))
            left_ms = now.longest_queue * queue_ms // done
        else:
            left_ms = now.left * (now.at_ms - recent[0].at_ms) // done
        moved_ms = next(each.at_ms for each in self.backlogs if each.done == now.done)
        still_ms = now.at_ms - moved_ms
        return None if still_ms > max(left_ms, STALL_MS) else max(left_ms, still_ms)


def convergence_after(
    last: Convergence | None, ring: Ring, sample: Sample, keys: int, *, is_blocked: bool
) -> Convergence | None:
    """Advance a repair by a sample, and the keys repaired since the one before. `is_blocked`: it is
    paused, or the network is split. A silent owner blocks it, too.
    """
    states, now_ms = sample.partition_states[: ring.q].ljust(ring.q, UNKNOWN), sample.at_ms
    before = last.pending if last is not None else {}
    pending = {
        partition: max(1, sample.stale_copies.get(partition, before.get(partition, 1)))
        for partition, state in enumerate(states)
        if state == DIFFERING or (state == UNKNOWN and partition in before)
    }
    if last is not None and last.ended_ms is not None:
        if not (pending or keys):
            return last if now_ms - last.ended_ms < RESULT_MS else None
        if now_ms - last.ended_ms > GAP_MS:
            last = None
    if last is None:
        if not (pending or keys):
            return None
        last = Convergence(since_ms=now_ms)
    done = last.done + sum(max(0, stale - pending.get(p, 0)) for p, stale in before.items())
    if None in sample.reports and any(states[partition] == UNKNOWN for partition in pending):
        is_blocked = True
    had_hints = last.awaits_hints or any(report and report.hints for report in sample.reports)
    awaits_hints = had_hints and exchanges_left(sample.reports) < len(pending)
    is_moving = bool(last.backlogs) and done > last.backlogs[0].done
    backlogs = (
        last.backlogs[-BACKLOGS_MAX:] if is_moving and not (is_blocked or awaits_hints) else ()
    )
    queues: Counter[str] = Counter()
    for partition, stale in pending.items():
        queues[ring.owner_ids(partition)[0]] += stale
    backlog = Backlog(now_ms, done, queues.total(), len(queues), max(queues.values(), default=0))
    return replace(
        last,
        since_ms=now_ms if is_blocked and not (done or last.keys or keys) else last.since_ms,
        pending=pending,
        partitions=last.partitions + len(before.keys() - pending),
        done=done,
        keys=last.keys + keys,
        backlogs=(*backlogs, backlog),
        is_throttled=any(report and held_ms(report, REPAIR_THROTTLE) for report in sample.reports),
        awaits_hints=awaits_hints,
        ended_ms=None if pending else now_ms,
    )


class RepairProgress(NamedTuple):
    """Exchanges of the present repair."""

    done: int
    left: int
    left_ms: int | None


def exchanges_left(reports: Iterable[NodeReport | None]) -> int:
    """How many exchanges are still needed, at least."""
    left = 0
    for report in reports:
        if report is not None and report.repair is not None:
            queued = report.repair.waiting + len(report.repair.active)
            left += max(queued * (queued > ROUTINE), report.needs_repair, report.recovering)
    return left


def repair_progress(history: Sequence[tuple[int, int]]) -> RepairProgress | None:
    """The progress by the times of samples and their `exchanges_left`; None if nothing is left."""
    if not history or not history[-1][1]:
        return None
    begin = next((i + 1 for i in reversed(range(len(history))) if not history[i][1]), 0)
    peak = max(range(begin, len(history)), key=lambda i: (history[i][1], i))
    (then_ms, then), (now_ms, left) = history[max(peak, len(history) - RATE_POINTS)], history[-1]
    left_ms = left * (now_ms - then_ms) // (then - left) if then > left else None
    return RepairProgress(history[peak][1] - left, left, left_ms)
