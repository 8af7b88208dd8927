"""The note of `check` about Redis commands that the nodes have refused as unsupported."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from kvctl.facts.rules import NOTE, Finding
from kvctl.output import escape
from kvnode.protocol.reports import NodeReport

COMMANDS_NAMED = 8


def unsupported_notes(reports: Iterable[NodeReport]) -> list[Finding]:
    """One note with the most frequent commands and their last clients; none without any."""
    views = [view for report in reports for view in report.unsupported]
    if not views:
        return []
    counts: Counter[str] = Counter()
    clients = {}
    for view in sorted(views, key=lambda view: view.last_ms):
        counts[view.command] += view.count
        clients[view.command] = view.client
    named = [
        f"{command} ({count:,}, last from {clients[command]})"
        for command, count in counts.most_common(COMMANDS_NAMED)
    ]
    more = ", ..." * (len(counts) > COMMANDS_NAMED)
    note = Finding(
        rule="unsupported",
        state=NOTE,
        detail=escape(f"unsupported Redis commands were refused: {', '.join(named)}{more}"),
        next="kvctl events",
        subjects=tuple(sorted(set(map(escape, clients.values())))),
    )
    return [note]
