"""The connection to one Redis server, which is opened again when it has broken.

Promises: a new connection is to the same run of the server, in the same role and database, or the
move ends. Replies are those of RESP2, whatever version redis-py has. Never: sends a write again.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from typing import Any, TypeAlias

import redis

from kvctl.client.errors import Invalid, NoEndpoint, Refused
from kvctl.operate.copying import RETRY_PAUSES_S

RedisCommand: TypeAlias = tuple[str | bytes | int, ...]
PASSWORD = "KVCTL_REDIS_PASSWORD"  # noqa: S105 -- the name of a variable
CONNECT_S, REPLY_S = 10, 120
RIGHTS = 'docs/moving.md "Rights" names what the user needs'


def server_changed(what: str) -> Invalid:
    """The error for a server that is no longer the one with which the move began."""
    return Invalid(f"the move is not complete: {what}", "check its data, and run the command again")


def _info_fields(reply: bytes) -> dict[str, str]:
    lines = reply.decode(errors="replace").splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)


class RedisPrimary:
    """One server: a primary, or the replica that a URL names."""

    def __init__(self, options: dict[str, Any]) -> None:
        """Connect. Raises `KvError`."""
        self.address = f"{options['host']}:{options['port']}"
        kind: Any = redis.SSLConnection if "ssl_check_hostname" in options else redis.Connection
        self._password = options["password"]
        self._connection = kind(
            **options,
            protocol=2,
            encoding_errors="surrogateescape",
            socket_connect_timeout=CONNECT_S,
            socket_timeout=REPLY_S,
        )
        self._db = 0
        self.about = self._read_about()
        """The sections `server` and `replication` of INFO, from the first connection."""
        self._is_ready = True
        """Whether the connection is checked, in its database, and without unread replies."""

    def _exchange(self, commands: Sequence[RedisCommand]) -> Iterator[Any]:
        try:
            self._connection.send_packed_command(self._connection.pack_commands(commands))
            for _ in commands:
                try:
                    yield self._connection.read_response()
                except redis.exceptions.AskError as error:  # ASK or MOVED, without that word
                    text = f"slot {error.slot_id} has moved, or moves, to {error.host}:{error.port}"
                    yield redis.ResponseError(text)
                except redis.ResponseError as error:
                    yield error
        except redis.AuthenticationError:
            text = f"Redis at {self.address} does not accept this user and password"
            raise Refused(text, f"set {PASSWORD}") from None
        except (redis.RedisError, OSError) as error:
            reason = str(error).replace(self._password, "***") if self._password else error
            raise NoEndpoint(f"Redis at {self.address} cannot be used: {reason}") from None

    def _accepted(self, name: object, reply: Any) -> Any:
        if not isinstance(reply, redis.ResponseError):
            return reply
        text = f"Redis at {self.address} refuses {name!s}: {reply}"
        if isinstance(reply, redis.exceptions.NoPermissionError):
            raise Refused(text, RIGHTS)
        raise Refused(text)

    def _read_about(self) -> dict[str, str]:
        server, replication = self._exchange([("INFO", "server"), ("INFO", "replication")])
        return _info_fields(self._accepted("INFO", server) + self._accepted("INFO", replication))

    def _reopen(self) -> None:
        self._connection.disconnect()
        self._require_same(self._read_about())
        if self._db:
            (reply,) = self._exchange([("SELECT", self._db)])
            if isinstance(reply, redis.ResponseError):
                raise server_changed(f"Redis at {self.address} now refuses SELECT: {reply}")

    def _require_same(self, about: dict[str, str]) -> None:
        if about.get("run_id") != self.about.get("run_id"):
            raise server_changed(f"Redis at {self.address} was restarted or replaced meanwhile")
        if any(about.get(f) != self.about.get(f) for f in ("role", "master_host", "master_port")):
            raise server_changed(f"Redis at {self.address} has changed its role meanwhile")
        if (self.about.get("master_link_status"), about.get("master_link_status")) == (
            "up",
            "down",
        ):
            raise server_changed(f"the replica at {self.address} has lost its primary meanwhile")

    def require_unchanged(self) -> None:
        """Raise `Invalid` after a restart or a failover. The latter need not break a connection."""
        self._require_same(self.info("server") | self.info("replication"))

    def send_once(self, commands: Sequence[RedisCommand]) -> Iterator[Any]:
        """Each reply as it arrives; a `ResponseError` for a refusal. Raises `KvError`.

        After `NoEndpoint`, any of the commands may have been executed.
        """
        if not commands:
            return
        if not self._is_ready:
            self._reopen()
        self._is_ready = False
        for count, reply in enumerate(self._exchange(commands), 1):
            self._is_ready = count == len(commands)
            yield reply

    def pipeline(self, commands: Sequence[RedisCommand]) -> Iterator[Any]:
        """The same for commands that may be repeated: a new connection gets the unanswered ones."""
        answered = 0
        failures = 0
        while answered < len(commands):
            try:
                for reply in self.send_once(commands[answered:]):
                    answered += 1
                    failures = 0
                    yield reply
            except NoEndpoint:
                if failures == len(RETRY_PAUSES_S):
                    raise
                time.sleep(RETRY_PAUSES_S[failures])
                failures += 1

    def call(self, *command: str | bytes | int) -> Any:
        """The reply to one command that may be repeated. Raises `Refused`, or another `KvError`."""
        (reply,) = self.pipeline([command])
        return self._accepted(command[0], reply)

    def select(self, db: int) -> None:
        """Use this database from now on. Raises `Refused` if there is none."""
        if db != self._db:
            self.call("SELECT", db)
            self._db = db

    def wall_ms(self) -> int:
        """The time of its clock."""
        seconds, micros = map(int, self.call("TIME"))
        return seconds * 1000 + micros // 1000

    def info(self, section: str) -> dict[str, str]:
        """The fields of a section of INFO."""
        return _info_fields(self.call("INFO", section))

    def close(self) -> None:
        """Disconnect."""
        self._is_ready = False
        self._connection.disconnect()
