"""One keyspace: a plain read or write follows the mode of its key, whichever way it comes in."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.client.typist import Typist
from kvnode.config import Settings
from kvnode.core.registers.intents import MISSING
from kvnode.core.values.consensus import decode_register
from kvnode.protocol import causes
from kvnode.protocol.messages import Condition, Error, Get, Put, Scan, Written
from kvnode.protocol.types import ALL, DEFAULT, EVENTUAL, STRONG, NodeId, Version, decode_record
from kvnode.sim.judge.redis import ErrorReply
from kvnode.sim.world.clients import Call
from kvnode.sim.world.world import World
from tests.harness.sim.dialogue import ask, send

REFUSED = ErrorReply(f"ERR {causes.EVENTUAL_KEY()}: kvctl convert cart")


@pytest.fixture
def world() -> World:
    """Three nodes."""
    world = World(seed=1)
    world.run(1_000)
    return world


def put(world: World, key: str, value: str | None, via: str = "n1", **more: Any) -> Call:
    """A native write that names no mode."""
    name, data = world.name(key, "ann"), value and value.encode()
    request = Put(world.clients.next_number(), key.encode(), data, DEFAULT, EVENTUAL, 2_000)
    request = replace(request, follow=True, author=name.author, number=name.number, **more)
    return world.wait(world.clients.call(b"ann", NodeId(via), request))


def get(world: World, key: str, via: str = "n1", **more: Any) -> Call:
    """A native read that names no mode."""
    request = Get(world.clients.next_number(), key.encode(), DEFAULT, EVENTUAL, 2_000, follow=True)
    return world.wait(world.clients.call(b"ann", NodeId(via), replace(request, **more)))


def strays(world: World, limit: int = 100) -> list[bytes]:
    """What `kvctl check` names."""
    found, after = [], b""
    while True:
        scan = Scan(world.clients.next_number(), after, b"", limit, 1, 2_000, strays=True)
        page = world.ask("n1", scan)
        found, after = [*found, *page.strays], page.after
        if not page.more:
            return found


def accepted(world: World, name: str, key: bytes) -> Version:
    """The version in a node's register."""
    blob = decode_register(world.disk(name).register(key)).value
    return decode_record(blob)[0] if blob else MISSING


def test_a_delete_that_a_minority_has_acknowledged_is_reported() -> None:
    """The owners of the strong key are on the other side of a split, and keep its value."""
    world = World(seed=1, nodes=5)
    world.run(1_000)
    routes = world.node("n1").local.routes
    owners = routes.owners[routes.partition(b"token")]
    others = [name for name in world.nodes if name not in owners]
    ask(world, owners[0], "SET token valid")
    world.partition(owners, others)
    world.run(4_000)

    assert isinstance(put(world, "token", None, via=others[0]).result, Written)
    world.heal()
    world.run(10_000)

    assert strays(world) == [b"token"]
    ask(world, owners[0], "DEL token")
    world.run(100)
    assert strays(world) == []


def test_so_is_one_between_the_commit_of_a_transaction_and_its_release() -> None:
    """The coordinator dies at its commit, and a reader releases the key after the delete."""
    world = World(seed=1, nodes=5)
    world.run(1_000)
    routes = world.node("n1").local.routes
    owners = routes.owners[routes.partition(b"{t}b")]
    others = [name for name in world.nodes if name not in owners]
    wire = world.node(owners[0]).door.connect()
    wire.send([(b"MSET", b"{t}a", b"1", b"{t}b", b"2")], lambda _: None)
    world.run_until(lambda: accepted(world, owners[1], b"{t}a").value == b"1")
    world.crash(owners[0])
    world.partition(owners, others)
    world.run(4_000)
    assert accepted(world, owners[1], b"{t}b").intent

    assert isinstance(put(world, "{t}b", None, via=others[0]).result, Written)
    world.run(100)
    assert ask(world, owners[1], "GET {t}b") == [b"2"]
    world.restart(owners[0])
    world.heal()
    world.run(10_000)

    assert strays(world) == [b"{t}b"]


def test_a_delete_just_before_a_transaction_is_no_stray(world: World) -> None:
    put(world, "b", None)

    assert ask(world, "n2", "MSET a 1 b 2") == [b"OK"]

    world.run(100)
    assert strays(world) == []


def test_a_flush_deletes_the_eventual_value_beside_a_strong_key_too(world: World) -> None:
    """Otherwise the cluster would never be empty, and refuse a restore."""
    ask(world, "n1", "SET k strong")
    put(world, "k", "stray", force=True, w=ALL)

    assert ask(world, "n2", "FLUSHALL", "KEYS *") == [b"OK", []]


def test_a_delete_before_a_key_becomes_strong_is_no_stray(world: World) -> None:
    put(world, "cart", "milk")
    put(world, "cart", None)

    assert ask(world, "n2", "SET cart tea") == [b"OK"]

    world.run(100)
    assert strays(world) == []


def test_mget_of_an_eventual_key_is_answered_while_another_of_its_keys_is_busy(world) -> None:
    put(world, "config", "blue")
    busy = True

    def count(wire) -> None:
        wire.send([(b"INCR", b"visits")], lambda _: busy and count(wire))

    for name in ("n2", "n2", "n3"):
        count(world.node(name).door.connect())
    world.run(50)

    replies = [ask(world, "n1", "MGET config visits")[0] for _ in range(10)]

    busy = False
    assert [reply[0] for reply in replies] == [b"blue"] * 10


def test_each_client_reads_and_writes_what_the_other_has_written(world: World) -> None:
    """Each key keeps the mode of its first write."""
    assert not put(world, "cart", "milk").written.register
    assert ask(world, "n2", "GET cart", "SET cart eggs", "SET v 1") == [b"milk", b"OK", b"OK"]
    assert put(world, "v", "2", "n3").written.register
    assert ask(world, "n2", "INCR v") == [3]
    reads = [get(world, key, "n3") for key in ("cart", "v")]
    assert [(r.values, r.result.register) for r in reads] == [([b"eggs"], False), ([b"3"], True)]
    assert not strays(world)


def test_every_plain_command_follows_the_key(world: World) -> None:
    """Alone, with other keys, and in a packet."""
    for key in "abc":
        put(world, key, key)
    assert ask(world, "n2", "SET s 1", "MGET a s x", "EXISTS a s x", "STRLEN a", "TYPE a") == [
        *(b"OK", [b"a", b"1", None], 2, 1, b"string")
    ]
    assert ask(world, "n2", "SET a 1", "SET b 2 EX 50", "SET t 3", "GET a", "TTL b", "GET t") == [
        *(b"OK", b"OK", b"OK", b"1", 50, b"3")
    ]
    assert ask(world, "n3", "DEL c", "DEL a s x b", "DBSIZE") == [1, 3, 1]
    assert "invalid expire time" in ask(world, "n1", "SET t 1 EX 0")[0].text
    put(world, "a", "again")
    assert "invalid expire time" in ask(world, "n1", "SET a 1 EX 0")[0].text


@pytest.mark.parametrize(
    "lines",
    [
        ["INCR cart"],
        ["SET cart x NX"],
        ["APPEND cart x"],
        ["EXPIRE cart 5"],
        ["MSET a 1 cart 2"],
        ["RENAME cart z"],
        ["MULTI", "SET z 1", "SET cart 2", "EXEC"],
        ["WATCH cart", "MULTI", "SET z 1", "EXEC"],
    ],
)
def test_what_must_be_atomic_is_refused_with_the_command_that_converts(
    world: World, lines: list[str]
) -> None:
    """Nothing is written, and the key keeps its mode."""
    put(world, "cart", "1")
    assert ask(world, "n2", *lines)[-1] == REFUSED
    assert ask(world, "n3", "MGET a z cart") == [[None, None, b"1"]]
    assert not put(world, "cart", "2").written.register


def test_a_context_is_a_condition_on_a_strong_key(world: World) -> None:
    """It replaces what was read, and nothing newer."""
    ask(world, "n1", "SET k 1")
    seen = get(world, "k").context.token
    assert put(world, "k", "2", context=seen).written.register
    assert put(world, "k", "3", context=seen).failed.error == Error.CONFLICT
    assert put(world, "k", "4", condition=Condition.ABSENT).failed.error == Error.CONFLICT
    assert get(world, "k").values == [b"2"]


def lagging(world: World, write: Any) -> None:
    """n3 misses a write, and has not caught up yet."""
    world.network.holds_cut = 0.0
    world.partition({"n1", "n2"}, {"n3"}, one_way=True)
    write()
    world.run(5)
    world.heal()


@pytest.mark.parametrize("value", ["new", None])
def test_an_owner_that_lacks_the_register_is_told_by_the_others(
    world: World, value: str | None
) -> None:
    """Its version of a put is taken back."""
    lagging(world, lambda: ask(world, "n1", "SET k old"))
    assert not world.disk("n3").register(b"k")
    assert put(world, "k", value, "n3").written.register
    world.converge()
    assert ask(world, "n2", "GET k") == [value and value.encode()]
    assert not strays(world)


def test_a_get_at_such_an_owner_shows_the_register(world: World) -> None:
    """It has found nothing itself, and so have the others among their versions."""
    lagging(world, lambda: ask(world, "n1", "SET k old"))
    assert get(world, "k", "n3").values == [b"old"]


@pytest.mark.parametrize(("line", "told"), [("GET cart", b"milk"), ("INCR cart", REFUSED)])
def test_a_door_that_lacks_the_versions_is_told_by_the_others(
    world: World, line: str, told: Any
) -> None:
    """It makes no register beside them."""
    lagging(world, lambda: put(world, "cart", "milk"))
    assert not world.disk("n3").holds(b"cart")
    assert ask(world, "n3", line) == [told]


def split(key: str, **settings: int) -> tuple[World, str, str]:
    """One owner of a key is cut off, with a node that stands in. Returns it, and another owner."""
    world = World(seed=1, nodes=5, settings=Settings(**settings))
    world.run(1_000)
    alone, other, _ = world.owners(key)
    side = {alone, world.stranger(key)}
    if key == "cart":
        put(world, key, "milk", w=ALL)
    world.partition(side, set(world.nodes) - side)
    world.run(3_000)
    return world, alone, other


def test_a_door_writes_an_eventual_key_in_a_minority() -> None:
    """That is what its mode promises."""
    world, alone, _ = split("cart")
    assert ask(world, alone, "SET cart eggs", "GET cart") == [b"OK", b"eggs"]


def test_a_put_beside_a_strong_key_stays_readable_and_is_named() -> None:
    """The node that took it was cut off. Plain reads show the register."""
    world, alone, other = split("k")
    assert ask(world, other, "SET k strong") == [b"OK"]
    assert not put(world, "k", "stray", alone).written.register
    world.heal()
    world.converge()
    assert strays(world) == [b"k"]
    assert world.wait(world.get("k", other)).values == [b"stray", b"strong"]
    assert (get(world, "k", alone).values, ask(world, alone, "GET k")) == ([b"strong"], [b"strong"])


def test_a_stray_does_not_undo_a_delete_however_long_it_stays() -> None:
    """The tombstone is not reaped meanwhile, and the key can be written again."""
    world, alone, other = split("k", grace_ms=20_000, write_deadline_ms=5_000)
    ask(world, other, "SET k strong")
    put(world, "k", "stray", alone)
    world.heal()
    world.converge()
    assert ask(world, other, "DEL k") == [1]
    world.run(50_000)
    assert (strays(world), get(world, "k").values) == ([b"k"], [])
    assert ask(world, alone, "GET k", "SET k again NX") == [None, b"OK"]


@pytest.mark.parametrize("limit", [1, 3, 100])
def test_the_scan_for_strays_skips_none(world: World, limit: int) -> None:
    """Registers and versions are mixed, in pages of any size."""
    for n in range(12):
        if n % 3:
            ask(world, "n1", f"SET k{n:02} strong")
        if n % 2:
            put(world, f"k{n:02}", "weak", force=True, w=ALL)
    assert strays(world, limit) == [b"k01", b"k05", b"k07", b"k11"]


@pytest.mark.parametrize("follows", [False, True])
def test_hosts_with_a_copy_of_one_home_do_not_both_get_a_lock(
    world: World, tmp_path: Path, follows: bool
) -> None:
    """They ask in the same millisecond. And a later put stands, though its clock is behind."""
    a, b = tmp_path / "a", tmp_path / "b"
    Typist(a).name(b"any", world.wall_ms)
    b.write_bytes(a.read_bytes())
    ask(world, "n1", "SET k free", "DEL k")

    def write(home: Path, ahead_ms: int, condition: Condition) -> Call:
        past = {} if condition else None
        name = Typist(home).name(b"k", world.wall_ms + ahead_ms, past, alone=not follows)
        request = Put(world.clients.next_number(), b"k", home.name.encode(), DEFAULT, STRONG, 2_000)
        request = replace(request, condition=condition, author=name.author, number=name.number)
        request = replace(request, mode=EVENTUAL, follow=True) if follows else request
        return world.clients.call(b"host", NodeId("n1"), request)

    locks = [write(home, 0, Condition.ABSENT) for home in (a, b)]
    assert sum(isinstance(world.wait(call).result, Written) for call in locks) == 1
    for home, ahead_ms in (a, 3_000), (b, 0):
        assert world.wait(write(home, ahead_ms, Condition.NONE)).written
    assert get(world, "k").values == [b"b"]


def deleted(world: World, key: str) -> None:
    """A key that was put and deleted in mode eventual."""
    put(world, key, "old")
    put(world, key, None)
    world.run(50)


def test_a_get_beside_the_first_set_of_a_deleted_key_is_null_or_the_value(world: World) -> None:
    """Its old tombstone is no value of another mode."""
    replies = []
    for n in range(20):
        deleted(world, f"k{n}")
        told = send(world.node("n1").door.connect(), f"SET k{n} new")
        while not told:
            replies += ask(world, "n2", f"GET k{n}")
    assert set(replies) == {None, b"new"}


@pytest.mark.parametrize("seed", range(10))
def test_a_value_that_is_not_chosen_does_not_exist(seed: int) -> None:
    """Once EXISTS has said 1, GET does not say null. n1 alone has accepted the value."""
    world = World(seed)
    world.network.holds_cut = 0.0
    world.run(500)
    deleted(world, "k")
    send(world.node("n1").door.connect(), "SET k new")
    world.run(seed * 0.3)
    exists = send(world.node("n1").door.connect(), "EXISTS k")
    outbox = world.node("n1").local.outbox
    world.run_until(lambda: bool(decode_register(outbox.register(b"k")).value))
    world.partition({"n1"}, {"n2", "n3"}, one_way=True)
    world.run_until(lambda: bool(exists))
    assert (exists, ask(world, "n2", "GET k")) != ([1], [None])


def test_the_refusal_of_a_key_whose_quoted_name_is_very_long_reaches_the_client(world):
    key = "'" * 1_000
    world.wait(world.put(key, "1", "n1"))
    failed = world.wait(world.put(key, "2", "n1", mode="strong")).failed
    assert (failed.cause, failed.hint) == (causes.EVENTUAL_KEY, "kvctl convert KEY")
