"""Strict serializability of Redis commands and transactions, as a model for `search.py`.

Promises: the order respects the order within a packet. A refused transaction is nowhere in it.
Never: takes a failed shortcut for a violation.

Values that begin nothing that was read differ only by their lengths, so unknown appends are not tried
in every order. If a history only appends, its last read gives the order of the writes to each key
(Kingsbury and Alvaro 2020), so such a value ends a prefix at once.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import suppress

from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.redis import NO_NUMBER, SECOND
from kvnode.sim.judge.search import FOREVER, STEPS_MAX, Interval, Model, Search, TooMuch
from kvnode.sim.judge.transactions import READS, Store, Transaction, expired, is_number, replay

LIKELY_WITHIN = 2 * SECOND
"""An unknown transaction seldom takes effect later than this after its client has stopped waiting."""


def unserializable(history: Sequence[Transaction], most: int = STEPS_MAX) -> Transaction | None:
    """The answered transaction that no order gets past; None if the history is strictly
    serializable. Raises `TooMuch`.

    The first searches leave out what unknown transactions seldom do. An order that they find is an order.
    """
    history = [transaction for transaction in history if transaction.possible]
    model = RedisModel(history)
    answered = _selected(history, lambda t: t.fate is Fate.OK)
    evident = _selected(history, lambda t: t.fate is Fate.OK or model.is_read(t))
    likely = _selected(history, lambda t: not model.is_unread_append(t))
    for some, within, steps in (
        (answered, FOREVER, most // 100),
        (evident, FOREVER, most // 100),
        (likely, LIKELY_WITHIN, most // 20),
        (history, LIKELY_WITHIN, most // 5),
        (likely, FOREVER, most // 10),
    ):
        with suppress(TooMuch):
            if Search(model.intervals(some, within), model, steps).unexplained() is None:
                return None
    return Search(model.intervals(history, FOREVER), model, most).unexplained()


def _selected(
    history: Sequence[Transaction], is_wanted: Callable[[Transaction], bool]
) -> list[Transaction]:
    """The wanted transactions, and those that they require."""
    selected: set[Transaction] = set()
    each: Transaction | None
    for each in filter(is_wanted, history):
        while each is not None and each not in selected:
            selected.add(each)
            each = each.requires
    return [transaction for transaction in history if transaction in selected]


class RedisModel(Model[Transaction, Store]):
    """The small Redis of `transactions.py`, as far as the replies of one history show it."""

    def __init__(self, history: Sequence[Transaction]) -> None:
        self.initial = {}
        self._read = sorted({*_values_in([[t.told, *t.watched.values()] for t in history])})
        self._counts = any(words[0].startswith(b"INCR") for t in history for words in t.commands)
        self._final = _final_values(history)

    def intervals(self, history: Sequence[Transaction], within: int) -> list[Interval[Transaction]]:
        """`within` is for how long after its end an unknown transaction may take effect."""
        intervals = {
            t: Interval(op=t, invoked=t.invoked, ended=t.ended, answered=t.fate is Fate.OK)
            for t in history
        }
        for transaction, interval in intervals.items():
            interval.writes = transaction.writes and not _has_changed_nothing(transaction)
            if transaction.requires:
                interval.requires = intervals[transaction.requires]
            if not interval.answered and transaction.lingers:
                interval.ended += within
                interval.signature = self._signature(transaction)
        return list(intervals.values())

    def apply(self, op: Transaction, state: Store) -> Store | None:
        after = replay(op, state)
        for key, final in self._final.items():
            if after and key in after and not final.startswith(after[key].data):
                return None
        return after

    def expiries(self, state: Store, now: int) -> Iterator[Store]:
        return (expired(state, key) for key, value in state.items() if value.ends[0] <= now)

    def fingerprint(self, state: Store) -> Hashable:
        return frozenset(
            (key, self._visible(value.data), value.ends, value.due) for key, value in state.items()
        )

    def is_read(self, transaction: Transaction) -> bool:
        """Whether a reply may show something that it writes."""
        return any(not self._is_unread(arg) for words in transaction.commands for arg in words[2:])

    def is_unread_append(self, transaction: Transaction) -> bool:
        """Whether it has an unknown outcome, and only appends what no reply shows."""
        return transaction.fate is Fate.UNKNOWN and all(
            words[0] == b"APPEND" and self._is_unread(words[2]) for words in transaction.commands
        )

    def _visible(self, data: bytes) -> bytes | int:
        at = bisect_left(self._read, data)
        begins_a_read = at < len(self._read) and self._read[at].startswith(data)
        return data if begins_a_read or (self._counts and is_number(data)) else len(data)

    def _is_unread(self, part: bytes) -> bool:
        return not (self._counts and is_number(part)) and not any(part in d for d in self._read)

    def _signature(self, transaction: Transaction) -> Hashable:
        commands: list[Hashable] = []
        for name, key, *args in transaction.commands:
            if name in (b"SET", b"APPEND") and self._is_unread(args[0]):
                commands.append((name, key, len(args[0]), *args[1:]))
            else:
                commands.append((name, key, *args))
        return tuple(commands), tuple(transaction.watched.items()), transaction.ends


def _has_changed_nothing(transaction: Transaction) -> bool:
    """Whether the value of its key has stopped each of its writes. It then takes its place as a read."""
    if not isinstance(transaction.told, list) or len(transaction.told) != len(transaction.commands):
        return False
    return all(
        words[0] in READS or reply == NO_NUMBER or (words[3:4] == (b"NX",) and reply is None)
        for words, reply in zip(transaction.commands, transaction.told, strict=True)
    )


def _final_values(history: Sequence[Transaction]) -> dict[bytes, bytes]:
    """What an MGET has found that began after all else, if the only writes are appends."""
    if not history or any(w[0] not in (*READS, b"APPEND") for t in history for w in t.commands):
        return {}
    *earlier, last = history
    match last.commands, last.told:
        case [(b"MGET", *keys)], [list(values)] if all(t.ended < last.invoked for t in earlier):
            return {
                k: v if isinstance(v, bytes) else b"" for k, v in zip(keys, values, strict=True)
            }
    return {}


def _values_in(reply: object) -> Iterator[bytes]:
    if isinstance(reply, bytes):
        yield reply
    elif isinstance(reply, list):
        for part in reply:
            yield from _values_in(part)
