"""A made-up history for the console: n3's disk is slow in its last minute, and earlier no node ran for one."""

from functools import cache
from types import SimpleNamespace

from msgspec.structs import replace

from kvctl.client.admin.history import ClusterHistory, NodeHistory
from kvctl.console.model.asker import Asker
from kvctl.facts.diagnosis.causes import Diagnosis, notes
from kvnode.protocol.measurements import LinkFigures, NodeSample, Timing

NODES = "n1", "n2", "n3"


@cache
def history_until(end_ms):
    def sample(node, ago_s):
        sync_ms = 150 if node == "n3" and ago_s <= 60 else 2
        since_ms = end_ms // 2_000 * 2_000 - ago_s * 1_000
        return NodeSample(
            since_ms=since_ms,
            until_ms=since_ms + 2_000,
            syncs=Timing(10, 10 * sync_ms, sync_ms, sync_ms),
            requests=100,
            latency={36: 100},
            links=tuple(
                LinkFigures(peer, 8, Timing(8, 4, 1), 0.3) for peer in NODES if peer != node
            ),
        )

    ages = [ago_s for ago_s in range(400, 0, -2) if not 150 < ago_s <= 210]
    samples = {node: tuple(sample(node, ago_s) for ago_s in ages) for node in NODES}
    return ClusterHistory(
        {node: NodeHistory(wall_ms=end_ms, step_s=2, samples=samples[node]) for node in NODES}
    )


def diagnosed(view):
    """The view with the findings in that history."""
    found = notes(history_until(view.at_ms))
    return replace(view, diagnosis=Diagnosis(view.at_ms - 400_000, view.at_ms, found, []))


class HistoryAsker(Asker):
    """Answers with that history, and notes the periods that were asked for."""

    def __init__(self, end_ms):
        super().__init__(object())
        self.end_ms = end_ms
        self.asked = []

    def history(self, since_ms, until_ms, **_):
        self.asked.append((since_ms - self.end_ms, until_ms - self.end_ms))
        return history_until(self.end_ms)

    async def ask(self, question):
        return question(SimpleNamespace(admin=self))
