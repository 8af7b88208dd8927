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
from tests.conftest import eventually
from tests.harness.fronts.redis_server import needs_redis, pack_command, redis_server
from tests.peers.conftest import SEEDS
from tests.peers.declared import STALLS_MAX, Difference, differences, is_declared, missed_deadline
from tests.peers.grammar import GROUPS, TIMES, UNORDERED, Command, random_commands
from tests.suites.servers import HOST, Nodes

pytestmark = needs_redis
TABLE = differences("docs/redis.md")
ROUNDS, BATCHES = 50, 5
"""Each round begins without keys, and has pipelines of up to 20 commands."""
RESET = [(b"DISCARD",), (b"UNWATCH",), (b"SELECT", b"0"), (b"FLUSHALL",), (b"SCRIPT", b"FLUSH")]
RESET += [(b"CLIENT", b"SETNAME", b"")]


class Server:
    """A connection whose replies keep their types: each is its first byte, and its text or its parts."""

    def __init__(self, connection: socket.socket) -> None:
        self._socket, self._file = connection, connection.makefile("rb")

    def ask(self, commands: list[Command]) -> list[Any]:
        """The replies to one pipeline."""
        self._socket.sendall(b"".join(map(pack_command, commands)))
        return [self._read() for _ in commands]

    def reset(self) -> None:
        """Delete all keys and scripts, and leave the connection as a new one."""
        assert eventually(lambda: self.ask(RESET)[3] == ("+", "OK"), 60)

    def _read(self) -> tuple[str, Any]:
        line = self._file.readline().decode("latin-1")
        assert line, "the server has hung up"
        kind, text = line[0], line[1:-2]
        if kind in "$=" and text != "-1":
            return kind, repr(self._file.read(int(text) + 2)[:-2])[1:]
        if kind in "*~%" and text != "-1":
            return kind, [self._read() for _ in range(int(text) * (2 if kind == "%" else 1))]
        return kind, text

    def close(self) -> None:
        self._file.close()
        self._socket.close()


def shown(reply: tuple[str, Any], *, ordered: bool = True) -> str:
    """A reply as the table writes it."""
    kind, content = reply
    if isinstance(content, str):
        return kind + content
    parts = [shown(part, ordered=ordered) for part in content]
    return f"{kind}[{' '.join(parts if ordered else sorted(parts))}]"


def difference(command: Command, ours: Any, theirs: Any) -> tuple[str, str] | None:
    """Both replies, if they differ."""
    first, second = (shown(reply, ordered=command[0] not in UNORDERED) for reply in (ours, theirs))
    if command[0] in TIMES and ours[0] == theirs[0] == ":":
        a, b = int(ours[1]), int(theirs[1])
        if min(a, b) > 0 and abs(a - b) <= TIMES[command[0]]:
            return None
    return None if first == second else (first, second)


def first_difference(
    commands: list[Command], ours: list, theirs: list
) -> tuple[Command, str, str] | None:
    """The first command whose replies differ, also inside a transaction, and those replies."""
    queued: list[Command] = []
    for command, own, other in zip(commands, ours, theirs, strict=True):
        if command == (b"EXEC",) and type(own[1]) is type(other[1]) is list:
            found = first_difference(queued, own[1], other[1])
        else:
            replies = difference(command, own, other)
            found = replies and (command, *replies)
        if found:
            return found
        queued = [*queued, command] if own == ("+", "QUEUED") else queued * (own[0] == "-")
    return None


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
    keyed = {name for name, spec in TOP.items() if spec.keys([b"1"] * 9) and spec.group != "kv"}
    assert keyed - sent == {"ssubscribe", "sunsubscribe"}, "only these have several replies"
