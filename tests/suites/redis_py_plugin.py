"""A plugin for the pytest that runs redis-py's tests: it chooses the tests, and the plain client.

A test is chosen by what it calls, and not by whether it passes: every command must be one of ours. Tests
that make a client of their own are left out, because it would talk to whatever listens on port 6379.
"""

from __future__ import annotations

import inspect
import re

import pytest

from kvnode.fronts.redis.commands import SPECS

CALL = re.compile(r"\b(?:r|r2|decoded_r|pipe)\.(\w+)\(|\)\s*\.([lsz]add|[lr]push|llen)\(")
OURS = {re.sub(r"[|-]", "_", name) for name in SPECS} | {
    "delete",
    "scan_iter",
    "hscan_iter",
    "client_kill_filter",
    "pipeline",
    "execute",
    "transaction",
}
"""Our commands, as redis-py names its methods."""


def pytest_collection(session: pytest.Session) -> None:
    """The suite would take a cluster client, because INFO offers that, and leave out much."""
    vars(session.config)["REDIS_INFO"]["cluster_enabled"] = False


def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """Keep the tests that call some of our commands, and no others."""

    def ours(item: pytest.Function) -> bool:
        source = inspect.getsource(item.function)
        called = {"".join(found) for found in CALL.findall(source)}
        return bool(called) and called <= OURS and "redis.Redis(" not in source

    items[:] = filter(ours, items)
