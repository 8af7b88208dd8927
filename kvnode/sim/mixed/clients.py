"""The clients of one act of the mixed workload, and the record of what they are told.

Promises: Redis clients go through a door. Where the mode of an answer matters the client speaks the
node's own protocol, whose replies name it. Those go through the client library. Never: judges.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable
from functools import partial
from typing import NamedTuple, Protocol, TypeAlias

from msgspec import Struct
from msgspec.structs import replace

from kvnode.core.functions.evaluation import ScriptJob, ScriptResult
from kvnode.core.values.store import ROOMY
from kvnode.protocol import causes
from kvnode.protocol.authors import TO_BE_NAMED
from kvnode.protocol.backup.restores import BackupEntry
from kvnode.protocol.context import encode_context
from kvnode.protocol.messages import Condition, Get, Put, Written
from kvnode.protocol.redis.databases import client_key, context_key, stored_key
from kvnode.protocol.types import DEFAULT, MODES, STRONG, NodeId
from kvnode.sim.cases.campaign import upgrades
from kvnode.sim.cases.case import Case, PlannedOp
from kvnode.sim.cases.transactions import WAITING_MAX, PacketSender, told_of
from kvnode.sim.cases.variations import begin_habits
from kvnode.sim.cases.workloads import EXEC, keys_of
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.redis import NO_REPLY, Words
from kvnode.sim.judge.transactions import Reply, Transaction
from kvnode.sim.mixed.features import Feature, Meetings
from kvnode.sim.mixed.plan import DURABLE, DURABLE_NUMBER, Act, GroupPlan, database_of
from kvnode.sim.world.clients import Call
from kvnode.sim.world.clock import WALL, Tenths, derive, tenths
from kvnode.sim.world.door import GuestWire
from kvnode.sim.world.ground import NativeClients
from kvnode.sim.world.world import World

TIMEOUT_MS = 2_000
NATIVE_CLIENTS = 4
REPEAT_MS = 80
"""Within this time a client repeats a put whose reply it has lost."""
FULL_MS = 400
"""How long a disk stays full."""
RIVAL_WITH = (2, 3, 3, 4)
"""The places of a conversion's requests, from 0, beside which a write of its key may be sent."""
SCRIPT = "script"
"""How the names of the clients begin that send scripts."""

Kept: TypeAlias = tuple[bytes | None, tuple[bytes, ...]]
"""The value that a conversion has kept, and those that it has dropped."""


def serves_memcached(case: Case) -> bool:
    """Whether the memcached ports of a case get the cache. Otherwise they keep database 0."""
    return not upgrades(case) and bool(derive(case.seed, "memcached").randrange(4))


class TimedBackup(NamedTuple):
    """A backup, and between which times its moment lies."""

    entries: list[BackupEntry]
    began: Tenths
    ended: Tenths


class Tools(Protocol):
    """The parts of the product that lie outside of a node's core."""

    def library(self, world: World) -> NativeClients:
        """The native clients of a world."""
        ...

    def evaluate(self, job: ScriptJob) -> ScriptResult:
        """Run scripts, as the Lua process does."""
        ...

    def convert(
        self, world: World, db: int, key: bytes, keep: str | None
    ) -> Generator[Get | Put, Call, Kept | None]:
        """The requests of a conversion, each answered with its call. Ends with None if it fails."""
        ...

    def backup(self, world: World) -> TimedBackup | None:
        """Take a backup while time passes. None if that fails."""
        ...

    def merge(
        self, world: World, entries: list[BackupEntry], *, overwrite: bool
    ) -> dict[bytes, bool | None]:
        """Merge entries of one database while time passes. Returns whether each stored key was
        written; None if that is not known.
        """
        ...

    def restore(self, world: World, entries: list[BackupEntry], rounds: int) -> str:
        """Restore a backup while time passes, or stop after so many rounds of requests, unless that is
        0. Returns why it is not restored; empty if it is.
        """
        ...


class ConversionRun(Struct):
    """One run of `kvctl convert`."""

    key: bytes
    calls: list[Call] = []
    kept: Kept | None = None
    """None unless it has succeeded."""

    def races_with(self, call: Call) -> bool:
        """Whether this is a write of its key that was under way at the same time."""
        if not isinstance(call.ask, Put) or call.ask.key != self.key:
            return False
        began, ended = self.calls[0].invoked, self.calls[-1].replied
        assert ended is not None and call.replied is not None
        return call.invoked <= ended and began <= call.replied


class FlushRun(NamedTuple):
    """One flush of a group's database."""

    began: Tenths
    ended: Tenths
    finished: bool


class MergedKey(NamedTuple):
    """What `kvctl backup restore` has done to one key of a running cluster."""

    entry: BackupEntry
    overwrite: bool
    written: bool | None
    began: Tenths
    ended: Tenths

    def may_show_in(self, call: Call) -> bool:
        """Whether a read may find the value that was brought back."""
        same_key = call.written_key == client_key(self.entry.key)
        return same_key and self.written is not False and (call.replied or 0) >= self.began


class GroupRecord(Struct):
    """What clients have done to one group, beside the transactions of Redis clients."""

    calls: list[Call] = []
    """The requests of native clients."""
    conversions: list[ConversionRun] = []
    merges: list[MergedKey] = []
    flushes: list[FlushRun] = []


class MixedClients:
    """The clients of one act."""

    def __init__(self, world: World, tools: Tools, meetings: Meetings, case: Case) -> None:
        self._case = case
        self._world = world
        self._tools = tools
        self._meetings = meetings
        self._open = 0
        """Operations that are planned or under way, but for packets that wait for replies."""
        self._fills_begun = self._fills_ended = 0
        """The operations that keep disks full for a while."""
        self._losses = derive(case.seed, "lost replies")
        self.packets = PacketSender(world)
        self.records = {group: GroupRecord() for group in sorted({op.key for op in case.ops})}
        self._visits = GroupPlan(
            derive(case.seed, "visits"), DURABLE_NUMBER, world.ring, {}, calm=False
        )
        self._acts: dict[str, Callable[[PlannedOp, NodeId], object]] = {
            Act.PACKET: self._packet,
            Act.MEMCACHED: self._packet if serves_memcached(case) else self._memcached,
            Act.SCRIPT: self._script,
            Act.NATIVE: self._native,
            Act.CHAIN: self._chain,
            Act.CONVERT: self._convert,
            Act.FLUSH: lambda op, node: self.flush(node, database_of(op.key)),
            Act.FILL: self._fill,
        }

    @property
    def done(self) -> bool:
        """Whether every operation was begun and is over."""
        return not (self._open or self.packets.waiting.total() or self._world.asking.waiting)

    def schedule(self, ops: Iterable[PlannedOp], from_ms: int) -> None:
        """Begin operations at their times. The planned time `from_ms` is now."""
        for op in ops:
            if op.condition in self._acts:
                self._open += 1
                self._world.timeline.after(tenths(op.at_ms - from_ms), self._act, op)

    def _act(self, op: PlannedOp) -> None:
        world = self._world
        self._open -= 1
        members = [member.id for member in world.ring.members if world.serves(member.id)]
        if members and self.packets.waiting[op.key] < WAITING_MAX:
            node = NodeId(op.client) if op.client in members else members[op.via % len(members)]
            self._acts[op.condition](op, node)

    def visit(self, node: NodeId) -> None:
        """Send requests of all protocols to this node, whether it is a member or not."""
        if DURABLE in self.records and self.packets.waiting[DURABLE] < WAITING_MAX:
            for op in self._visits.visit(node):
                self._acts[op.condition](op, node)

    def stored_keys(self, groups: Iterable[bytes]) -> list[bytes]:
        """The keys of some groups, as nodes store them."""
        return [stored_key(database_of(group), key) for group in groups for key in keys_of(group)]

    def _begin(self, feature: Feature | None, op: PlannedOp) -> Callable[..., None]:
        """Note the features of an operation. Returns the function that is called at its end."""
        db, own, timeline = database_of(op.key), keys_of(op.key), self._world.timeline
        for words in op.commands:
            if words[0] == b"SET" and words[3:]:
                ms = int(words[4]) - (self._world.wall_ms if int(words[4]) > WALL else 0)
                expires = self._meetings.begin(Feature.EXPIRY, [stored_key(db, words[1])])
                timeline.after(tenths(max(ms, 0)), expires)
        keys = [stored_key(db, word) for words in op.commands for word in words if word in own]
        end = self._meetings.begin(feature, keys) if feature else lambda: None
        return lambda *_: end()

    # ---- Redis clients ---------------------------------------------------------------------

    def connect(self, node: NodeId, db: int) -> GuestWire:
        """A new connection to a database."""
        wire = self._world.node(node).door.connect()
        wire.send([(b"SELECT", b"%d" % db)], lambda _: None)
        return wire

    def _packet(self, op: PlannedOp, node: NodeId) -> None:
        several = EXEC in op.commands or len({*op.commands[0]} & {*keys_of(op.key)}) > 1
        end = self._begin(Feature.TRANSACTION if several else None, op)
        wire = self.connect(node, database_of(op.key))
        self.packets.converse(f"c{op.number}", op.key, wire, op.commands, end)

    def _memcached(self, op: PlannedOp, node: NodeId) -> None:
        self._world.happened["memcached commands"] += 1
        wire = self._world.node(node).door.connect_memcached()
        ended_before = self._fills_ended

        def note_delete(replies: list[Reply]) -> None:
            """A `set` that finds no room deletes the old value (docs/memcached.md)."""
            (words,), last = op.commands, self.packets.histories[op.key][-1]
            unknown = self._fills_begun > ended_before and last.fate is Fate.UNKNOWN
            if words[0] == b"SET" and (
                unknown or any(cause.appears_in(replies[0]) for cause in causes.NO_ROOM)
            ):
                delete = replace(
                    last, commands=((b"DEL", words[1]),), told=NO_REPLY, lingers=unknown
                )
                self.packets.histories[op.key].append(delete)

        self.packets.converse(f"memcached{op.number}", op.key, wire, op.commands, note_delete)

    def _script(self, op: PlannedOp, node: NodeId) -> None:
        timeline, packets, end = self._world.timeline, self.packets, self._begin(Feature.SCRIPT, op)
        invoked = timeline.now

        def hear(reply: Reply) -> None:
            packets.waiting[op.key] -= 1
            script = Transaction(
                client=f"{SCRIPT}{op.number}",
                commands=op.commands,
                told=told_of(EXEC, reply),
                invoked=invoked,
                ended=timeline.now,
            )
            packets.note(op.key, script)
            end()

        packets.waiting[op.key] += 1
        self.connect(node, database_of(op.key)).send([_eval(op.commands)], hear)

    def flush(self, node: NodeId, db: int | None = None) -> list[Reply]:
        """Delete all keys of a database, or of all. The list gets the reply."""
        timeline, replies = self._world.timeline, list[Reply]()
        groups = [group for group in self.records if db in (None, database_of(group))]
        end, began = self._meetings.begin(Feature.FLUSH, self.stored_keys(groups)), timeline.now

        def hear(reply: Reply) -> None:
            self._open -= 1
            for group in groups:
                self.records[group].flushes.append(FlushRun(began, timeline.now, reply == b"OK"))
            replies.append(reply)
            end()

        self._open += 1
        self.connect(node, db or 0).send([(b"FLUSHALL" if db is None else b"FLUSHDB",)], hear)
        return replies

    # ---- native clients --------------------------------------------------------------------

    def call(self, node: NodeId, request: Get | Put, client: bytes = b"reader") -> Call:
        """Make a request by the client library: at this node, or without one where that sends it."""
        clients = self._world.asking
        return clients.call(client, node, replace(request, rid=clients.next_number()))

    def _native(self, op: PlannedOp, node: NodeId) -> None:
        """A request that begins in mode `strong` is sent as a front door sends it."""
        (name, key, *args), mode, db = op.commands[0], MODES[op.mode], database_of(op.key)
        request: Get | Put = Put(0, key, None, DEFAULT, mode, TIMEOUT_MS, follow=True, db=db)
        if name == b"GET":
            request = Get(0, key, DEFAULT, mode, TIMEOUT_MS, follow=True, db=db)
        elif mode == STRONG:
            request = replace(request, function=name, args=tuple(args))
        else:
            value, ttl_ms = args[0] if args else None, int(args[2]) if args[1:] else 0
            request = replace(request, value=value, ttl_ms=ttl_ms, author=TO_BE_NAMED)
            self._world.happened["kvctl put" if args else "kvctl delete"] += 1
        client = b"c%d" % (op.number % NATIVE_CLIENTS)
        begin_habits(self._world, client, op)
        routed = self._case.routes(op) and not op.client
        call = self.call(NodeId("") if routed else node, request, client)
        call.on_done = self._begin(Feature.NO_MODE, op)
        self.records[op.key].calls.append(call)

    def _chain(self, op: PlannedOp, node: NodeId, last: Call | None = None) -> None:
        """Put the next value, if the key still has the one that this client has put last."""
        if not op.commands:
            return
        if last is not None and not isinstance(last.result, Written):
            last = None
        (_, key, value), db = op.commands[0], database_of(op.key)
        put = Put(0, key, value, DEFAULT, STRONG, TIMEOUT_MS, author=TO_BE_NAMED, db=db)
        if last is not None:
            self._world.happened["puts on the context of a put"] += 1
            own = {last.written.actor: last.written.time}
            context = encode_context(context_key(stored_key(db, key)), own).encode()
            put = replace(put, condition=Condition.MATCH, context=context)
        call = self.call(NodeId(""), put, b"c%d" % (op.number % NATIVE_CLIENTS))
        if last is not None and isinstance(last.ask, Put):
            call.expects = last.ask.value
        call.on_done = partial(self._after_put, replace(op, commands=op.commands[1:]), node)
        self.records[op.key].calls.append(call)

    def _after_put(self, op: PlannedOp, node: NodeId, call: Call) -> None:
        """Some replies count as lost. The client then repeats its put, and goes on with the second reply."""
        world, put = self._world, call.ask
        if not (op.commands and isinstance(call.result, Written) and self._losses.randrange(4)):
            return self._chain(op, node, call)

        def repeat() -> None:
            again = replace(put, rid=world.clients.next_number(), retry=True)
            world.clients.call(b"repeater", node, again).on_done = go_on

        def go_on(second: Call) -> None:
            self._open -= 1
            self._chain(op, node, second)

        self._open += 1
        return world.timeline.after(tenths(self._losses.randrange(REPEAT_MS)), repeat)

    def _convert(self, op: PlannedOp, node: NodeId) -> None:
        key, keep = op.commands[0]
        steps = self._tools.convert(self._world, database_of(op.key), key, keep.decode() or None)
        run, end = ConversionRun(key), self._begin(Feature.CONVERT, op)
        self.records[op.key].conversions.append(run)

        def go_on(last: Call | None) -> None:
            try:
                request = next(steps) if last is None else steps.send(last)
            except StopIteration as stop:
                run.kept = stop.value
                return end()
            if 0 < op.count == len(run.calls):
                return end()
            if op.commands[1:] and len(run.calls) == RIVAL_WITH[op.via // 8 % len(RIVAL_WITH)]:
                self._native(replace(op, commands=op.commands[1:]), node)
            run.calls.append(self.call(node, request, b"convert%d" % op.number))
            run.calls[-1].on_done = go_on
            return None

        go_on(None)

    # ---- the disk --------------------------------------------------------------------------

    def _fill(self, op: PlannedOp, node: NodeId) -> None:
        world = self._world
        owners = world.owners(self.stored_keys([op.key])[op.via % 3])
        disks = [world.disk(name) for name in owners[: 1 + op.via // 3 % len(owners)]]

        def free() -> None:
            self._open -= 1
            self._fills_ended += 1
            for disk in disks:
                disk.fullness = ROOMY

        for disk in disks:
            disk.fullness = op.count
        self._open += 1
        self._fills_begun += 1
        world.timeline.after(tenths(FULL_MS), free)


def _eval(commands: tuple[Words, ...]) -> Words:
    """The EVAL of a script that calls these commands, and returns all their replies."""
    keys = list(dict.fromkeys(words[1] for words in commands))
    args: list[bytes] = []
    calls = []
    for name, key, *rest in commands:
        places = [b"ARGV[%d]" % (len(args) + place) for place in range(1, len(rest) + 1)]
        words = [b"'%b'" % name, b"KEYS[%d]" % (keys.index(key) + 1), *places]
        calls.append(b"redis.call(%b)" % b", ".join(words))
        args += rest
    return (b"EVAL", b"return {%b}" % b", ".join(calls), b"%d" % len(keys), *keys, *args)
