"""kvctl's side of backups on a simulated cluster."""

from __future__ import annotations

import io
from collections.abc import Callable
from random import Random

from kvctl.backup.create import ClusterSnapshot
from kvctl.backup.file import BackupReader, BackupSource, BackupWriter
from kvctl.backup.restore import plan_restore, restore
from kvctl.client.errors import Indeterminate, error_of
from kvnode.protocol.backup.restores import BackupEntry
from kvnode.protocol.messages import ClusterReport, Failed
from kvnode.sim.world.network import Weather
from kvnode.sim.world.world import World

KVCTL = b"kvctl"
SOURCE = BackupSource(
    cluster="sim", taken_ms=0, version="sim", max_pair_bytes=10_000, nodes=(), absent=()
)


class SimMembers:
    """The members of a world. `before` is called with each round of requests before it leaves."""

    def __init__(self, world: World, before: Callable[[dict], object] = lambda _: None) -> None:
        self.world = world
        self._before = before
        self._rng = Random(world.clients.next_number())

    def far_from(self, node: str, ms: int) -> SimMembers:
        """Let requests take so much longer to one node."""
        self.world.network.weather[KVCTL, node] = Weather(delay=10 * ms)
        return self

    def look(self) -> ClusterReport:
        world = self.world
        nodes = [world.node(member.id) for member in world.ring.members]
        reports = tuple(n.node.report() if world.serves(n.name) else None for n in nodes)
        return ClusterReport(0, world.ring, reports, nodes[0].name)

    def ask(self, make, nodes, seconds):
        world, replies = self.world, {}
        requests = {node: make(world.clients.next_number(), node) for node in sorted(nodes)}
        self._before(requests)
        for node, request in requests.items():
            world.clients.question(KVCTL, node, request, lambda r, n=node: replies.update({n: r}))
        end = world.now_ms + 1000 * seconds
        world.run_until(
            lambda: world.now_ms >= end or all(n in replies or not world.node(n).up for n in nodes)
        )
        outcomes = {node: replies.get(node, Indeterminate("no answer")) for node in requests}
        return {n: error_of(o) if isinstance(o, Failed) else o for n, o in outcomes.items()}

    def now(self) -> float:
        return self.world.now_ms / 1000

    def sleep(self, seconds: float) -> None:
        self.world.run(1000 * seconds)

    def draw(self, bits: int) -> int:
        return self._rng.getrandbits(bits) or 1


def back_up(members: SimMembers | World, bytes_per_s: int = 0) -> list[BackupEntry]:
    """The entries of a backup."""
    members = SimMembers(members) if isinstance(members, World) else members
    with ClusterSnapshot(members) as snapshot:
        return [entry for some in snapshot.entries(bytes_per_s) for entry in some]


def values_of(entries: list[BackupEntry]) -> dict[str, list[str]]:
    """Key -> its values, that of the register first."""
    return {
        entry.key.decode(): [
            each.value.decode()
            for each in (entry.register, *entry.siblings)
            if each and each.value is not None
        ]
        for entry in entries
    }


def file_of(entries: list[BackupEntry]) -> bytes:
    """A backup with these entries."""
    file = io.BytesIO()
    writer = BackupWriter(file)
    writer.add(entries)
    writer.finish(SOURCE)
    return file.getvalue()


def load(members: SimMembers | World, entries: list[BackupEntry]) -> int:
    """Restore these entries. Returns how many had expired."""
    members = SimMembers(members) if isinstance(members, World) else members
    reader = BackupReader(io.BytesIO(file_of(entries)), "file")
    return restore(members, plan_restore(members, reader.manifest), reader.blocks())
