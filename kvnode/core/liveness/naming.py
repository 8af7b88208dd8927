"""Naming: which node the Sentinel port of this node tells its clients to use.

Promises: members in contact soon name the same node, and keep naming it while no other is fitter. A node
that returns adopts their choice. Never: stores anything, or is relied on for safety: every node serves
every key. Input: heartbeats, ticks.

    no majority ─► no choice ─► adopt the highest of the contacts, or make the first
                                    └─► a fitter node is in contact ─► choose it, in the next term

docs/internals/sentinel.md has the rule, and the reason for each part.
"""

from __future__ import annotations

import re
from collections.abc import Callable

from kvnode import config
from kvnode.core.liveness.contacts import Contacts
from kvnode.core.liveness.membership import Membership
from kvnode.core.liveness.shortfall import Shortfall
from kvnode.core.state.deadlines import AT_ONCE
from kvnode.core.state.local import Local
from kvnode.protocol import events
from kvnode.protocol.liveness import Beat, Fitness, NameChoice, Named, SentinelState, SentinelView
from kvnode.protocol.ring import majority
from kvnode.protocol.types import Millis, NodeId

ADDRESS = re.compile(r"[!-~]+:[0-9]{1,5}")
"""What may be passed on to clients."""


class Naming:
    """The choice of one node that has a Sentinel port."""

    busy = False

    def __init__(
        self,
        local: Local,
        membership: Membership,
        address: str,
        connected: Callable[[NodeId], bool],
    ) -> None:
        """`address` is the advertised one of that port. `connected` tells whether the connection to a
        member stands.
        """
        self._local = local
        self.me = local.me
        self._membership = membership
        self._address = address
        self._contacts = Contacts(local, lambda node: bool(membership.beat_at(node)), connected)
        self._shortfall = Shortfall(local, membership.health)
        self._choice: NameChoice | None = None
        """Invariant: None without a majority."""
        self._chosen_at: Millis = 0
        self._last_chosen = NodeId("")
        self._listens_until: Millis = 0
        """Before this time it has no choice: after a stall it first reads old heartbeats."""
        self._undecided_since: Millis = 0
        self._named: Named | None = None
        self.in_doubt = False
        """Whether the named node is silent, and will soon be heard again or replaced."""
        self._resigned_at: Millis | None = None
        """When this node was told to stop."""
        membership.sentinel = SentinelState(address)

    def on_beat(self, beat: Beat) -> None:
        """The newest heartbeat of a member has come from that member itself."""
        if beat.sentinel is not None and not ADDRESS.fullmatch(beat.sentinel.address):
            return self._local.ignore("sentinel_without_address")
        return self._contacts.on_beat(beat)

    # ---- what others ask -------------------------------------------------------------------

    @property
    def named(self) -> Named | None:
        """The node for clients; None if this node knows of none that can serve."""
        is_stale = self._contacts.stalled and bool(self._local.routes.others)
        return None if is_stale else self._named

    @property
    def cut_off(self) -> bool:
        """Whether this node has lost the majority of the members."""
        return self._contacts.cut_off

    @property
    def is_passed_over(self) -> bool:
        """Whether this node refuses or fails some requests, and names another one."""
        named = self._named
        return named is not None and named.node != self._local.me and self._fitness < Fitness.FIT

    @property
    def is_sick(self) -> bool:
        """Whether its disk or its links make another node the better one."""
        return self._shortfall.is_sick

    @property
    def may_lose_clients(self) -> bool:
        """Whether clients that time out here may write again through another node."""
        is_leaving = self._resigned_at is not None  # it answers all that it has accepted
        return self._shortfall.exists or self.cut_off or (self.is_passed_over and not is_leaving)

    def view(self) -> SentinelView:
        """All that the port tells."""
        local = self._local
        return SentinelView(
            me=local.me,
            address=self._address,
            cluster_id=local.routes.ring.cluster_id,
            named=self.named,
            in_doubt=self.in_doubt,
            others={node: state.address for node, state in self._sentinels.items()},
            quorum=majority(len(local.routes.members)),
            in_contact=len(self._contacts.mutual) + 1,
        )

    def resign(self) -> Millis:
        """This node is about to stop: have another one named. Returns when it was first told so."""
        if self._resigned_at is None:
            self._resigned_at = self._local.now
        return self._resigned_at

    @property
    def may_stop(self) -> bool:
        """Whether it has resigned, and no member sends clients here that could send them elsewhere."""
        if self._resigned_at is None:
            return False
        if self._local.now >= self._resigned_at + config.SENTINEL_HANDOVER_MS:
            return True
        others = self._sentinels.values()
        if all(state.fitness == Fitness.UNFIT for state in others):
            return True
        choices = [self._choice, *(state.choice for state in others)]
        return all(choice is None or choice.node != self._local.me for choice in choices)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        contacts = self._contacts
        assert contacts.has_majority or self._choice is None, f"a minority has {self._choice}"
        contacts.check_invariants()
        self._shortfall.check_invariants()

    # ---- time ------------------------------------------------------------------------------

    @property
    def wake_at(self) -> Millis:
        """When a member's silence will be too long. News and a handover cannot wait for a heartbeat."""
        if self._contacts.has_news or (self._resigned_at is not None and not self.may_stop):
            return AT_ONCE
        return self._contacts.next_given_up_at

    def on_tick(self, now: Millis) -> None:
        """Apply the rule, and tell the members if that changes anything."""
        contacts = self._contacts
        if contacts.stalled and self._local.routes.others:
            self._listens_until = now + config.BEAT_MS
        contacts.update(now)
        self._shortfall.update(now, self._sentinels.values())
        if contacts.has_majority and now >= self._listens_until:
            self._adopt(now)
            self._choose(now)
        else:
            self._choice = None
            self._undecided_since = now
        self._name()
        self.in_doubt = self._named is not None and contacts.is_in_doubt(self._named.node)
        state = self._state
        if state != self._membership.sentinel:
            self._membership.announce_sentinel(state)

    # ---- the rule --------------------------------------------------------------------------

    @property
    def _sentinels(self) -> dict[NodeId, SentinelState]:
        """The contacts that have the port."""
        return {node: state for node, state in self._contacts.mutual.items() if state is not None}

    @property
    def _state(self) -> SentinelState:
        return SentinelState(
            address=self._address,
            unheard=self._contacts.unheard,
            fitness=self._fitness,
            choice=self._choice,
            unserved=self._shortfall.unserved,
            is_sick=self._fitness < self._fitness_if_well,
        )

    def _state_of(self, node: NodeId) -> SentinelState | None:
        return self._state if node == self._local.me else self._contacts.heard.get(node)

    def _unserved_by(self, node: NodeId) -> int:
        state = self._state_of(node)
        return 0 if state is None else state.unserved or 0

    def _is_sick(self, node: NodeId) -> bool:
        state = self._state_of(node)
        return state is not None and state.is_sick

    @property
    def _fitness(self) -> Fitness:
        fitness = self._fitness_if_well
        return min(fitness, Fitness.LAST_RESORT) if self._shortfall.is_sick else fitness

    @property
    def _fitness_if_well(self) -> Fitness:
        local = self._local
        if not self._contacts.has_majority or local.standing.refusal:
            return Fitness.UNFIT
        is_first_turn = local.now == local.started  # its refusals are not known yet
        if is_first_turn or self._resigned_at is not None:
            return Fitness.UNFIT
        if local.me in local.routes.leaving or local.store.fullness:
            return Fitness.LAST_RESORT
        return Fitness.FIT

    def _fitness_of(self, node: NodeId) -> Fitness:
        if node == self._local.me:
            return self._fitness
        if node in self._contacts.heard:
            state = self._contacts.heard[node]
            return Fitness.UNFIT if state is None else state.fitness
        # Whoever hears it will replace it if it says that it cannot serve.
        is_heard = any(
            state.choice is not None and state.choice.node == node and node not in state.unheard
            for state in self._sentinels.values()
        )
        return Fitness.FIT if is_heard and node in self._local.routes.known else Fitness.UNFIT

    def _adopt(self, now: Millis) -> None:
        local = self._local
        choices = [
            choice
            for choice in (self._choice, *(state.choice for state in self._sentinels.values()))
            if choice is not None and local.clock.counts(choice.term)
        ]
        if choices:
            self._take(min(choices, key=lambda choice: (-choice.term, choice.node)), now)

    def _choose(self, now: Millis) -> None:
        choice, me = self._choice, self._local.me
        if choice is None:
            if not self._has_heard_enough(now):
                return
        elif choice.node != me and now < self._chosen_at + config.SENTINEL_SETTLE_MS:
            return
        present = Fitness.UNFIT if choice is None else self._fitness_of(choice.node)
        if present == Fitness.FIT or not self._contacts.has_prompt_majority:
            return
        best = min((me, *self._sentinels), key=self._rank)
        sick = choice.node if choice is not None and self._is_sick(choice.node) else None
        if sick is not None and self._unserved_by(best) >= self._unserved_by(sick):
            return  # its trouble has turned out to be everybody's
        if self._fitness_of(best) > present:
            self._take(NameChoice(1 if choice is None else choice.term + 1, best), now)

    def _rank(self, node: NodeId) -> tuple[int, int, bool, NodeId]:
        """The best node to name is the least by this."""
        unserved = self._unserved_by(node) if self._choice is not None else 0
        return -self._fitness_of(node), unserved, node != self._last_chosen, node

    def _has_heard_enough(self, now: Millis) -> bool:
        """Whether a first choice would overlook no member's choice, and no member that is nearly ready."""
        contacts = self._contacts
        if not contacts.is_direct:
            return now >= self._undecided_since + 2 * config.GOSSIP_MS
        all_in_contact = len(contacts.mutual) == len(self._local.routes.others)
        all_ready = all(map(self._fitness_of, (self._local.me, *self._sentinels)))
        has_waited = now >= self._undecided_since + config.SENTINEL_FIRST_MS
        return has_waited or (all_in_contact and all_ready)

    def _take(self, choice: NameChoice, now: Millis) -> None:
        if self._choice is None or choice.node != self._choice.node:
            self._chosen_at = now
            if choice.node == self._local.me and self._is_sick(self._last_chosen):
                self._shortfall.on_succeeding(now)
        self._choice = choice
        self._last_chosen = choice.node

    def _name(self) -> None:
        """Derive from the choice what clients are told."""
        local, choice = self._local, self._choice
        node, term = None, 0
        if choice is not None and self._fitness_of(choice.node) > Fitness.UNFIT:
            node, term = choice.node, choice.term
        elif self.cut_off and local.settings.redis_mode == "eventual" and local.routes.is_member:
            node = local.me
        address = self._membership.door_of(node) if node else ""
        before = self._named
        self._named = Named(node, address, term) if node and ADDRESS.fullmatch(address) else None
        if self._named is None:
            if before is not None:
                local.event(events.SENTINEL_NAMES_NOBODY(before=before.node))
        elif before is None or before.node != self._named.node:
            local.event(events.SENTINEL_NAMES(node=self._named.node, address=address))
