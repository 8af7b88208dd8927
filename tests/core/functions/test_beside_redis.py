"""The same random commands for our functions and for a real redis-server: every reply is the same
bytes.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Iterator

import pytest

from kvnode.core.functions import Content
from kvnode.fronts.protocols import FUNCTIONS
from kvnode.fronts.redis.resp import pack
from tests.harness.fronts.redis_server import (
    RealRedis,
    needs_redis,
    random_command,
    redis_server,
    same,
)

pytestmark = needs_redis

COMMANDS, AT_ONCE = 5_000, 100


@pytest.fixture(scope="module")
def connect(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[[], RealRedis]]:
    """Opens connections to one redis-server."""
    with redis_server(tmp_path_factory.mktemp("redis")) as connect:
        yield connect


@pytest.mark.parametrize("seed", range(3))
def test_random_commands_have_the_replies_of_redis(
    seed: int, connect: Callable[[], RealRedis]
) -> None:
    """Strings, bits, times to live and hashes, with arguments that are often wrong."""
    draw = random.Random(seed)
    theirs, ours = connect(), dict[bytes, Content]()
    theirs.ask((b"FLUSHALL",))

    for _ in range(COMMANDS // AT_ONCE):
        commands = [random_command(draw) for _ in range(AT_ONCE)]
        for command, expected in zip(commands, theirs.ask(*commands), strict=True):
            name, key, *args = command
            before = ours.get(key, Content(None))
            reply, after = FUNCTIONS.apply(name, args, before, int(time.time() * 1000))
            if after is not None:
                ours[key] = after
            assert same(command, pack(reply), expected), (
                f"seed {seed}: {command} on {before} gives {pack(reply)!r}, Redis says {expected!r}"
            )
    theirs.close()
