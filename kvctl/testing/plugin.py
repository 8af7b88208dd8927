"""The pytest plugin with the fixture `kv_cluster`.

Promises: one cluster for each process of pytest, started when a test first needs it, and reset before each
further one. Never: imports the client or a node before that.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from kvctl.testing.temporary import TemporaryCluster

_CLUSTER = pytest.StashKey["TemporaryCluster"]()


def pytest_addoption(parser: pytest.Parser) -> None:
    """Declare the settings of the fixture."""
    parser.addini("kv_cluster_nodes", "how many nodes kv_cluster has", default="3")
    parser.addini(
        "kv_cluster_flush", "delete keys between tests without a restart", "bool", default=False
    )
    parser.addini(
        "kv_cluster_settings", "settings of its nodes, each as a line of TOML", "linelist"
    )


@pytest.fixture(scope="session")
def _kv_cluster_of_session(pytestconfig: pytest.Config) -> Iterator[TemporaryCluster]:
    import tomllib

    from kvctl.testing.temporary import cluster

    nodes = str(pytestconfig.getini("kv_cluster_nodes"))
    if not nodes.isdecimal():
        pytest.fail(f"kv_cluster_nodes must be a number, not {nodes!r}", pytrace=False)
    try:
        settings = tomllib.loads("\n".join(pytestconfig.getini("kv_cluster_settings")))
    except tomllib.TOMLDecodeError as error:
        pytest.fail(f"kv_cluster_settings must be lines of TOML: {error}", pytrace=False)
    with cluster(int(nodes), settings=settings) as started:
        yield started


@pytest.fixture
def kv_cluster(
    _kv_cluster_of_session: TemporaryCluster, request: pytest.FixtureRequest
) -> TemporaryCluster:
    """A cluster of real nodes without keys, tables or faults."""
    _kv_cluster_of_session.reset(flush=request.config.getini("kv_cluster_flush"))
    request.node.stash[_CLUSTER] = _kv_cluster_of_session
    return _kv_cluster_of_session


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Add the cluster's recent events to the report of a failure."""
    report = (yield).get_result()
    if report.failed and report.when != "teardown" and _CLUSTER in item.stash:
        events = item.stash[_CLUSTER].events() or ["nothing has happened since the reset"]
        report.sections.append(("kv_cluster events", "\n".join(events)))
