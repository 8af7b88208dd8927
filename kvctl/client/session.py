"""A session: the requests of one client, from the first attempt to the outcome.

Promises: each request ends exactly once, with a reply or with an error. A request that may have
been applied is sent again only where a second attempt does no harm.

A session touches no socket: `links.py` carries its messages, or the simulator does. It is given a
clock and reads that whenever it needs the time, so an idle client has no old time to act on. A put
leaves only for a node whose clock was read within the last minute.

    start() ─► routes.py: where to ─► take() ──► sockets ──► receive() ─► call.outcome
                   ▲                                             │ the ring has changed: ask for it
                   └─── retries.py: lost(), silent, refused ◄────┘
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from itertools import chain
from math import inf
from random import Random

import msgspec

from kvctl.client import naming, retries
from kvctl.client.call import Attempt, Call, Outcome
from kvctl.client.clocks import UNKNOWN, Clocks, monotonic
from kvctl.client.errors import Indeterminate, KvError, Overloaded, Refused, Unavailable, error_of
from kvctl.client.hedging import VERDICTS, Hedges
from kvctl.client.retries import Paused
from kvctl.client.routes import Routes
from kvctl.client.throttle import Throttle, Throttles
from kvnode import config
from kvnode.protocol.authors import TO_BE_NAMED, Author
from kvnode.protocol.codec import Greeting
from kvnode.protocol.faults import SetFault
from kvnode.protocol.requests import (
    AFTER_DEADLINE,
    LATE_FOR_STRONG,
    STOPPING,
    ClientReply,
    ClientRequest,
    Failed,
    Get,
    Got,
    Hello,
    Put,
    Scanned,
    Welcome,
    Written,
    no_local_owner,
    second_round,
    to_register,
)
from kvnode.protocol.ring import Ring, hash_slot
from kvnode.protocol.transactions import Transact
from kvnode.protocol.types import EVENTUAL, STRONG
from kvnode.protocol.wire import Error

PATIENCE_S_MIN = 0.05
"""The shortest time that a session waits for one node before it asks the next one."""
RING_S = 0.5
"""How long the session waits for a new ring before it asks another node for it."""
REREAD_S = 1.0
"""How often second rounds make the session read a node's clock again."""
BURST = 256
"""With this many requests in flight, more leave only as nodes answer. A request that a node has no
time for is better kept here than sent."""
RELEASE_S = 0.002
"""How often the session looks whether nodes have room for requests that it keeps back."""
KNOCK_S = 0.01
"""How often a request of mode `strong` looks whether its owner has given a sign of life."""
NEED_TIME = frozenset((Put, SetFault, Transact))
"""The requests that wait for a reading of their node's clock. The first two carry a deadline. A
transaction reads, and then writes expiry times that are counted from that reading."""

__all__ = ["Call", "Outcome", "Session"]
FOUNDED_ANEW = (
    "kvctl check; if the cluster was recreated, as for a restore, restart this program or make a "
    "new client"
)
"""A client stays with the cluster that it reached first."""


class Session:
    """The requests in flight, and all that is known of the nodes they go to."""

    def __init__(
        self,
        endpoints: tuple[str, ...],
        first_rid: int,
        author: Author,
        clock: Callable[[], float] = monotonic,
        rack: str = "",
    ) -> None:
        """`author` is who this client is to the replicas: it gives each write its name. Nodes in its
        `rack` are asked first.
        """
        self.author = author
        self.db = 0
        """The database of the requests that are made now."""
        self.clock = clock
        """Tells the time in seconds, and never runs backwards."""
        self.ring: Ring | None = None
        """The ring by which requests are routed. None until a node has answered."""
        self.welcome: Welcome | None = None
        """The latest answer to `Hello` that came with the newest ring."""
        self.retried: list[int] = [0, 0]
        """How many requests were sent a second time, and how many further attempts there were."""
        self._rid = first_rid
        self._rng = Random(first_rid)
        self._endpoints = endpoints
        self._routes = Routes(endpoints, rack)
        self.hedges = Hedges()
        self._clocks = Clocks()
        self._pending: dict[int, Call] = {}
        """Request id -> a request that waits for its node."""
        self._earlier: dict[int, Call] = {}
        """The id of an earlier attempt -> its request, which went on to another node because the
        first one was late. An answer to any attempt ends the request."""
        self._undated: dict[int, Call] = {}
        """Those of `_pending` that have not left yet, because their node has not told its time."""
        self._unnamed: list[Call] = []
        """Writes that were started while the time of day was not known, in their order."""
        self._out: dict[str, list[ClientRequest]] = {}
        """Address -> the messages to send there."""
        self._paused = Paused()
        self._throttles = Throttles()
        self._release_at = 0.0
        self._ring_asked_at = -RING_S

    # ---- asking ----------------------------------------------------------------------------

    def next_rid(self) -> int:
        """A request id that this session has not used before."""
        self._rid += 1
        return self._rid

    @property
    def now(self) -> float:
        """The time by this session's clock. Deadlines of calls go by it."""
        return self.clock()

    def wall_ms(self) -> int:
        """The time of day, by the cluster's clocks. If that was read long ago, a node is asked again."""
        if self.now >= self._clocks.date.renew_at and self._routes.reached:
            self.ask_time(min(self._routes.reached))
        return self._clocks.wall_ms(self.now)

    @property
    def in_flight(self) -> int:
        """How many requests have not ended."""
        held = self._throttles.held if self._throttles else 0
        return len(self._pending) + len(self._paused) + held

    @property
    def has_mail(self) -> bool:
        """Whether `take` would return anything."""
        return bool(self._out)

    def greet(self) -> None:
        """Ask every endpoint who it is. The first answer brings the ring."""
        for address in self._endpoints:
            self._knock(address)

    def start(self, call: Call, *, released: bool = False) -> None:
        """Send a request on its way.

        The id of `call.ask` must be a new one. `released` means that the request has waited for its
        node already and is not kept back again.
        """
        # Every request comes through here. The usual way, to the first owner of a key, is written
        # out: each further function call would cost a get several per cent of its time.
        ask, routes, now = call.ask, self._routes, self.clock()
        call.began = call.began or now
        if type(ask) is Put and ask.author and not ask.number and call.author is None:
            call.author = self.author
            call.fixed_author = 0 if ask.author == TO_BE_NAMED else ask.author
            if now < self._clocks.date.expires_at:
                naming.give_name(call, self._clocks.wall_ms(now))
            else:
                self._unnamed.append(call)
        if call.pinned:
            address = call.pinned
        elif type(ask) is Get or type(ask) is Put:
            address = routes.owners[hash_slot(ask.key) >> routes.shift][0]
            if routes.rack and not routes.owners_for(ask):
                self._end(call, Refused(no_local_owner(routes.rack), "kvctl status"))
                return
            if ask.mode == STRONG and (call.tried or routes.slow or address not in routes.reached):
                address = self._await_sign_of_life(call)
                if not address:
                    return
            elif routes.avoided or routes.slow or call.tried:
                address = routes.best(call, self.now)
        else:
            address = routes.best(call, self.now)
        if (
            (self._throttles or len(self._pending) >= BURST)
            and not released
            and self._hold_back(address, call)
        ):
            return
        call.address = address
        call.sent_at = now
        self._pending[ask.rid] = call
        hedges = self.hedges
        if not call.pinned and (delay := hedges.delays.get(type(ask))):
            call.hedge_at = now + delay.ms / 1000
            if call.hedge_at < hedges.due_at:
                hedges.due_at = call.hedge_at
        if type(ask) in NEED_TIME:
            ahead_ms, renew_at, expires_at = self._clocks.nodes.get(address, UNKNOWN)
            if now >= renew_at:
                self.ask_time(address)
            if call.began >= expires_at:
                self._undated[ask.rid] = call
                return
            until = int(call.deadline * 1000 + ahead_ms)
            if type(ask) is Put and not call.pinned:
                late_at = int(call.hedge_at * 1000 + ahead_ms) - config.HEDGE_DRIFT_MS
                late_at *= address in hedges.take_puts
                call.ask = ask = msgspec.structs.replace(call.ask, deadline=until, hedge_at=late_at)
            elif type(ask) is not Transact:
                call.ask = ask = msgspec.structs.replace(call.ask, deadline=until)
        box = self._out.get(address)
        if box is None:
            self._out[address] = [ask]
        else:
            box.append(ask)

    def _await_sign_of_life(self, call: Call) -> str:
        """The address for a request of mode `strong`: the first owner, or else member, that
        answers.

        Empty when there is none now. Then the request waits for a sign of life, or it has ended
        with the refusal of an owner, because no other one can be reached.
        """
        routes = self._routes
        places = routes.open_to(call, self.now)
        for place in places:
            unknown = place not in routes.reached and place not in routes.greeted
            if unknown and (place not in routes.slow or place == places[0]):
                self._knock(place)
        # A node that has failed is not waited for while another one answers.
        places.sort(key=lambda place: place in routes.avoided and place not in routes.reached)
        if not places and call.refused is not None:
            self._end(call, call.refused)
        elif places and places[0] not in routes.reached:
            self._paused.append((self.now + KNOCK_S, call))
        else:
            return places[0] if places else routes.best(call, self.now)
        return ""

    def take(self) -> dict[str, list[ClientRequest]]:
        """Remove the messages that are to be sent now, and return them by address."""
        out, self._out = self._out, {}
        return out

    # ---- the nodes -------------------------------------------------------------------------

    def knows_time(self, address: str) -> bool:
        """Whether a request to this node can carry a deadline by the node's own clock."""
        return self._clocks.knows(address, self.now)

    def ask_time(self, address: str) -> None:
        """Ask a node what time it is, unless it has just been asked."""
        if not self._clocks.has_just_asked(address, self.now):
            self._greet(address)

    def _knock(self, address: str) -> None:
        """Ask a node for a sign of life."""
        self._routes.greeted[address] = self.now
        self._greet(address)

    def _greet(self, address: str) -> None:
        """Ask a node who it is, what time it has, and for its ring."""
        rid = self.next_rid()
        self._clocks.ask(address, rid, self.now)
        self._out.setdefault(address, []).append(Hello(rid))

    def _follow(self, address: str) -> None:
        """Ask this node for the ring, which has changed, unless another one was asked just now."""
        if self.now - self._ring_asked_at >= RING_S:
            self._ring_asked_at = self.now
            self._greet(address)

    def welcomed(self, address: str, welcome: Welcome, heard_at: float) -> None:
        """Take a node's answer to `Hello`, and send what has waited for its time."""
        clocks, now = self._clocks, self.now
        self._routes.heard(address)
        clocks.learn(address, welcome, heard_at)
        (self.hedges.take_puts.add if welcome.hedges else self.hedges.take_puts.discard)(address)
        self._learn(welcome)
        unnamed, self._unnamed = self._unnamed, []
        for call in unnamed:
            if call.began >= clocks.date.expires_at:
                self._unnamed.append(call)
            elif call.outcome is None:
                naming.give_name(call, clocks.wall_ms(now))
        for call in self._undated_at(address):
            if clocks.knows(address, call.began):
                self._forget_attempt(call.ask.rid)
                naming.correct_name(call, now, clocks.wall_ms(now))
                self.start(call, released=True)

    def _undated_at(self, address: str) -> list[Call]:
        return [call for call in self._undated.values() if call.address == address]

    def _forget_attempt(self, rid: int) -> Call | None:
        """Wait no longer for the attempt with this id. Returns its request, if it was waited for."""
        self._undated.pop(rid, None)
        return self._pending.pop(rid, None)

    def _learn(self, welcome: Welcome) -> None:
        if self.ring is None or welcome.ring.epoch > self.ring.epoch:
            self._ring_asked_at = -RING_S
            self.ring = welcome.ring
            self._routes.learn(welcome.ring)
        if self.welcome is None or welcome.ring.epoch >= self.welcome.ring.epoch:
            self.welcome = welcome
        call = self._pending.pop(welcome.rid, None)
        if call is not None:
            self._end(call, welcome)

    # ---- answers ---------------------------------------------------------------------------

    def receive(self, address: str, messages: list[ClientReply]) -> None:
        """Take the answers of a node."""
        routes = self._routes
        if routes.avoided or routes.greeted:
            routes.heard(address)
        else:
            routes.reached.add(address)
        if messages:
            self.hedges.on_answers(len(messages), self._pending.get(messages[0].rid), self.clock())
        for message in messages:
            kind = type(message)
            if kind is Got or kind is Written:
                self._settle(address, message)  # type: ignore[arg-type]
            elif kind is Scanned:
                if call := self._answered(message.rid):
                    self._end(call, message)
            elif kind is Welcome:
                self.welcomed(address, message, self.now)  # type: ignore[arg-type]
            elif kind is Failed:
                self._failed(address, message)  # type: ignore[arg-type]
            else:
                call = self._pending.pop(getattr(message, "rid", 0), None)
                if call is not None:
                    self._end(call, message)
        if self._throttles and self.now >= self._release_at:
            self._release()

    def _settle(self, address: str, reply: Got | Written) -> None:
        call = self._answered(reply.rid) if self._earlier else self._pending.pop(reply.rid, None)
        if self.ring is not None and reply.epoch > self.ring.epoch:
            self._follow(address)
        if call is None or call.outcome is not None:
            return
        if type(reply) is Written and reply.unreplaced:
            assert type(call.ask) is Put
            self._begin_second_round(address, call, second_round(call.ask, reply.unreplaced))
            return
        call.outcome = reply
        if call.notify is not None:
            call.notify(call)

    def _answered(self, rid: int) -> Call | None:
        """The request of an attempt that has succeeded. No other attempt at it is waited for."""
        call = self._pending.pop(rid, None)
        if call is None:
            call = self._earlier.pop(rid, None)
            if call is not None and self._forget_attempt(call.ask.rid):
                self.hedges.delays[type(call.ask)].in_vain(self.now * 1000)
        elif call.rival is not None and not call.rival.refused:
            self._routes.overtaken(call.rival.address, self.now)
        return call

    def _begin_second_round(self, address: str, call: Call, ask: Get | Put) -> None:
        """Go on with a write in a way that is only safe while it is not acknowledged."""
        if self._clocks.age(address, self.now) > REREAD_S:
            self.ask_time(address)  # after a slow reading, all puts look late
        self._earlier = {rid: other for rid, other in self._earlier.items() if other is not call}
        call.ask = ask
        call.rival = None
        call.tried = ()
        waiting = chain(self._paused.calls, *(each.held for each in self._throttles.values()))
        if call not in waiting:
            self._send_again(call, released=True)

    def _end(self, call: Call, outcome: Outcome) -> None:
        if call.outcome is not None:
            return  # an earlier attempt was answered while this one waited to be sent
        if outcome is call.refused and retries.may_have_been_applied(call.ask):
            # That node has left no trace, but a later one may have.
            outcome = retries.unanswered(call.ask, outcome.message, connected=True)
        call.outcome = outcome
        if call.notify is not None:
            call.notify(call)

    def _on_strong_key(self, address: str, failed: Failed) -> None:
        call = self._answered(failed.rid)
        if call is not None and call.outcome is None and type(call.ask) is Put:
            ask = to_register(call.ask, maybe_applied=failed.maybe_applied)
            self._begin_second_round(address, call, ask)

    def _failed(self, address: str, failed: Failed) -> None:
        if failed.message == LATE_FOR_STRONG:
            return self._on_strong_key(address, failed)
        if self._clocks.is_question(address, failed.rid):
            # What has waited for this answer would have been refused alike.
            self._clocks.forget(address)
            for waiting in self._undated_at(address):
                self._failed(address, msgspec.structs.replace(failed, rid=waiting.ask.rid))
        call = self._forget_attempt(failed.rid)
        if self.ring is not None and failed.epoch > self.ring.epoch:
            self._follow(address)
        if call is None:
            return self._earlier_failed(address, failed)
        if failed.error == Error.REFUSED and self._clocks.knows(address, call.began):
            # The node's clock may have jumped, so that the deadline of the request made no sense.
            self._clocks.forget(address)
        if call.rival is not None:
            return self._hedge_failed(address, call, failed)
        return self._retry_or_fail(address, call, failed)

    def _retry_or_fail(self, address: str, call: Call, failed: Failed) -> None:
        """The only open attempt at a request has failed."""
        in_time = self.now < call.deadline
        if failed.error == Error.OVERLOADED and in_time:
            # This attempt left no trace. The one before it may have left one, and then the nodes
            # know by its name that this is the same write. A node that forwards makes attempts, too.
            if failed.maybe_applied and isinstance(call.ask, Put):
                call.ask = msgspec.structs.replace(call.ask, retry=True)
            if _speaks_for_others(call.ask):
                self._throttle(address, ended=1).refuse(call, self.now)
            else:
                self._paused.back_off(call, self.now, self._rng)
            return
        if not failed.maybe_applied and in_time:
            if failed.error == Error.UNAVAILABLE and getattr(call.ask, "mode", EVENTUAL) == STRONG:
                call.refused = error_of(failed)
            if failed.error in (Error.UNAVAILABLE, Error.REFUSED) and self._try_next(
                call, maybe_applied=False
            ):
                return
            passing = failed.message == STOPPING or failed.starting
            if failed.starting and not call.pinned:
                passing = call.deadline - self.now > 2 * call.pause
                call.refused = None
            if failed.message == AFTER_DEADLINE or (passing and not call.pinned):
                # A clock has jumped, and is read again; or the node may be back in a moment.
                call.tried = ()
                self._paused.back_off(call, self.now, self._rng)
                return
        elsewhere = retries.may_succeed_elsewhere(call.ask, failed, call.deadline - self.now)
        if elsewhere and self._try_next(call, maybe_applied=True):
            return
        judged = call.judged_all and retries.judges_every_attempt(call.ask, failed)
        if retries.may_have_been_applied(call.ask) and not judged:
            failed = msgspec.structs.replace(failed, maybe_applied=True)
        self._end(call, error_of(failed))

    def misdirected(self, address: str, node: Greeting, messages: list[ClientReply]) -> None:
        """Take the answers of another node than the one that was meant at this address.

        None of them counts as an outcome. A refusal shows that the request left no trace there.
        """
        ours = self.ring is not None and node.cluster_id == self.ring.cluster_id
        self._routes.lost(address, self.now)
        self._clocks.forget(address)
        for message in messages:
            who, refused = f"{node.name} of {'this' if ours else 'another'} cluster", False
            if isinstance(message, Failed) and message.error == Error.REFUSED:
                who, refused = message.message, not message.maybe_applied
                if ours:
                    self._follow(address)
            elif isinstance(message, Welcome) and ours:
                self._learn(message)
            why = f"{who} answers in the place of {self._named(address)}"
            unsent = [call.ask.rid for call in self._undated_at(address)]
            for rid in (message.rid, *unsent):
                call = self._forget_attempt(rid)
                if call is not None:
                    call.lost = True
                    call.refused = Unavailable(why, "kvctl check" if ours else FOUNDED_ANEW)
                    self._retry_or_end(call, why, maybe_applied=rid == message.rid and not refused)
        self._send_elsewhere(address)

    # ---- no answer -------------------------------------------------------------------------

    def note_refusal(self, address: str, refusal: KvError) -> None:
        """A node has refused the handshake. Its requests end with that if no other takes them."""
        for call in self._pending.values():
            if call.address == address:
                call.refused = refusal

    def lost(
        self, address: str, unsent: Iterable[ClientRequest] = (), *, used: bool = True
    ) -> None:
        """A connection broke, or could not be made. Its requests go elsewhere where that is safe.

        `unsent` are the messages that never left. `used=False` means that nothing ever did.
        """
        self._routes.lost(address, self.now)
        self._clocks.forget(address)
        self._send_elsewhere(address)
        never = {getattr(message, "rid", 0) for message in (*unsent, *self._out.pop(address, ()))}
        never.update(self._undated)
        for call in self._earlier.values():
            if call.rival is not None and call.rival.address == address:
                call.rival = None
        for rid, call in list(self._pending.items()):
            if call.address == address:
                self._forget_attempt(rid)
                call.lost = True
                if call.pinned and (others := self._routes.not_avoided(self.now)):
                    # The node may have moved, and nobody else will answer this request to say so.
                    self._follow(self._rng.choice(others))
                self._retry_or_end(
                    call,
                    f"the connection to {self._named(address)} broke",
                    maybe_applied=used and rid not in never,
                )

    def tick(self) -> None:
        """Let time pass: resume what was paused, and end what is overdue."""
        now = self.now
        self._clocks.polls(now)
        if self.ring is None:
            # A greeting is lost where nobody listens yet, and that node may be starting.
            for address in sorted(self._routes.avoided.keys() - self._routes.greeted.keys()):
                self._knock(address)
        for address in self._routes.forgive(now) if self._routes.slow else ():
            self._knock(address)
        if self._paused:
            for call in self._paused.take_due(now):
                self._send_again(call)
        if self._throttles:
            self._release()
        if self._earlier:
            self._earlier = {r: call for r, call in self._earlier.items() if call.outcome is None}
        for ask in chain.from_iterable(self._out.values()):
            # It leaves only now, so its node has not been silent.
            if ask.rid in self._pending:
                self._pending[ask.rid].sent_at = now
        for rid, call in list(self._pending.items()):
            if call.deadline + call.grace <= now:
                self._forget_attempt(rid)
                self._routes.silent(call.address, now)
                self._end_unanswered(call, f"{self._named(call.address)} did not answer in time")
            elif now - call.sent_at > max(
                PATIENCE_S_MIN, (call.deadline - call.sent_at) * config.PATIENCE
            ):
                self._lose_patience(rid, call)
        for address in dict.fromkeys(call.address for call in self._undated.values()):
            self.ask_time(address)  # the question or its answer may be lost
        if self._unnamed:
            self._unnamed = [call for call in self._unnamed if call.outcome is None]

    def _lose_patience(self, rid: int, call: Call) -> None:
        """A node is silent, perhaps paused. Ask the next one where that is safe, while there is
        time.
        """
        call.sent_at = self.now
        ask = call.ask
        sent = rid not in self._undated
        safe = isinstance(ask, Get | Put | Transact) and retries.may_repeat(ask, maybe_applied=sent)
        if call.pinned or not safe:
            return
        self._routes.silent(call.address, self.now)
        self._send_elsewhere(call.address)
        self._ask_another(call, sent=sent)

    def _retry_or_end(self, call: Call, why: str, *, maybe_applied: bool) -> None:
        """A request got no answer from its node, and no other one will come from there."""
        if call.rival is not None and not call.rival.refused:
            self._return_to_rival(call, maybe_applied=maybe_applied, hedge_at=self.now)
            return
        call.rival = None
        repeated = retries.may_have_been_applied(call.ask)
        if self.now < call.deadline and retries.may_repeat(call.ask, maybe_applied=maybe_applied):
            if self._try_next(call, maybe_applied=maybe_applied):
                return
            traceless = isinstance(call.ask, Get) or not (maybe_applied or repeated)
            if traceless and call.refused is None and not call.pinned and self.ring is not None:
                # Every node was tried. Nodes that restart are back in a moment, and there is time.
                call.tried = ()
                self._paused.back_off(call, self.now, self._rng)
                return
        if maybe_applied or repeated or self.ring is None:
            self._end_unanswered(call, why)
        else:
            self._end(
                call, call.refused or retries.unreachable(call.pinned and self._named(call.pinned))
            )

    def _named(self, address: str) -> str:
        """How people know a node: by its name, if the ring has it, and its address."""
        members = () if self.ring is None else self.ring.members
        name = next((member.id for member in members if member.address == address), "")
        return f"{name} ({address})" if name else address

    def _end_unanswered(self, call: Call, why: str) -> None:
        self._end(call, retries.unanswered(call.ask, why, connected=self.ring is not None))

    def abandon(self, why: str) -> None:
        """End every request at once, because nobody will hear the answers."""
        held = [call for throttle in self._throttles.values() for call in throttle.held]
        calls = [*self._pending.values(), *(call for _, call in self._paused), *held]
        self._pending.clear()
        self._earlier.clear()
        self._undated.clear()
        self._unnamed.clear()
        self._paused.clear()
        self._throttles.clear()
        for call in calls:
            self._end_unanswered(call, why)

    # ---- two nodes at once -----------------------------------------------------------------

    def hedge(self) -> None:
        """Ask a second node where the first is late. To be called at `hedges.due_at`, after the answers
        that have arrived were received.
        """
        now, hedges = self.now, self.hedges
        for rid, call in list(self._pending.items()):
            if call.hedge_at > now or rid not in self._pending:
                continue
            sent = rid not in self._undated
            delay_s = hedges.delays[type(call.ask)].ms / 1000
            if not self._may_hedge(call, sent=sent):
                call.hedge_at = inf
            elif now < call.sent_at + delay_s:
                call.hedge_at = call.sent_at + delay_s
            elif hedges.grants(call, now):
                self._ask_another(call, sent=sent)
            else:
                call.hedge_at = now + delay_s
        hedges.due_at = min([call.hedge_at for call in self._pending.values()], default=inf)

    def _may_hedge(self, call: Call, *, sent: bool) -> bool:
        others = [each for each in self._routes.open_to(call, self.now) if each != call.address]
        if not others or call.rival or self.now >= call.deadline:
            return False
        return not sent or self.hedges.is_safe(call, others[0], met=self.knows_time(others[0]))

    def _ask_another(self, call: Call, *, sent: bool) -> None:
        """Send a request to the next node, and go on listening for the present one."""
        attempt = Attempt(call.ask, call.address)
        if not self._try_next(call, maybe_applied=sent):
            return
        self._forget_attempt(attempt.ask.rid)
        if sent:
            call.rival = attempt
            self._earlier[attempt.ask.rid] = call
        else:
            self._routes.overtaken(attempt.address, self.now)

    def _earlier_failed(self, address: str, failed: Failed) -> None:
        call = self._earlier.pop(failed.rid, None)
        if call is not None and call.rival is not None and call.rival.ask.rid == failed.rid:
            traceless = self.hedges.left_no_trace(address, failed)
            call.rival = call.rival._replace(refused=True) if traceless else None

    def _hedge_failed(self, address: str, call: Call, failed: Failed) -> None:
        rival = call.rival
        assert rival is not None
        traceless = self.hedges.left_no_trace(address, failed)
        verdict = failed.error in VERDICTS
        if verdict and not rival.refused:
            self._routes.overtaken(rival.address, self.now)
        if not rival.refused and not (verdict and not failed.maybe_applied):
            hedge_at = inf if verdict or failed.error == Error.OVERLOADED else self.now
            return self._return_to_rival(call, maybe_applied=not traceless, hedge_at=hedge_at)
        if rival.refused and traceless and not retries.may_have_been_applied(rival.ask):
            call.ask = rival.ask
            failed = msgspec.structs.replace(failed, maybe_applied=False)
        call.rival = None
        return self._retry_or_fail(address, call, failed)

    def _return_to_rival(self, call: Call, *, maybe_applied: bool, hedge_at: float) -> None:
        """The later of two attempts is over: wait for the earlier one, as if it were the only one."""
        assert call.rival is not None
        call.tried = (*call.tried, call.address)
        call.ask, call.address, _ = call.rival
        call.rival = None
        if maybe_applied and type(call.ask) is Put:
            call.ask = msgspec.structs.replace(call.ask, retry=True)
            call.judged_all = False
        self._earlier.pop(call.ask.rid, None)
        self._pending[call.ask.rid] = call
        call.hedge_at = hedge_at
        self.hedges.due_at = min(self.hedges.due_at, hedge_at)

    # ---- trying again ----------------------------------------------------------------------

    def _try_next(self, call: Call, *, maybe_applied: bool) -> bool:
        """Send a request to the next node worth trying. False if there is none."""
        if call.pinned:
            return False
        call.tried = (*call.tried, call.address)
        if not self._routes.open_to(call, self.now):
            return False
        if isinstance(call.ask, Put) and maybe_applied:
            call.ask = msgspec.structs.replace(call.ask, retry=True)
        self._send_again(call)
        return True

    def _send_again(self, call: Call, *, released: bool = False) -> None:
        """Start a request once more, under a new id, unless an earlier attempt was answered."""
        if call.outcome is not None:
            return
        self.retried[len(call.tried) > 1] += bool(call.tried)
        if self.now < self._clocks.date.expires_at:
            naming.correct_name(call, self.now, self._clocks.wall_ms(self.now))
            naming.renumber(call, self._clocks.wall_ms(self.now))
        call.ask = msgspec.structs.replace(call.ask, rid=self.next_rid())
        self.start(call, released=released)

    # ---- nodes with too much to do ---------------------------------------------------------

    def _hold_back(self, address: str, call: Call) -> bool:
        """Keep a request until its node has answered others. False if it may leave at once."""
        if not _speaks_for_others(call.ask):
            return False
        if address not in self._throttles and len(self._pending) < BURST:
            return False
        self._throttle(address).held.append(call)
        return True

    def _throttle(self, address: str, ended: int = 0) -> Throttle:
        """The throttle of a node. A new one has room for as many requests as are in flight there,
        and for those that have `ended` just now.
        """
        throttle = self._throttles.get(address)
        if throttle is None:
            in_flight = ended + sum(call.address == address for call in self._pending.values())
            throttle = self._throttles[address] = Throttle(in_flight, self._rng)
        return throttle

    def _send_elsewhere(self, address: str) -> None:
        """Do not wait for this node: the requests kept back for it go to the next one."""
        throttle = self._throttles.pop(address, None)
        for call in throttle.held if throttle is not None else ():
            self._send_again(call)

    def _release(self) -> None:
        """Send what nodes may have room for, and end what has waited until its deadline."""
        self._release_at = self.now + RELEASE_S
        in_flight = Counter(call.address for call in self._pending.values())
        for address, call, has_room in self._throttles.release(in_flight, self.now):
            if has_room:
                self._send_again(call, released=True)
                continue
            repeated = retries.may_have_been_applied(call.ask)
            why = f"{self._named(address)} has more requests than it can answer in time"
            kind = Indeterminate if repeated else Overloaded
            self._end(call, kind(why, "kvctl status", maybe_applied=repeated))


def _speaks_for_others(ask: ClientRequest) -> bool:
    """Whether `Overloaded` in answer to this request means that the node has too much to do.

    In mode `strong` it may mean one key alone, for which many writes wait in line.
    """
    return isinstance(ask, Get | Put) and ask.mode != STRONG
