"""`explain` as people and programs see it."""

from __future__ import annotations

from kvctl import output
from kvctl.render.explain import explain_view
from kvctl.render.register import register_read
from kvnode.protocol.messages import (
    Explained,
    RegisterState,
    ReplicaState,
)
from kvnode.protocol.types import Ballot, NodeId, Version, encode_record
from tests.harness.kvctl.reports import N1, N2, N3, WALL

TRICKS = "\x1b]0;owned\x07\x1b[31m\x9b2J\u202egnp\u2066\u200b\u2028\x7f\r\n\t\x00"


def test_explain_says_what_each_r_can_return() -> None:
    """Copies that differ make the answer depend on who is asked."""
    old, new = Version(1, 100 << 16, {}, b"old"), Version(2, 200 << 16, {1: 100 << 16}, b"new")
    states = tuple(
        ReplicaState(node, "present", encode_record(record), b"d")
        for node, record in ((N1, (old,)), (N2, (new,)), (N3, (new,)))
    )
    view = explain_view(
        b"k",
        [Explained(rid=1, epoch=1, slot=100, partition=1, owners=(N1, N2, N3), replicas=states)],
        256,
        WALL,
    )
    assert view.text is not None
    assert 'R=1  "old"  or  "new"' in view.text
    assert 'R=2  "new"\n' in view.text
    assert view.data["owners"] == ["n1", "n2", "n3"]


def test_explain_foretells_what_get_returns_after_a_split() -> None:
    """One person wrote on both sides: `get` shows the later value, and so does `explain`. What two
    people wrote are siblings.
    """

    def explained(*authors: int) -> output.View:
        record = tuple(
            Version(actor, (100 + actor) << 16, {}, value, 0, author, actor)
            for actor, value, author in zip((1, 2), (b"left", b"right"), authors, strict=True)
        )
        states = tuple(
            ReplicaState(node, "present", encode_record(record), b"d") for node in (N1, N2, N3)
        )
        told = Explained(1, 1, slot=1, partition=1, owners=(N1, N2, N3), replicas=states)
        return explain_view(b"k", [told], 256, WALL)

    one, two = explained(7, 7), explained(7, 8)
    assert one.text is not None
    assert two.text is not None
    assert 'R=2  "right"\n' in one.text
    assert '"left"  replaced by a later write of the same writer' in one.text
    assert 'R=2  "left" + "right"\n' in two.text
    assert "replaced" not in two.text
    first = one.data["replicas"][0]  # type: ignore[index,call-overload]
    assert [sibling["replaced"] for sibling in first["siblings"]] == [True, False]  # type: ignore[index,call-overload,union-attr]
    assert [row[2] for row in one.table.rows] == ["1"] * 3


def test_explain_tells_who_keeps_a_hint_and_why_a_tombstone_is_still_there() -> None:
    """In the picture and in JSON; an owner may keep one for another owner, told once."""
    grave = encode_record((Version(1, 100 << 16, {}, None),))
    states = (
        ReplicaState(
            node=N1,
            state="present",
            record=grave,
            digest=b"d",
            hints=(N2,),
            grave="n2 has not confirmed it",
        ),
        ReplicaState(N2, "unreachable", b"", b""),
    )
    kept = (
        ReplicaState(node=N3, state="present", record=grave, digest=b"d", hints=(N2,)),
        states[0],
    )
    view = explain_view(
        b"k",
        [
            Explained(
                rid=1,
                epoch=1,
                slot=100,
                partition=1,
                owners=(N1, N2),
                replicas=states,
                fallbacks=(N3,),
                hints=kept,
            )
        ],
        256,
        WALL,
    )

    assert view.data["fallbacks"] == ["n3"]
    hints = view.data["hints"]
    assert isinstance(hints, list)
    assert [(h["on"], h["for"]) for h in hints] == [("n3", "n2"), ("n1", "n2")]
    replicas = view.data["replicas"]
    assert isinstance(replicas, list)
    assert [r["grave"] for r in replicas] == ["n2 has not confirmed it", None]
    assert view.text is not None
    assert "the tombstone is still there: n2 has not confirmed it" in view.text
    assert "n3  keeps a hint for n2" in view.text
    assert "fallbacks: n3" in view.text


def test_explain_says_what_a_read_of_a_register_returns() -> None:
    """Owners promise the next write with each one, which takes nothing away while they agree."""
    old, new, next_one = Ballot(WALL << 16, 1), Ballot(WALL << 16, 2), Ballot((WALL + 1) << 16, 2)
    value = encode_record((Version(2, WALL << 16, {}, b"milk"),))

    def read(*held: tuple[Ballot, Ballot]) -> str:
        """What these promised and accepted ballots of the owners come to."""
        replicas = tuple(
            ReplicaState(node, "register", b"", b"", register=RegisterState(*ballots, value))
            for node, ballots in zip((N1, N2, N3), held, strict=True)
        )
        told = Explained(1, 1, slot=0, partition=0, owners=(N1, N2, N3), replicas=replicas)
        return [*register_read(told)][-1]

    agreed = '  "milk"   accepted by n1, n2, n3'
    assert read((new, new), (new, new), (new, new)) == agreed
    assert read((next_one, new), (next_one, new), (next_one, new)) == agreed
    assert read((new, new), (new, new), (old, old)) == '  "milk"   accepted by n1, n2'
    assert read((next_one, new), (next_one, new), (old, old)) == '  "milk"   accepted by n1, n2'
    assert "only n1 accepted the last write" in read((new, new), (new, old), (old, old))
    assert "only n3 accepted the last write" in read((old, old), (old, old), (next_one, next_one))


def test_explain_is_calm_about_a_register_with_one_owner_down() -> None:
    """Two of three owners decide, and both hold the same value: a read returns it. With one owner no
    read returns anything.
    """
    ballot, promised = Ballot(WALL << 16, 1), Ballot((WALL + 1) << 16, 1)
    value = encode_record((Version(2, WALL << 16, {}, b"milk"),))

    def read(*up: NodeId) -> str:
        replicas = tuple(
            ReplicaState(
                node, "register", b"", b"", register=RegisterState(promised, ballot, value)
            )
            if node in up
            else ReplicaState(node, "unreachable", b"", b"")
            for node in (N1, N2, N3)
        )
        told = Explained(1, 1, slot=0, partition=0, owners=(N1, N2, N3), replicas=replicas)
        return [*register_read(told)][-1]

    assert read(N1, N3) == '  "milk"   accepted by n1, n3'
    assert read(N1) == "  Unavailable: 1 of the owners answer"


def test_explain_speaks_of_a_side_on_which_no_owner_has_accepted_a_value() -> None:
    """Such as that of a node which was cut off before the first write of a register."""

    def read(*up: NodeId) -> str:
        replicas = tuple(
            ReplicaState(node, "absent" if node in up else "unreachable", b"", b"")
            for node in (N1, N2, N3)
        )
        told = Explained(1, 1, slot=0, partition=0, owners=(N1, N2, N3), replicas=replicas)
        return [*register_read(told)][-1]

    assert read(N1) == "  Unavailable: 1 of the owners answer"
    assert read(N1, N2) == "  no value: none of the owners that answer has accepted one"


def test_explain_calls_an_expired_value_expired() -> None:
    """And says that a read finds nothing, as a read does."""
    record = encode_record((Version(1, WALL << 16, {}, b"v", WALL + 1000),))
    states = tuple(ReplicaState(node, "present", record, b"d") for node in (N1, N2, N3))
    told = Explained(rid=1, epoch=1, slot=1, partition=0, owners=(N1, N2, N3), replicas=states)
    for wall, state, read in ((WALL, "present", '"v"'), (WALL + 1000, "expired", "not found")):
        view = explain_view(b"k", [told], 16, wall)
        assert view.text is not None
        assert f"n1  {state}" in view.text
        assert view.text.endswith(f"R=3  {read}")
        assert [r["state"] for r in view.data["replicas"]] == [state] * 3  # type: ignore[index, union-attr]
