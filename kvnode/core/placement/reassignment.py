"""Reassignment: the owners of every partition after a change of members, with the least moved.

Promises: the new owners keep everything that `assignment.py` promises, whatever the old ones were;
a ring that keeps it already does not change; new members take places over, leaving members hand
theirs to members that have too few, and nothing else moves unless balance, hosts or racks demand
it. First places go from one old owner to another only where nothing else balances them.
Never: depends on the order of a set, the hash seed, or chance.

    hole       a place without a member: its member left, or may not stand beside another owner
    over       a member holds more places than it should have
    short      a member holds fewer

Most holes are given to a short member at once. The others need a path: partition 7 goes to b, which
hands partition 12 to c, which is short. Such a path always exists: partitions and members, with
their bounds (`bounds.py`), are a flow network, and `assign` shows that it has a full flow.

The search first tries paths that move nothing more: they give an owner back what was taken from it,
or hand on a place that was newly given anyway. If such a path breaks a bound, the path with the
fewest steps is taken; it cannot break one, because a shortcut would be shorter still (the argument
for matroid intersection, Schrijver 2003, §41.2).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from fractions import Fraction
from heapq import heapify, heappop, heappush

from msgspec import Struct

from kvnode.core.placement.assignment import Owners, even_out, rank, seed_of
from kvnode.core.placement.bounds import Bounds
from kvnode.protocol.ring import Member
from kvnode.protocol.shares import exact_shares
from kvnode.protocol.types import NodeId

HOLE = -1


class Handover(Struct, frozen=True):
    """One place of a partition goes from one member, or from nobody, to another member."""

    partition: int
    giver: int
    taker: int


class Layout:
    """Which member has which place, while places change hands."""

    def __init__(
        self,
        members: Sequence[Member],
        before: list[list[int]],
        copies: int,
        shares: Sequence[Fraction],
    ) -> None:
        """`before`: the old owners of each partition, with holes for those that left."""
        self.seeds = [seed_of(member.id) for member in members]
        held = [0] * len(members)
        for owners in before:
            for i in owners:
                if i != HOLE:
                    held[i] += 1
        self.bounds = Bounds(members, len(before), shares, held)
        self.before = [frozenset(owners) - {HOLE} for owners in before]
        self.places: list[list[int]] = []
        self.of: list[set[int]] = [set() for _ in members]
        """The partitions each member has a place in."""
        for partition, owners in enumerate(before):
            chosen: list[int] = []
            for i in owners:
                kept = [c for c in chosen if c != HOLE]
                fits = i != HOLE and len(kept) < copies and self.bounds.fits([*kept, i])
                chosen.append(i if fits else HOLE)
            while len(chosen) > copies:
                # A member has moved to another host, and fewer copies are wanted than have stayed:
                # the last places go.
                chosen.remove(HOLE) if HOLE in chosen else chosen.pop()
            chosen += [HOLE] * (copies - len(chosen))
            self.places.append(chosen)
            for i in chosen:
                if i != HOLE:
                    self.of[i].add(partition)

    def spare(self, member: int) -> int:
        """How many places a member lacks. Below zero: how many it has too many."""
        return self.bounds.places[member] - len(self.of[member])

    def short(self) -> list[int]:
        """The members that lack places."""
        return [i for i in range(len(self.of)) if self.spare(i) > 0]

    def holes(self) -> Iterator[int]:
        """A partition for each hole."""
        for partition, owners in enumerate(self.places):
            yield from (partition for i in owners if i == HOLE)

    def may(self, partition: int, giver: int, taker: int) -> bool:
        """Whether `taker` may take the place of `giver`, or a hole, in a partition."""
        owners = self.places[partition]
        if taker in owners:
            return False
        return self.bounds.plain or self.bounds.fits(
            [*(i for i in owners if i not in (HOLE, giver)), taker]
        )

    def fits(self, partition: int) -> bool:
        """Whether the owners of a partition may stand together."""
        owners = [i for i in self.places[partition] if i != HOLE]
        return len(set(owners)) == len(owners) and self.bounds.fits(owners)

    def move(self, partition: int, giver: int, taker: int) -> None:
        """Hand a place over."""
        owners = self.places[partition]
        owners[owners.index(giver)] = taker
        if giver != HOLE:
            self.of[giver].remove(partition)
        if taker != HOLE:
            self.of[taker].add(partition)

    def in_order(self, member: int) -> list[int]:
        """A member's partitions in an order of its own, so that what it gives away is spread."""
        seed = self.seeds[member]
        return sorted(self.of[member], key=lambda partition: rank(partition, seed))


def reassign(
    members_after: Sequence[Member],
    owners_before: Sequence[Sequence[NodeId]],
    q: int,
    n: int,
) -> Owners:
    """Owners of each partition as indices into `members_after`, the first place first.

    To replace one member by another, put the new name in place of the old one in `owners_before`:
    then the new member gets exactly those places, and nothing else moves.
    """
    assert members_after
    assert len(owners_before) == q
    copies = min(n, len(members_after))
    index = {member.id: i for i, member in enumerate(members_after)}
    before = [[index.get(node, HOLE) for node in owners] for owners in owners_before]
    shares = exact_shares(members_after, q, copies)
    layout = Layout(members_after, before, copies, shares)
    _fill(layout)
    _even(layout)
    assert not any(True for _ in layout.holes())
    assert all(layout.spare(i) == 0 for i in range(len(members_after)))
    return _first_places(layout, before, copies)


# ---- what finds a place at once ----------------------------------------------------------------


class Takers:
    """The short members. The one that lacks most places comes first."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self._heap = [(-layout.spare(i), rank(0, layout.seeds[i]), i) for i in layout.short()]
        heapify(self._heap)

    def give(self, partition: int, giver: int) -> bool:
        """Give a place to the first short member that may have it. False if none may."""
        layout = self._layout
        passed = []
        found = False
        while self._heap and not found:
            entry = heappop(self._heap)
            taker = entry[2]
            found = layout.may(partition, giver, taker)
            if found:
                layout.move(partition, giver, taker)
                entry = (-layout.spare(taker), rank(partition + 1, layout.seeds[taker]), taker)
            if entry[0] < 0:
                passed.append(entry)
        for entry in passed:
            heappush(self._heap, entry)
        return found


def _fill(layout: Layout) -> None:
    """Give holes, and the surplus of members that are over, to short members that may take them."""
    takers = Takers(layout)
    for partition in list(layout.holes()):
        takers.give(partition, HOLE)
    for giver in range(len(layout.of)):
        for partition in _to_give(layout, giver) if layout.spare(giver) < 0 else ():
            if layout.spare(giver) >= 0:
                break
            takers.give(partition, giver)


def _to_give(layout: Layout, giver: int) -> list[int]:
    """A member's partitions in the order in which it gives them away: the first places that it will
    have too many, then its other places. So those who stay need not trade first places afterwards.
    """
    owned = layout.in_order(giver)
    firsts = [p for p in owned if layout.places[p][0] == giver]
    others = [p for p in owned if layout.places[p][0] != giver]
    most = -(-layout.bounds.places[giver] // len(layout.places[0]))
    surplus = max(0, len(firsts) - most)
    return [*firsts[:surplus], *others, *firsts[surplus:]]


# ---- what needs a path -------------------------------------------------------------------------


def _even(layout: Layout) -> None:
    """Settle along paths what `_fill` could not."""
    for partition in list(layout.holes()):
        _settle(layout, partition, HOLE)
    for giver in range(len(layout.of)):
        while layout.spare(giver) < 0:
            _settle(layout, HOLE, giver)


def _settle(layout: Layout, partition: int, giver: int) -> None:
    """Find a member for a hole, or for one place of a member that has too many."""
    path = _cheap_path(layout, partition, giver)
    if not _walk(layout, path):
        _undo(layout, path)
        walked = _walk(layout, _short_path(layout, partition, giver))
        assert walked


def _walk(layout: Layout, path: list[Handover]) -> bool:
    """Hand places over along a path. False if a partition on it now breaks a bound."""
    for step in path:
        layout.move(step.partition, step.giver, step.taker)
    return all(layout.fits(step.partition) for step in path)


def _undo(layout: Layout, path: list[Handover]) -> None:
    for step in reversed(path):
        layout.move(step.partition, step.taker, step.giver)


class PathSearch:
    """A search for a path. Knows which members have been reached, and by which handover."""

    def __init__(self, layout: Layout, partition: int, giver: int) -> None:
        self._layout = layout
        self._came: dict[int, Handover] = {}
        self.queue = [giver] if giver != HOLE else []
        self.left = dict.fromkeys(i for i in range(len(layout.of)) if i != giver)
        """Members not reached yet."""
        self.short = layout.short()
        self.end = HOLE
        """The first member reached that is short."""
        if giver == HOLE:
            self.reach(partition, HOLE)

    def reach(self, partition: int, giver: int, among: Sequence[int] = ()) -> None:
        """Reach the members that could take this place, short ones first. `among`: only these."""
        for taker in among or (*self.short, *self.left):
            if self.end != HOLE:
                return
            if taker in self.left and self._layout.may(partition, giver, taker):
                del self.left[taker]
                self._came[taker] = Handover(partition, giver, taker)
                self.queue.append(taker)
                if self._layout.spare(taker) > 0:
                    self.end = taker

    def path(self) -> list[Handover]:
        """The handovers that lead to a short member; empty while none is reached."""
        steps: list[Handover] = []
        at = self.end
        while at in self._came:
            steps.append(self._came[at])
            at = steps[-1].giver
        return steps[::-1]


def _short_path(layout: Layout, partition: int, giver: int) -> list[Handover]:
    """The path of the fewest steps."""
    search = PathSearch(layout, partition, giver)
    for i in search.queue:
        for p in layout.in_order(i) if search.end == HOLE else ():
            search.reach(p, i)
    return search.path()


def _cheap_path(layout: Layout, partition: int, giver: int) -> list[Handover]:
    """A path on which few owners lose a place that they had before."""
    search = PathSearch(layout, partition, giver)
    done = 0
    while search.end == HOLE:
        # First all members that can be reached by handovers that cost nothing...
        assert done < len(search.queue)
        last = done
        while last < len(search.queue) and search.end == HOLE:
            i = search.queue[last]
            last += 1
            for p in layout.in_order(i):
                if i not in layout.before[p]:
                    search.reach(p, i)
                elif back := sorted(layout.before[p].difference(layout.places[p])):
                    search.reach(p, i, back)
        # ...then those reached by one that takes a place from an owner which had it before.
        reached, done = search.queue[done:last], last
        for among in (search.short, ()):
            for i in reached:
                for p in layout.in_order(i) if search.end == HOLE else ():
                    search.reach(p, i, among)
    return search.path()


# ---- who comes first ---------------------------------------------------------------------------


def _first_places(layout: Layout, before: list[list[int]], copies: int) -> Owners:
    """Choose the first place of each partition. It stays where it was unless balance demands it."""
    places = layout.places
    low = [len(owned) // copies for owned in layout.of]
    high = [-(-len(owned) // copies) for owned in layout.of]
    # `even_out` shifts the earliest partitions that it can: those whose first place is new anyway.
    order = sorted(range(len(places)), key=lambda p: places[p][:1] == before[p][:1])
    chosen = [places[p][0] for p in order]
    count = [0] * len(layout.of)
    for i in chosen:
        count[i] += 1
    even_out([places[p] for p in order], chosen, count, low, high)
    first = dict(zip(order, chosen, strict=True))
    return tuple(
        (first[p], *(i for i in owners if i != first[p])) for p, owners in enumerate(places)
    )
