"""A few bytes of a client cannot ask for unbounded work or memory."""

from __future__ import annotations

from kvnode import config
from kvnode.fronts.redis.connection import RedisConnection
from tests.harness.fronts.guests import Visit


def test_a_field_may_be_named_twice_and_not_a_thousand_times() -> None:
    """6 KB of HMGET were answered with 27 MB."""
    client = Visit()
    client.ask("HSET k f " + "v" * 9_000)
    assert len(client.ask("HMGET k f f")) == 2
    assert "too long" in str(client.ask("HMGET k" + " f" * 1_000))


def test_a_command_with_too_many_keys_is_refused() -> None:
    """Each key would be a request in flight."""
    assert "at most" in str(Visit().ask("MGET" + " k" * (config.KEYS_MAX + 1)))


def test_a_transaction_that_is_too_long_is_discarded_whole() -> None:
    """The node is asked nothing."""
    connection = RedisConnection(1)
    connection.receive(b"MULTI\r\n" + b"INCR k\r\n" * (config.QUEUED_MAX + 1) + b"EXEC\r\n")
    due = connection.take()
    refused, discarded = due.output.splitlines()[-2:]
    assert (b"at most" in refused, discarded[:10], due.questions) == (True, b"-EXECABORT", [])
