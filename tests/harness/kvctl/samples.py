"""What the console is told in tests: samples of three nodes, and answers that stand ready."""

from __future__ import annotations

from collections.abc import Callable

from kvctl.client.blocking import Client
from kvctl.console.model.asker import Answer, Asker
from kvctl.console.model.sample import Sample
from kvctl.console.model.view import ClusterView, advance
from kvnode.protocol.messages import NodeReport
from kvnode.protocol.types import NodeId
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
