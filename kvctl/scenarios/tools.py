"""The product's own conversions, backups, restores and scripts, on a simulated cluster.

Promises: only sockets and clocks are replaced. Every decision is made by the code that real commands
run. Never: judges: `kvnode/sim/workloads` does.
"""

from __future__ import annotations

import io
from collections.abc import Callable, Collection, Generator
from contextlib import closing, suppress
from functools import cache, partial
from random import Random
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from kvctl.backup.chain import BackupChain
from kvctl.backup.create import ClusterSnapshot
from kvctl.backup.file import BackupBase, BackupReader, BackupSource, BackupWriter
from kvctl.backup.merge import KeyMerge, Merged
from kvctl.backup.restore import plan_restore, restore
from kvctl.client import requests as client_requests
from kvctl.client.admin import conversion
from kvctl.client.call import Call, Outcome
from kvctl.client.errors import (
    Indeterminate,
    KvError,
    NoEndpoint,
    Refused,
    Unavailable,
    error_of,
)
from kvctl.client.session import Session
from kvctl.scenarios.blocking import SimClient
from kvctl.scenarios.sessions import SimSessions
from kvnode.protocol import causes
from kvnode.protocol.authors import Author
from kvnode.protocol.backup.restores import BackupEntry
from kvnode.protocol.backup.snapshots import OpenSnapshot
from kvnode.protocol.requests import ClientReply, ClientRequest, ClusterReport, Failed, Get, Put
from kvnode.protocol.types import NodeId
from kvnode.sim.workloads.history import Kept, TimedBackup
from kvnode.sim.workloads.shared.clients import TIMEOUT_MS
from kvnode.sim.world import clients as history
from kvnode.sim.world.clock import Tenths
from kvnode.sim.world.world import World

if TYPE_CHECKING:
    from kvctl.client.admin.cluster import Make
    from kvnode.core.functions.evaluation import ScriptJob, ScriptResult
    from kvnode.shell.lua.interpreter import Interpreter

KVCTL = b"kvctl"
SOURCE = BackupSource(
    cluster="sim", taken_ms=0, version="sim", max_pair_bytes=10_000, nodes=(), absent=()
)
BLOCK_KEYS = 4
"""Keys of a block of a simulated restore: few, so that faults fall between blocks."""


class KvctlEnded(Exception):
    """The simulated kvctl has been ended."""


def _outcome(reply: ClientReply | None) -> Outcome:
    if reply is None:
        return Indeterminate("no answer", maybe_applied=True)
    return error_of(reply) if isinstance(reply, Failed) else reply


def _builder(world: World) -> Session:
    """A session that only makes requests. One of `SimSessions` names and sends them."""
    return Session((), 0, Author(Random(0)), lambda: world.wall_ms / 1000)


class SimMembers:
    """The members of a world, as a backup asks them (`MemberAccess`)."""

    def __init__(
        self, world: World, before: Callable[[dict[NodeId, ClientRequest]], object] = len
    ) -> None:
        """`before` is called with each round of requests before it leaves."""
        self.world = world
        self._before = before
        self._rng = Random(world.clients.next_number())

    def look(self) -> ClusterReport:
        world = self.world
        nodes = [world.node(member.id) for member in world.ring.members]
        reports = tuple(n.node.report() if world.serves(n.name) else None for n in nodes)
        return ClusterReport(0, world.ring, reports, nodes[0].name)

    def ask(self, make: Make, nodes: Collection[NodeId], seconds: float) -> dict[NodeId, Outcome]:
        world = self.world
        replies: dict[NodeId, ClientReply] = {}
        requests = {node: make(world.clients.next_number(), node) for node in sorted(nodes)}
        self._before(requests)
        for node, request in requests.items():
            world.clients.question(KVCTL, node, request, partial(replies.__setitem__, node))
        end, machines = world.now_ms + 1000 * seconds, [world.node(node) for node in requests]
        world.run_until(
            lambda: world.now_ms >= end or all(m.name in replies or not m.up for m in machines)
        )
        return {node: _outcome(replies.get(node)) for node in requests}

    def now(self) -> float:
        return self.world.now_ms / 1000

    def sleep(self, seconds: float) -> None:
        self.world.run(1000 * seconds)

    def draw(self, bits: int) -> int:
        return self._rng.getrandbits(bits) or 1


def file_of(entries: list[BackupEntry]) -> bytes:
    """A backup with these entries."""
    file = io.BytesIO()
    writer = BackupWriter(file)
    writer.add(entries)
    writer.finish(SOURCE)
    return file.getvalue()


def extended(chain: BackupChain | None, snapshot: ClusterSnapshot) -> BackupChain:
    """A chain in memory, with one more backup: a whole one if there is no chain."""
    file = io.BytesIO()
    writer = BackupWriter(file)
    for entries in snapshot.entries(base=chain.hashes() if chain else None):
        writer.add(entries)
    source = snapshot.source(SOURCE.max_pair_bytes)
    writer.finish(source, snapshot.leaves, BackupBase("", chain.last.identity) if chain else None)
    return BackupChain([*(chain.files if chain else ()), BackupReader(file, "backup")])


@cache
def _interpreter() -> Interpreter:
    from kvnode.shell.lua.interpreter import Interpreter

    return Interpreter(secret=0)


class SimTools:
    """The `Tools` of a simulated run. Each backup but the first is incremental."""

    def __init__(self, *, scripts: bool = True) -> None:
        self._chain: BackupChain | None = None
        if scripts:
            _interpreter()  # before a run changes limits: the texts of its errors are made on import

    def library(self, world: World) -> SimSessions:
        return SimSessions(world)

    def evaluate(self, job: ScriptJob) -> ScriptResult:
        return _interpreter().evaluate(job, lambda *_: True)

    def get(self, world: World, timeout_ms: int, key: bytes, **options: Any) -> Get:
        return client_requests.get(_builder(world), timeout_ms, key, **options)

    def put(
        self, world: World, timeout_ms: int, key: bytes, value: bytes | None, **options: Any
    ) -> Put:
        return client_requests.put(_builder(world), timeout_ms, key, value, **options)

    def convert(
        self, world: World, db: int, key: bytes, keep: str | None
    ) -> Generator[Get | Put, history.Call, Kept | None]:
        session = _builder(world)
        session.db = db
        steps = conversion.steps(key, keep)
        make = next(steps)
        try:
            while True:
                made = yield make(session, TIMEOUT_MS)
                call = Call(made.ask, 0.0)
                call.outcome = _outcome(made.result)
                make = steps.send(call)
        except StopIteration as end:
            return end.value.value, end.value.dropped
        except KvError:
            return None

    def backup(self, world: World) -> TimedBackup | None:
        opened = [world.timeline.now]

        def note(requests: dict[NodeId, ClientRequest]) -> None:
            if any(isinstance(request, OpenSnapshot) for request in requests.values()):
                opened.append(world.timeline.now)

        try:
            entries, released = self._take(SimMembers(world, note))
        except Unavailable, Refused:
            return None
        except KvError as error:
            raise AssertionError(error.message) from error
        return TimedBackup(entries, opened[-1], released)

    def _take(self, members: SimMembers) -> tuple[list[BackupEntry], Tenths]:
        """The entries of a new backup, and the latest time of its moment."""
        with ClusterSnapshot(members) as snapshot:
            released = members.world.timeline.now
            return self._extend(snapshot), released

    def _extend(self, snapshot: ClusterSnapshot) -> list[BackupEntry]:
        """The entries of the chain with this snapshot, which is then read whole to compare them."""
        try:
            if self._chain:
                snapshot.follow(self._chain)
                self._chain.hashes()
        except Refused:
            self._chain = None
        absent = set(snapshot.absent)
        self._chain = extended(self._chain, snapshot)
        entries = [entry for block in self._chain.blocks() for entry in block]
        with suppress(Unavailable):
            whole = [entry for some in snapshot.entries() for entry in some]
            # A node that drops out takes with it the unacknowledged writes that it alone has.
            same = entries == whole or absent != set(snapshot.absent)
            assert same, f"a chain differs from a whole backup in {set(entries) ^ set(whole)}"
        return entries

    def merge(
        self, world: World, entries: list[BackupEntry], *, overwrite: bool
    ) -> dict[bytes, bool | None]:
        with closing(KeyMerge(SimClient(world), None, b"", overwrite=overwrite)) as target:
            target.keep_pages(entries)
            batch = list(filter(target.selects, entries))
            try:
                results = target.write(batch, repeated=False) if batch else {}
            except NoEndpoint:
                return {}
        return {
            key: None if isinstance(result, KvError) else result is Merged.RESTORED
            for key, result in results.items()
        }

    def restore(self, world: World, entries: list[BackupEntry], rounds: int) -> str:
        sent: list[object] = []

        def count(requests: object) -> None:
            if 0 < rounds == len(sent):
                raise KvctlEnded
            sent.append(requests)

        reader = BackupReader(io.BytesIO(file_of(entries)), "backup")
        read = [entry for block in reader.blocks() for entry in block]
        blocks = [read[at : at + BLOCK_KEYS] for at in range(0, len(read), BLOCK_KEYS)]
        counts = replace(reader.manifest.counts, blocks=len(blocks))
        members = SimMembers(world, count)
        try:
            restore(members, plan_restore(members, replace(reader.manifest, counts=counts)), blocks)
        except KvctlEnded:
            return "kvctl was ended"
        except KvError as error:
            return "" if error.cause == causes.ALREADY_RESTORED else error.message
        return ""
