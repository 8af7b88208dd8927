"""The coordinator of transactions: lets them in, picks their protocol, and answers their clients.

Promises: a failure without `maybe_applied` means that nothing was written, and never will be.
Never: is needed for a transaction to end. Input: Transact, intents that somebody has waited for, pages
of scans, this node's answers to its own requests, ticks.

    only reads      two equal readings (`snapshots.py`); if the keys keep changing, as the last row
    one key         one function, in one round
    several keys    locks (`locking.py`)
    a script        `scripts.py`
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import READS, Reply, pack_step, several
from kvnode.core.functions.packing import pack_reply
from kvnode.core.state.local import Local
from kvnode.core.transactions.locking import Finish, IntentWrites, lock, reply_of
from kvnode.core.transactions.scripts import Scripts
from kvnode.core.transactions.snapshots import CHANGING, Snapshots
from kvnode.core.transactions.tasks import Steps, Tasks
from kvnode.protocol.messages import Error, Failed, Get, Put, Scanned, Written
from kvnode.protocol.requests import EVENTUAL_KEY
from kvnode.protocol.transactions import RELEASE, SCRIPT, Transact, transaction_problem
from kvnode.protocol.types import DEFAULT, STRONG, Address, Intent, Millis, Record


class Transactions:
    """The transactions that this node coordinates or settles."""

    def __init__(
        self,
        local: Local,
        request: Callable[[Get | Put], None],
        settled: Callable[[bytes], None],
    ) -> None:
        """`request` is explained by `Tasks`. `settled` is told when `settle` has done what it can."""
        self._local = local
        self._settled = settled
        self.tasks = Tasks(local, request)
        self._rids = self.tasks.rids
        self._settling: set[bytes] = set()
        """Keys whose intents are being settled. Invariant: a task runs for each."""
        self._finishing: set[int] = set()
        """Ids of the committed transactions whose keys this node releases."""
        self.scripts = Scripts(local, self.tasks, self._finishing, self._answer)

    def on_transact(self, client: Address, ask: Transact) -> None:
        """Begin a transaction, or refuse it before it leaves a trace."""
        local, keys = self._local, ask.keys
        if problem := transaction_problem(keys, len(ask.steps)):
            refusal = Error.INVALID, problem
        elif not local.routes.is_member:
            refusal = Error.REFUSED, f"{local.me} is no member of this cluster: ask one that is"
        elif len(self.tasks) >= config.TRANSACTIONS_MAX:
            refusal = Error.OVERLOADED, f"{config.TRANSACTIONS_MAX} transactions are under way here"
        elif all(step.function != SCRIPT for step in ask.steps):
            return self.tasks.start(self._transact(client, ask, keys))
        elif self.scripts.waiting >= config.SCRIPTS_WAITING_MAX:
            refusal = Error.OVERLOADED, f"{config.SCRIPTS_WAITING_MAX} scripts wait here"
        else:
            return self.scripts.begin(client, ask, keys)
        return self._answer(client, ask.rid, Failed(0, 0, *refusal))

    def _transact(self, client: Address, ask: Transact, keys: list[bytes]) -> Steps[None]:
        local = self._local
        timeout = min(ask.timeout_ms or local.settings.deadline_ms, config.BALLOT_LIFE_MS)
        deadline = local.now + timeout
        functions = {step.function for step in ask.steps}
        if not keys:
            return self._answer(client, ask.rid, ())
        answer = partial(self._answer, client, ask.rid)
        if READS.issuperset(functions):
            return (yield from self._read(ask, deadline, answer))
        if len(keys) == 1 and functions.isdisjoint(several.FUNCTIONS):
            commands = [pack_step(step.function, step.args) for step in ask.steps]
            args = ask.watched.get(keys[0], b""), *commands
            put = Put(self._rids.next(), keys[0], None, DEFAULT, STRONG, timeout)
            (done,) = yield [replace(put, function=b"kv:exec", args=args, follow=ask.pipelined)]
            return answer(reply_of(done))
        return (yield from lock(local, self._rids, ask, deadline, Finish(answer, self._finishing)))

    def _read(
        self, ask: Transact, deadline: Millis, answer: Callable[[Reply | Failed], None]
    ) -> Steps[None]:
        """Carry out a transaction that only reads."""
        snapshots = Snapshots(self._local, self._rids, deadline)
        if ask.pipelined and not ask.watched:
            return answer((yield from snapshots.in_order(ask.steps)))
        answered = False

        def answer_unless_eventual(result: Reply | Failed) -> None:
            """A key without a mode may become eventual between a reading and its hold."""
            nonlocal answered
            if not (isinstance(result, Failed) and result.message == EVENTUAL_KEY):
                answered = True
                answer(result)

        finish = Finish(answer_unless_eventual, self._finishing)
        while not answered:
            if (result := (yield from snapshots.at_one_moment(ask, ask.keys))) is not CHANGING:
                return answer(result)
            if snapshots.unlockable is not None:
                return answer(snapshots.unlockable)
            yield from lock(self._local, self._rids, ask, deadline, finish)
        return None

    def _answer(self, client: Address, rid: int, result: Reply | Failed) -> None:
        epoch = self._local.routes.epoch
        if isinstance(result, Failed):
            return self._local.outbox.send(client, replace(result, rid=rid, epoch=epoch))
        done = Written(rid=rid, epoch=epoch, acked=0, w=0, actor=0, time=0, past={})
        return self._local.outbox.send(client, replace(done, reply=pack_reply(result)))

    # ---- the transactions of others --------------------------------------------------------

    def settle(self, key: bytes, intent: Intent) -> None:
        """End the transaction that has locked this key: finish it if it is committed, else abort it."""
        if key not in self._settling:
            self._settling.add(key)
            self._local.counters["intents_settled"] += 1
            self.tasks.start(self._settle(key, Intent(intent.id, intent.began, intent.first)))

    def _settle(self, key: bytes, intent: Intent) -> Steps[None]:
        writes = IntentWrites(self._local, self._rids, intent)
        found = yield from writes.ask_first()
        others = [k for k in found if isinstance(k, bytes)] if isinstance(found, tuple) else None
        if key == intent.first:
            if others is not None:
                yield from writes.release(others)
        elif others is not None:
            yield [writes.put(key, RELEASE)]
        elif isinstance(found, int):
            yield from writes.drop([key])
        self._settling.remove(key)
        self._settled(key)
        if others is not None and key != intent.first and intent.id not in self._finishing:
            self._finishing.add(intent.id)
            yield from writes.release(others)
            self._finishing.discard(intent.id)

    def send_settled(
        self,
        client: Address,
        page: Scanned,
        locked: Mapping[bytes, Record],
        shown: Callable[[Scanned], Scanned],
        deadline: Millis,
    ) -> None:
        """Send what `shown` makes of a page of a scan, once its locked rows are read anew."""

        def steps() -> Steps[None]:
            result = yield from Snapshots(self._local, self._rids, deadline).settled(page, locked)
            reply = replace(result, rid=page.rid) if isinstance(result, Failed) else shown(result)
            self._local.outbox.ack(client, reply)

        self.tasks.start(steps())

    def on_tick(self, now: Millis) -> None:
        """Give up requests whose answers are lost."""
        self.tasks.on_tick(now)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        self.tasks.check_invariants()
        self.scripts.check_invariants()
        assert len(self._settling) <= len(self.tasks), f"nothing settles {self._settling}"
