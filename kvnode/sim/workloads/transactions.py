"""Redis clients that send transactions in a case, and the verdict on their replies.

Promises: the verdict rests on the bytes that clients were sent. Each packet has a connection of its
own, and its client waits for as long as that lasts. Never: sends a command twice, or searches for an
order itself: `judge/search.py` does.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

from kvnode.sim.cases.case import Case, PlannedOp
from kvnode.sim.judge.check import Judgement, Violation, combined
from kvnode.sim.judge.search import STEPS_MAX
from kvnode.sim.judge.transactions import Transaction
from kvnode.sim.workloads.base import RunContext, Workload
from kvnode.sim.workloads.history import (
    WAITING_MAX,
    PacketSender,
    TimedBackup,
    backup_problem,
    describe,
    judge_history,
    unexplained,
)
from kvnode.sim.workloads.packets import BANK, keys_of, plan_transactions
from kvnode.sim.world.clock import Tenths


class TransactionClients(Workload):
    """Each client sends one packet, at its time."""

    name = "transactions"
    chance = 0.15
    uses_database_0 = True

    @classmethod
    def plan(cls, case: Case) -> Case:
        return cls.with_ops(case, plan_transactions, struck_each=1)

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._packets = PacketSender(self.world)
        self.histories = self._packets.histories
        self.replies = self._packets.outcomes
        self.keys = sorted({key for op in self.ops for key in keys_of(op.key)})
        for op in self.ops:
            self.after(op.at_ms, self._act, op)

    @property
    def done(self) -> bool:
        return not self.pending and not self._packets.waiting.total()

    def check(self) -> None:
        """Read each group, and write a new one. All of it must be answered."""
        last = b"last"
        steps = [(group, (b"MGET", *keys_of(group))) for group in self.histories]
        steps.append((last, (b"MSET", *(word for key in keys_of(last) for word in (key, b"1")))))
        for group, words in steps:
            wire = self.world.node(self.world.owners(group)[0]).door.connect()
            self.run.violations += self._packets.last_request(group, wire, words)

    def judgement(self) -> Judgement:
        return judge_transactions(self.histories, backups_since=self.run.backups_since)

    def _act(self, op: PlannedOp) -> None:
        world = self.world
        # It goes to the node that the plan may strike, or else to a member that works.
        members = [member.id for member in world.ring.members if world.serves(member.id)]
        node = f"n{op.via % self.case.nodes + 1}"
        if not members or self._packets.waiting[op.key] >= WAITING_MAX:
            return
        if not world.serves(node) or op.via // 64 % 8 == 0:
            node = members[op.via // 512 % len(members)]
        self._packets.converse(op.client, op.key, world.node(node).door.connect(), op.commands)


def judge_transactions(
    histories: Mapping[bytes, Sequence[Transaction]],
    most: int = STEPS_MAX,
    backups_since: Callable[[Tenths], Sequence[TimedBackup]] = lambda _: (),
) -> Judgement:
    """The verdict on the transactions of each group of keys, and on its keys in backups."""

    def violations(group: bytes, history: Sequence[Transaction]) -> Iterator[Violation]:
        for transaction in history:
            if group.startswith(BANK) and (total := _total(group, transaction)):
                text = f"the total is {total}, and not 0: {describe(transaction)}"
                yield Violation("total_is_constant", group, text)
                return
        if text := unexplained(history, most):
            yield Violation("serializable", group, text)
        for backup in backups_since(min((t.invoked for t in history), default=0)):
            if text := backup_problem(history, backup, 0, keys_of(group)):
                yield Violation("backup_is_a_moment", group, text)

    return combined([judge_history(*each, violations(*each)) for each in sorted(histories.items())])


def _total(group: bytes, transaction: Transaction) -> int:
    """The sum of the balances in a snapshot of all accounts; 0 for any other transaction."""
    told, keys = transaction.told, {key for words in transaction.commands for key in words[1:]}
    if not isinstance(told, list) or keys != set(keys_of(group)):
        return 0
    balances = told[0] if isinstance(told[0], list) else told
    return sum(int(balance) for balance in balances if isinstance(balance, bytes))
