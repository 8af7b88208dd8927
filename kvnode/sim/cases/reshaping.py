"""Reshaping: operators that change the shape of a world, and a watch over its copies meanwhile.

Promises: each change is staged, planned and committed as an operator would do it, by way of any
member that is up, and tried again until the ring has it. Only committed changes are counted. The
watch looks at each new ring, and once a simulated second. Never: helps a node, or waits for one.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from functools import partial

from kvnode.core.placement.plan import plan_of
from kvnode.core.values.versions import Held
from kvnode.protocol.messages import (
    AskPlan,
    CancelMoves,
    ChangeKind,
    ClientRequest,
    CommitPlan,
    Committed,
    Message,
    Planned,
    Put,
    StageChange,
    StagedNow,
    StageRegroup,
    Written,
)
from kvnode.protocol.ring import Ring, majority, partition_of
from kvnode.protocol.types import NodeId, Past, Record, Version
from kvnode.sim.cases.case import Reshape
from kvnode.sim.judge.check import Violation
from kvnode.sim.judge.history import Dot
from kvnode.sim.judge.story import covers
from kvnode.sim.world.clients import Call
from kvnode.sim.world.clock import START, derive, tenths
from kvnode.sim.world.world import World

AGAIN_MS = (300, 900)
PATIENCE_MS = 3_000
"""How long an operator waits for an answer. Then the whole change is tried again."""
TRIES_MAX = 40
WATCH_MS = 1_000
OPERATOR = b"operator"


class Operators:
    """The operators of one run, and their changes."""

    def __init__(self, world: World, changes: Sequence[Reshape]) -> None:
        self._world = world
        self._rng = derive(world.seed, "operators")
        self._over = False
        self.counts: Counter[str] = Counter()
        """Kind -> how many changes were committed."""
        for change in changes:
            world.timeline.at(START + tenths(change.at_ms), self._begin, change)

    def stop(self) -> None:
        """Begin no more changes."""
        self._over = True

    def _begin(self, change: Reshape) -> None:
        added = change.new if change.kind == "replace" else change.node
        if change.kind in ("join", "replace") and NodeId(added) not in self._world.nodes:
            self._world.add(added)
        self._try(change, TRIES_MAX)

    def _try(self, change: Reshape, tries: int) -> None:
        """Try a change from its beginning. What was done before shows in the ring."""
        world, ring = self._world, self._world.ring
        if self._over or not tries or self._done(ring, change):
            return
        world.timeline.after(tenths(self._rng.randint(*AGAIN_MS)), self._try, change, tries - 1)
        members = [member.id for member in ring.members if world.serves(member.id)]
        if not members or not self._bearable(ring, change):
            return
        via, rid = self._rng.choice(members), world.clients.next_number()
        if change.kind == "cancel":
            self._ask(via, change, CancelMoves(rid, PATIENCE_MS))
        elif change.kind == "regroup":
            self._ask(via, change, StageRegroup(rid, change.keep))
        else:
            kind = ChangeKind[change.kind.upper()]
            self._ask(via, change, StageChange(rid, kind, NodeId(change.node), change.new))

    def _done(self, ring: Ring, change: Reshape) -> bool:
        if change.keep is not None:
            return ring.keeps_groups == change.keep
        if change.kind == "regroup":
            return not ring.moves and not plan_of(ring, (), regroup=True).ring.moves
        gone = change.node in ring.leaving or ring.member(NodeId(change.node)) is None
        if change.kind == "join":
            return ring.member(NodeId(change.node)) is not None
        return self.counts["cancel"] > 0 if change.kind == "cancel" else gone

    def _bearable(self, ring: Ring, change: Reshape) -> bool:
        return change.kind != "leave" or len(ring.members) - len(ring.leaving) > ring.n

    def _ask(self, via: NodeId, change: Reshape, request: ClientRequest) -> None:
        self._world.clients.question(OPERATOR, via, request, partial(self._on_reply, via, change))

    def _on_reply(self, via: NodeId, change: Reshape, reply: Message) -> None:
        rid = self._world.clients.next_number
        if isinstance(reply, StagedNow):
            self._ask(via, change, AskPlan(rid()))
        elif isinstance(reply, Planned) and not reply.plan.problem:
            self._ask(via, change, CommitPlan(rid(), reply.plan.id, PATIENCE_MS))
        elif isinstance(reply, Committed):
            self.counts[change.kind] += 1


Copies = dict[tuple[NodeId, NodeId], Held]
"""The copies of one key, by place and holder.

A place belongs to an owner, or to the node for which a hint is kept. A node may hold two: its own
as a new owner, and one as a stand-in for another."""

Places = dict[NodeId, list[Record]]
"""The copies of one key in each place."""


class Watch:
    """Watches that every acknowledged write is in enough places, while everything goes on."""

    def __init__(self, world: World, *, lost: int = 0, prefix: bytes = b"") -> None:
        """`lost` is how many copies of a write may be gone for good, because a disk was wiped or a
        node replaced. Only the keys with this `prefix` are watched.
        """
        self._world = world
        self._lost = lost
        self._prefix = prefix
        self.stopped = False
        # An older write may be covered by a tombstone that has been reaped itself.
        self._forgotten = tenths(world.settings.grace_ms * 4 // 5)
        self._looked = self._asked = 0
        self._acked: dict[bytes, list[Call]] = {}
        self._fine: dict[bytes, Copies] = {}
        """Key -> its copies at the last look. The key is well until they change, or another write
        of it is acknowledged."""
        self._pasts: dict[bytes, dict[Dot, Past]] = {}
        """Key -> past of each version that was acknowledged or seen. They tell what a pruned past
        has forgotten."""
        self._deleted: set[bytes] = set()
        """Keys that somebody asked to delete. Once reaped, nothing is left of them."""
        self.found: list[Violation] = []
        self._rings: dict[int, Ring] = {}
        self._ring: Ring | None = None
        """The ring at the last look."""
        self._owners: dict[bytes, tuple[NodeId, ...]] = {}
        """Key -> its present and next owners in that ring."""
        world.on_ring = self._on_ring
        world.timeline.after(tenths(WATCH_MS), self._each_second)

    def _each_second(self) -> None:
        self.look()
        self._world.timeline.after(tenths(WATCH_MS), self._each_second)

    def _on_ring(self, ring: Ring) -> None:
        for partition, owners in enumerate(ring.owners):
            if len(set(owners)) != len(owners) or not owners:
                self._tell(
                    b"", f"epoch {ring.epoch}: the owners of partition {partition} are {owners}"
                )
        before = self._rings.setdefault(ring.epoch, ring)
        if before != ring:
            self._tell(b"", f"two rings of epoch {ring.epoch} were chosen")
        self.look()

    def _tell(self, key: bytes, text: str) -> None:
        if len(self.found) < 20:
            self.found.append(Violation("copies_are_owned", key, text))

    def look(self) -> None:
        """Check that every acknowledged write is in W places: with its owners, kept for them, or
        not handed to them yet.
        """
        world = self._world
        calls = world.clients.calls
        if self.stopped:
            return
        if world.ring is not self._ring:
            self._ring, self._owners = world.ring, {}
        puts = (call.ask for call in calls[self._asked :] if isinstance(call.ask, Put))
        self._deleted.update(ask.key for ask in puts if ask.value is None or ask.ttl_ms)
        self._asked = len(calls)
        for call in calls[self._looked :]:
            if not call.done():
                break
            self._looked += 1
            if (
                isinstance(call.result, Written)
                and call.written_key.startswith(self._prefix)
                and call.ask.rid == call.result.rid
            ):
                self._acked.setdefault(call.written_key, []).append(call)
                self._fine.pop(call.written_key, None)
                self._saw(call.written_key, (call.written,))
        kept = self._kept()
        for key, acked in self._acked.items():
            there = self._owned(key)
            if key in kept:
                there |= kept[key]
            if self._fine.get(key) == there:
                continue
            if key in self._deleted and not there:
                continue  # it was reaped; an owner whose clock is ahead may do so early
            del acked[:-8]  # later writes cover the others, or stand beside them
            self._fine[key] = there
            places = self._places(key, there)
            for call in acked:
                if call.replied is None or world.timeline.now - call.replied <= self._forgotten:
                    self._judge(key, call.written, there, places)

    def _judge(self, key: bytes, told: Written, there: Copies, places: Places) -> None:
        """Check that a write is in as many places as it should be."""
        need, have = self._owed(key, told), self._count(key, told, places)
        if have < need and told.acked < majority(self._world.ring.n):
            # A majority gave away the place of a node that was down, and none of them knew of this
            # write. Its copy counts until it is dropped, because it is handed over before that. So
            # look at this key again.
            self._fine.pop(key, None)
            have = self._count(key, told, self._places(key, there | self._left_over(key)))
        if have < need:
            self._tell(key, f"{told} is in {have} places, at epoch {self._world.ring.epoch}")

    def _owed(self, key: bytes, told: Written) -> int:
        """In how many places a write should be: as many as acknowledged it, but no more than its
        key has had owners since.

        Operators are warned, but may leave fewer members than n.
        """
        partition = partition_of(key, self._world.ring.q)
        owners = (
            len(ring.owners[partition]) for ring in self._rings.values() if ring.epoch >= told.epoch
        )
        return min((told.acked, *owners)) - self._lost

    def _places(self, key: bytes, there: Copies) -> Places:
        """The copies by place."""
        places: Places = {}
        for (place, _), held in there.items():
            record = held.record()
            places.setdefault(place, []).append(record)
            self._saw(key, record)
        return places

    def _count(self, key: bytes, told: Written, places: Places) -> int:
        """In how many places a write is, or is covered."""
        dot = Dot(told.actor, told.time)
        return sum(
            any(self._shows(key, record, dot) for record in copies) for copies in places.values()
        )

    def _left_over(self, key: bytes) -> Copies:
        """The copies of a key that members hold durably though they do not own it."""
        owners = self._world.owners(key)
        names = (member.id for member in self._world.ring.members if member.id not in owners)
        disks = {name: self._world.nodes[name].disk for name in names}
        return {
            (name, name): held
            for name, disk in disks.items()
            if (held := disk.holds_as(key)) is not None
        }

    def _kept(self) -> dict[bytes, Copies]:
        """Key -> all durable hints for it."""
        kept: dict[bytes, Copies] = {}
        for member in self._world.ring.members:
            for (owner, key), hint in self._world.nodes[member.id].disk.hinted.items():
                kept.setdefault(key, {})[owner, member.id] = hint.held
        return kept

    def _owned(self, key: bytes) -> Copies:
        """The copies of a key that its present and next owners hold durably."""
        ring, nodes = self._world.ring, self._world.nodes
        if key not in self._owners:
            partition = partition_of(key, ring.q)
            coming = (ring.step(move).gained for move in ring.moves if move.partition == partition)
            self._owners[key] = (*ring.owner_ids(partition), *filter(None, coming))
        return {
            (owner, owner): held
            for owner in self._owners[key]
            if (held := nodes[owner].disk.holds_as(key)) is not None
        }

    def _saw(self, key: bytes, versions: Iterable[Version | Written]) -> None:
        pasts = self._pasts.setdefault(key, {})
        for version in versions:
            past = version.past
            if isinstance(version, Version) and version.author:
                past = {**past, version.author: version.number}
            pasts[Dot(version.actor, version.time)] = past

    def _shows(self, key: bytes, record: Record, dot: Dot) -> bool:
        """Whether a record shows a version or covers it, at once or through versions that were
        there. The receipt of a repeated write may name its author and number, which the author's
        later writes cover by their own names.
        """
        actor, time = dot
        for version in record:
            if (
                version.past.get(actor, 0) >= time
                or (version.actor == actor and version.time == time)
                or (version.author == actor and version.number >= time)
            ):
                return True
        # Whatever covers a version is later than it.
        found = {Dot(version.actor, version.time) for version in record if version.time > time}
        if not found:
            return False
        pasts, unseen = self._pasts[key], list(found)
        later = [known for known in pasts if known.time > time]
        while unseen:
            past = pasts[unseen.pop()]
            if covers(past, dot):
                return True
            behind = [known for known in later if known not in found and covers(past, known)]
            found.update(behind)
            unseen += behind
        return False
