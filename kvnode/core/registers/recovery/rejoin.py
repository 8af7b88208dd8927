"""Rejoining: a node that may have lost votes casts none until it cannot contradict them any more.

Promises: in a partition where this disk may lack a vote, the node casts no ballot before all ballots
that the vote could have been for are past their deadlines, and before it holds the registers of a
majority of the other owners. Each partition is judged by itself. Never: keeps the node from serving
other modes. Input: RegistersCopied, WaiveVotes, rings, ticks.

    votes lost ─ wait for twice the longest life of a ballot ─► CopyRegisters ─► each other owner
               ─ a majority of them has sent all its registers ─► vote again

Theory. A promise and an acceptance are a node's word, and all of consensus rests on nobody taking
his word back. A node whose disk was replaced, or put back from a copy, has forgotten some of its
words. What could go wrong, and why it does not (docs/internals/strong.md "Lost votes"):

    an acceptance is forgotten   A value that was chosen with it was accepted by other owners as
                                 well, and any majority of the others has one of them. So the node
                                 learns every chosen value before it votes.
    a promise is forgotten       It would bind the node against lower ballots. But none of those is
                                 alive any more: acceptors refuse a ballot after its deadline. Yet
                                 of five owners, the one that was not asked may hold the value of
                                 that promise, and win with it later. So there the node learns
                                 promises, too.

Which disk may lack votes? One that its owners do not know, or know to be an older one; see
`liveness/tenures.py`. A disk that every other owner vouches for has lost nothing, and votes at once.
After an ordinary start a node votes once enough owners know of the new boot: if the disk was an old
copy, one of them would remember what it lacks.

A forced removal loses votes, too: those of the owners that it takes. A majority of the owners that
stay may then lack a chosen value, so the partition is *thinned*: none of them votes before it holds
the registers of all the others. Their disks have lost nothing, so they tell each other meanwhile.

Warning. If most owners of a partition lost their disks, no majority of the others is left that could
tell. A chosen value may have been on the lost disks alone, and only an operator may decide to go on
without it (`kvctl repair waive`). Then the owners that still have anything are enough.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

import msgspec
from msgspec import Struct

from kvnode import config
from kvnode.core.registers.reaper import died_at
from kvnode.core.state.floors import floor_of, raise_floor
from kvnode.core.state.local import Local
from kvnode.core.values.consensus import acceptable, decode_register, hole_of, known_of, learn
from kvnode.core.values.store import Unreadable, is_hole
from kvnode.protocol.consensus import CopyRegisters, RegistersCopied
from kvnode.protocol.requests import Done, WaiveVotes
from kvnode.protocol.ring import majority
from kvnode.protocol.types import NO_BALLOT, Address, Ballot, Millis, NodeId

VOTELESS = "voteless"
"""The fact that names the partitions in which this disk may lack votes."""
WAIVED = "waived"
"""The fact that names the partitions in which an operator gave up what lost disks held."""
GIVEN_UP = "given-up"
"""The fact that names those of the present loss. An operator's word for one loss does not count for
the next one."""
THINNED = "thinned"
"""The fact that names the partitions that lack votes only because owners were removed by force."""


class Copying(Struct, gc=False):
    """A member that is sending its registers, page by page."""

    rid: int
    partitions: frozenset[int]
    """The partitions it was asked for: those that lacked votes here when it was asked."""
    lost: set[int]
    """Those among them whose registers that member has lost as well."""
    after: bytes = b""
    """The key after which the next page begins."""


class Rejoin:
    """The partitions in which this node votes, and those in which it does not yet."""

    def __init__(
        self,
        local: Local,
        *,
        vouched: Callable[[int], bool],
        heard: Callable[[Collection[NodeId]], bool],
        give_up_holes: Callable[[frozenset[NodeId]], set[int]],
        waive_more: Callable[[frozenset[NodeId]], set[int]],
    ) -> None:
        """`vouched`: whether every other owner of a partition says that this disk replaced no
        other one. `heard`: whether enough of these members know of this boot.

        When an operator gives up what members that are down hold, `give_up_holes` does so for
        damaged registers, and `waive_more` for everything that is no register. Both return the
        partitions in which that gave up anything.
        """
        self._local = local
        self._outbox = local.outbox
        self._vouched = vouched
        self._heard = heard
        self._give_up_holes = give_up_holes
        self._waive_more = waive_more
        self._rids = local.questions.asker()
        self._told: dict[NodeId, set[int]] = {}
        """Member -> partitions of which it has sent all its registers."""
        self._without: dict[NodeId, set[int]] = {}
        """Member -> partitions of which it has lost its registers."""
        self._alone: dict[bytes, tuple[Ballot, set[NodeId]]] = {}
        """Key -> what this disk has accepted for it, and the members that have sent all their
        registers and not this one."""
        self._holes: set[bytes] = set()
        """Keys whose registers a member could not read. It has sent all others."""
        self._silent: frozenset[NodeId] = frozenset()
        """Members that were down when an operator gave up what was lost. Nobody waits for them."""
        self._asked: dict[NodeId, Copying] = {}
        """Members that are being asked."""
        self._next: Millis = 0.0
        self._from: Millis = 0.0
        """When the votes were lost; 0 if that was before this boot."""
        saved = local.store.fact(VOTELESS)
        self._standing = standing = local.standing
        known = msgspec.msgpack.decode(saved, type=set[int]) if saved else set(standing.recovering)
        known = {p for p in known if local.routes.peers[p]}
        standing.unheard = standing.recovering - known
        standing.voteless = known | standing.unheard
        self._saved = bool(saved)
        self._waived = self._recalled(WAIVED)
        """Partitions where anything was ever given up, for operators to see."""
        self._given_up = self._recalled(GIVEN_UP)
        """Those where fewer owners are enough. Invariant: a subset of the others."""
        self._thinned = self._recalled(THINNED) & known
        """Partitions where all other owners are needed. Invariant: each lacks votes."""

    def _recalled(self, fact: str) -> set[int]:
        """The partitions that a fact names."""
        kept = self._local.store.fact(fact)
        return msgspec.msgpack.decode(kept, type=set[int]) if kept else set()

    def _noted(self, fact: str, before: set[int], partitions: set[int]) -> set[int]:
        """Let a fact name these partitions from now on, and return them."""
        if partitions != before:
            self._outbox.note(
                fact, msgspec.msgpack.encode(sorted(partitions)) if partitions else b""
            )
        return partitions

    def on_lost(self) -> None:
        """This disk may lack votes in all partitions."""
        # Several members tell of one loss, also in the next boot. What an operator gave up for it
        # counts until this node votes again.
        given_up = self._given_up & self._standing.lost_votes
        self._begin_anew()
        self.on_ring({p for p, peers in enumerate(self._local.routes.peers) if peers}, set())
        self._give_up(given_up)

    def _begin_anew(self) -> None:
        self._told.clear()
        self._without.clear()
        self._alone.clear()
        self._asked.clear()
        self._silent = frozenset()
        self._from = self._local.now

    def on_ring(self, unproven: set[int], thinned: set[int]) -> None:
        """The ring has changed. unproven: partitions whose registers this node may not have.
        thinned: those of them that it owned before, and that lost other owners by force.
        """
        local, standing = self._local, self._standing
        before = standing.lost_votes
        known = {p for p in before if local.routes.peers[p]} | unproven
        standing.unheard = {p for p in standing.unheard if local.routes.peers[p]} - unproven
        standing.voteless = known | standing.unheard
        still = (self._thinned & known) - (unproven - thinned)
        self._thin(still | (thinned - before))
        self._holes = {
            key for key in self._holes if local.routes.peers[local.routes.partition(key)]
        }
        for peer, asked in list(self._asked.items()):
            if any(peer not in (local.routes.peers[p] or ()) for p in asked.partitions):
                del self._asked[peer]  # it would refuse this question for ever
        if unproven - before:
            self._begin_anew()
        self._waive({p for p in self._waived if local.routes.peers[p]})
        self._give_up(self._given_up.intersection(self._waived) - unproven)
        if known != before:
            self._outbox.note(VOTELESS, msgspec.msgpack.encode(sorted(known)))

    def _thin(self, partitions: set[int]) -> None:
        """These partitions are thinned. Their registers are told once this disk is known to be no
        copy from the past.
        """
        peers = self._local.routes.peers
        self._thinned = self._noted(THINNED, self._thinned, partitions)
        self._standing.telling = {p for p in partitions if self._heard(peers[p] or ())}

    def wait_for_owners(self, partitions: set[int]) -> None:
        """Vote in these partitions only once enough other owners know of this boot."""
        self._standing.unheard |= partitions
        self._standing.voteless |= partitions
        self.vote_where_sure()

    def on_tick(self, now: Millis) -> None:
        """See who vouches for this disk; once all old ballots are dead, ask for registers."""
        local = self._local
        if not self._saved:
            self.vote_where_sure()
        if now < self._next or not self._standing.lost_votes:
            return
        self._next = now + config.COPY_RETRY_MS
        self.vote_where_sure()
        if not self._waited:
            return
        lacking: dict[NodeId, set[int]] = {}
        for p in self._standing.lost_votes:
            for peer in local.routes.peers[p] or ():
                if p not in self._told.get(peer, ()):
                    lacking.setdefault(peer, set()).add(p)
        for peer in sorted(lacking.keys() - local.peers.suspected):
            if peer not in self._asked:
                self._asked[peer] = Copying(self._rids.next(), frozenset(lacking[peer]), set())
            self._ask(peer, self._asked[peer])

    @property
    def _waited(self) -> bool:
        """Whether all ballots from before the loss are dead."""
        return self._local.now - (self._from or self._local.started) >= config.BALLOTS_DEAD_MS

    def _ask(self, peer: NodeId, asked: Copying) -> None:
        assert asked.partitions, f"{peer} is asked for no partition, and would send all registers"
        self._outbox.send(
            peer, CopyRegisters(asked.rid, asked.after, tuple(sorted(asked.partitions)))
        )

    def on_registers_copied(self, sender: NodeId, told: RegistersCopied) -> None:
        """A member sends a page of its registers."""
        local = self._local
        asked = self._asked.get(sender)
        if asked is None or asked.rid != told.rid:
            return local.ignore("registers_copied")
        asked.lost |= asked.partitions.intersection(told.lost)
        # In a partition where this node votes again by now, the page may be older than a tombstone
        # that has been reaped since: it must not bring the deleted value back.
        wanted = asked.partitions & self._standing.lost_votes
        for floor in told.floors:
            if floor.partition in asked.partitions:
                raise_floor(self._outbox, floor.partition, floor.ballot)
        for row in told.rows:
            if local.routes.partition(row.key) not in wanted or not acceptable(
                row.accepted, row.record
            ):
                local.ignore("register_row")
                continue
            kept = self._kept(row.key)
            learned = learn(kept, row.promised, row.accepted, row.record)
            if learned != kept:
                self._outbox.keep_register(row.key, learned)
                self._promise_floor(row.key, learned)
        self._note_absent(sender, asked.after, told, frozenset(wanted - asked.lost))
        for key in told.damaged:
            if local.routes.partition(key) in wanted:
                self._outbox.keep_register(key, hole_of(self._kept(key)))
                self._holes.add(key)
        if told.after:
            asked.rid, asked.after = self._rids.next(), told.after
            return self._ask(sender, asked)
        del self._asked[sender]
        self._told.setdefault(sender, set()).update(asked.partitions - asked.lost)
        self._without[sender] = asked.lost
        return self.vote_where_sure()

    def _note_absent(
        self, sender: NodeId, after: bytes, told: RegistersCopied, wanted: frozenset[int]
    ) -> None:
        """Note which registers of this disk should have been on a page, and were not."""
        there = {row.key for row in told.rows} | set(told.damaged)
        while True:
            page = self._outbox.registers(after, b"", config.REGISTERS_PAGE)
            for key, kept in page:
                if told.after and key > told.after:
                    return
                if key in there or not kept or is_hole(kept):
                    continue
                partition = self._local.routes.partition(key)
                if partition in wanted:
                    accepted = decode_register(kept).accepted
                    if partition not in told.thinned:
                        self._alone.setdefault(key, (accepted, set()))[1].add(sender)
                    self._promise_floor(key, kept)
            if len(page) < config.REGISTERS_PAGE:
                return
            after = page[-1][0]

    def _promise_floor(self, key: bytes, kept: bytes) -> None:
        """An owner without this register has its promise for it in its floor. A deletion needs none:
        it says what that owner said, and would never be reaped.
        """
        routes = self._local.routes
        if routes.ring.n >= config.MANY_OWNERS and died_at(known_of(kept)) is None:
            floor = floor_of(self._outbox, routes.partition(key))
            self._outbox.keep_register(key, learn(kept, floor, NO_BALLOT, b""))

    def _drop_forgotten(self, partition: int) -> None:
        """Drop what only this disk has, although a majority of the other owners has told all. It was
        never chosen, or was deleted and reaped since this copy of the disk was made.
        """
        others = self._local.routes.peers[partition] or ()
        told = {peer for peer in others if partition in self._told.get(peer, ())}
        if len(told) <= len(others) // 2:
            return  # an operator gave up the others
        for key, (accepted, without) in list(self._alone.items()):
            if self._local.routes.partition(key) == partition:
                del self._alone[key]
                kept = self._kept(key)
                same = kept and not is_hole(kept) and decode_register(kept).accepted == accepted
                if same and told <= without:
                    self._outbox.keep_register(key, b"")

    def _kept(self, key: bytes) -> bytes:
        """What this disk has of a register; nothing if the row is damaged."""
        try:
            return self._outbox.register(key)
        except Unreadable:
            return b""

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        if self._standing.voteless:
            peers = self._local.routes.peers
            assert self._given_up <= self._waived, (
                f"{self._given_up} were given up, not {self._waived}"
            )
            assert self._thinned <= self._standing.lost_votes, f"{self._thinned} are thinned"
            alone = [p for p in self._standing.voteless if not peers[p]]
            assert not alone, f"no other owner can give back the votes of partitions {alone}"

    # ---- what an operator gives up ---------------------------------------------------------

    @property
    def waived(self) -> int:
        """In how many partitions an operator gave up what lost disks held."""
        return len(self._waived)

    def on_waive(self, client: Address, ask: WaiveVotes) -> None:
        """An operator gives up what lost disks held: vote again as soon as the other owners have
        sent all they have, even if they are no majority.
        """
        local = self._local
        silent = frozenset(local.peers.suspected)
        given_up = self._standing.lost_votes | self._give_up_holes(silent)
        if given_up:
            self._waive(self._waived | given_up)
            self._give_up(self._given_up | given_up)
            self._silent = silent
            local.event(
                "votes", f"an operator gave up what lost disks held, in {len(given_up)} partitions"
            )
        given_up |= self._waive_more(silent)
        self._outbox.ack(client, Done(ask.rid, len(given_up)))

    def _give_up(self, partitions: set[int]) -> None:
        assert partitions <= self._waived, "votes are given up, and no operator would see that"
        self._given_up = self._noted(GIVEN_UP, self._given_up, partitions)

    def _waive(self, partitions: set[int]) -> None:
        self._waived = self._noted(WAIVED, self._waived, partitions)

    # ---- voting again ----------------------------------------------------------------------

    def vote_where_sure(self) -> None:
        """Vote again in the partitions where no forgotten vote can be contradicted."""
        local, standing = self._local, self._standing
        if standing.unheard:
            heard = {p for p in standing.unheard if self._heard(local.routes.peers[p] or ())}
            standing.unheard -= heard
            standing.voteless -= heard
        sure = {p for p in standing.lost_votes - self._thinned if self._vouched(p)}
        sure |= {p for p in standing.lost_votes if self._copied(p)}
        sure -= standing.maybe_flipped
        if self._alone:
            for p in sure:
                self._drop_forgotten(p)
        self._thin(self._thinned - sure)
        if sure or not self._saved:
            self._saved = True
            standing.voteless -= sure
            # Noted even if it is empty: it says that this disk has its votes, however long the node
            # was away.
            self._outbox.note(VOTELESS, msgspec.msgpack.encode(sorted(self._standing.lost_votes)))
            for key in [key for key in self._holes if local.routes.partition(key) in sure]:
                self._holes.discard(key)
                self._outbox.on_hole(key)
            if sure and not standing.voteless:
                local.event("votes", "this node casts ballots in all its partitions")

    def _copied(self, partition: int) -> bool:
        others = self._local.routes.peers[partition] or ()
        told = {peer for peer in others if partition in self._told.get(peer, ())}
        if len(told) >= (len(others) if partition in self._thinned else majority(len(others))):
            return True
        if partition not in self._given_up or not self._waited:
            return False
        silent = self._silent.intersection(self._local.peers.suspected)
        without = {peer for peer in others if partition in self._without.get(peer, ())}
        return told.union(without, silent).issuperset(others)
