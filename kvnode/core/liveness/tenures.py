"""Tenures: recognise a disk that has lost something, because other members remember more of it than
it does itself.

Promises: a disk that is new, was put back from a copy, or lost its last writes is recognised by the
first member that remembers what it lacks, however often it was started since. A disk that lost
nothing is never suspected. Never: forgets a loss before it is durable here; lets the word of one
member stop this process, or make it recover more than once (`state/witnesses.py`).
Input: AskDisk, DiskRemembered, ticks.

A *tenure* is the time between the start of a process and its end, on one disk. It has a number above
all that the disk knows of, and a random id. Other members remember the last tenure of each member.

    this node ─ AskDisk: "remember this tenure, after the last one that I know" ─► each member
    a member  ─ the same last tenure: it remembers the new one, durably
              ─ another one: "I remember this tenure, up to this turn"
    this node ─ had that tenure, as far as that: says so, and asks again
              ─ did not: what that tenure wrote is lost here. It begins a tenure above it, and asks again

Why is that enough? Every member that was up remembers how far the last tenure got. A disk needs a
majority of members before it counts or votes, and if a majority was up before, one member is in
both. A copy from the past is no special case: it knows the tenures from before it was made, and not
the later ones.

A copy that was made while the process ran would know the present tenure as well. So members are also
told, now and then, up to which turn the process has written anything.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

import msgspec
from msgspec import Struct

from kvnode import config
from kvnode.core.state.dispatch import Handled, from_node
from kvnode.core.state.local import Local
from kvnode.core.state.witnesses import Witnesses
from kvnode.core.values.store import CUT, CUT_KNOWN
from kvnode.protocol import causes, events
from kvnode.protocol.failures import Failure
from kvnode.protocol.liveness import AskDisk, DiskRemembered, Tenure
from kvnode.protocol.ring import majority
from kvnode.protocol.types import Millis, NodeId

HISTORY = "tenures"
"""Fact: the tenures of this disk."""
LATEST = "tenure"
"""Fact: the last of them, and how far it got."""
TENURE_OF = "tenure:"
"""Fact: the last tenure of another member, by its name and generation."""
NONE = Tenure(0, 0)
ID_BITS = 62


class History(Struct, frozen=True, array_like=True):
    """What a disk knows of its own tenures."""

    own: tuple[Tenure, ...]
    """Its tenures, each with the last turn that was noted of it."""
    lost: int
    """Everything that tenures up to this number wrote may be lost here, and recovery knows it."""
    settled: bool
    """Whether a majority of the other members has vouched for this disk at some time."""
    heard: int = 0
    """The number of the last tenure that enough members have confirmed; 0 if that is the last one."""
    moved: bool = False
    """Whether this disk has a new address, and not all members have confirmed a tenure there."""


def _is_unused(local: Local, history: History) -> bool:
    """Whether a disk is empty, and was never vouched for. It can bring nothing back, however long ago
    it was first started.
    """
    return not (history.settled or local.store.tree.slots() or local.store.hints())


class Tenures:
    """This node's tenures, and the last tenure of each other member."""

    def __init__(
        self,
        local: Local,
        *,
        known: bool,
        moved: bool,
        on_confirmed: Callable[[], None],
        on_lost: Callable[[], None],
        on_aside: Callable[[bool], None],
        on_doubt: Callable[[NodeId, str, str], None],
    ) -> None:
        """Begin a tenure above all that this disk knows of.

        `known`: the disk was in use before it kept its tenures, or is as old as the cluster.
        `moved`: its ring gives it another address than it has now.
        `on_confirmed` is called when one more member remembers this tenure, `on_lost` when this
        disk turns out to lack what this member once had. `on_aside(True)` has this node take part
        in nothing but this, `on_aside(False)` lets it serve again. `on_doubt` is told of each
        claim of a member (who, in which message, what) that no other member has seconded yet.
        """
        self._local = local
        self._outbox = local.outbox
        fact, latest = local.store.fact(HISTORY), local.store.fact(LATEST)
        history = (
            msgspec.msgpack.decode(fact, type=History) if fact else History((), 0, settled=known)
        )
        self._own = {tenure.number: tenure for tenure in history.own}
        if latest:
            last = msgspec.msgpack.decode(latest, type=Tenure)
            self._own[last.number] = last
        self._before = self._own[max(self._own)] if self._own else NONE
        """The tenure that other members remember of this node, if nothing was lost."""
        self._heard = self._own.get(history.heard, self._before)
        """The last tenure before this boot that enough members have confirmed. A copy is as old as
        that, however often it was started since."""
        self._unheard = self._heard != NONE
        """Whether the next boot must go by that one as well."""
        self._lost = history.lost
        self._settled = history.settled
        self._new = self._before == NONE or _is_unused(local, history)
        self._moved = moved or history.moved
        self._mine = self._begin(max([self._lost, *self._own]) + 1)
        """The present tenure. Invariant: its number is above all that was lost, and no other member
        is told of a turn that wrote nothing."""
        self._noted = False
        self.confirmed: set[NodeId] = set()
        """Members that durably remember this tenure."""
        self._rid = local.questions.asker().next()
        self._next_ask: Millis = 0.0
        self._waits = True
        """Whether this boot is so young that it waits for members that are slow to answer."""
        self._waits_until: Millis = 0.0
        self._down: frozenset[NodeId] = frozenset()
        """Whom it does not wait for, when that was looked at last."""
        self._next_mark: Millis = 0.0
        self._on_confirmed = on_confirmed
        self._on_lost = on_lost
        self._on_aside = on_aside
        self._on_doubt = on_doubt
        self.halt = ""
        """Why this process must stop at once; empty while it may go on."""
        self._witnesses = Witnesses(local)
        self._believed: set[NodeId] = set()
        """Members whose word has already made this node recover in this boot."""
        cut = local.store.fact(CUT) != local.store.fact(CUT_KNOWN)
        self._cut = cut
        """Whether this disk lost its end with the power, and is no copy."""
        local.standing.heard_at = self._heard.at
        local.standing.known = self._before == NONE or not local.routes.others
        self._look_if_alone()

    def rows_for_nodes(self) -> tuple[Handled, ...]:
        """The messages of members, and their handlers."""
        return (
            from_node(AskDisk, self.on_ask_disk),
            from_node(DiskRemembered, self.on_disk_remembered),
        )

    def _begin(self, number: int) -> Tenure:
        return Tenure(number, self._local.rng.getrandbits(ID_BITS) or 1, 0, self._local.steady)

    # ---- what others ask -------------------------------------------------------------------

    def heard_by(self, others: Collection[NodeId]) -> bool:
        """Whether enough of these remember this tenure for this node to count among them.

        A disk that was never vouched for needs a majority of the others: one of them remembers the
        disk it may have replaced. After that it needs as many as make a majority with it: nothing
        is decided with fewer.

        A disk at a new address needs a majority of the others, too. It may be a clone, whose original
        still votes with any member that has not heard of the move.

        A disk that was put back is a member of both majorities itself. So just after a start all that
        are up have to answer: one that is slow may remember what the first ones never knew.
        """
        if self._waits and not self.confirmed | self._local.peers.suspected >= {*others}:
            return False
        sole = self._settled and not self._moved
        need = (len(others) + 1) // 2 if sole else majority(len(others))
        return not others or len(self.confirmed.intersection(others)) >= need

    def unchecked(self) -> bool:
        """Whether this disk may be a copy, or have replaced another one, and too few have answered."""
        local = self._local
        member = local.routes.ring.member(local.me)
        another = member is not None and member.disk_id != local.disk_id
        return not local.standing.known or (another and not self._settled)

    def vouching(self) -> set[NodeId]:
        """The members that vouch for this disk: they remember this tenure, and nothing that this
        disk lacks. None if the disk has lost anything.
        """
        return self.confirmed if self._settled and not self._lost else set()

    # ---- what arrives ----------------------------------------------------------------------

    def on_ask_disk(self, sender: NodeId, ask: AskDisk) -> None:
        """A member has begun a tenure, or says how far it has got: remember that, unless this node
        remembers more.
        """
        name, known = self._remembered(sender)
        last = ask.tenure if known.id == ask.tenure.id else ask.known
        if known == NONE or (last.id == known.id and last.turn >= known.turn):
            if known.id != ask.tenure.id:
                # It may be on a new disk, and then it remembers nothing of this node.
                self.confirmed.discard(sender)
            if known != ask.tenure:
                assert (
                    known == NONE or known.id != ask.tenure.id or known.turn <= ask.tenure.turn
                ), f"a copy of {sender}'s disk would pass as the living one"
                known = ask.tenure
                self._outbox.note(name, msgspec.msgpack.encode(known))
        self._outbox.ack(sender, DiskRemembered(ask.rid, known))

    def _remembered(self, member: NodeId) -> tuple[str, Tenure]:
        """The fact that holds a member's last tenure, and that tenure."""
        generation = self._local.routes.ring.generation(member)
        name = f"{TENURE_OF}{member}#{generation}" if generation else TENURE_OF + member
        fact = self._outbox.fact(name)
        return name, msgspec.msgpack.decode(fact, type=Tenure) if fact else NONE

    def on_superseded(self, member: NodeId) -> None:
        """A member has moved, and this node has just heard it at its old address. It may have voted
        here since it last said how far it got, so no disk can have all of that tenure.
        """
        name, known = self._remembered(member)
        if known != NONE:
            endless = msgspec.structs.replace(known, turn=1 << ID_BITS)
            self._outbox.note(name, msgspec.msgpack.encode(endless))

    def on_disk_remembered(self, sender: NodeId, told: DiskRemembered) -> None:
        """A member says which tenure it remembers of this node."""
        local, tenure = self._local, told.tenure
        if told.rid != self._rid or sender not in local.routes.others:
            return local.ignore("disk_remembered")
        if tenure.id == self._mine.id:
            if tenure.turn > self._mine.turn:
                return self._accuse(
                    sender,
                    f"{sender} remembers turn {tenure.turn} of this process, which is at "
                    f"{self._mine.turn}: it was resumed "
                    "from a memory snapshot. Start it again: it fetches the rest "
                    "from the others",
                )
            self._witnesses.vouch(sender)
            if sender not in self.confirmed:
                self.confirmed.add(sender)
                self._look_if_alone()
                self._look_if_settled()
                self._on_confirmed()
            return None
        if self._had(tenure):
            return self._ask(sender, tenure)
        if sender in self.confirmed:
            return self._accuse(
                sender,
                f"{sender} has seen another process run as {local.me} since this one started: one "
                f"of them runs "
                "on a copy of the other's disk. Stop the copy, "
                "then restart the original",
            )
        if tenure.number - self._mine.number > config.TENURE_LEAP_MAX or sender in self._believed:
            return self._on_doubt(
                sender,
                "DiskRemembered",
                f"it names an impossible run {tenure.number} of {local.me}",
            )
        return self._lose(sender, tenure)

    def _accuse(self, sender: NodeId, why: str) -> None:
        """A member says something that would stop this process. `on_tick` asks the others whether it
        is true.
        """
        self._witnesses.accuse(sender, why)
        self.halt = self._witnesses.verdict
        if not self.halt:
            self._on_doubt(sender, "DiskRemembered", why)

    def _had(self, tenure: Tenure) -> bool:
        """Whether this disk knows a tenure as far as a member remembers it, or knows that it lost
        it.
        """
        if tenure.number <= self._lost or tenure.number < min(self._own, default=0):
            return True
        own = self._own.get(tenure.number, NONE)
        return own.id == tenure.id and own.turn >= tenure.turn

    def _lose(self, sender: NodeId, tenure: Tenure) -> None:
        """A member remembers something that this disk lacks: the disk is new, or a copy from the
        past.
        """
        local = self._local
        # A copy lacks all that happened since, also while this node was down. A power cut takes
        # the last moments only.
        until = tenure.at if self._cut else max(tenure.at, local.steady)
        missed = until - self._heard.at if not self._new else 0
        if missed > local.settings.grace_ms // 2:
            # What was deleted since the copy was made may have been reaped everywhere, and this copy
            # would bring it back.
            why = (
                f"according to {sender}, the disk of {local.me} lacks the last {missed // 1000} s: it is "
                "an old copy, too old to be brought up to date. Move the data directory away, keep it, "
                "and start with an empty one. Keys that have no other copy must come from a backup"
            )
            self._accuse(sender, why)
            if (
                self._believed
            ):  # a second member remembers more than this disk does, if for less long
                self.halt = why
            if self.halt or self._witnesses.awaited:
                self._note_unheard(unheard=True)
                return self._stand_aside(causes.DISK_OUTDATED(node=sender))
            self._stand_aside(None)
            # Nobody agrees. If tombstones had been reaped, all other owners would remember this
            # member for as long.
        if self._new:
            local.event(events.DISK_NEW(node=local.me, source=sender))
        else:
            local.event(events.DISK_OUTDATED(node=local.me, seconds=missed // 1000, source=sender))
        if not (self._new or self._cut):
            local.caches.set_restored(restored=True)
        self._believed.add(sender)
        self._lost = max(self._lost, tenure.number)
        self._mine = self._begin(max(self._lost, self._mine.number) + 1)
        self.confirmed.clear()
        self._note()
        self._on_lost()
        return self._ask(sender, tenure)

    def _stand_aside(self, why: Failure | None) -> None:
        """Serve nothing while this node may have to stop. None ends that."""
        if self._local.standing.refuse("copy", why):
            self._on_aside(bool(why))

    # ---- asking ----------------------------------------------------------------------------

    def _ask(self, peer: NodeId, known: Tenure) -> None:
        """Ask a member to remember this tenure. An ack: what others remember must be durable here."""
        self._outbox.ack(peer, AskDisk(self._rid, self._mine, known))

    def _look_if_alone(self) -> None:
        """A node on a new disk serves nothing before another member has answered: it may have been
        removed from the cluster long ago.
        """
        ring, local = self._local.routes.ring, self._local
        member = ring.member(local.me)
        unknown = member is not None and member.disk_id != local.disk_id and len(ring.members) > 1
        alone = unknown and not self._settled and not self.confirmed
        local.standing.refuse("disk", causes.DISK_UNCONFIRMED() if alone else None)

    def waive(self, silent: frozenset[NodeId]) -> None:
        """An operator gives up what members that are down may remember of an earlier disk."""
        if (
            not self._settled
            and self.confirmed
            and self.confirmed | silent >= set(self._local.routes.others)
        ):
            self._settled = True
            self._note()
            self._on_confirmed()

    def _look_if_known(self) -> None:
        """If a disk is a copy from the past, some member in reach says so, as soon as it is asked."""
        others, silent = self._local.routes.others, self._local.peers.suspected
        # While nobody is in reach there is nobody to bring up to date, and the first one is asked first.
        all_in_reach = bool(self.confirmed) and self.confirmed | silent >= {*others}
        self._local.standing.known = self.heard_by(others) or all_in_reach

    def _look_who_is_slow(self, now: Millis) -> None:
        """A member that did not answer may count as down by now, or has had its time."""
        self._waits_until = self._waits_until or now + config.SLOW_ANSWER_MS
        self._waits = now < self._waits_until
        down = frozenset(self._local.peers.suspected)
        if down != self._down or not self._waits:
            self._down = down
            self._on_confirmed()

    def _look_if_settled(self) -> None:
        if not self._settled and self.heard_by(self._local.routes.others):
            self._settled = True
            self._note()
            self._on_confirmed()

    def _note_unheard(self, *, unheard: bool) -> None:
        if unheard != self._unheard:
            self._unheard = unheard
            self._note()

    def _note(self) -> None:
        assert self._mine.number > self._lost, "all that this process writes would count as lost"
        self._noted = True
        self._own[self._mine.number] = self._mine
        self._own = {
            number: self._own[number] for number in sorted(self._own)[-config.TENURES_MAX :]
        }
        heard = self._heard.number if self._unheard else 0
        if heard:
            self._own[heard] = self._heard
        history = History(tuple(self._own.values()), self._lost, self._settled, heard, self._moved)
        self._outbox.note(HISTORY, msgspec.msgpack.encode(history))
        self._outbox.note(LATEST, msgspec.msgpack.encode(self._mine))

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        mine = self._mine
        assert mine.number > self._lost, (
            f"tenure {mine.number} counts as lost, as {self._lost} does"
        )
        assert mine.turn <= self._outbox.written, f"turn {mine.turn} is told of, and wrote nothing"
        assert not self._noted or self._own[mine.number] == mine, (
            f"after a restart this disk would not know how far tenure {mine.number} got"
        )

    def on_tick(self, now: Millis) -> None:
        """Ask the members that do not remember this tenure yet; say now and then how far it got."""
        routes = self._local.routes
        if not self._local.standing.known:
            self._look_if_known()
        if not self._noted:
            self._mine = msgspec.structs.replace(self._mine, at=self._local.steady)
            self._note()
        if not routes.is_member:
            return
        if self._waits:
            self._look_who_is_slow(now)
        if not self._settled:  # others may have been removed meanwhile
            self._look_if_alone()
            self._look_if_settled()
        if self._moved and self.confirmed.issuperset(routes.others):
            self._moved = False
            self._note()
        if now >= self._next_mark:
            self._next_mark = now + config.TENURE_MARK_MS
            if self._outbox.written > self._mine.turn:
                mine = msgspec.structs.replace(
                    self._mine, turn=self._outbox.written, at=self._local.steady
                )
                self._mine = self._own[mine.number] = mine
                self._outbox.note(LATEST, msgspec.msgpack.encode(self._mine))
                for (
                    peer
                ) in routes.others:  # in ring order: the order of a set differs between processes
                    if peer in self.confirmed and peer not in self._local.peers.suspected:
                        self._ask(peer, self._mine)
        if now >= self._next_ask:
            self._next_ask = now + config.ASK_DISK_MS
            awaited = self._witnesses.awaited
            for peer in routes.others:
                if peer not in self.confirmed or peer in awaited:
                    self._ask(peer, self._before)
            self.halt = self.halt or self._witnesses.verdict
            if not self.halt and not awaited:
                self._stand_aside(None)
                if self._unheard and self.heard_by(routes.others):
                    self._note_unheard(unheard=False)
