"""How nodes and partitions look on every screen: colours, letters, quorums. Pure functions.

Promises: a node has one colour, whoever joins or leaves. Never: shows its letter while there is
colour; gives two members the same letter while there are letters left.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from string import ascii_lowercase, ascii_uppercase, digits

from kvctl.console.model.view import ClusterView
from kvctl.console.widgets.tones import COLOURS, Cell, Line
from kvctl.output import show

LETTERS = ascii_uppercase + ascii_lowercase + digits
OTHER = "·"


def colours(nodes: Sequence[str]) -> dict[str, str]:
    """Node -> its colour. Numbered names decide it, so that it stays when another node leaves. With
    more nodes than colours, none has one.
    """
    if len(nodes) > len(COLOURS):
        return dict.fromkeys(nodes, "plain")
    numbers = [re.search(r"[0-9]{1,9}$", node) for node in nodes]
    places = [(int(number[0]) - 1) % len(COLOURS) for number in numbers if number]
    if len(set(places)) < len(nodes):
        return dict(zip(nodes, COLOURS, strict=False))
    return {node: COLOURS[place] for node, place in zip(nodes, places, strict=True)}


def name_cells(nodes: Sequence[str], *, colour: bool) -> Mapping[str, Cell]:
    """Node -> its name for a table, with the colour or the letter that it has in the pictures."""
    if len(nodes) > len(COLOURS):
        return {node: show(node) for node in nodes}
    if not colour:
        return {node: f"{show(node)} {letter(i)}" for i, node in enumerate(nodes)}
    return {node: (f"{show(node)} ▇▇", tone) for node, tone in colours(nodes).items()}


def letter(index: int) -> str:
    """Return the letter of a member."""
    return LETTERS[index] if 0 <= index < len(LETTERS) else OTHER


def tone(have: int, need: int, of: int) -> str:
    """Return the tone of a partition: complete, incomplete, or without a quorum."""
    return "bad" if have < need else "good" if have >= of else "warn"


def quorum_line(view: ClusterView, partition: int) -> Line:
    """Say how many owners of a partition are live, on which side, and how it stands. These are the
    words of `Quorums.counts`.
    """
    quorums = view.quorums
    if view.ring is None or not quorums.live:
        return ()
    live, need = quorums.live[partition], quorums.need[partition]
    owners = view.ring.owner_ids(partition)
    where = ""
    if quorums.split:
        best = max(quorums.sides, key=lambda side: len(set(side.nodes) & set(owners)))
        where = f" on side {quorums.sides.index(best) + 1}"
    word = "lost" if live < need else "one failure away" if live == need else "safe"
    text = f"{live} of {len(owners)} owners live{where}, a quorum is {need}: "
    return (text, (word, tone(live, need, len(owners))))


def legend(view: ClusterView, width: int, *, colour: bool) -> Line:
    """Explain which colour or letter is which node."""
    spans: list[Cell] = []
    used, tones = 0, colours([row.id for row in view.rows])
    for i, row in enumerate(view.sorted_rows):
        away = "" if row.shown_state == "up" else f" {row.shown_state}"
        text = f" {show(row.id)}{away}  "
        if used + len(text) > width - 5:
            spans.append((f"+{len(view.rows) - i}", "dim"))
            break
        used += len(text) + 1
        spans.append(("▇", tones[row.id]) if colour else letter(view.rows.index(row)))
        spans.append((text, "bad" if row.shown_state == "down" else "warn" if away else "plain"))
    return tuple(spans)
