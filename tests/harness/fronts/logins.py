"""Connections of a keyed node without sockets: bytes go in, and replies and questions come out."""

from __future__ import annotations

from collections import Counter
from random import Random, SystemRandom

from kvnode.auth.guard import Guard, Login
from kvnode.auth.identities import (
    AuthProblem,
    Identities,
    Principal,
    key_text,
    parse_identities,
    password_hash,
)
from kvnode.auth.roles import Role
from kvnode.fronts.common.connection import Guarded
from kvnode.fronts.memcached.guarded import GuardedMemcached
from kvnode.fronts.protocols import COMMAND_ROLES
from kvnode.fronts.redis.guarded import GuardedRedis

PASSWORD = b"open-sesame"
PEOPLE = {
    role: Principal(f"{role}-user", role, bytes([role]) * 32, password_hash(PASSWORD), b"%d" % role)
    for role in (Role.READ, Role.WRITE, Role.ADMIN)
}
PEOPLE[Role.NODE] = Principal("node-user", Role.NODE, bytes([Role.NODE]) * 32)
USERS = {role: key_text(identity.key) for role, identity in PEOPLE.items()}
"""Role -> the `User-Id` of its frames."""


def new_guard() -> Guard:
    """A guard that knows one identity of each role."""
    return Guard(Identities(PEOPLE.values()), Counter(), COMMAND_ROLES)


def redis_as(role: Role | None, guard: Guard | None = None) -> GuardedRedis:
    """A Redis connection that has logged in with this role, or not at all."""
    connection = GuardedRedis(1)
    connection.login = Login(guard or new_guard(), "redis", "10.0.0.9")
    if role is not None:
        assert say(connection, b"AUTH %b-user %b" % (str(role).encode(), PASSWORD)) == b"+OK\r\n"
    return connection


def memcached_as(role: Role, guard: Guard | None = None) -> GuardedMemcached:
    """A memcached connection that has shown the certificate of this role."""
    connection = GuardedMemcached(1)
    connection.login = Login(guard or new_guard(), "memcached", "10.0.0.9")
    assert connection.login.by_certificate(PEOPLE[role].cert)
    return connection


def say(connection: Guarded, *lines: bytes) -> bytes:
    """The replies to one packet of lines, of which none may reach the node."""
    connection.receive(b"".join(line + b"\r\n" for line in lines))
    due = connection.take()
    assert not due.questions
    return due.output


def fuzz_identities(rng: Random, rounds: int) -> None:
    """Damage a list at random. It is refused, or what is taken can be written and read again, and
    no key has gained a role. Raises `AssertionError`.
    """
    whole = "".join(f"{identity.line}\n" for identity in PEOPLE.values()).encode()
    whole += b"app write cert=YXBw db=1,12 tables=* channels=shop:\n"
    for _ in range(rounds):
        text = bytearray(whole)
        for _ in range(rng.randint(1, 3)):
            at = rng.randrange(len(text))
            text[at : at + rng.randint(0, 3)] = rng.choice(
                [rng.randbytes(1), b"", b" ", b"\n", b"\r", b"#"]
            )
        try:
            taken = parse_identities(bytes(text))
        except AuthProblem:
            continue
        again = "\n".join(identity.line for identity in taken.by_name.values())
        assert parse_identities(again.encode()).by_name == taken.by_name, text
        assert parse_identities(bytes(text).replace(b"\n", b"\r")).by_name == taken.by_name, text
        for role, user in USERS.items():
            assert user not in taken.by_key or taken.by_key[user].role == role, text


if __name__ == "__main__":  # a part of `make fuzz`
    seed = SystemRandom().getrandbits(32)
    print(f"lists of identities, seed {seed}", flush=True)
    fuzz_identities(Random(seed), 300_000)


needed = Guard(Identities(()), Counter(), COMMAND_ROLES).needed
