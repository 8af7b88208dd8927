"""Strict serializability by search: is there one order of all transactions that explains each reply?

Promises: the order respects real time, and the order within a packet. A refused transaction is
nowhere in it. One with an unknown outcome is anywhere after it began, whole, or nowhere. Never: says
that there is no order before it has tried them all.

The search is depth-first and remembers where it has been (Wing and Gong 1993, Lowe 2017). It takes
any commands, but only short histories. Of two ways to one state, the one that has used only some of
the other's unknown transactions can do all that the other can, so only that one is followed. Values that begin
nothing that was read differ only by their lengths, so unknown appends are not tried in every order.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.linear import TooMuch
from kvnode.sim.judge.transactions import Store, Transaction, expired, replay

STEPS_MAX = 10_000_000
"""Steps of one search. A history that needs more is not judged."""


class State(NamedTuple):
    """A prefix of an order. Sets of transactions are bits."""

    answered: int
    unknown: int
    store: Store


def unserializable(history: Sequence[Transaction], most: int = STEPS_MAX) -> Transaction | None:
    """The answered transaction that no order gets past; None if the history is strictly
    serializable. Raises `TooMuch`.
    """
    likely = _without_unread_appends(history)
    if len(likely) < len(history):
        with suppress(TooMuch):
            if Search(likely, most // 10).run() is None:
                return None
    return Search(history, most).run()


def _without_unread_appends(history: Sequence[Transaction]) -> list[Transaction]:
    """Leave out each append of unknown outcome that no reply shows. It may be nowhere, so an order of
    the rest is an order of all. A stopping node leaves many of them.
    """
    read = [data for transaction in history for data in _values_in(transaction.told)]
    required = {transaction.requires for transaction in history}

    def is_unread(transaction: Transaction) -> bool:
        return all(
            words[0] == b"APPEND" and not any(words[2] in data for data in read)
            for words in transaction.commands
        )

    return [t for t in history if t.fate is not Fate.UNKNOWN or t in required or not is_unread(t)]


class Search:
    """One search through the transactions on a group of keys."""

    def __init__(self, history: Sequence[Transaction], most: int) -> None:
        self._all = sorted((t for t in history if t.possible), key=lambda t: t.ended)
        self._bits = {transaction: 1 << i for i, transaction in enumerate(self._all)}
        self._answered = [(t, bit) for t, bit in self._bits.items() if t.fate is Fate.OK]
        self._unknown = [(t, bit) for t, bit in self._bits.items() if t.fate is not Fate.OK]
        self._requires = {t: self._bits[t.requires] if t.requires else 0 for t in self._all}
        self._required = sum({*self._requires.values()})
        self._after = {
            bit: sum(later for other, later in self._bits.items() if other.invoked > t.ended)
            for t, bit in self._unknown
            if not t.lingers
        }
        """An unknown transaction that does not linger -> those that it cannot follow."""
        self._seen: dict[tuple[int, int, frozenset[object]], list[int]] = {}
        self._left = most
        read = [data for t in self._all for data in _values_in([t.told, *t.watched.values()])]
        self._prefixes = {data[:end] for data in read for end in range(len(data) + 1)}
        self._adds = any(words[0] == b"INCRBY" for t in self._all for words in t.commands)

    def run(self) -> Transaction | None:
        """See `unserializable`."""
        # For each answered transaction, the states in which it is the first that is missing. The
        # most advanced state goes first, and among equals the one that was found first.
        waiting: list[deque[State]] = [deque() for _ in self._answered]
        at = furthest = 0
        if not waiting:
            return None
        waiting[0].append(State(0, 0, {}))
        while at >= 0:
            if not waiting[at]:
                at -= 1
                continue
            first = at
            for state in filter(self._is_new, self._steps(waiting[at].popleft(), at)):
                place = first
                while place < len(waiting) and state.answered & self._answered[place][1]:
                    place += 1
                if place == len(waiting):
                    return None
                waiting[place].append(state)
                at = max(at, place)
            furthest = max(furthest, at)
        return self._answered[furthest][0]

    def _steps(self, state: State, first: int) -> Iterator[State]:
        """The states that one more transaction, or one expiry, leads to."""
        answered, unknown, store = state
        horizon, done = self._answered[first][0].ended, answered | unknown
        steps = []
        closed = closing = 0
        for bit, later in self._after.items():
            if later & done:
                closed |= bit
            elif not bit & done:
                closing |= later
        for transaction, bit in (*self._answered[first:], *self._unknown):
            if bit & done or transaction.invoked > horizon or self._requires[transaction] & ~done:
                continue
            if bit & closed:
                continue
            self._left -= 1
            if (after := replay(transaction, store)) is None:
                continue
            if transaction.fate is not Fate.OK:
                steps.append(State(answered, unknown | bit, after))
            elif transaction.writes or bit & closing:
                steps.append(State(answered | bit, unknown, after))
            else:
                yield State(answered | bit, unknown, store)  # a read that fits loses nothing
                return
        yield from steps
        for key, value in store.items():
            if value.expires and value.earliest <= horizon:
                yield State(answered, unknown, expired(store, key))

    def _is_new(self, state: State) -> bool:
        """Whether no known way to this state can do all that this one can."""
        # To have used an unknown transaction is no loss if another one requires it.
        place = state.answered, state.unknown & self._required, self._observable(state.store)
        ways = self._seen.setdefault(place, [])
        self._left -= len(ways) // 16
        if self._left < 0:
            raise TooMuch
        if any(way & state.unknown == way for way in ways):
            return False
        ways.append(state.unknown)
        return True

    def _observable(self, store: Store) -> frozenset[object]:
        """All of a store that the replies of this history can depend on."""
        return frozenset(
            (key, data if self._adds or data in self._prefixes else len(data), expires, earliest)
            for key, (data, expires, earliest) in store.items()
        )


def _values_in(reply: object) -> Iterator[bytes]:
    if isinstance(reply, bytes):
        yield reply
    elif isinstance(reply, list):
        for part in reply:
            yield from _values_in(part)
