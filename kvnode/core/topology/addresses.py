"""Addresses: a member comes back with its disk under a new address, and a clone of it does not.

Promises: the ring gives a member a new address only while that member is down. A process that finds
its name at another address, or in use there, stops. Never: lets a node count at an address that the
ring does not give it (`speakers.py`). Input: ClaimAddress, ClaimRefused, rings, ticks.

    a disk starts at another address than its ring names: it is *displaced*, and serves nothing
    it ─ ClaimAddress ─► every member
        the member of that name still beats  ─► ClaimRefused: the claimant is a clone, and stops
        it is down                           ─► a steward proposes the ring with the new address

Warning. DOWN is an opinion: the original may live behind a partition, beside an owner that has not
got the new ring. What keeps the two from both voting is in `liveness/tenures.py`: a disk that has
moved waits for a majority of the other owners, and those have the new ring and ignore the original.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from kvnode import config
from kvnode.core.placement.transitions import readdressed
from kvnode.core.state.local import Local
from kvnode.core.topology.decree import Decree
from kvnode.core.topology.heldring import pending_ring
from kvnode.core.topology.speakers import name_of
from kvnode.protocol import causes, events
from kvnode.protocol.eventtype import Occurrence
from kvnode.protocol.failures import Failure
from kvnode.protocol.ring import Ring
from kvnode.protocol.topology import ClaimAddress, ClaimRefused, RingTold
from kvnode.protocol.types import Millis, NodeId
from kvnode.protocol.wire import Error


def displaced(ring: Ring, node: NodeId, address: str) -> bool:
    """Whether the ring has this node as a member at another address."""
    member = ring.member(node)
    return member is not None and member.address != address


def starts_displaced(local: Local, address: str) -> bool:
    """Whether a node that boots at this address has to claim it.

    A joiner at another address halts in the turn that installs its ring, so that may be pending.
    Only the disk that was let in may claim by a pending ring.
    """
    ring = local.routes.ring
    if ring.member(local.me) is None and (pending := pending_ring(local.store)):
        joiner = pending.member(local.me)
        if joiner is not None and joiner.disk_id == local.disk_id:
            ring = pending
    return displaced(ring, local.me, address)


class Claim(Struct, gc=False):
    """When a node first and last claimed an address."""

    first: Millis
    last: Millis


class Addresses:
    """This node's own claim to a new address, and those of others."""

    def __init__(
        self,
        local: Local,
        address: str,
        decree: Decree,
        *,
        down: Callable[[NodeId], bool],
        beat_at: Callable[[NodeId], Millis],
        stewards: Callable[[], list[NodeId]],
        on_superseded: Callable[[NodeId], None],
    ) -> None:
        """`address` is the one that this process advertises. `beat_at`: when a member's heartbeat
        last grew. `on_superseded` is told of a member that has moved while it ran at its old address.
        """
        self._local = local
        self._address = address
        self._decree = decree
        self._down = down
        self._beat_at = beat_at
        self._stewards = stewards
        self._on_superseded = on_superseded
        self._claims: dict[tuple[NodeId, str], Claim] = {}
        """Member and address -> its claim. Invariant: made for the ring held."""
        self._next: Millis = 0.0
        self._told: Occurrence | None = None
        """The last obstacle that an event has named."""
        self.displaced = starts_displaced(local, address)
        """Whether this node waits for a ring with its address. It never begins to while it runs."""
        self._refused: tuple[Millis, str] | None = None
        """When this node halts for a refusal, and why. Until its claim lapses a steward may still
        grant it, which stops the original: then this node has to go on."""
        self.halt = ""
        """Why this process must stop at once; empty while it may go on."""
        self._refuse_clients()

    def _refuse_clients(self) -> None:
        why = causes.ADDRESS_PENDING(node=self._local.me, address=self._address)
        self._local.standing.refuse("address", why if self.displaced else None)

    # ---- what arrives ----------------------------------------------------------------------

    def on_claim(self, sender: NodeId, claim: ClaimAddress) -> None:
        """A disk of a member has started at another address."""
        local, ring, name = self._local, self._local.routes.ring, name_of(sender)
        if claim.epoch < ring.epoch:
            return local.outbox.tell(sender, RingTold(ring))
        if claim.epoch > ring.epoch or not displaced(ring, name, claim.address):
            return local.ignore("claim")
        if name == local.me and not self.displaced:
            return local.outbox.tell(sender, ClaimRefused(ring.epoch))
        known = self._claims.get((name, claim.address))
        if known is None:
            if len(self._claims) >= config.OUTSIDERS_MAX:
                return local.ignore("claim")
            known = self._claims[name, claim.address] = Claim(local.now, local.now)
        known.last = local.now
        if name != local.me and self._beat_at(name) > known.first + config.CLAIM_REFUSED_MS:
            self._tell_once(events.DUPLICATE_NODE(node=name, address=claim.address))
            local.outbox.tell(sender, ClaimRefused(ring.epoch))
        return None

    def on_refused(self, sender: NodeId, refused: ClaimRefused) -> None:
        """A member says that this name is in use at the address in the ring."""
        local = self._local
        member = local.routes.ring.member(local.me)
        if not self.displaced or member is None or refused.epoch != local.routes.epoch:
            return local.ignore("claim_refused")
        why = (
            f"{local.me} is running at {member.address}, as {name_of(sender)} says: this data "
            "directory is a copy of its disk. To add a node, start it empty, under another name"
        )
        self._refused = self._refused or (local.now + config.CLAIM_LAPSE_MS, why)
        return None

    def on_ring(self, before: Ring) -> None:
        """The ring has changed: this node may have its address now, or have lost it."""
        local = self._local
        self._claims.clear()
        self._told = None
        addresses = {member.id: member.address for member in before.members}
        for peer in local.routes.ring.members:
            moved = addresses.get(peer.id, peer.address) != peer.address
            if moved and (at := self._beat_at(peer.id)) and local.now - at <= config.SILENT_MS:
                self._on_superseded(peer.id)
        member = local.routes.ring.member(local.me)
        if member is None:
            return
        if member.address != self._address and local.me not in addresses and not self.displaced:
            self.halt = (
                f"{local.me} joined at {member.address}, and this process is at {self._address}. "
                "If this is the disk that joined, start it again: it then asks to move"
            )
        elif member.address != self._address and not self.displaced:
            self.halt = (
                f"{local.me} has moved to {member.address}: another process runs there on a copy of "
                "this disk, or under this name. Leave this one stopped"
            )
        elif member.address == self._address and self.displaced:
            self.displaced = False
            self._refused = None
            self._refuse_clients()
            local.event(events.ADDRESS_CHANGED(node=local.me, address=self._address))

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        for name, address in self._claims:
            assert displaced(self._local.routes.ring, name, address), (
                f"{name} has {address} already"
            )

    # ---- time ------------------------------------------------------------------------------

    def on_tick(self, now: Millis) -> None:
        """Claim this node's address, and propose those of members that are down."""
        if now < self._next or not (self.displaced or self._claims):
            return
        self._next = now + config.CLAIM_MS
        local = self._local
        self._claims = {
            what: claim
            for what, claim in self._claims.items()
            if now - claim.last <= config.CLAIM_LAPSE_MS
        }
        if self._refused:
            halt_at, why = self._refused
            if now >= halt_at:
                self.halt = why
        elif self.displaced:
            # An ack: this disk must durably know that it has moved before any ring says so.
            for member in local.routes.others or (local.me,):
                local.outbox.ack(member, ClaimAddress(self._address, local.routes.epoch))
        stewards = self._stewards()
        alone = not local.routes.others
        if local.me in stewards and not self._decree.busy and (alone or not self.displaced):
            patience = stewards.index(local.me) * config.STEWARD_PATIENCE_MS
            self._propose(now - patience)

    def _propose(self, claimed_by: Millis) -> None:
        """Propose all new addresses in one ring, for two members may have swapped theirs."""
        local, ring = self._local, self._local.routes.ring
        wanted: dict[NodeId, str] = {}
        for (name, address), claim in self._claims.items():
            if claim.first <= claimed_by and (name == local.me or self._down(name)):
                wanted.setdefault(name, address)
        while clash := _clash(ring, wanted):
            name, holder = clash
            self._tell_once(
                events.ADDRESS_TAKEN(node=name, address=wanted.pop(name), holder=holder)
            )
        if wanted:
            # Of two members each is in every majority, so the other one can decide alone.
            voters = (local.me,) if len(ring.members) == 2 else ()
            following = readdressed(ring, wanted)
            self._decree.propose(following, config.DECISION_MS_MAX, self._decided, voters)

    def _decided(self, why: Failure | None) -> None:
        if why is not None and why.error != Error.CONFLICT:
            self._tell_once(events.ADDRESS_CHANGE_WAITS(reason=why.sentence))

    def _tell_once(self, event: Occurrence) -> None:
        if event != self._told:
            self._told = event
            self._local.event(event)


def _clash(ring: Ring, wanted: dict[NodeId, str]) -> tuple[NodeId, NodeId] | None:
    """A member that wants an address which another one would have, and that other one."""
    for name, address in wanted.items():
        for other in ring.members:
            if other.id != name and wanted.get(other.id, other.address) == address:
                return name, other.id
    return None
