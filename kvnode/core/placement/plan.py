"""A plan: what a commit of the staged changes would do to the ring.

Promises: a pure function of the ring and the staged changes, whatever their order; its id names
both. The new owners keep every promise of `assignment.py`, and as few partitions move as possible,
unless it regroups (`grouping.py`) or the ring keeps groups (`keptgroups.py`).
A plan that cannot be committed says why in `problem`. Never: looks at which nodes are up: two nodes
would then plan differently. That is judged when the plan is committed.

There are two kinds of changes. JOIN, LEAVE and REPLACE keep all present owners, and `moves` says
where partitions go; a leaving member stays until it owns nothing. FORCE_REMOVE takes members out at
once: the owners that are left keep the partitions, and the moves bring back the missing copies. It
begins a new branch of rings, whose random number is drawn by the node that commits.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from hashlib import blake2b
from math import ceil, floor

import msgspec

from kvnode import config
from kvnode.core.placement.assignment import Owners
from kvnode.core.placement.grouping import regrouped
from kvnode.core.placement.keptgroups import in_groups
from kvnode.core.placement.reassignment import reassign
from kvnode.core.placement.steporder import in_safe_order
from kvnode.protocol.limits import newcomer_problem
from kvnode.protocol.requests import Change, ChangeKind, Plan, Racks
from kvnode.protocol.ring import Member, Move, Ring
from kvnode.protocol.shares import exact_shares, full_racks
from kvnode.protocol.types import NodeId

ID_BYTES = 6
FORCED_ALONE = "a forced removal is committed alone, without other staged changes"
Placer = Callable[[Sequence[Member], Sequence[Sequence[NodeId]], int, int], Owners]


def plan_of(
    ring: Ring,
    changes: Iterable[Change],
    racks: Racks = (),
    *,
    regroup: bool = False,
    keep_groups: bool | None = None,
    fewest_moves: bool = False,
) -> Plan:
    """What a commit of these changes, and of new racks for some members, would do to this ring.

    `keep_groups` begins or ends the placement `groups`. `fewest_moves` sets it aside for this plan.
    """
    members_before, ring = ring.members, ring.with_racks(racks)
    staged = tuple(sorted(changes, key=lambda change: (change.node, change.kind)))
    name = plan_id(ring, staged)
    problem = problem_of(ring, staged) or _racks_problem(ring, racks)
    forced = {change.node for change in staged if change.kind == ChangeKind.FORCE_REMOVE}
    if forced and (regroup or keep_groups is not None):
        problem = FORCED_ALONE
    if problem:
        return Plan(
            id=name,
            epoch=ring.epoch,
            changes=staged,
            ring=ring,
            optimum=0,
            warnings=(),
            problem=problem,
            regroup=regroup,
            keep_groups=keep_groups,
        )
    base = without(ring, forced)
    grouped = ring.keeps_groups if keep_groups is None else keep_groups
    fewest_moves = grouped and not regroup and (fewest_moves or bool(forced))
    place: Placer = regrouped if regroup else reassign
    if grouped and not fewest_moves:
        place = in_groups
    stays, after = _changed(ring, base, staged, place)
    after = after.with_groups(keep=grouped)
    uneven = bool(full_racks(stays, min(base.n, len(stays))))
    if forced or grouped or ring.keeps_groups or uneven or regroup:
        # The id covers the planned ring, so that a release which plans differently cannot commit it.
        name = plan_id(after, staged)
    if (
        not staged
        and ring.members == members_before
        and grouped == ring.keeps_groups
        and (after.owners, after.moves) == (base.owners, ())
    ):
        problem = "nothing is staged, and every partition is where it belongs"
        if regroup:
            problem = "regrouping would not make the replica sets fewer"
    warnings = tuple(_warnings(ring, base, stays, staged))
    return Plan(
        id=name,
        epoch=ring.epoch,
        changes=staged,
        ring=after,
        optimum=_optimum(base, stays),
        warnings=warnings,
        problem=problem,
        regroup=regroup,
        keep_groups=keep_groups,
        fewest_moves=fewest_moves,
    )


def plan_id(ring: Ring, staged: Sequence[Change]) -> str:
    """The hash of a ring and the changes staged for it."""
    return blake2b(msgspec.msgpack.encode((ring, staged)), digest_size=ID_BYTES).hexdigest()


# ---- what cannot be done -----------------------------------------------------------------------


def problem_of(ring: Ring, staged: Sequence[Change]) -> str:
    """Why these changes cannot be made to this ring; empty if they can."""
    forced = [c for c in staged if c.kind == ChangeKind.FORCE_REMOVE]
    if forced and len(forced) < len(staged):
        return FORCED_ALONE
    if ring.moves and not forced:
        return f"{len(ring.moves)} partitions are still moving: wait for them, or cancel the moves"
    seen: set[str] = set()
    for change in staged:
        problem = _problem_with(ring, change)
        if problem:
            return problem
        names = {change.node} | ({change.member.id} if change.member is not None else set())
        if names & seen:
            return f"{min(names & seen)} is part of two changes"
        seen |= names
    added = [c.member.address for c in staged if c.member is not None]
    if len(set(added)) < len(added):
        return "two of the nodes that join have the same address"
    going = {*ring.leaving, *(c.node for c in staged if c.kind != ChangeKind.JOIN)}
    if not added and going >= {member.id for member in ring.members}:
        return "no member would be left"
    if len(ring.members) + len(added) > config.MEMBERS_MAX:
        return f"a cluster has at most {config.MEMBERS_MAX} members"
    return ""


def _racks_problem(ring: Ring, racks: Racks) -> str:
    """Why these members cannot be given these racks; empty if they can."""
    members = {member.id for member in ring.members}
    for node, rack in racks:
        if node not in members:
            return f"{node[:64]!r} is not a member, so it cannot change its rack"
        if not rack.isprintable():
            return f"the rack of {node} must be printable text"
    return ""


def _problem_with(ring: Ring, change: Change) -> str:
    """What is wrong with one change by itself."""
    if change.kind in (ChangeKind.JOIN, ChangeKind.REPLACE):
        if change.member is None:
            return "nothing is known of the node that is to join"
        if ring.was_removed(change.member):
            return f"{change.member.id} was removed, and its disk cannot join again: start it empty"
        problem = newcomer_problem(ring, change.member.id, change.member.address)
        if problem:
            return problem.sentence
    if change.kind == ChangeKind.JOIN:
        assert change.member is not None
        return "" if change.member.id == change.node else "it joins under two names"
    if ring.member(change.node) is None:
        return f"{change.node} is not a member"
    if change.node in ring.leaving and change.kind != ChangeKind.FORCE_REMOVE:
        return f"{change.node} is leaving already"
    return ""


# ---- the next ring -----------------------------------------------------------------------------


def without(ring: Ring, gone: set[NodeId]) -> Ring:
    """The ring without some members. Nothing moves in it, and their places are left empty."""
    if not gone:
        return ring
    left = [i for i, member in enumerate(ring.members) if member.id not in gone]
    index = {old: new for new, old in enumerate(left)}
    return msgspec.structs.replace(
        ring,
        members=tuple(ring.members[i] for i in left),
        owners=tuple(tuple(index[i] for i in owners if i in index) for owners in ring.owners),
        moves=(),
        leaving=tuple(node for node in ring.leaving if node not in gone),
        lost=tuple(node for node in ring.lost if node not in gone),
        removed=(*ring.removed, *(member for member in ring.members if member.id in gone)),
    )


def _changed(
    ring: Ring, base: Ring, staged: Sequence[Change], place: Placer
) -> tuple[list[Member], Ring]:
    """The members that stay in the end, and the ring that leads there.

    base: the ring without the members that are removed by force.
    """
    replaced = {
        c.node: c.member.id for c in staged if c.kind == ChangeKind.REPLACE and c.member is not None
    }
    leavers = [c.node for c in staged if c.kind in (ChangeKind.LEAVE, ChangeKind.REPLACE)]
    members = (*base.members, *(c.member for c in staged if c.member is not None))
    index = {member.id: i for i, member in enumerate(members)}
    stays = [m for m in members if m.id not in leavers and m.id not in base.leaving]
    names = [[replaced.get(node, node) for node in base.owner_ids(p)] for p in range(base.q)]
    owners, moves, since = list(base.owners), [], list(base.since)
    unsettled = {move.partition for move in ring.moves}
    for p, indices in enumerate(place(stays, names, base.q, base.n)):
        to = tuple(index[stays[i].id] for i in indices)
        if not owners[p] or set(owners[p]) == set(to):
            # No copy is left, or the owners stay and only their order changes: nothing to move.
            owners[p] = to
        else:
            owners[p] = in_safe_order(members, owners[p], to)
            moves.append(Move(p, to))
            unsettled.add(p)
        if p in unsettled or ring.owner_ids(p) != tuple(members[i].id for i in owners[p]):
            since[p] = ring.epoch + 1
    return stays, msgspec.structs.replace(
        base,
        epoch=ring.epoch + 1,
        members=members,
        owners=tuple(owners),
        since=tuple(since),
        moves=tuple(moves),
        leaving=(*base.leaving, *leavers),
        lost=(*base.lost, *sorted(replaced)),
        joining=tuple(c.member.id for c in staged if c.member is not None),
    )


def _optimum(base: Ring, stays: Sequence[Member]) -> int:
    """How many places at least must change hands, whatever the plan.

    Either because members lack so many, or because members hold more than they may keep.
    """
    copies = min(base.n, len(stays))
    held = Counter(node for p in range(base.q) for node in base.owner_ids(p))
    shares = exact_shares(stays, base.q, copies)
    lacking = sum(max(0, floor(share) - held[m.id]) for m, share in zip(stays, shares, strict=True))
    kept = sum(min(held[m.id], ceil(share)) for m, share in zip(stays, shares, strict=True))
    # A partition without any owner left cannot be copied: its new owners have it at once.
    return max(
        0, max(lacking, base.q * copies - kept) - copies * sum(not owners for owners in base.owners)
    )


def _warnings(
    ring: Ring, base: Ring, stays: Sequence[Member], staged: Sequence[Change]
) -> Iterable[str]:
    """What an operator should know before the commit."""
    copies = min(base.n, len(stays))
    hosts = {member.host for member in stays}
    if copies < base.n:
        yield (
            f"{len(stays)} members for n={base.n}: each key has {copies} "
            f"cop{'y' if copies == 1 else 'ies'}"
        )
    elif len(hosts) < copies:
        yield f"{len(hosts)} hosts for {copies} copies: some partitions keep several on one host"
    for change in staged:
        if change.member is not None and change.member.weight == 0:
            yield (
                f"{change.member.id} has weight 0: it gets no partitions unless there is no one "
                f"else"
            )
    if any(change.kind == ChangeKind.FORCE_REMOVE for change in staged):
        nobody = sum(not owners for owners in base.owners)
        fewer = (
            sum(len(b) < len(a) // 2 + 1 for a, b in zip(ring.owners, base.owners, strict=True))
            - nobody
        )
        yield "what only the removed members held is lost, and their disks are never taken back"
        yield (
            f"{nobody} of {ring.q} partitions lose every copy, {fewer} more the majority of theirs"
        )
