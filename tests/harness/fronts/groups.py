"""A stream with all that consumer groups can have. Stored fixtures hold it, so it must stay as it is."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any


def fill(call: Callable[..., Any], key: str) -> None:
    """Forty entries, one deleted while it is pending; two groups; consumers with and without entries."""
    for number in range(1, 41):
        call("XADD", key, number, "job", number)
    call("XGROUP", "CREATE", key, "g", 0)
    call("XGROUP", "CREATE", key, "idle", "$")
    call("XGROUP", "CREATECONSUMER", key, "idle", "nobody")
    for consumer in ("ann", "bob", "cy"):
        call("XREADGROUP", "GROUP", "g", consumer, "COUNT", 10, "STREAMS", key, ">")
    call("XACK", key, "g", 1, 15)
    call("XCLAIM", key, "g", "bob", 0, 4, "TIME", 1_000, "RETRYCOUNT", 7)
    call("XDEL", key, 9)


def described(call: Callable[..., Any], key: str) -> Any:
    """Everything that a client can see of a stream."""
    reply = call("XINFO", "STREAM", key, "FULL", "COUNT", 0)
    assert not isinstance(reply, str), reply
    return reply
