"""The checker: given what clients were told and what the disks hold in the end, was every promise
kept?

Promises: it is a pure function, for simulated and real clusters. Each violation names a claim, a
key, and the versions that it is about. It takes time near linear in the operations. What could not
be judged is reported, and does not pass. Never: merges records with the code that it judges.

    claims      one_dot_one_value   no_invention    past_is_given     no_lost_write
                told_is_durable     deletes_stay    overwritten_stays   siblings_are_concurrent
    visibility  quorum_reads_see    read_your_writes    monotonic_reads    deletes_are_seen
    here        merge_is_read       a read of all owners, once all is quiet, shows just the merge of their disks
                replicas_agree      once all is mended and hints and exchanges have run, all owners hold the same

`deletes_stay`, `overwritten_stays`, `merge_is_read` and `replicas_agree` are about the end of a
run, and need `last_reads`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import islice
from typing import NamedTuple

from msgspec import Struct

from kvnode.protocol.types import Record
from kvnode.sim.judge import claims, visibility
from kvnode.sim.judge.history import Fate, Op, dot_of
from kvnode.sim.judge.story import KeyStory, Replicas

TEXTS_MAX = 20
"""Violations reported for one claim and key. A broken store breaks a claim everywhere, and to list
all would take quadratic time."""
NOTHING_WRITTEN = "no write was acknowledged, so there is nothing to check"
LOST, RESURRECTED, DIVERGED = (
    {"no_lost_write"},
    {"deletes_stay", "deletes_are_seen", "overwritten_stays"},
    {"replicas_agree"},
)


class Violation(NamedTuple):
    """A promise that was not kept."""

    claim: str
    key: bytes
    text: str


class Judgement(Struct, frozen=True, kw_only=True):
    """The verdict on a history."""

    violations: list[Violation] = []
    unjudged: list[str] = []
    """What could not be judged, and why. Such a history does not pass."""
    operations: int = 0
    acknowledged: int = 0
    """Writes that were acknowledged."""
    indeterminate: int = 0
    """Writes of which nobody can say whether they were done."""
    failed: int = 0
    """Writes that were refused and never done, and reads without an answer."""
    lost: int = 0
    """Acknowledged writes that are gone and should not be."""
    stale_reads: int = 0
    max_siblings: int = 0
    linearizable: bool | None = None
    """The verdict on mode `strong`; None where it was not judged."""
    registers: int = 0
    """Registers whose histories were judged."""
    reads: int = 0
    """Gets of native clients that were answered."""
    get_ms: float | None = None
    put_ms: float | None = None
    """The mean latency of native gets and writes that succeeded."""

    @property
    def passed(self) -> bool:
        """Whether every promise was kept, and every one was judged."""
        return not self.violations and not self.unjudged and self.linearizable is not False


def combined(parts: Sequence[Judgement]) -> Judgement:
    """The verdict on several histories together."""
    unjudged = [text for part in parts for text in part.unjudged]
    ordered = [part.linearizable for part in parts if part.linearizable is not None]
    undecided = all(ordered) and (unjudged or not ordered)
    return Judgement(
        violations=[violation for part in parts for violation in part.violations],
        unjudged=unjudged,
        operations=sum(part.operations for part in parts),
        acknowledged=sum(part.acknowledged for part in parts),
        indeterminate=sum(part.indeterminate for part in parts),
        failed=sum(part.failed for part in parts),
        lost=sum(part.lost for part in parts),
        stale_reads=sum(part.stale_reads for part in parts),
        max_siblings=max((part.max_siblings for part in parts), default=0),
        linearizable=None if undecided else all(ordered),
        registers=sum(part.registers for part in parts),
        reads=sum(part.reads for part in parts),
        get_ms=max((part.get_ms for part in parts if part.get_ms is not None), default=None),
        put_ms=max((part.put_ms for part in parts if part.put_ms is not None), default=None),
    )


def check(
    history: Sequence[Op],
    final: Mapping[bytes, Replicas],
    last_reads: Mapping[bytes, Record] | None = None,
    *,
    disks_lost: bool = False,
) -> list[Violation]:
    """Every violation in a history. `last_reads` is what a read of all owners showed once all was
    quiet.

    `disks_lost` says that disks were lost, one at a time. Then a version that was shown but never
    acknowledged may be gone with the only disk that had it, and an owner may have lost a write that
    it had just acknowledged.
    """
    return judge(history, final, last_reads or {}, disks_lost=disks_lost).violations


def judge(
    history: Sequence[Op],
    final: Mapping[bytes, Replicas],
    last_reads: Mapping[bytes, Record],
    *,
    disks_lost: bool = False,
    asked: int = 0,
    silent: int = 0,
    needs_writes: bool = True,
) -> Judgement:
    """The verdict on a whole run.

    `asked` is the number of operations; a scan is one, but many reads. `silent` is the number of
    reads and scans without an answer, which a history does not contain.
    """
    found: list[Violation] = []
    stale = siblings = 0
    unjudged = []
    by_key: dict[bytes, list[Op]] = {key: [] for key in final}
    for op in history:
        by_key.setdefault(op.key, []).append(op)
    for key, ops in sorted(by_key.items()):
        shown = last_reads.get(key, ())
        story = KeyStory(key, ops, final.get(key, {}), shown, disks_lost=disks_lost)
        if story.key not in last_reads:
            unjudged.append(f"{story.key!r} could not be read at the end")
        found += _violations(story, was_read=key in last_reads)
        stale += visibility.stale_reads(story)
        siblings = max([siblings, *(_live(op.shown) for op in story.reads)])
    writes = [op for op in history if not op.reads]
    acknowledged = sum(op.outcome is Fate.OK for op in writes)
    if needs_writes and writes and not acknowledged:
        unjudged.append(NOTHING_WRITTEN)
    return Judgement(
        violations=found,
        unjudged=unjudged,
        operations=asked or len(history),
        acknowledged=acknowledged,
        indeterminate=sum(op.outcome is Fate.UNKNOWN for op in history),
        failed=sum(op.outcome is Fate.FAILED for op in history) + silent,
        lost=sum(violation.claim in LOST for violation in found),
        stale_reads=stale,
        max_siblings=siblings,
    )


def _violations(story: KeyStory, *, was_read: bool) -> Iterator[Violation]:
    for name, claim in (CLAIMS | IN_THE_END if was_read else CLAIMS).items():
        yield from (Violation(name, story.key, text) for text in islice(claim(story), TEXTS_MAX))


def _live(record: Record) -> int:
    return sum(version.value is not None for version in record)


def _merge_is_read(story: KeyStory) -> Iterator[str]:
    dots = {dot_of(version) for version in story.last_shown}
    if dots != story.final:
        yield f"all owners together hold {sorted(story.final)}, a read of all showed {sorted(dots)}"


def _replicas_agree(story: KeyStory) -> Iterator[str]:
    held = {
        owner: {dot_of(version) for version in record} for owner, record in story.replicas.items()
    }
    if any(dots != story.final for dots in held.values()):
        yield (
            f"its owners hold different versions: "
            f"{ {owner: sorted(dots) for owner, dots in held.items()} }"
        )


Claim = Callable[[KeyStory], Iterator[str]]
CLAIMS: dict[str, Claim] = {
    claim.__name__: claim
    for claim in (
        claims.one_dot_one_value,
        claims.no_invention,
        claims.past_is_given,
        claims.no_lost_write,
        claims.told_is_durable,
        claims.siblings_are_concurrent,
        visibility.quorum_reads_see,
        visibility.read_your_writes,
        visibility.monotonic_reads,
        visibility.deletes_are_seen,
    )
}
IN_THE_END: dict[str, Claim] = {
    "merge_is_read": _merge_is_read,
    "deletes_stay": claims.deletes_stay,
    "overwritten_stays": claims.overwritten_stays,
    "replicas_agree": _replicas_agree,
}
"""Claims about the end of a run, once all is mended and quiet."""
