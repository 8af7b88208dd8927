"""A Redis server or a Redis Cluster, reached through the connections of redis-py.

Promises: replies are those of RESP2, whatever version redis-py has. Never: puts the URL into a message,
because it may hold a password.
"""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, TypeAlias
from urllib.parse import parse_qsl, unquote, urlsplit

import redis

from kvctl.client.errors import Invalid, KvError, NoEndpoint, Refused
from kvnode.protocol.ring import SLOTS, hash_slot

RedisCommand: TypeAlias = tuple[str | bytes | int, ...]
PASSWORD = "KVCTL_REDIS_PASSWORD"  # noqa: S105 -- the name of a variable
TLS_FILES = ("ssl_ca_certs", "ssl_certfile", "ssl_keyfile")
CONNECT_S, REPLY_S = 10, 120
RELATIVE_EXPIRY_MS = 2_000
"""How inexact an expiry time may be that was computed from a time to live."""


def parse_url(url: str) -> tuple[dict[str, Any], int | None]:
    """The arguments of a connection, and the database if the URL names one. Raises `Invalid`."""
    malformed = Invalid(
        "the URL is not of the form redis://[USER@]HOST[:PORT][/DB], or the same with rediss://",
        f"put a password into {PASSWORD}; only rediss:// takes options: {', '.join(TLS_FILES)}",
    )
    try:
        parts = urlsplit(url)
        port = 6379 if parts.port is None else parts.port
        host = (parts.hostname or "").encode("idna").decode()
    except ValueError:
        raise malformed from None
    path = re.fullmatch(r"/?([0-9]{1,9})?", parts.path)
    if parts.scheme not in ("redis", "rediss") or not host or not path or parts.fragment:
        raise malformed
    options: dict[str, Any] = dict(parse_qsl(parts.query, keep_blank_values=True))
    if options.keys() - (TLS_FILES if parts.scheme == "rediss" else ()):
        raise malformed
    if parts.scheme == "rediss":
        options["ssl_check_hostname"] = True
    password = unquote(parts.password or "", errors="surrogateescape") or os.environ.get(PASSWORD)
    if parts.username and not password:
        raise Invalid("the URL names a user without a password", f"set {PASSWORD}")
    options |= {
        "host": host,
        "port": port,
        "username": unquote(parts.username or "") or None,
        "password": password or None,
    }
    return options, int(path[1]) if path[1] else None


class RedisPrimary:
    """The connection to one server."""

    def __init__(self, options: dict[str, Any]) -> None:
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

    def pipeline(self, commands: Sequence[RedisCommand]) -> Iterator[Any]:
        """Each reply as it arrives; a `ResponseError` for a refusal. Raises `KvError`."""
        try:
            self._connection.send_packed_command(self._connection.pack_commands(commands))
            for _ in commands:
                try:
                    yield self._connection.read_response()
                except redis.ResponseError as error:
                    yield error
        except redis.AuthenticationError:
            text = f"Redis at {self.address} does not accept this user and password"
            raise Refused(text, f"set {PASSWORD}") from None
        except (redis.RedisError, OSError) as error:
            reason = str(error).replace(self._password, "***") if self._password else error
            raise NoEndpoint(f"Redis at {self.address} cannot be used: {reason}") from None

    def call(self, *command: str | bytes | int) -> Any:
        """The reply to one command. Raises `Refused`, or another `KvError`."""
        (reply,) = self.pipeline([command])
        if isinstance(reply, redis.ResponseError):
            raise Refused(f"Redis at {self.address} refuses {command[0]!s}: {reply}")
        return reply

    def wall_ms(self) -> int:
        """The time of its clock."""
        seconds, micros = map(int, self.call("TIME"))
        return seconds * 1000 + micros // 1000

    def info(self, section: str) -> dict[str, str]:
        """The fields of a section of INFO."""
        lines = self.call("INFO", section).decode(errors="replace").splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def close(self) -> None:
        """Disconnect."""
        self._connection.disconnect()


class RedisServer:
    """The server of a URL, or all primaries of its cluster."""

    def __init__(self, url: str) -> None:
        """Connect. Raises `KvError`."""
        options, self.url_db = parse_url(url)
        first = RedisPrimary(options)
        about = first.info("server")
        self.version = tuple(map(int, re.findall(r"\d+", about.get("redis_version", ""))))
        self.is_cluster = "cluster" in (about.get("redis_mode"), about.get("server_mode"))
        self.primaries = [first]
        self._owners = dict.fromkeys(range(SLOTS), first)
        self._selected = 0
        if self.is_cluster:
            self._find_primaries(first.call("CLUSTER", "SLOTS"), options)
            first.close()

    def _find_primaries(self, ranges: list[Any], options: dict[str, Any]) -> None:
        found: dict[tuple[bytes, int], RedisPrimary] = {}
        self._owners = {}
        for low, high, (host, port, *_), *_ in ranges:
            if (host, port) not in found:
                address = {"host": host.decode() if host else options["host"], "port": port}
                found[host, port] = RedisPrimary(options | address)
            self._owners |= dict.fromkeys(range(low, high + 1), found[host, port])
        if len(self._owners) < SLOTS:
            raise KvError(f"the Redis Cluster serves only {len(self._owners)} of {SLOTS} slots")
        self.primaries = list(found.values())

    @property
    def tolerance_ms(self) -> int:
        """How inexact its expiry times are. PEXPIRETIME came with Redis 7."""
        return 0 if self.version >= (7,) else RELATIVE_EXPIRY_MS

    def select(self, db: int) -> None:
        """Use this database from now on. Raises `Refused` if there is none."""
        if db != self._selected:
            for primary in self.primaries:
                primary.call("SELECT", db)
            self._selected = db

    def by_primary(self, keys: Iterable[bytes]) -> dict[RedisPrimary, list[bytes]]:
        """The keys that each primary serves."""
        groups: dict[RedisPrimary, list[bytes]] = {}
        for key in keys:
            groups.setdefault(self._owners[hash_slot(key)], []).append(key)
        return groups

    def totals(self, section: str, field: str) -> Counter[str]:
        """For the rows of INFO such as `db0:keys=5,...`: one field, summed over the primaries, unless 0."""
        totals: Counter[str] = Counter()
        for primary in self.primaries:
            for name, row in primary.info(section).items():
                if found := re.search(rf"\b{field}=(\d+)", row):
                    totals[name] += int(found[1])
        return +totals

    def key_counts(self) -> dict[int, int]:
        """How many keys each database has that has any."""
        return {int(name[2:]): count for name, count in self.totals("keyspace", "keys").items()}

    def has_functions(self) -> bool:
        """Whether it stores libraries of FUNCTION LOAD."""
        return self.primaries[0].info("memory").get("number_of_libraries", "0") != "0"

    def close(self) -> None:
        """Disconnect."""
        for primary in self.primaries:
            primary.close()
