"""Holes: a register that this disk cannot read is learned again from the other owners.

Promises: this node casts no ballot for such a key until all earlier ballots are past their
deadlines, and a majority of the other owners has said what it accepted, or one has the version that
the hash tree names. If an operator gave up what
was lost, the owners that still have anything are enough. Never: guesses; keeps other keys from
being voted on. Input: keys that cannot be read, RegisterRead, ReplicaRefused, rings, ticks.

    damaged ─ wait for twice the longest life of a ballot ─► ReadRegister ─► each other owner
            ─ keep the latest value accepted, and the highest promise ─► vote again

This is `rejoin.py` for one key, and safe for the same reason. docs/internals/damage.md "Repairing a row"
has the repair with proof.
"""

from __future__ import annotations

from collections.abc import Collection

from msgspec import Struct

from kvnode import config
from kvnode.core.state.dispatch import from_node
from kvnode.core.state.floors import floor_of
from kvnode.core.state.local import Local
from kvnode.core.values.consensus import (
    EMPTY,
    Register,
    acceptable,
    adopt,
    encode_register,
    known_of,
)
from kvnode.core.values.marks import weigh
from kvnode.core.values.store import Unreadable, is_hole
from kvnode.protocol.consensus import ReadRegister, RegisterRead
from kvnode.protocol.replication import RECOVERING, UNREADABLE, ReplicaRefused
from kvnode.protocol.types import NO_BALLOT, Millis, NodeId


class Hole(Struct, gc=False):
    """A register that was lost here."""

    due: Millis
    """When the other owners are asked next."""
    told: dict[NodeId, RegisterRead]
    """What the other owners hold."""
    without: set[NodeId]
    """Owners that cannot read it either, or lost the whole partition."""
    rid: int = 0
    given_up: frozenset[NodeId] | None = None
    """The members that were down when an operator gave up what was lost; None if no operator did."""


class Holes:
    """The registers that this node learns again."""

    def __init__(self, local: Local) -> None:
        self._local = local
        self._outbox = local.outbox
        self._rids = local.questions.asker(
            from_node(RegisterRead, self._on_register_read),
            from_node(ReplicaRefused, self._on_refused),
        )
        self._holes: dict[bytes, Hole] = {}
        self._asked: dict[int, bytes] = {}
        """Request id -> the key that owners are asked for. Invariant: it has a hole with that id."""

    # ---- what is lost ----------------------------------------------------------------------

    def _notice(self, key: bytes) -> None:
        """The register of this key cannot be read here."""
        local = self._local
        partition = local.routes.partition(key)
        if (
            key in self._holes
            or partition in local.standing.lost_votes
            or not local.routes.holds(partition)
        ):
            return None  # `rejoin.py` learns it again, together with the whole partition
        if len(self._holes) >= config.HOLES_MAX:
            return local.ignore("hole")  # it is noticed again when it is needed
        if not self._holes:
            text = (
                f"the register of {key!r} cannot be read here: no ballot is cast for it until "
                f"others told theirs"
            )
            local.event("votes", text)
        local.damage.notice(key)
        self._holes[key] = Hole(local.now + config.BALLOTS_DEAD_MS, {}, set())
        return None

    @property
    def count(self) -> int:
        """How many keys this node casts no ballot for."""
        return len(self._holes)

    def give_up(self, silent: frozenset[NodeId]) -> set[int]:
        """An operator gives up what was lost: nobody waits for these members, which are down.

        Returns the partitions with holes.
        """
        for hole in self._holes.values():
            hole.given_up = silent
        return {self._local.routes.partition(key) for key in self._holes}

    def _others(self, key: bytes) -> list[NodeId]:
        """The other present owners. They are enough even while the partition moves: a value needs a
        majority of them, too.
        """
        routes = self._local.routes
        return [owner for owner in routes.owners[routes.partition(key)] if owner != self._local.me]

    # ---- asking ----------------------------------------------------------------------------

    def on_tick(self, now: Millis) -> None:
        """Take up the holes found since the last tick, and ask the other owners."""
        for key in self._outbox.take_holes():
            self._notice(key)
        if not self._holes:
            return
        due = [key for key, hole in self._holes.items() if hole.due <= now]
        for key in due[: config.REGISTER_REPAIRS_MAX]:
            self._ask(key, self._holes[key])

    def _ask(self, key: bytes, hole: Hole) -> None:
        local = self._local
        partition = local.routes.partition(key)
        if partition in local.standing.lost_votes or not local.routes.holds(partition):
            return self._end(key)
        if self._outbox.durable_register(key) is not None or self._restore(key, hole):
            return self._end(key)
        hole.due = local.now + config.HOLE_ASK_MS
        if not hole.rid:
            hole.rid = self._rids.next()
            self._asked[hole.rid] = key
        many = local.routes.ring.n >= config.MANY_OWNERS
        question = ReadRegister(hole.rid, local.routes.epoch_of(key), key, floor=many)
        for owner in self._others(key):
            if owner not in hole.told and owner not in local.peers.suspected:
                self._outbox.send(owner, question)
        return self._settle(key, hole)

    def _on_register_read(self, sender: NodeId, told: RegisterRead) -> None:
        """Another owner says what it promised and accepted."""
        key = self._asked.get(told.rid)
        if (
            key is None
            or sender not in self._others(key)
            or (told.accepted != NO_BALLOT and not acceptable(told.accepted, told.record))
        ):
            return self._local.ignore("register_read")
        hole = self._holes[key]
        assert hole.rid == told.rid, f"{key!r} was asked for again, and the old answer counts"
        hole.told[sender] = told
        hole.without.discard(sender)
        return self._settle(key, hole)

    def _on_refused(self, sender: NodeId, refused: ReplicaRefused) -> None:
        """Another owner cannot say."""
        key = self._asked.get(refused.rid)
        if key is not None and refused.reason in (RECOVERING, UNREADABLE):
            self._holes[key].without.add(sender)
            self._settle(key, self._holes[key])

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        for rid, key in self._asked.items():
            assert key in self._holes, f"others are asked for {key!r}, which is no hole"
            assert self._holes[key].rid == rid, f"an answer for {key!r} would not count"

    def on_ring(self, changed: Collection[int]) -> None:
        """Some partitions have other owners now: forget what the old ones said, and ask again."""
        for key, hole in self._holes.items():
            if self._local.routes.partition(key) in changed:
                hole.told.clear()
                hole.without.clear()

    # ---- voting again ----------------------------------------------------------------------

    def _restore(self, key: bytes, hole: Hole) -> bool:
        """Too few owners have answered. Take the copy of one if it is provably the lost version."""
        local = self._local
        if not hole.told or self._outbox.changes_registers((key,)):
            return False
        promised = local.promises.above_all(max(local.wall, local.steady, local.cluster_wall))
        promised = max(promised, *(reply.promised for reply in hole.told.values()))
        for reply in hole.told.values():
            register = encode_register(Register(promised, reply.accepted, reply.record))
            if local.damage.proves(key, weigh(register).mark, register=True):
                self._outbox.keep_register(key, register)
                local.counters["registers_relearned"] += 1
                return True
        return False

    def _settle(self, key: bytes, hole: Hole) -> None:
        """Vote again, if enough owners have said what they hold."""
        others = self._others(key)
        sure = len(hole.told) > len(others) // 2
        if not sure and hole.given_up is not None:
            down = hole.given_up.intersection(self._local.peers.suspected)
            sure = down.union(hole.told, hole.without).issuperset(others)
        if not sure:
            return
        try:
            kept = self._outbox.register(key)
            lost, register = is_hole(kept), known_of(kept)
        except Unreadable:
            lost, register = True, EMPTY
        if lost:
            nothing = all(told.accepted == NO_BALLOT for told in hole.told.values())
            floor = floor_of(self._outbox, self._local.routes.partition(key))
            if nothing and register.accepted <= floor:
                # It was reaped while this node did not own it.
                register = Register(register.promised, NO_BALLOT, b"")
            for told in hole.told.values():
                register = adopt(register, told.accepted, told.record)
            promised = max([register.promised, *(told.promised for told in hole.told.values())])
            register = Register(promised, register.accepted, register.value)
            assert register.accepted <= promised, f"{key!r} accepted what it never promised"
            self._outbox.keep_register(key, encode_register(register) if register != EMPTY else b"")
            self._local.counters["registers_relearned"] += 1
        self._end(key)

    def _end(self, key: bytes) -> None:
        self._asked.pop(self._holes.pop(key).rid, None)
        if not self._holes:
            self._local.event(
                "votes", "every register here can be read again, or is lost with its partition"
            )
