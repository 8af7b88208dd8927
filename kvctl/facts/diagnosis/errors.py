"""The rule about what the nodes themselves have logged as an error.

Promises: every event of level error becomes a finding, unless `EXEMPT` says why it does not.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from kvctl.facts.diagnosis.timeline import Episode, Incident, Timeline
from kvctl.facts.evidence import Evidence
from kvctl.output import show, suggest, tally
from kvnode.protocol import events
from kvnode.protocol.eventtype import ERROR, EventType
from kvnode.protocol.requests import Event

EXEMPT = {
    events.PEER_DOWN: "`member down` and `network partition` tell why the peer was silent",
    events.UNCLEAN_SHUTDOWN: "`crash` and `restart loop` report it",
    events.NODE_FAILED: "`crash` reports it at the next start",
    events.NODE_FAILED_BY_FAULT: "`crash` reports it at the next start",
    events.PROCESS_ENDED: "kvctl notes it, and no node",
    events.TABLE_REBUILT: "it follows `table_damaged`, which is reported",
}
"""The errors that this rule leaves out, each with the reason."""

_KEEP_DISK = "check that the data directory of {} is its own, and outlives a restart"
_SET_CLOCK = "set the clock on the host of {}"
ADVICE = {
    events.DISK_NEW: _KEEP_DISK,
    events.DISK_OUTDATED: _KEEP_DISK,
    events.CLOCK_AHEAD: _SET_CLOCK,
    events.CLOCK_BEHIND: _SET_CLOCK,
}
"""Other errors lead to the node's log."""


def logged_errors(timeline: Timeline) -> Iterator[Incident]:
    """One incident for each node and each type of error, with the latest of them."""
    for node, history in sorted(timeline.history.nodes.items()):
        logged: defaultdict[EventType, list[Event]] = defaultdict(list)
        for event in history.events:
            declared = events.type_of(event)
            if declared is not None and declared.level == ERROR and declared not in EXEMPT:
                logged[declared].append(event)
        for declared, repeats in logged.items():
            times = [event.wall_ms for event in repeats]
            advice = ADVICE.get(declared)
            yield Incident(
                episode=Episode(min(times), max(times) + 1, ongoing=False),
                subjects=(show(node),),
                sentence=f"{show(node)} logged an error: {show(repeats[-1].text)}",
                evidence=(Evidence(f"it logged {tally(len(repeats), 'error')} of this type"),),
                next=advice.format(show(node)) if advice else suggest("kvctl node logs {}", node),
                kind=declared.name,
                harmless=True,
            )
