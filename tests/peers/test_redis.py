"""The Redis door beside redis-server."""

from __future__ import annotations

import shlex
import socket
from collections.abc import Iterator
from contextlib import closing
from random import Random
from typing import Any

import pytest

from kvnode.fronts.redis.commands import TOP
from tests.harness.fronts.redis_server import needs_redis, redis_server
from tests.peers.conftest import SEEDS
from tests.peers.declared import STALLS_MAX, Difference, differences, is_declared, missed_deadline
from tests.peers.grammar import GROUPS, random_commands
from tests.peers.replies import Server, first_difference, shown
from tests.suites.servers import HOST, Nodes

pytestmark = needs_redis
TABLE = differences("docs/redis-commands.md")
ROUNDS, BATCHES = 50, 5
"""Each round begins without keys, and has pipelines of up to 20 commands."""


@pytest.fixture(scope="module")
def connect(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """Opens connections to a redis-server."""
    with redis_server(tmp_path_factory.mktemp("redis")) as opened:
        yield opened


@pytest.fixture
def both(nodes: Nodes, connect: Any) -> Iterator[tuple[Server, Server]]:
    """A new connection to the door, and one to redis-server."""
    door = socket.create_connection((HOST, nodes.ports("redis")[0]), 60)
    with closing(Server(door)) as ours, closing(Server(connect().socket)) as theirs:
        for server in (ours, theirs):
            server.reset()
        yield ours, theirs


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("version", [2, 3])
def test_random_commands_have_the_replies_of_redis(both, version: int, seed: int) -> None:
    """Alone and in pipelines, in transactions and in scripts."""
    draw, wrong, compared = Random(f"{seed} {version}"), [], 0
    late = []
    for server in both:
        server.ask([(b"HELLO", b"%d" % version)])
    for _ in range(ROUNDS):
        lines, sent = draw.choice(GROUPS) * 4 + draw.choice(GROUPS), []
        for _ in range(BATCHES):
            commands = [c for _ in range(draw.randint(1, 20)) for c in random_commands(draw, lines)]
            sent += commands
            if found := first_difference(commands, *(server.ask(commands) for server in both)):
                command, ours, theirs = found
                calls = command[0].startswith(b"EVAL") and b"unpack(ARGV)" in command[1]
                name = command[3 + int(command[2])] if calls else command[0]
                if missed_deadline(ours):
                    late.append(ours)
                elif not is_declared(TABLE, name.decode(), ours, theirs):
                    before = sent[: len(sent) - len(commands) + commands.index(command)]
                    wrong.append(f"{command}\n  here: {ours}\n  Redis: {theirs}\n  after {before}")
                break  # the keys may differ now
            compared += len(commands)
        for server in both:
            server.reset()
    print(f"RESP{version}, seed {seed}: {compared} equal replies")
    assert len(late) <= STALLS_MAX, late
    assert not wrong, "\n".join(wrong)
    assert compared > ROUNDS * BATCHES * 5, "the table hides too much"


@pytest.mark.parametrize("row", TABLE, ids=lambda row: row.example[-1])
def test_each_declared_difference_is_true(both, row: Difference) -> None:
    """Or the installed Redis is of 7.2 or later, and the row says that this is as there."""
    commands = [tuple(word.encode() for word in shlex.split(line)) for line in row.example]
    ours, theirs = (shown(server.ask(commands)[-1]) for server in both)
    newer = "redis_version:7.0" not in shown(both[1].ask([(b"DISCARD",), (b"INFO", b"server")])[1])
    assert row.fits(ours, theirs) or (newer and "7.2" in row.why and ours == theirs), (ours, theirs)


def test_every_command_on_keys_is_compared() -> None:
    """A new one needs a line of grammar."""
    draw = Random(1)
    lines = [line for group in GROUPS for line in group]
    sent = {c[0].decode().lower() for _ in range(5_000) for c in random_commands(draw, lines)}
    keyed = {name for name, spec in TOP.items() if spec.has_keys and spec.group != "kv"}
    assert keyed - sent == {"ssubscribe", "sunsubscribe"}, "only these have several replies"
