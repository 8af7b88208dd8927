"""A real Redis with any flags, for the tests of single safeguards."""

from __future__ import annotations

from contextlib import ExitStack

import pytest
import redis

from tools.live.redis_server import redis_server


@pytest.fixture
def start(tmp_path_factory: pytest.TempPathFactory):
    """Starts a Redis, and returns its URL and a client."""
    with ExitStack() as stack:

        def started(*flags: object) -> tuple[str, redis.Redis]:
            url = stack.enter_context(redis_server(tmp_path_factory.mktemp("redis"), *flags))
            return url, stack.enter_context(redis.from_url(url, protocol=2, socket_timeout=60))

        yield started
