"""The destructive commands that came just before an incident."""

from __future__ import annotations

from kvctl.facts.diagnosis.timeline import Episode, Timeline
from kvctl.facts.diagnosis.wording import clock
from kvctl.facts.evidence import Evidence
from kvctl.output import show
from kvnode.protocol import events

LEAD_MS = 10_000
COMMANDS_SHOWN = 2
CARRIED_OUT = (events.COMMAND_DONE, events.COMMAND_DELETED)
"""Other audit events tell of logins, and of commands that have only begun or were refused."""


def preceding_commands(timeline: Timeline, episode: Episode) -> list[Evidence]:
    """The latest that any node carried out before an episode, or during its first sample."""
    since_ms = episode.began_ms - LEAD_MS
    until_ms = episode.hits[0].sample.until_ms
    commands = {
        (event.wall_ms, event.text)
        for node in timeline.history.nodes.values()
        for event in node.events
        if since_ms <= event.wall_ms <= until_ms and events.type_of(event) in CARRIED_OUT
    }
    return [
        Evidence(f"at {clock(wall_ms, timeline.now_ms)}, {show(text)}")
        for wall_ms, text in sorted(commands)[-COMMANDS_SHOWN:]
    ]
