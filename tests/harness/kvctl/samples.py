"""What the console is told in tests: samples of three nodes, and answers that stand ready."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable

from kvctl.client.admin.history import ClusterHistory
from kvctl.client.blocking import Client
from kvctl.client.errors import Unavailable
from kvctl.console.model.asker import Answer, Asker
from kvctl.console.model.sample import Sample
from kvctl.console.model.view import ClusterView, advance
from kvnode.protocol.messages import NodeReport
from kvnode.protocol.requests import Row, Scanned
from kvnode.protocol.types import NodeId, Version, encode_record
from tests.harness.kvctl.reports import WALL, ring3

RING = ring3()


def look(*reports: NodeReport | None, at_ms: int = WALL, **fields: object) -> Sample:
    """Make a sample of a cluster of three nodes."""
    asked = next((r.id for r in reports if r is not None), NodeId(""))
    return Sample(at_ms=at_ms, asked=asked, reports=reports, **fields)


def seen(*samples: Sample) -> ClusterView:
    """Make the view after these samples."""
    view = ClusterView()
    for sample in samples:
        view = advance(view, sample, RING)
    return view


class Told(Asker):
    """An asker that always returns the same answer."""

    def __init__(self, answer: object) -> None:
        super().__init__(None)
        self._answer = answer

    async def ask(self, question: Callable[[Client], Answer]) -> Answer:
        """Return the answer."""
        return self._answer  # type: ignore[return-value]


class Listing:
    """A client that answers scans of these keys and their siblings, and counts the requests."""

    db = 0

    def __init__(self, pairs, *, one_owner=False):
        self.admin, self.pairs, self.one_owner = self, pairs, one_owner
        self.requests = 0

    def ask(self, kind, make):
        scan = make(1, 1_000)
        self.requests += 1
        if self.one_owner and scan.r != 1:
            raise Unavailable("r=2 cannot be met in partition 1")
        keys = sorted(key for key in self.pairs if key.startswith(scan.prefix))
        rest = keys[bisect_right(keys, scan.after) :]
        rows = tuple(Row(key, self._record(key)) for key in rest[: scan.limit])
        return Scanned(1, rows, rows[-1].key if rows else b"", len(rest) > scan.limit)

    def history(self, *_, **__):
        return ClusterHistory({})

    def _record(self, key):
        values = enumerate(self.pairs[key], 1)
        return encode_record([Version(actor, WALL << 16, {}, value) for actor, value in values])
