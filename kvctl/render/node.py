"""The views of one node: `node info` and `node stats`, in groups and with units, and of its start.

Promises: people get each figure with its unit and a name that says what it counts. Programs get the
fields by their own names, and plain numbers. Never: leaves out a field that has no group yet.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from kvctl.facts.durations import span
from kvctl.facts.health import size
from kvctl.labels import label_of
from kvctl.output import Json, Object, Table, View, aligned, show, tally, to_json, utc
from kvctl.render.cluster import Faults, nodes_json
from kvnode.protocol.reports import NodeReport
from kvnode.protocol.requests import ClusterReport
from kvnode.protocol.ring import Member

if TYPE_CHECKING:
    from kvctl.local.cluster import NodeSpec

GROUPS = {
    "Node": {
        "id": "name", "address": "address", "host": "host", "rack": "rack", "state": "state",
        "suspected_by": "suspected by", "phi": "suspicion (phi)", "side": "side of the split",
        "member": "member", "epoch": "epoch of its ring", "faults": "faults",
    },
    "Data": {
        "partitions": "partitions it owns", "primaries": "of these as first owner", "keys": "keys",
        "bytes": "keys and values", "tombstones": "tombstones", "tombstone_bytes": "their size, about",
        "disk_bytes": "on disk", "disk_free_bytes": "free on disk",
        "durability": "durability", "engine": "engine", "writable": "takes writes",
        "problem": "because",
    },
    "Requests of the last minute": {
        "p50_ms": "p50 latency", "p99_ms": "p99 latency",
        "avoided": "nodes it does not wait for", "turns": "event loop iterations",
    },
    "Client ports": {"doors": "connections"},
    "Healing": {
        "hints_held": "hints it keeps for others", "hints_for_it": "hints others keep for it",
        "needs_repair": "partitions that differ", "recovering": "partitions being refilled",
        "voteless": "partitions it cannot vote in", "holes": "damaged strong keys",
        "waived": "partitions with accepted loss", "nonsense": "malformed messages dropped",
    },
    "Process": {
        "uptime_s": "up for", "pid": "pid", "rss_bytes": "memory", "version": "version",
        "boot": "starts with this disk", "incarnation": "incarnation", "disk_id": "disk",
        "protocol": "member protocol", "at": "its clock",
    },
}  # fmt: skip
"""What people read of each field, in this order."""


def info_view(data: Object) -> View:
    """The view of `node info`."""
    rows = tuple(
        (name, "-" if value is None else show(value if isinstance(value, str) else to_json(value)))
        for name, value in sorted(data.items())
    )
    text = "\n\n".join(_group(title, names, data) for title, names in _groups(data))
    return View("node.info", data, Table(("FIELD", "VALUE"), rows), text=text)


def _groups(data: Object) -> Iterator[tuple[str, Mapping[str, str]]]:
    yield from GROUPS.items()
    known = {name for names in GROUPS.values() for name in names}
    others = {name: name for name in data if name not in known}
    if others:
        yield "Other", others


def _group(title: str, names: Mapping[str, str], data: Object) -> str:
    # A side and a reason are there only if something is wrong.
    rows = [
        (f"  {label}", measured(name, data.get(name)))
        for name, label in names.items()
        if data.get(name) is not None or name not in ("problem", "side")
    ]
    return "\n".join([title, *list(aligned(("", ""), rows, frozenset()))[1:]])


def measured(name: str, value: Json) -> str:
    """A value for people, with the unit that the name of its field ends in."""
    match value:
        case None:
            return "-"
        case bool():
            return "yes" if value else "no"
        case str():
            return show(value)
        case int() | float():
            return _number(name.rpartition("_")[2], value)
        case Mapping() if "protocol" in value:
            where = f"{show(str(value['protocol']))} at {show(str(value['address']))}"
            clients = tally(int(str(value["connections"])), "connection")
            return f"{where}: {clients}, {value['commands_per_s']:,.0f} commands/s"
        case Mapping():
            return ", ".join(f"{show(key)} {each}" for key, each in value.items()) or "none"
        case _:
            return ", ".join(measured("", each) for each in value) or "none"


def _number(unit: str, value: float) -> str:
    match unit:
        case "bytes":
            return size(round(value))
        case "s":
            return span(value * 1000)
        case "us":
            return f"{value / 1000:,.1f} ms"
        case "ms":
            return f"{value:,.1f} ms"
        case "pid":
            return str(value)
        case _:
            return f"{value:,}"


def info_json(
    cluster: ClusterReport, member: Member, report: NodeReport | None, faults: Faults
) -> Object:
    """The object of `node info`: everything that a node reports of itself."""
    data = next(node for node in nodes_json(cluster, faults) if node["id"] == member.id)
    if report is not None:
        data |= {
            "boot": str(report.boot),
            "engine": report.engine,
            "problem": report.problem or None,
            "p50_ms": report.p50_ms,
            "avoided": list(report.avoided),
            "rss_bytes": report.rss_bytes,
            "disk_free_bytes": report.disk_free_bytes,
            "needs_repair": report.needs_repair,
            "recovering": report.recovering,
            "voteless": report.voteless,
            "waived": report.waived,
            "holes": report.holes,
            "nonsense": [
                f"{one.sender or 'a client'}: {one.what} ({one.count})" for one in report.nonsense
            ],
            "incarnation": str(report.incarnation),
            "disk_id": f"{report.disk_id:016x}",
            "version": report.version,
            "at": utc(report.wall_ms),
        }
    return data


def config_view(report: NodeReport) -> View:
    """The view of `node config`: each flag and setting, with its value and its source."""
    lines: list[Object] = [
        {"name": one.name, "value": one.value, "source": one.source} for one in report.settings
    ]
    rows = tuple(
        (
            show(one.name),
            (show(one.value) or "-") if isinstance(one.value, str) else to_json(one.value),
            show(one.source),
        )
        for one in report.settings
    )
    data: Object = {"node": report.id, "version": report.version, "settings": lines}
    return View("node.config", data, Table(("NAME", "VALUE", "SOURCE"), rows), lines)


def stats_view(report: NodeReport) -> View:
    """The view of `node stats`: the counters since the node started."""
    counters = sorted(report.counters.items())
    rows = tuple((show(name), str(value)) for name, value in counters)
    data: Object = {
        "node": report.id,
        "uptime_s": round(report.uptime_ms / 1000, 1),
        "counters": report.counters,
    }
    table = Table(("COUNTER", "VALUE"), rows, frozenset({"VALUE"}))
    told = sorted(
        (
            show(label_of("counter", name)).removesuffix("_us").removesuffix("_bytes"),
            measured(name, value),
        )
        for name, value in counters
    )
    text = "\n".join(aligned(("COUNTER", "VALUE"), told, frozenset({"VALUE"})))
    return View("node.stats", data, table, text=text)


def started_view(schema: str, node: NodeSpec, pid: int) -> View:
    """The view of a node that was started on this machine."""
    table = Table(("NODE", "ADDRESS", "PID"), ((show(node.name), node.address, str(pid)),))
    return View(schema, {"node": node.name, "address": node.address, "pid": pid}, table)
