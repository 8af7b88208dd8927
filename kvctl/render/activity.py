"""The view of `activity`. The console's screen shows the same cells. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from kvctl.facts.activity import BusyClient, ClusterActivity, HotKey, KeyName, SlowEntry
from kvctl.facts.health import size
from kvctl.operate.activity import SizeRow, SizeSurvey
from kvctl.output import Json, Object, Table, View, cells, key_fields, show, utc
from kvctl.render.keys import cut
from kvnode.config import ACTIVITY_WINDOW_S
from kvnode.protocol.activity import ClientLabel

KEY_TITLES = ("KEY", "IN", "READS/S", "WRITES/S", "SHARE", "PART", "OWNERS")
SLOW_TITLES = ("AT", "TOOK", "COMMAND", "KEY", "WAITED FOR", "NODE", "CLIENT")
CLIENT_TITLES = ("CLIENT", "PROTOCOL", "USER", "OPS/S", "CONNS", "NODES")
LARGEST_TITLES = ("KEY", "IN", "TYPE", "SIZE")
PREFIX_TITLES = ("PREFIX", "IN", "KEYS", "SIZE", "SHARE")
NUMBERS = {"READS/S", "WRITES/S", "SHARE", "PART", "TOOK", "OPS/S", "CONNS", "SIZE", "KEYS"}
NEEDS_ADMIN = "slow requests and clients need the role admin"
CELL_MAX = 40


def _rate(per_s: float) -> str:
    return f"{per_s:,.0f}" if per_s >= 10 or not per_s else f"{per_s:.1f}"


def _place(name: KeyName) -> str:
    return f"db {name.db}" if name.table is None else show(name.table or "a table")


def _client(label: ClientLabel) -> str:
    return f"{show(label.name)}@" * bool(label.name) + show(label.host or "-")


def key_cells(hot: HotKey) -> tuple[str, ...]:
    """The cells below `KEY_TITLES`."""
    rates = _rate(hot.reads_per_s), _rate(hot.writes_per_s), f"{hot.share:.1%}"
    owners = show(",".join(hot.owners))
    return show(hot.name.key), _place(hot.name), *rates, str(hot.partition), owners


def slow_cells(entry: SlowEntry) -> tuple[str, ...]:
    """The cells below `SLOW_TITLES`."""
    request = entry.request
    return (
        (utc(request.ended_ms) or "").partition("T")[2][: len("00:00:00")],
        f"{request.took_ms:,.0f}ms",
        show(request.command) + " (failed)" * request.failed,
        show(entry.name.key) or "-",
        show(entry.waited_for),
        show(entry.node),
        f"{show(request.client.protocol)} {_client(request.client)}",
    )


def client_cells(client: BusyClient) -> tuple[str, ...]:
    """The cells below `CLIENT_TITLES`."""
    label = client.label
    figures = _rate(client.per_s), str(client.connections), show(",".join(client.nodes))
    return _client(label), show(label.protocol), show(label.user), *figures


def largest_cells(row: SizeRow) -> tuple[str, ...]:
    """The cells below `LARGEST_TITLES`."""
    return show(row.name.key), _place(row.name), row.kind, size(row.size)


def prefix_cells(row: SizeRow, total: int) -> tuple[str, ...]:
    """The cells below `PREFIX_TITLES`."""
    name = show(row.name.key) or ("(all items)" if row.name.table else "(other keys)")
    return name, _place(row.name), f"{row.keys:,}", size(row.size), f"{row.size / (total or 1):.1%}"


def headline(found: ClusterActivity) -> str:
    """The total rate, and the hot partitions."""
    hot = ", ".join(f"{p} ({share:.0%})" for p, share in found.hot_partitions.items())
    text = f"{_rate(found.per_s)} reads and writes/s in the last {ACTIVITY_WINDOW_S} s"
    return text + f"; hot partition{'s' * (len(found.hot_partitions) > 1)} {hot}" * bool(hot)


def missing_text(found: ClusterActivity) -> str:
    """The nodes that are left out; empty if none is."""
    return show("; ".join(f"{node} {why}" for node, why in found.missing.items()))


def _name_json(name: KeyName) -> Object:
    return {**key_fields(name.key), "db": name.db, "table": name.table or None}


def _label_json(label: ClientLabel) -> Object:
    name = label.name.decode(errors="backslashreplace")
    return {
        "protocol": label.protocol,
        "host": label.host,
        "name": name or None,
        "user": label.user or None,
    }


def _sections(found: ClusterActivity, most: int) -> dict[str, list[Object]]:
    return {
        "hot_keys": [
            _name_json(hot.name)
            | {
                "reads_per_s": round(hot.reads_per_s, 1),
                "writes_per_s": round(hot.writes_per_s, 1),
                "share": round(hot.share, 4),
                "partition": hot.partition,
                "owners": list(hot.owners),
            }
            for hot in found.keys[:most]
        ],
        "slow_requests": [
            _name_json(entry.name)
            | {
                "at": utc(entry.request.ended_ms),
                "took_ms": round(entry.request.took_ms, 1),
                "command": show(entry.request.command),
                "waited_for": entry.waited_for,
                "failed": entry.request.failed,
                "node": entry.node,
                "client": _label_json(entry.request.client) | {"port": entry.request.port},
            }
            for entry in found.slow[:most]
        ],
        "clients": [
            _label_json(client.label)
            | {
                "ops_per_s": round(client.per_s, 1),
                "connections": client.connections,
                "nodes": list(client.nodes),
            }
            for client in found.clients[:most]
        ],
    }


def _flat(section: str, entry: Object) -> tuple[str, ...]:
    """An entry of any section as one row for programs."""
    if section == "hot_keys":
        value = round(entry["reads_per_s"] + entry["writes_per_s"], 1)
        rest = value, "ops/s", f"{entry['writes_per_s']} writes/s"
    elif section == "slow_requests":
        rest = entry["took_ms"], "ms", f"{entry['command']} waited for {entry['waited_for']}"
    elif section == "clients":
        rest = entry["ops_per_s"], "ops/s", entry["name"] or "-"
    else:
        rest = entry["size_bytes"], "bytes", entry.get("type") or f"{entry['keys']} keys"
    place = entry.get("protocol") or entry["table"] or f"db {entry['db']}"
    return tuple(
        show(str(cell)) or "-"
        for cell in (section, entry.get("key", entry.get("host")), place, *rest)
    )


def _aligned(title: str, titles: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    if not rows:
        return f"{title}: none"
    lines = [""] * (len(rows) + 1)
    for column in zip(titles, *rows, strict=True):
        texts = [cut(text, CELL_MAX) for text in column]
        width = max(map(cells, texts))
        for at, text in enumerate(texts if any(texts[1:]) else ()):
            gap = " " * (width - cells(text))
            lines[at] += "  " + (gap + text if column[0] in NUMBERS else text + gap)
    return "\n".join([title, *map(str.rstrip, lines)])


def activity_view(found: ClusterActivity, sizes: SizeSurvey | None, most: int) -> View:
    """The view of `activity`, with so many rows in each section."""
    sections = _sections(found, most)
    parts = [
        headline(found),
        _aligned("Hot keys", KEY_TITLES, [*map(key_cells, found.keys[:most])]),
    ]
    if not found.restricted:
        parts.append(_aligned("Slow requests", SLOW_TITLES, [*map(slow_cells, found.slow[:most])]))
        parts.append(_aligned("Clients", CLIENT_TITLES, [*map(client_cells, found.clients[:most])]))
    if sizes is not None:
        sections["largest_keys"] = [
            _name_json(row.name) | {"type": row.kind, "size_bytes": row.size}
            for row in sizes.largest
        ]
        sections["largest_prefixes"] = [
            _name_json(row.name) | {"keys": row.keys, "size_bytes": row.size}
            for row in sizes.prefixes
        ]
        prefixes = [prefix_cells(row, sizes.size) for row in sizes.prefixes]
        parts.append(_aligned("Largest keys", LARGEST_TITLES, [*map(largest_cells, sizes.largest)]))
        parts.append(_aligned("Largest prefixes", PREFIX_TITLES, prefixes))
    data: dict[str, Json] = {
        "window_s": ACTIVITY_WINDOW_S,
        "ops_per_s": round(found.per_s, 1),
        "hot_partitions": [
            {"partition": p, "share": round(share, 4)} for p, share in found.hot_partitions.items()
        ],
        "missing_nodes": list(found.missing),
        **sections,
    }
    if found.restricted:
        data |= {"slow_requests": None, "clients": None}
    lines = [{"section": name, **entry} for name, entries in sections.items() for entry in entries]
    rows = tuple(_flat(line["section"], line) for line in lines)
    return View(
        command="activity",
        data=data,
        table=Table(("SECTION", "NAME", "IN", "VALUE", "UNIT", "DETAIL"), rows),
        lines=lines,
        text="\n\n".join(parts),
    )
