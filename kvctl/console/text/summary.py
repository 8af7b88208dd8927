"""A whole recording in figures: how long the cluster was available, which nodes were down, which
faults were active. Pure functions.

Promises: times are sums of the gaps between samples, and time without data is counted on its own.
Never: gives an average where the worst value matters.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from kvctl.console.model.recording import Recording
from kvctl.console.model.troubles import availability_of
from kvctl.console.model.view import ClusterView, Point, Window, advance, fault_name
from kvctl.facts.happenings import identity
from kvctl.facts.health import DOWN
from kvctl.output import Object, utc
from kvnode.protocol.requests import Event

GAP_MS_MAX = 5_000
"""A longer gap between two samples counts as time without data."""
EVENTS_MAX = 500
MOMENTS_MAX = 8
BEFORE_END_MS = 1_500
NEAR_MS = 3_000
"""Moments that are so close share one picture."""
NOISE = ("heard", "avoided")


class NodeTime(Struct):
    """How long a node was away, and its worst figures."""

    node: str
    down_ms: int = 0
    silent_ms: int = 0
    hints_most: int = 0
    p99_worst_ms: float | None = None


class Span(Struct):
    """A time during which the availability did not change."""

    word: str
    since_ms: int
    until_ms: int


class Summary(Struct, kw_only=True):
    """The figures of a recording."""

    cluster: str = ""
    notice: str = ""
    since_ms: int = 0
    until_ms: int = 0
    samples: int = 0
    spans: list[Span] = []
    nodes: dict[str, NodeTime] = {}
    windows: tuple[Window, ...] = ()
    points: list[Point] = []
    events: list[Event] = []
    errors: float = 0.0
    """Failed requests, as far as nodes reported them."""
    requests: float = 0.0

    def times(self) -> dict[str, int]:
        """For each availability word, how long it lasted in ms."""
        found: dict[str, int] = {}
        for span in self.spans:
            found[span.word] = found.get(span.word, 0) + span.until_ms - span.since_ms
        return found

    def moments(self) -> list[tuple[int, str]]:
        """The times that are worth a picture, each with its reason: late in the longest faults
        and changes of availability, when their effect is largest, and the end.
        """
        periods = [
            (w.since_ms, w.until_ms or self.until_ms, f"{fault_name(w.kind)} {w.target}")
            for w in self.windows
        ]
        periods += [(s.since_ms, s.until_ms, s.word) for s in self.spans[1:-1]]
        longest = sorted(periods, key=lambda period: period[0] - period[1])[:MOMENTS_MAX]
        reasons = {self.until_ms: ["the end of the recording"]}
        for since, until, reason in longest:
            late = max(since, until - BEFORE_END_MS)
            shared = (at for at in reasons if since <= at <= until and abs(at - late) <= NEAR_MS)
            reasons.setdefault(next(shared, late), []).append(reason)
        return [(at_ms, "; ".join(reasons[at_ms])) for at_ms in sorted(reasons)]

    def json(self) -> Object:
        """Return the summary for programs."""
        known = [p for p in self.points if p.p99_ms is not None]
        return {
            "cluster": self.cluster,
            "notice": self.notice or None,
            "since": utc(self.since_ms),
            "until": utc(self.until_ms),
            "samples": self.samples,
            "verdicts_s": {word: round(ms / 1000, 1) for word, ms in self.times().items()},
            "requests": round(self.requests),
            "errors": round(self.errors),
            "p99_worst_ms": max((p.p99_ms for p in known if p.p99_ms is not None), default=None),
            "hints_most": max((p.hints for p in self.points if p.hints is not None), default=None),
            "least_served": min(
                (p.served for p in self.points if p.served is not None), default=None
            ),
            "faults": [
                {
                    "id": w.id,
                    "kind": w.kind,
                    "target": w.target,
                    "since": utc(w.since_ms),
                    "until": utc(w.until_ms),
                }
                for w in self.windows
            ],
            "nodes": [
                {
                    "node": n.node,
                    "down_s": n.down_ms / 1000,
                    "silent_s": n.silent_ms / 1000,
                    "hints_most": n.hints_most,
                    "p99_worst_ms": n.p99_worst_ms,
                }
                for n in self.nodes.values()
            ],
        }


def summarise(recording: Recording) -> Summary:
    """Read a recording from start to end and sum it up."""
    found = Summary(
        notice=recording.notice,
        samples=len(recording),
        since_ms=recording.at_ms(0),
        until_ms=recording.at_ms(len(recording) - 1),
    )
    view = ClusterView()
    windows: dict[tuple[str, int], Window] = {}
    events: dict[tuple[str, int, int | str], Event] = {}
    for i in range(len(recording)):
        before = view.at_ms or recording.at_ms(0)
        view = advance(view, *recording.read(i))
        gap = view.at_ms - before
        _take(found, view, gap if 0 <= gap <= GAP_MS_MAX else 0, before)
        windows |= {(w.id, w.since_ms): w for w in view.windows}
        events |= {identity(e): e for e in view.sample.events if e.kind not in NOISE}
    found.windows = tuple(sorted(windows.values(), key=lambda w: w.since_ms))
    found.events = sorted(events.values(), key=lambda e: (e.wall_ms, e.node, e.number))[:EVENTS_MAX]
    found.cluster = view.ring.cluster if view.ring is not None else ""
    return found


def _take(found: Summary, view: ClusterView, gap_ms: int, before_ms: int) -> None:
    """Add one sample, and the time since the last one."""
    point = view.point
    found.points.append(point)
    word = availability_of(view).word
    since = before_ms if gap_ms else view.at_ms
    last = found.spans[-1] if found.spans else None
    if last is not None and last.word == word and last.until_ms == since:
        last.until_ms = view.at_ms
    else:
        found.spans.append(Span(word, since, view.at_ms))
    found.requests += (point.ops_s or 0) * gap_ms / 1000
    found.errors += (point.errors_s or 0) * gap_ms / 1000
    for row in view.rows:
        node = found.nodes.setdefault(row.id, NodeTime(row.id))
        node.down_ms += gap_ms if row.state == DOWN else 0
        node.silent_ms += gap_ms if not row.fresh else 0
        node.hints_most = max(node.hints_most, row.point.hints)
        if row.point.p99_ms is not None:
            node.p99_worst_ms = max(node.p99_worst_ms or 0.0, row.point.p99_ms)


def thinned(points: Sequence[Point], most: int) -> list[Point]:
    """Return at most `most` points. Each group is represented by its point with the worst latency."""
    if len(points) <= most:
        return list(points)
    size = -(-len(points) // most)
    groups = (points[i : i + size] for i in range(0, len(points), size))
    return [max(group, key=lambda p: (p.p99_ms or 0.0, p.hints or 0)) for group in groups]
