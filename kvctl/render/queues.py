"""The view of `queues`. The console's screen shows the same cells. Pure."""

from __future__ import annotations

from kvctl.facts.health import span
from kvctl.facts.queues import DRAINING, ClusterQueues, GroupFacts, Outlook, QueueFacts
from kvctl.output import Object, Table, View, key_fields, show, tally, text_or_base64, utc
from kvctl.render.sparklines import spark
from kvnode.protocol.redis.databases import split_key
from kvnode.protocol.redis.kinds import LIST, STREAM, kind_name

TITLES = (
    "QUEUE", "DB", "TYPE", "LENGTH", "HISTORY", "IN/S", "OUT/S", "WAITING", "LAG", "PENDING",
    "EMPTY IN",
)  # fmt: skip
GROUP_TITLES = ("GROUP", "CONSUMERS", "WAITING", "LAG", "PENDING", "READ/S", "EMPTY IN")
NUMBERS = frozenset(
    ("DB", "LENGTH", "IN/S", "OUT/S", "WAITING", "LAG", "PENDING", "CONSUMERS", "READ/S")
)
SHED = ("TYPE", "DB", "PENDING", "HISTORY", "LAG", "WAITING")
"""The columns that a narrow terminal does without, the first one first."""
NONE_IN_USE = "no list or stream is in use"
HISTORY_CELLS, HISTORY_LEVELS = 12, 6
"""Higher bars would touch those of the row above."""


def _rate(per_s: float) -> str:
    return f"{per_s:.1f}" if 0 < per_s < 10 else f"{per_s:.0f}"


def _empty_in(outlook: Outlook) -> str:
    if outlook.trend == DRAINING and outlook.empty_in_s:
        return span(max(1.0, outlook.empty_in_s) * 1_000)
    return outlook.trend or "-"


def queue_cells(queue: QueueFacts) -> tuple[str, ...]:
    """The cells below `TITLES`."""
    db, name = split_key(queue.key)
    slowest = queue.slowest_group
    return (
        show(name),
        str(db),
        kind_name(queue.kind),
        str(queue.length),
        spark([point.length for point in queue.history], HISTORY_CELLS, HISTORY_LEVELS),
        _rate(queue.in_per_s),
        _rate(queue.out_per_s),
        str(queue.waiting),
        str(max(group.backlog.lag for group in queue.groups)) if slowest else "",
        str(sum(group.backlog.pending for group in queue.groups)) if slowest else "",
        _empty_in(queue.outlook),
    )


def group_cells(group: GroupFacts) -> tuple[str, ...]:
    """The cells below `GROUP_TITLES`."""
    backlog = group.backlog
    counts = backlog.consumers, group.waiting, backlog.lag, backlog.pending
    rate = "" if group.read_per_s is None else _rate(group.read_per_s)
    return show(backlog.name), *map(str, counts), rate, _empty_in(group.outlook)


def laggards(found: ClusterQueues) -> list[str]:
    """Names each consumer group that does not keep up."""
    return [
        f"group {show(group.backlog.name)} of {show(split_key(queue.key)[1])} lags"
        for queue in found.queues
        for group in queue.lagging_groups
    ]


def caveats(found: ClusterQueues) -> list[str]:
    """What the figures leave out."""
    notes = [show(f"{node} {why}") for node, why in found.missing.items()]
    notes += [
        f"{show(split_key(queue.key)[1])} is a {kind_name(queue.kind)}, and not a queue"
        for queue in found.queues
        if queue.kind not in (LIST, STREAM)
    ]
    notes += [
        f"{show(split_key(queue.key)[1])} is not in database {found.db}: --db names another"
        for queue in found.queues
        if queue.kind == LIST and not (queue.length or queue.in_use or found.db is None)
    ]
    if unread := sum(not queue.was_read for queue in found.queues):
        notes.append(f"{tally(unread, 'queue')} could not be read: the last known length is shown")
    if found.partial:
        notes.append("more queues are in use than the nodes track: rates may be too low")
    if found.left_out:
        notes.append(f"{tally(found.left_out, 'less busy queue')} left out")
    return notes


def _outlook_json(outlook: Outlook) -> Object:
    return {
        "trend": outlook.trend,
        "empty_in_s": outlook.empty_in_s and round(outlook.empty_in_s, 1),
    }


def _group_json(group: GroupFacts) -> Object:
    name, encoding = text_or_base64(group.backlog.name)
    return {
        "name": name,
        "name_encoding": encoding,
        "consumers": group.backlog.consumers,
        "waiting": group.waiting,
        "lag": group.backlog.lag,
        "pending": group.backlog.pending,
        "backlog": group.backlog.unfinished,
        "read_per_s": group.read_per_s and round(group.read_per_s, 2),
        **_outlook_json(group.outlook),
    }


def _queue_json(queue: QueueFacts) -> Object:
    db, name = split_key(queue.key)
    return {
        **key_fields(name),
        "db": db,
        "type": kind_name(queue.kind),
        "length": queue.length,
        "in_per_s": round(queue.in_per_s, 2),
        "out_per_s": round(queue.out_per_s, 2),
        "waiting": queue.waiting,
        **_outlook_json(queue.outlook),
        "groups": [*map(_group_json, queue.groups)] if queue.was_read else None,
        "history": [
            {
                "at": utc(point.wall_ms),
                "length": point.length,
                "in_per_s": round(point.in_per_s, 2),
                "out_per_s": round(point.out_per_s, 2),
            }
            for point in queue.history
        ],
    }


def _group_line(queue: QueueFacts, group: GroupFacts) -> str:
    name, _, waiting, lag, pending, rate, empty_in = group_cells(group)
    consumers = tally(group.backlog.consumers, "consumer")
    if group.outlook.trend == DRAINING:
        empty_in = f"empty in {empty_in}"
    reads = f", reads {rate}/s" if rate else ""
    return (
        f"group {name} of {show(split_key(queue.key)[1])}: backlog {group.backlog.unfinished} "
        f"({empty_in}), lag {lag}, {pending} pending{reads}, {consumers}, {waiting} waiting"
    )


def queues_view(found: ClusterQueues) -> View:
    """The view of `queues`."""
    lines = [*map(_queue_json, found.queues)]
    groups = [_group_line(queue, group) for queue in found.queues for group in queue.groups]
    data: Object = {
        "items": lines,
        "count": len(lines),
        "left_out": found.left_out,
        "partial": found.partial,
        "missing_nodes": list(found.missing),
    }
    rows = tuple(map(queue_cells, found.queues))
    notes = *groups, *laggards(found), *caveats(found)
    table = Table(TITLES, rows, NUMBERS, shed=SHED, below=("", *notes) if notes else ())
    return View(
        "queues", data, table, lines, text=None if rows else "\n".join((NONE_IN_USE, *notes))
    )
