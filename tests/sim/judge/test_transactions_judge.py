"""The checker of transactions, on made-up histories: it passes what is right, and nothing else."""

from __future__ import annotations

from itertools import count
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.redis import NO_NUMBER, NO_REPLY, ErrorReply
from kvnode.sim.judge.serial import unserializable
from kvnode.sim.judge.transactions import NO_SUCH_KEY, Store, Transaction, execute, replay
from kvnode.sim.workloads.transactions import judge_transactions

OK = b"OK"
UNSURE, TRYAGAIN = ErrorReply("UNSURE who knows"), ErrorReply("TRYAGAIN nothing was done")


def did(lines: str, told: Any, invoked: int, ended: int, **more: Any) -> Transaction:
    """A transaction of these commands, which commas divide."""
    commands = tuple(tuple(line.encode().split()) for line in lines.split(","))
    return Transaction(
        client="c", commands=commands, told=told, invoked=invoked, ended=ended, **more
    )


def packet(*transactions: Transaction) -> list[Transaction]:
    """Transactions that one connection sent at once."""
    sent = [transactions[0]]
    for transaction in transactions[1:]:
        sent.append(replace(transaction, follows=sent[-1]))
    return sent


def end(a: bytes | None, b: bytes | None) -> Transaction:
    """The last read."""
    return did("MGET a b", [[a, b]], 1_000, 1_001)


BOTH = "APPEND a 1;, APPEND b 2;"
GOOD_LISTS = {
    "a read beside a write comes before or after it": [
        did(BOTH, [2, 2], 0, 9),
        did("MGET a b", [[None, None]], 1, 2),
        did("MGET a b", [[b"1;", b"2;"]], 3, 4),
        end(b"1;", b"2;"),
    ],
    "an unknown outcome may come late": [
        did(BOTH, UNSURE, 0, 1),
        did("GET a", [None], 2, 3),
        end(b"1;", b"2;"),
    ],
    "or never": [did(BOTH, NO_REPLY, 0, 1), end(None, None)],
    "a transaction sees its own writes": [
        did("GET a, APPEND a 1;, GET a", [None, 2, b"1;"], 0, 1),
        end(b"1;", None),
    ],
    "a broken connection leaves a prefix": [
        *packet(did("APPEND a 1;", NO_REPLY, 0, 1), did("APPEND b 2;", NO_REPLY, 0, 1)),
        end(b"1;", None),
    ],
    "a packet goes on after a refusal": [
        *packet(did("APPEND a 1;", TRYAGAIN, 0, 1), did("APPEND b 2;", [2], 0, 1)),
        end(None, b"2;"),
    ],
}
BAD_LISTS = {
    "half of a transaction": [did(BOTH, UNSURE, 0, 1), end(b"1;", None)],
    "an acknowledged write is lost": [did(BOTH, [2, 2], 0, 1), end(None, None)],
    "a refused write is made": [did(BOTH, TRYAGAIN, 0, 1), end(b"1;", b"2;")],
    "so is one that WATCH stopped": [did(BOTH, None, 0, 1), end(b"1;", b"2;")],
    "an item that nobody wrote": [end(b"1;", None)],
    "a write is made twice": [did("APPEND a 1;", UNSURE, 0, 1), end(b"1;1;", None)],
    "read skew": [
        did(BOTH, [2, 2], 0, 9),
        did("MGET a b", [[b"1;", None]], 1, 2),
        end(b"1;", b"2;"),
    ],
    "write skew": [
        did("GET b, APPEND a 1;", [None, 2], 0, 9),
        did("GET a, APPEND b 2;", [None, 2], 0, 9),
        end(b"1;", b"2;"),
    ],
    "write skew past WATCH": [
        did("APPEND a 1;", UNSURE, 0, 9, watched={b"b": None}),
        did("APPEND b 2;", [2], 0, 9, watched={b"a": None}),
        end(b"1;", b"2;"),
    ],
    "a stale read": [did(BOTH, [2, 2], 0, 1), did("GET b", [None], 2, 3), end(b"1;", b"2;")],
    "one key is seen before the other": [
        did(BOTH, [2, 2], 0, 9),
        did("GET a", [b"1;"], 1, 2),
        did("GET b", [None], 3, 4),
        end(b"1;", b"2;"),
    ],
    "a read is taken back": [
        did("APPEND a 1;", UNSURE, 0, 1),
        did("GET a", [b"1;"], 2, 3),
        did("APPEND a 2;", [2], 4, 5),
        end(b"2;", None),
    ],
    "a packet is reordered": [
        *packet(did("APPEND a 1;", [2], 0, 9), did("APPEND b 2;", [2], 0, 9)),
        did("MGET a b", [[None, b"2;"]], 1, 2),
        end(b"1;", b"2;"),
    ],
    "a broken connection leaves a gap": [
        *packet(did("APPEND a 1;", NO_REPLY, 0, 1), did("APPEND b 2;", NO_REPLY, 0, 1)),
        end(None, b"2;"),
    ],
}


@pytest.mark.parametrize("name", GOOD_LISTS)
def test_the_checker_passes_what_is_right(name: str) -> None:
    """Concurrency, refusals and unknown outcomes leave room."""
    assert unserializable(GOOD_LISTS[name]) is None


@pytest.mark.parametrize("name", BAD_LISTS)
def test_the_checker_finds_each_anomaly(name: str) -> None:
    assert unserializable(BAD_LISTS[name]) is not None


SET = did("SET a 1", [OK], 0, 1)
NAMES = [
    (True, [SET, did("RENAME a b", [OK], 2, 9), did("RENAME a c", [NO_SUCH_KEY], 2, 9)]),
    (False, [SET, did("RENAME a b", [OK], 2, 9), did("RENAME a c", [OK], 2, 9)]),
    (True, [SET, did("RENAME a b", UNSURE, 2, 3), end(None, b"1")]),
    (False, [SET, did("RENAME a b", UNSURE, 2, 3), end(b"1", b"1")]),
    (False, [SET, did("RENAME a b", TRYAGAIN, 2, 3), end(None, b"1")]),
    (True, [did("MSETNX a 1 b 1", [1], 0, 9), did("MSETNX b 2 c 2", [0], 0, 9)]),
    (False, [did("MSETNX a 1 b 1", [1], 0, 9), did("MSETNX b 2 c 2", [1], 0, 9)]),
    (False, [did("MSET a 1 b 1", [OK], 0, 9), did("MSET a 2 b 2", [OK], 0, 9), end(b"1", b"2")]),
    (True, [did("SET a 1 PX 5", [OK], 0, 1), did("COPY a b", [1], 2, 3), end(None, None)]),
    (False, [SET, did("COPY a b", [1], 2, 3), end(None, b"1")]),
    (False, [SET, did("GET a", [ErrorReply("ERR written in another mode")], 2, 3)]),
]


@pytest.mark.parametrize(("right", "history"), NAMES)
def test_commands_of_several_keys_are_atomic(right: bool, history: list[Transaction]) -> None:
    """Only a value with a time to live may vanish."""
    assert (unserializable(history) is None) == right


def test_the_verdict_names_a_total_that_changed() -> None:
    """A history that takes too long does not pass either."""
    transfer = did("INCRBY bank:a -5, INCRBY bank:b 5", [-5, 5], 0, 9)
    whole, half = (did("MGET bank:a bank:b bank:c", [[b"-5", b, None]], 1, 2) for b in (b"5", None))
    assert judge_transactions({b"bank": [transfer, whole]}).passed
    assert not judge_transactions({b"bank": [transfer, whole]}, most=0).passed
    (violation,) = judge_transactions({b"bank": [transfer, half]}).violations
    assert (violation.claim, "is -5" in violation.text) == ("total_is_constant", True)


def serial_history(rng: Random, length: int = 12) -> list[Transaction]:
    """List-append transactions, carried out one after the other, whose clients wait a while."""
    store: Store = {}
    history, items = [], count(10)
    for moment in range(length):
        lines = [
            rng.choice((f"GET {key}", f"APPEND {key} {next(items)};"))
            for key in rng.choices("ab", k=rng.randint(1, 3))
        ]
        sent = did(",".join(lines), None, moment - rng.randrange(4), moment + rng.randrange(4))
        made, error = rng.choice([(True, None)] * 4 + [(True, UNSURE), (False, UNSURE)])
        replies = [execute(words, store) for words in sent.commands] if made else None
        history.append(replace(sent, told=error or replies))
    return [*history, end(*execute((b"MGET", b"a", b"b"), store))]


def any_order(left: list[Transaction], store: Store) -> bool:
    """Try every order of transactions that have no packets and no times to live."""
    ends = [t.ended for t in left if t.fate is Fate.OK]
    for transaction in left if ends else ():
        after = replay(transaction, store) if transaction.invoked <= min(ends) else None
        if after is not None and any_order([t for t in left if t is not transaction], after):
            return True
    return not ends


def test_long_lists_with_many_unknown_outcomes_take_few_steps() -> None:
    history = serial_history(Random(1), 300)
    assert unserializable(history, most=200_000) is None
    history[150] = did("MGET a b", [[None, None]], 150, 151)
    assert unserializable(history, most=200_000) is not None


@pytest.mark.parametrize("last", [b"1", b"2"])
def test_unknown_writes_that_no_reply_needs_do_not_slow_the_search(last: bytes) -> None:
    """Only the last read shows the order of the first two writes."""
    history = [
        did("SET a 1", [OK], 0, 10),
        did("SET a 2", [OK], 0, 11),
        *[did(f"SET other{n} {last.decode()}", UNSURE, 20, 21) for n in range(20)],
        end(last, None),
    ]
    assert unserializable(history, most=10_000) is None


@pytest.mark.parametrize(("line", "reply"), [("SET a 1 NX", None), ("INCR a", NO_NUMBER)])
def test_writes_that_changed_nothing_are_not_tried_in_every_order(line: str, reply: Any) -> None:
    stopped = [did(line, [reply], 2, 10) for _ in range(20)]
    history = [did("SET a x", [OK], 0, 1), *stopped, end(b"y", None)]
    assert unserializable(history, most=10_000) is history[-1]


def test_the_checker_agrees_with_trying_every_order_of_writes_that_may_be_stopped() -> None:
    lines = ("SET a 1 NX", "SET b x NX", "SET a x", "INCR a", "INCR b", "DEL a", "DEL b", "GET a")
    verdicts = []
    for seed in range(300):
        rng, history = Random(seed), []
        store: Store = {}
        for moment in range(8):
            some = ",".join(rng.choices(lines, k=rng.randint(1, 2)))
            sent = did(some, None, moment - rng.randrange(3), moment + rng.randrange(3))
            replies = [execute(words, store) for words in sent.commands]
            history.append(replace(sent, told=replies if rng.randrange(6) else UNSURE))
        place, at = rng.randrange(8), rng.randrange(8)
        history[place] = replace(history[place], invoked=at, ended=at + 1)
        verdicts.append(any_order([t for t in history if t.possible], {}))
        assert verdicts[-1] == (unserializable(history) is None), seed
    assert 30 < sum(verdicts) < 270


def test_the_checker_agrees_with_trying_every_order() -> None:
    """A serial history passes. With one transaction moved in time, many do not."""
    verdicts = []
    for seed in range(300):
        rng = Random(seed)
        history = serial_history(rng)
        assert unserializable(history) is None, seed
        place, at = rng.randrange(12), rng.randrange(12)
        history[place] = replace(history[place], invoked=at, ended=at + 1)
        verdicts.append(any_order([t for t in history if t.possible], {}))
        assert verdicts[-1] == (unserializable(history) is None), seed
    assert 50 < sum(verdicts) < 250


@pytest.mark.parametrize(("a", "fits"), [(b"1", True), (None, False)])
def test_a_late_write_needs_the_one_before_it_in_its_packet(a: bytes | None, fits: bool) -> None:
    """The first read comes when the first write is no longer likely, and the second still is."""
    history = [
        *packet(did("SET a 1", NO_REPLY, 0, 10), did("SET b 1", NO_REPLY, 0, 20)),
        did("MGET a b", [[None, None]], 20_015, 20_016),
        did("MGET a b", [[a, b"1"]], 30_000, 30_001),
    ]

    assert (unserializable(history) is None) == fits
