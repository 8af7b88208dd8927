"""The large collections of the mixed workload: jobs that move through all five types, in tiny pages.

Promises: only a push adds a job, and only a pop removes one. Renames, copies, trims and expiries keep
the collector at work meanwhile. Never: judges (`judge/jobs.py` and `judge/pages.py` do).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

from kvnode import config
from kvnode.core.functions import GONE, Content
from kvnode.core.functions.evaluation import ScriptJob, Step
from kvnode.core.functions.packing import unpack_reply
from kvnode.core.functions.paged.paging import evaluate
from kvnode.core.functions.stored import content_of
from kvnode.core.values.consensus import ACCEPTED, HEAD_BYTES, VALUED
from kvnode.core.values.store import HOLE
from kvnode.fronts.protocols import FUNCTIONS
from kvnode.protocol.redis.databases import stored_key
from kvnode.protocol.redis.pages import kind_of
from kvnode.protocol.types import decode_record
from kvnode.sim.cases.campaign import HEALS_WITHIN_MS, upgrades
from kvnode.sim.cases.case import Case
from kvnode.sim.cases.workloads import EXEC, MULTI
from kvnode.sim.judge.check import Violation
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.jobs import JobCommand, JobHistory, JobPlaces
from kvnode.sim.judge.pages import page_problems
from kvnode.sim.judge.redis import ErrorReply, Words
from kvnode.sim.mixed.clients import MixedClients, TimedBackup
from kvnode.sim.mixed.listeners import STEP_MS, fate_of, node_for
from kvnode.sim.mixed.plan import database_of
from kvnode.sim.world.clock import Tenths, derive, tenths
from kvnode.sim.world.world import World

DATABASE = config.DATABASES - 2
LIMITS = {"PAGES_DELETED_MAX": 2, "COLLECT_REST_MS": 300, "COLLECT_FULL_PASS_MS": 3_000}
COMMAND_EACH_MS = 160
QUEUES = b"queue", b"second"
READS: list[Words] = [
    *((b"LRANGE", queue, b"0", b"-1") for queue in QUEUES),
    (b"HKEYS", b"claimed"),
    (b"ZRANGE", b"ranked", b"0", b"-1"),
    (b"SMEMBERS", b"done"),
    (b"XRANGE", b"stream", b"-", b"+"),
]
CLAIM = b"""for _, job in ipairs(redis.call('lpop', KEYS[1], ARGV[1]) or {}) do
  redis.call('hset', 'claimed', job, 1)
  redis.call('zadd', 'ranked', #job % 3, job)
  redis[ARGV[2]]('xadd', 'stream', '*', 'job', job)
end"""
FINISH = b"""for _, job in ipairs(redis.call('zrange', 'ranked', 0, ARGV[1])) do
  redis.call('zrem', 'ranked', job)
  redis.call('hdel', 'claimed', job)
  redis.call('sadd', 'done', job)
end"""


def stored_contents(world: World) -> dict[bytes, Content]:
    """What the owners of each register have accepted last."""
    latest: dict[bytes, bytes] = {}
    for member in world.ring.members:
        for key, register in world.disk(member.id).kept_registers.items():
            newer = register[ACCEPTED] > latest.get(key, b"")[ACCEPTED]
            if newer and VALUED <= register < HOLE and member.id in world.owners(key):
                latest[key] = register
    return {key: content_of(decode_record(kept[HEAD_BYTES:])[0]) for key, kept in latest.items()}


def await_collection(world: World) -> list[str]:
    """What stays wrong with the pages after the collector has had its time."""
    patience = world.now_ms + HEALS_WITHIN_MS
    while (problems := page_problems(stored_contents(world))) and world.now_ms < patience:
        world.run(STEP_MS)
    return problems


class JobClients:
    """The clients that move jobs in the first act."""

    def __init__(self, world: World, case: Case, clients: MixedClients) -> None:
        self._world, self._clients = world, clients
        self._rng = rng = derive(case.seed, "jobs")
        self._history = JobHistory(logs_all=not upgrades(case))
        self._readings: list[tuple[JobPlaces, Tenths, Tenths]] = []
        self._may_fail = not case.calm or upgrades(case) or bool(case.size_limits)
        self._jobs = 0
        self._open = 0
        self._outcomes = Counter[str]()
        acts = [self._push, self._pop, self._claim, self._rearrange, self._read]
        for at_ms in range(0, case.lasts_ms, 2 * COMMAND_EACH_MS):
            # Two at about one time, so that they meet.
            for act in rng.choices(acts, (5, 2, 4, 4, 2), k=2) if at_ms else [self._push] * 2:
                self._open += 1
                world.timeline.after(tenths(at_ms + rng.uniform(0, 30)), act)

    @property
    def done(self) -> bool:
        """Whether every command is over."""
        return not self._open

    def _send(self, commands: list[Words], then: Callable[[Any], object] = lambda _: None) -> None:
        """Send one command, or several as a transaction."""

        def on_reply(reply: Any) -> None:
            self._open -= 1
            self._outcomes["job_commands"] += not isinstance(reply, ErrorReply)
            fate_of(reply, may_fail=self._may_fail)  # which knows all errors that may come
            then(reply)

        node = node_for(self._world, self._rng.randrange(60))
        if node is None:
            return on_reply(ErrorReply("CLUSTERDOWN no node serves"))
        wire = self._clients.connect(node, DATABASE)
        if len(commands) == 1:
            return wire.send(commands, on_reply)
        wire.send([MULTI, *commands], lambda _: None)
        return wire.send([EXEC], on_reply)

    def _record(self, command: JobCommand, words: Words) -> None:
        def on_reply(reply: Any) -> None:
            command.fate = fate_of(reply)
            command.ended = self._world.timeline.now
            if isinstance(reply, list):
                command.jobs = reply

        self._send([words], on_reply)

    def _push(self) -> None:
        rng, count = self._rng, self._rng.choice((1, 3, 12, 20))
        jobs = [b"job%05d" % (self._jobs + n) + b"." * rng.randrange(12) for n in range(count)]
        self._jobs += count
        push = JobCommand(invoked=self._world.timeline.now, count=count, jobs=jobs)
        self._history.pushes.append(push)
        name, words = rng.choice(((b"RPUSH", jobs), (b"LPUSH", jobs[::-1])))
        self._record(push, (name, rng.choice(QUEUES), *words))

    def _pop(self) -> None:
        rng = self._rng
        pop = JobCommand(invoked=self._world.timeline.now, count=rng.choice((1, 2, 9)))
        self._history.pops.append(pop)
        self._record(pop, (rng.choice((b"LPOP", b"RPOP")), rng.choice(QUEUES), b"%d" % pop.count))

    def _claim(self) -> None:
        count = b"%d" % self._rng.randint(2, 8)
        call = b"call" if self._history.logs_all else b"pcall"
        claim = b"EVAL", CLAIM, b"1", self._rng.choice(QUEUES), count, call
        self._send([self._rng.choice((claim, claim, (b"EVAL", FINISH, b"0", count)))])

    def _rearrange(self) -> None:
        """Move or copy pages, and leave garbage."""
        a, b = self._rng.sample(QUEUES, 2)
        key = self._rng.choice((a, b, self._rng.choice(READS)[1]))
        copy = b"COPY", a, b"copy", b"REPLACE"
        ways: list[list[Words]] = [
            [(b"RENAME", a, b"spare"), (b"RENAME", b, a), (b"RENAME", b"spare", b)],
            [(b"RENAME", a, b"spare"), (b"RENAME", b, a), (b"RENAME", b"spare", b)],
            [(b"COPY", key, b"spare"), (b"RENAME", b"spare", key)],
            [copy, (b"PEXPIRE", b"copy", b"200")],
            [copy],
            [(b"LTRIM", b"copy", b"0", b"5")],
        ]
        self._send(self._rng.choice(ways))

    def _read(self) -> None:
        began = self._world.timeline.now

        def on_reply(reply: Any) -> None:
            if fate_of(reply) is Fate.OK:
                self._readings.append((_places(reply), began, self._world.timeline.now))

        self._send(READS, on_reply)

    def _read_last(self, clients: MixedClients) -> JobPlaces:
        self._clients, before = clients, len(self._readings)
        patience = self._world.now_ms + HEALS_WITHIN_MS
        while len(self._readings) == before:
            assert self._world.now_ms < patience, "the collections can never be read"
            self._open += 1
            self._read()
            self._world.run_until(lambda: self.done)
        return self._readings[-1][0]

    def _was_flushed(self, by: Tenths) -> bool:
        records = self._clients.records
        own = [records[group] for group in records if database_of(group) == DATABASE]
        return any(flush.began <= by for record in own for flush in record.flushes)

    def conclude(self, backups: list[TimedBackup], outcomes: Counter[str]) -> list[Violation]:
        """All is mended. Returns what is wrong with any reading, any backup, or the pages."""
        self._read_last(self._clients)
        broken = await_collection(self._world)
        for backup in backups:
            contents = _contents_of(backup)
            if problems := page_problems(contents, collected=False):
                broken += [f"in a backup, {problem}" for problem in problems]
            else:
                self._readings.append((_places_in(contents), backup.began, backup.ended))
        found = [Violation("pages_are_sound", b"jobs", text) for text in broken]
        for places, began, ended in self._readings:
            for claim, text in self._history.problems(places, began, ended):
                if claim != "no_lost_element" or not self._was_flushed(ended):
                    found.append(Violation(claim, b"jobs", text))
        outcomes += self._outcomes
        for node in self._world.nodes.values():
            outcomes["pages_collected"] += node.local.counters["pages_collected"]
        return found

    def check_restored(self, backup: TimedBackup, clients: MixedClients) -> list[Violation]:
        """The same after a restore."""
        places, expected = self._read_last(clients), _places_in(_contents_of(backup))
        found = [Violation("pages_are_sound", b"jobs", p) for p in await_collection(self._world)]
        if places != expected and not self._was_flushed(self._world.timeline.now):
            found.append(Violation("no_lost_element", b"jobs", f"{expected} came back as {places}"))
        return found


def _places(replies: Any) -> JobPlaces:
    assert all(type(each) in (list, tuple) for each in replies), f"a client is told {replies}"
    first, second, claimed, ranked, done, entries = map(list, replies)
    return JobPlaces(
        first_queue=first,
        second_queue=second,
        claimed=claimed,
        ranked=ranked,
        done=done,
        logged=[fields[1] for _, fields in entries],
    )


def _contents_of(backup: TimedBackup) -> dict[bytes, Content]:
    registers = {entry.key: entry.register for entry in backup.entries if entry.register}
    return {key: Content(each.value, kind=kind_of(each.meta)) for key, each in registers.items()}


def _places_in(contents: Mapping[bytes, Content]) -> JobPlaces:
    steps: list[Step] = [(stored_key(DATABASE, r[1]), r[0], r[2:], ()) for r in READS]
    held = {step[0]: contents.get(step[0], GONE) for step in steps}
    job = ScriptJob(0, [steps], held, 0, config.PAIR_BYTES_CEILING)
    result = evaluate(FUNCTIONS, job, lambda key, _: contents[key].value)
    replies: Any = unpack_reply(result.replies[0])
    return _places([getattr(reply, "items", reply) for reply in replies])
