"""Soundness: whether a member or a ring that another node tells of can exist.

Promises: with a sound ring every node can serve, and a sound successor takes no copy away that was
not handed over first. Never: compares anything with the network, or changes a ring.
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.placement.founding import BadBootstrap, parse_address
from kvnode.protocol.names import valid_name
from kvnode.protocol.ring import Q_MAX, Q_MIN, Member, Ring
from kvnode.protocol.types import NodeId

NUMBER_MAX = 1 << 63
"""Ids and epochs are below this: half of what the wire can carry, so that what is counted from them
still fits."""

# ---- a member ----------------------------------------------------------------------------------


def member_problem(member: Member) -> str:
    """Why there cannot be such a member; empty if there can."""
    if not valid_name(member.id):
        return f"{member.id[:64]!r} cannot be a name"
    try:
        host, port = parse_address(member.address)
    except BadBootstrap:
        host, port = "", 0
    if f"{host}:{port}" != member.address:
        return f"{member.id} cannot be dialled at {member.address[:64]!r}"
    if not 0 <= member.weight <= config.WEIGHT_MAX or not 0 <= member.disk_id < NUMBER_MAX:
        return f"{member.id} has weight {member.weight} and disk {member.disk_id}"
    if max(len(member.host), len(member.rack)) > config.TEXT_CHARS_MAX:
        return f"the labels of {member.id} are too long"
    return ""


# ---- a ring ------------------------------------------------------------------------------------


def ring_problem(ring: Ring) -> str:
    """What is wrong with a ring by itself; empty if nodes could serve with it."""
    if not (valid_name(ring.cluster) and Q_MIN <= ring.q <= Q_MAX and ring.q & (ring.q - 1) == 0):
        return f"a cluster cannot have {ring.q} partitions, or this name"
    if not (
        1 <= ring.n <= config.COPIES_MAX
        and 1 <= ring.epoch < NUMBER_MAX
        and 0 <= ring.branch < NUMBER_MAX
    ):
        return f"n={ring.n}, epoch {ring.epoch}, branch {ring.branch}"
    return _members_problem(ring) or _places_problem(ring)


def _members_problem(ring: Ring) -> str:
    if not 1 <= len(ring.members) <= config.MEMBERS_MAX:
        return f"it has {len(ring.members)} members"
    problem = next(filter(None, map(member_problem, ring.members)), "")
    if problem:
        return problem
    names = {member.id for member in ring.members}
    addresses = {member.address for member in ring.members}
    if min(len(names), len(addresses)) < len(ring.members):
        return "two members have the same name or address"
    if not names.issuperset((*ring.leaving, *ring.lost)):
        return "a node is leaving that is not a member"
    return ""


def _places_problem(ring: Ring) -> str:
    if len(ring.owners) != ring.q or len(ring.since) != ring.q:
        return f"it has owners of {len(ring.owners)} partitions, not {ring.q}"
    if not 0 <= min(ring.since) <= max(ring.since) <= ring.epoch:
        return "a partition changed in an epoch that is still to come"
    moving = [move.partition for move in ring.moves]
    if len(set(moving)) < len(moving) or not all(0 <= p < ring.q for p in moving):
        return "a partition moves that does not exist, or one moves twice"
    for places in {*ring.owners, *(move.owners for move in ring.moves)}:
        if not places or len(set(places)) < len(places):
            return "a partition has no owner, or the same owner twice"
        if not 0 <= min(places) <= max(places) < len(ring.members):
            return "a partition has an owner that does not exist"
    return ""


def successor_problem(held: Ring, ring: Ring) -> str:
    """Why a sound ring cannot have been chosen after the one held; empty if it can."""
    if (ring.cluster, ring.cluster_id, ring.q, ring.n) != (
        held.cluster,
        held.cluster_id,
        held.q,
        held.n,
    ):
        return "it is of another cluster"
    if ring.branch != held.branch:
        return ""  # an operator's force-remove may remove any member and change any owner
    if ring.removed[: len(held.removed)] != held.removed:
        return "a removed member returns"
    removed = {member.id for member in ring.removed[len(held.removed) :]}
    before = {member.id for member in held.members}
    if not removed.issuperset(before - {member.id for member in ring.members}):
        return "a member is missing that was never removed"
    gone = removed & before
    if ring.epoch == held.epoch + 1 and not gone.issubset(held.leaving):
        return "a member was removed that was not leaving"
    return _changes_problem(held, ring)


def _changes_problem(held: Ring, ring: Ring) -> str:
    """Why the owners cannot have changed like this. They change by a pending move, and the
    partition names the epoch: otherwise nodes would be asked that have no copy.
    """
    names_then, names_now = _names(held), _names(ring)
    moves_then, moves_now = _moves(held, names_then), _moves(ring, names_now)
    for p in moves_then.keys() | moves_now.keys():
        if held.since[p] == ring.since[p] and moves_then.get(p) != moves_now.get(p):
            return f"partition {p} moves elsewhere without naming an epoch"
    jumped = set()
    # Most of thousands of partitions are alike: each case is looked at once.
    for case in set(zip(held.since, ring.since, held.owners, ring.owners, strict=True)):
        then, now, before, after = case[0], case[1], names_then[case[2]], names_now[case[3]]
        if now < then or then < now <= held.epoch:
            return f"a partition changed in epoch {now}, but epoch {held.epoch} says {then}"
        if now == then and before != after:
            return f"{', '.join(before)} became {', '.join(after)} without naming an epoch"
        if set(before) != set(after):
            jumped.add(case)
    if not jumped or ring.epoch != held.epoch + 1:
        return ""
    steps = {move.partition: held.step(move) for move in held.moves}
    for p, case in enumerate(zip(held.since, ring.since, held.owners, ring.owners, strict=True)):
        if case in jumped:
            step, after = steps.get(p), names_now[case[3]]
            if step is None or {*names_then[case[2]], step.gained} - {step.lost, None} != set(
                after
            ):
                return f"partition {p} went to {', '.join(after)} without a move to there"
    return ""


def _names(ring: Ring) -> dict[tuple[int, ...], tuple[NodeId, ...]]:
    """The owners by name. Many partitions share few sets of owners, so each is named once."""
    places = {*ring.owners, *(move.owners for move in ring.moves)}
    return {some: tuple(ring.members[i].id for i in some) for some in places}


def _moves(
    ring: Ring, names: dict[tuple[int, ...], tuple[NodeId, ...]]
) -> dict[int, tuple[NodeId, ...]]:
    return {move.partition: names[move.owners] for move in ring.moves}
