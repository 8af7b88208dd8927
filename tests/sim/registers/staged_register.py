"""One key of the models of the commit: its copies, and the rounds of CASPaxos on them.

Transaction n has the ballot n * SPAN, whose last three bits name the witnesses. A round may take a ballot in
any gap between those that exist. Only their order matters, so they are renumbered after each step.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import IntEnum, auto
from functools import cache, reduce
from itertools import combinations
from typing import NamedTuple

SPAN = 1024
GAP = 8
CONFIRMED = 0b011
RELEASED = 0b111


class Flaw(IntEnum):
    """A rule that is left out, to see the model fail."""

    NONE = auto()
    RULE_1_SOME_KEYS = auto()
    RULE_1_BELOW_PROMISE = auto()
    RULE_2_ONE_VOTE = auto()
    RULE_2_NO_SECOND_TRIP = auto()
    RULE_2_COORDINATOR_OUTBID = auto()
    RULE_3_NO_COMMIT_RECORD = auto()
    RULE_3_FIRST_KEY_ONLY = auto()
    RULE_4_NO_PREPARE = auto()
    RULE_5_FIRST_KEY_FREED_EARLY = auto()
    RULE_6_ALWAYS_DROPS = auto()
    RULE_6_ALWAYS_RELEASES = auto()
    RULE_7_LOW_IN_FIRST_KEY = auto()
    RULE_7_LOW_IN_OTHER_KEY = auto()
    RULE_8_COPIES_HIGHEST = auto()
    IGNORES_BASE = auto()
    IGNORES_EPOCH = auto()
    REFILLS_EARLY = auto()
    BUILDS_ON_UNSYNCED_COMMIT = auto()
    REAPS_UNSYNCED_RELEASE = auto()
    RECORD_1_ONE_PROMISE = auto()
    RECORD_1_IGNORES_INTENT = auto()
    RECORD_2_ONE_VOTE = auto()
    RECORD_3_ONE_VOTE = auto()
    RECORD_4_VERDICT_NOT_CHOSEN = auto()
    RECORD_5_DECIDES_BY_PROMISES = auto()
    RECORD_6_ONE_RELEASE = auto()
    RECORD_6_UNSYNCED_RELEASE = auto()
    RECORD_6_LATER_VALUE_COUNTS = auto()
    RECORD_7_REPLACED_EARLY = auto()
    RECORD_8_GIVES_UP_LATE = auto()


class Fact(IntEnum):
    """What somebody has learned of a transaction. The first three are the first key's verdicts."""

    COMMITTED = auto()
    ABORTED = auto()
    NO_INTENT = auto()
    OTHER_KEY_FREE = auto()
    ANSWERED = auto()
    APPLIED = auto()
    NOT_APPLIED = auto()


Known = tuple[int, Fact]
"""The ballot of a transaction, and a fact about it."""


class Value(NamedTuple):
    history: tuple[int, ...] = ()
    """The transactions that have written it. They are also its write ids."""
    intent: int = 0
    confirmed: bool = False

    def ended(self, *, commits: bool) -> Value:
        return Value((*self.history, self.intent) if commits else self.history)


class Copy(NamedTuple):
    ballot: int = 0
    value: Value = Value()

    @property
    def is_staged(self) -> bool:
        return 0 < self.ballot % SPAN < RELEASED


class Row(NamedTuple):
    promised: int = 0
    accepted: Copy = Copy()
    on_disk: Copy | None = None
    """What a restart brings back, while a release is not synced."""


class Round(NamedTuple):
    """A round whose messages arrive one by one, or never."""

    ballot: int
    ending: Known | None
    copy: Copy = Copy()
    """The merged promises; after a majority of them, the proposal."""
    voters: frozenset[int] = frozenset()


class Register(NamedTuple):
    is_first: bool
    rows: tuple[Row, ...]
    voters: tuple[int, ...]
    delayed: Round | None = None
    bases: tuple[int, ...] = (0, 0)
    """The ballot of each transaction's base."""
    reapable: int = 0
    fenced: frozenset[int] = frozenset()
    """The owners that take no more steps of a commit by a record."""

    def with_row(self, node: int, row: Row) -> Register:
        return self._replace(rows=(*self.rows[:node], row, *self.rows[node + 1 :]))

    def promise(self, node: int, ballot: int) -> Register:
        return self.with_row(node, self.rows[node]._replace(promised=ballot))

    def accept(self, node: int, copy: Copy, on_disk: Copy | None = None) -> Register:
        return self.with_row(node, Row(max(self.rows[node].promised, copy.ballot), copy, on_disk))

    def merged(self, nodes: Iterable[int]) -> Copy:
        return reduce(merge, [self.rows[node].accepted for node in nodes])

    def ballots(self) -> set[int]:
        found = {self.reapable, *self.bases}
        for row in self.rows:
            found |= {row.promised, row.accepted.ballot}
        if self.delayed:
            found |= {self.delayed.ballot, self.delayed.copy.ballot}
        return found


Outcome = tuple[Register, frozenset[Known]]


def merge(left: Copy, right: Copy) -> Copy:
    latest = max(left, right)
    if left.ballot // GAP == right.ballot // GAP:
        return Copy(left.ballot | right.ballot, latest.value)
    return latest


def marked(copy: Copy) -> Value:
    """Rule 3."""
    if copy.ballot % SPAN == CONFIRMED:
        return copy.value._replace(confirmed=True)
    return copy.value


def ranked(register: Register) -> Register:
    ranks = {}
    last = 0
    for ballot in sorted(register.ballots()):
        if ballot % SPAN < GAP:
            ranks[ballot] = ballot
        else:
            last = max(last, ballot - ballot % SPAN) + 2 * GAP
            ranks[ballot] = last
    rows = tuple(
        Row(ranks[promised], Copy(ranks[accepted.ballot], accepted.value), on_disk)
        for promised, accepted, on_disk in register.rows
    )
    if delayed := register.delayed:
        copy = Copy(ranks[delayed.copy.ballot], delayed.copy.value)
        delayed = delayed._replace(ballot=ranks[delayed.ballot], copy=copy)
    bases = tuple(ranks[base] for base in register.bases)
    return register._replace(
        rows=rows, delayed=delayed, bases=bases, reapable=ranks[register.reapable]
    )


def verdict_in(first: Value, transaction: int) -> Fact:
    if first.intent != transaction:
        return Fact.NO_INTENT
    return Fact.COMMITTED if first.confirmed else Fact.ABORTED


def settled(value: Value, verdict: Fact, flaw: Flaw = Flaw.NONE) -> Value:
    """Rules 5 and 6."""
    if not value.intent:
        return value
    if verdict is not Fact.NO_INTENT:
        return value.ended(commits=verdict is Fact.COMMITTED)
    if flaw is Flaw.RULE_6_ALWAYS_DROPS:
        return value.ended(commits=False)
    return value.ended(commits=value.confirmed or flaw is Flaw.RULE_6_ALWAYS_RELEASES)


class Rounds:
    """The rounds of one run. One without an ending carries the value on, as reads and repairs do."""

    def __init__(self, transactions: tuple[int, ...], flaw: Flaw, *, reaping: bool) -> None:
        self._transactions = transactions
        self._flaw = flaw
        self._reaping = reaping
        self.whole = cache(lambda *args: tuple(dict.fromkeys(self._whole(*args))))
        self.begun = cache(lambda *args: tuple(self._begun(*args)))
        self.continued = cache(lambda *args: tuple(self._continued(*args)))

    def _may_settle(self, register: Register, ballot: int, transaction: int) -> bool:
        """Rule 7."""
        low = Flaw.RULE_7_LOW_IN_FIRST_KEY if register.is_first else Flaw.RULE_7_LOW_IN_OTHER_KEY
        return ballot > transaction or self._flaw is low

    def _ballots(self, register: Register, ending: Known | None) -> list[int]:
        existing = {0, *self._transactions, *register.ballots()}
        gaps = sorted({ballot - ballot % GAP + GAP for ballot in existing})
        return [gap for gap in gaps if not ending or self._may_settle(register, gap, ending[0])]

    def _proposal(self, register: Register, found: Copy, ending: Known | None) -> Value:
        silent = Flaw.RULE_3_NO_COMMIT_RECORD if register.is_first else Flaw.RULE_3_FIRST_KEY_ONLY
        if ending and ending[0] == found.value.intent:
            return settled(marked(found), ending[1], self._flaw)
        return found.value if self._flaw is silent else marked(found)

    def _learned(self, register: Register, chosen: Copy, ending: Known | None) -> frozenset[Known]:
        ballot, value = chosen
        facts = {(transaction, Fact.APPLIED) for transaction in value.history}
        for transaction in self._transactions:
            if ballot > transaction and transaction not in (value.intent, *value.history):
                facts.add((transaction, Fact.NOT_APPLIED))
            if register.is_first and self._may_settle(register, ballot, transaction):
                facts.add((transaction, verdict_in(value, transaction)))
        if ending and ending[1] is not Fact.NO_INTENT and not register.is_first:
            facts.add((ending[0], Fact.OTHER_KEY_FREE))
        return frozenset(facts)

    def _whole(self, register: Register, ending: Known | None) -> Iterator[Outcome]:
        """Both phases at once, with any majority."""
        quorums: list[tuple[int, ...]] = [*combinations(register.voters, 2)]
        if self._reaping:
            quorums.append(register.voters)
        for ballot in self._ballots(register, ending):
            for quorum in quorums:
                if any(register.rows[node].promised > ballot for node in quorum):
                    continue
                found = register.merged(quorum)
                if self._flaw is Flaw.RULE_4_NO_PREPARE:
                    found = max(register.rows[node].accepted for node in quorum)
                proposal = Copy(ballot, self._proposal(register, found, ending))
                facts = self._learned(register, proposal, ending)
                accepted = promised = register
                for node in quorum:
                    accepted = accepted.accept(node, proposal)
                yield ranked(accepted), facts
                if self._reaping and not found.ballot:  # an absent key needs no Accept
                    for node in quorum:
                        promised = promised.promise(node, ballot)
                    yield ranked(promised), self._learned_by_promises(facts)

    def _learned_by_promises(self, facts: frozenset[Known]) -> frozenset[Known]:
        return facts

    def _begun(self, register: Register, ending: Known | None) -> Iterator[Outcome]:
        """The first promise of a delayed round. An earlier one's messages are lost from then on."""
        for ballot in self._ballots(register, ending):
            yield from self._continued(register._replace(delayed=Round(ballot, ending)))

    def _continued(self, register: Register) -> Iterator[Outcome]:
        """One message of the delayed round arrives."""
        if not register.delayed:
            return
        ballot, ending, copy, voters = register.delayed
        for node in register.voters:
            if node in voters or register.rows[node].promised > ballot:
                continue
            facts: frozenset[Known] = frozenset()
            if copy.ballot == ballot:
                after = register.accept(node, copy)
                delayed = Round(ballot, ending, copy, voters | {node})
                if voters:
                    facts = self._learned(register, copy, ending)
            else:
                after = register.promise(node, ballot)
                found = merge(copy, register.rows[node].accepted)
                delayed = Round(ballot, ending, found, frozenset({node}))
                if voters:
                    proposal = Copy(ballot, self._proposal(register, found, ending))
                    delayed = Round(ballot, ending, proposal)
            yield ranked(after._replace(delayed=delayed)), facts
