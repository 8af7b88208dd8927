"""The console says why the replicas of a partition differ, what will end that, and when."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from kvctl.client.blocking import Client
from kvctl.console.app import Console
from kvctl.console.model.asker import Answer, Asker
from kvctl.console.model.sample import Sample
from kvctl.console.model.view import ClusterView, advance
from kvctl.console.screens.partition import fetch_details, partition_lines
from kvctl.console.widgets.tones import text_of
from kvnode.protocol.reports import Difference
from tests.harness.kvctl.pilot import Noted, Still, awaited, screen_text
from tests.harness.kvctl.reports import N1, N2, N3, WALL, cluster, exchange, repair, report, roots

WHY = "n3 differs from n1 in partition 0, known for 4s: it did not answer when a key was written"


@pytest.fixture(autouse=True)
def no_keys(monkeypatch):
    monkeypatch.setattr("kvctl.console.screens.partition.scan_keys", lambda client, limit, r: [])


class Differing(Asker):
    """A cluster in which n3 has another root of partition 0, and n1 reports these fields."""

    def __init__(self, **fields: object) -> None:
        super().__init__(None)
        told = cluster(
            report(N1, roots=roots(), **fields),
            report(N2, roots=roots()),
            report(N3, roots=roots(unlike={0: b"other"})),
        )
        sample = Sample(at_ms=WALL, asked=N1, reports=told.reports)
        self.view = advance(ClusterView(), sample, told.ring)
        admin = SimpleNamespace(
            ask_each=lambda *_: {}, status=lambda seconds, roots: told, plan=lambda: None
        )
        self.client = SimpleNamespace(admin=admin)

    async def ask(self, question: Callable[[Client], Answer]) -> Answer:
        """Ask it."""
        return question(self.client)  # type: ignore[arg-type]

    def page(self, partition: int) -> str:
        """The text of the page of a partition."""
        details = fetch_details(self.client, partition)  # type: ignore[arg-type]
        lines = partition_lines(self.view, partition, details, WALL, 120)
        return "\n".join("".join(map(text_of, line)) for line in lines)


def noted(due_ms: int | None, **repairing: object) -> Differing:
    """A cluster in which n1 knows of the difference."""
    why = WHY.partition(": ")[2]
    one = Difference(partition=0, peer=N3, why=why, since_ms=WALL - 4_000, due_ms=due_ms)
    return Differing(needs_repair=1, differences=(one,), repair=repair(**repairing))


@awaited
async def test_the_console_says_why_a_partition_differs_and_when_that_ends() -> None:
    """The overview lists it. Its details and the page of the partition say all of it, in 80 columns."""
    nodes = noted(12_000)
    app = Console(Still(nodes.view), runner=Noted(), asker=nodes)
    async with app.run_test(size=(80, 24)) as pilot:
        assert "replicas may differ" in screen_text(app)
        assert "n1 compares them in 12s" in screen_text(app)
        for keys in (("enter",), ("escape", "2", "enter")):
            await pilot.press(*keys)
            words = " ".join(screen_text(app).replace("│", " ").split())
            assert f"why {WHY} ends n1 compares them in 12s" in words
        assert "Partition 0" in words


@pytest.mark.parametrize(
    ("nodes", "states", "said", "unsaid"),
    [
        (noted(0), "x=", "replicas differ", "nothing is wrong"),
        (noted(0), "=x", "roots of partition", "partition 0"),
        (noted(0), "==", "equal, but not yet confirmed", "differs"),
        (noted(0, paused=True), "x=", "when you resume it", "overdue"),
        (Differing(), "x=", "no node calls that a problem yet", "nothing is wrong"),
    ],
)
@awaited
async def test_the_troubles_agree_with_the_map(
    nodes: Differing, states: str, said: str, unsaid: str
) -> None:
    """The console may compare the roots sooner than the nodes do."""
    states = states.ljust(nodes.view.ring.q, "=")
    view = replace(nodes.view, sample=replace(nodes.view.sample, partition_states=states))
    app = Console(Still(view), runner=Noted(), asker=nodes)
    async with app.run_test(size=(120, 36)):
        assert said in screen_text(app) and unsaid not in screen_text(app)


@pytest.mark.parametrize(
    ("nodes", "ends"),
    [
        (noted(0), "n1 compares them now"),
        (noted(None), "n1 compares them once it can reach n3"),
        (noted(0, active=(exchange(0, N3),)), "n1 is repairing them"),
        (noted(0, paused=True), "repair is paused on n1: kvctl repair resume"),
        (Differing(), "a write is under way, or they notice it within seconds"),
    ],
)
def test_the_page_of_a_partition_says_what_the_end_waits_for(nodes: Differing, ends: str) -> None:
    """It does so also before a node has noticed the difference, and only where there is one."""
    assert f"ends    {ends}" in nodes.page(0)
    assert "all replicas are equal" in nodes.page(1)
    assert "ends " not in nodes.page(1)
