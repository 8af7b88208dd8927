"""Redis clients that send transactions in a case, and the verdict on their replies.

Promises: the verdict rests on the bytes that clients were sent. Each packet has a connection of its
own, and its client waits for as long as that lasts. Never: sends a command twice, or searches for an
order itself: `judge/cycles.py` and `judge/serial.py` do.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence

from kvnode.protocol import causes
from kvnode.sim.cases.case import Case, PlannedOp
from kvnode.sim.cases.workloads import BANK, EXEC, LIST, MULTI, WATCH, keys_of
from kvnode.sim.judge.check import Judgement, Violation
from kvnode.sim.judge.cycles import anomaly
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.linear import TooMuch
from kvnode.sim.judge.redis import ErrorReply, Words
from kvnode.sim.judge.serial import STEPS_MAX, unserializable
from kvnode.sim.judge.transactions import Reply, Transaction, is_answer
from kvnode.sim.world.clock import START, millis, tenths
from kvnode.sim.world.door import GuestWire
from kvnode.sim.world.world import World

WAITING_MAX = 8
"""Most packets on one group that wait for replies. Further ones are not sent: many transactions at
once, with unknown outcomes, would take too long to judge."""
TOLD_MAX = 16
"""Transactions that the verdict lists of a broken history."""


class PacketSender:
    """Sends packets of Redis commands, and notes the transactions in them with their replies."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.waiting: Counter[bytes] = Counter()
        """Group -> how many packets wait for replies."""
        self.histories: dict[bytes, list[Transaction]] = {}
        """Group -> its transactions."""
        self.outcomes: Counter[str] = Counter()

    def note(self, group: bytes, transaction: Transaction) -> None:
        """A transaction has ended."""
        self.histories.setdefault(group, []).append(transaction)
        self.outcomes[_outcome(transaction)] += 1

    def converse(
        self,
        client: str,
        group: bytes,
        wire: GuestWire,
        commands: Sequence[Words],
        then: Callable[[list[Reply]], None] = lambda _: None,
    ) -> None:
        """Send a packet. After WATCH and MGET its client waits for their replies."""

        def go_on(replies: list[Reply]) -> None:
            watch, values = replies
            if watch != b"OK" or not isinstance(values, list) or not wire.open:
                return then(replies)
            read = zip(commands[0][1:], values, strict=True)
            watched = {key: data if isinstance(data, bytes) else None for key, data in read}
            rest = [_computed(words, watched) for words in commands[2:]]
            return self.send(client, group, wire, rest, watched, then)

        if commands[0][0] == WATCH:
            self.send(client, group, wire, commands[:2], {}, go_on)
        else:
            self.send(client, group, wire, commands, {}, then)

    def send(
        self,
        client: str,
        group: bytes,
        wire: GuestWire,
        commands: Sequence[Words],
        watched: Mapping[bytes, bytes | None],
        then: Callable[[list[Reply]], None] = lambda _: None,
    ) -> None:
        """Send commands at once. `then` is called with all their replies."""
        timeline = self._world.timeline
        self.histories.setdefault(group, [])
        invoked = timeline.now
        replies: list[Reply] = []
        ends = dict(_transactions(commands))
        previous: Transaction | None = None

        def hear(reply: Reply) -> None:
            nonlocal previous
            if (parts := ends.get(len(replies))) is not None:
                previous = Transaction(
                    client=client,
                    commands=parts,
                    told=told_of(commands[len(replies)], reply),
                    invoked=invoked,
                    ended=timeline.now,
                    watched=watched,
                    follows=previous,
                )
                self.note(group, previous)
            replies.append(reply)
            if len(replies) == len(commands):
                self.waiting[group] -= 1
                then(replies)

        self.waiting[group] += 1
        wire.send(commands, hear)


class TransactionClients:
    """The clients of a case. Each sends one packet, at its time."""

    def __init__(self, world: World, case: Case) -> None:
        self._world = world
        self._case = case
        self._planned = len(case.ops)
        self._read_all = False
        self._packets = PacketSender(world)
        self.histories, self.outcomes = self._packets.histories, self._packets.outcomes
        for op in case.ops:
            world.timeline.at(START + tenths(op.at_ms), self._act, op)

    @property
    def done(self) -> bool:
        """Whether every packet was sent and is over."""
        return not self._planned and not self._packets.waiting.total()

    def read_all(self, client: str, broken: list[Violation]) -> None:
        """Read each group in the end, and write a new one. All of it must be answered."""
        last = b"last"
        steps = [(group, (b"MGET", *keys_of(group))) for group in self.histories]
        steps.append((last, (b"MSET", *(word for key in keys_of(last) for word in (key, b"1")))))
        for group, words in steps:
            node = self._world.owners(group)[0]
            self._packets.send(client, group, self._world.node(node).door.connect(), [words], {})
            self._world.run_until(lambda: self.done)
            if isinstance(told := self.histories[group][-1].told, ErrorReply):
                text = f"once all is mended {node} says {told.text}"
                broken.append(Violation("heals", group, text))
        self._read_all = True

    def judgement(self) -> Judgement:
        """The verdict on all replies. Lists can be judged only after their last read."""
        if self._read_all:
            return judge_transactions(self.histories)
        return judge_transactions(
            {g: h for g, h in self.histories.items() if not g.startswith(LIST)}
        )

    def _act(self, op: PlannedOp) -> None:
        world = self._world
        self._planned -= 1
        # It goes to the node that the plan may strike, or else to a member that works.
        members = [member.id for member in world.ring.members if world.serves(member.id)]
        node = f"n{op.via % self._case.nodes + 1}"
        if not members or self._packets.waiting[op.key] >= WAITING_MAX:
            return
        if not world.serves(node) or op.via // 64 % 8 == 0:
            node = members[op.via // 512 % len(members)]
        self._packets.converse(op.client, op.key, world.node(node).door.connect(), op.commands)


def _transactions(commands: Sequence[Words]) -> Iterator[tuple[int, tuple[Words, ...]]]:
    """The transactions of a packet, each with the place of the command that gets its reply."""
    multi = None
    for place, words in enumerate(commands):
        if words == MULTI:
            multi = place
        elif words == EXEC and multi is not None:
            yield place, tuple(commands[multi + 1 : place])
            multi = None
        elif multi is None and words[0] != WATCH:
            yield place, (words,)


def told_of(words: Words, reply: Reply) -> list[Reply] | ErrorReply | None:
    """What the reply to a command says of its transaction."""
    if isinstance(reply, ErrorReply) and not is_answer(reply):
        return reply
    return reply if words == EXEC and isinstance(reply, list | None) else [reply]


def _outcome(transaction: Transaction) -> str:
    told = transaction.told
    if isinstance(told, ErrorReply):
        return (
            "restoring"
            if causes.RESTORE_UNFINISHED.appears_in(told.text)
            else told.text.split()[0].lower()
        )
    return "watched" if told is None else "answered"


def _computed(words: Words, watched: Mapping[bytes, bytes | None]) -> Words:
    """A client that has read a balance computes the new one itself."""
    if words[0] != b"INCRBY":
        return words
    return b"SET", words[1], b"%d" % (int(watched[words[1]] or 0) + int(words[2]))


def judge_transactions(
    histories: Mapping[bytes, Sequence[Transaction]], most: int = STEPS_MAX
) -> Judgement:
    """The verdict on the transactions of each group of keys."""
    violations, unjudged, lengths = [], [], []
    for group, history in sorted(histories.items()):
        try:
            violations += _violations(group, history, most)
            lengths.append(len(history))
        except TooMuch:
            unjudged.append(f"{group!r}, {len(history)} transactions, takes too long to judge")
    every = [transaction for history in histories.values() for transaction in history]
    writes = Counter(transaction.fate for transaction in every if transaction.writes)
    return Judgement(
        violations=violations,
        unjudged=unjudged,
        operations=len(every),
        acknowledged=writes[Fate.OK],
        indeterminate=writes[Fate.UNKNOWN],
        failed=sum(t.fate is not Fate.OK for t in every) - writes[Fate.UNKNOWN],
        lost=0,
        stale_reads=0,
        max_siblings=0,
        linearizable=None if unjudged and not violations else not violations,
        registers=len(lengths),
        shortest=min(lengths, default=0),
    )


def _violations(group: bytes, history: Sequence[Transaction], most: int) -> list[Violation]:
    if group.startswith(BANK):
        for transaction in history:
            if total := _total(group, transaction):
                text = f"the total is {total}, and not 0: {_line(transaction)}"
                return [Violation("total_is_constant", group, text)]
    if group.startswith(LIST):
        found = anomaly(history)
        if found is None:
            return []
        text = f"{found.text}: {' | '.join(map(_line, found.transactions))}"
    else:
        text = unexplained(history, most)
    return [Violation("serializable", group, text)] if text else []


def unexplained(history: Sequence[Transaction], most: int = STEPS_MAX) -> str:
    """Why a history is not strictly serializable; empty if it is. Raises `TooMuch`."""
    wrong = unserializable(history, most)
    if wrong is None:
        return ""
    near = sorted((t for t in history if t.invoked <= wrong.ended), key=lambda t: t.ended)
    lines = [_line(transaction) for transaction in near if transaction is not wrong][-TOLD_MAX:]
    return f"no order explains {_line(wrong)}. Before and beside it: {' | '.join(lines)}"


def _total(group: bytes, transaction: Transaction) -> int:
    """The sum of the balances in a snapshot of all accounts; 0 for any other transaction."""
    told, keys = transaction.told, {key for words in transaction.commands for key in words[1:]}
    if not isinstance(told, list) or keys != set(keys_of(group)):
        return 0
    balances = told[0] if isinstance(told[0], list) else told
    return sum(int(balance) for balance in balances if isinstance(balance, bytes))


def _line(transaction: Transaction) -> str:
    told = transaction.told
    commands = ", ".join(b" ".join(words).decode() for words in transaction.commands)
    watched = f" if {dict(transaction.watched)}" if transaction.watched else ""
    reply = told.text[:60] if isinstance(told, ErrorReply) else repr(told)
    when = f"{millis(transaction.invoked - START)}..{millis(transaction.ended - START)} ms"
    return f"{transaction.client} {commands}{watched} -> {reply} at {when}"
