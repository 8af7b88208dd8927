"""Requests that wait for others: for a transaction's intent, or for another node's round.

Promises: nobody waits for ever. An intent that stays too long is settled, and another node's round
is waited for `YIELD_MS` at most. Never: decides anything that safety rests on.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
from itertools import repeat
from math import inf

from kvnode import config
from kvnode.core.registers.intents import intent_of
from kvnode.core.registers.round import ITSELF, Round, refuse
from kvnode.core.state.local import Local
from kvnode.protocol import causes
from kvnode.protocol.consensus import WantRegister
from kvnode.protocol.messages import Get, Put
from kvnode.protocol.transactions import HOLD, INTENT_WRITES, SWAP, URGENT
from kvnode.protocol.types import Intent, Millis, NodeId, Time, WallMillis

Settle = Callable[[bytes, Intent, bool], None]
"""Ends the transaction that has locked a key; if so told, also one that is making progress."""


def rank_of(ask: Get | Put, wall: WallMillis) -> Time:
    """The place of a request among those that want one key: the lowest goes first.

    A hold is as old as its transaction. What ends an intent lets all others go on, and waits for none.
    The write of a batch of scripts names its own rank.
    """
    if not isinstance(ask, Put) or not ask.function:
        return wall << 16
    if ask.number and not ask.author and ask.function in (SWAP, b"EXISTS"):
        return ask.number
    intent = intent_of(ask) if ask.function in INTENT_WRITES else None
    if intent is None:
        return wall << 16
    return intent.began if ask.function == HOLD else URGENT


class Waiters:
    """The rounds that have met an intent, by key and in their order."""

    def __init__(self) -> None:
        self._rounds: dict[bytes, list[Round]] = {}
        """Invariant: no list is empty, and `count` is the sum of their lengths."""
        self.count = 0

    def park(self, one: Round, intent: Intent, now: Millis, wall: WallMillis) -> None:
        """Let a round wait. Its patience with one intent does not begin anew when it is woken."""
        if one.met is None or one.met.id != intent.id or one.settles_at <= now:
            # Half of its time at most: with a short timeout it would never get past a dead node's.
            one.settles_at = now + min(_patience(one, intent, wall), (one.deadline - now) / 2)
        one.met = intent
        self._rounds.setdefault(one.ask.key, []).append(one)
        self.count += 1

    def take(self, key: bytes) -> list[Round]:
        """Remove and return those that wait for this key, the oldest first."""
        rounds = self._rounds.pop(key, [])
        if rounds:
            rounds.sort(key=lambda one: one.began)
        self.count -= len(rounds)
        return rounds

    def on_tick(self, local: Local, settle: Settle) -> None:
        """Refuse the rounds that are overdue, and have the intents settled that stay too long.

        A restore refuses all of them: once it has dropped the write ids, their outcome is unknown.
        """
        restoring = local.standing.restoring
        cause = causes.RESTORE_UNFINISHED if restoring else causes.KEY_LOCKED
        for one in self.overdue(inf if restoring else local.now):
            if one.client != ITSELF:
                refuse(local, one.client, one.ask, cause())
        for key, intent in self.impatient(local.now).items():
            settle(key, intent, any(_wounds(one, intent) for one in self._rounds.get(key, ())))

    def overdue(self, now: Millis) -> list[Round]:
        """Remove and return those that have waited until their deadline."""
        late = [one for one in self.all if one.deadline <= now]
        for key in dict.fromkeys(one.ask.key for one in late):
            if rest := [one for one in self._rounds.pop(key) if one.deadline > now]:
                self._rounds[key] = rest
        self.count -= len(late)
        return late

    def impatient(self, now: Millis) -> dict[bytes, Intent]:
        """The intents that are to be settled now, by key."""
        return {one.ask.key: one.met for one in self.all if one.met and one.settles_at <= now}

    @property
    def all(self) -> list[Round]:
        """Every round that waits."""
        return [one for rounds in self._rounds.values() for one in rounds]

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert all(self._rounds.values()), "a key is waited for by nobody"
        assert self.count == len(self.all), f"{len(self.all)} wait, and {self.count} are counted"


def _patience(one: Round, intent: Intent, wall: WallMillis) -> Millis:
    """How long a round waits before it settles an intent.

    Wound-wait: transactions that hold keys can wait for each other in a circle, and each circle has an
    older one that waits for a younger one. That one does not wait for long.
    """
    if intent.confirmed:  # no release follows once a round has carried it on
        return 0
    if intent.staged:
        return min(max(intent.until - wall, config.STAGED_WAIT_MS), config.INTENT_WAIT_MS)
    if _wounds(one, intent) and not intent.committed:
        return config.INTENT_WAIT_MS_MIN
    return min(max(intent.until - wall, config.INTENT_WAIT_MS_MIN), config.INTENT_WAIT_MS_MAX)


def _wounds(one: Round, intent: Intent) -> bool:
    """Whether a round is of an older transaction that holds keys, or takes a forwarded one back."""
    own = intent_of(one.ask) if isinstance(one.ask, Put) else None
    if own is None or own.began > intent.began:
        return False
    return own.first != one.ask.key or own.began == URGENT


class OpenPrepares:
    """Rounds of other nodes that have asked this node for a promise, and not brought their value yet.

    A proposer waits for those whose requests are older than its own. Otherwise the node that writes a
    key most often would keep the others out until their deadlines. One that waits tells the other owners
    its rank, so that only the oldest goes on when the value comes.
    """

    def __init__(self, local: Local) -> None:
        self._local = local
        self._rounds: dict[NodeId, dict[bytes, tuple[Time, Millis]]] = {}
        """Node -> key -> when its request began, and when it asked last."""
        self.yielding: dict[bytes, list[Round]] = {}
        """This node's rounds that wait for one of those, until an Accept of their key or the next tick."""

    def park(self, one: Round) -> None:
        """Let a round wait."""
        local = self._local
        if one.yields % config.YIELDS_UNTOLD == 0:
            for node in local.routes.other_owners(one.partition):
                local.outbox.send(node, WantRegister(one.ask.key, one.began))
        one.yields += 1
        one.awaited = True
        self.yielding.setdefault(one.ask.key, []).append(one)

    def waited_for(self, keys: Container[bytes]) -> list[bytes]:
        """Those of these keys for which a round waits."""
        return [key for key in self.yielding if key in keys] if self.yielding else []

    def awaited(self, locked: Container[bytes], keys: Iterable[bytes]) -> list[bytes]:
        """Those of these keys that are `locked`, and for which a round of any node waits."""
        if not (self.yielding or self._rounds):
            return []
        waiting: list[Container[bytes]] = [self.yielding, *self._rounds.values()]
        return [key for key in keys if key in locked and any(key in each for each in waiting)]

    def on_want(self, sender: NodeId, want: WantRegister) -> None:
        """Another node's round waits."""
        self.note(sender, (want.key,), (want.rank,))

    def on_prepare(self, sender: NodeId, keys: list[bytes], ranks: Iterable[Time]) -> None:
        """Note another node's rounds. One that is no owner has not heard yet who waits here."""
        self.note(sender, keys, ranks)
        if self.yielding:
            local = self._local
            for key in self.waited_for(set(keys)):
                first = self.yielding[key][0]
                if sender not in local.routes.owners[first.partition]:
                    local.outbox.send(sender, WantRegister(key, first.began))

    def note(self, node: NodeId, keys: Iterable[bytes], ranks: Iterable[Time]) -> None:
        """Another node has asked for promises. Where it is outbid, it will ask again."""
        asked = zip(ranks, repeat(self._local.now))
        self._rounds.setdefault(node, {}).update(zip(keys, asked, strict=True))

    def close(self, node: NodeId, keys: Iterable[bytes]) -> None:
        """That node's rounds of these keys need not be waited for."""
        if rounds := self._rounds.get(node):
            for key in keys:
                rounds.pop(key, None)

    def older(self, key: bytes, began: Time) -> bool:
        """Whether a round of this key is under way whose request began earlier."""
        for rounds in self._rounds.values():
            if key in rounds:
                theirs, asked = rounds[key]
                if theirs < began and asked > self._local.now - config.YIELD_MS:
                    return True
        return False

    def any_older(self, keys: Iterable[bytes], began: Time) -> bool:
        """The same for several keys."""
        return any(self._rounds.values()) and any(self.older(key, began) for key in keys)

    def on_tick(self, now: Millis) -> None:
        """Forget the rounds that were given up."""
        for node, rounds in list(self._rounds.items()):
            if node in self._local.peers.avoided:
                rounds.clear()
            self.close(
                node, [key for key, (_, at) in rounds.items() if now - at >= config.YIELD_MS]
            )
            if not rounds:
                del self._rounds[node]

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self._local.me not in self._rounds, "this node would wait for its own rounds"
