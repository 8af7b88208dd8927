"""Recovery: a node that may have lost acknowledged writes counts for no `quorum` read until it holds
them again.

Promises: a new, wiped or restored disk is *recovering*. It counts again in a partition after every
other owner has vouched for it, or has finished an exchange with it; a crash in between changes
nothing. After an ordinary start the node counts in a partition once a majority of its owners knows
of the new boot: if the disk was an old copy, one of them would notice. Never: keeps the node from
taking writes: they count for W at once. Never doubts a disk because it was away for long: nothing is
reaped that an absent owner has not confirmed. Input: what `tenures.py` finds out about this disk,
finished exchanges, ticks.

    every other owner vouches for a new disk                   it counts
    an owner remembers something that this disk never had      it lost data: exchanges must bring it
    an operator gives up what owners that are down hold        the remaining owners decide

Without this, two nodes acknowledge a write, one of them loses its disk, and a quorum of that node
and the third one says "not found" (docs/internals/membership.md "Lost disks").
"""

from __future__ import annotations

from collections.abc import Callable, Collection

import msgspec

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.core.values.store import CUT, CUT_KNOWN
from kvnode.protocol import events
from kvnode.protocol.types import Millis, NodeId, WallMillis

RECOVERING = "recovering"
"""The fact that says in which partitions this disk may still lack writes."""
STEADY = "steady"
"""The fact that keeps the last time of the steady clock."""
WHOLE = "whole"
"""The fact that this disk has held everything at some time."""
SELF_REPORTED = "self-reported-loss"
"""The fact that this disk has had a loss of which no other member knows, so that none can vouch for it."""
YES = b"yes"


class Left(msgspec.Struct, frozen=True, array_like=True):
    """What a recovering node must remember across a crash."""

    amnesiac: bool
    """Whether the disk is known to lack writes, so that only exchanges can make up for them."""
    partitions: tuple[int, ...]


class Recovery:
    """The partitions in which this node counts for `quorum` reads."""

    def __init__(
        self,
        local: Local,
        *,
        founded: bool,
        heard: Callable[[Collection[NodeId]], bool],
        vouching: Callable[[], Collection[NodeId]],
        on_sure: Callable[[], None],
    ) -> None:
        """Read from the disk which partitions may lack something.

        `founded`: the disk was made together with the cluster, so it cannot have lost anything.
        `heard`: whether enough of these members know of this boot. `vouching`: the members that
        remember nothing that this disk never had. `on_sure` is called when a partition counts
        again.
        """
        self._local = local
        self._outbox = local.outbox
        self._heard = heard
        self._vouching = vouching
        self._on_sure = on_sure
        self._exchanged: dict[int, set[NodeId]] = {}
        self._put_off: set[int] = set()
        """Partitions that would count, if they were known not to have flipped."""
        self._next_note: Millis = 0.0
        self._amnesiac = False
        self._founded = founded
        self._waived: frozenset[NodeId] = frozenset()
        """Members that were down when an operator gave up what they alone hold."""
        self._cut = local.store.fact(CUT) != local.store.fact(CUT_KNOWN)
        """Whether the last power cut may have taken acknowledged writes."""
        lacking = self._begin(founded)
        self._held = set() if founded else self._shared() - lacking
        """Partitions that lack nothing, as far as this disk knows. They count once enough other
        owners know of this boot. Invariant: a subset of `partitions`."""
        self._set(lacking | self._held)
        if self._cut:
            self._save()
            self._outbox.note(CUT_KNOWN, local.store.fact(CUT))

    def _begin(self, founded: bool) -> set[int]:
        store, owned = self._local.store, self._owned()
        left = store.fact(RECOVERING)
        self._amnesiac = self._cut
        if left and not self._cut:
            told = msgspec.msgpack.decode(left, type=Left)
            self._amnesiac = told.amnesiac
            return set(told.partitions) & owned
        if (founded or store.fact(WHOLE)) and not self._cut:
            return set()
        return self._shared()

    def _shared(self) -> set[int]:
        """The partitions that this node shares with other owners."""
        return {p for p, peers in enumerate(self._local.routes.peers) if peers}

    def _owned(self) -> set[int]:
        return {p for p, peers in enumerate(self._local.routes.peers) if peers is not None}

    def _others(self, partition: int) -> tuple[NodeId, ...]:
        return self._local.routes.peers[partition] or ()

    @property
    def cut(self) -> bool:
        """Whether the end of the last boot may have taken acknowledged writes."""
        return self._cut

    @property
    def whole(self) -> bool:
        """Whether this disk has held everything that it should, and lost nothing since."""
        return not self._amnesiac and (self._founded or bool(self._outbox.fact(WHOLE)))

    @property
    def last_steady(self) -> WallMillis:
        """The last time of the steady clock that was noted, so that a boot does not set it back."""
        return int(self._local.store.fact(STEADY) or b"0")

    @property
    def partitions(self) -> set[int]:
        """The partitions in which this node does not count for `quorum` reads yet. Invariant: it
        owns each of them, or they would never count.
        """
        return self._local.standing.recovering

    @property
    def why(self) -> str:
        """Why this node does not count in all its partitions; empty if it does."""
        if not self.partitions:
            return ""
        if self.partitions == self._held:
            return "it has just started, and too few other owners have answered it"
        if self._amnesiac:
            return "its disk may lack what it once had, and is compared with the other owners"
        return "its disk is new, and not every other owner has said yet that it lost nothing"

    def _set(self, partitions: set[int]) -> None:
        early = self._held - partitions
        assert not early, f"partitions {early} count before enough owners know of this boot"
        self._local.standing.recovering = partitions

    # ---- what is found out -----------------------------------------------------------------

    def on_lost(self) -> None:
        """This disk has lost something: only exchanges can prove a partition complete again."""
        self._amnesiac = True
        self._held = set()
        self._waived = frozenset()
        self._set(self._shared())
        self._exchanged.clear()
        self._save()

    def refuse_vouching(self) -> None:
        """The store has reported a loss. After a restart, too, only copies give back its votes."""
        self._outbox.note(SELF_REPORTED, YES)

    def on_confirmed(self) -> None:
        """One more member knows of this boot, and remembers nothing that this disk lacks."""
        sure = {p for p in self._held if self._heard(self._others(p))}
        if sure:
            self._held -= sure
            self._set(self.partitions - sure)
            self._on_sure()
        self._shrink()

    def vouched(self, partition: int) -> bool:
        """Whether every other owner of a partition says that this disk lost nothing."""
        if self._outbox.fact(SELF_REPORTED):
            return False
        others = set(self._others(partition))
        return not self._amnesiac and others.issubset(self._vouching()) and self._can_know(others)

    def _can_know(self, others: set[NodeId]) -> bool:
        """Whether these would remember an earlier disk. Who joined while this node was down does not.
        The ring names the disks of those who joined, and none of a founder.
        """
        local = self._local
        disks = {member.id: member.disk_id for member in local.routes.ring.members}
        if not others or disks.get(local.me) == local.disk_id:
            return True
        return not disks.get(local.me) and not all(disks[other] for other in others)

    def mark_unproven(self, unproven: set[int]) -> set[int]:
        """The ring has changed.

        unproven: partitions gained without proof that their data is here. Returns those that have
        other owners; the rest have nothing to copy.
        """
        unproven = {p for p in unproven if self._others(p)}
        self._held &= self._owned() - unproven
        self._set((self.partitions & self._owned()) | unproven)
        if unproven:
            self._amnesiac = True
            self._waived = frozenset()
            for p in unproven:
                self._exchanged.pop(p, None)
            self._save()
        self.on_confirmed()
        return unproven

    def wait_for_owners(self, partitions: set[int]) -> None:
        """Count in these partitions only once enough other owners know of this boot."""
        self._held |= partitions
        self._set(self.partitions | partitions)
        self.on_confirmed()

    def lost(self) -> set[int]:
        """The partitions in which this disk is known to have lost something."""
        return self.partitions - self._held if self._amnesiac else set()

    def wanted(self) -> list[tuple[int, NodeId]]:
        """The exchanges that are still needed to prove this node complete."""
        lacking = self.partitions - self._held
        if not lacking or not (
            self._amnesiac or self._local.now - self._local.started > config.VOUCH_MS
        ):
            return []
        return [
            (p, peer)
            for p in sorted(lacking)
            for peer in self._others(p)
            if peer not in self._exchanged.get(p, ()) and peer not in self._local.peers.avoided
        ]

    def on_exchanged(self, partition: int, peer: NodeId) -> None:
        """An exchange has ended: this node and that owner hold the same."""
        if partition in self.partitions and partition not in self._held:
            self._exchanged.setdefault(partition, set()).add(peer)
            self._shrink()

    def waive(self, silent: frozenset[NodeId]) -> set[int]:
        """An operator gives up what only these members hold, which are down. Returns the partitions
        that waited for them.
        """
        self._waived = silent
        waiting = {p for p in self.partitions - self._held if silent.intersection(self._others(p))}
        self._shrink()
        return waiting

    def _shrink(self) -> None:
        """Count again in partitions where nothing can be missing any more."""
        lacking = self.partitions - self._held
        vouched = set() if self._amnesiac else set(self._vouching())
        vouched |= self._waived & self._local.peers.suspected
        sure = {
            p for p in lacking if vouched | self._exchanged.get(p, set()) >= set(self._others(p))
        }
        self._put_off = sure & self._local.standing.maybe_flipped
        sure -= self._put_off
        if sure:
            self._set(self.partitions - sure)
            self._save()
            self._on_sure()
            if not self.partitions:
                self._local.event(events.READS_READY())

    def _save(self) -> None:
        lacking = self.partitions - self._held
        if lacking:
            left = Left(self._amnesiac, tuple(sorted(lacking)))
            return self._outbox.note(RECOVERING, msgspec.msgpack.encode(left))
        self._outbox.note(RECOVERING, b"")
        return self._outbox.note(WHOLE, YES)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        if self.partitions or self._held:
            counted = self._held - self.partitions
            assert not counted, f"partitions {counted} count, and wait for others to know this boot"
            peers = self._local.routes.peers
            foreign = [p for p in self.partitions if peers[p] is None]
            assert not foreign, f"partitions {foreign} are to count, and are not owned"

    # ---- time ------------------------------------------------------------------------------

    def on_tick(self, now: Millis) -> None:
        """Note the steady clock now and then, and that this disk holds everything."""
        local = self._local
        if not self._put_off <= local.standing.maybe_flipped:
            self._shrink()
        if now >= self._next_note:
            if self._cut and not self._next_note:
                local.event(events.UNCLEAN_SHUTDOWN())
            self._next_note = now + config.ALIVE_NOTE_MS
            self._outbox.note(STEADY, str(local.steady).encode())
            if self.partitions == self._held:
                self._outbox.note(WHOLE, YES)
