"""The scenarios of `kvctl demo tradeoffs`, and what their results must show. Pure.

Promises: all cells have the same cluster, seed and requests, and differ only in their setting and their
condition. Each cell is the text of an ordinary scenario file. Never: has a figure that was not measured.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from kvnode.sim.cases.report import CaseReport

SEED, NODES, REPLICAS = 1, 5, 3
SENT_TO_DEAD = 0.9 / NODES
"""The share of requests that go to a node which is dead for nine of the ten seconds."""


class Variant(NamedTuple):
    """A row or a group of the table, and its lines in the scenario file."""

    name: str
    label: str
    toml: str


SETTINGS = (
    Variant("r1w1", "R=1 W=1", "r = 1\nw = 1"),
    Variant("r2w2", "R=2 W=2", "r = 2\nw = 2"),
    Variant("r1w3", "R=1 W=3", "r = 1\nw = 3"),
    Variant("quorum", "quorum", 'mode = "quorum"'),
    Variant("strong", "strong", 'mode = "strong"\nconditions = false'),
)
CONDITIONS = (
    Variant("calm", "calm", ""),
    Variant(
        "slow",
        "slow links",
        'at = "0s"\nkind = "delay"\nnode = "all"\namount = "40ms"\njitter = "30ms"\nfor = "10s"',
    ),
    Variant("dead", "a dead node", 'at = "1s"\nkind = "kill"\nnode = "n3"\nfor = "9s"'),
    Variant("split", "a split", 'at = "1s"\nkind = "partition"\nfrom = "n1,n2"\nfor = "9s"'),
)


class TradeoffCell(NamedTuple):
    """One setting under one condition."""

    setting: Variant
    condition: Variant

    @property
    def name(self) -> str:
        """Its name as a built-in scenario."""
        return f"tradeoffs-{self.setting.name}-{self.condition.name}"

    @property
    def text(self) -> str:
        """Its scenario file."""
        fault = f"\n[[fault]]\n{self.condition.toml}\n" if self.condition.toml else ""
        return (
            f'about = "{self.setting.label}: {self.condition.label}"\n'
            f"seed = {SEED}\nnodes = {NODES}\nn = {REPLICAS}\nseconds = 10\n\n"
            f"[workload]\n{self.setting.toml}\n"
            "rate = 100\nclients = 50\nkeys = 20\ngets = 50\nputs = 50\ndeletes = 0\nscans = 0\n"
            f'via = "random"\ntimeout = "1s"\n{fault}'
        )


CELLS = {
    cell.name: cell
    for cell in (TradeoffCell(s, condition) for condition in CONDITIONS for s in SETTINGS)
}


class Measured(NamedTuple):
    """The result of one cell."""

    requests: int
    failed: int
    """Requests that were refused, or whose outcome is unknown."""
    reads: int
    stale_reads: int
    get_ms: float
    put_ms: float
    passed: bool
    """Whether the checker found all guarantees kept. In mode `strong` that excludes stale reads."""

    @classmethod
    def of(cls, report: CaseReport) -> Measured:
        """Take the figures from the checker's report."""
        counts = report.judgement
        return cls(
            requests=sum(report.outcomes.values()),
            failed=counts.failed + counts.indeterminate,
            reads=counts.reads,
            stale_reads=counts.stale_reads,
            get_ms=counts.get_ms or 0.0,
            put_ms=counts.put_ms or 0.0,
            passed=report.passed,
        )

    @property
    def stale_share(self) -> float:
        """Of the reads that were answered."""
        return self.stale_reads / max(1, self.reads)

    @property
    def failed_share(self) -> float:
        """Of all requests."""
        return self.failed / max(1, self.requests)


def claims(results: Mapping[str, Measured]) -> dict[str, bool]:
    """What there is to see in the results of all cells, and whether it is there."""

    def of(setting: str, condition: str) -> Measured:
        return results[f"tradeoffs-{setting}-{condition}"]

    overlapping, strict = ("r2w2", "r1w3"), ("quorum", "strong")
    return {
        "With R + W <= N, a read can miss a write: on slow links, R=1 W=1 reads stale values.": (
            of("r1w1", "slow").stale_reads > 0
        ),
        "R + W > N ends stale reads while all owners can be reached, also on slow links.": not any(
            of(setting, condition).stale_reads
            for setting in overlapping
            for condition in ("calm", "slow")
        ),
        "That costs time: on slow links, R=2 reads slower than R=1, and each further W writes slower.": (
            max(of("r1w1", "slow").get_ms, of("r1w3", "slow").get_ms) < of("r2w2", "slow").get_ms
            and of("r1w1", "slow").put_ms < of("r2w2", "slow").put_ms < of("r1w3", "slow").put_ms
        ),
        "In a split, fallback nodes vote in place of owners, so R + W > N reads stale values again.": all(
            of(setting, "split").stale_reads > 0 for setting in overlapping
        ),
        "The modes quorum and strong count only owners, and never read a stale value.": all(
            of(mode, condition.name).passed and not of(mode, condition.name).stale_reads
            for mode in strict
            for condition in CONDITIONS
        ),
        "When all is calm, they take about the same time, because both wait for a majority of owners.": (
            0.8 < of("strong", "calm").get_ms / of("quorum", "calm").get_ms < 1.25
            and 0.8 < of("strong", "calm").put_ms / of("quorum", "calm").put_ms < 1.25
        ),
        "They pay for a split with errors: over 30% of their requests fail, and under 10% with R=2 W=2.": (
            all(of(mode, "split").failed_share > 0.3 for mode in strict)
            and of("r2w2", "split").failed_share < 0.1
        ),
        "W=3 fails in a split too, because one side has only two nodes.": (
            of("r1w3", "split").failed_share > 0.1
        ),
        "One dead node stops no setting. In each, about 18% fail: the requests that go to that node.": all(
            abs(of(setting.name, "dead").failed_share - SENT_TO_DEAD) < 0.02 for setting in SETTINGS
        ),
        "No setting loses an acknowledged write.": all(cell.passed for cell in results.values()),
    }
