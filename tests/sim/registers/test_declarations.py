"""A node that cannot know which databases are caches never acts as if there were none."""

import pytest

from kvnode import config
from kvnode.core.admission.undeclared import HeldRequests
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.protocol import causes
from kvnode.protocol.annotations import Annotate, Annotation
from kvnode.protocol.caches import MEMCACHED_DATABASE, budget_name
from kvnode.protocol.messages import Get
from kvnode.protocol.types import DEFAULT, STRONG
from tests.harness.fronts.one_dict import OneDict
from tests.harness.sim.doors import ask, started

SET = b"set k 0 0 1\r\nv\r\n"
REFUSED = f"{causes.CACHES_UNKNOWN()}\r\n".encode()


@pytest.fixture
def world(monkeypatch):
    """Without gossip, a node knows only what it was told, or has asked for."""
    monkeypatch.setattr("kvnode.core.topology.annotations.AnnotationStore.on_tick", lambda *_: None)
    world = started()
    ask(world, "n1", "SET order 1")
    return world


def declare(world, *names):
    values = {budget_name(15): 10**7, MEMCACHED_DATABASE: 15}
    entries = tuple(Annotation(world.wall_ms, *pair) for pair in values.items())
    for name in names:
        world.ask(name, Annotate(world.clients.next_number(), entries))


def memcached(world, name, data):
    """All replies of a memcached port to these bytes."""
    wire, output = world.node(name).door.connect_memcached(), bytearray()
    wire._read = output.extend
    wire.write(data + b"mn\r\n")
    world.run_until(lambda: output.endswith(b"MN\r\n"))
    return bytes(output[:-4])


def assert_serves_the_cache(world, name):
    world.run_until(lambda: world.voting)
    assert memcached(world, name, SET) == b"STORED\r\n"
    assert ask(world, "n1", "SELECT 15", "GET k") == b"v"
    assert ask(world, "n1", "MGET order k") == [b"1", None]


@pytest.mark.parametrize("disk", ["kept", "new", "restored"])
def test_a_flush_in_the_first_turn_leaves_database_0_alone(world, disk):
    copy = world.backup("n3")
    world.crash("n3")
    if disk == "restored":
        world.restart("n3")
        world.run(1_000)
        declare(world, "n3")
        world.crash("n3")
        world.restore("n3", copy)
    elif disk == "new":
        world.wipe("n3")
    declare(world, "n1", "n2")
    world.restart("n3")
    memcached(world, "n3", SET + b"flush_all\r\n")
    assert_serves_the_cache(world, "n3")


def test_a_flush_asks_afresh_within_the_lease(world):
    assert memcached(world, "n3", b"get x\r\n") == b"END\r\n"
    declare(world, "n1", "n2")
    assert memcached(world, "n3", b"flush_all\r\n") == b"OK\r\n"
    assert_serves_the_cache(world, "n3")


def test_behind_a_network_partition_only_memcached_keys_are_refused(world):
    memcached(world, "n3", b"get x\r\n")
    world.partition(["n1", "n2"], ["n3"])
    declare(world, "n1", "n2")
    world.run(5_000)
    assert memcached(world, "n3", SET + b"get k\r\nmg k v\r\nflush_all\r\n").count(REFUSED) == 4
    assert memcached(world, "n3", b"version\r\n").startswith(b"VERSION")
    assert ask(world, "n3", "KV.MODE eventual R 1 W 1", "SET alone 1") == b"OK"
    world.heal()
    world.run(3_000)
    assert_serves_the_cache(world, "n3")


def test_a_new_disk_does_not_vouch_for_what_it_has_lost(world):
    declare(world, "n2", "n3")
    world.crash("n2", "n3")
    world.wipe("n3")
    for _ in range(2):
        world.restart("n3")
        world.run(3_000)
        assert not world.node("n3").local.caches.complete
        assert memcached(world, "n1", b"flush_all\r\n").endswith(REFUSED)
        assert ask(world, "n3", "KV.MODE eventual", "SET weak 1") == b"OK"
        world.crash("n3")
    world.restart("n2", "n3")
    assert_serves_the_cache(world, "n3")


def test_a_new_disk_stores_no_stream_in_a_cache(world, monkeypatch):
    declare(world, "n1", "n2")
    world.crash("n3")
    world.wipe("n3")
    with monkeypatch.context() as patch:
        patch.setattr("kvnode.core.caches.declarations.Declarations._ask", lambda *_: None)
        world.restart("n3")
        world.run(1_000)
        assert causes.CACHES_UNKNOWN.appears_in(ask(world, "n3", "SELECT 15", "XADD s * a 1").text)
    assert "a cache takes no stream" in ask(world, "n3", "SELECT 15", "XADD s * a 1").text


def test_the_wait_for_declarations_counts_towards_the_timeout(world):
    local = world.node("n1").local
    local.caches.learnt = False
    held = HeldRequests(local)
    for timeout_ms in (2_000, 100):
        assert held.takes(b"client", Get(timeout_ms, b"k", DEFAULT, STRONG, timeout_ms))
    local.now += 150.5
    assert [(get.rid, get.timeout_ms) for _, get in held.release()] == [(2_000, 1_850)]


def test_notes_do_not_displace_a_declaration(world):
    declare(world, "n1")
    notes = [Annotation(world.wall_ms + 1, f"note{n}", 1) for n in range(config.ANNOTATIONS_MAX)]
    world.node("n1").node.shaping.annotations.merge(tuple(notes))
    assert world.node("n1").local.caches.budgets == {15: 10**7}


def test_config_says_whether_a_database_evicts():
    connection = RedisConnection(1, budget_of={0: 0, 15: 4_000_000}.get)

    def told(db, line=b"CONFIG GET maxmemory*"):
        return OneDict().serve(connection, b"SELECT %d\r\n%b\r\n" % (db, line))

    assert b"noeviction" in told(0) and b"unknown" in told(1)
    assert b"allkeys-lru" in told(15) and b"4000000" in told(15)
    assert b"-ERR" in told(15, b"CONFIG SET maxmemory-policy noeviction")
