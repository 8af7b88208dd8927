"""A scan believes a register only if its value is chosen."""

from types import SimpleNamespace

import pytest

from kvctl.cli.keys.exportfile import exported
from kvnode.core.values.consensus import Register, decode_register, encode_register
from kvnode.protocol.context import join
from kvnode.protocol.types import ALL, Ballot, Version, decode_record, encode_record
from kvnode.sim.world.world import World
from tests.harness.sim.guarding import down


def redis(world, node, *words):
    replies = []
    world.node(node).door.connect().send([words], replies.append)
    world.run_until(lambda: bool(replies))
    return replies[0]


def with_unchosen_delete(*, missed):
    """n2 alone has accepted the deletion of a key. `missed`: n3 has never had its value."""
    world = World(seed=1)
    assert redis(world, "n1", b"SET", b"k", b"old") == b"OK"
    world.settle()
    if missed:
        down(world, "n1")
        world.node("n3").local.outbox.keep_register(b"k", b"")
    ballot = Ballot(decode_register(world.disk("n2").register(b"k")).promised.time + 1, 7)
    record = encode_record((Version(7, ballot.time, {}, None),))
    world.node("n2").local.outbox.keep_register(
        b"k", encode_register(Register(ballot, ballot, record))
    )
    return world


@pytest.mark.parametrize("missed", [False, True])
def test_a_key_whose_delete_was_not_chosen_is_gone_after_a_flush(missed):
    world = with_unchosen_delete(missed=missed)
    assert redis(world, "n3", b"FLUSHALL") == b"OK"
    world.crash("n2")
    if missed:
        world.restart("n1")
    world.run(3_000)
    assert redis(world, "n3", b"GET", b"k") is None


@pytest.mark.parametrize("missed", [False, True])
def test_an_export_shows_no_delete_that_may_still_be_lost(missed):
    """Whichever way the scan settles the key, the export agrees with every later read."""
    world = with_unchosen_delete(missed=missed)
    world.run(20)

    def do(via, timeout, make):
        request = make(SimpleNamespace(db=0, next_rid=world.clients.next_number), 2_000)
        return SimpleNamespace(outcome=world.ask("n3", request))

    client = SimpleNamespace(_do=do, _db=0, _times=(2, 0, 2_000))
    lines = [(line.item.key, line.item.value) for line in exported(client, b"")]
    world.crash("n2")
    if missed:
        world.restart("n1")
    world.run(3_000)
    value = redis(world, "n3", b"GET", b"k")
    assert lines == ([] if value is None else [(b"k", value)])


def test_a_scan_of_one_copy_needs_no_majority():
    world = with_unchosen_delete(missed=False)
    world.crash("n2")
    world.crash("n3")
    assert [row.key for row in world.wait(world.scan("n1", r=1)).result.rows] == [b"k"]


@pytest.mark.parametrize("asked", ["n1", "n2"])
@pytest.mark.parametrize("kind", ["absent", "eventual", "strong", "siblings"])
def test_what_a_scan_shows_stays_when_the_only_acceptor_of_a_proposal_dies(kind, asked):
    """A watch of a prefix reads by scans. The proposal has absorbed the value of an eventual key."""
    world = World(seed=1)
    if kind in ("strong", "siblings"):
        redis(world, "n1", b"SET", b"k", b"old")
    if kind in ("eventual", "siblings"):
        assert world.wait(world.put("k", "put", "n1", w=ALL, siblings=True)).written
    world.settle()
    past = join(world.disk("n2").get(b"k").record()) if kind == "eventual" else {}
    ballot = Ballot((world.wall_ms + 1) << 16, 7)
    record = encode_record((Version(7, ballot.time, past, b"proposed"),))
    register = encode_register(Register(ballot, ballot, record))
    world.node("n2").local.outbox.keep_register(b"k", register)

    rows = world.wait(world.scan(asked)).result.rows

    shown = [v.value for row in rows if row.record for v in decode_record(row.record) if v.value]
    world.crash("n2")
    world.run(3_000)
    assert redis(world, "n3", b"KV.SIBLINGS", b"k") == shown
    assert (b"put" in shown) == (kind == "siblings") or shown == [b"put"]
