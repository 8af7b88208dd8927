"""`--explain`: how a request went, on stderr.

Promises: a terminal gets the diagram, and a pipe one line for each answer. Never: prints beside a format
that has the story itself.
"""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING

from kvctl.client.errors import KvError
from kvctl.client.items import Item, Written
from kvctl.output import show

if TYPE_CHECKING:
    from kvctl.cli.line.running import Ctl
    from kvctl.render.sequence import ClientOutcome
    from kvnode.protocol.requests import Story

ROWS_BESIDE = 2
"""The command line and the next prompt stay on the screen."""


def explain_result(ctl: Ctl, verb: str, result: Item | Written) -> None:
    """Tell the story of a request that has succeeded."""
    from kvctl.render.keys import story_text
    from kvctl.render.sequence import ClientOutcome, read_outcome

    story = result.story
    if story is None or ctl.wants_story:
        return
    if story.steps and sys.stderr.isatty():
        outcome = (
            read_outcome(len(result.siblings)) if isinstance(result, Item) else ClientOutcome("ok")
        )
        _draw(ctl, story, f"{verb} {show(result.key)}", outcome)
    else:
        ctl.note(story_text(story))


def explain_failure(ctl: Ctl, verb: str, key: bytes, error: KvError) -> None:
    """On a terminal, draw how far a request got."""
    from kvctl.render.sequence import failed_outcome

    if error.story and error.story.steps and sys.stderr.isatty() and not ctl.wants_story:
        _draw(ctl, error.story, f"{verb} {show(key)}", failed_outcome(error))


def _draw(ctl: Ctl, story: Story, request: str, outcome: ClientOutcome) -> None:
    from kvctl.render.sequence import sequence_diagram

    columns, rows = os.get_terminal_size(sys.stderr.fileno())
    lines = sequence_diagram(story, request, outcome, columns or 80, (rows or 24) - ROWS_BESIDE)
    ctl.note("\n".join(line.lanes + line.text for line in lines))
