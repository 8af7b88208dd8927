"""What a verdict claims of requests, against what became of them. For simulated and real nodes."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

WORKS, FAILS, NO_CLAIM = "works", "fails", "no claim"
FAILING_SHARE_MAX = 0.03
"""Where requests are said to work, nearly all must. Of five nodes, three share a tenth of the keys."""
JUDGED_MIN = 3
"""Fewer requests say nothing of what most of them meet."""


class Outcome(NamedTuple):
    """One request."""

    kind: str
    claim: str
    partition: int
    error: str | None


def false_claims(outcomes: Iterable[Outcome]) -> Iterator[str]:
    """Nearly all requests must succeed where the verdict says so, and most must fail where it says lost."""
    groups = defaultdict(list)
    for outcome in outcomes:
        groups[outcome.kind, outcome.claim].append(outcome)
    for (kind, claim), group in groups.items():
        failed = [outcome for outcome in group if outcome.error]
        if claim == WORKS and len(failed) > max(1, FAILING_SHARE_MAX * len(group)):
            partitions = sorted({outcome.partition for outcome in failed})
            yield (
                f"{kind} is said to work, and {len(failed)} of {len(group)} fail, "
                f"in the partitions {partitions}: {failed[0].error}"
            )
        if claim == FAILS and len(group) >= JUDGED_MIN and 2 * len(failed) <= len(group):
            yield f"{kind} is said to fail, and {len(group) - len(failed)} of {len(group)} succeed"


def claim_counts(outcomes: Iterable[Outcome]) -> Counter[str]:
    """How many requests met each claim."""
    return Counter(f"requests: {outcome.claim}" for outcome in outcomes)
