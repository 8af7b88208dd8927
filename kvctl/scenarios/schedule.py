"""The backup service on a simulated cluster: `backup create --every --keep`, in a real directory.

Promises: after each step every kept backup has its whole chain, a restore would choose the newest, and
none was removed early, although the host's clock may be an hour off. Never: reads a real clock.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from kvctl.backup.catalog import retention_cutoff
from kvctl.backup.chain import open_chain
from kvctl.backup.file import BackupBase, cluster_id_of
from kvctl.backup.folder import BackupSchedule, backup_at, read_catalog
from kvctl.backup.take import BackupOptions, Earlier, take_backup
from kvctl.scenarios.tools import SimMembers, SimTools
from kvnode.protocol.backup.restores import BackupEntry
from kvnode.sim.world.clock import Tenths
from kvnode.sim.world.world import World

KEEP_MS = (300, 1_000, 3_000)
HOST_AHEAD_MS = (0, 0, 3_600_000, -3_600_000)


class ScheduledTools(SimTools):
    """The `Tools` of a run in which each backup is a step of the service."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self._folder = folder
        self._schedule = BackupSchedule(folder, lambda _: None)

    def _take(self, members: SimMembers) -> tuple[list[BackupEntry], Tenths]:
        world, released = members.world, []

        @contextmanager
        def progress(keys: int) -> Iterator[Callable[[int], None]]:
            released.append(world.timeline.now)
            yield lambda _: None

        def take(target: Path, since: Path | None) -> None:
            options = BackupOptions(max_pair_bytes=world.settings.max_pair_bytes, progress=progress)
            with ExitStack() as stack:
                earlier = None
                if since:
                    chain = stack.enter_context(open_chain(str(since)))
                    base = BackupBase(since.name, chain.last.identity)
                    earlier = Earlier(chain, base, chain.hashes())
                take_backup(members, target, earlier, options)

        rng = world.randomness("schedule")
        keep_ms = rng.choice(KEEP_MS)
        clocks = [report.wall_ms if report else 0 for report in members.look().reports]
        cutoff_ms = retention_cutoff(keep_ms, world.wall_ms + rng.choice(HOST_AHEAD_MS), clocks)
        entries = _entries_of(self._schedule.add(take, cluster_id_of(world.ring), cutoff_ms))
        self._prune(world, cutoff_ms, max(clocks) - keep_ms)
        world.happened["scheduled backups"] += 1
        return entries, released[-1]

    def _prune(self, world: World, cutoff_ms: int, kept_from_ms: int) -> None:
        """kept_from_ms: a backup of this time has not expired by any member's clock."""
        taken = {backup.path: backup.taken_ms for backup in read_catalog(self._folder).backups}
        removed = self._schedule.prune(cluster_id_of(world.ring), cutoff_ms)
        for path, taken_ms in taken.items():
            if path in removed:
                assert taken_ms < kept_from_ms, f"{path.name} is removed early"
            else:
                _entries_of(path)
        chosen = backup_at(self._folder, None, lambda _: None)
        assert taken[chosen] == max(taken.values()), f"a restore would take {chosen.name}"
        world.happened["expired backups"] += len(removed)


def _entries_of(path: Path) -> list[BackupEntry]:
    with open_chain(str(path)) as chain:
        return [entry for block in chain.blocks() for entry in block]
