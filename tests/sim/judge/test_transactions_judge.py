"""The checkers of transactions, on made-up histories: they pass what is right, and nothing else."""

from __future__ import annotations

from itertools import count
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from kvnode.sim.judge.cycles import anomaly
from kvnode.sim.judge.redis import NO_REPLY, ErrorReply
from kvnode.sim.judge.serial import unserializable
from kvnode.sim.judge.transactions import NO_SUCH_KEY, Store, Transaction, execute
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
    return did("MGET a b", [[a, b]], 100, 101)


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
    "half of a transaction": ("does not fit", [did(BOTH, UNSURE, 0, 1), end(b"1;", None)]),
    "an acknowledged write is lost": ("does not fit", [did(BOTH, [2, 2], 0, 1), end(None, None)]),
    "a refused write is made": ("refused", [did(BOTH, TRYAGAIN, 0, 1), end(b"1;", b"2;")]),
    "so is one that WATCH stopped": ("refused", [did(BOTH, None, 0, 1), end(b"1;", b"2;")]),
    "an item that nobody wrote": ("nobody", [end(b"1;", None)]),
    "a write is made twice": (
        "does not fit",
        [did("APPEND a 1;", UNSURE, 0, 1), end(b"1;1;", None)],
    ),
    "read skew": (
        "cycle",
        [did(BOTH, [2, 2], 0, 9), did("MGET a b", [[b"1;", None]], 1, 2), end(b"1;", b"2;")],
    ),
    "write skew": (
        "rw, rw",
        [
            did("GET b, APPEND a 1;", [None, 2], 0, 9),
            did("GET a, APPEND b 2;", [None, 2], 0, 9),
            end(b"1;", b"2;"),
        ],
    ),
    "write skew past WATCH": (
        "rw, rw",
        [
            did("APPEND a 1;", UNSURE, 0, 9, watched={b"b": None}),
            did("APPEND b 2;", [2], 0, 9, watched={b"a": None}),
            end(b"1;", b"2;"),
        ],
    ),
    "a stale read": (
        "time",
        [did(BOTH, [2, 2], 0, 1), did("GET b", [None], 2, 3), end(b"1;", b"2;")],
    ),
    "one key is seen before the other": (
        "time",
        [
            did(BOTH, [2, 2], 0, 9),
            did("GET a", [b"1;"], 1, 2),
            did("GET b", [None], 3, 4),
            end(b"1;", b"2;"),
        ],
    ),
    "a read is taken back": (
        "different orders",
        [
            did("APPEND a 1;", UNSURE, 0, 1),
            did("GET a", [b"1;"], 2, 3),
            did("APPEND a 2;", [2], 4, 5),
            end(b"2;", None),
        ],
    ),
    "a packet is reordered": (
        "sent",
        [
            *packet(did("APPEND a 1;", [2], 0, 9), did("APPEND b 2;", [2], 0, 9)),
            did("MGET a b", [[None, b"2;"]], 1, 2),
            end(b"1;", b"2;"),
        ],
    ),
    "a broken connection leaves a gap": (
        "was lost",
        [
            *packet(did("APPEND a 1;", NO_REPLY, 0, 1), did("APPEND b 2;", NO_REPLY, 0, 1)),
            end(None, b"2;"),
        ],
    ),
}


@pytest.mark.parametrize("name", GOOD_LISTS)
def test_both_checkers_pass_what_is_right(name: str) -> None:
    """Concurrency, refusals and unknown outcomes leave room."""
    assert (anomaly(GOOD_LISTS[name]), unserializable(GOOD_LISTS[name])) == (None, None)


@pytest.mark.parametrize("name", BAD_LISTS)
def test_both_checkers_find_each_anomaly(name: str) -> None:
    """The search for cycles also names it."""
    words, history = BAD_LISTS[name]
    found = anomaly(history)
    assert found is not None and unserializable(history) is not None
    assert words in found.text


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


def serial_history(rng: Random) -> list[Transaction]:
    """List-append transactions, carried out one after the other, whose clients wait a while."""
    store: Store = {}
    history, items = [], count(10)
    for moment in range(12):
        lines = [
            rng.choice((f"GET {key}", f"APPEND {key} {next(items)};"))
            for key in rng.choices("ab", k=rng.randint(1, 3))
        ]
        sent = did(",".join(lines), None, moment - rng.randrange(4), moment + rng.randrange(4))
        made, error = rng.choice([(True, None)] * 4 + [(True, UNSURE), (False, UNSURE)])
        replies = [execute(words, store) for words in sent.commands] if made else None
        history.append(replace(sent, told=error or replies))
    return [*history, end(*execute((b"MGET", b"a", b"b"), store))]


def test_the_two_checkers_agree_on_random_histories() -> None:
    """A serial history passes. With one transaction moved in time, many do not."""
    verdicts = []
    for seed in range(300):
        rng = Random(seed)
        history = serial_history(rng)
        assert (anomaly(history), unserializable(history)) == (None, None), seed
        place, at = rng.randrange(12), rng.randrange(12)
        history[place] = replace(history[place], invoked=at, ended=at + 1)
        verdicts.append(anomaly(history) is None)
        assert verdicts[-1] == (unserializable(history) is None), seed
    assert 50 < sum(verdicts) < 250
