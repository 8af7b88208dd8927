"""kvctl's side of backups on a simulated cluster."""

from __future__ import annotations

import io

from kvctl.backup.create import ClusterSnapshot
from kvctl.backup.file import BackupReader
from kvctl.backup.restore import plan_restore, restore
from kvctl.scenarios import tools
from kvctl.scenarios.tools import KVCTL, file_of
from kvnode.protocol.backup.restores import BackupEntry, BackupValue, RestoreRows
from kvnode.sim.world.network import Weather
from kvnode.sim.world.world import World


class SimMembers(tools.SimMembers):
    """The members of a world, of which some may be far away."""

    def far_from(self, node: str, ms: int) -> SimMembers:
        """Let requests take so much longer to one node."""
        self.world.network.weather[KVCTL, node] = Weather(delay=10 * ms)
        return self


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


def load(members: SimMembers | World, entries: list[BackupEntry]) -> int:
    """Restore these entries. Returns how many had expired."""
    members = SimMembers(members) if isinstance(members, World) else members
    reader = BackupReader(io.BytesIO(file_of(entries)), "file")
    return restore(members, plan_restore(members, reader.manifest), reader.blocks())


def rows_sent(world: World) -> int:
    """How many rows the nodes have sent for backups."""
    return sum(node.local.counters["snapshot_rows"] for node in world.nodes.values())


def value(data: bytes | None, expires_at: int = 0, meta: int = 0) -> BackupValue:
    return BackupValue(data, expires_at, meta)


ENTRIES = [
    BackupEntry(b"k%02d" % n, None, (value(b"%d" % n),))
    if n % 2
    else BackupEntry(b"k%02d" % n, value(b"%d" % n), ())
    for n in range(20)
]


class Interrupted(Exception):
    """kvctl has ended."""


def interrupt() -> None:
    raise Interrupted


def at_block(number: int, act):
    def before(requests):
        request = next(iter(requests.values()))
        if isinstance(request, RestoreRows) and request.number == number:
            act()

    return before
