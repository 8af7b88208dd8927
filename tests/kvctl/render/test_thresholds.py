"""The thresholds that `kvctl check` and the console share."""

from __future__ import annotations

import pytest

from kvctl.console.model.sample import Sample
from kvctl.console.model.troubles import troubles_of
from kvctl.console.model.view import ClusterView, advance
from kvctl.facts.rules import findings
from kvctl.facts.thresholds import CLOCK_WARN_MS, DISK_WARN_BYTES
from kvnode.protocol.reports import OversizedView
from tests.harness.kvctl.reports import N1, N2, N3, WALL, cluster, report, ring3


@pytest.mark.parametrize(
    ("changed", "rule", "warns"),
    [
        ({"wall_ms": WALL + CLOCK_WARN_MS}, "clock skew", False),
        ({"wall_ms": WALL + CLOCK_WARN_MS + 1}, "clock skew", True),
        ({"disk_free_bytes": DISK_WARN_BYTES}, "disk", False),
        ({"disk_free_bytes": DISK_WARN_BYTES - 1}, "disk", True),
        ({"oversized": ()}, "sizes", False),
        ({"oversized": (OversizedView(b"page:", 3, WALL),)}, "sizes", True),
    ],
)
def test_the_console_and_check_warn_of_the_same_cluster(
    changed: dict[str, int], rule: str, warns: bool
) -> None:
    """An operator who sees a warning in one of them finds it in the other one."""
    reports = (report(N1), report(N2), report(N3, **changed))
    view = advance(ClusterView(), Sample(at_ms=WALL, asked=N1, reports=reports), ring3())

    by_rule = {finding.rule: finding.state for finding in findings(cluster(*reports))}
    troubles = {found.key for found in troubles_of(view, WALL)}

    assert (by_rule[rule] == "WARN") == warns
    assert (rule in troubles) == warns


@pytest.mark.parametrize(
    ("ahead_ms", "told"),
    [
        ((0, 90_000, 0), "n2 is 1m30s ahead; "),
        ((-5_000, 0, 300), "n1 is 5s behind; "),
        ((-9_000, 0, 9_000), "the clocks are"),
        ((0, 9_000), "the clocks"),
    ],
)
def test_a_wrong_clock_is_named_if_most_clocks_agree(ahead_ms, told):
    reports = [report(n, wall_ms=WALL + ms) for n, ms in zip((N1, N2, N3), ahead_ms, strict=False)]
    (found,) = (each for each in findings(cluster(*reports)) if each.rule == "clock skew")
    assert found.state != "OK" and found.detail.startswith(told)


@pytest.mark.parametrize(
    ("ahead_ms", "what"),
    [((0, -4_990, 0), "n2's clock is 5s behind"), ((-9_000, 0, 9_000), "the clocks differ")],
)
def test_the_console_names_the_wrong_clock_in_its_headline(ahead_ms, what):
    reports = [report(n, wall_ms=WALL + ms) for n, ms in zip((N1, N2, N3), ahead_ms, strict=True)]
    view = advance(ClusterView(), Sample(at_ms=WALL, asked=N1, reports=tuple(reports)), ring3())
    assert [each.what for each in troubles_of(view, WALL)] == [what]
