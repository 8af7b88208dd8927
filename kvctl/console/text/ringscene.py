"""What the drawn ring shows, as values: its nodes, the way of a key, the moves. Pure.

Promises: owners and fallbacks are those that the nodes compute, in their order. Never: knows where
anything is drawn: that is `ringpicture.py`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import cached_property
from typing import NamedTuple

from kvctl.console.model.view import ClusterView
from kvctl.console.text import cells
from kvctl.console.text.figures import count
from kvctl.console.text.ringlinks import link_legend
from kvctl.console.widgets.tones import COLOURS, Line, fit, text_of, width_of
from kvctl.facts.health import DOWN, UP
from kvctl.facts.shape import transfers
from kvctl.output import natural_key, show
from kvnode.protocol.ring import SLOTS, Ring, hash_slot, partition_of

DOZEN = len(COLOURS)
"""With more nodes than colours, one node is shown against the rest."""
NAMED_MAX = 7
"""How many nodes of a larger cluster are drawn by name."""
FALLBACKS_MAX = 2
"""How many fallbacks are shown beyond those that stand in."""
OWNER, STANDS_IN, FALLBACK, OUT = "owner", "stands in", "fallback", "out"
STAGED = "staged"


class Stop(NamedTuple):
    """A node on the way of a write."""

    node: str
    role: str
    """`owner`; `out` for an owner out of reach; `stands in` for it; `fallback` if not needed."""
    words: str

    def phrase(self, hint: str) -> str:
        """Its words; after `hint` where they name the owner that it stands in for."""
        named = self.role == STANDS_IN and self.words != STANDS_IN
        return f"{hint} {self.words}" if named else self.words


class RingScene:
    """One view of the cluster, and what the user has chosen in it."""

    def __init__(
        self,
        view: ClusterView,
        ring: Ring,
        *,
        key: bytes = b"",
        partition: int | None = None,
        selected: str = "",
        plan: Ring | None = None,
        strong: bool = False,
        hot: Mapping[int, float] | None = None,
        marked: str = "",
    ) -> None:
        """`key`, or else `partition`, is marked. `plan` is the ring that a commit would make. A
        `strong` key has no fallbacks. `hot` has the share of the traffic of each hot partition.
        The `marked` node has a pointer; the `selected` one also has its arcs shown against the rest.
        """
        self.strong = strong
        self.hot = {p: share for p, share in (hot or {}).items() if p < ring.q}
        self.view, self.ring, self.key = view, ring, key
        self.partition = partition_of(key, ring.q) if key else partition
        self.sickness = view.quorums.sickness
        self.staged = plan is not None
        self._next = plan or ring
        self.nodes: list[str] = list(
            dict.fromkeys(member.id for member in (*ring.members, *self._next.members))
        )
        self.index = {node: i for i, node in enumerate(self.nodes)}
        self.large = len(self.nodes) > DOZEN
        selected = selected or (marked if self.large else "")
        self.selected = selected if selected in self.index else self.nodes[0] * self.large
        self.marked = marked or self.selected
        self.rows = {str(row.id): row for row in view.rows}
        self.samples: dict[tuple[int, int], list[int]] = {}
        """(partitions, arcs) -> the partition that each arc has shown. The next scene takes it over."""

    @cached_property
    def live(self) -> frozenset[str]:
        """The members that answer, or that others still see."""
        return frozenset(node for node, row in self.rows.items() if row.fresh or row.state == UP)

    @cached_property
    def takers(self) -> dict[int, str]:
        """Partition -> the node that gets a replica of it, by the plan or by pending moves."""
        return {each.partition: each.taker for each in transfers(self._next) if each.taker}

    @cached_property
    def named(self) -> list[str]:
        """The nodes that are drawn by name: all, or in a large cluster those that matter now."""
        if not self.large:
            return sorted(self.nodes, key=natural_key)
        way = [stop.node for stop in self.way(self.live) if stop.role != FALLBACK]
        troubled = [node for node, row in self.rows.items() if row.troubled]
        troubled += [end for link in self.sickness.links for end in link.ends]
        first = list(dict.fromkeys((self.selected, *way, *troubled)))[:NAMED_MAX]
        return sorted(first, key=natural_key)

    @cached_property
    def _colours(self) -> dict[str, str]:
        return cells.colours(self.nodes)

    def colour(self, node: str) -> str:
        """The tone of a node."""
        if self.large:
            return COLOURS[0] if node == self.selected else "dim"
        return self._colours.get(node, COLOURS[0])

    def letter(self, node: str) -> str:
        """The letter that stands for a node where there is no colour."""
        return cells.letter(self.index[node])

    def state(self, node: str) -> tuple[str, str]:
        """The health of a node in a word, and its tone."""
        row = self.rows.get(node)
        if row is None:
            return STAGED, "accent"
        if row.shown_state != UP:
            return row.shown_state, "bad" if row.state == DOWN else "warn"
        if row.sickness:
            return row.sickness, "warn"
        report = row.current
        if report is not None and report.member != "normal":
            return report.member, "accent"
        return ("recovering", "warn") if report is not None and report.recovering else (UP, "good")

    def gains(self, node: str) -> int:
        """How many partitions a node takes in the move."""
        return sum(taker == node for taker in self.takers.values())

    def hints(self, node: str) -> str:
        """The hints that wait for a node, or else those that it keeps; empty if there are none."""
        row = self.rows.get(node)
        if row is None or not (row.hints_for_it or row.point.hints):
            return ""
        if row.hints_for_it > row.point.hints:
            return f"{count(row.hints_for_it)} to come"
        return f"{count(row.point.hints)} hint{'s' * (row.point.hints != 1)}"

    def way(self, reach: Collection[str]) -> list[Stop]:
        """Where a write to the marked partition goes in mode `eventual`, if these nodes can be
        reached: to its owners, and for each that is out to the next fallback.
        """
        if self.partition is None:
            return []
        ring, owners = self.ring, self.ring.owner_ids(self.partition)
        stops = [
            Stop(node, OWNER if node in reach else OUT, f"owner {place}")
            for place, node in enumerate(owners, 1)
        ]
        if self.strong:
            return stops
        gained = [ring.step(move).gained for move in ring.moves if move.partition == self.partition]
        holders = (*owners, *(node for node in gained if node is not None))
        spare = [node for node in ring.fallbacks(self.partition, holders) if node in reach]
        out = [node for node in owners if node not in reach]
        # With several owners out, it depends on the coordinator who keeps the hint for whom.
        words = f"for {show(out[0])}" if len(out) == 1 else STANDS_IN
        stops += [Stop(node, STANDS_IN, words) for node in spare[: len(out)]]
        return stops + [
            Stop(node, FALLBACK, FALLBACK) for node in spare[len(out) :][:FALLBACKS_MAX]
        ]


def way_lines(scene: RingScene) -> list[Line]:
    """Explain the marked key or partition, from its hash to its nodes, in a narrow column."""
    assert scene.partition is not None
    lines: list[Line] = []
    slots = SLOTS // scene.ring.q
    if scene.key:
        lines += [
            ((show(scene.key), "head"),),
            (("  ↓ CRC16 of the key", "dim"),),
            (f"slot {hash_slot(scene.key):,}", (f" of {SLOTS:,}", "dim")),
            ((f"  ↓ {slots:,} slots a partition", "dim"),),
        ]
    lines += [
        (f"partition {scene.partition}", (f" of {scene.ring.q}", "dim")),
        (("  ↓ strong: its owners only" if scene.strong else "  ↓ its preference list", "dim"),),
    ]
    for stop in scene.way(scene.live):
        words = stop.phrase("keeps a hint")
        state, tone = scene.state(stop.node)
        lines.append(
            (
                (f" {show(stop.node)} ", f"ground on {scene.colour(stop.node)}"),
                (f" {words} ", "dim" if stop.role == FALLBACK else "plain"),
                ("" if state == UP else state, tone),
            )
        )
    return lines


def way_line(scene: RingScene, width: int) -> Line:
    """The same as `way_lines`, in one line. Where it is narrow, the owners are kept longest."""
    stops = scene.way(scene.live)
    owners = " ".join(show(s.node) for s in stops if s.role in (OWNER, OUT))
    spare = " ".join(show(s.node) for s in stops if s.role in (STANDS_IN, FALLBACK))
    key: Line = ((show(scene.key), "head"), " → ") if scene.key else ()
    slot = f"slot {hash_slot(scene.key)} → " if scene.key else ""
    partition, nodes = f"partition {scene.partition} → ", f"owners {owners}"
    rest = (f", then {spare}" if spare else "", "dim")
    forms: list[Line] = [
        (*key, slot, partition, nodes, rest),
        (*key, partition, nodes, rest),
        (*(key or (partition,)), nodes, rest),
        (*(key or (partition,)), nodes),
    ]
    return next((f for f in forms if width_of("".join(map(text_of, f))) <= width), forms[-1])


def title_of(scene: RingScene) -> str:
    """The title of the drawn ring: whose arcs stand out, what moves, and what is lost."""
    parts = [f"{show(scene.selected)} against the rest" if scene.selected else "Ring"]
    if scene.view.quorums.split:
        parts.append(f"{len(scene.view.quorums.sides)} sides")
    if scene.view.quorums.lost:
        parts.append(f"{count(scene.view.quorums.lost)} without a quorum")
    if scene.takers:
        verb = "to move:" if scene.staged else "moving"
        copies = sum(map(len, scene.ring.owners))
        parts.append(f"{verb} {count(len(scene.takers))} of {count(copies)} copies (⠶⠶)")
    if scene.hot and len(parts) == 1:
        parts.append(
            "hot: " + ", ".join(f"p{p} {share:.0%}" for p, share in [*scene.hot.items()][:3])
        )
    return " · ".join(parts)


def legend_lines(scene: RingScene) -> list[Line]:
    """What the marks mean that the ring has now."""
    first = scene.nodes[0] if scene.partition is None else scene.ring.owner_ids(scene.partition)[0]
    view, colour = scene.view, scene.colour(scene.selected or first)
    marks = [("██", colour, "an arc of its first owner")]
    if scene.selected:
        colour = colour if scene.selected in scene.live else "bad"
        marks = [
            ("██", colour, "it is the first owner"),
            ("▓▓", f"{colour}/45", "it is another owner"),
        ]
    if len(scene.live) < len(scene.rows) or view.quorums.split:
        marks.append(("░░", "faint", "that node is unreachable"))
    if view.quorums.lost or view.quorums.split:
        marks.insert(0, ("██", "red", "thick: no quorum here"))
    if scene.takers:
        marks.append(
            ("⠶⠶", scene.colour(next(iter(scene.takers.values()))), "outside: a copy moves")
        )
    if scene.hot:
        marks.append(("▲ ", "warn", "hot: A shows its keys"))
    hints = () if scene.sickness else view.hints
    reachable = {held.hints.reachable for held in hints if held.hints.count}
    marks += [("⠂⠂", "warn", "hints wait for an owner")] * (
        False in reachable and not view.quorums.split and scene.partition is None
    )
    marks += [("●●", "plain", "hints on their way")] * (True in reachable)
    lines: list[Line] = [((mark, tone), (f" {words}", "dim")) for mark, tone, words in marks]
    return [*link_legend(scene.sickness), *lines]


def share_lines(scene: RingScene, width: int) -> list[Line]:
    """A bar for each named node: the partitions of which it is the first owner, and another one."""
    rows = [scene.rows[node] for node in scene.named if node in scene.rows]
    gains = {row.id: f" +{scene.gains(row.id):,}" for row in rows if scene.gains(row.id)}
    room = max(4, width - 14 - max(map(len, gains.values()), default=0))
    most = max(1, *(row.partitions for row in rows), 0)
    lines: list[Line] = [(("partitions: ━ first, ─ others", "dim"),)]
    for row in rows:
        first, owned = (round(number * room / most) for number in (row.primaries, row.partitions))
        tone = scene.colour(row.id)
        bars = (("━" * first, tone), ("─" * (owned - first), tone))
        figures = f"{row.partitions:>{room - owned + 6},}", (gains.get(row.id, ""), "accent")
        lines.append((fit(show(row.id), 8), *bars, *figures))
    return lines
