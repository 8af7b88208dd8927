"""Consumer groups beside redis-server, with pages so small that every tree has several levels.

`GROUP_SEEDS=50` runs more seeds. The first redis-server in PATH is used, which may be of 7.0 or a late 7.2.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from random import Random
from typing import Any

import hiredis
import pytest

from tests.harness.fronts.large import LargeCommands, assert_sound
from tests.harness.fronts.one_dict import Store
from tests.harness.fronts.redis_server import needs_redis, redis_server
from tests.peers.grammar import Command

pytestmark = needs_redis
VARYING = (b"idle", b"seen-time", b"radix-tree-keys", b"radix-tree-nodes")
ACTIVITY = (b"inactive", b"active-time")
COUNTERS = (b"entries-read", b"lag")
"""Redis 7.0 miscounts these after a trim."""


@pytest.fixture
def real(tmp_path) -> Iterator[Any]:
    """Sends one command to a redis-server."""
    with redis_server(tmp_path) as connect, connect().socket as connection:
        reader = hiredis.Reader(replyError=str)

        def ask(*words: Any) -> Any:
            connection.sendall(hiredis.pack_command(words))
            while (reply := reader.gets()) is False:
                data = connection.recv(1 << 16)
                assert data, "the server has hung up"
                reader.feed(data)
            return reply

        yield ask


def timeless(reply: Any, *, older: bool) -> Any:
    """A reply of XINFO or XPENDING without its times, and without what Redis 7.0 lacks."""
    match reply:
        case [b"name" | b"length", *_]:
            return [
                (name, value == -1 if name in ACTIVITY else timeless(value, older=older))
                for name, value in zip(reply[::2], reply[1::2], strict=True)
                if name not in VARYING + (ACTIVITY + COUNTERS) * older
            ]
        case [*entry, int(), int(deliveries)]:
            return [*entry, deliveries]
        case list():
            return [timeless(each, older=older) for each in reply]
    return reply


def creations(command: Command) -> list[Command]:
    """Create the consumer of a command, as Redis 7.0 does only when it gets an entry."""
    if command[0] == b"XREADGROUP":
        streams = command[command.index(b"STREAMS") + 1 :]
        keys = streams[: len(streams) // 2]
        return [(b"XGROUP", b"CREATECONSUMER", key, *command[2:4]) for key in keys]
    return [(b"XGROUP", b"CREATECONSUMER", *command[1:4])] * command[0].endswith(b"CLAIM")


@pytest.mark.parametrize("seed", range(int(os.environ.get("GROUP_SEEDS", "3"))))
def test_random_commands_on_groups_have_the_replies_of_redis(real, seed: int) -> None:
    older = b"redis_version:7.0" in real("INFO", "server")
    store, source = Store((64, 300, 8_000)[seed % 3]), LargeCommands(Random(seed), "groups")
    delivered = 0
    for _ in range(700):
        drawn = source.one()
        for command in [*creations(drawn) * older, drawn]:
            ours, theirs = (timeless(ask(*command), older=older) for ask in (store, real))
            assert ours == theirs, command
        delivered += drawn[0] == b"XREADGROUP" and isinstance(ours, list)
    assert_sound(store.contents)
    assert delivered > 10
