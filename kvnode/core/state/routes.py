"""Routes: a ring, turned once into the answers that each request needs: who owns this key, and do
I?

Promises: describes exactly one ring, and never changes. Never: consults anything but the ring.

While a partition moves it has two sets of owners, the present and the next ones. A write goes to
both, and needs W of each: `asked` names all of them, `sides` the two sets.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from kvnode.core.values.consensus import Poll, poll_of
from kvnode.protocol.ring import Partition, Ring, Step, hash_slot, hash_slots, majority, shift_of
from kvnode.protocol.types import NodeId

MIXED = -1
"""In place of an epoch: the partitions changed last in different ones."""


class Routes:
    """Lookups by partition, from the point of view of one node, a member or not."""

    __slots__ = (
        "_fallbacks",
        "_me",
        "_polls",
        "_racks",
        "_shared_polls",
        "asked",
        "epoch",
        "held",
        "is_member",
        "known",
        "leaving",
        "members",
        "neighbours",
        "others",
        "owners",
        "peers",
        "pending",
        "rack",
        "ring",
        "shift",
        "since",
        "sole_peers",
        "taking",
        "two_are_majority",
        "uniform",
    )  # fmt: skip

    def __init__(self, ring: Ring, me: NodeId) -> None:
        self.ring = ring
        self._me = me
        self.epoch = ring.epoch
        self.shift = shift_of(ring.q)
        self.members: tuple[NodeId, ...] = tuple(m.id for m in ring.members)
        self.is_member = me in self.members
        self.known = frozenset((*self.members, me))
        """Nodes that may speak as members, this node among them."""
        self.leaving = frozenset(ring.leaving)
        self._racks = {member.id: member.rack for member in ring.members}
        self.rack = self._racks.get(me, "")
        self.others: tuple[NodeId, ...] = tuple(m for m in self.members if m != me)
        # Few sets of owners own many partitions: each is made once.
        owners_of = {places: tuple(self.members[i] for i in places) for places in set(ring.owners)}
        self.owners: list[tuple[NodeId, ...]] = [owners_of[places] for places in ring.owners]
        start = self.members.index(me) if self.is_member else 0
        after = {m: (i - start) % len(self.members) for i, m in enumerate(self.members)}
        peers_of = {
            owners: tuple(sorted((o for o in owners if o != me), key=after.__getitem__))
            if me in owners
            else None
            for owners in owners_of.values()
        }
        self.peers: list[tuple[NodeId, ...] | None] = [peers_of[owners] for owners in self.owners]
        """Partition -> its other owners; None if this node does not own it.

        They stand in the order of the members after this one, and reads ask the first R - 1. So the
        questions of one turn go to few peers, in large frames, and no member is asked more often
        than another.
        """
        self.neighbours = frozenset(peer for peers in peers_of.values() for peer in peers or ())
        """The members with which this node shares a partition."""
        self.since = ring.since
        """Partition -> the epoch in which its owners changed last."""
        self.uniform = ring.since[0] if len(set(ring.since)) == 1 else MIXED
        """That epoch if all partitions have the same one, so that nobody has to look up a key's
        partition; else MIXED."""
        self.pending: dict[int, Step] = {move.partition: ring.step(move) for move in ring.moves}
        """Moving partition -> its next step."""
        self.taking: frozenset[int] = frozenset(
            p for p, step in self.pending.items() if step.gained == me
        )
        """Partitions that are moving to this node."""
        self.asked = list(self.peers)
        """`peers`, together with the next owner while the partition moves."""
        for partition, step in self.pending.items():
            peers = self.peers[partition]
            if step.gained is not None and peers is not None:
                self.asked[partition] = (*peers, step.gained)
        self.held = self.taking.union(p for p, peers in enumerate(self.peers) if peers is not None)
        """The partitions that this node `holds`."""
        self.sole_peers = self.peers[0] if len(set(self.peers)) == 1 and not self.pending else None
        """The other owners of every key, if all keys have the same ones, this node too, and none moves."""
        self.two_are_majority = all(majority(len(places)) <= 2 for places in owners_of)
        """Whether any two owners of a key are a majority of them."""
        self._fallbacks: dict[Partition, tuple[NodeId, ...]] = {}
        self._polls: list[Poll | None] = [None] * ring.q
        self._shared_polls: dict[object, Poll] = {}
        """By partition, and by the sets of its owners."""

    def other_owners(self, partition: int) -> tuple[NodeId, ...]:
        """The present owners apart from this node, whether it is one of them or not."""
        peers = self.peers[partition]
        return self.owners[partition] if peers is None else peers

    def in_rack(self, nodes: tuple[NodeId, ...]) -> tuple[NodeId, ...]:
        """Those of these members that are in this node's rack. Members without a rack share one."""
        return tuple(node for node in nodes if self._racks.get(node) == self.rack)

    def sides(self, partition: int) -> tuple[tuple[NodeId, ...], ...]:
        """The sets of owners that each need a quorum: two while the partition moves, else one."""
        owners = self.owners[partition]
        step = self.pending.get(partition)
        if step is None:
            return (owners,)
        following = tuple(o for o in owners if o != step.lost)
        if step.gained is not None:
            following = (*following, step.gained)
        return owners, following

    def holders(self, partition: int) -> tuple[NodeId, ...]:
        """The present owners, and the next one while the partition moves."""
        step = self.pending.get(partition)
        owners = self.owners[partition]
        return owners if step is None or step.gained is None else (*owners, step.gained)

    def holds(self, partition: int) -> bool:
        """Whether this node keeps what is written there: it is an owner, or will be one."""
        return partition in self.held

    def holds_all(self, keys: Sequence[bytes]) -> bool:
        """Whether it `holds` the partitions of all these keys."""
        return self.sole_peers is not None or self.held.issuperset(hash_slots(keys, self.shift))

    def settled_peers(self, key: bytes) -> tuple[NodeId, ...] | None:
        """The other owners of a key; None if this node is no owner, or if the key moves."""
        partition = hash_slot(key) >> self.shift
        return None if partition in self.pending else self.peers[partition]

    def common_peers(self, keys: Iterable[bytes]) -> tuple[NodeId, ...] | None:
        """`settled_peers` of some keys, if all have the same."""
        common = None
        for peers in map(self.settled_peers, keys):
            if peers is None or (common not in (None, peers) and set(peers) != set(common or ())):
                return None
            common = peers
        return common

    def poll(self, partition: int) -> Poll:
        """Whom a ballot asks: all holders, and while the partition moves a majority of each set must
        agree. Partitions with the same sets share it, so votes are counted in a copy (`anew`).
        """
        poll = self._polls[partition]
        if poll is None:
            sides = tuple((frozenset(side), majority(len(side))) for side in self.sides(partition))
            poll = poll_of(self.holders(partition), sides[0][1], sides if sides[1:] else ())
            poll = self._polls[partition] = self._shared_polls.setdefault(sides, poll)
        return poll

    def takers(self, partition: int) -> tuple[NodeId, ...]:
        """The nodes that must have all of a partition before its next step is done: the owner that
        is gained, or else all that stay.
        """
        step = self.pending[partition]
        if step.gained is not None:
            return (step.gained,)
        return (
            tuple(o for o in self.owners[partition] if o != step.lost)
            if step.lost is not None
            else ()
        )

    def fallbacks(self, partition: Partition) -> tuple[NodeId, ...]:
        """The members that may stand in for an owner of a partition, the first one first."""
        found = self._fallbacks.get(partition)
        if found is None:
            found = self._fallbacks[partition] = self.ring.fallbacks(
                partition, self.holders(partition)
            )
        return found

    def partition(self, key: bytes) -> Partition:
        """The partition of a key."""
        return Partition(hash_slot(key) >> self.shift)

    def partitions(self, keys: Sequence[bytes]) -> list[int]:
        """The partition of each key."""
        return hash_slots(keys, self.shift)

    def epochs_of(self, keys: Sequence[bytes]) -> list[int]:
        """`epoch_of` for each key."""
        if self.uniform != MIXED:
            return [self.uniform] * len(keys)
        return list(map(self.since.__getitem__, self.partitions(keys)))

    def epoch_of(self, key: bytes) -> int:
        """The epoch in which the owners of a key changed last. Messages about the key name it."""
        return self.uniform if self.uniform != MIXED else self.since[hash_slot(key) >> self.shift]
