"""What a Redis client is told of a key that `kvctl put` has written: never that there is none."""

from __future__ import annotations

from random import Random

import hiredis
import pytest

from kvnode.fronts.desk import Cursors, Desk
from kvnode.fronts.redis import RedisConnection
from kvnode.protocol.messages import Error, Failed, Got
from kvnode.sim.world.world import World
from tests.harness.core.hand import WALL, blob, version
from tests.harness.fronts.guests import Visit


@pytest.fixture
def client() -> Visit:
    """It has written `cart` in mode eventual, as `kvctl put` does, and is in mode strong again."""
    client = Visit()
    for line in ("KV.MODE eventual", "SET cart milk EX 100", "KV.MODE strong", "SET visits 41"):
        assert client.ask(line) == "OK"
    return client


@pytest.mark.parametrize("line", ["GET cart", "MGET visits cart", "STRLEN cart", "HGETALL cart"])
def test_a_value_of_another_mode_is_an_error_and_not_null(client: Visit, line: str) -> None:
    """Null would mean that the key is free."""
    told = client.ask(line)
    assert isinstance(told, hiredis.ReplyError)
    assert "written in another mode" in str(told)


def test_what_keys_lists_exists_and_the_error_names_a_way_to_read_it(client: Visit) -> None:
    """KEYS, EXISTS, TYPE and TTL agree."""
    assert client.ask("KEYS *") == ["cart", "visits"]
    assert client.ask("EXISTS cart visits eggs") == 2
    assert client.ask("TYPE cart") == "string"
    assert client.ask("TTL cart") == 100
    assert "KV.MODE eventual" in str(client.ask("GET cart"))
    assert client.ask("KV.MODE eventual") == "OK"
    assert client.ask("GET cart") == "milk"


def test_a_key_without_any_value_is_null(client: Visit) -> None:
    """Never written, or deleted in either mode."""
    assert client.ask("GET eggs") is None
    assert client.ask("DEL visits") == 1
    assert client.ask("GET visits") is None
    assert client.ask("KV.MODE eventual") == "OK"
    assert client.ask("DEL cart") == 1
    assert client.ask("KV.MODE strong") == "OK"
    assert client.ask("GET cart") is None


def test_who_reads_a_key_while_it_is_written_for_the_first_time_hears_of_no_other_mode() -> None:
    """A read that found nothing is followed by a look for values of other modes. The key may have been
    written between the two: then its value is one of mode strong.
    """
    world = World(seed=1)
    world.run(500)
    told: list[object] = []
    for i in range(40):
        key = b"k%d" % i
        world.node(f"n{i % 3 + 1}").door.connect().send([(b"GET", key)], told.append)
        world.run(i % 10 / 2)
        world.node("n1").door.connect().send([(b"SET", key, b"v")], lambda _: None)
        world.run(i % 10 / 5)
        world.node(f"n{i % 3 + 1}").door.connect().send([(b"GET", key)], told.append)
        world.run(100)
    assert len(told) == 80
    assert {*map(str, told)} == {"None", "b'v'"}


@pytest.mark.parametrize(("line", "told"), [(b"EXISTS k", b":0"), (b"GET k", b"$-1")])
def test_a_value_that_one_owner_alone_accepted_does_not_exist(line: bytes, told: bytes) -> None:
    """The second look meets it. It may never be chosen, and the next read may find nothing again."""
    desk = Desk(RedisConnection(1), Cursors(Random(1)), lambda *_: None)
    desk.connection.receive(line + b"\r\n")
    for got in Got(1, 1, b""), Got(1, 1, blob(version(5, 0)), register=True):
        desk.take(WALL)
        desk.hear([got], WALL)
    assert desk.take(WALL).output.strip() == told


def test_each_get_of_a_packet_is_told_what_it_would_be_told_alone() -> None:
    """The node answers the last one first: a value, nothing, a value of another mode, and a refusal."""
    desk = Desk(RedisConnection(1), Cursors(Random(1)), lambda *_: None)
    desk.connection.receive(b"GET a\r\nGET b\r\nGET c\r\nGET d\r\n")
    assert len(desk.take(WALL).messages) == 4
    value = version(5, 0)
    refusal = Failed(rid=4, epoch=1, error=Error.UNAVAILABLE, message="too few", hint="")
    desk.hear([refusal, Got(3, 1, b""), Got(2, 1, b""), Got(1, 1, blob(value))], WALL)
    looks = desk.take(WALL)
    assert (len(looks.messages), looks.output) == (2, b"")

    desk.hear([Got(3, 1, blob(value)), Got(2, 1, b"")], WALL)
    _, first, second, third, fourth = desk.take(WALL).output.splitlines()
    assert (first, second, fourth) == (value.value, b"$-1", b"-CLUSTERDOWN too few")
    assert b"written in another mode" in third
