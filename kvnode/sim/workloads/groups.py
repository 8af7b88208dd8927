"""Producers and workers that share streams through consumer groups.

Promises: each run ends by draining all groups. Workers drop some replies, as a crash would, and
acknowledge only what they have got. Never: trims a stream, or judges (`judge/groups.py` does).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import product
from random import Random
from typing import Any

from kvnode.sim.cases.case import GROUPS, Case, Load, PlannedOp, packet_op
from kvnode.sim.cases.limits import names_size_limit
from kvnode.sim.judge.check import Judgement
from kvnode.sim.judge.groups import GroupHistory, ReceivedEntry
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.redis import MAYBE_DONE, ErrorReply, Words
from kvnode.sim.judge.search import FOREVER
from kvnode.sim.workloads.base import RunContext, Workload, fate_of
from kvnode.sim.workloads.features import Feature
from kvnode.sim.workloads.packets import EXEC, MULTI
from kvnode.sim.world.clock import Tenths, derive

STREAMS, GROUP_NAMES = (b"jobs", b"mail"), (b"workers", b"auditors")
SHARES = {"add": 30, "read": 18, "wait": 14, "both": 8, "own": 8, "claim": 12, "move": 10}
"""Per cent of the packets."""
DROPS_EACH, KEEPS_EACH = 5, 3
"""A worker drops one delivery in so many, and leaves one in so many unacknowledged."""
CALL = b"return redis.call(unpack(ARGV))"
DRAIN_TRIES, DRAIN_PAUSE_MS = 40, 500


def plan_workers(rng: Random, load: Load, lasts_ms: int) -> tuple[PlannedOp, ...]:
    """The packets of a run, ordered by time. Several go for one group at one moment."""
    ops: list[PlannedOp] = []
    while (at_ms := len(ops) * 1000 // load.rate) < lasts_ms:
        stream, group = (rng.choices(names, (4, 1))[0] for names in (STREAMS, GROUP_NAMES))
        for client in rng.sample(range(load.clients), rng.randint(1, 3)):
            packet = _packet(rng, stream, group, b"c%d" % client, len(ops))
            ops.append(packet_op(rng, at_ms, f"c{client}", stream, *packet))
    return tuple(ops)


def _packet(rng: Random, stream: bytes, group: bytes, consumer: bytes, number: int) -> list[Words]:
    count = b"COUNT", b"%d" % rng.randint(1, 4)
    read = b"XREADGROUP", b"GROUP", group, consumer, *count
    jobs = [b"%d.%d" % (number, n) for n in range(rng.randint(1, 5))]
    away = rng.choice((b"RENAME", b"COPY")), stream, b"spare"
    packets: dict[str, list[Words]] = {
        "add": [(b"XADD", stream, b"*", b"job", job) for job in jobs],
        "read": [(*read, b"STREAMS", stream, b">")],
        "wait": [(*read, b"BLOCK", b"600", b"STREAMS", stream, b">")],
        "both": [(*read, b"BLOCK", b"200", b"STREAMS", *STREAMS, b">", b">")],
        "own": [(*read, b"STREAMS", stream, b"0")],
        "claim": [(b"XAUTOCLAIM", stream, group, consumer, b"100", b"-", *count)],
        "move": [MULTI, away, (b"RENAME", b"spare", stream), EXEC],
    }
    return packets[rng.choices(list(SHARES), list(SHARES.values()))[0] if number else "add"]


class GroupClients(Workload):
    """Each packet has a connection of its own. Beside other workloads, some commands run in scripts."""

    name = GROUPS
    chance = 0.15
    features = (Feature.CONSUMER_GROUP,)
    uses_database_0 = True
    joins_restore = True

    @classmethod
    def plan(cls, case: Case) -> Case:
        return cls.with_ops(case, plan_workers, struck_each=1)

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self.rng = derive(self.case.seed, "workers")
        self.keys = list(STREAMS)
        self.watched_key = STREAMS[0]
        self._added: dict[bytes, dict[bytes, bytes]] = {stream: {} for stream in STREAMS}
        """Stream -> id -> job."""
        self._added_at: dict[bytes, Tenths] = {}
        self._histories = {pair: GroupHistory() for pair in product(STREAMS, GROUP_NAMES)}
        self._draining = False
        self.after(0.1, self._create_groups)
        for op in self.ops:
            self.after(max(0.1, op.at_ms), self._act, op)

    def _create_groups(self) -> None:
        self._send([(b"XGROUP", b"CREATE", *pair, b"0", b"MKSTREAM") for pair in self._histories])

    def _act(self, op: PlannedOp) -> None:
        commands, meetings = op.commands, self.run.meetings
        if self.case.mixed:
            meetings.begin(Feature.CONSUMER_GROUP, [op.key])  # a group is at work while it exists
            if EXEC in commands:
                meetings.begin(Feature.TRANSACTION, [op.key])()
            elif op.number % 4 == 0 and b"BLOCK" not in commands[0]:
                meetings.begin(Feature.SCRIPT, [op.key])()
                commands = tuple((b"EVAL", CALL, b"1", op.key, *words) for words in commands)
        self._send(commands, op.via)

    def _send(
        self,
        commands: Sequence[Words],
        via: int | None = None,
        then: Callable[[Any], None] = lambda _: None,
    ) -> None:
        world = self.world
        nodes = [member.id for member in world.ring.members if world.serves(member.id)]
        if not nodes:
            return
        node = self.rng.choice(nodes) if via is None else nodes[via % len(nodes)]
        wire, invoked, left = world.node(node).door.connect(), world.timeline.now, list(commands)

        def on_reply(reply: Any) -> None:
            words = left.pop(0)
            if isinstance(reply, ErrorReply):
                self._on_error(reply.text)
            else:
                self.replies["answered"] += 1
                self._on_result(words, reply, invoked)
            then(reply)
            if not left:
                self.pending -= 1

        self.pending += 1
        wire.send(commands, on_reply)

    def _on_error(self, text: str) -> None:
        if text.startswith("NOGROUP"):
            # As libraries do. A group that was lost would deliver its entries again.
            self._create_groups()
        elif not text.startswith("BUSYGROUP"):
            refused = fate_of(ErrorReply(text)) is Fate.FAILED and self.case.size_limits
            allowed = refused and names_size_limit(text)
            self.replies["over_limit" if allowed else text.split(maxsplit=1)[0].lower()] += 1

    def _on_result(self, words: Words, reply: Any, invoked: Tenths) -> None:
        match words:
            case (b"EVAL", *_):
                self._on_result(words[4:], reply, invoked)
            case (b"XADD", stream, *_, job):
                assert reply not in self._added[stream], f"two entries have the id {reply}"
                self._added[stream][reply] = job
                self._added_at[job] = self.world.timeline.now
            case (b"XACK", stream, group, *ids):
                acknowledged = self._histories[stream, group].acknowledged
                for entry_id in ids:
                    acknowledged.setdefault(entry_id, self.world.timeline.now)
            case (b"XAUTOCLAIM", stream, group, *_):
                self._work(stream, group, reply[1], invoked, is_new=False)
            case (b"XREADGROUP", _, group, *_, after):
                for stream, entries in reply or ():
                    self._work(stream, group, entries, invoked, is_new=after == b">")

    def _work(
        self, stream: bytes, group: bytes, entries: Any, invoked: Tenths, *, is_new: bool
    ) -> None:
        if not entries or not (self._draining or self.rng.randrange(DROPS_EACH)):
            return
        self._histories[stream, group].received += [
            ReceivedEntry(entry_id, fields and fields[1], is_new, invoked)
            for entry_id, fields in entries
        ]
        if not self._draining and self.rng.randrange(KEEPS_EACH):
            self._send([(b"XACK", stream, group, *(entry_id for entry_id, _ in entries))])

    def _insist(self, *words: bytes) -> Any:
        """The result of a command once all is mended."""
        replies: list[Any] = []
        for _ in range(DRAIN_TRIES):
            self._send([words], then=replies.append)
            self.world.run_until(lambda: self.done)
            if replies and not isinstance(replies[-1], ErrorReply):
                return replies[-1]
            self.world.run(DRAIN_PAUSE_MS)
        raise AssertionError(f"after the faults have ended, {words} gets {replies[-1:]}")

    def settle(self) -> None:
        """Drain every group, and check it. A restored stream has the entries from before its backup."""
        until = self.run.backups[-1].began if self.run.restored else FOREVER
        self._draining = True
        for (stream, group), history in self._histories.items():
            stored = {at: fields[1] for at, fields in self._insist(b"XRANGE", stream, b"-", b"+")}
            owed = {
                (at, job) for at, job in self._added[stream].items() if self._added_at[job] < until
            }
            if gone := owed - stored.items():
                self.fail("no_lost_element", stream, f"it lacks {sorted(gone)}")
            if len(set(stored.values())) < len(stored):
                self.fail("delivered_once", stream, "a job was added twice")
            self._drain(stream, group, b"judge")
            if self.run.restored:
                continue
            for claim, text in history.problems(stored):
                self.fail(claim, stream, f"group {group.decode()}: {text}")

    def _drain(self, stream: bytes, group: bytes, consumer: bytes) -> None:
        self._insist(b"XREADGROUP", b"GROUP", group, consumer, b"STREAMS", stream, b">")
        for _ in range(DRAIN_TRIES):
            count, _, _, consumers = self._insist(b"XPENDING", stream, group)
            assert count == sum(int(own) for _, own in consumers or ()), (count, consumers)
            if not count:
                return
            claim = b"XAUTOCLAIM", stream, group, consumer, b"0", b"-", b"COUNT", b"%d" % count
            if entries := self._insist(*claim)[1]:
                self._insist(b"XACK", stream, group, *(entry_id for entry_id, _ in entries))
        raise AssertionError(f"group {group!r} of {stream!r} cannot be drained")

    def judgement(self) -> Judgement:
        unknown = sum(self.replies[word.lower()] for word in MAYBE_DONE)
        return Judgement(
            operations=self.replies.total(),
            acknowledged=sum(map(len, self._added.values())),
            indeterminate=unknown,
            failed=self.replies.total() - self.replies["answered"] - unknown,
        )
