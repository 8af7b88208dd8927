"""Transfers between accounts on real nodes: the total holds, also in backups, and each counts once."""

from __future__ import annotations

import os
from collections import Counter

import pytest

from kvctl import Client
from kvctl.backup.file import open_backup
from tests.conftest import eventually
from tests.harness.live.accounts import total, transfer
from tests.harness.live.workers import clients
from tests.suites.servers import Nodes
from tools.live.watching import reports

KILLS = int(os.environ.get("ACCOUNT_KILLS", "2"))


def go_on(counts, totals):
    enough = len(counts) + 30, len(totals) + 3
    assert eventually(lambda: len(counts) >= enough[0] and len(totals) >= enough[1], 90)


def has_committed_by_record(kvctl):
    with Client(kvctl("-o", "json", "node", "ls").json["nodes"][0]["address"]) as kv:
        return any(each.counters.get("transactions_by_record") for each in reports(kv).values())


def backed_up(kvctl, path):
    """The total and the count in a new backup."""
    ran = kvctl("backup", "create", str(path))
    assert ran.code == 0, ran.errors
    with open_backup(str(path)) as backup:
        values = {each.key: int(each.register.value) for block in backup.blocks() for each in block}
    count = values.pop(b"hot")
    return sum(values.values()), count


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.timeout(120 + 60 * KILLS)
def test_transfers_keep_their_total_while_nodes_are_killed(kvctl, tmp_path, size):
    """Three nodes commit them in one round, and five by a record."""
    kvctl.up(size, "--fronts")
    nodes = Nodes(kvctl)
    ports = nodes.ports("redis")
    with clients(ports * 2, transfer) as (counts, failed), clients(ports, total) as (totals, _):
        go_on(counts, totals)
        by_record = False
        for kill in range(KILLS):
            by_record |= has_committed_by_record(kvctl)
            for line in ("fault kill n%d --yes", "fault restart n%d"):
                nodes.do(line % (kill % size + 1))
                go_on(counts, totals)
            answered = max(counts)
            saved, count = backed_up(kvctl, tmp_path / f"{kill}.kvb")
            assert saved == 0 and count >= answered
    with clients(ports[:1], transfer) as (last, also_failed):
        assert eventually(lambda: last, 60)
    print(f"{len(counts)} transfers, {len(failed)} errors, {len(totals)} readings")

    assert by_record == (size > 3)
    assert set(totals) == {0}
    assert max(Counter(counts).values()) == 1
    assert max(counts) < last[0] <= len(counts + failed + also_failed) + 1
