"""Restores: this node stores its share of a backup, block by block, straight from kvctl.

Promises: from the beginning of a restore to its end the node serves no client, whatever restarts come
between. A block and the note of it are one commit. Every owner makes the same versions of a key, however
often it is sent. A block is stored whole, or refused. Never: begins on a node that has live keys.
Input: AskRestore, BeginRestore, RestoreBlock, EndRestore.

No round of consensus chooses a restored register. None is needed: all owners accept the same value,
and nobody proposes another one before they have. The versions are dated by the restore, so they stand
above the tombstones of a cluster that was emptied, and no cas token from before fits them.
"""

from __future__ import annotations

import re
from collections.abc import Callable

import msgspec
from msgspec.structs import replace

from kvnode import config
from kvnode.core.state.floors import for_ballots
from kvnode.core.state.local import Local
from kvnode.core.state.modes import vacant
from kvnode.core.state.room import DISK_FULL
from kvnode.core.values.consensus import Register, encode_register
from kvnode.core.values.store import Unreadable
from kvnode.core.values.versions import FAMILY_BITS, held_of
from kvnode.protocol.backup.restores import (
    AskRestore,
    BackupEntry,
    BackupValue,
    BeginRestore,
    EndRestore,
    RestoreBlock,
    RestoreProgress,
    RestoreState,
)
from kvnode.protocol.messages import Done, Error, Failed
from kvnode.protocol.redis.databases import client_key
from kvnode.protocol.ring import hash_slot
from kvnode.protocol.types import Ballot, ClientId, Version, decode_record, encode_record

RESTORE = "restore"
"""The name of the fact that keeps the progress, and of the reason for which clients are refused."""
UNFINISHED = "a backup is being restored; if that was interrupted, run kvctl backup restore again"
NO_VALUE = BackupValue(None, 0, 0)


class WrittenMeanwhile(Exception):
    """A client has written a key since the restore began, by way of a node that knew nothing of it."""


class Restorer:
    """The restore that this node takes part in, if any."""

    def __init__(self, local: Local, keys: Callable[[], int]) -> None:
        """`keys`: how many live keys this node has."""
        self._local = local
        self._outbox = local.outbox
        self._keys = keys
        kept = local.store.fact(RESTORE)
        self._progress = msgspec.msgpack.decode(kept, type=RestoreProgress) if kept else None
        self._refuse_clients()

    def on_ask(self, client: ClientId, ask: AskRestore) -> None:
        """Tell whether a restore can begin or go on here."""
        local = self._local
        state = RestoreState(
            rid=ask.rid,
            keys=self._keys(),
            time=local.clock.mint({}),
            max_pair_bytes=local.settings.max_pair_bytes,
            waiting=self._waiting(),
            progress=self._progress,
        )
        self._outbox.ack(client, state)

    def _waiting(self) -> str:
        """Why no block can be stored now. A node that refills its disk drops registers that the
        others lack.
        """
        standing = self._local.standing
        if standing.recovering or standing.voteless:
            return "it has just started, or is refilling its disk"
        return "partitions are moving" if self._local.routes.pending else ""

    def on_begin(self, client: ClientId, ask: BeginRestore) -> None:
        """Stop serving clients, and take the blocks of a restore."""
        own, progress = self._progress, ask.progress
        if not re.fullmatch("[0-9a-f]{64}", progress.backup):
            return self._refuse(client, ask.rid, "a backup is named by its SHA-256")
        if own is not None and own.stamp == progress.stamp and own.finished:
            return self._refuse(client, ask.rid, "this restore has ended")
        if own is not None and own.stamp != progress.stamp and own.loading and not own.finished:
            return self._refuse(client, ask.rid, "another restore is not finished")
        if not progress.loading and self._keys():
            return self._refuse(client, ask.rid, "it is not empty")
        if self._local.clock.too_far_ahead(progress.time):
            return self._refuse(client, ask.rid, "its clock is more than a minute behind another")
        self._note(progress)
        self._local.event("backup", f"a restore begins at block {progress.blocks}")
        return self._outbox.ack(client, Done(ask.rid, 0))

    def on_block(self, client: ClientId, ask: RestoreBlock) -> None:
        """Store the keys of a block."""
        local, progress = self._local, self._progress
        if progress is None or progress.stamp != ask.stamp or progress.finished:
            return self._refuse(client, ask.rid, "it does not take part in this restore")
        if why := self._block_problem(ask, progress):
            return self._refuse(client, ask.rid, why)
        try:
            self._store(ask.entries, progress)
        except Unreadable:
            return self._refuse(client, ask.rid, "its disk has a damaged row")
        except WrittenMeanwhile as error:
            why = f"a client has written {client_key(error.args[0])!r} since the restore began"
            return self._refuse(client, ask.rid, f"{why}: start all nodes on empty directories")
        local.counters["restored"] += len(ask.entries)
        self._note(replace(progress, blocks=max(progress.blocks, ask.number + 1), loading=True))
        return self._outbox.ack(client, Done(ask.rid, len(ask.entries)))

    def _block_problem(self, ask: RestoreBlock, progress: RestoreProgress) -> str:
        routes = self._local.routes
        if self._local.store.fullness:
            return DISK_FULL
        if routes.epoch != progress.epoch:
            return "the ring has changed"
        if ask.number > progress.blocks:
            return f"it lacks block {progress.blocks}"
        if any(routes.peers[hash_slot(entry.key) >> routes.shift] is None for entry in ask.entries):
            return "it does not own all keys of this block"
        return self._waiting()

    def _store(self, entries: tuple[BackupEntry, ...], progress: RestoreProgress) -> None:
        """Write entries. Mostly their keys have no rows yet, and nothing need be read."""
        outbox = self._outbox
        keys = sorted([entry.key for entry in entries])
        unpromised = self._local.promises.ballots.keys().isdisjoint(keys)
        new = bool(keys) and unpromised and self._local.store.are_new(keys)
        for entry in entries:
            if siblings := entry.siblings:
                held = held_of(tuple([_version(v, progress, n) for n, v in enumerate(siblings)]))
                if new:
                    outbox.write(entry.key, held)
                else:
                    outbox.merge(entry.key, held.blob)
            # It is dated after the key's siblings: a deleted register has to hide them.
            value = entry.register
            version = None if value is None else _version(value, progress, config.SIBLINGS_CAP)
            if not new:
                self._replace_register(entry.key, version, progress)
            elif version is not None:
                ballot, record = Ballot(version.time, version.actor), encode_record((version,))
                outbox.keep_register(entry.key, encode_register(Register(ballot, ballot, record)))

    def _replace_register(
        self, key: bytes, version: Version | None, progress: RestoreProgress
    ) -> None:
        """Accept a value over a tombstone, a lock or a promise. Without a version the key is eventual,
        and nothing in its register may hide or lock it. Raises `WrittenMeanwhile`.
        """
        register = for_ballots(self._outbox, self._local.routes.partition(key), key)
        promised = max(register.promised, self._local.promises.in_memory(key))
        old = decode_record(register.value)[0] if register.value else None
        own = _version(NO_VALUE, progress, config.SIBLINGS_CAP)
        if old and old.value is not None and old.time > progress.time and old.actor != own.actor:
            raise WrittenMeanwhile(key)
        if version is None and (old is None or (old.time < progress.time and vacant((old,)))):
            return
        record = encode_record((version or Version(0, 0, {}, None),))
        if record != register.value:
            # All owners accept under one ballot: a higher one here would win over the next write.
            above = Ballot(max(own.time, promised.time + 1), own.actor)
            restored = Register(above, Ballot(own.time, own.actor), record)
            self._outbox.keep_register(key, encode_register(restored))

    def on_end(self, client: ClientId, ask: EndRestore) -> None:
        """Serve clients again. A restore that has stored nothing anywhere ends in the same way."""
        progress = self._progress
        if progress is not None and progress.stamp == ask.stamp and not progress.finished:
            self._note(replace(progress, finished=True))
            self._local.event("backup", f"a restore has ended after {progress.blocks} blocks")
        self._outbox.ack(client, Done(ask.rid, 0))

    def _note(self, progress: RestoreProgress) -> None:
        self._progress = progress
        self._outbox.note(RESTORE, msgspec.msgpack.encode(progress))
        self._refuse_clients()

    def _refuse_clients(self) -> None:
        standing = self._local.standing
        standing.restoring = self._progress is not None and not self._progress.finished
        standing.refuse(RESTORE, UNFINISHED if standing.restoring else "")

    def _refuse(self, client: ClientId, rid: int, why: str) -> None:
        self._outbox.send(client, Failed(rid, self._local.routes.epoch, Error.REFUSED, why))


def _version(value: BackupValue, progress: RestoreProgress, place: int) -> Version:
    """A restored value. Each place among the siblings has an actor of its own."""
    return Version(
        actor=(progress.stamp + place) << FAMILY_BITS,
        time=progress.time + place,
        past={},
        value=value.value,
        expires_at=value.expires_at,
        meta=value.meta,
    )
