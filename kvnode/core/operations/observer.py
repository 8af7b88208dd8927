"""The observer: answers questions about the cluster: hello, status, explain and events.

Promises: observing changes nothing; the report of a member that does not answer is None.
Never: waits for a member longer than the client asked. Input: Hello, Status, Explain, Events, Report,
Reported, ReplicaExplained, ReplicaRefused, lost peers, ticks.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol, assert_never

import msgspec
from msgspec import Struct

from kvnode import __version__, config
from kvnode.core.state.deadlines import NO_TIMER, Deadlines
from kvnode.core.state.dispatch import from_node
from kvnode.core.state.local import Local
from kvnode.core.values.consensus import EMPTY, decode_register
from kvnode.core.values.store import Unreadable
from kvnode.core.values.versions import digest_of
from kvnode.protocol.activity import AskActivity, AskHotKeys
from kvnode.protocol.histogram import Histogram
from kvnode.protocol.messages import (
    ClusterReport,
    Error,
    EventList,
    Events,
    Explain,
    Explained,
    ExplainReplica,
    Failed,
    Hello,
    NodeReport,
    Outsider,
    RegisterState,
    ReplicaExplained,
    ReplicaState,
    Report,
    Reported,
    Status,
    Welcome,
)
from kvnode.protocol.redis.pages import without_heads
from kvnode.protocol.replication import UNREADABLE, ReplicaRefused
from kvnode.protocol.ring import Member, hash_slot
from kvnode.protocol.types import NO_BALLOT, Address, Millis, NodeId, decode_record

Vitals = Callable[[], NodeReport]
"""What the shell knows of this process and its disk; the core fills in the rest."""
OwnState = Callable[[bytes], ReplicaState]
"""What this node holds of a key."""


class Conclude(Protocol):
    """Completes a report with what the other mechanisms know. roots: whether to add the root hash of
    each partition.
    """

    def __call__(self, report: NodeReport, *, roots: bool) -> NodeReport:
        """The report, completed."""
        ...


class Gathering(Struct, gc=False):
    """A question that members are answering."""

    client: Address
    ask: Status | Explain
    waiting: set[NodeId]
    """Invariant: not empty between turns. The question is answered when nobody is waited for."""
    reports: dict[NodeId, NodeReport]
    states: dict[NodeId, ReplicaState]
    outside: tuple[Member, ...] = ()
    """Outsiders that are asked, too."""


class Observer:
    """Asks all members, and gives the client one answer."""

    def __init__(
        self,
        local: Local,
        vitals: Vitals,
        *,
        conclude: Conclude,
        own_state: OwnState,
        outside: Callable[[], tuple[Member, ...]],
        why_register: Callable[[bytes], str],
    ) -> None:
        """`outside`: the nodes that are known and are no members. `why_register`: why a deleted
        register is still here.
        """
        self._local = local
        self._vitals = vitals
        self._conclude = conclude
        self._own_state = own_state
        self._rids = local.questions.asker(from_node(ReplicaRefused, self._on_refused))
        self._gatherings: dict[int, Gathering] = {}
        """Request id -> question. Invariant: each has a deadline to come."""
        self._deadlines = Deadlines()
        self._counted = (Histogram(), Histogram())
        """The latencies counted until the last two looks, the older first: what is older than these
        does not show in the percentiles."""
        self._turns = (Histogram(), Histogram())
        """The same for the lengths of turns."""
        self._look_at: Millis = 0.0
        self._outside = outside
        self._why_register = why_register

    def on_hello(self, client: Address, hello: Hello) -> None:
        """Who we are, and the ring to route by."""
        local = self._local
        welcome = Welcome(
            rid=hello.rid,
            node=local.me,
            boot=local.boot,
            ring=local.routes.ring,
            durability=local.durability,
            max_pair_bytes=local.settings.max_pair_bytes,
            deadline_ms=local.settings.deadline_ms,
            version=__version__,
            wall_ms=local.steady,
            date_ms=0 if local.standing.refusal else local.cluster_wall,
            databases=config.DATABASES + 1,
            watches=True,
            has_pages=local.paged_keys.stored,
        )
        local.outbox.send(client, welcome)

    # ---- status ----------------------------------------------------------------------------

    def on_status(self, client: Address, ask: Status) -> None:
        """Ask every member to tell of itself."""
        if len(self._gatherings) >= config.PENDING_MAX:
            return self._overloaded(client, ask.rid)
        local = self._local
        outside = tuple(member for member in self._outside() if member.id != local.me)
        waiting = {*local.routes.others, *(member.id for member in outside)}
        own = {local.me: self.report(roots=ask.roots)}
        gathering = Gathering(
            client=client, ask=ask, waiting=waiting, reports=own, states={}, outside=outside
        )
        rid = self._begin(gathering, ask.timeout_ms)
        for peer in sorted(waiting):
            local.outbox.tell(peer, Report(rid, ask.roots))
        return self._step(rid, gathering)

    def on_report(self, sender: NodeId, ask: Report) -> None:
        """Tell of ourselves."""
        self._local.outbox.tell(sender, Reported(ask.rid, self.report(roots=ask.roots)))

    def on_reported(self, sender: NodeId, told: Reported) -> None:
        """A member's report."""
        gathering = self._gatherings.get(told.rid)
        if gathering is None or sender not in gathering.waiting or told.report.id != sender:
            return self._local.ignore("reported")
        gathering.reports[sender] = told.report
        gathering.waiting.discard(sender)
        return self._step(told.rid, gathering)

    def report(self, *, roots: bool = False) -> NodeReport:
        """This node's own report."""
        local = self._local
        p50, p99 = local.latency.since(self._counted[0]).percentiles_ms((50, 99))
        vitals = self._vitals()
        derived = local.requests.counters()
        derived["leaves_used"] = local.store.tree.leaves_used()
        derived["serving_clients"] = int(local.budget.serving)
        derived["background_percent"] = local.budget.minimum_percent
        report = msgspec.structs.replace(
            vitals,
            id=local.me,
            epoch=local.routes.epoch,
            boot=local.boot,
            protocol=local.protocol,
            uptime_ms=int(local.now - local.started),
            wall_ms=local.wall,
            p50_ms=p50,
            p99_ms=p99,
            avoided=tuple(sorted(local.peers.avoided)),
            turns=local.turns.since(self._turns[0]).coarse(),
            took=local.latency.coarse(),
            counters=dict(sorted((vitals.counters | local.counters | derived).items())),
        )
        return self._conclude(report, roots=roots)

    # ---- explain ---------------------------------------------------------------------------

    def on_explain(self, client: Address, ask: Explain) -> None:
        """Ask every member what it holds of a key: owners their copy, others their hints."""
        if len(self._gatherings) >= config.PENDING_MAX:
            return self._overloaded(client, ask.rid)
        local = self._local
        gathering = Gathering(
            client=client,
            ask=ask,
            waiting=set(local.routes.others),
            reports={},
            states={local.me: self._state(ask.key)},
        )
        rid = self._begin(gathering, ask.timeout_ms)
        for peer in local.routes.others:
            local.outbox.send(peer, ExplainReplica(rid, ask.key))
        return self._step(rid, gathering)

    def on_explain_replica(self, sender: NodeId, ask: ExplainReplica) -> None:
        """Tell what we hold of a key. It may not be durable yet: told when it is."""
        self._local.outbox.ack(sender, ReplicaExplained(ask.rid, self._state(ask.key)))

    def _state(self, key: bytes) -> ReplicaState:
        """What we hold of a key, its register included."""
        state = self._own_state(key)
        try:
            kept = decode_register(self._local.outbox.register(key))
        except Unreadable:
            return msgspec.structs.replace(state, state=UNREADABLE)
        if kept == EMPTY:
            return state
        register = RegisterState(kept.promised, kept.accepted, without_heads(kept.value))
        only = state.state == "absent" and kept.accepted != NO_BALLOT
        return msgspec.structs.replace(
            state,
            register=register,
            state="register" if only else state.state,
            grave=state.grave or self._why_register(key),
        )

    def on_replica_explained(self, sender: NodeId, told: ReplicaExplained) -> None:
        """What a member holds of a key."""
        gathering = self._gatherings.get(told.rid)
        if gathering is None or sender not in gathering.waiting or told.state.node != sender:
            return self._local.ignore("replica_explained")
        state = told.state
        try:
            digest = digest_of(decode_record(state.record)) if state.record else b""
            if state.register is not None and state.register.record:
                decode_record(state.register.record)
            state = msgspec.structs.replace(state, digest=digest)
        except msgspec.MsgspecError:
            state = ReplicaState(sender, "malformed", b"", b"")
        gathering.states[sender] = state
        gathering.waiting.discard(sender)
        return self._step(told.rid, gathering)

    # ---- events ----------------------------------------------------------------------------

    def on_activity(self, client: Address, ask: AskHotKeys | AskActivity) -> None:
        """Tell what this node has sampled of its clients' requests."""
        local = self._local
        local.outbox.send(client, local.activity.report(ask, local.routes.partition))

    def on_events(self, client: Address, ask: Events) -> None:
        """What happened here."""
        log = self._local.events
        traces = log.traces_after(ask.after) if ask.traces else ()
        if ask.traces_of is not None:
            traces = log.traces_of(ask.traces_of)
        self._local.outbox.send(client, EventList(ask.rid, log.after(ask.after), traces))

    # ---- silence ---------------------------------------------------------------------------

    def _on_refused(self, sender: NodeId, refused: ReplicaRefused) -> None:
        """A member would not tell."""
        self._miss(sender, refused.rid, refused.reason)

    def _miss(self, member: NodeId, rid: int, why: str) -> None:
        """Go on without a member."""
        gathering = self._gatherings.get(rid)
        if gathering is not None and member in gathering.waiting:
            gathering.waiting.discard(member)
            gathering.states[member] = ReplicaState(member, why, b"", b"")
            self._step(rid, gathering)

    def on_peer_lost(self, peer: NodeId) -> None:
        """Do not wait for a member that cannot be reached."""
        for rid in list(self._gatherings):
            self._miss(peer, rid, "unreachable")

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        if not self._gatherings:
            return
        for one in self._gatherings.values():
            assert one.waiting, f"{one.ask} waits for nobody, and its client for an answer"
            twice = one.waiting & (one.reports.keys() | one.states.keys())
            assert not twice, f"{twice} have answered {one.ask}, and are waited for"
        endless = self._deadlines.lacking(self._gatherings)
        assert not endless, f"nothing ends the questions {endless}"

    @property
    def busy(self) -> bool:
        """Whether a client still waits for an answer."""
        return bool(self._gatherings)

    @property
    def wake_at(self) -> Millis:
        """When the next deadline here passes."""
        return self._deadlines.first if self._gatherings else NO_TIMER

    def on_tick(self, now: Millis) -> None:
        """Make do with those who answered in time. Let old latencies go."""
        if now >= self._look_at:
            self._look_at = now + config.LATELY_MS
            self._counted = (self._counted[1], self._local.latency.copy())
            self._turns = (self._turns[1], self._local.turns.copy())
        for rid in self._deadlines.due(now):
            gathering = self._gatherings.get(rid)
            if gathering is not None:
                for node in gathering.waiting:
                    gathering.states[node] = ReplicaState(node, "no answer", b"", b"")
                gathering.waiting.clear()
                self._step(rid, gathering)

    def _overloaded(self, client: Address, rid: int) -> None:
        text = f"{config.PENDING_MAX} questions about the cluster are being answered here"
        self._local.outbox.send(
            client, Failed(rid, self._local.routes.epoch, Error.OVERLOADED, text)
        )

    def _begin(self, gathering: Gathering, timeout_ms: int) -> int:
        local = self._local
        rid = self._rids.next()
        self._gatherings[rid] = gathering
        timeout = min(timeout_ms or local.settings.deadline_ms, config.WRITE_DEADLINE_MAX_MS)
        self._deadlines.add(rid, local.now + timeout)
        return rid

    def _step(self, rid: int, gathering: Gathering) -> None:
        if gathering.waiting:
            return
        del self._gatherings[rid]
        local = self._local
        heard = gathering.reports or gathering.states
        assert local.me in heard, f"{local.me} was asked, and does not tell of itself"
        match gathering.ask:
            case Status(rid=theirs):
                reports = tuple(gathering.reports.get(m) for m in local.routes.members)
                outside = tuple(
                    Outsider(one, gathering.reports.get(one.id)) for one in gathering.outside
                )
                reply = ClusterReport(
                    rid=theirs,
                    ring=local.routes.ring,
                    reports=reports,
                    asked=local.me,
                    outside=outside,
                )
                local.outbox.send(gathering.client, reply)
            case Explain(rid=theirs, key=key):
                partition = local.routes.partition(key)
                owners = local.routes.owners[partition]
                # Who became a member since was not asked.
                missing = {m: ReplicaState(m, "no answer", b"", b"") for m in local.routes.members}
                states = missing | gathering.states
                told = Explained(
                    rid=theirs,
                    epoch=local.routes.epoch,
                    slot=hash_slot(key),
                    partition=partition,
                    owners=owners,
                    replicas=tuple(states[o] for o in owners),
                    fallbacks=local.routes.fallbacks(partition),
                    hints=tuple(states[m] for m in local.routes.members if states[m].hints),
                )
                local.outbox.ack(gathering.client, told)
            case _:
                assert_never(gathering.ask)
