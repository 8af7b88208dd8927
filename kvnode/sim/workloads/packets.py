"""Packets of transactions: what Redis clients send to groups of three keys, and when.

Promises: no packet uses keys of two groups, so each group is judged by itself. Never: depends on
what happens in the run: that is for `transactions.py`.

Packets come in bursts on one group, so that they meet. A new group begins with missing keys.

    bank    transfers between accounts that begin at 0, and snapshots of all balances
    list    APPEND and GET; each item is appended once
    name    values that are set, renamed, copied and deleted, and that expire
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import count
from random import Random

from kvnode.sim.cases.case import Load, PlannedFault, PlannedOp, packet_op
from kvnode.sim.judge.redis import Words

BANK, LIST, NAME = b"bank", b"list", b"name"
MULTI, EXEC, WATCH = (b"MULTI",), (b"EXEC",), b"WATCH"
BURST = 16
"""Packets of one burst."""
BURST_MS = (40, 150, 400)
"""How long a burst may take."""
STRIKES = {"pause": 6, "reorder": 2, "delay": 1, "kill": 1}
"""Kind of fault -> its weight among those that strike a node in the middle of a transaction."""
LATE_FRAMES = (0, 0, 10, 25)
"""Per cent of all frames that others overtake, for a whole run."""
STRIKE_EACH = 4
"""One packet in so many that uses several keys is struck."""

Packet = list[Words]


def keys_of(group: bytes) -> list[bytes]:
    """The keys of a group."""
    return [group + b":" + letter for letter in (b"a", b"b", b"c")]


def plan_transactions(rng: Random, load: Load, lasts_ms: int) -> tuple[PlannedOp, ...]:
    """The packets of a run, ordered by time. The rate of the load counts packets."""
    planned: list[tuple[int, bytes, Packet]] = []
    items = (b"%d;" % number for number in count())
    group = b""
    for burst, begins in enumerate(range(0, lasts_ms, max(1, BURST * 1000 // load.rate))):
        if not group or rng.randrange(3):
            group = rng.choice((BANK, LIST, LIST, NAME, NAME)) + b"%d" % burst
        draw, takes_ms = PACKETS[group[:4]], rng.choice(BURST_MS)
        for _ in range(BURST):
            packet = draw(rng, rng.sample(keys_of(group), 3), items)
            planned.append((begins + rng.randrange(takes_ms), group, packet))
    return tuple(
        packet_op(rng, at_ms, f"c{number}", group, *packet)
        for number, (at_ms, group, packet) in enumerate(sorted(planned))
        if at_ms < lasts_ms
    )


def plan_strikes(rng: Random, ops: tuple[PlannedOp, ...], nodes: int) -> list[PlannedFault]:
    """Faults for the nodes that take transactions, a few round trips after these arrive. In some runs
    a few of all frames are late, too: then one step of a protocol can fall behind several of another.
    """
    names = tuple(f"n{number}" for number in range(1, nodes + 1))
    lasts_ms, late = max((op.at_ms for op in ops), default=0) + 500, rng.choice(LATE_FRAMES)
    reorder = PlannedFault(at_ms=0, lasts_ms=lasts_ms, kind="reorder", nodes=names, amount=late)
    kinds = ["pause", *rng.sample(list(STRIKES), rng.randint(0, len(STRIKES)))]
    return [reorder] * bool(late) + [
        PlannedFault(
            at_ms=op.at_ms + rng.randint(1, rng.choice((25, 25, 80))),
            lasts_ms=rng.choice((10, 30, 30, 60, 60, 100, 100, 250, 700)),
            kind=rng.choices(kinds, [STRIKES[kind] for kind in kinds])[0],
            nodes=(names[op.via % nodes],),
            amount=50,
        )
        for op in ops
        if (len(op.commands) > 1 or len(op.commands[0]) > 2) and not rng.randrange(STRIKE_EACH)
    ]


def _watching(keys: list[bytes], commands: Packet) -> Packet:
    """Optimistic locking. The client sends MULTI once it has the reply to MGET."""
    return [(WATCH, *keys), (b"MGET", *keys), MULTI, *commands, EXEC]


def _read(rng: Random, keys: list[bytes]) -> Packet:
    gets: Packet = [(b"GET", key) for key in keys]
    return rng.choice((gets[:1], gets[:1], gets, [(b"MGET", *keys)], [MULTI, *gets, EXEC]))


def _bank(rng: Random, keys: list[bytes], _: Iterator[bytes]) -> Packet:
    amount = rng.randint(1, 999)
    transfer: Packet = [
        (b"INCRBY", keys[0], b"%d" % -amount),
        (b"INCRBY", keys[1], b"%d" % amount),
    ]
    return rng.choice(([MULTI, *transfer, EXEC], _watching(keys[:2], transfer), _read(rng, keys)))


def _list(rng: Random, keys: list[bytes], items: Iterator[bytes]) -> Packet:
    def command(key: bytes) -> Words:
        return (b"APPEND", key, next(items)) if rng.randrange(5) < 3 else (b"GET", key)

    return _mixed(rng, keys, command, lambda key: (b"APPEND", key, next(items)))


def _name(rng: Random, keys: list[bytes], items: Iterator[bytes]) -> Packet:
    def write(key: bytes) -> Words:
        item = next(items)
        return rng.choice(
            (
                (b"SET", key, item),
                (b"SET", key, item),
                (b"SET", key, item, b"PX", rng.choice((b"10", b"60"))),
                (b"APPEND", key, item),
                (b"DEL", key),
                (b"GETDEL", key),
            )
        )

    if rng.randrange(3):
        return _mixed(rng, keys, lambda key: rng.choice((write(key), (b"GET", key))), write)
    some = keys[: rng.randint(2, 3)]
    pairs = [word for key in some for word in (key, next(items))]
    commands: tuple[Words, ...] = (
        (b"MSET", *pairs),
        (b"MSET", *pairs),
        (b"MSETNX", *pairs),
        (b"DEL", *some),
        (b"EXISTS", *some),
        (b"RENAME", *keys[:2]),
        (b"RENAME", *keys[:2]),
        (b"RENAMENX", *keys[:2]),
        (b"COPY", *keys[:2], *rng.choice(((), (b"REPLACE",)))),
    )
    return [rng.choice(commands)]


def _mixed(
    rng: Random,
    keys: list[bytes],
    command: Callable[[bytes], Words],
    write: Callable[[bytes], Words],
) -> Packet:
    """A packet of any form, from ways to draw a command and a write of one key."""
    a, b, c = keys
    some = [command(rng.choice(keys)) for _ in range(rng.randint(2, 4))]
    forms: tuple[Packet, ...] = (
        [write(a)],
        [write(a), (b"GET", b)],
        some,
        [MULTI, *some, EXEC],
        [MULTI, write(a), write(b), EXEC],
        [MULTI, write(a), write(b), EXEC, (b"GET", max(a, b))],
        [MULTI, (b"GET", a), write(b), EXEC],
        [MULTI, (b"GET", a), write(b), write(c), EXEC, command(a)],
        _watching(keys[: rng.randint(1, 2)], [write(b)]),
    )
    return rng.choice(forms) if rng.randrange(4) else _read(rng, keys)


PACKETS: dict[bytes, Callable[[Random, list[bytes], Iterator[bytes]], Packet]] = {
    BANK: _bank,
    LIST: _list,
    NAME: _name,
}
