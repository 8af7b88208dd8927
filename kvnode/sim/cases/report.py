"""The report on one run of a case, simulated or real."""

from __future__ import annotations

from msgspec import Struct

from kvnode.sim.cases.sides import PartitionSide
from kvnode.sim.judge.check import Judgement


class CaseReport(Struct, frozen=True, kw_only=True):
    """How a run of a case ended."""

    seed: int
    judgement: Judgement
    outcomes: dict[str, int]
    """Outcome -> how many operations had it."""
    faults: dict[str, int]
    """Kind -> how many faults of it were carried out."""
    changes: dict[str, int] = {}
    """Kind -> how many changes of the cluster's shape were committed."""
    pairs: dict[str, int] = {}
    """A pair of features -> how often the two met on one key."""
    variations: dict[str, int] = {}
    """How often each of `variations.py` has happened."""
    sides: list[PartitionSide] = []
    """Both sides of each partition."""
    healed_ms: int | None = None
    """Time from the moment all was mended until all owners held the same; null if they never did.
    """
    trace_hash: str | None = None
    events: int | None = None
    sim_ms: int | None = None
    """These three are known of simulated runs only."""

    @property
    def passed(self) -> bool:
        """Whether every promise was kept."""
        return self.judgement.passed

    @property
    def claims(self) -> set[str]:
        """The claims that were broken."""
        return {violation.claim for violation in self.judgement.violations}
