"""Verdicts: the result of a run, as JSON and as text.

Promises: the fields are those of docs/cli.md "Faults", for the simulator and for real
clusters. A failed verdict names the command that runs it again. Never: passes a run that could not
be judged.
"""

from __future__ import annotations

from msgspec import Struct

from kvctl.output import Json, escape, key_fields
from kvnode.sim.cases.report import CaseReport
from kvnode.sim.judge.check import DIVERGED, LOST, RESURRECTED, Judgement, Violation

TOLD_MAX = 10


class Verdict(Struct, frozen=True, kw_only=True):
    """A report, with the run that it is about."""

    scenario: str
    report: CaseReport
    nodes: int
    keys: int
    took_s: float
    replay: str
    """The command that runs it again."""
    unmet: tuple[str, ...] = ()
    """The expectations of the scenario that were not met."""
    on: str = "sim"
    left_in: str = ""
    """The directory with the data and logs of a temporary cluster whose run failed."""

    @property
    def seed(self) -> int:
        """The seed of the run."""
        return self.report.seed

    @property
    def judgement(self) -> Judgement:
        """What the checker found."""
        return self.report.judgement

    @property
    def passed(self) -> bool:
        """Whether every promise was kept and every expectation was met."""
        return self.report.passed and not self.unmet

    @property
    def word(self) -> str:
        """`pass` or `fail`."""
        return "pass" if self.passed else "fail"

    def as_json(self) -> dict[str, Json]:
        """The object that docs/cli.md "Faults" defines.

        `acked`, `survivors` and `lost` count writes.
        """
        judged, report = self.judgement, self.report
        claims = LOST | RESURRECTED | DIVERGED
        return {
            "scenario": self.scenario,
            "on": self.on,
            "seed": self.seed,
            "verdict": self.word,
            "took_s": round(self.took_s, 3),
            "ops": judged.operations,
            "acked": judged.acknowledged,
            "indeterminate": judged.indeterminate,
            "failed": judged.failed,
            "survivors": judged.acknowledged - judged.lost,
            "lost": self._told(LOST),
            "resurrected": self._told(RESURRECTED),
            "diverged": self._told(DIVERGED),
            "other": [_told(v) for v in judged.violations if v.claim not in claims],
            "unjudged": judged.unjudged[:TOLD_MAX],
            "unmet": list(self.unmet),
            "stale_reads": judged.stale_reads,
            "max_siblings": judged.max_siblings,
            "linearizable": judged.linearizable,
            "histories": judged.registers,
            "trace_hash": report.trace_hash,
            "healed_s": None if report.healed_ms is None else report.healed_ms / 1000,
            "sim_s": None if report.sim_ms is None else report.sim_ms / 1000,
            "events": report.events,
            "sides": [
                {"nodes": list(s.nodes), "puts": s.puts, "acked": s.acked} for s in report.sides
            ],
            "faults": report.faults,
            "changes": report.changes,
            "pairs": report.pairs,
            "nodes": self.nodes,
            "keys": self.keys,
            "outcomes": report.outcomes,
            "replay": None if self.passed else self.replay,
            "variations": report.variations,
            "reads": judged.reads,
            "get_mean_ms": judged.get_ms,
            "put_mean_ms": judged.put_ms,
        }

    def _told(self, claims: set[str]) -> list[Json]:
        return [_told(v) for v in self.judgement.violations if v.claim in claims]

    def explain(self) -> str:
        """What is wrong, and how to see it again, for people."""
        judged = self.judgement
        lines = [f"{self.scenario}, seed {self.seed}: {len(judged.violations)} violations"]
        lines += [f"  {_heading(v)}: {v.text}" for v in judged.violations[:TOLD_MAX]]
        lines += [f"  not checked: {why}" for why in judged.unjudged[:TOLD_MAX]]
        lines += [f"  expected: {what}" for what in self.unmet]
        lines += [f"  data and logs are in {self.left_in}"] if self.left_in else []
        return "\n".join([*map(escape, lines), f"  again: {self.replay}"])


def _heading(violation: Violation) -> str:
    key = violation.key.decode(errors="backslashreplace")
    return f"check {violation.claim} failed" + (f" for key {key!r}" if key else "")


def _told(violation: Violation) -> Json:
    return {**key_fields(violation.key), "claim": violation.claim, "text": violation.text}
