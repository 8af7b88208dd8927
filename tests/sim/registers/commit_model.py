"""An exhaustive model of the commit in one round. It shares no code with the nodes.

Three owners keep two keys, and each transaction writes both. Its messages may arrive at any time, any number
of times, or never. Anybody may run a round on one key at any time (`staged_register.py`), and may act on a
verdict however long after it was given. A `Scenario` adds faults, and may bound the rounds.

Every state is checked: no transaction is both applied and not applied, and none that was answered is missing.
The same holds for a backup that reads each key from any majority.

Left out: locks, keys that are only read, expiry, reads in one trip, the loss of write ids, and progress.
A move or a refill reads all sources of one key at one moment, and a move flips that key at once.

    python -m tests.sim.registers.commit_model NAME...      checks these of `QUICK` and `LONG`
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from functools import cache
from itertools import combinations, product
from typing import NamedTuple

from tests.sim.registers.staged_register import (
    CONFIRMED,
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
    marked,
    ranked,
    settled,
    verdict_in,
)

KEYS = (0, 1)
TORN = "a transaction is torn"
LOST = "an answered transaction is lost"
NEW_OWNER = 3
STATES_MAX = 1_500_000
VERDICTS = (Fact.COMMITTED, Fact.ABORTED, Fact.NO_INTENT)


class Scenario(NamedTuple):
    coordinators: tuple[int, ...] = (0,)
    """The node of each transaction, in the order of their ballots. They begin in any order."""
    rounds: int | None = None
    """The most rounds that take one step; None for any number."""
    delayed: int = 0
    """The most further rounds, whose messages arrive one by one."""
    restarts: bool = False
    move: bool = False
    lost_disks: int = 0
    reaping: bool = False
    backups: bool = True
    owners: int = 3


class Transaction(NamedTuple):
    ballot: int
    coordinator: int
    staged: tuple[Value, ...] = ()
    votes: int = 0
    """The bits of the peers that have staged it."""
    sent: frozenset[int] = frozenset()
    """To what the peers were told to advance."""


class State(NamedTuple):
    registers: tuple[Register, ...]
    transactions: tuple[Transaction, ...]
    facts: frozenset[Known] = frozenset()
    fenced: frozenset[int] = frozenset()
    """The nodes that take no more steps of a transaction, for its epoch or its deadline."""
    delayed: int = 0
    lost_disks: int = 0

    def after(self, key: int, outcome: Outcome) -> State:
        register, facts = outcome
        registers = (self.registers[0], register) if key else (register, self.registers[1])
        known = self.facts if facts <= self.facts else self.facts | facts
        return State(registers, self.transactions, known, *self[3:])

    def with_register(self, key: int, register: Register) -> State:
        return self.after(key, (cached_ranks(register), frozenset()))

    def with_transaction(self, new: Transaction) -> State:
        updated = [new if old.ballot == new.ballot else old for old in self.transactions]
        return self._replace(transactions=tuple(updated))

    def sending(self, transaction: Transaction, bits: int) -> State:
        return self.with_transaction(transaction._replace(sent=transaction.sent | {bits}))

    def answering(self, transaction: Transaction) -> State:
        facts = self.facts | {(transaction.ballot, Fact.ANSWERED)}
        return self.sending(transaction, RELEASED)._replace(facts=facts)


class Result(NamedTuple):
    violation: str
    states: int
    facts: set[Fact]
    """Those that some state has."""
    trace: list[State]


cached_ranks = cache(ranked)


@cache
def readings(register: Register) -> set[Value]:
    return {marked(register.merged(quorum)) for quorum in combinations(register.voters, 2)}


@cache
def outcomes(facts: frozenset[Known]) -> tuple[set[int], set[int]]:
    """The transactions that somebody takes for done, and those that somebody takes for failed."""
    done = (Fact.ANSWERED, Fact.APPLIED, Fact.COMMITTED)
    failed = (Fact.NOT_APPLIED, Fact.ABORTED)
    return (
        {ballot for ballot, fact in facts if fact in done},
        {ballot for ballot, fact in facts if fact in failed},
    )


@cache
def backup_problem(first: Value, other: Value, facts: frozenset[Known]) -> str:
    history = settled(first, verdict_in(first, first.intent)).history
    if history != settled(other, verdict_in(first, other.intent)).history:
        return "a backup is torn"
    done, failed = outcomes(facts)
    if done.difference(history) or failed.intersection(history):
        return "a backup contradicts a known outcome"
    return ""


@cache
def endings(facts: frozenset[Known], flaw: Flaw) -> list[tuple[int, Known | None]]:
    """The rounds that may run: each with its key, and the verdict on which it acts."""
    allowed: list[tuple[int, Known | None]] = [(key, None) for key in KEYS]
    for ballot, fact in sorted(facts):
        if fact not in VERDICTS:
            continue
        allowed.append((1, (ballot, fact)))
        early = fact is Fact.ABORTED and flaw is Flaw.RULE_5_FIRST_KEY_FREED_EARLY
        if early or (fact is not Fact.NO_INTENT and (ballot, Fact.OTHER_KEY_FREE) in facts):
            allowed.append((0, (ballot, fact)))
    return allowed


class CommitModel:
    def __init__(self, scenario: Scenario, flaw: Flaw) -> None:
        self.scenario = scenario
        self.flaw = flaw
        self.owners = tuple(range(scenario.owners))
        transactions = tuple(
            Transaction(number * SPAN, node) for number, node in enumerate(scenario.coordinators, 1)
        )
        rows = (Row(),) * (scenario.owners + scenario.move)
        self.start = State(
            tuple(Register(not key, rows, self.owners) for key in KEYS), transactions
        )
        ballots = tuple(transaction.ballot for transaction in transactions)
        self.rounds = Rounds(ballots, flaw, reaping=scenario.reaping)

    # ---- transactions ----------------------------------------------------------------------

    def may_accept(self, state: State, node: int, ballot: int) -> bool:
        first, other = state.registers
        return first.rows[node].promised <= ballot and other.rows[node].promised <= ballot

    def takes_part(self, state: State, node: int) -> bool:
        if node in state.fenced:
            return False
        return not state.lost_disks or all(node in each.voters for each in state.registers)

    def accept(
        self,
        state: State,
        transaction: Transaction,
        node: int,
        bits: int,
        *,
        keys: tuple[int, ...] = KEYS,
        synced: bool = True,
    ) -> State:
        for key in keys:
            register = state.registers[key]
            value = transaction.staged[key]
            if bits == RELEASED:
                value = value.ended(commits=True)
            on_disk = None if synced else register.rows[node].accepted
            copy = Copy(transaction.ballot | bits, value)
            state = state.with_register(key, register.accept(node, copy, on_disk))
        return state

    def begin(self, state: State, transaction: Transaction) -> Iterator[State]:
        ballot, node = transaction[:2]
        if not self.may_accept(state, node, ballot):
            return
        staged = []
        for key, register in enumerate(state.registers):
            base = register.rows[node].accepted
            if base.value.intent:
                return
            staged.append(Value(base.value.history, ballot))
            bases = list(register.bases)
            bases[ballot // SPAN - 1] = base.ballot
            promised = register.promise(node, ballot)._replace(bases=tuple(bases))
            state = state.with_register(key, promised)
        yield state.with_transaction(transaction._replace(staged=tuple(staged)))

    def stage(self, state: State, transaction: Transaction, peer: int, bit: int) -> Iterator[State]:
        is_symmetric = len(set(self.scenario.coordinators)) == 1
        if is_symmetric and bit == 2 and not any(each.votes for each in state.transactions):
            return  # the mirror image of a run in which the other peer stages first
        keys = []
        for key, register in enumerate(state.registers):
            row = register.rows[peer]
            if row.promised > transaction.ballot and self.flaw is not Flaw.RULE_1_BELOW_PROMISE:
                continue
            base = register.bases[transaction.ballot // SPAN - 1]
            if row.accepted.ballot <= base or self.flaw is Flaw.IGNORES_BASE:
                keys.append(key)
        if len(keys) == len(KEYS):
            voted = transaction._replace(votes=transaction.votes | bit)
            yield self.accept(state, transaction, peer, bit).with_transaction(voted)
        elif keys and self.flaw is Flaw.RULE_1_SOME_KEYS:
            yield self.accept(state, transaction, peer, bit, keys=tuple(keys))

    def decide(self, state: State, transaction: Transaction) -> Iterator[State]:
        """The coordinator releases after all votes, or confirms after any."""
        ballot, node = transaction[:2]
        is_outbid = not self.may_accept(state, node, ballot | CONFIRMED)
        if is_outbid and self.flaw is not Flaw.RULE_2_COORDINATOR_OUTBID:
            return
        has_all_votes = transaction.votes.bit_count() == len(self.owners) - 1
        if has_all_votes or self.flaw is Flaw.RULE_2_ONE_VOTE:
            yield self.accept(state, transaction, node, RELEASED).answering(transaction)
            if self.flaw is Flaw.BUILDS_ON_UNSYNCED_COMMIT:
                yield from self.build_and_crash(state, transaction)
        if not transaction.sent and not is_outbid:
            confirmed = self.accept(state, transaction, node, CONFIRMED)
            yield confirmed.sending(transaction, CONFIRMED)
            if self.flaw is Flaw.RULE_2_NO_SECOND_TRIP:
                yield confirmed.answering(transaction)

    def build_and_crash(self, state: State, transaction: Transaction) -> Iterator[State]:
        """The coordinator proposes the next transaction on its release, which a restart then erases."""
        node = transaction.coordinator
        following = state.transactions[-1]
        if following.coordinator == node and not following.staged:
            unsynced = self.accept(state, transaction, node, RELEASED, synced=False)
            for begun in self.begin(unsynced, following):
                yield self.end_unsynced(begun, node, restarts=True)

    def advance(self, state: State, transaction: Transaction, node: int) -> Iterator[State]:
        """A confirmation takes all keys or none. A release takes those that nobody has outbid."""
        keys = []
        for key, register in enumerate(state.registers):
            promised, accepted, _ = register.rows[node]
            is_own = accepted.is_staged and accepted.value.intent == transaction.ballot
            if is_own and promised <= transaction.ballot | RELEASED:
                keys.append(key)
        is_peer = node != transaction.coordinator
        if CONFIRMED in transaction.sent and is_peer and len(keys) == len(KEYS):
            yield self.accept(state, transaction, node, CONFIRMED).answering(transaction)
        if RELEASED in transaction.sent and keys:
            synced = not self.scenario.restarts
            yield self.accept(state, transaction, node, RELEASED, keys=tuple(keys), synced=synced)

    def transaction_steps(self, state: State, transaction: Transaction) -> Iterator[State]:
        for node in self.owners:
            if not self.takes_part(state, node):
                continue
            if bit := (node - transaction.coordinator) % len(self.owners):
                if transaction.staged:
                    yield from self.stage(state, transaction, node, bit)
            elif not transaction.staged:
                yield from self.begin(state, transaction)
            elif transaction.votes and RELEASED not in transaction.sent:
                yield from self.decide(state, transaction)
            if transaction.sent:
                yield from self.advance(state, transaction, node)

    # ---- faults ----------------------------------------------------------------------------

    def end_unsynced(self, state: State, node: int, *, restarts: bool) -> State:
        """A node syncs or restarts. Its ceiling keeps its promises."""
        for key, register in enumerate(state.registers):
            promised, accepted, on_disk = register.rows[node]
            if on_disk:
                row = Row(promised, on_disk if restarts else accepted)
                state = state.with_register(key, register.with_row(node, row))
        return state

    def copied(self, register: Register, node: int, sources: tuple[int, ...]) -> Register:
        """Rule 8."""
        copy = register.merged(sources)
        if self.flaw is Flaw.RULE_8_COPIES_HIGHEST:
            copy = max(register.rows[source].accepted for source in sources)
        promised = max(copy.ballot, *(register.rows[source].promised for source in sources))
        voters = tuple(sorted({node, *register.voters}))
        return register.with_row(node, Row(promised, copy))._replace(voters=voters)

    def moves(self, state: State) -> Iterator[State]:
        """A key is copied from the owner that leaves, or from the others. Only they know the epoch."""
        for (key, register), leaving in product(enumerate(state.registers), self.owners):
            other = state.registers[1 - key]
            if NEW_OWNER in register.voters or {NEW_OWNER, leaving} <= set(other.voters):
                continue
            staying = tuple(node for node in self.owners if node != leaving)
            for sources in ((leaving,), staying):
                moved = self.copied(register._replace(voters=staying), NEW_OWNER, sources)
                fenced = state.fenced.union(() if self.flaw is Flaw.IGNORES_EPOCH else sources)
                yield state.with_register(key, moved)._replace(fenced=fenced)

    def losses(self, state: State) -> Iterator[State]:
        """An owner loses one row or both. It copies them one by one, once the ballots are dead."""
        is_whole = all(register.voters == self.owners for register in state.registers)
        dead = frozenset(() if self.flaw is Flaw.REFILLS_EARLY else self.owners)
        for node in self.owners:
            others = tuple(owner for owner in self.owners if owner != node)
            for key, register in enumerate(state.registers):
                if node not in register.voters:
                    refilled = self.copied(register._replace(delayed=None), node, others)
                    yield state.with_register(key, refilled)._replace(fenced=dead)
            if is_whole and state.lost_disks < self.scenario.lost_disks:
                for keys in ((0,), (1,), KEYS):
                    lost = state._replace(lost_disks=state.lost_disks + 1)
                    for key in keys:
                        emptied = state.registers[key].with_row(node, Row())
                        lost = lost.with_register(key, emptied._replace(voters=others))
                    yield lost

    def reapings(self, state: State) -> Iterator[State]:
        """Any free value may be a tombstone. A reaped row has no ballot, and its promise is the floor.
        It keeps the history, which tells the checks what its absence means.
        """
        for key, register in enumerate(state.registers):
            copy = register.rows[0].accepted
            is_agreed = all(row.accepted == copy for row in register.rows)
            is_synced = not any(row.on_disk for row in register.rows)
            may_reap = is_synced or self.flaw is Flaw.REAPS_UNSYNCED_RELEASE
            reapable = register.reapable
            if is_agreed and may_reap and not copy.value.intent:
                reapable = copy.ballot
            for node, row in enumerate(register.rows):
                if reapable and row.accepted.ballot == reapable:
                    reaped = register.with_row(node, Row(row.promised, Copy(0, row.accepted.value)))
                    yield state.with_register(key, reaped._replace(reapable=reapable))

    # ---- the search ------------------------------------------------------------------------

    def has_begun(self, state: State) -> bool:
        return bool(state.transactions[0].staged)

    def endings(self, state: State) -> list[tuple[int, Known | None]]:
        return endings(state.facts, self.flaw)

    def steps(self, state: State) -> Iterator[State]:
        """All but whole rounds."""
        scenario = self.scenario
        for transaction in state.transactions:
            yield from self.transaction_steps(state, transaction)
        for key, register in enumerate(state.registers):
            if register.delayed:
                for outcome in self.rounds.continued(register):
                    yield state.after(key, outcome)
        if state.delayed < scenario.delayed:
            counted = state._replace(delayed=state.delayed + 1)
            for key, ending in self.endings(state):
                for outcome in self.rounds.begun(state.registers[key], ending):
                    yield counted.after(key, outcome)
        if scenario.restarts:
            for node, restarts in product(self.owners, (False, True)):
                if (after := self.end_unsynced(state, node, restarts=restarts)) is not state:
                    yield after
        if scenario.move and self.has_begun(state):
            yield from self.moves(state)
        if scenario.lost_disks and self.has_begun(state):
            yield from self.losses(state)
        if scenario.reaping:
            yield from self.reapings(state)

    def whole_rounds(self, state: State) -> Iterator[State]:
        for key, ending in self.endings(state):
            for outcome in self.rounds.whole(state.registers[key], ending):
                yield state.after(key, outcome)

    def violation_in(self, state: State) -> str:
        done, failed = outcomes(state.facts)
        for ballot in done & failed:
            if (ballot, Fact.ANSWERED) in state.facts:
                return LOST
            return TORN
        if self.scenario.backups:
            for first, other in product(*map(readings, state.registers)):
                if problem := backup_problem(first, other, state.facts):
                    return problem
        return ""


def check(scenario: Scenario, flaw: Flaw = Flaw.NONE) -> Result:
    return search(CommitModel(scenario, flaw))


def search(model: CommitModel) -> Result:
    """Visit every state, in the order of the whole rounds that it needs, until one has a violation."""
    parents: dict[State, State | None] = {model.start: None}

    def unseen(parent: State, following: Iterator[State]) -> Iterator[State]:
        assert len(parents) < STATES_MAX, "the scenario is too large"
        for state in following:
            if state not in parents:
                parents[state] = parent
                yield state

    def result(violation: str, last: State | None) -> Result:
        cached_ranks.cache_clear()
        readings.cache_clear()
        trace: list[State] = []
        while last:
            trace.insert(0, last)
            last = parents[last]
        facts = {fact for known in {state.facts for state in parents} for _, fact in known}
        return Result(violation, len(parents), facts, trace)

    layer = [model.start]
    rounds = 0
    while layer:
        for state in layer:  # it grows meanwhile
            if violation := model.violation_in(state):
                return result(violation, state)
            layer.extend(unseen(state, model.steps(state)))
        if rounds == model.scenario.rounds:
            break
        rounds += 1
        layer = [new for state in layer for new in unseen(state, model.whole_rounds(state))]
    return result("", None)


QUICK = {
    "one-transaction": Scenario(),
    "two-coordinators": Scenario(coordinators=(0, 1), rounds=1),
    "delayed": Scenario(delayed=1, rounds=1),
    "restarts": Scenario(restarts=True, rounds=2),
    "move": Scenario(move=True, rounds=1),
    "lost-disk": Scenario(lost_disks=1, rounds=1),
    "reaping": Scenario(reaping=True, restarts=True, rounds=1),
}
LONG = {
    "one-coordinator-long": Scenario(coordinators=(0, 0), rounds=4),
    "two-coordinators-long": Scenario(coordinators=(0, 1), rounds=4),
    "two-coordinators-restarts": Scenario(coordinators=(0, 1), restarts=True, rounds=2),
    "delayed-long": Scenario(delayed=1, rounds=2),
    "two-delayed": Scenario(delayed=2, rounds=0),
    "restarts-long": Scenario(restarts=True),
    "move-long": Scenario(move=True, rounds=3),
    "lost-disk-long": Scenario(lost_disks=1),
    "two-lost-disks": Scenario(lost_disks=2, rounds=3),
    "reaping-long": Scenario(reaping=True, restarts=True, rounds=3),
}

if __name__ == "__main__":
    for name in sys.argv[1:]:
        found = check((QUICK | LONG)[name])
        print(f"{name}: {found.states:,} states", *found.trace, sep="\n")
        if found.violation:
            sys.exit(found.violation)
