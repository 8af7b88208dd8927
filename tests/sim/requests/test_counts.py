"""Each request of a client counts once, where it enters, under the name of its command."""

from kvnode.core.state.budget import Background, Budget
from kvnode.fronts.memcached.connection import NAMES, MemcachedConnection
from kvnode.fronts.memcached.guarded import COMMAND_ROLES
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.sim.world.world import World
from tests.tables.simulated import SimTable


def counted(world):
    return {
        f"{name} {counter.removeprefix('requests:')}": count
        for name, node in world.nodes.items()
        for counter, count in node.node.report().counters.items()
        if counter.startswith("requests") and count
    }


def test_a_transaction_and_a_scan_count_as_the_commands_that_were_sent():
    world, replies = World(1, nodes=5), []
    lines = b"MULTI", b"set a 1", b"Set b 2", b"EXEC", b"SCAN 0", b"secret"
    world.node("n2").door.connect().send([tuple(line.split()) for line in lines], replies.append)
    world.run_until(lambda: len(replies) == len(lines))
    once = {f"n2 redis:{name}": 1 for name in ("multi", "exec", "scan", "unknown")}
    assert counted(world) == {"n2 requests": 6, "n2 redis:set": 2, **once}


def test_a_forwarded_request_counts_where_it_entered_and_both_nodes_give_it_priority():
    world = World(1, nodes=5)
    via = world.stranger("k")
    for _ in range(30):
        world.wait(world.put("k", "v", via=via))
    assert counted(world) == {f"{via} requests": 30, f"{via} native:put": 30}
    assert all(world.node(name).local.budget.serving for name in (via, world.owners("k")[0]))


def test_a_table_job_waits_for_the_budget_and_is_no_client(monkeypatch):
    table = SimTable()
    table.put(*({"pk": str(number)} for number in range(25)))
    with monkeypatch.context() as patch:
        patch.setattr(Budget, "admits", lambda _, task: task != Background.TABLES)
        table.ok("DeleteTable")
        table.world.run(20_000)
        assert len(table.stored()) == 25
    table.world.run_until(lambda: not table.stored(), 2_000)
    once = {f"n1 dynamodb:{name}": 1 for name in ("CreateTable", "BatchWriteItem", "DeleteTable")}
    assert counted(table.world) == {"n1 requests": 3, **once}


def test_batched_gets_count_once_also_if_they_are_asked_again():
    connection = RedisConnection(1)
    connection.receive_alone(b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n" * 3)
    connection.enqueue()
    assert connection.counts == {"get": 3}


def test_every_memcached_command_has_its_name():
    assert set(NAMES.values()) == {name.partition("|")[0] for name in COMMAND_ROLES}
    text, binary = MemcachedConnection(1), MemcachedConnection(2)
    text.receive(b"get a b\r\nset a 0 0 1\r\nx\r\nsecret\r\n")
    binary.receive(b"\x80\x0b" + bytes(22))
    assert text.counts | binary.counts == {"get": 1, "set": 1, "unknown": 1, "version": 1}
