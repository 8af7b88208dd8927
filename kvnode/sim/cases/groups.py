"""Producers and workers that share streams through consumer groups.

Promises: each run ends by draining all groups. Workers drop some replies, as a crash would, and
acknowledge only what they have got. Never: trims a stream, or judges (`judge/groups.py` does).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from itertools import product
from random import Random
from typing import Any

from kvnode.core.functions.paged.reader import DAMAGED
from kvnode.sim.cases.case import Case, Kind, Load, PlannedOp
from kvnode.sim.cases.workloads import EXEC, MULTI
from kvnode.sim.judge.check import Judgement, Violation
from kvnode.sim.judge.groups import GroupHistory, ReceivedEntry
from kvnode.sim.judge.redis import MAYBE_DONE, NOT_DONE, ErrorReply, Words
from kvnode.sim.world.clock import START, Tenths, derive, tenths
from kvnode.sim.world.world import World

STREAMS, GROUP_NAMES = (b"jobs", b"mail"), (b"workers", b"auditors")
SHARES = {"add": 30, "read": 18, "wait": 14, "both": 8, "own": 8, "claim": 12, "move": 10}
"""Per cent of the packets."""
DROPS_EACH, KEEPS_EACH = 5, 3
"""A worker drops one delivery in so many, and leaves one in so many unacknowledged."""
DRAIN_TRIES, DRAIN_PAUSE_MS = 40, 500


def plan_workers(rng: Random, load: Load, lasts_ms: int) -> tuple[PlannedOp, ...]:
    """The packets of a run, ordered by time. Several go for one group at one moment."""
    ops: list[PlannedOp] = []
    while (at_ms := len(ops) * 1000 // load.rate) < lasts_ms:
        stream, group = (rng.choices(names, (4, 1))[0] for names in (STREAMS, GROUP_NAMES))
        for client in rng.sample(range(load.clients), rng.randint(1, 3)):
            packet = _packet(rng, stream, group, b"c%d" % client, len(ops))
            op = PlannedOp(
                number=len(ops),
                at_ms=at_ms,
                client=f"c{client}",
                kind=Kind.COMMANDS,
                key=stream,
                commands=tuple(packet),
                via=rng.getrandbits(30),
            )
            ops.append(op)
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


def _creation(stream: bytes, group: bytes) -> Words:
    return b"XGROUP", b"CREATE", stream, group, b"0", b"MKSTREAM"


class GroupClients:
    """The clients of a case. Each packet has a connection of its own."""

    def __init__(self, world: World, case: Case) -> None:
        self._world = world
        self._rng = derive(case.seed, "workers")
        self._added: dict[bytes, dict[bytes, bytes]] = {stream: {} for stream in STREAMS}
        """Stream -> id -> job."""
        self._histories = {pair: GroupHistory() for pair in product(STREAMS, GROUP_NAMES)}
        self._open = len(case.ops)
        self._draining = False
        self.outcomes: Counter[str] = Counter()
        world.timeline.after(1, self._create_groups)
        for op in case.ops:
            world.timeline.at(max(world.timeline.now + 1, START + tenths(op.at_ms)), self._act, op)

    @property
    def done(self) -> bool:
        """Whether every command was sent and is over."""
        return not self._open

    def _create_groups(self) -> None:
        self._send([_creation(*pair) for pair in self._histories])

    def _act(self, op: PlannedOp) -> None:
        self._open -= 1
        self._send(op.commands, op.via)

    def _send(
        self,
        commands: Sequence[Words],
        via: int | None = None,
        then: Callable[[Any], None] = lambda _: None,
    ) -> None:
        world = self._world
        nodes = [member.id for member in world.ring.members if world.serves(member.id)]
        if not nodes:
            return
        node = self._rng.choice(nodes) if via is None else nodes[via % len(nodes)]
        wire, invoked, left = world.node(node).door.connect(), world.timeline.now, list(commands)

        def on_reply(reply: Any) -> None:
            words = left.pop(0)
            if isinstance(reply, ErrorReply):
                self._on_error(reply.text)
            else:
                self.outcomes["answered"] += 1
                self._on_result(words, reply, invoked)
            then(reply)
            if not left:
                self._open -= 1

        self._open += 1
        wire.send(commands, on_reply)

    def _on_error(self, text: str) -> None:
        if text.startswith("NOGROUP"):
            # As libraries do. A group that was lost would deliver its entries again.
            self._create_groups()
        elif not text.startswith("BUSYGROUP"):
            expected = text.startswith((*MAYBE_DONE, *NOT_DONE)) and DAMAGED.text not in text
            assert expected, f"a client is told {text}"
            self.outcomes[text.split(maxsplit=1)[0].lower()] += 1

    def _on_result(self, words: Words, reply: Any, invoked: Tenths) -> None:
        match words:
            case (b"XADD", stream, *_, job):
                assert reply not in self._added[stream], f"two entries have the id {reply}"
                self._added[stream][reply] = job
            case (b"XACK", stream, group, *ids):
                acknowledged = self._histories[stream, group].acknowledged
                for entry_id in ids:
                    acknowledged.setdefault(entry_id, self._world.timeline.now)
            case (b"XAUTOCLAIM", stream, group, *_):
                self._work(stream, group, reply[1], invoked, is_new=False)
            case (b"XREADGROUP", _, group, *_, after):
                for stream, entries in reply or ():
                    self._work(stream, group, entries, invoked, is_new=after == b">")

    def _work(
        self, stream: bytes, group: bytes, entries: Any, invoked: Tenths, *, is_new: bool
    ) -> None:
        if not entries or not (self._draining or self._rng.randrange(DROPS_EACH)):
            return
        self._histories[stream, group].received += [
            ReceivedEntry(entry_id, fields and fields[1], is_new, invoked)
            for entry_id, fields in entries
        ]
        if not self._draining and self._rng.randrange(KEEPS_EACH):
            self._send([(b"XACK", stream, group, *(entry_id for entry_id, _ in entries))])

    def _insist(self, *words: bytes) -> Any:
        """The result of a command once all is mended."""
        replies: list[Any] = []
        for _ in range(DRAIN_TRIES):
            self._send([words], then=replies.append)
            self._world.run_until(lambda: self.done)
            if replies and not isinstance(replies[-1], ErrorReply):
                return replies[-1]
            self._world.run(DRAIN_PAUSE_MS)
        raise AssertionError(f"once all is mended, {words} gets {replies[-1:]}")

    def read_all(self, client: str, broken: list[Violation]) -> None:
        """Drain every group, and judge it."""
        self._draining = True
        for (stream, group), history in self._histories.items():
            stored = {at: fields[1] for at, fields in self._insist(b"XRANGE", stream, b"-", b"+")}
            if gone := self._added[stream].items() - stored.items():
                broken.append(Violation("no_lost_element", stream, f"it lacks {sorted(gone)}"))
            if len(set(stored.values())) < len(stored):
                broken.append(Violation("delivered_once", stream, "a job was added twice"))
            self._drain(stream, group, client.encode())
            for claim, text in history.problems(stored):
                broken.append(Violation(claim, stream, f"group {group.decode()}: {text}"))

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
        """The counts of the run. `read_all` has told what was wrong."""
        unknown = sum(self.outcomes[word.lower()] for word in MAYBE_DONE)
        return Judgement(
            violations=[],
            unjudged=[],
            operations=self.outcomes.total(),
            acknowledged=sum(map(len, self._added.values())),
            indeterminate=unknown,
            failed=self.outcomes.total() - self.outcomes["answered"] - unknown,
            lost=0,
            stale_reads=0,
            max_siblings=0,
        )
