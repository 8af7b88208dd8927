"""What the nodes report about damage in their tables, in sentences. Pure."""

from __future__ import annotations

from kvctl.output import show, tally
from kvnode.protocol.redis.databases import split_key
from kvnode.protocol.reports import NodeReport

WAY_OUT = (
    "Start any owner that is down. Otherwise restore a backup, or accept the copies that are left "
    "with kvctl repair waive"
)


def key_name(stored: bytes) -> str:
    """A stored key as a user knows it."""
    db, key = split_key(stored)
    return show(key) + (f" (database {db})" if db else "")


def needs_operator(report: NodeReport) -> bool:
    """Whether a node has damage that it has not been able to repair by itself."""
    return bool(report.damage.stuck or report.damage.lost_partitions)


def damage_text(report: NodeReport) -> str:
    """What is damaged on a node, to follow its name. Empty if it knows of nothing."""
    damage = report.damage
    if damage.rebuild_waits:
        return f"waits: {damage.rebuild_waits}"
    if damage.rebuilding:
        return (
            f"is rebuilding its damaged table, {damage.rebuild_percent}% done ({damage.rebuilding})"
        )
    if damage.lost_partitions:
        return (
            f"has lost the only copy of some keys in {tally(damage.lost_partitions, 'partition')}"
        )
    if damage.stuck:
        more = damage.keys - len(damage.stuck)
        names = ", ".join(map(key_name, damage.stuck))
        return f"finds no safe copy of {names}" + (f" ({more} more are damaged)" if more else "")
    if damage.keys:
        return f"is repairing {tally(damage.keys, 'damaged key')} from the other owners"
    return ""
