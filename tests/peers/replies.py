"""Connections to Redis servers, and how their replies differ."""

from __future__ import annotations

import socket
from typing import Any

from tests.conftest import eventually
from tests.harness.fronts.redis_server import pack_command
from tests.peers.grammar import TIMES, UNORDERED, Command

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


def difference(
    command: Command, ours: Any, theirs: Any, unordered: set[bytes]
) -> tuple[str, str] | None:
    """Both replies, if they differ."""
    first, second = (shown(reply, ordered=command[0] not in unordered) for reply in (ours, theirs))
    if command[0] in TIMES and ours[0] == theirs[0] == ":":
        a, b = int(ours[1]), int(theirs[1])
        if min(a, b) > 0 and abs(a - b) <= TIMES[command[0]]:
            return None
    return None if first == second else (first, second)


def first_difference(
    commands: list[Command], ours: list, theirs: list, unordered: set[bytes] = UNORDERED
) -> tuple[Command, str, str] | None:
    """The first command whose replies differ, also inside a transaction, and those replies."""
    queued: list[Command] = []
    for command, own, other in zip(commands, ours, theirs, strict=True):
        if command == (b"EXEC",) and type(own[1]) is type(other[1]) is list:
            found = first_difference(queued, own[1], other[1], unordered)
        else:
            replies = difference(command, own, other, unordered)
            found = replies and (command, *replies)
        if found:
            return found
        queued = [*queued, command] if own == ("+", "QUEUED") else queued * (own[0] == "-")
    return None
