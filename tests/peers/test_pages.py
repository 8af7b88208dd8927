"""Large collections beside redis-server, with pages so small that they split and merge all the time."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import closing
from random import Random

import pytest

from tests.harness.fronts.large import LINES, UNORDERED, LargeCommands
from tests.harness.fronts.redis_server import needs_redis, redis_server
from tests.peers.conftest import SEEDS
from tests.peers.declared import STALLS_MAX, missed_deadline
from tests.peers.replies import Server, first_difference
from tests.suites.servers import HOST, Nodes, three_nodes

pytestmark = needs_redis


@pytest.fixture(scope="module")
def tiny() -> Iterator[Nodes]:
    with three_nodes("-q", "16", page_bytes=96) as cluster:
        yield cluster


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", [kind for kind in LINES if kind != "groups"])
def test_random_commands_on_tiny_pages_have_the_replies_of_redis(
    tiny, tmp_path, kind, seed
) -> None:
    """Alone and in pipelines, in transactions and in scripts. `test_groups.py` has the groups."""
    draw, late = Random(f"{seed} {kind}"), []
    source = LargeCommands(draw, kind)
    door = socket.create_connection((HOST, draw.choice(tiny.ports("redis"))), 60)
    with (
        redis_server(tmp_path) as connect,
        closing(Server(door)) as ours,
        closing(Server(connect().socket)) as theirs,
    ):
        ours.reset()
        for _ in range(100):
            commands = [command for _ in range(draw.randint(1, 5)) for command in source.some()]
            replies = ours.ask(commands), theirs.ask(commands)
            if found := first_difference(commands, *replies, unordered=UNORDERED):
                assert missed_deadline(found[1]), found
                late.append(found[1])
                ours.reset()
                theirs.reset()
    assert len(late) <= STALLS_MAX, late
