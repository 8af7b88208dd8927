"""A throttle that was ordered before a node existed limits that node, by the rate that it receives at."""

from __future__ import annotations

import os
import time

import pytest

from kvctl import Client
from tests.harness.cases import some
from tools.live.watching import reports, until

PER_S = 20_000
WATCHED_S = 3


def join(kvctl):
    assert kvctl("node", "add").code == kvctl("cluster", "join", "n4").code == 0
    commit(kvctl)


def replace(kvctl):
    assert kvctl("fault", "kill", "n3", "--yes").code == kvctl("node", "add").code == 0
    assert kvctl("cluster", "replace", "n3", "n4").code == 0
    commit(kvctl)


def commit(kvctl):
    plan = kvctl("cluster", "plan", "-o", "json").json
    assert plan["time_s"] >= 0.99 * plan["bytes"] / PER_S
    assert {"node": "n4", "value": PER_S} in plan["orders"][0]["nodes"]
    ran = kvctl("cluster", "commit", "--yes")
    assert ran.code == 0, ran.errors


def autoscale(kvctl):
    limits = "--min", "3", "--max", "4", "--high-bytes", "100KB", "--low-bytes", "1KB"
    ran = kvctl("autoscale", *limits, "--apply", "--once", "--cooldown", "0s", "-o", "json")
    assert (ran.json["decision"], ran.json["applied"]) == ("grow", True), ran.text


@pytest.mark.parametrize("add_node", some([join, replace, autoscale], join))
def test_a_new_node_obeys_the_throttle_of_the_members(kvctl, add_node):
    kvctl.up(3, "-q", "16")
    kvctl.env["KVCTL_TIMEOUT"] = "20s"
    first = kvctl("status", "-o", "json").json["nodes"][0]["address"]
    with Client(first, timeout=20) as client:
        client.put_many({f"k{number}": os.urandom(4_000) for number in range(750)}, w=3)
        assert kvctl("cluster", "throttle", "20KB/s").code == 0
        began = time.monotonic()
        add_node(kvctl)

        def received():
            report = reports(client).get("n4")
            return report.moves.bytes_received if report else 0

        until(lambda: received() > 0, "n4 receives data", 60)
        first_bytes, first_at = received(), time.monotonic()
        until(lambda: received() > first_bytes + WATCHED_S * PER_S, "n4 goes on", 60)
        total, now = received(), time.monotonic()
        print(f"{add_node.__name__}: {(total - first_bytes) / (now - first_at):,.0f} bytes/s")
        assert total <= PER_S * (now - began), "a busy machine can only make it slower"

        def causes():
            return [
                f
                for f in kvctl("diagnose", "-o", "json").json["findings"]
                if f["rule"] == "held back"
            ]

        (cause,) = causes()
        assert (cause["subjects"], cause["next"]) == (["n4"], "kvctl cluster throttle default")

        reset = kvctl("cluster", "throttle", "default", "--timeout", "2s", "-o", "json")
        assert reset.json["bytes_per_s"] == 32 * 2**20
        assert kvctl("wait", "ring-ready", "--timeout", "60s").code == 0
        assert kvctl("status", "-o", "json").json["orders"] == []


def test_an_order_is_a_note_and_default_ends_it(three):
    for command, value, text in (("hints throttle", "5", "5/s"), ("cluster budget", "50%", "50%")):
        before = three("check").code
        assert three(*command.split(), value).code == 0
        assert f"{command} {text} on all nodes" in three("status", "-o", "table").text
        checked = three("check", "-o", "json")
        assert checked.code == before
        assert f"kvctl {command} default" in [note["next"] for note in checked.json["notes"]]
        assert three(*command.split(), "default").code == 0
        assert three("status", "-o", "json").json["orders"] == []
    assert [three("cluster", "budget", word).code for word in ("0", "101", "none")] == [2, 2, 2]
