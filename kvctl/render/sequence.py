"""A request as a sequence diagram: a lane for each node, with time running down. Pure.

Promises: each row is a step of the request's story, and reads without colour. The diagram fits the given
width, and gives up detail to fit the height. Never: draws a message that the nodes have not reported.

      ms client   n1       n2       n3
                  owner    owner    owner
         ├───────►┃        │        │  put cart:1
     0.0 │        ┃        │        │  WRITE: needs W=2
     0.0 │        ┠───────►│        │  write to n2
     0.0 │        ┠────────────────►│  write to n3
     1.1 │        ●        │        │  n1 has it on disk (1 of 2)
     1.4 │        ┃◄───────┤        │  n2 has it on disk (2 of 2)
         ╞════════╪════════╪════════╡  W=2 reached; no wait for n3
     1.4 │◄───────┨        │        │  ok
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

from kvctl.client.errors import KvError
from kvctl.output import cells, show
from kvctl.render.keys import MODE_NAMES
from kvctl.wrapping import cut, wrap
from kvnode.protocol import traces
from kvnode.protocol.requests import Story
from kvnode.protocol.traces import TraceStep
from kvnode.protocol.types import STRONG

CLIENT = ""
"""The name of the client's lane, which no node can have."""
TIME_CELLS, TEXT_CELLS = 7, 35
LANE_CELLS_MIN, LANE_CELLS_MAX = 3, 11
ARROW, MARK, CROSS, RULE, NOTE = "arrow", "●", "×", "rule", "note"


class RoundWords(NamedTuple):
    """How a kind of round is described."""

    title: str
    message: str
    """What is sent, before the names of its receivers."""


ROUNDS = {
    traces.READ: RoundWords("READ", "read from"),
    traces.WRITE: RoundWords("WRITE", "write to"),
    traces.SECOND_WRITE: RoundWords("WRITE AGAIN, over older values", "write to"),
    traces.WRITE_BACK: RoundWords("WRITE BACK", "newest value to"),
    traces.PREPARE: RoundWords("PREPARE", "seek a promise from"),
    traces.ACCEPT: RoundWords("ACCEPT", "proposal to"),
    traces.PROPOSE: RoundWords("ACCEPT in one trip", "proposal to"),
    traces.FORWARD: RoundWords("FORWARD", "forward to"),
}
ANSWERS = {
    "value": "has a value",
    "absent": "has no value",
    "accepted": "has a value",
    "written": "has it on disk",
    "promised": "promises",
    "hint kept": "keeps the hint",
}
REFUSALS = {"outbid": "it has promised a higher ballot", "unreadable": "its copy is damaged"}
LOSSES = {"unreachable": "has lost its connection", "suspected": "seems unreachable"}


class ClientOutcome(NamedTuple):
    """What the client was told."""

    text: str
    tone: str = "good"


class DiagramLine(NamedTuple):
    """The time and the lanes, and the words beside them."""

    lanes: str
    text: str
    tone: str = "plain"


class DiagramEvent(NamedTuple):
    """A row of the diagram, before it has a width."""

    shape: str
    text: str
    ms: float | None = None
    source: str = CLIENT
    targets: tuple[str, ...] = ()
    tone: str = "plain"


def read_outcome(values: int) -> ClientOutcome:
    """The outcome of a get that has found so many values."""
    if values > 1:
        return ClientOutcome(f"{values} siblings", "warn")
    return ClientOutcome("the value" if values else "no value")


def failed_outcome(error: KvError) -> ClientOutcome:
    """The outcome of a request that has failed."""
    doubt = "; it may have been applied" if error.applied == "maybe" else ""
    return ClientOutcome(f"ERROR {type(error).__name__}{doubt}", "bad")


def sequence_diagram(
    story: Story, request: str, outcome: ClientOutcome, width: int = 80, height: int = 22
) -> list[DiagramLine]:
    """Draw a request. `request` is what the client asked for, such as `get cart:1`."""
    lanes = DiagramLanes(story, width)
    mode, owners = MODE_NAMES.get(story.mode, story.mode), _names(story.owners)
    title = f"{show(story.coordinator)} coordinates in mode {mode}; the key's owners are {owners}"
    events = list(_rounds(story, has_failed=outcome.tone == "bad"))
    if any(event.shape == CROSS for event in events):
        title += f"; {CROSS} = no answer"
    head = [DiagramLine("", line, "dim") for line in wrap(title, width)] + lanes.heading()
    head += lanes.draw(list(_opening(story, request, lanes.text_cells)))
    tail = lanes.draw(list(_closing(story, outcome)))
    room = height - len(head) - len(tail)
    if len(lanes.draw(events)) > room:
        events = _with_joined_arrows(events)
    body = lanes.draw(events)
    if len(body) > room:
        kept = max(0, room - 1)
        first, last = body[: kept // 3], body[len(body) - (kept - kept // 3) :]
        gap = DiagramEvent(NOTE, f"… {len(body) - kept} rows left out", tone="dim")
        body = first + lanes.draw([gap]) + last
    return head + body + tail


# ---- from steps to events --------------------------------------------------------------------


def _names(nodes: Sequence[str]) -> str:
    return ", ".join(map(show, nodes))


def _opening(story: Story, request: str, text_cells: int) -> Iterator[DiagramEvent]:
    first = story.via or story.coordinator
    yield DiagramEvent(ARROW, cut(request, text_cells), targets=(first,), tone="bright")
    if story.via:
        for owner in (*story.also_asked, story.coordinator):
            text = f"forward to {show(owner)}"
            if owner != story.coordinator:
                text += ", without success"
            yield DiagramEvent(ARROW, text, source=story.via, targets=(owner,))


def _closing(story: Story, outcome: ClientOutcome) -> Iterator[DiagramEvent]:
    me, reply = story.coordinator, f"reply: {outcome.text}"
    if story.via:
        yield DiagramEvent(ARROW, f"reply to {show(story.via)}", story.took_ms, me, (story.via,))
        yield DiagramEvent(ARROW, reply, None, story.via, (CLIENT,), outcome.tone)
    else:
        yield DiagramEvent(ARROW, reply, story.took_ms, me, (CLIENT,), outcome.tone)
    if any(step.detail == traces.WRITE_BACK for step in story.steps if step.kind == traces.ROUND):
        return
    if me in story.repaired:
        yield DiagramEvent(
            MARK, f"read repair: {show(me)} updates its copy", source=me, tone="warn"
        )
    if others := tuple(node for node in story.repaired if node != me):
        text = f"read repair: newest value to {_names(others)}"
        yield DiagramEvent(ARROW, text, source=me, targets=others, tone="warn")


def _rounds(story: Story, *, has_failed: bool) -> Iterator[DiagramEvent]:
    starts = [at for at, step in enumerate(story.steps) if step.kind == traces.ROUND]
    ends = [*starts[1:], len(story.steps)]
    for number, (start, end) in enumerate(zip(starts, ends, strict=False), 1):
        prefix = f"{number}. " if len(starts) > 1 else ""
        is_fatal = has_failed and number == len(starts)
        yield from _round(story, story.steps[start:end], prefix, is_fatal=is_fatal)


def _quorum_name(story: Story, begin: TraceStep) -> str:
    if begin.detail == traces.FORWARD:
        return "an owner"
    if story.mode == STRONG or begin.detail == traces.WRITE_BACK:
        return f"{begin.need} owners"
    return f"{'R' if begin.detail == traces.READ else 'W'}={begin.need}"


def _round(
    story: Story, steps: Sequence[TraceStep], prefix: str, *, is_fatal: bool
) -> Iterator[DiagramEvent]:
    """The events of one round. is_fatal: whether the request fails after it."""
    begin, *others = steps
    words = ROUNDS.get(begin.detail, RoundWords(show(begin.detail), "ask"))
    quorum = _quorum_name(story, begin)
    yield DiagramEvent(NOTE, f"{prefix}{words.title}: needs {quorum}", begin.ms, tone="bright")
    awaited: dict[str, None] = {}
    is_reached = False
    for step in others:
        if step.kind in (traces.SENT, traces.HINTED):
            awaited[step.node] = None
        else:
            awaited.pop(step.node, None)
        awaited.pop(story.coordinator, None)
        yield _event(story, step, words)
        if not is_reached and 0 < step.need <= step.have:
            is_reached = True
            rest = f"; no wait for {_names(list(awaited))}" if awaited else ""
            yield DiagramEvent(RULE, f"{quorum} reached{rest}", tone="good")
    if is_fatal and not is_reached:
        for node in awaited:
            yield DiagramEvent(
                CROSS, f"{show(node)} has not answered", story.took_ms, node, tone="bad"
            )
        asked = any(step.kind in (traces.SENT, traces.HINTED) for step in others)
        text = f"{quorum} NOT reached" if asked else f"{quorum} impossible: nothing sent"
        yield DiagramEvent(RULE, text, tone="bad")


def _event(story: Story, step: TraceStep, words: RoundWords) -> DiagramEvent:
    me, node, name, detail = story.coordinator, step.node, show(step.node), show(step.detail)
    if step.kind == traces.SENT:
        text = f"{words.message} {name}" if node in story.owners else f"ask {name} for a hint"
        return DiagramEvent(ARROW, text, step.ms, me, (node,))
    if step.kind == traces.HINTED and node == me:
        return DiagramEvent(MARK, f"{name} takes a hint for {detail}", step.ms, me, tone="warn")
    if step.kind == traces.HINTED:
        return DiagramEvent(
            ARROW, f"write to {name}, as a hint for {detail}", step.ms, me, (node,), "warn"
        )
    if step.kind == traces.SKIPPED:
        return DiagramEvent(
            CROSS, f"{name} seems unreachable: not asked", step.ms, node, tone="bad"
        )
    if step.kind == traces.LOST:
        why = LOSSES.get(step.detail, f"is {detail}")
        return DiagramEvent(CROSS, f"{name} {why}: no wait", step.ms, node, tone="bad")
    if step.kind == traces.REFUSED:
        text, tone = f"{name} says no: {REFUSALS.get(step.detail, detail)}", "bad"
    else:
        text, tone = _answer(story, step, words)
    if node == me:
        return DiagramEvent(MARK, text, step.ms, me, tone=tone)
    return DiagramEvent(ARROW, text, step.ms, node, (me,), tone)


def _answer(story: Story, step: TraceStep, words: RoundWords) -> tuple[str, str]:
    answer, tone = ANSWERS.get(step.detail, show(step.detail)), "plain"
    hints = sum(other.kind == traces.HINTED and other.node == step.node for other in story.steps)
    if step.detail == "written" and story.mode == STRONG:
        answer = "accepts"
    elif step.detail == "hint kept" and hints > 1 and step.need:
        answer = "keeps hints, but has one vote"
    elif step.detail == "digest":
        answer = f"has the same as {show(story.coordinator)}"
    if step.node in story.repaired and words is ROUNDS[traces.READ]:
        answer = "has no value: STALE" if step.detail == "absent" else "has a STALE value"
        tone = "warn"
    votes = f"{step.have} of {step.need}" if step.need else "no vote"
    return f"{show(step.node)} {answer} ({votes})", tone


def _with_joined_arrows(events: list[DiagramEvent]) -> list[DiagramEvent]:
    """The events, with one arrow for a message that goes to several nodes at once."""

    def message(event: DiagramEvent) -> object:
        is_plain_send = event.shape == ARROW and event.text.endswith(f" {_names(event.targets)}")
        return (
            (event.ms, event.source, event.text.rpartition(" ")[0]) if is_plain_send else object()
        )

    joined = []
    for _, alike in groupby(events, message):
        first, *others = alike
        targets = tuple(target for event in others for target in event.targets)
        text = f"{first.text}, {_names(targets)}" if others else first.text
        joined.append(first._replace(text=text, targets=first.targets + targets))
    return joined


# ---- from events to lines --------------------------------------------------------------------


class DiagramLanes:
    """The columns of the client, the coordinator, the other owners and the fallbacks."""

    def __init__(self, story: Story, width: int) -> None:
        self._story = story
        self._width = width
        nodes = (story.via, story.coordinator, *story.owners, *(step.node for step in story.steps))
        self._nodes = [CLIENT, *dict.fromkeys(node for node in nodes if node)]
        gaps = len(self._nodes) - 1
        spacing = (width - TIME_CELLS - TEXT_CELLS - 2) // gaps
        self._spacing = min(LANE_CELLS_MAX, max(LANE_CELLS_MIN, spacing))
        self._cells = gaps * self._spacing + 1
        self.text_cells = max(1, width - TIME_CELLS - self._cells - 1)

    def heading(self) -> list[DiagramLine]:
        """The name and the role of each lane."""
        names = ["client", *map(show, self._nodes[1:])]
        roles = ["", *map(self._role, self._nodes[1:])]
        return [
            DiagramLine("", self._labels("ms", names), "bright"),
            DiagramLine("", self._labels("", roles), "dim"),
        ]

    def _role(self, node: str) -> str:
        story = self._story
        if node in story.owners:
            return "owner"
        has_forwarded = any(step.detail == traces.FORWARD for step in story.steps[:1])
        return "relay" if node == story.via or has_forwarded else "fallback"

    def _labels(self, time: str, labels: list[str]) -> str:
        room = self._spacing - 1
        line = f"{time:>{TIME_CELLS - 1}} "
        for label in labels[:-1]:
            # Names of nodes mostly differ at their ends.
            short = cut(label[::-1], room)[::-1] if time else cut(label, room)
            line += short + " " * (self._spacing - cells(short))
        return cut(line + labels[-1], self._width)

    def draw(self, events: list[DiagramEvent]) -> list[DiagramLine]:
        """A row for each event, and more where its text is long."""
        lines = []
        for event in events:
            time = "" if event.ms is None else f"{event.ms:.{1 if event.ms < 9999 else 0}f}"
            picture = self._picture(event)
            for text in wrap(event.text, self.text_cells, subsequent_indent="  "):
                lanes = cut(f"{time:>{TIME_CELLS - 1}} {picture} ", self._width - self.text_cells)
                lines.append(DiagramLine(lanes, cut(text, self.text_cells), event.tone))
                time, picture = "", self._picture(DiagramEvent(NOTE, ""))
        return lines

    def _column(self, node: str) -> int:
        return self._nodes.index(node) * self._spacing

    def _picture(self, event: DiagramEvent) -> str:
        if event.shape == RULE:
            return "╞" + "╪".join(["═" * (self._spacing - 1)] * (len(self._nodes) - 1)) + "╡"
        row = [" " if column % self._spacing else "│" for column in range(self._cells)]
        coordinator, source = self._column(self._story.coordinator), self._column(event.source)
        row[coordinator] = "┃"
        if event.shape in (MARK, CROSS):
            row[source] = event.shape
        for target in sorted(map(self._column, event.targets), key=lambda at: -abs(at - source)):
            if target > source:
                row[source + 1 : target] = "─" * (target - source - 2) + "►"
                row[source] = "┠" if source == coordinator else "├"
            elif target < source:
                row[target + 1 : source] = "◄" + "─" * (source - target - 2)
                row[source] = "┨" if source == coordinator else "┤"
        return "".join(row)
