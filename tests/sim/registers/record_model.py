"""An exhaustive model of the commit by a record. It extends `commit_model.py`, and has the same checks.

Two keys have three owners each, and no step concerns both keys. So the owners of each key are
interchangeable, and states that differ only in their numbering count as one. The exception is a run in which
the transaction meets a commit in one round.

Left out: what `commit_model.py` leaves out, but for locks.

    python -m tests.sim.registers.record_model NAME...      checks these of `QUICK` and `LONG`
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from enum import Enum, auto
from functools import cache
from itertools import combinations, permutations, product
from typing import NamedTuple

from tests.sim.registers.commit_model import (
    KEYS,
    NEW_OWNER,
    CommitModel,
    Result,
    Scenario,
    State,
    readings,
    search,
)
from tests.sim.registers.staged_register import (
    RELEASED,
    SPAN,
    Copy,
    Fact,
    Flaw,
    Known,
    Outcome,
    Register,
    Rounds,
    Row,
    Value,
)

FIRST, OTHER = KEYS
STAGED = 0b001
OWNERS = (0, 1, 2)
LOCKS = (1, 2)
"""The id of the lock that a round may take on each key."""


class Meets(Enum):
    NOTHING = auto()
    LOCKS = auto()
    NEXT_ON_FIRST_KEY = auto()
    """The coordinator's next transaction, whose other keys are outside the model."""
    EARLIER_ONE_ROUND = auto()
    LATER_ONE_ROUND = auto()


class Progress(NamedTuple):
    """What has become of a transaction in one key. Each set has the owners that have taken a step."""

    promised: frozenset[int] = frozenset()
    found: Value = Value()
    """The latest of their copies. Its ballot is among the register's `bases`."""
    accepted: frozenset[int] = frozenset()
    released: frozenset[int] = frozenset()


class RecordTransaction(NamedTuple):
    ballot: int
    coordinator: int
    keys: tuple[Progress, ...] = (Progress(), Progress())
    record_sent: bool = False

    def with_progress(self, key: int, progress: Progress) -> RecordTransaction:
        keys = (self.keys[0], progress) if key else (progress, self.keys[1])
        return self._replace(keys=keys)


class LockingRounds(Rounds):
    """Rounds that may also lock a free key, and that decide nothing without an Accept (rule 5)."""

    def _proposal(self, register: Register, found: Copy, ending: Known | None) -> Value:
        value = super()._proposal(register, found, ending)
        if ending and ending[1] is Fact.APPLIED and not value.intent:
            return value if ending[0] in value.history else Value(value.history, ending[0])
        return value

    def _learned(self, register: Register, chosen: Copy, ending: Known | None) -> frozenset[Known]:
        facts = super()._learned(register, chosen, ending)
        if chosen.value.intent in LOCKS:
            return facts | {(chosen.value.intent, Fact.APPLIED)}
        return frozenset(fact for fact in facts if fact[0] not in LOCKS or fact[1] is Fact.APPLIED)

    def _whole(self, register: Register, ending: Known | None) -> Iterator[Outcome]:
        yield from super()._whole(register, ending)
        if self._flaw is Flaw.RECORD_4_VERDICT_NOT_CHOSEN and register.is_first:
            for quorum in combinations(register.voters, 2):
                found = register.merged(quorum).value
                if found.intent and found.confirmed:
                    yield register, frozenset({(found.intent, Fact.COMMITTED)})

    def _learned_by_promises(self, facts: frozenset[Known]) -> frozenset[Known]:
        return facts if self._flaw is Flaw.RECORD_5_DECIDES_BY_PROMISES else frozenset()


@cache
def renumbered(register: Register, steps: tuple[Progress, ...]) -> tuple[Register, tuple]:
    """One key with its owners in the order that is the same for all its mirror images."""

    def in_order(order: tuple[int, ...]) -> tuple[Register, tuple]:
        order = (*order, NEW_OWNER)[: len(register.rows)]

        def mapped(nodes) -> frozenset[int]:
            return frozenset(map(order.index, nodes))

        delayed = register.delayed
        mirrored = register._replace(
            rows=tuple(register.rows[node] for node in order),
            voters=tuple(sorted(mapped(register.voters))),
            delayed=delayed and delayed._replace(voters=mapped(delayed.voters)),
            fenced=mapped(register.fenced),
        )
        return mirrored, tuple(
            Progress(mapped(promised), found, mapped(accepted), mapped(released))
            for promised, found, accepted, released in steps
        )

    return min(map(in_order, permutations(OWNERS)), key=hash)


def counted(votes: frozenset[int], node: int) -> frozenset[int]:
    """One more vote. Once there is a majority, it no longer matters whose they were."""
    return frozenset(OWNERS) if votes - {node} else votes | {node}


class RecordModel(CommitModel):
    def __init__(self, scenario: Scenario, meets: Meets, flaw: Flaw) -> None:
        super().__init__(scenario, flaw)
        self.meets = meets
        in_one_round = {Meets.EARLIER_ONE_ROUND: SPAN, Meets.LATER_ONE_ROUND: 2 * SPAN}.get(meets)
        self.is_symmetric = in_one_round is None
        transactions = tuple(
            each if each.ballot == in_one_round else RecordTransaction(*each[:2])
            for each in self.start.transactions
        )
        self.start = self.start._replace(transactions=transactions)
        ballots = tuple(transaction.ballot for transaction in transactions)
        if meets is Meets.NEXT_ON_FIRST_KEY:
            ballots = ballots[:1]
        self.rounds = LockingRounds(ballots, flaw, reaping=scenario.reaping)

    def enough(self, votes: frozenset[int], flaw: Flaw) -> bool:
        return len(votes) >= (1 if self.flaw is flaw else 2)

    # ---- the coordinator -------------------------------------------------------------------

    def own_record(self, state: State, transaction: RecordTransaction) -> RecordTransaction | None:
        """The coordinator's answered transaction whose record this one has found."""
        for earlier in state.transactions:
            is_own = earlier.coordinator == transaction.coordinator
            if is_own and earlier.ballot == transaction.keys[FIRST].found.intent:
                return earlier if (earlier.ballot, Fact.ANSWERED) in state.facts else None
        return None

    def may_stage(self, state: State, transaction: RecordTransaction) -> bool:
        """Rule 1."""
        first, other = transaction.keys
        if not all(self.enough(key.promised, Flaw.RECORD_1_ONE_PROMISE) for key in (first, other)):
            return False
        is_locked = other.found.intent or (
            first.found.intent and not self.own_record(state, transaction)
        )
        return not is_locked or self.flaw is Flaw.RECORD_1_IGNORES_INTENT

    def may_remove(self, state: State, transaction: RecordTransaction) -> bool:
        """Rule 6."""
        rows, released = state.registers[OTHER].rows, transaction.keys[OTHER].released
        if self.flaw is not Flaw.RECORD_6_UNSYNCED_RELEASE:
            released = frozenset(node for node in released if not rows[node].on_disk)
        return self.enough(released, Flaw.RECORD_6_ONE_RELEASE)

    def decide(self, state: State, transaction) -> Iterator[State]:
        if not isinstance(transaction, RecordTransaction):
            yield from super().decide(state, transaction)
            return
        first, other = transaction.keys
        gave_up = (transaction.ballot, Fact.ABORTED)
        may_give_up = not transaction.record_sent or self.flaw is Flaw.RECORD_8_GIVES_UP_LATE
        if (
            may_give_up
            and other.accepted
            and not self.enough(first.accepted, Flaw.RECORD_3_ONE_VOTE)
        ):
            yield state._replace(facts=state.facts | {gave_up})
        if self.enough(other.accepted, Flaw.RECORD_2_ONE_VOTE) and gave_up not in state.facts:
            earlier = self.own_record(state, transaction)
            is_free = not earlier or self.may_remove(state, earlier)
            if is_free or self.flaw is Flaw.RECORD_7_REPLACED_EARLY:
                yield state.with_transaction(transaction._replace(record_sent=True))
        if self.enough(first.accepted, Flaw.RECORD_3_ONE_VOTE) and gave_up not in state.facts:
            yield state._replace(facts=state.facts | {(transaction.ballot, Fact.ANSWERED)})

    # ---- an owner --------------------------------------------------------------------------

    def promise(self, state: State, transaction: RecordTransaction, key: int, node: int) -> State:
        register, progress = state.registers[key], transaction.keys[key]
        slot = transaction.ballot // SPAN - 1
        found = max(Copy(register.bases[slot], progress.found), register.rows[node].accepted)
        if not progress.promised:
            found = register.rows[node].accepted
        promised = counted(progress.promised, node)
        bases = list(register.bases)
        bases[slot] = found.ballot if len(promised) == 1 else 0
        after = register.promise(node, transaction.ballot)._replace(bases=tuple(bases))
        noted = transaction.with_progress(key, Progress(promised, found.value))
        return state.with_register(key, after).with_transaction(noted)

    def take(self, state: State, transaction: RecordTransaction, key: int, node: int) -> State:
        """Accept the intent, or in the first key the record."""
        progress = transaction.keys[key]
        old = progress.found.ended(commits=True) if progress.found.intent else progress.found
        if self.flaw is Flaw.RECORD_1_IGNORES_INTENT:
            old = progress.found
        copy = Copy(
            transaction.ballot | STAGED, Value(old.history, transaction.ballot, key == FIRST)
        )
        noted = progress._replace(accepted=counted(progress.accepted, node))
        state = state.with_register(key, state.registers[key].accept(node, copy))
        return state.with_transaction(transaction.with_progress(key, noted))

    def release(
        self, state: State, transaction: RecordTransaction, key: int, node: int
    ) -> Iterator[State]:
        """Release the intent, or in the first key remove the record."""
        register, progress = state.registers[key], transaction.keys[key]
        promised, accepted, _ = register.rows[node]
        if key == OTHER:
            noted = progress._replace(released=progress.released | {node})
            state = state.with_transaction(transaction.with_progress(key, noted))
        released = transaction.ballot | RELEASED
        if accepted.ballot == transaction.ballot | STAGED and promised <= released:
            copy = Copy(released, accepted.value.ended(commits=True))
            on_disk = accepted if self.scenario.restarts else None
            yield state.with_register(key, register.accept(node, copy, on_disk))
        is_later = accepted.ballot > released and accepted.value.intent != transaction.ballot
        if is_later and self.flaw is Flaw.RECORD_6_LATER_VALUE_COUNTS:
            yield state

    def replace_record(self, state: State, transaction: RecordTransaction) -> Iterator[State]:
        """Rule 7. What the next transaction writes in place of the record does not matter."""
        register, progress = state.registers[FIRST], transaction.keys[FIRST]
        earlier = self.own_record(state, transaction) if len(progress.promised) > 1 else None
        is_early = self.flaw is Flaw.RECORD_7_REPLACED_EARLY
        for node in OWNERS:
            if register.rows[node].promised > transaction.ballot:
                continue
            if node not in progress.promised:
                yield self.promise(state, transaction, FIRST, node)
            elif earlier and (is_early or self.may_remove(state, earlier)):
                copy = Copy(transaction.ballot | RELEASED, progress.found.ended(commits=True))
                yield state.with_register(FIRST, register.accept(node, copy))

    def transaction_steps(self, state: State, transaction) -> Iterator[State]:
        if not isinstance(transaction, RecordTransaction):
            yield from super().transaction_steps(state, transaction)
            return
        if self.meets is Meets.NEXT_ON_FIRST_KEY and transaction.ballot > SPAN:
            yield from self.replace_record(state, transaction)
            return
        yield from self.decide(state, transaction)
        ballot = transaction.ballot
        is_answered = (ballot, Fact.ANSWERED) in state.facts
        has_sent = transaction.record_sent, self.may_stage(state, transaction)
        has_released = is_answered and self.may_remove(state, transaction), is_answered
        for key, node in product(KEYS, OWNERS):
            register, progress = state.registers[key], transaction.keys[key]
            if node in register.fenced or node not in register.voters:
                continue
            promised = register.rows[node].promised
            if promised <= ballot and node not in progress.promised and not progress.accepted:
                yield self.promise(state, transaction, key, node)
            if promised <= ballot | STAGED and has_sent[key]:
                yield self.take(state, transaction, key, node)
            if has_released[key]:
                yield from self.release(state, transaction, key, node)

    # ---- faults, each in one key -----------------------------------------------------------

    def has_begun(self, state: State) -> bool:
        return any(progress.promised for progress in state.transactions[0].keys)

    def end_unsynced(self, state: State, node: int, *, restarts: bool) -> State:
        """An owner of the other key syncs or restarts. One of the first key does so in `steps`."""
        promised, accepted, on_disk = state.registers[OTHER].rows[node]
        if not on_disk:
            return state
        row = Row(promised, on_disk if restarts else accepted)
        state = state.with_register(OTHER, state.registers[OTHER].with_row(node, row))
        if restarts and self.flaw is not Flaw.RECORD_6_UNSYNCED_RELEASE:
            transaction = state.transactions[on_disk.ballot // SPAN - 1]
            progress = transaction.keys[OTHER]
            forgotten = progress._replace(released=progress.released - {node})
            return state.with_transaction(transaction.with_progress(OTHER, forgotten))
        return state

    def moves(self, state: State) -> Iterator[State]:
        """One key is copied from the owner that leaves, or from the others. Only they know the epoch."""
        if any(NEW_OWNER in register.voters for register in state.registers):
            return
        for (key, register), leaving in product(enumerate(state.registers), OWNERS):
            staying = tuple(node for node in OWNERS if node != leaving)
            for sources in ((leaving,), staying):
                moved = self.copied(register._replace(voters=staying), NEW_OWNER, sources)
                fenced = frozenset(() if self.flaw is Flaw.IGNORES_EPOCH else sources)
                yield state.with_register(key, moved._replace(fenced=fenced))

    def losses(self, state: State) -> Iterator[State]:
        """An owner loses its row. It copies it once the ballots are dead."""
        dead = frozenset(() if self.flaw is Flaw.REFILLS_EARLY else OWNERS)
        for (key, register), node in product(enumerate(state.registers), OWNERS):
            others = tuple(owner for owner in OWNERS if owner != node)
            if node not in register.voters:
                refilled = self.copied(register._replace(delayed=None), node, others)
                yield state.with_register(key, refilled._replace(fenced=dead))
            elif register.voters == OWNERS and state.lost_disks < self.scenario.lost_disks:
                emptied = register.with_row(node, Row())._replace(voters=others)
                yield state.with_register(key, emptied)._replace(lost_disks=state.lost_disks + 1)

    # ---- the search ------------------------------------------------------------------------

    def endings(self, state: State) -> list[tuple[int, Known | None]]:
        """A lock is taken by the ending `APPLIED`, and released once it is chosen."""
        allowed = super().endings(state)
        if self.meets is Meets.LOCKS:
            for key, lock in zip(KEYS, LOCKS, strict=True):
                is_held = (lock, Fact.APPLIED) in state.facts
                allowed = [*allowed, (key, (lock, Fact.COMMITTED if is_held else Fact.APPLIED))]
        return allowed

    def all_steps(self, state: State) -> Iterator[State]:
        yield from super().steps(state)
        first = state.registers[FIRST]
        for node, (promised, accepted, on_disk) in enumerate(first.rows):
            for kept in (accepted, on_disk) if on_disk else ():
                yield state.with_register(FIRST, first.with_row(node, Row(promised, kept)))

    def steps(self, state: State) -> Iterator[State]:
        return map(self.canonical, self.all_steps(state))

    def whole_rounds(self, state: State) -> Iterator[State]:
        return map(self.canonical, super().whole_rounds(state))

    def canonical(self, state: State) -> State:
        if not self.is_symmetric:
            return state
        steps = zip(*[transaction.keys for transaction in state.transactions], strict=True)
        registers, steps = zip(*map(renumbered, state.registers, steps), strict=True)
        transactions = tuple(
            RecordTransaction(each.ballot, each.coordinator, keys, each.record_sent)
            for each, keys in zip(state.transactions, zip(*steps, strict=True), strict=True)
        )
        return State(registers, transactions, *state[2:])

    def violation_in(self, state: State) -> str:
        for lock, register in zip(LOCKS, state.registers, strict=True):
            is_held = (lock, Fact.APPLIED) in state.facts
            if is_held and any(lock not in (v.intent, *v.history) for v in readings(register)):
                return "a lock is lost"
        return super().violation_in(state)


def check(scenario: Scenario, meets: Meets = Meets.NOTHING, flaw: Flaw = Flaw.NONE) -> Result:
    try:
        return search(RecordModel(scenario, meets, flaw))
    finally:
        renumbered.cache_clear()


QUICK = {
    "one-transaction": (Scenario(), Meets.NOTHING),
    "record-replaced": (Scenario(coordinators=(0, 0), rounds=1), Meets.NEXT_ON_FIRST_KEY),
    "series": (Scenario(coordinators=(0, 0), rounds=0), Meets.NOTHING),
    "delayed": (Scenario(delayed=1, rounds=0), Meets.NOTHING),
    "restarts": (Scenario(restarts=True, rounds=1), Meets.NOTHING),
    "move": (Scenario(move=True, rounds=1), Meets.NOTHING),
    "lost-disk": (Scenario(lost_disks=1, rounds=1), Meets.NOTHING),
    "reaping": (Scenario(reaping=True, rounds=1), Meets.NOTHING),
    "locks": (Scenario(rounds=1, backups=False), Meets.LOCKS),
    "later-one-round": (Scenario(coordinators=(0, 1), rounds=1), Meets.LATER_ONE_ROUND),
}
LONG = {
    "record-replaced-long": (
        Scenario(coordinators=(0, 0), restarts=True, rounds=2),
        Meets.NEXT_ON_FIRST_KEY,
    ),
    "series-long": (Scenario(coordinators=(0, 0), rounds=1), Meets.NOTHING),
    "series-restarts": (Scenario(coordinators=(0, 0), restarts=True, rounds=0), Meets.NOTHING),
    "two-coordinators": (Scenario(coordinators=(0, 1), rounds=1), Meets.NOTHING),
    "delayed-long": (Scenario(delayed=1, rounds=2), Meets.NOTHING),
    "two-delayed": (Scenario(delayed=2, rounds=0), Meets.NOTHING),
    "move-long": (Scenario(move=True, rounds=2), Meets.NOTHING),
    "lost-disk-long": (Scenario(lost_disks=1, rounds=3), Meets.NOTHING),
    "two-lost-disks": (Scenario(lost_disks=2, rounds=1), Meets.NOTHING),
    "reaping-long": (Scenario(reaping=True, restarts=True, rounds=2), Meets.NOTHING),
    "locks-long": (Scenario(rounds=3, backups=False), Meets.LOCKS),
    "earlier-one-round": (Scenario(coordinators=(0, 1), rounds=1), Meets.EARLIER_ONE_ROUND),
}

if __name__ == "__main__":
    for name in sys.argv[1:]:
        found = check(*(QUICK | LONG)[name])
        print(f"{name}: {found.states:,} states", *found.trace, sep="\n")
        if found.violation:
            sys.exit(found.violation)
