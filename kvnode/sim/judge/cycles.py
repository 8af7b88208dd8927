"""Strict serializability of list-append histories, by a search for cycles (Kingsbury and Alvaro 2020).

Promises: it takes time near linear in the history, however many outcomes are unknown. Never: passes
an order that it has not replayed, reply for reply.

Transactions only APPEND, GET and MGET. Each appended item ends with `;` and is appended once, so the
longest value that was read of a key is the order of its writes. That gives the edges, and the history
must end with a read of every key.

    ww     the next item of a key is the other's        time   it ended before the other began
    wr     the other read its item                      sent   it was sent first, in one packet
    rw     it did not see the other's item
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from typing import NamedTuple, TypeAlias

from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.transactions import Store, Transaction, replay

END = b";"

Vertex: TypeAlias = Transaction | int
"""A transaction, or a moment at which one ended. Moments keep the edges of time few."""
Edge: TypeAlias = tuple[Vertex, Vertex, str]


class Anomaly(NamedTuple):
    """Why a history is not strictly serializable."""

    text: str
    transactions: tuple[Transaction, ...]


def anomaly(history: Sequence[Transaction]) -> Anomaly | None:
    """The first anomaly of a list-append history; None if it is strictly serializable."""
    writers = {
        (words[1], words[2]): transaction
        for transaction in history
        for words in transaction.commands
        if words[0] == b"APPEND"
    }
    reads = [(t, key, items) for t in history for key, items in _reads(t)]
    longest: dict[bytes, tuple[Transaction, list[bytes]]] = {}
    for reader, key, items in sorted(reads, key=lambda read: -len(read[2])):
        other, order = longest.setdefault(key, (reader, items))
        if items != order[: len(items)]:
            return Anomaly(f"two reads of {key.decode()} show different orders", (reader, other))
    orders: dict[bytes, list[Transaction]] = {}
    for key, (reader, items) in longest.items():
        for item in items:
            writer = writers.get((key, item))
            if writer is None:
                return Anomaly(f"nobody appended {item!r} to {key.decode()}", (reader,))
            if writer.fate is Fate.FAILED:
                return Anomaly("a refused transaction was carried out", (writer, reader))
            orders.setdefault(key, []).append(writer)
    done = dict.fromkeys(t for t in history if t.fate is Fate.OK)
    done |= dict.fromkeys(writer for order in orders.values() for writer in order)
    for later in done:
        if later.requires is not None and later.requires not in done:
            return Anomaly("a command was lost, and a later one was not", (later.requires, later))
    edges = [*_dependencies(orders, reads), *_precedences(list(done))]
    return _replayed(list(done), edges)


def _reads(transaction: Transaction) -> Iterator[tuple[bytes, list[bytes]]]:
    """Each key that a transaction was shown or has watched, with the items in it."""
    if not isinstance(transaction.told, list):
        return
    shown: list[tuple[bytes, object]] = list(transaction.watched.items())
    for words, reply in zip(transaction.commands, transaction.told, strict=False):
        if words[0] != b"APPEND":
            shown += zip(words[1:], reply if isinstance(reply, list) else [reply], strict=False)
    for key, value in shown:
        yield key, _items(value if isinstance(value, bytes) else b"")


def _items(value: bytes) -> list[bytes]:
    return [item + END for item in value.split(END)[:-1]]


def _dependencies(
    orders: dict[bytes, list[Transaction]], reads: list[tuple[Transaction, bytes, list[bytes]]]
) -> Iterator[Edge]:
    for order in orders.values():
        yield from ((earlier, later, "ww") for earlier, later in pairwise(order))
    unknown = {t: None for order in orders.values() for t in order if t.fate is Fate.UNKNOWN}
    watches = [(t, key, _items(data or b"")) for t in unknown for key, data in t.watched.items()]
    for reader, key, items in reads + watches:
        order, seen = orders.get(key, []), len(items)
        yield from ((writer, reader, "wr") for writer in order[:seen][-1:])
        yield from ((reader, writer, "rw") for writer in order[seen : seen + 1])


def _precedences(done: list[Transaction]) -> Iterator[Edge]:
    ends = sorted({t.ended for t in done if t.fate is Fate.OK})
    yield from ((earlier, later, "time") for earlier, later in pairwise(ends))
    for transaction in done:
        if transaction.fate is Fate.OK:
            yield transaction, transaction.ended, "time"
        if place := bisect_left(ends, transaction.invoked):
            yield ends[place - 1], transaction, "time"
        if transaction.requires is not None:
            yield transaction.requires, transaction, "sent"


def _replayed(done: list[Transaction], edges: list[Edge]) -> Anomaly | None:
    """Sort the transactions by their edges, and replay them in that order."""
    graph: TopologicalSorter[Vertex] = TopologicalSorter(dict.fromkeys(done, ()))
    kinds = {(earlier, later): kind for earlier, later, kind in edges if earlier is not later}
    for earlier, later in kinds:
        graph.add(later, earlier)
    try:
        order = [vertex for vertex in graph.static_order() if isinstance(vertex, Transaction)]
    except CycleError as error:
        cycle = [(a, kinds[a, b]) for a, b in pairwise(error.args[1]) if isinstance(a, Transaction)]
        text = f"a cycle, with the edges {', '.join(kind for _, kind in cycle)}"
        return Anomaly(text, tuple(transaction for transaction, _ in cycle))
    store: Store = {}
    for transaction in order:
        after = replay(transaction, store)
        if after is None:
            held = {key: value.data for key, value in store.items()}
            return Anomaly(f"its reply does not fit what was there, {held}", (transaction,))
        store = after
    return None
