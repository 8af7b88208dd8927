"""Leases: this node's interests at every member, and the notices that come back.

Promises: the notices of a member are acted on once and in order. If one may have been missed after an
interest was confirmed, a gap is reported. Never: knows a client. Input: Notices, AskLease, rings, periods.

    opened ─► granted ─► has all interests ─► changes, one version at a time
       ▲                                          │ no answer, or another grant: a gap
       └──────────────────────────────────────────┘
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import Protocol

from msgspec import Struct

from kvnode import config
from kvnode.core.notifications.replies import unavailable
from kvnode.core.state.local import Local
from kvnode.core.state.routes import Routes
from kvnode.protocol import causes
from kvnode.protocol.failures import Failure
from kvnode.protocol.notifications import Notices, RenewLease, Topic, TopicKind
from kvnode.protocol.types import NodeId


class NoticeReceiver(Protocol):
    """Who is told what the leases bring."""

    def deliver(self, notices: Notices) -> None:
        """Act on the next notices of a member."""

    def recheck(self, topic: Topic | None = None) -> None:
        """Changes of this key or prefix may have been missed; None for those of any."""

    def on_gap(self, why: str) -> None:
        """Messages and changes may have been missed."""


class HeldLease(Struct, kw_only=True):
    """The lease at one member."""

    id: int
    lost: bool
    """Confirmations do not wait for it."""
    newcomer: bool = False
    """Interests were confirmed before its member was in this node's ring."""
    stopped: int = 0
    """The boot that its member has ended in good order, with nothing missed. 0 once it has all interests."""
    grant: int = 0
    confirmed: int = 0
    """The version that the member has; 0 until it has all interests."""
    sent: int = 0
    in_flight: list[tuple[Topic, int]] = []
    """What leads from `confirmed` to `sent`."""
    unsent: dict[Topic, None] = {}
    received: int = 0
    early: dict[int, Notices] = {}
    """Notices that wait for an earlier one."""
    unacknowledged_bytes: int = 0
    silent_periods: int = 0
    closed: bool = False

    @property
    def renewal_due(self) -> bool:
        """Whether something is outstanding, or the last answer is old."""
        settled = 0 < self.confirmed == self.sent and not self.early
        return not settled or self.silent_periods >= config.IDLE_RENEW_PERIODS


class Leases:
    """The interests of one node, and its leases."""

    def __init__(self, local: Local, receiver: NoticeReceiver) -> None:
        self._local = local
        self._receiver = receiver
        self.held: dict[NodeId, HeldLease] = {}
        """Invariant: one for each member and this node; none only without interests."""
        self._stopped: dict[NodeId, int] = {}
        """Member -> the boot at whose end it last said that it publishes no more."""
        self._clients: dict[Topic, int] = {}
        self._lingering: dict[Topic, int] = {}
        """Keys and prefixes without clients -> the period in which they go."""
        self._name_bytes = 0
        self._patterns: set[Topic] = set()
        self._version = 1
        self._confirmations: deque[tuple[int, Callable[[], object]]] = deque()
        self._period = 0
        self._needed_until = 0
        self._flush_due = False

    # ---- interests -------------------------------------------------------------------------

    def no_room(self, topics: Iterable[Topic]) -> Failure | None:
        """Why these interests cannot be added; None if they can."""
        new = {topic for topic in topics if topic not in self._clients}
        patterns = [topic for topic in new if topic.kind == TopicKind.PATTERN]
        if patterns:
            patterns += self._patterns
        pattern_bytes = sum(len(topic.name) for topic in patterns)
        size = self._name_bytes + sum(len(topic.name) for topic in new)
        for what, count, limit in (
            ("channels, patterns and keys", len(self._clients) + len(new), config.INTERESTS_MAX),
            ("bytes of channels, patterns and keys", size, config.INTERESTS_BYTES_MAX),
            ("patterns", len(patterns), config.SUBSCRIBED_PATTERNS_MAX),
            ("bytes of patterns", pattern_bytes, config.SUBSCRIBED_PATTERNS_BYTES_MAX),
        ):
            if count > limit:
                return causes.TOO_MANY_TOPICS(
                    node=self._local.me, count=count, what=what, limit=limit
                )
        return None

    def add(self, topic: Topic) -> None:
        """One more client is interested. A new key or prefix is rechecked once it is confirmed."""
        self.open()
        new = topic not in self._clients
        self._clients[topic] = self._clients.get(topic, 0) + 1
        self._lingering.pop(topic, None)
        if new:
            self._name_bytes += len(topic.name)
        if topic.kind == TopicKind.PATTERN:
            self._patterns.add(topic)
        if topic.kind < TopicKind.KEY:
            self._changed(topic)
        elif new:
            self._changed(topic)
            self.when_confirmed(partial(self._receiver.recheck, topic))

    def remove(self, topic: Topic) -> None:
        """One client less. Keys linger, because a worker that has popped one soon waits again."""
        self._clients[topic] -= 1
        if topic.kind >= TopicKind.KEY:
            if not self._clients[topic]:
                self._lingering[topic] = self._period + config.LINGER_PERIODS
        elif self._clients[topic]:
            self._changed(topic)
        else:
            self._forget(topic)

    def when_confirmed(self, then: Callable[[], object]) -> None:
        """Call `then` in a later turn, once all members in reach have the present interests."""
        self._confirmations.append((self._version, then))
        self._flush_soon()

    def _forget(self, topic: Topic) -> None:
        del self._clients[topic]
        self._name_bytes -= len(topic.name)
        self._patterns.discard(topic)
        self._changed(topic)

    def _changed(self, topic: Topic) -> None:
        self._version += 1
        for lease in self.held.values():
            if lease.sent:
                lease.unsent[topic] = None
        self._flush_soon()

    def _flush_soon(self) -> None:
        if not self._flush_due:
            self._flush_due = True
            self._local.outbox.soon(self._flush, None)

    def _flush(self, _: None) -> None:
        self._flush_due = False
        for member, lease in self.held.items():
            self._send_changes(member, lease)
        self._confirm()

    def _confirm(self) -> None:
        if not self._confirmations:
            return
        versions = [lease.confirmed for lease in self.held.values() if not lease.lost]
        reached = min(versions, default=self._version)
        while self._confirmations and self._confirmations[0][0] <= reached:
            self._confirmations.popleft()[1]()

    # ---- what is sent ----------------------------------------------------------------------

    def open(self) -> None:
        """Have leases for a while, even without interests."""
        self._needed_until = self._period + config.LINGER_PERIODS
        if not self.held:
            for member in (self._local.me, *self._local.routes.others):
                lost = member in self._local.peers.suspected or not self._may_call(member)
                stopped = self._stopped.get(member, 0) * (member in self._local.peers.stopping)
                self._begin(member, lost=lost or bool(stopped), stopped=stopped)

    def _may_call(self, member: NodeId) -> bool:
        return member == self._local.me or unavailable(self._local) is None

    def _begin(
        self, member: NodeId, *, lost: bool, newcomer: bool = False, stopped: int = 0
    ) -> None:
        lease = HeldLease(
            id=self._local.rng.getrandbits(62), lost=lost, newcomer=newcomer, stopped=stopped
        )
        self.held[member] = lease
        self._renew(member, lease)

    def _send_changes(self, member: NodeId, lease: HeldLease) -> None:
        if not lease.grant or lease.confirmed < lease.sent or lease.sent == self._version:
            return
        clients = self._clients
        topics = lease.unsent if lease.sent else clients
        lease.in_flight = [(t, max(1, clients[t]) if t in clients else 0) for t in topics]
        lease.unsent = {}
        lease.sent = self._version
        self._renew(member, lease)

    def _renew(self, member: NodeId, lease: HeldLease, *, resend: bool = False) -> None:
        lease.unacknowledged_bytes = 0
        if self._may_call(member):
            renewal = RenewLease(
                lease=lease.id,
                version=lease.sent,
                changes=lease.in_flight,
                received=lease.received,
                resend=resend,
            )
            self._local.outbox.send(member, renewal)

    # ---- what arrives ----------------------------------------------------------------------

    def on_notices(self, member: NodeId, notices: Notices) -> None:
        """Act on notices, and on those that have waited for them."""
        lease = self.held.get(member)
        if notices.stopped:
            self._stopped[member] = notices.stopped
            if lease and not (lease.confirmed or lease.lost or lease.newcomer or lease.stopped):
                return self._await_return(member, notices.stopped)  # nothing was promised yet
        if lease is None or lease.id != notices.lease:
            return self._local.ignore("notices")
        if not notices.grant or lease.grant not in (0, notices.grant):
            return self._restart(member, f"{member} has restarted or dropped its lease", lost=False)
        lease.grant = notices.grant
        if lease.stopped and lease.lost:
            # It publishes once it has the interests, so later ones have to wait for it from now on.
            lease.lost = False
            lease.silent_periods = 0
        if notices.number > lease.received:
            lease.early[notices.number] = notices
        while lease.received + 1 in lease.early:
            lease.received += 1
            following = lease.early.pop(lease.received)
            self._accept(member, lease, following)
            if following.stopped and lease.confirmed and not following.closed:
                return self._await_return(member, following.stopped)
        self._send_changes(member, lease)
        if lease.unacknowledged_bytes >= config.NOTICES_ACK_BYTES:
            self._renew(member, lease)
        return self._confirm()

    def _await_return(self, member: NodeId, stopped: int) -> None:
        self._begin(member, lost=True, stopped=stopped)
        self._confirm()

    def _accept(self, member: NodeId, lease: HeldLease, notices: Notices) -> None:
        lease.unacknowledged_bytes += notices.size
        lease.closed = notices.closed
        if notices.renewed:
            lease.silent_periods = 0
        if lease.confirmed < lease.sent == notices.version:
            if not lease.confirmed:
                self._established(member, lease, notices)
            lease.confirmed = lease.sent
            lease.in_flight = []
        self._receiver.deliver(notices)

    def _established(self, member: NodeId, lease: HeldLease, notices: Notices) -> None:
        """A member has all interests. What it has published or committed so far went unreported."""
        if lease.stopped and notices.fresh_boot == lease.stopped + 1:
            self._receiver.recheck()
        elif lease.lost or lease.stopped:
            self._receiver.on_gap(f"{member} is reachable again")
        elif lease.newcomer and not notices.complete:
            self._receiver.on_gap(f"{member} has joined, and may have published already")
        lease.lost = lease.newcomer = False
        lease.stopped = 0

    def _restart(self, member: NodeId, why: str, *, lost: bool) -> None:
        old = self.held[member]
        self._begin(member, lost=lost or old.lost)
        if old.confirmed or old.newcomer or old.stopped:
            self._receiver.on_gap(why)
            self.when_confirmed(self._receiver.recheck)

    def on_ring(self, before: Routes) -> None:
        """Members may have come or gone, and keys have other owners."""
        if not self.held:
            return
        routes = self._local.routes
        gone = [former.id for former in routes.ring.removed if former not in before.ring.removed]
        gone += [member for member in self.held if member not in routes.known]
        for member in dict.fromkeys(gone):
            lease = self.held.pop(member, None)
            if lease is None or not (lease.confirmed and lease.closed and member in before.leaving):
                self._receiver.on_gap(f"{member} was removed")
        for member in (self._local.me, *routes.others):
            if member not in self.held:
                self._begin(member, lost=False, newcomer=True)
        self.when_confirmed(self._receiver.recheck)

    def on_period(self) -> None:
        """Renew the leases, and end what has had its time."""
        self._period += 1
        for topic in [t for t, period in self._lingering.items() if period <= self._period]:
            del self._lingering[topic]
            self._forget(topic)
        if self._clients or self._confirmations:
            self._needed_until = self._period + config.LINGER_PERIODS
        elif self._period >= self._needed_until:
            self.held.clear()
        for member, lease in list(self.held.items()):
            lease.silent_periods += 1
            suspected = member in self._local.peers.suspected
            patience = config.LEASE_PERIODS if suspected else config.GRANT_PERIODS
            if lease.silent_periods > patience and (lease.grant or not lease.lost):
                self._restart(member, f"{member} does not answer", lost=True)
            elif lease.renewal_due:
                self._renew(member, lease, resend=bool(lease.early))
        self._confirm()
        if self._period % config.RECHECK_PERIODS == 0 and self._may_miss_changes():
            self._receiver.recheck()

    def _may_miss_changes(self) -> bool:
        """Whether keys are to be read again for the sake of lost leases."""
        if not any(lease.lost for lease in self.held.values()):
            return False
        if self._period % config.COVERED_RECHECK_PERIODS == 0:
            return True
        reporting = {member for member, lease in self.held.items() if lease.confirmed}
        return any(
            2 * len(reporting.intersection(owners)) <= len(owners)
            for owners in set(self._local.routes.owners)
        )

    @property
    def interests(self) -> int:
        """How many interests all clients have together."""
        return sum(self._clients.values())

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        if self.held or self._clients:
            assert self.held.keys() == self._local.routes.known, "not every member has a lease"
