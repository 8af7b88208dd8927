"""KV.EXPLAIN and KV.STORY, answered by a real node that is driven by hand."""

from __future__ import annotations

from kvnode.fronts.common.stories import explained
from kvnode.protocol import messages as m
from kvnode.protocol.types import Version, encode_record
from tests.harness.core.hand import N1, N2, N3, WALL
from tests.harness.fronts.guests import Visit


def test_a_client_sees_where_a_key_lives_and_how_its_command_went() -> None:
    """With any Redis library, and without kvctl."""
    client = Visit()
    assert client.ask("SET milk 1.5") == "OK"
    assert client.ask("KV.EXPLAIN milk") == [
        "slot 13860, partition 13, epoch 1, owners n1",
        "n1: '1.5', written 0.0 s ago",
    ]
    assert client.ask("KV.EXPLAIN eggs") == [
        "slot 10021, partition 9, epoch 1, owners n1",
        "n1: absent",
    ]

    assert client.ask("KV.STORY") == [
        "from now on this connection remembers how its last command went"
    ]
    assert client.ask("INCR visits") == 1
    first, *answers = client.ask("KV.STORY")
    assert first.startswith("n1 coordinated in mode strong: ")
    assert first.endswith("epoch 1, partition 11, owners n1")
    assert all(answer.startswith("n1, owner: ok after ") for answer in answers)


def test_a_version_that_reads_do_not_show_is_called_replaced() -> None:
    """Its author has written again, by way of another node."""
    versions = (
        Version(1, WALL << 16, {}, b"a", 0, 7, 1),
        Version(2, WALL << 16, {}, b"b", 0, 7, 2),
    )
    copy = m.ReplicaState(N1, "present", encode_record(versions), b"")
    told = m.Explained(rid=1, epoch=4, slot=1, partition=0, owners=(N1,), replicas=(copy,))
    wanted = b"n1: 'a', written 0.0 s ago, replaced by its writer and 'b', written 0.0 s ago"
    assert explained(told, WALL)[1] == wanted


def test_copies_that_differ_are_told_apart() -> None:
    """Siblings, a deleted copy, an owner that does not answer, and a hint."""
    old = Version(1, (WALL - 5_000) << 16, {}, b"x" * 50)
    gone = Version(2, (WALL - 1_000) << 16, {}, None)
    told = m.Explained(
        rid=1,
        epoch=4,
        slot=1,
        partition=0,
        owners=(N1, N2, N3),
        replicas=(
            m.ReplicaState(N1, "present", encode_record((old, gone)), b""),
            m.ReplicaState(N2, "unreachable", b"", b""),
            m.ReplicaState(N3, "present", b"nonsense", b"", hints=(N2,)),
        ),
    )
    assert explained(told, WALL) == (
        b"slot 1, partition 0, epoch 4, owners n1, n2, n3",
        b"n1: '%b'..., written 5.0 s ago and deleted, written 1.0 s ago" % (b"x" * 40),
        b"n2: unreachable",
        b"n3: malformed",
        b"n3: keeps a hint for n2",
    )
