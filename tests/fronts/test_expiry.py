"""When a value ends, as clients of Redis and memcached are told: by one word of all owners, and not by
the clock of the node that they happen to ask.
"""

from __future__ import annotations

from random import Random

from kvnode.config import TTL_MS_MAX
from kvnode.core.functions import Problem, Simple
from kvnode.core.functions.packing import unpack_reply
from kvnode.fronts.common.desk import Desk
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.protocol.messages import Get, Got
from kvnode.protocol.types import decode_record
from kvnode.sim.world.world import World
from tests.harness.core.hand import WALL, blob, version


def test_a_value_that_the_owners_show_has_not_expired_by_the_clock_of_the_door() -> None:
    """The node that is asked is two seconds ahead. By way of another node the same client would be
    given the value a moment later.
    """
    desk = Desk(RedisConnection(1), Random(1), lambda *_: Problem("ERR"))
    output = b""
    for line in (b"GET k\r\n", b"STRLEN j\r\n"):
        desk.connection.receive(line)
        (ask,) = desk.take(WALL).messages
        assert isinstance(ask, Get)
        record = blob(version(1, 0, expires_at=WALL + 1_000))
        desk.hear([Got(ask.rid, 1, record, register=True)], WALL + 2_000)
        output += desk.take(WALL).output

    assert output == b"$1\r\nv\r\n:1\r\n"


def test_a_memcached_value_may_be_kept_until_the_end_of_all_clocks() -> None:
    """The greatest number of seconds is more milliseconds than a record can hold. It means as long as
    any value may live.
    """
    world = World(seed=1)
    world.run(500)
    args = (b"v", b"0", b"%d" % (2**63 - 1))
    put = world.wait(world.put("k", None, "n1", mode="strong", function=b"mc:set", args=args))
    assert unpack_reply(put.written.reply) == Simple("STORED")
    read = world.wait(world.get("k", "n2", mode="strong")).result
    assert isinstance(read, Got)
    (there,) = decode_record(read.record)
    assert 0 < there.expires_at - world.wall_ms <= TTL_MS_MAX
