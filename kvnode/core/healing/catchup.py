"""Catching up: sends chosen registers to an owner that is behind, under the ballots that they have.

Promises: a register is sent only if a majority of its owners holds it durably under one ballot, and it
has no intent. Bounded, and within the throttle and the budget of repair. Never: draws a ballot, or
writes on an owner that has the value. What it cannot settle is left to a round (`registers/repair.py`).
Input: keys whose registers differ, ReadBatchAnswer, Votes, ticks.

    keys wait ─► ReadBatch to all other owners ─► AcceptRegisters to the one that is behind

docs/internals/catching-up.md has the rules, and why they are safe.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice

from msgspec import Struct

from kvnode import config
from kvnode.core.healing.exchange import Pair
from kvnode.core.healing.throttle import Throttle
from kvnode.core.state.budget import Background
from kvnode.core.state.demand import loadable
from kvnode.core.state.local import Local
from kvnode.core.state.members import Inquiry
from kvnode.core.values.consensus import ACCEPTED, LOCKED, NO_ENTRY, VALUED, under_ballot
from kvnode.protocol.consensus import AcceptRegisters, Verdict, Votes, checksum_of
from kvnode.protocol.messages import ReadBatch, ReadBatchAnswer
from kvnode.protocol.orders import REPAIR_THROTTLE
from kvnode.protocol.types import STRONG, NodeId


class CatchUpBatch(Struct, gc=False):
    """Registers of one partition on their way to one owner."""

    partition: int
    receiver: NodeId
    registers: dict[bytes, bytes]
    """As this node held them when it asked the others."""


class CatchUp:
    """The registers that this node may hold under a later ballot than another owner."""

    def __init__(self, local: Local, throttle: Throttle, repair: Callable[[bytes], None]) -> None:
        """`repair` has a key repaired by a round."""
        self._local = local
        self._throttle = throttle
        self._repair = repair
        self.waiting: dict[Pair, dict[bytes, None]] = {}
        """Partition and receiver -> keys. Invariant: none of them is empty."""
        self._under_way = 0

    def offer(self, pair: Pair, keys: Iterable[bytes]) -> None:
        """An exchange has found that this peer has other registers for these keys."""
        room = config.CATCH_UP_WAITING_MAX - sum(map(len, self.waiting.values()))
        if admitted := dict.fromkeys(islice(keys, room)):  # the next exchange finds the rest
            self.waiting.setdefault(pair, {}).update(admitted)
            self.go_on()

    def go_on(self) -> None:
        """Begin as many batches as the throttle and the budget allow."""
        local = self._local
        most = 1 if local.budget.limited else config.CATCH_UP_BATCHES_MAX
        while self.waiting and self._under_way < most:
            if not self._throttle.allows(local.now):
                local.limits.note_held(REPAIR_THROTTLE, local.now)
                return
            if not local.budget.admits(Background.REPAIR):
                return
            pair = next(iter(self.waiting))
            if not self._takes_part(*pair) or pair[1] in local.peers.avoided:
                del self.waiting[pair]
            elif registers := self._next_registers(pair):
                self._compare(CatchUpBatch(*pair, registers))

    def is_settled(self, partition: int) -> bool:
        """Whether this node owns a partition that does not move, and votes there."""
        routes, standing = self._local.routes, self._local.standing
        if routes.peers[partition] is None or partition in routes.pending:
            return False
        return standing.votes(partition) and not standing.refusal

    def _takes_part(self, partition: int, receiver: NodeId) -> bool:
        return self.is_settled(partition) and receiver in self._local.routes.other_owners(partition)

    def _next_registers(self, pair: Pair) -> dict[bytes, bytes]:
        """Take the keys of one batch from those that wait, and return the registers that may be sent."""
        local, waiting = self._local, self.waiting[pair]
        most = config.CATCH_UP_KEYS_LIMITED if local.budget.limited else config.BATCH_KEYS_MAX
        keys = list(islice(waiting, most))
        keys = keys[: loadable(local, keys)]
        unsynced = local.outbox.changes_registers(keys)
        registers = {}
        room = config.EXCHANGE_BYTES_TARGET
        for key, register in zip(keys, local.outbox.registers_of(keys), strict=True):
            del waiting[key]
            if register is None or key in unsynced or not _is_unlocked_value(register):
                self._repair(key)
                continue
            registers[key] = register
            room -= len(key) + len(register)
            if room <= 0:
                break
        if not waiting:
            del self.waiting[pair]
        return registers

    def _compare(self, batch: CatchUpBatch) -> None:
        local = self._local
        keys = list(batch.registers)
        ballots = [register[ACCEPTED] for register in batch.registers.values()]
        peers = local.routes.other_owners(batch.partition)
        self._throttle.spend(len(peers) * sum(map(len, keys + ballots)))
        self._throttle.spend(_bytes_of(batch.registers))  # or the next batch would begin too soon
        self._under_way += 1
        inquiry = Inquiry(
            nodes=peers,
            question=lambda rid, _: ReadBatch(
                rid, local.routes.epoch, STRONG, keys, ballots, everyone=True
            ),
            kind=ReadBatchAnswer,
            then=partial(self._on_compared, batch),
            deadline=local.now + config.REGISTER_STEP_MS,
            partition=batch.partition,
            skip=local.peers.avoided,
            background=True,
        )
        local.members.ask(inquiry)

    def _on_compared(self, batch: CatchUpBatch, inquiry: Inquiry[ReadBatchAnswer]) -> None:
        local = self._local
        if inquiry.moved or not self._takes_part(batch.partition, batch.receiver):
            return self._end_batch()
        need = local.routes.poll(batch.partition).need
        differing = {node: set(answer.differing) for node, answer in inquiry.answers.items()}
        current = local.outbox.registers_of(list(batch.registers))
        chosen = {}
        for place, (key, register) in enumerate(batch.registers.items()):
            holders = [node for node, places in differing.items() if place not in places]
            if batch.receiver in holders:
                continue
            is_majority = 1 + len(holders) >= need
            if is_majority and current[place] == register:
                chosen[key] = under_ballot(register, register[ACCEPTED], NO_ENTRY)
            else:
                self._repair(key)
        self._throttle.give_back(_bytes_of(batch.registers) - _bytes_of(chosen))
        if not chosen:
            return self._end_batch()
        return self._send(batch, list(chosen), list(chosen.values()))

    def _send(self, batch: CatchUpBatch, keys: list[bytes], registers: list[bytes]) -> None:
        local = self._local
        epoch = local.routes.since[batch.partition]
        deadline = local.until(batch.receiver, config.REGISTER_STEP_MS)
        checksum = checksum_of(keys + registers)
        inquiry = Inquiry(
            nodes=(batch.receiver,),
            question=lambda rid, _: AcceptRegisters(
                rid, epoch, deadline, keys, [epoch] * len(keys), registers, checksum
            ),
            kind=Votes,
            then=partial(self._on_votes, batch.receiver, keys),
            deadline=local.now + config.EXCHANGE_STEP_MS,
            background=True,
        )
        local.members.ask(inquiry)

    def _on_votes(self, receiver: NodeId, keys: list[bytes], inquiry: Inquiry[Votes]) -> None:
        if receiver in inquiry.answers:
            votes = inquiry.answers[receiver].votes
            refused = {vote.place for vote in votes if vote.verdict != Verdict.YES}
            unsettled = [key for place, key in enumerate(keys) if place in refused]
        else:
            unsettled = keys
        for key in unsettled:
            self._repair(key)
        for counter in ("registers_repaired", "registers_caught_up"):
            self._local.counters[counter] += len(keys) - len(unsettled)
        self._end_batch()

    def _end_batch(self) -> None:
        self._under_way -= 1
        self.go_on()

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert all(self.waiting.values()), "a batch without keys waits"
        assert 0 <= self._under_way <= config.CATCH_UP_BATCHES_MAX, f"{self._under_way} batches"


def _bytes_of(registers: dict[bytes, bytes]) -> int:
    return sum(map(len, registers)) + sum(map(len, registers.values()))


def _is_unlocked_value(register: bytes) -> bool:
    """Whether an encoded register has accepted a value or a tombstone, without an intent."""
    return register >= VALUED and not register[0] & LOCKED
