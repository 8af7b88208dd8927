"""The judge of Redis histories finds lies, and agrees with somebody who tries every order."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from msgspec.structs import replace

from kvnode.protocol import causes
from kvnode.sim.cases.case import PlannedFault
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.redis import NEVER, NO_REPLY, SECOND, ErrorReply, Told
from kvnode.sim.judge.serial import unserializable
from kvnode.sim.judge.transactions import Store, Transaction, execute, with_window
from kvnode.sim.workloads.history import single, told_of
from kvnode.sim.workloads.redis import judge_commands
from kvnode.sim.world.clock import START
from tests.harness.cases import many


def history(story: str) -> dict[bytes, list[Transaction]]:
    """Commands with their replies, one each second. `&` joins those of one packet."""
    ops = []
    for second, packet in enumerate(story.split(", ")):
        previous = None
        for command in packet.split(" & "):
            asked, reply = command.split(" > ")
            name, *args = asked.encode().split()
            told: Told = (
                int(reply) if reply.isdigit() else None if reply == "nil" else reply.encode()
            )
            if reply.startswith("-"):
                told = ErrorReply(reply[1:])
            at = START + second * SECOND
            words = name, b"k", *args
            previous = replace(
                single("c", words, told_of(words, told), at, at + 50), follows=previous
            )
            ops.append(previous)
    return {b"k": ops}


LIES = {
    "lost": ("APPEND a > 1, APPEND b > 2, GET > {}", "ab", "a"),
    "counted twice": ("INCR > -UNSURE, INCR > {}", "2", "3"),
    "done though refused": ("INCR > -{}, INCR > 2", "UNSURE", "TRYAGAIN"),
    "done though down": ("SET a > -{}, GET > a", "SILENCE", "CLUSTERDOWN"),
    "shown and undone": ("SET a > -UNSURE, GET > a, GET > {}", "a", "nil"),
    "invented late": ("SET a > -UNSURE, " + "GET > nil, " * 5 + "GET > {}", "a", "b"),
    "two hold one lock": ("SET a NX > OK, SET b NX > {}", "nil", "OK"),
    "taken twice": ("SET a > OK, GETDEL > a, GETDEL > {}", "nil", "a"),
    "a pipeline out of order": ("SET a > OK & GET > {}", "a", "nil"),
    "expired early": ("SET a > OK, EXPIRE {} > 1, GET > nil", "1", "2"),
    "expired late": ("SET a > OK, EXPIRE 1 > 1, APPEND b > 2, GET > {}", "nil", "ab"),
    "expiry undone": ("SET a > OK, EXPIRE 1 > -UNSURE, GET > nil, GET > {}", "nil", "a"),
    "expiry outlives a SET": ("SET a > OK, EXPIRE 1 > 1 & SET b > OK, GET > {}", "b", "nil"),
    "a false error": ("SET a > OK, GET > -ERR {}", "no member", "no such key"),
    "a false error of a script": ("GET > -ERR {} script: x", "no member", "no such key"),
}


@pytest.mark.parametrize("lie", LIES)
def test_the_judge_finds_each_kind_of_lie(lie: str) -> None:
    """A history that is right, and the same with one word changed."""
    story, true, false = LIES[lie]
    assert not judge_commands(history(story.format(true))).violations
    assert judge_commands(history(story.format(false))).linearizable is False


@pytest.mark.parametrize(
    ("story", "ahead"),
    [("EXPIRE 2 > 1, GET > nil", 1_100), ("EXPIRE 1 > 1, GET > a, GET > a", -1_100)],
)
def test_a_wrong_clock_excuses_only_as_much_as_it_was_wrong(story: str, ahead: int) -> None:
    """An end that is a second off needs a clock that is a second off, at that time."""
    ops = history(f"SET a > OK, {story}")
    skew = PlannedFault(at_ms=1_500, lasts_ms=5_000, kind="skew", nodes=("n1",), amount=ahead)
    half = replace(skew, amount=ahead // 2)
    assert judge_commands(ops, [skew]).passed
    assert judge_commands(ops, [half, half]).passed
    assert not judge_commands(ops, [half]).passed
    assert not judge_commands(ops, [replace(skew, at_ms=9_000)]).passed


def test_what_is_not_judged_does_not_pass() -> None:
    """Neither a history that takes too long, nor one in which nothing was written."""
    judged = judge_commands(history("INCR > 1, INCR > 2"), most=1)
    assert (judged.passed, judged.linearizable, judged.registers) == (False, None, 0)
    assert not judge_commands(history("INCR > -CLUSTERDOWN")).passed


def any_order(left: list[Transaction], store: Store) -> bool:
    """Try every order, without any of the judge's short cuts."""
    sure = [op for op in left if op.fate is Fate.OK]
    if not sure:
        return True
    now, ends = min(op.ended for op in sure), store[b"k"].ends if store else NEVER
    for op in left:
        after = dict(store)
        fits = [execute(op.commands[0], after, op.ends)] == op.told or op.fate is Fate.UNKNOWN
        due = op.invoked <= min(now, ends[1]) and op.requires not in left
        if fits and due and any_order([other for other in left if other is not op], after):
            return True
    return ends[0] <= now and any_order(left, {})


def small_history(rng: Random) -> list[Transaction]:
    """Seven commands that were carried out roughly at their times; some of them were lost."""
    add = rng.choice(("INCR k", "APPEND k {}"))
    lines = (add, add, "GET k", "GET k", "SET k {}", "SET k {} NX", "GETDEL k", "EXPIRE k 1")
    ops: list[Transaction] = []
    store: Store = {}
    for i in range(7):
        at = (i + rng.randint(0, 2)) * SECOND
        ended, sure = at + rng.randint(0, 3) * SECOND, rng.randrange(3) > 0
        words, after = tuple(rng.choice(lines).format(i + 1).encode().split()), dict(store)
        reply = execute(words, after)
        store = rng.choice((*[after] * 4, store, {}))
        op = with_window(single("c", words, [reply] if sure else NO_REPLY, at, ended), ())
        pipelined = ops and ops[-1].fate is Fate.OK and not rng.randrange(3)
        ops.append(replace(op, follows=ops[-1]) if pipelined else op)
    return ops


def test_the_judge_agrees_with_trying_every_order() -> None:
    """On small histories, of which many are right and many wrong."""
    found: Counter[bool] = Counter()
    for seed in range(many(1_000, 10_000)):
        ops = small_history(Random(seed))
        right = any_order(ops, {})
        assert (unserializable(ops) is None) == right, f"seed {seed}"
        found[right] += 1
    assert min(found[True], found[False]) > found.total() // 5


def test_a_refusal_for_the_mode_of_a_key_is_a_lie_if_the_key_is_strong() -> None:
    def is_linearizable(failure):
        ops, get = history("SET a > OK"), (b"GET", b"k")
        reply = told_of(get, ErrorReply(f"ERR {failure}"))
        ops[b"k"].append(single("c", get, reply, START + SECOND, START + SECOND + 50))
        return judge_commands(ops).linearizable

    assert is_linearizable(causes.NOT_A_MEMBER(node="n1")) is True
    assert is_linearizable(causes.EVENTUAL_KEY()) is False
