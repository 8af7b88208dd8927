"""One key: its place in the ring, why it is as it is, and its replicas side by side; put, merge, delete.

Promises: each replica shows what its owner answered when the page was opened; a merge replaces the
versions on the screen and no others, so concurrent writes stay as siblings. Never: writes without
showing the command.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import ClassVar

from msgspec import Struct
from rich.cells import cell_len
from textual import work
from textual.binding import BindingType
from textual.widget import Widget

from kvctl.client.blocking import Client
from kvctl.client.errors import KvError
from kvctl.client.items import Item
from kvctl.console.actions import Action
from kvctl.console.board import Board
from kvctl.console.keymap import Key, bindings
from kvctl.console.model.view import ClusterView
from kvctl.console.questionpage import AGAIN, QuestionPage
from kvctl.console.text.figures import clock
from kvctl.console.widgets.dialogs import Form
from kvctl.console.widgets.pane import Pane
from kvctl.console.widgets.tones import Cell, Line, clean, fit, text_of, tone_of, width_of, wrapped
from kvctl.operate.replicas import explain_sides
from kvctl.output import show, utc
from kvctl.render.collections import as_json, readable
from kvctl.render.dots import DotNames, dots_in, seen_by
from kvctl.render.explain import digest_text, dot_names, explain_view, record_of, replaced, state_of
from kvctl.render.register import ANSWERED, ballot_names, is_register, register_lines
from kvctl.render.why import (
    DRAWN,
    GRAPH,
    READS,
    SHORT,
    VALUE,
    VECTORS,
    Reason,
    combined,
    reason_lines,
    reasons,
)
from kvnode.protocol import requests as m
from kvnode.protocol.ring import SLOTS
from kvnode.protocol.types import Version, expired, time_to_wall

COLUMN = 56
VALUE_LINES = 6
STATE_TONES = {"present": "good", "register": "good", "absent": "warn", "expired": "warn"}
ACTS = (
    Key(
        id="put_key",
        keys="n",
        action="put",
        label="New",
        about="write a value that replaces the versions on the screen",
        show=True,
    ),
    Key(
        id="merge",
        keys="M",
        action="merge",
        label="Merge",
        about="write one value that replaces all siblings on the screen",
        show=True,
    ),
    Key(
        id="delete_key",
        keys="ctrl+d",
        action="delete",
        label="Delete",
        about="delete the versions on the screen, after a confirmation",
        show=True,
    ),
    AGAIN,
)


class KeyDetails(Struct, frozen=True):
    """What the page has fetched."""

    explained: m.Explained
    item: Item | None
    """What a read returned; None if it failed."""
    q: int
    wall_ms: int = 0
    """When that was. What had expired by then reads as deleted."""
    sides: tuple[m.Explained, ...] = ()
    """The answers of the owners, from which `explained` was put together."""


def fetch_details(client: Client, key: bytes) -> KeyDetails:
    """Fetch all replicas of a key, and what a read returns."""
    sides = tuple(explain_sides(client, key))
    explained, item = combined(sides), None
    with suppress(KvError):  # the replicas show why a read fails
        item = client.fetch(key, mode="strong" if is_register(explained) else "eventual")
    return KeyDetails(explained, item, client.admin.ring().q, time.time_ns() // 1_000_000, sides)


def arg_of(key: bytes) -> str:
    """Return a key as an argument of the command line, byte for byte."""
    return os.fsdecode(key)


class KeyPage(QuestionPage[KeyDetails]):
    """One key."""

    NAME = "key"
    FOCUS = "#key"
    BINDINGS: ClassVar[list[BindingType]] = bindings(ACTS)

    def __init__(self, board: Board, key: bytes) -> None:
        super().__init__(board)
        self.key = key

    def body(self) -> Iterable[Widget]:
        """One pane."""
        yield Pane(id="key")

    def on_mount(self) -> None:
        """Set the title."""
        self.query_one("#key").border_title = f"Key {clean(show(self.key))[:60]}".replace(
            "[", "\\["
        )
        super().on_mount()

    def question(self, client: Client) -> KeyDetails:
        """Fetch all replicas of the key, and what a read returns."""
        return fetch_details(client, self.key)

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show what was fetched."""
        pane = self.query_one("#key", Pane)
        if isinstance(self.answer, str):
            pane.show([((self.answer, "dim"),)])
        else:
            pane.border_subtitle = f"asked {clock(self.answered_ms)}"
            low = self.has_class("-low")
            pane.show(key_lines(self.key, self.answer, self.size.width - 5, low=low))

    def subject(self) -> Action:
        """Return the command that explains this key."""
        return Action(("explain", "--", arg_of(self.key)))

    # ---- writing ---------------------------------------------------------------------------

    def _over(self) -> tuple[str, ...]:
        """Return the flags that make a write replace exactly the versions on the screen."""
        if isinstance(self.answer, str) or self.answer.item is None:
            return ()
        if is_register(self.answer.explained):
            return ("--mode", "strong", "--if-match", self.answer.item.context)
        return ("--context", self.answer.item.context)

    @work
    async def action_put(self) -> None:
        """Ask for a value, and write it."""
        await self._write("Put", "".join(self._values()[-1:]))

    @work
    async def action_merge(self) -> None:
        """Ask for a value that replaces all siblings. The form starts with all of them."""
        values = self._values()
        if len(values) < 2:
            self.board.say("there are no siblings to merge", "dim")
            return
        await self._write(f"Merge {len(values)} siblings", ",".join(values))

    async def _write(self, title: str, value: str) -> None:
        values = await self.app.push_screen_wait(
            Form(title, [("value", value, "as text")], "Write")
        )
        if values is None:
            return
        if b"\0" in self.key:
            self.board.say("a command line cannot name a key with a zero byte", "bad")
            return
        await self._done(Action(("put", *self._over(), "--", arg_of(self.key), values["value"])))

    def _values(self) -> list[str]:
        """Return the values that the read found, the oldest first."""
        if isinstance(self.answer, str) or self.answer.item is None:
            return []
        values = [as_json(v.value, v.meta) or v.value for v in self.answer.item.siblings]
        return [value.decode("utf-8", "replace") for value in values]

    @work
    async def action_delete(self) -> None:
        """Delete the key."""
        await self._done(Action(("delete", *self._over(), "--", arg_of(self.key))))

    async def _done(self, action: Action) -> None:
        await self.board.act(action).wait()
        self.action_again()


# ---- drawing ---------------------------------------------------------------------------------


def key_lines(key: bytes, details: KeyDetails, width: int, *, low: bool = False) -> list[Line]:
    """Describe the key: its place in the ring, its replicas, its hints, and what a read returns.
    On a `low` page the graph of its versions comes first.
    """
    explained = details.explained
    across = max(10, width - 8)
    at = min(explained.slot * across // SLOTS, across - 1)
    place: list[Line] = [
        (
            ("slot ", "dim"),
            f"{explained.slot} of {SLOTS}",
            ("  partition ", "dim"),
            f"{explained.partition} of {details.q}",
            ("  epoch ", "dim"),
            str(explained.epoch),
            ("  kind ", "dim"),
            ("register" if is_register(explained) else "value", "accent"),
        ),
        (("ring ", "dim"), ("─" * at, "dim"), ("▲", "accent"), ("─" * (across - at - 1), "dim")),
        (
            ("owners ", "dim"),
            " > ".join(map(show, explained.owners)),
            ("   fallbacks ", "dim"),
            " > ".join(map(show, explained.fallbacks)) or "-",
        ),
        (),
    ]
    why = reasons(key, details.sides or (explained,), details.wall_ms)
    value, graph, vectors = (
        why_lines([r for r in why if r.topic == topic], width) for topic in (VALUE, GRAPH, VECTORS)
    )
    short = [*wrapped(((SHORT, "dim"),), width), ()] if vectors else []
    if low:  # the graph comes without its caption
        lines = [
            *(line for line in graph if line and tone_of(line[0]) != "dim"),
            *vectors,
            *value,
            *place,
            *short,
        ]
    else:
        lines = [*place, *value, *graph, *vectors, *short]
    lines += [sameness(explained), ()]
    names = ballot_names(explained), dot_names(explained)
    each = max(24, min(COLUMN, (width - 2) // max(1, len(explained.replicas))))
    together = max(1, width // each)
    columns = [replica_lines(r, each - 2, details.wall_ms, *names) for r in explained.replicas]
    for first in range(0, len(columns), together):
        lines += side_by_side(columns[first : first + together], each)
        lines.append(())
    below = [r for r in why if r.topic not in (VALUE, *DRAWN) and (r.evidence or r.topic == READS)]
    lines += why_lines(below, width)
    if is_register(explained):
        lines += [part for line in read_lines(key, details)[1:] for part in wrapped(line, width)]
    return lines


def why_lines(why: Iterable[Reason], width: int) -> list[Line]:
    """Return the sentences of `kvctl why`, each with its evidence and an empty line."""
    lines: list[Line] = []
    for reason in why:
        tone = "accent" if reason.topic in DRAWN else "plain"
        head = "dim" if reason.topic == GRAPH else "head"
        lines += [
            ((line, tone if line.startswith(" ") else head),)
            for line in reason_lines(reason, width)
        ]
        lines.append(())
    return lines


def sameness(explained: m.Explained) -> Line:
    """Say whether all replicas are equal, and which owners did not answer."""
    silent = [show(replica.node) for replica in explained.replicas if replica.state not in ANSWERED]
    contents = {
        (replica.digest, replica.register.record if replica.register is not None else b"")
        for replica in explained.replicas
        if replica.state in ANSWERED
    }
    if len(contents) > 1:
        return (("the replicas differ; hints, reads and repair will make them equal", "warn"),)
    if silent:
        return ((f"{', '.join(silent)} did not answer; the other replicas are equal", "warn"),)
    return ((f"all {len(explained.replicas)} replicas are equal", "good"),)


def replica_lines(
    replica: m.ReplicaState,
    width: int,
    wall_ms: int,
    ballots: DotNames | None = None,
    names: DotNames | None = None,
) -> list[Line]:
    """Describe one replica in a column, with the names that ballots and dots have on the page."""
    record = record_of(replica)
    state = state_of(replica, record, wall_ms)
    lines: list[Line] = [
        ((fit(show(replica.node), width), "head"),),
        ((state, STATE_TONES.get(state, "bad")), (f"  {digest_text(replica.digest)}", "dim")),
    ]
    over = replaced(record or ())
    for version in record or ():
        lines += version_lines(version, width, wall_ms, names)
        if version in over:
            lines.append((("  (replaced by its writer)", "warn"),))
    for line in register_lines(replica.register, ballots):
        lines += [((part, "accent"),) for part in chopped(line.strip(), width)]
    return lines


def version_lines(
    version: Version, width: int, wall_ms: int, names: DotNames | None = None
) -> list[Line]:
    """Describe one version: its dot, its time, its value, and what its writer had seen."""
    at = utc(time_to_wall(version.time))
    names = names or DotNames(dots_in([version]))
    if at and len(at) + 2 > width:
        at = at.partition("T")[2]  # without the date, which matters least
    lines: list[Line] = [
        (),
        ((fit(f"● {names.of(version)}", width), "two"),),
        ((f"  {at or '-'}", "dim"),),
    ]
    if version.value is None:
        lines.append((("  (deleted)", "warn"),))
    elif expired(version, wall_ms):
        lines.append((("  (expired)", "warn"),))
    else:
        text = readable(version.value, version.meta)
        parts = chopped(show(text[: width * VALUE_LINES * 4]), width - 2)
        lines += [(f"  {part}",) for part in parts[:VALUE_LINES]]
        if len(parts) > VALUE_LINES:
            lines.append(((f"  … {len(version.value):,} bytes", "dim"),))
    if seen := seen_by(version):
        lines.append(((f"  has seen {' '.join(names[dot] for dot in seen)}", "dim"),))
    return lines


def chopped(text: str, width: int) -> list[str]:
    """Cut a text into pieces of a given width."""
    text, pieces, piece = clean(text), [], ""
    for char in text:
        if cell_len(piece) + cell_len(char) > width:
            pieces.append(piece)
            piece = ""
        piece += char
    return [*pieces, piece]


def side_by_side(columns: Sequence[Sequence[Line]], each: int) -> list[Line]:
    """Join columns to lines. Text that is too long for its column is cut."""
    lines: list[Line] = []
    for y in range(max(map(len, columns), default=0)):
        line: list[Cell] = []
        for column in columns:
            cells = column[y] if y < len(column) else ()
            room = each
            for cell in cells:
                text = text_of(cell)
                text = text if width_of(text) < room else fit(text, room - 1)
                line.append((text, tone_of(cell)))
                room -= width_of(text)
            line.append(" " * room)
        lines.append(tuple(line))
    return lines


def read_lines(key: bytes, details: KeyDetails) -> list[Line]:
    """Return what a read would answer now, in the words of `kvctl explain`."""
    text = explain_view(key, details.explained, details.q, details.wall_ms).text or ""
    title, *answers = text.rpartition("\n\n")[2].splitlines()  # it is the last paragraph
    return [(), ((title, "head"),), *((line,) for line in answers)]
