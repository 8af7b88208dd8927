"""The pages of a scan: few rows are read twice, and a page does not grow with the cluster."""

from __future__ import annotations

import pytest

from kvctl.client.blocking import map_scan
from kvctl.scenarios.blocking import SimClient
from kvnode import config
from kvnode.core.requests import pages
from kvnode.protocol.messages import Scanned
from kvnode.sim.world.world import World

KEYS = [b"k%04d" % number for number in range(1_200)]


@pytest.mark.parametrize("nodes", [5, 10])
def test_members_read_each_row_about_once(nodes: int, monkeypatch: pytest.MonkeyPatch) -> None:
    world = World(seed=1, nodes=nodes, q=256)
    for call in [world.put(key.decode(), "v", "n1", w=3) for key in KEYS]:
        assert world.wait(call).written
    rows_read = []
    read_span = pages.read_span

    def counted(*args, **options):
        page = read_span(*args, **options)
        rows_read.append(len(page.records))
        return page

    monkeypatch.setattr(pages, "read_span", counted)
    found: list[bytes] = []
    page = Scanned(0, (), b"", more=True)
    while page.more:
        page = world.wait(world.scan("n1", after=page.after, limit=config.SCAN_PAGE_MAX)).result
        assert len(page.rows) <= config.SCAN_MERGED_MAX
        found += [row.key for row in page.rows]
    assert found == KEYS
    assert sum(rows_read) < 1.25 * world.ring.n * len(KEYS)


def test_a_scan_that_reads_ahead_has_each_key_once_however_slow_its_caller() -> None:
    world = World(seed=1, nodes=5)
    client = SimClient(world)
    client.put_many({key: key for key in KEYS})
    client.delete_many(KEYS[::7])
    found = []
    for pair in map_scan(client, b"k", lambda item: (item.key, item.value)):
        found.append(pair)
        assert client._pool.session.in_flight == 0
    assert found == [(key, key) for number, key in enumerate(KEYS) if number % 7]
