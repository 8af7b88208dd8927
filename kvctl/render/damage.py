"""The results of `kvctl repair scrub` and `kvctl fault bitrot`."""

from __future__ import annotations

from collections.abc import Mapping

from kvctl.facts.damage import key_name
from kvctl.local.bitrot import Rotted
from kvctl.output import Object, Table, View, show
from kvnode.protocol.reports import NodeReport

COUNTED = {"rows": "scrubbed_keys", "damaged": "damaged_keys_found", "rebuilds": "table_rebuilds"}
"""A field of the result -> the counter of a node whose rise it is."""


def scrub_view(before: Mapping[str, NodeReport], after: list[NodeReport]) -> View:
    """What each node has read, found and left unrepaired between two of its reports."""
    nodes: list[Object] = []
    for report in after:
        earlier = before.get(report.id)
        base = earlier.counters if earlier is not None and earlier.boot == report.boot else {}
        rises = {f: report.counters.get(c, 0) - base.get(c, 0) for f, c in COUNTED.items()}
        nodes.append({"node": report.id, **rises, "unrepaired": report.damage.keys})
    columns = "NODE", "ROWS", "DAMAGED", "REBUILDS", "UNREPAIRED"
    rows = tuple(tuple(show(str(cell)) for cell in node.values()) for node in nodes)
    return View(
        "repair.scrub", {"nodes": nodes}, Table(columns, rows, frozenset(columns[1:])), nodes
    )


def bitrot_view(node: str, part: str, rotted: Rotted) -> View:
    """What was damaged."""
    name = key_name(rotted.key)
    data: Object = {"node": node, "part": part, "key": name, "offset": rotted.offset}
    table = Table(("NODE", "PART", "KEY", "OFFSET"), ((node, part, name, str(rotted.offset)),))
    what = {
        "value": "flipped a bit in the value of",
        "key": "flipped a bit in the key",
        "page": "zeroed 4 KB of the page with",
    }[part]
    brief = f"ok  {what} {name} on {node}, at byte {rotted.offset:,} of table.db"
    return View("fault.bitrot", data, table, brief=brief)
