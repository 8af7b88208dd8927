"""The pytest plugin with the fixture `kv_cluster`.

Promises: one cluster for each process of pytest, started when a test first needs it, and reset before each
further one. Never: imports the client or a node before that. Every pytest beside kvctl loads this file, so
it uses nothing that pytest 7.3.2 lacks, which is the oldest that runs on Python 3.14.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from kvctl.testing.temporary import TemporaryCluster


def pytest_addoption(parser: pytest.Parser) -> None:
    """Declare the settings of the fixture."""
    parser.addini("kv_cluster_nodes", "how many nodes kv_cluster has", default="3")
    parser.addini(
        "kv_cluster_flush", "delete keys between tests without a restart", "bool", default=False
    )
    parser.addini("kv_cluster_sentinel", "open the Sentinel ports", "bool", default=False)
    parser.addini(
        "kv_cluster_settings", "settings of its nodes, each as a line of TOML", "linelist"
    )


def _configured_nodes(config: pytest.Config) -> str:
    """`kv_cluster_nodes`, which may be written as a number or as a string."""
    import tomllib

    try:
        return str(config.getini("kv_cluster_nodes"))
    except TypeError, pytest.UsageError:  # in TOML, pytest 9 allows an option only one type
        assert config.inipath is not None
        tables = tomllib.loads(config.inipath.read_text("utf-8"))
        if config.inipath.name not in ("pytest.toml", ".pytest.toml"):
            tables = tables["tool"]
        return str(tables["pytest"]["kv_cluster_nodes"])


@pytest.fixture(scope="session")
def _kv_cluster_of_session(pytestconfig: pytest.Config) -> Iterator[TemporaryCluster]:
    import tomllib

    from kvctl.testing.temporary import cluster

    nodes = _configured_nodes(pytestconfig)
    if not nodes.isdecimal():
        pytest.fail(f"kv_cluster_nodes must be a number, not {nodes!r}", pytrace=False)
    try:
        settings = tomllib.loads("\n".join(pytestconfig.getini("kv_cluster_settings")))
    except tomllib.TOMLDecodeError as error:
        pytest.fail(f"kv_cluster_settings must be lines of TOML: {error}", pytrace=False)
    sentinel = pytestconfig.getini("kv_cluster_sentinel")
    with cluster(int(nodes), settings=settings, sentinel=sentinel) as started:
        yield started


@pytest.fixture(scope="session")
def kv_cluster_session(_kv_cluster_of_session: TemporaryCluster) -> TemporaryCluster:
    """The same cluster as `kv_cluster`, without a reset, for fixtures of any scope."""
    return _kv_cluster_of_session


@pytest.fixture
def kv_cluster(
    _kv_cluster_of_session: TemporaryCluster, request: pytest.FixtureRequest
) -> TemporaryCluster:
    """A cluster of real nodes without keys, tables or faults."""
    _kv_cluster_of_session.reset(flush=request.config.getini("kv_cluster_flush"))
    request.node.kvctl_cluster = _kv_cluster_of_session
    return _kv_cluster_of_session


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """Add the cluster's recent events to the report of a failure."""
    report = (yield).get_result()
    cluster = getattr(item, "kvctl_cluster", None)
    if report.failed and report.when != "teardown" and cluster is not None:
        events = cluster.events() or ["nothing has happened since the reset"]
        report.sections.append(("kv_cluster events", "\n".join(events)))
