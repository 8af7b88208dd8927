"""Whom the Sentinel ports of a cluster name, by the reports of its nodes."""

from __future__ import annotations

from collections.abc import Iterable

from kvctl.output import natural_list, show
from kvnode.protocol.reports import NodeReport


def named_nodes(reports: Iterable[NodeReport]) -> dict[str, list[str]]:
    """Named node -> the nodes whose port names it, the most named one first. The empty name has those
    that name nobody.
    """
    named: dict[str, list[str]] = {}
    for report in reports:
        for door in report.doors:
            if door.protocol == "sentinel":
                named.setdefault(door.named, []).append(report.id)
    return dict(sorted(named.items(), key=lambda item: (-len(item[1]), item[0])))


def sentinels_agree(reports: Iterable[NodeReport]) -> bool:
    """Whether all Sentinel ports name the same node, or there is no such port."""
    named = named_nodes(reports)
    return len(named) <= 1 and "" not in named


def naming_text(reports: Iterable[NodeReport]) -> str:
    """Who names whom. Empty if no node has the port."""
    named = named_nodes(reports)
    if len(named) == 1:
        return f"all Sentinel ports name {show(next(iter(named))) or 'nobody'}"
    return "; ".join(
        f"{show(node) or 'nobody'} is named by the Sentinel of {natural_list(map(show, by))}"
        for node, by in named.items()
    )
