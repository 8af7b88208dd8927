"""An exhaustive model of docs/internals/strong.md "Writes in one round trip". It shares no code with the nodes.

Three acceptors keep one register. Two of them propose, and a plan says who uses each ballot, and in how
many trips. A write appends its ballot to the value, so a value is its own history. A message that was sent
may arrive at any time, any number of times, or never. One node may restart, and forgets what it has not
synced. A reader asks the acceptors one by one.

    python -m tests.sim.registers.model BALLOTS      checks all plans of so many ballots, with the reader
"""

import sys
from enum import Enum
from itertools import combinations, product
from typing import NamedTuple

NODES = range(3)


class Rule(Enum):
    """What can be left out, to see the model fail."""

    PROPOSER_PROMISES = 1
    PROMISE_IS_DURABLE = 2
    BASE_IS_DURABLE = 3
    PEER_KEEPS_PROMISES = 4
    PEER_COMPARES_BASE = 5
    PROPOSER_ACCEPTS_LAST = 6
    PROPOSER_KEEPS_PROMISES = 7


class Register(NamedTuple):
    promised: int = 0
    accepted: int = 0
    value: tuple = ()


class Ballot(NamedTuple):
    """All messages that were sent under one ballot."""

    proposer: int
    one_trip: bool
    promises: frozenset = frozenset()
    value: tuple = ()
    base: int = 0
    votes: frozenset = frozenset()


class Read(NamedTuple):
    chosen_before: tuple
    expired: int
    """A ballot whose deadline had passed when the read began; 0 for none."""
    replies: tuple = (None,) * 3
    result: tuple | None = None


class State(NamedTuple):
    ballots: tuple
    """Ballot 1 is the first."""
    memory: tuple = (Register(),) * 3
    disk: tuple = (Register(),) * 3
    restarted: bool = False
    read: Read | None = None

    def with_ballot(self, number, **changes):
        ballot = self.ballots[number - 1]._replace(**changes)
        return self._replace(ballots=replaced(self.ballots, number - 1, ballot))

    def with_memory(self, node, register):
        return self._replace(memory=replaced(self.memory, node, register))

    def with_promise(self, node, number, *, durable=True):
        state = self.with_memory(node, self.memory[node]._replace(promised=number))
        if not durable:
            return state
        on_disk = self.disk[node]._replace(promised=number)
        return state._replace(disk=replaced(self.disk, node, on_disk))

    def is_synced(self, node):
        return self.memory[node].accepted == self.disk[node].accepted

    def chosen(self):
        return [(), *(ballot.value for ballot in self.ballots if len(ballot.votes) >= 2)]


def replaced(items, index, item):
    return (*items[:index], item, *items[index + 1 :])


def propose_in_one_trip(state, number, ballot, without):
    node = ballot.proposer
    base = state.memory[node]
    if base.promised >= number:
        return
    if not state.is_synced(node) and without is not Rule.BASE_IS_DURABLE:
        earlier = state.ballots[base.accepted - 1]
        if not (earlier.one_trip and earlier.proposer == node):
            return
    if without is not Rule.PROPOSER_PROMISES:
        state = state.with_promise(node, number, durable=without is not Rule.PROMISE_IS_DURABLE)
    yield state.with_ballot(number, value=(*base.value, number), base=base.accepted)


def prepare(state, number, ballot):
    for node, register in enumerate(state.memory):
        if register.promised < number and state.is_synced(node):
            promised = state.with_promise(node, number)
            if ballot.value:
                yield promised
            else:
                promise = register.accepted, register.value, node
                yield promised.with_ballot(number, promises=ballot.promises | {promise})
    for majority in combinations(ballot.promises, 2):
        _, latest, _ = max(majority)
        yield state.with_ballot(number, value=(*latest, number), promises=frozenset())


def accepts(node, register, number, ballot, without):
    keeps_promises = register.promised <= number
    if not ballot.one_trip:
        return keeps_promises
    if node == ballot.proposer:
        confirmed = ballot.votes or without is Rule.PROPOSER_ACCEPTS_LAST
        return confirmed and (keeps_promises or without is Rule.PROPOSER_KEEPS_PROMISES)
    current = register.accepted <= ballot.base or without is Rule.PEER_COMPARES_BASE
    return current and (keeps_promises or without is Rule.PEER_KEEPS_PROMISES)


def write_steps(state, without):
    for number, ballot in enumerate(state.ballots, 1):
        if state.read and state.read.expired == number:
            continue
        if not ballot.one_trip:
            yield from prepare(state, number, ballot)
        elif not ballot.value:
            yield from propose_in_one_trip(state, number, ballot, without)
        for node, register in enumerate(state.memory):
            is_new = ballot.value and register.accepted != number
            if is_new and accepts(node, register, number, ballot, without):
                promised = max(number, register.promised)
                yield state.with_memory(node, Register(promised, number, ballot.value))


def disk_steps(state):
    for node, register in enumerate(state.memory):
        if not state.is_synced(node):
            votes = state.ballots[register.accepted - 1].votes | {node}
            synced = state._replace(disk=replaced(state.disk, node, register))
            yield synced.with_ballot(register.accepted, votes=votes)
        if register != state.disk[node] and not state.restarted:
            yield state.with_memory(node, state.disk[node])._replace(restarted=True)


def read_steps(state):
    read = state.read
    if read is None:
        proposed = [number for number, ballot in enumerate(state.ballots, 1) if ballot.value]
        for expired in (0, *proposed):
            yield state._replace(read=Read(state.chosen()[-1], expired))
        return
    for node, reply in enumerate(read.replies):
        if reply is None and state.is_synced(node):
            register = state.memory[node]
            replies = replaced(read.replies, node, register)
            alike = [other for other in replies if other and other.accepted == register.accepted]
            quiet = [other for other in alike if other.promised == other.accepted]
            if len(quiet) >= 2 or len(alike) == len(NODES):
                yield state._replace(read=read._replace(replies=(), result=register.value))
            elif None in replies:
                yield state._replace(read=read._replace(replies=replies))


def violation_in(state):
    chosen, read = state.chosen(), state.read
    if any(later[: len(earlier)] != earlier for earlier, later in combinations(chosen, 2)):
        return "a chosen write is lost"
    if read is None or read.result is None:
        return ""
    if read.result not in chosen or len(read.result) < len(read.chosen_before):
        return "a read shows a value that is stale or not chosen"
    if read.expired in chosen[-1] and read.expired not in read.result:
        return "a write takes effect after a read has shown that it failed"
    return ""


def plans(count):
    """Every way to give so many ballots to two proposers, but for mirror images."""
    kinds = [Ballot(proposer, one_trip) for one_trip in (True, False) for proposer in (0, 1)]
    kinds.pop()  # in two trips it makes no difference who proposes
    for plan in product(kinds, repeat=count):
        proposers = [ballot.proposer for ballot in plan if ballot.one_trip]
        if proposers[:1] == [0]:
            yield plan


def check(count, *, reader, without=None):
    """Visit every state of every plan. Returns the first violation, if any, and the states visited."""
    visited = 0
    for plan in plans(count):
        stack = [State(plan)]
        seen = set(stack)
        while stack:
            state = stack.pop()
            visited += 1
            if violation := violation_in(state):
                return f"{violation}: {state}", visited
            following = {*write_steps(state, without), *disk_steps(state)}
            if reader:
                following.update(read_steps(state))
            stack += following - seen
            seen |= following
    return "", visited


if __name__ == "__main__":
    found, states = check(int(sys.argv[1]), reader=True)
    print(f"{states:,} states")
    sys.exit(found or 0)
