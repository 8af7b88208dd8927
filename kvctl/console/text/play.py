"""The lines of the screen `play`: its quorums, its requests, and the replicas of its key. Pure.

Promises: who answered is what the coordinator reported, and versions have the names of the key's page.
Never: calls a write refused that may have been stored.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvctl.client.errors import Conflict
from kvctl.console.model.cart import EVENTUAL, GET, PUT, QUORUM, STRONG, CartStep
from kvctl.console.model.view import ClusterView
from kvctl.console.text import cells
from kvctl.console.text.replicas import KeyDetails
from kvctl.console.widgets.tones import Cell, Line, cut_middle, fit, folded, line_width, widest
from kvctl.output import show
from kvctl.render.dots import DotNames
from kvctl.render.explain import record_of
from kvctl.render.register import ANSWERED, ballot_names, register_lines
from kvctl.render.sequence import ClientOutcome, failed_outcome, sequence_diagram
from kvctl.render.vectors import vector_of
from kvctl.render.why import KeyHistory
from kvnode.protocol.requests import ReplicaState, Story
from kvnode.protocol.types import Version

WRITER_TONES = {"Ann": "three", "Bob": "accent"}
VALUE_CELLS = 24


def guarantee(mode: str, r: int, w: int, n: int) -> Cell:
    """What these settings promise."""
    if mode == STRONG:
        return "CP: one value; a minority refuses", "good"
    if mode == QUORUM:
        return "CP: owners only; a minority refuses", "good"
    if r + w <= n:
        return "AP, R+W ≤ N: reads may be stale", "warn"
    return "AP, R+W > N, but fallbacks count", "plain"


def node_trouble(view: ClusterView, node: str) -> Cell:
    """Whether a node is away, or on which side of a network partition it is."""
    row = view.row(node)
    if row is None or not row.fresh:
        return f" {row.shown_state if row else 'no member'}", "bad"
    if row.side is None:
        return ""
    is_alone = len(view.quorums.sides[row.side - 1].nodes) == 1
    return (" isolated", "bad") if is_alone else (f" side {row.side}", "dim")


def basis_line(own: CartStep | None, later: CartStep | None) -> Line:
    """What a writer last read or wrote, and the later write that it does not know."""
    if own is None:
        return ("  has seen ", "dim"), "nothing"
    return (
        ("  read " if own.verb == GET else "  wrote ", "dim"),
        cut_middle(" | ".join(own.values), VALUE_CELLS) or "no value",
        (f", before {later.route.writer}'s {later.verb}" if later else "", "warn"),
    )


def step_lines(step: CartStep, width: int) -> list[Line]:
    """A request, who answered it, and its outcome: on one line if that fits."""
    route = step.route
    quorum = f"R={route.r}" if step.verb == GET else f"W={route.w}"
    quorum = {EVENTUAL: quorum, STRONG: STRONG}.get(route.mode, f"{route.mode} {quorum}")
    value = "" if step.verb == GET else f" {cut_middle(step.values[0], VALUE_CELLS)}"
    request: Line = (
        (route.writer, WRITER_TONES[route.writer]),
        (f" via {show(route.node)} ", "dim"),
        f"{step.verb}{value} ",
        (f"{quorum} ─► ", "dim"),
        *_answers(step.story),
    )
    outcome = _outcome(step)
    if line_width((*request, *outcome)) <= width:
        return [(*request, *outcome)]
    return [request, *folded(("    ", *outcome), width)]


def _answers(story: Story | None) -> Line:
    if story is None:
        return ()
    line: list[Cell] = []
    for answer in {answer.node: answer for answer in story.answers}.values():  # the last round
        owners = [show(hint.owner) for hint in story.hinted if hint.holder == answer.node]
        line += [show(answer.node), (" ✓", "good") if answer.ok else (" ✗", "bad")]
        if owners:
            line.append((f" hint for {','.join(owners)}", "warn"))
        elif answer.node not in story.owners:
            line.append((" fallback", "warn"))
        line.append("  ")
    return line


def _outcome(step: CartStep) -> Line:
    if step.error is not None:
        if step.error.applied == "maybe" and step.verb != GET:
            return ("FAILED, may be stored ", "bad"), step.error.message
        if isinstance(step.error, Conflict) and step.route.mode == STRONG:
            return ("REFUSED ", "bad"), f"{step.route.writer} must read the newer value first"
        return ("REFUSED ", "bad"), step.error.message
    if step.verb != GET:
        return (("ok", "good"),)
    values = " | ".join(cut_middle(value, VALUE_CELLS) for value in step.values)
    line: list[Cell] = []
    if step.missing:
        line.append(("STALE ", "bad"))
    if len(step.values) > 1:
        line.append((f"{len(step.values)} SIBLINGS ", "warn"))
    line = [*(line or [("current ", "good")]), (values or "no value", "bright")]
    if step.missing:
        line.append(f", lacks {cut_middle(','.join(step.missing), VALUE_CELLS)}")
    if step.story is not None and step.story.repaired:
        line.append((f", repairs {','.join(map(show, step.story.repaired))}", "dim"))
    return line


def diagram_lines(step: CartStep, width: int, height: int) -> list[Line]:
    """A request as its messages, if its coordinator has reported them."""
    if step.story is None or not step.story.steps:
        return step_lines(step, width)
    verb = GET if step.verb == GET else f"{PUT} {show(step.values[0])}"
    request = f"{step.route.writer}: {verb}"
    outcome = ClientOutcome("ok")
    if step.error is not None:
        outcome = failed_outcome(step.error)
    elif step.verb == GET:
        values = (
            " | ".join(cut_middle(show(value), VALUE_CELLS) for value in step.values) or "no value"
        )
        outcome = (
            ClientOutcome(f"{values} (STALE)", "bad") if step.missing else ClientOutcome(values)
        )
    lines = sequence_diagram(step.story, request, outcome, width, height)
    return [(line.lanes, (line.text, line.tone)) for line in lines]


def log_lines(steps: Sequence[CartStep], width: int, height: int) -> list[Line]:
    """The newest requests that fit, each one whole."""
    lines: list[Line] = []
    for step in reversed(steps):
        more = step_lines(step, width)
        if lines and len(lines) + len(more) > height:
            break
        lines[:0] = more
    return lines


def replica_rows(
    details: KeyDetails, view: ClusterView, width: int, *, is_outdated: bool
) -> list[Line]:
    """What each owner and each holder of a hint has, with the vector clock of each version.

    is_outdated: whether a write or the hints have changed them since they were asked. Then only the
    owners are listed, without values.
    """
    explained = details.explained
    history = KeyHistory(details.sides, details.wall_ms, details.earlier)
    tones = cells.colours([row.id for row in view.rows])
    holders = () if is_outdated else explained.hints
    replicas = {state.node: state for state in (*explained.replicas, *holders)}
    name_cells = widest(map(show, replicas))
    heads: list[Line] = [
        (
            (fit(show(node), name_cells), tones.get(node, "plain")),
            (" owner" if node in explained.owners else "", "dim"),
            (f" hint for {','.join(map(show, state.hints))}" if state.hints else "", "warn"),
            node_trouble(view, node),
        )
        for node, state in replicas.items()
    ]
    indent = max(map(line_width, heads), default=0)
    lines: list[Line] = []
    for head, state in zip(heads, replicas.values(), strict=True):
        line: Line = (*head, " " * (indent - line_width(head)))
        for part in [(("asking …", "dim"),)] if is_outdated else _contents(state, history):
            if line_width(line) > indent and line_width((*line, "  ", *part)) > width:
                lines.append(line)
                line = (" " * indent,)
            line = (*line, "  ", *part)
        lines.append(line)
    return lines


def _contents(state: ReplicaState, history: KeyHistory) -> list[Line]:
    if state.state not in ANSWERED:
        return [((f"unknown: {state.state}", "dim"),)]
    ballots = ballot_names(history.explained)
    parts: list[Line] = [
        (text.strip(),) for text in register_lines(state.register, ballots, dated=False)
    ]
    record = record_of(state) or ()
    for version in record:
        value = "(deleted)" if version.value is None else show(version.value)
        clock = _clock(version, history.names)
        parts.append(((f"● {cut_middle(value, VALUE_CELLS)} ", "bright"), (clock, "accent")))
    parts = parts or [(("no value", "dim"),)]
    if state.node in history.copies and history.missing(state.node):
        parts.append((("lacks a write", "warn"),))
    elif sum(version in history.live for version in record) > 1:
        parts.append((("siblings", "warn"),))
    return parts


def _clock(version: Version, names: DotNames) -> str:
    dots = sorted(vector_of(version), key=lambda dot: names.actors.index(dot[0]))
    return "".join(f"[{names[dot].replace(':', ', ')}]" for dot in dots)
