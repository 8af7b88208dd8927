"""Large requests wait for memory, and small ones pass them. A value of 8 KB is large here."""

from itertools import permutations

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.state.demand import stored_bytes
from kvnode.protocol import causes
from kvnode.protocol.messages import Error
from kvnode.protocol.ring import partition_of
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.network import Weather
from tests.harness.sim.doors import Client, ask, started

BUDGET, VALUE = 2 << 20, b"x" * 8_000
KEYS = " ".join(f"k{number}" for number in range(12))
LARGE = {
    "GET k0": VALUE,
    "MGET k0 k1 k2": [VALUE] * 3,
    f"MGET {KEYS}": [VALUE] * 12,
    "LRANGE list 0 -1": [VALUE] * 3,
    "COPY k0 copy REPLACE": 1,
    "SETRANGE padded 7999 x": 8_000,
    """EVAL "return redis.call('lrange', 'list', 0, -1)" 0""": [VALUE] * 3,
    """EVAL "return string.rep('x', 8000)" 0""": VALUE,
}


def filled(nodes=3):
    world = started(nodes=nodes, settings=Settings(request_memory_bytes=BUDGET))
    for line in (*[f"SET {key}" for key in KEYS.split()], *["RPUSH list"] * 3):
        ask(world, "n1", f"{line} {VALUE.decode()}")
    world.run(100)
    return world, world.node("n1").local.memory


@pytest.mark.parametrize("nodes", [3, 5])
def test_a_crowd_at_every_node_is_served_in_turn_and_leaves_no_memory_behind(nodes):
    world, _ = filled(nodes)
    sent = [(line, Client(world, node).send(line)) for node in world.names for line in [*LARGE] * 6]
    world.run_until(lambda: all(replies for _, replies in sent))
    assert [(line, replies) for line, replies in sent if replies != [LARGE[line]]] == []
    world.run(200)
    assert all(
        each.local.memory.waits and not each.local.memory.used for each in world.nodes.values()
    )


@pytest.mark.parametrize("line", LARGE)
def test_a_large_request_waits_until_replies_are_read_and_small_ones_pass(line):
    world, memory = filled()
    memory.unread = BUDGET
    replies = Client(world, "n1").send(line)
    world.run(300)
    assert ask(world, "n1", "MSET a 1 b 2", "INCR a", "MGET a b") == [b"2", b"2"]
    assert not replies and memory.used == BUDGET
    assert world.node("n1").node.report().counters["memory_waiters"] == 1

    memory.unread = 0

    world.run_until(lambda: replies)
    assert replies == [LARGE[line]]


def test_a_transaction_that_waits_holds_no_lock_and_is_refused_without_a_trace():
    world, memory = filled()
    memory.unread = BUDGET
    replies = Client(world, "n1").send("MULTI", "INCR n", "GETDEL k0", "EXEC")
    world.run(300)
    assert ask(world, "n2", "INCR n") == 1
    world.run(config.QUEUE_MS_MAX)
    assert replies[-1].text.startswith("TRYAGAIN") and "request_memory_bytes" in replies[-1].text
    assert ask(world, "n2", "MGET n k0") == [b"1", VALUE]


def test_a_delete_behind_a_refused_read_is_refused_too(monkeypatch):
    monkeypatch.setattr(config, "MEMORY_WAIT_MS", 100)
    world, memory = filled()
    memory.unread, replies = BUDGET, []
    commands = [(b"MGET", b"k0", b"small"), (b"DEL", b"small")]
    ask(world, "n1", "SET small 1")
    world.node("n1").door.connect().send(commands, replies.append, whole=True)
    world.run_until(lambda: len(replies) == 2)
    assert "could not read the key" in replies[1].text
    assert ask(world, "n2", "GET small") == b"1"


def test_a_small_put_does_not_overtake_a_large_one_of_its_client():
    world, memory = filled()
    memory.unread, puts = BUDGET, []
    for value in (VALUE.decode(), "last"):
        puts.append(world.put("new", value, "n1", mode="strong", client="ann"))
        world.run(50)
    memory.unread = 0
    assert all(world.wait(put).written for put in puts)
    assert ask(world, "n2", "GET new") == b"last"


def test_a_native_put_is_refused_within_its_timeout():
    world, memory = filled()
    memory.unread = BUDGET
    failed = world.wait(world.put("new", VALUE.decode(), "n1")).failed
    assert failed.error == Error.OVERLOADED and not failed.maybe_applied
    assert memory.used == BUDGET


def test_what_has_waited_for_long_is_refused_if_its_client_has_left():
    world, memory = filled()
    memory.unread = BUDGET
    world.node("n1").local.activity.directory.has_left = lambda *_: True
    read, write = [Client(world, "n1").send(line) for line in ("MGET k0 k1", "APPEND k0 y")]
    world.run(3_000)
    memory.unread = 0
    world.run_until(lambda: read and write)
    assert read[0].text.startswith("TRYAGAIN") and write[0].text.startswith("TRYAGAIN")
    assert ask(world, "n1", "STRLEN k0") == 8_000


READ_ALL = f"""EVAL "return redis.call('mget', unpack(KEYS))" 12 {KEYS}"""


def test_a_script_that_only_reads_large_values_of_other_nodes_locks_none():
    world, _ = filled(5)
    assert ask(world, "n1", READ_ALL) == [VALUE] * 12
    assert not world.node("n1").local.counters["scripts_locked"]


def test_such_a_script_does_not_answer_from_its_guesses():
    world, _ = filled(5)
    ask(world, "n1", READ_ALL)
    ask(world, "n2", *[f"APPEND {key} y" for key in KEYS.split()])
    assert ask(world, "n1", READ_ALL) == [VALUE + b"y"] * 12


TAGGED = [f"{{user}}:{number}" for number in range(30)]


def without_copies(values=TAGGED):
    """Five nodes with large values of one hash tag, a node that owns none of them, and an owner."""
    world = started(nodes=5, settings=Settings(request_memory_bytes=BUDGET))
    owners = world.ring.owner_ids(partition_of(b"{user}", world.ring.q))
    for key in values:
        ask(world, owners[0], f"SET {key} {VALUE.decode()}")
    world.run(100)
    return world, min(set(world.names) - set(owners)), owners[0]


def waiters(world, pool):
    return {name: len(getattr(world.node(name).local.memory, pool).waiting) for name in world.names}


FOREIGN = {
    "GET {user}:0": VALUE,
    "MGET {user}:0 {user}:1": [VALUE] * 2,
    f"EXISTS {' '.join(TAGGED)}": 30,
    f"EXISTS {' '.join(f'{{user}}:none:{number}' for number in range(600))} {{user}}:0": 1,
    f"""EVAL "return #redis.call('mget', unpack(KEYS))" 33 a b c {" ".join(TAGGED)}""": 33,
}


@pytest.mark.parametrize("line", FOREIGN, ids=lambda line: line[:20])
def test_a_node_without_copies_gets_no_large_value_before_it_has_memory_for_it(line):
    world, stranger, owner = without_copies()
    ask(world, owner, "MSET {user}:a 1 {user}:b 2")
    memory = world.node(stranger).local.memory
    memory.unread = BUDGET
    replies = Client(world, stranger).send(line)
    for _ in range(100):
        world.run(1)
        assert not any(each.local.memory.steps.held for each in world.nodes.values())
    world.run(3_000)
    assert not replies and memory.counts()["memory_waiters"] == 1
    assert ask(world, stranger, "GET {user}:a") == b"1"
    assert ask(world, stranger, "MGET {user}:a {user}:b") == [b"1", b"2"]

    memory.unread = 0

    world.run_until(lambda: replies)
    assert replies == [FOREIGN[line]]


def test_a_crowd_of_reads_waits_at_the_node_without_copies_and_not_at_the_owners():
    world, stranger, _ = without_copies()
    lines = [*FOREIGN][:3] * 20
    sent = [(line, Client(world, stranger).send(line)) for line in lines]
    while not all(replies for _, replies in sent):
        world.run(1)
        assert max(waiters(world, "steps").values()) < 20
    assert [line for line, replies in sent if replies != [FOREIGN[line]]] == []
    world.run(200)
    assert not any(each.local.memory.used for each in world.nodes.values())


@pytest.mark.parametrize(("name", "reply"), [("GET", VALUE), ("GETDEL", VALUE)], ids=["r", "w"])
def test_a_pipeline_of_foreign_keys_that_are_too_large_together_goes_in_parts(
    monkeypatch, name, reply
):
    monkeypatch.setattr(config, "GROUP_BYTES_MAX", 5 * len(VALUE))
    world, stranger, _ = without_copies()
    commands, replies = [(name.encode(), key.encode()) for key in TAGGED], []
    world.node(stranger).door.connect().send(commands, replies.append, whole=True)
    while len(replies) < len(TAGGED):
        world.run(1)
        assert world.node(stranger).local.memory.transactions.used < 10 * len(VALUE)
    assert replies == [reply] * len(TAGGED)


def test_a_native_get_of_a_foreign_value_is_refused_within_its_timeout():
    world, stranger, _ = without_copies(TAGGED[:1])
    world.node(stranger).local.memory.unread = BUDGET
    failed = world.wait(world.get(TAGGED[0], stranger, mode="strong")).failed
    assert failed.cause == causes.NO_MEMORY


def test_an_owner_loads_a_large_value_once_to_measure_it_for_a_crowd(monkeypatch):
    world, _ = filled()
    local = world.node("n1").local
    world.run(config.MEASURED_MS)
    loaded, load = [], local.store.registers_of
    monkeypatch.setattr(local.store, "registers_of", lambda keys: loaded.extend(keys) or load(keys))
    sizes = {stored_bytes(local, [b"k0"]) for _ in range(50)}
    assert loaded == [b"k0"] and len(sizes) == 1 and min(sizes) > len(VALUE)

    ask(world, "n2", "SET k0 small")
    world.run(config.MEASURED_MS)
    assert stored_bytes(local, [b"k0"]) < local.memory.small


MANY = [f"k{number}" for number in range(60)]


def behind_slow_links():
    """Five nodes at which two readings of `MANY` take longer than the timeout of a command."""
    world, _ = filled(5)
    for key in MANY:
        ask(world, "n1", f"SET {key} {VALUE.decode()}")
    world.wait(world.put("weak", "v", "n1", mode="eventual"))
    world.run(100)
    for link in permutations(world.names, 2):
        world.network.weather[link] = Weather(tenths(50))
    return world


@pytest.mark.parametrize(
    ("start", "first"),
    [
        ("""EVAL "return redis.call('mget', unpack(KEYS))" 61""", []),
        ("MGET", []),
        ("MGET weak", [b"v"]),
    ],
    ids=["script", "strong", "eventual"],
)
def test_an_absent_key_does_not_fail_a_long_reading(start, first):
    reply = ask(behind_slow_links(), "n1", f"{start} none {' '.join(MANY)}")
    assert reply == [*first, None, *[VALUE] * len(MANY)]


def test_nor_does_it_fail_a_long_pipeline():
    world, replies = behind_slow_links(), []
    commands = [(b"GET", key.encode()) for key in ("none", *MANY, "none")]
    world.node("n1").door.connect().send(commands, replies.append, whole=True)
    world.run_until(lambda: len(replies) == len(commands))
    assert replies == [None, *[VALUE] * len(MANY), None]
