"""One partition: its owners, the roots of their hash trees, running repairs, and some of its keys.

Promises: roots and keys are fetched when the page opens, and shown with their time; roots that differ
come with the reason and with what will end it. Never: fetches them again by itself: a scan is work
for the nodes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import ClassVar

from msgspec import Struct
from textual.binding import BindingType
from textual.widget import Widget

from kvctl.client.blocking import Client, scan_keys
from kvctl.client.errors import Invalid, KvError
from kvctl.console.actions import Action
from kvctl.console.board import Board
from kvctl.console.keymap import REPAIR_PARTITION, bindings
from kvctl.console.model.view import ClusterView
from kvctl.console.questionpage import AGAIN, QuestionPage
from kvctl.console.text import cells
from kvctl.console.text.figures import clock, size
from kvctl.console.widgets.dialogs import NAME, fact_table
from kvctl.console.widgets.pane import Pane
from kvctl.console.widgets.tones import Line
from kvctl.facts.differences import Why, why_differs
from kvctl.operate.look import look
from kvctl.output import show
from kvnode.protocol.ring import SLOTS, Ring, partition_of

SCAN_MAX = 2_000
KEYS_MAX = 200
FRAME = 5
"""The cells that the frame, its padding and the scroll bar take of a line."""


class PartitionDetails(Struct, frozen=True):
    """What the page has fetched."""

    roots: dict[str, bytes]
    """The root of each owner that answered."""
    keys: tuple[bytes, ...]
    scanned: int
    problem: str = ""
    """Why the scan ended early; empty if it did not."""
    why: Why | None = None
    """Why the roots differ, and what will end that; None if they are equal."""


def fetch_details(client: Client, partition: int) -> PartitionDetails:
    """Fetch the root of each owner, and the keys of this partition among the first of the
    cluster. One owner is enough to name a key, so that this works on both sides of a split.
    """
    cluster = look(client, roots=True)
    ring = cluster.ring
    if partition >= ring.q:  # the cluster was founded anew since the ring was drawn
        raise Invalid(f"the cluster has no partition {partition}: it has {ring.q} partitions")
    roots = {
        str(report.id): root.hash
        for report in cluster.reports
        if report is not None
        for root in report.roots
        if root.partition == partition
    }
    keys: list[bytes] = []
    scanned, problem = 0, ""
    try:
        for item in scan_keys(client, limit=SCAN_MAX, r=1):
            scanned += 1
            if partition_of(item.key, ring.q) == partition and len(keys) < KEYS_MAX:
                keys.append(item.key)
    except KvError as error:
        problem = error.message
    differ = len(_known_roots(ring, partition, roots)) > 1
    why = why_differs(cluster, partition) if differ else None
    return PartitionDetails(
        roots=roots, keys=tuple(keys), scanned=scanned, problem=problem, why=why
    )


class PartitionPage(QuestionPage[PartitionDetails]):
    """One partition."""

    NAME = "partition"
    FOCUS = "#partition"
    BINDINGS: ClassVar[list[BindingType]] = bindings((REPAIR_PARTITION, AGAIN))

    def __init__(self, board: Board, partition: int) -> None:
        super().__init__(board)
        self.partition = partition

    def body(self) -> Iterable[Widget]:
        """One pane."""
        yield Pane(id="partition")

    def on_mount(self) -> None:
        """Set the title."""
        self.query_one("#partition").border_title = f"Partition {self.partition}"
        super().on_mount()

    def question(self, client: Client) -> PartitionDetails:
        """Fetch roots and keys."""
        return fetch_details(client, self.partition)

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show this view of the partition."""
        lines = partition_lines(
            view, self.partition, self.answer, self.answered_ms, self.size.width - FRAME
        )
        self.query_one("#partition", Pane).show(lines)

    def subject(self) -> Action:
        """Return the command that repairs this partition."""
        return Action(("repair", "run", "--partition", str(self.partition)))

    def action_repair(self) -> None:
        """Repair this partition."""
        self.board.act(self.subject())


def partition_lines(
    view: ClusterView, partition: int, details: PartitionDetails | str, answered_ms: int, width: int
) -> list[Line]:
    """Describe a partition. `details` is a text until they are there."""
    ring = view.ring
    if ring is None or partition >= ring.q:
        return [(("the ring has no such partition", "warn"),)]
    slots = SLOTS // ring.q
    roots = details.roots if isinstance(details, PartitionDetails) else None
    lines: list[Line] = [
        (("slots         ", "dim"), f"{partition * slots}..{(partition + 1) * slots - 1}"),
        (("owners since  ", "dim"), f"epoch {ring.since[partition]}"),
        (("quorum        ", "dim"), *cells.quorum_line(view, partition)),
        (),
        *owner_lines(view, ring, partition, roots),
        (),
    ]
    if isinstance(details, str) or roots is None:
        lines.append(((str(details), "dim"),))
    else:
        lines.append((_comparison(ring, partition, roots), (f"   at {clock(answered_ms)}", "dim")))
        if details.why is not None:
            facts = {"why": details.why.text, "ends": details.why.ends}
            lines += fact_table(facts, width - NAME)
    lines += [(), (("RUNNING REPAIRS", "head"),), *_repair_lines(view, partition)]
    if isinstance(details, PartitionDetails):
        lines += [(), *_key_lines(details)]
    return lines


def owner_lines(
    view: ClusterView, ring: Ring, partition: int, roots: dict[str, bytes] | None = None
) -> Iterator[Line]:
    """The owners in their order, with the roots of their hash trees if these are known."""
    side = f"{'SIDE':<6}" if view.quorums.split else ""
    root = "TREE ROOT" if roots is not None else ""
    yield ((f"{'OWNER':<7}{'NODE':<22}{'STATE':<10}{side}{root}", "head"),)
    differ = roots is not None and len(_known_roots(ring, partition, roots)) > 1
    for place, owner in enumerate(ring.owners[partition], 1):
        row = view.rows[owner]
        state = row.shown_state
        yield (
            f"{place:<7}{show(row.id):<22}",
            (f"{state:<10}", "good" if state == "up" else "bad"),
            (f"{row.side or '-':<6}" if side else "", "warn"),
            ("" if roots is None else root_text(roots.get(row.id)), "warn" if differ else "plain"),
        )


def _known_roots(ring: Ring, partition: int, roots: dict[str, bytes]) -> set[bytes]:
    return {roots[node] for node in ring.owner_ids(partition) if node in roots}


def root_text(root: bytes | None) -> str:
    """Return as much of a root as is needed to tell it from others."""
    if root is None:
        return "unknown"
    return root.hex()[:16] if any(root) else "(no keys)"


def _comparison(ring: Ring, partition: int, roots: dict[str, bytes]) -> tuple[str, str]:
    """Say whether all owners hold the same data."""
    if len(_known_roots(ring, partition, roots)) > 1:
        return ("the replicas differ", "warn")
    silent = [show(node) for node in ring.owner_ids(partition) if node not in roots]
    if len(silent) == len(ring.owners[partition]):
        return ("no owner answered, so nobody knows whether the replicas are equal", "warn")
    if silent:
        return (f"{', '.join(silent)} did not answer; the other replicas are equal", "warn")
    return ("all replicas are equal", "good")


def _repair_lines(view: ClusterView, partition: int) -> list[Line]:
    lines: list[Line] = []
    for row in view.rows:
        repair = row.current.repair if row.current is not None else None
        for exchange in repair.active if repair is not None else ():
            if exchange.partition == partition:
                figures = (
                    f"{exchange.nodes_compared} hashes and {exchange.keys_compared} keys compared, "
                    f"{exchange.keys_repaired} keys repaired, {size(exchange.bytes_sent)} sent"
                )
                nodes = f"{show(row.id)} > {show(exchange.peer)}  "
                lines.append((nodes, (f"{exchange.step:<9}", "accent"), figures))
    return lines or [(("none", "dim"),)]


def _key_lines(details: PartitionDetails) -> Iterator[Line]:
    found = f"  {len(details.keys)} among the first {details.scanned} keys of the cluster"
    yield (("KEYS", "head"), (found, "dim"))
    for key in details.keys:
        yield (f"  {show(key)}",)
    if details.problem:
        yield (
            (f"  some keys may be missing, for the search ended early: {details.problem}", "warn"),
        )
