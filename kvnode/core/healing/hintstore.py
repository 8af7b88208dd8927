"""The hint store: the hints that one node keeps for others, by owner and key, in memory and on disk.

Promises: there is one hint for each owner and key: the merge of all records that came, and as old as
the first of them. The bytes are bounded; only hints that another owner inherits may exceed the
bound, because they were acknowledged. A hint that the disk cannot read is dropped for good: if it
came back later, it could bring back what was deleted since. Never: decides when a hint is sent, or
to whom.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterator
from contextlib import suppress

import msgspec

from kvnode import config
from kvnode.core.healing.hintqueue import HintQueue, add_to
from kvnode.core.state.local import Local
from kvnode.core.values.store import OVERFULL, Hint, Unreadable
from kvnode.core.values.versions import Held, merge_held
from kvnode.protocol.types import NodeId, time_to_wall


class HintStore:
    """The hints of one node."""

    def __init__(self, local: Local) -> None:
        self._local = local
        self._outbox = local.outbox
        self.of: dict[NodeId, HintQueue] = {}
        self.bytes = 0
        """Invariant: the sum over all owners. It bounds what is kept."""
        found = local.store.hints()
        loaded = [(hint.since, of, hint) for of, hint in found.items() if hint is not None]
        for _, (owner, key), hint in sorted(loaded, key=lambda item: item[:2]):
            self._add(owner, key, hint)
        self.lost = sorted(of for of, hint in found.items() if hint is None)
        """Owner and key of each damaged hint that has not been reported yet."""
        self._dropped_in = self._outbox.number if self.lost else 0
        self._going: deque[tuple[int, int]] = deque()
        """Hints that are dropped, and may still be on the disk: the turn, and how old each is."""
        for owner, key in self.lost:
            self._outbox.keep_hint(owner, key, None)

    # ---- what comes and goes ---------------------------------------------------------------

    def keep(self, owner: NodeId, key: bytes, held: Held, since: int = 0) -> bool:
        """Keep a record for an owner, merged with what is kept already. False if there is no room.

        since: its age at another node that kept it. Raises `msgspec.MsgspecError` if the merge is
        too large.
        """
        assert owner != self._local.me, f"a hint of {key!r} for this node itself is never delivered"
        # A hint is as old as the oldest write in it, however late it became one, and whatever this
        # node's clock says: if it looked younger, a tombstone that it could undo would be reaped.
        since = min(since or time_to_wall(held.record()[0].time), self._local.steady)
        kept = self.of.get(owner)
        old = kept.hints.get(key) if kept is not None else None
        if old is None:
            hint = Hint(held, since)
            grown = len(key) + len(held.blob) + config.ENTRY_OVERHEAD_BYTES
        else:
            merged = merge_held(old.held, held.blob)
            if held.actor != merged.actor and held.digest == merged.digest:
                merged = held  # it was minted here, and knows the actor
            first = min(since, old.since)
            if merged is old.held and first == old.since:
                return True
            hint = Hint(merged, first)
            grown = len(merged.blob) - len(old.held.blob)
        too_many = self.bytes + grown > self._local.settings.hint_bytes
        if grown > 0 and (too_many or self._local.store.fullness >= OVERFULL):
            self._local.counters["hints_refused"] += 1
            return False
        self._local.counters["hinted"] += 1
        self._add(owner, key, hint)
        self._outbox.keep_hint(owner, key, hint)
        return True

    def _add(self, owner: NodeId, key: bytes, hint: Hint) -> None:
        kept = self.of.get(owner)
        if kept is None:
            kept = self.of[owner] = HintQueue({}, deque())
        old = kept.hints.get(key)
        grown = len(hint.held.blob)
        if old is None:
            kept.queue.append(key)
            grown += len(key) + config.ENTRY_OVERHEAD_BYTES
        else:
            grown -= len(old.held.blob)
        add_to(kept, key, hint)
        kept.bytes += grown
        self.bytes += grown

    def drop(self, owner: NodeId, key: bytes) -> None:
        """Drop a hint."""
        kept = self.of[owner]
        hint = kept.take(key)
        self._going.append((self._outbox.number, hint.since))
        size = len(key) + len(hint.held.blob) + config.ENTRY_OVERHEAD_BYTES
        kept.bytes -= size
        self.bytes -= size
        assert kept.bytes >= 0, f"the hints for {owner} take {kept.bytes} bytes"
        self._outbox.keep_hint(owner, key, None)

    def pass_on(self, owner: NodeId, key: bytes, heirs: Collection[NodeId]) -> bool:
        """Keep an owner's hint for these owners instead. If this node is one of them, the record is
        merged into its own copy.

        False if the hint stays, because that copy is damaged and must be mended first, or because
        a merge would have more than `SIBLINGS_CAP` versions, and some must be resolved first.
        """
        hint, me = self.of[owner].hints[key], self._local.me
        try:
            if me in heirs:
                self._outbox.merge(key, hint.held.blob)
            for heir in heirs:
                if heir not in (me, owner):
                    self._inherit(heir, key, hint)
        except Unreadable, msgspec.ValidationError:
            return False
        if owner == me or owner not in heirs:
            self.drop(owner, key)
        return True

    def _inherit(self, heir: NodeId, key: bytes, hint: Hint) -> None:
        known = self.of[heir].hints.get(key) if heir in self.of else None
        if known is not None:
            hint = Hint(merge_held(known.held, hint.held.blob), min(known.since, hint.since))
        self._add(heir, key, hint)
        self._outbox.keep_hint(heir, key, hint)

    # ---- what is there ---------------------------------------------------------------------

    def record(self, key: bytes, owners: Collection[NodeId]) -> Held | None:
        """The merge of all hints of a key for any of these owners, as many as fit one record."""
        found: Held | None = None
        for owner in owners:
            kept = self.of.get(owner)
            hint = kept.hints.get(key) if kept is not None else None
            if hint is not None:
                with suppress(msgspec.ValidationError):
                    found = hint.held if found is None else merge_held(found, hint.held.blob)
        return found

    def copies(self) -> list[dict[bytes, Hint]]:
        """The hints for each owner, in dicts of their own."""
        return [dict(kept.hints) for kept in self.of.values() if kept.hints]

    def owners_of(self, key: bytes) -> tuple[NodeId, ...]:
        """The owners that a hint of this key is kept for."""
        return tuple(owner for owner, kept in sorted(self.of.items()) if key in kept.hints)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        counted = 0
        for kept in self.of.values():
            kept.check_invariants(self._local.now)
            counted += kept.bytes
        assert self.bytes == counted, (
            f"all hints take {self.bytes} bytes, and each of them {counted}"
        )

    def __iter__(self) -> Iterator[tuple[NodeId, bytes]]:
        """Owner and key of each hint, as they are now. Changes during the loop do not show."""
        return iter([(owner, key) for owner, kept in self.of.items() for key in kept.hints])

    @property
    def count(self) -> int:
        """How many hints are kept, for all owners together."""
        return sum(len(kept.hints) for kept in self.of.values())

    def oldest(self) -> int:
        """When the oldest hint was written; 0 if there is none.

        What is dropped counts until that is durable: after a crash it is there again. `UNKNOWN_AGE`
        for a damaged one.
        """
        durable = self._outbox.durable
        while self._going and self._going[0][0] <= durable:
            self._going.popleft()
        if durable < self._dropped_in:
            return config.UNKNOWN_AGE
        there = [kept.oldest for kept in self.of.values() if kept.hints]
        return min([*there, *(since for _, since in self._going)], default=0)
