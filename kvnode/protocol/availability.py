"""Availability: which partitions can serve, and which links and disks count for that. Pure.

Promises: `status`, `check`, `can-stop`, dry runs, plans, the metrics and the Sentinel port all ask here, and
differ only in the `ReachTable` that they fill. Never: reads a clock, a list of faults, or several reports.

Clients send their requests to an owner, and only an owner coordinates a write in mode `quorum`. So a
partition has a quorum if one of its owners reaches a majority of them.

    a link                                          a disk                              counts for quorums
    is dead, misses the deadline, or loses most     a commit takes 1.5 deadlines        no
    takes 500 ms, or loses some messages            half a deadline, or slow reads      yes, but requests may fail

Sets of members are bit masks over their places in the ring.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cache
from typing import NamedTuple

from kvnode.config import BEAT_MS, LOSS_BEATS, SICK_MS
from kvnode.protocol.checks import deadline_ms
from kvnode.protocol.reports import LinkView, NodeReport
from kvnode.protocol.ring import Ring, majority
from kvnode.protocol.types import NodeId

DEAD, SLOW, LOSSY = "dead", "slow", "lossy"


def mask_of(members: Iterable[int]) -> int:
    """The mask of these places."""
    return sum(1 << place for place in set(members))


def set_bits(mask: int) -> list[int]:
    """The places in a mask."""
    return [place for place in range(mask.bit_length()) if mask >> place & 1]


def mask_of_names(ring: Ring, names: Collection[str]) -> int:
    """The mask of those of these nodes that are members."""
    return mask_of(place for place, member in enumerate(ring.members) if member.id in names)


# ---- partitions ----------------------------------------------------------------------------


class PartitionState(NamedTuple):
    """What holds for all partitions with the same owners."""

    owners: int
    reached: int
    """How many of them the best placed one reaches."""
    needed: int
    serving: int
    """The owners that reach a majority."""
    critical: int
    """The members whose failure would take the quorum."""

    @property
    def is_lost(self) -> bool:
        """Whether it has no quorum anywhere."""
        return not self.serving


class ReachTable(NamedTuple):
    """Who reaches whom in time, and who counts."""

    reach: Mapping[int, int]
    """Each member that can coordinate a request -> the members that answer it in time, itself included."""
    abstaining: int = 0
    """The members that take writes, and count for no quorum."""

    @classmethod
    def among(cls, members: int, abstaining: int = 0) -> ReachTable:
        """These members are up, and all reach each other."""
        return cls(dict.fromkeys(set_bits(members), members), abstaining)

    def without(self, members: int) -> ReachTable:
        """The same if these members neither coordinate nor answer."""
        reach = {i: mask & ~members for i, mask in self.reach.items() if not members >> i & 1}
        return ReachTable(reach, self.abstaining)

    def without_links(self, links: Iterable[tuple[int, int]]) -> ReachTable:
        """The same if these pairs of members do not reach each other."""
        reach = dict(self.reach)
        for first, second in links:
            for end, other in (first, second), (second, first):
                if end in reach:
                    reach[end] &= ~(1 << other)
        return ReachTable(reach, self.abstaining)

    def voters(self, member: int, owners: int) -> int:
        """Those of these owners whose votes a member gets."""
        return self.reach.get(member, 0) & owners & ~self.abstaining

    def states(self, owner_lists: Iterable[tuple[int, ...]]) -> list[PartitionState]:
        """The state of each partition with these owners."""
        return list(map(cache(self._state), owner_lists))

    def _state(self, places: tuple[int, ...]) -> PartitionState:
        owners, needed = mask_of(places), majority(len(places))
        reached, serving, critical = 0, 0, -1
        for owner in places:
            voters = self.voters(owner, owners)
            reached = max(reached, voters.bit_count())
            if voters.bit_count() >= needed:
                serving |= 1 << owner
                # This owner needs itself, and each voter if it has none to spare.
                critical &= 1 << owner | (voters if voters.bit_count() == needed else 0)
        return PartitionState(owners, reached, needed, serving, critical if serving else 0)

    def has_majority(self, member: int, state: PartitionState) -> bool:
        """Whether a member could coordinate a request itself."""
        return self.voters(member, state.owners).bit_count() >= state.needed

    def serves(self, member: int, state: PartitionState) -> bool:
        """Whether a request that enters at a member gets a quorum. An owner forwards none."""
        if self.has_majority(member, state):
            return True
        return not state.owners >> member & 1 and bool(self.reach.get(member, 0) & state.serving)


# ---- links and disks -----------------------------------------------------------------------


class LinkState(NamedTuple):
    """What is wrong with a link."""

    kind: str
    wait_ms: int
    is_usable: bool
    """Whether it counts for quorums."""


def silence_ms(view: LinkView) -> int:
    """For how long the peer's next echo has been overdue."""
    return max(0, view.unheard_ms - BEAT_MS)


def _wait_ms(view: LinkView) -> int:
    """How long an answer takes over a link, at least. A sound peer confirms within two heartbeats."""
    return max(view.rtt_ms, view.unconfirmed_ms - 2 * BEAT_MS, silence_ms(view))


def link_state(views: Sequence[LinkView], limit_ms: int) -> LinkState | None:
    """Judge a link by what one or both of its ends have measured. None if it is sound.

    The shorter wait counts, so that an end that was paused or restarted makes no link look bad.
    """
    wait_ms = min(map(_wait_ms, views))
    loses_most = any(view.loses_most for view in views)
    is_usable = wait_ms < limit_ms and not loses_most
    dead_ms = LOSS_BEATS * BEAT_MS if loses_most else limit_ms
    if not is_usable and max(map(silence_ms, views)) >= dead_ms:
        return LinkState(DEAD, wait_ms, is_usable)
    if loses_most or any(view.lost_percent for view in views):
        return LinkState(LOSSY, wait_ms, is_usable)
    if wait_ms >= min(SICK_MS, limit_ms):
        return LinkState(SLOW, wait_ms, is_usable)
    return None


def disk_hangs(wait_ms: int, limit_ms: int) -> bool:
    """Whether most writes miss their deadline on a disk whose oldest commit waits so long.

    That commit has also waited for those ahead of it, so many writes are quicker.
    """
    return 2 * wait_ms >= 3 * limit_ms


def has_hanging_disk(report: NodeReport) -> bool:
    """Whether a node counts for no quorum of writes, because of its disk."""
    return disk_hangs(report.commit_wait_ms, deadline_ms(report))


def has_slow_disk(report: NodeReport) -> bool:
    """Whether requests may time out because of a node's disk."""
    return 2 * report.commit_wait_ms >= deadline_ms(report) or report.slow_reads_percent > 0


# ---- what one node knows -------------------------------------------------------------------


def bad_links(report: NodeReport) -> dict[NodeId, LinkState]:
    """The bad links of a node to the peers that are up, by its own measurements."""
    limit_ms = deadline_ms(report)
    return {
        peer.node: state
        for peer in report.peers
        if peer.state == "up" and peer.link and (state := link_state([peer.link], limit_ms))
    }


def unheard_peers(report: NodeReport) -> list[NodeId]:
    """The peers that are up by what others say, and whose own messages do not get here."""
    return [peer for peer, state in bad_links(report).items() if state.kind == DEAD]


def is_abstaining(report: NodeReport) -> bool:
    """Whether a node takes writes, and counts for no quorum yet."""
    return bool(report.recovering or report.voteless)


def takes_part(report: NodeReport) -> bool:
    """Whether a node answers as an owner. One with a full disk does, for reads and deletes."""
    return report.writable or report.disk_full


def unserved_at(ring: Ring, report: NodeReport) -> list[int]:
    """The partitions that have no quorum for the clients of one node, by its own report.

    It takes the links between its peers for sound. Clients pass it by if it cannot coordinate, so it then
    counts the partitions that no other node serves.
    """
    limit_ms = deadline_ms(report)
    places = {member.id: place for place, member in enumerate(ring.members)}
    links = {peer.node: peer.link for peer in report.peers if peer.link}
    out = {peer.node for peer in report.peers if peer.state == "down"}
    out |= {node for node, link in links.items() if disk_hangs(link.disk_ms, limit_ms)}
    abstaining = {peer.node for peer in report.peers if peer.abstains}
    if is_abstaining(report):
        abstaining.add(report.id)
    if has_hanging_disk(report) or not takes_part(report):
        out.add(report.id)
    up = mask_of_names(ring, places.keys() - out)
    table = ReachTable.among(up, mask_of_names(ring, abstaining))
    me = places.get(report.id)
    if me is None or report.id in out:
        return [place for place, state in enumerate(table.states(ring.owners)) if state.is_lost]
    states = {node: link_state([link], limit_ms) for node, link in links.items() if node in places}
    cut = [(me, places[node]) for node, state in states.items() if state and not state.is_usable]
    table = table.without_links(cut)
    found = table.states(ring.owners)
    return [place for place, state in enumerate(found) if not table.serves(me, state)]
