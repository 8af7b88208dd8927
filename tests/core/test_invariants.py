"""Invariants: what must hold of each mechanism between two turns, whatever has happened.

The simulator and every test by hand ask `Node.check_invariants` after a turn. So an invariant has no
test of its own. These tests see to it that none is left out, and walk through states that an
invariant judges first: nobody is told of them, and no value is wrong yet.
"""

from __future__ import annotations

import ast
import importlib
from collections.abc import Callable
from pathlib import Path

import pytest

from kvnode.core.values.versions import held_of
from kvnode.protocol import messages as m
from kvnode.protocol.types import STRONG
from tests.harness.core.hand import CLIENT, N2, N3, Hand, one, put, record_of, to, version

CORE = Path(__file__).parents[2] / "kvnode" / "core"
COLLECTIONS = {"dict", "list", "set", "deque", "Counter"}


def mutable(value: ast.expr | None) -> bool:
    """Whether this makes a collection that can change: `{}`, `set()`, `deque[int]()`."""
    if not isinstance(value, ast.Call):
        return isinstance(value, ast.Dict | ast.List | ast.Set)
    made = value.func.value if isinstance(value.func, ast.Subscript) else value.func
    return isinstance(made, ast.Name) and made.id in COLLECTIONS


def remembers(init: ast.FunctionDef) -> bool:
    """Whether a class begins with a collection of its own."""
    made = [node for node in ast.walk(init) if isinstance(node, ast.Assign | ast.AnnAssign)]
    return any(
        mutable(node.value)
        and isinstance(
            node.targets[0] if isinstance(node, ast.Assign) else node.target, ast.Attribute
        )
        for node in made
    )


def mechanisms() -> list[type]:
    """The classes of the core that remember something from one message or tick to the next."""
    found = []
    for path in sorted(CORE.rglob("*.py")):
        for node in ast.parse(path.read_text()).body:
            if not isinstance(node, ast.ClassDef):
                continue
            methods = {m.name: m for m in node.body if isinstance(m, ast.FunctionDef)}
            acts = any(name.lstrip("_").startswith("on_") for name in methods)
            if acts and "__init__" in methods and remembers(methods["__init__"]):
                module = ".".join(path.relative_to(CORE.parents[1]).with_suffix("").parts)
                found.append(getattr(importlib.import_module(module), node.name))
    return found


def noting(kind: type, asked: set[type]) -> Callable[[object], None]:
    """The check of a mechanism, which also notes that it was asked."""
    check = vars(kind)["check_invariants"]

    def noted(mechanism: object) -> None:
        asked.add(kind)
        check(mechanism)

    return noted


def test_no_mechanism_is_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each one that remembers anything says what must hold of it, and is asked."""
    found = mechanisms()
    assert len(found) > 30, "the rule finds the mechanisms no more"
    silent = [kind.__name__ for kind in found if "check_invariants" not in vars(kind)]
    assert not silent, f"these do not say what must hold of them between turns: {silent}"

    asked: set[type] = set()
    for kind in found:
        monkeypatch.setattr(kind, "check_invariants", noting(kind, asked))
    node = Hand().node
    node.open_sentinel("n1:26379", lambda peer: True)
    node.check_invariants()
    forgotten = [kind.__name__ for kind in found if kind not in asked]
    assert not forgotten, f"`Node.check_invariants` does not reach {forgotten}"


# ---- what an invariant sees first ---------------------------------------------------------------


def test_a_hint_that_did_not_arrive_is_no_longer_on_its_way() -> None:
    """Else, after 128 of them, no hint is sent to that owner any more."""
    hand = Hand()
    hand.wait(10)
    assert hand.node.hints.keep(N2, b"k", held_of(record_of(version(1, 0))))
    assert one(N2, hand.wait(1_000), m.WriteReplica)
    hand.lose(N2)
    assert hand.node.hints.in_flight == 0


def test_a_write_that_waited_for_its_key_until_its_deadline_waits_no_more() -> None:
    """Else, after 4,096 of them, this node has no room for any write in mode `strong`."""
    hand = Hand()
    hand.wait(10)
    first, second = (put(mode=STRONG, value=value) for value in (b"1", b"2"))
    assert to(N2, hand.hear(CLIENT, first)) and not to(N2, hand.hear(CLIENT, second))
    assert len(to(CLIENT, hand.wait(1_100))) == 2


def test_a_message_that_waited_too_long_for_a_ring_takes_no_room_any_more() -> None:
    """Else, after 4 MB of them, nothing of that member waits until a ring is here."""
    hand = Hand()
    hand.hear(N2, m.ReadReplica(7, 3, b"k", b""))
    assert hand.node.shaping.gate.waiting
    hand.wait(6_000)
    assert not hand.node.shaping.gate.waiting


def test_a_question_about_the_cluster_is_over_when_it_is_answered() -> None:
    """Else its client is answered again at the deadline, and this node never rests."""
    hand = Hand()
    hand.hear(CLIENT, m.Explain(1, b"k", 1_000))
    assert to(CLIENT, hand.lose(N2, N3) + hand.commit())
