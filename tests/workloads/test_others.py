"""Broadcasts, a leaderboard and a page cache. Each program checks its own results."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.suites.servers import HOST, Nodes
from tools.live.applications import Application


def application_at(nodes: Nodes, folder: Path) -> Application:
    first, _, last = (f"redis://{HOST}:{port}" for port in nodes.ports("redis"))
    memcached = f"{HOST}:{nodes.ports('memcached')[0]}"
    return Application(folder, first, OTHER_URL=last, MEMCACHED=memcached)


@pytest.mark.parametrize(
    "line",
    [
        "python socketio_app.py",
        "python subscribers.py",
        "node subscribers.js",
        "python channels_app.py",
        "python leaderboard.py",
    ],
)
def test_an_application_runs_with_default_settings(nodes, tmp_path, line) -> None:
    application_at(nodes, tmp_path).run(line)


def test_djangos_page_cache_serves_pages_of_50_kb_through_both_ports(kvctl, tmp_path) -> None:
    kvctl.up(3, "--fronts", "--cache", "15=16MB")
    application_at(Nodes(kvctl), tmp_path).run("python django_app.py")


def test_socket_io_with_cluster_clients_counts_each_server_once(kvctl, tmp_path) -> None:
    (tmp_path / "node.toml").write_text('pubsub_counts = "node"\n')
    kvctl.up(3, "--fronts", "--config", str(tmp_path / "node.toml"))
    application_at(Nodes(kvctl), tmp_path).run("node socketio_cluster.js")
