"""The panels of hints and of Merkle repair agree with what each replica holds, key by key."""

from __future__ import annotations

from collections import Counter

import pytest

from kvctl import Client
from kvctl.console.model.sampler import Poller
from kvctl.console.model.view import ClusterView, advance
from kvctl.console.text import healing
from kvctl.console.widgets.tones import text_of
from kvctl.facts.roots import DIFFERING, EQUAL, UNKNOWN
from kvctl.operate.lostwrites import lose_writes, plan_loss
from kvnode.protocol.requests import Explain, Explained
from kvnode.protocol.ring import partition_of
from tests.conftest import eventually

PARTITIONS = 16


class Comparison:
    """The console's view beside the records themselves, which no root or counter stands in for."""

    def __init__(self, client, poller):
        self.client, self.poller = client, poller
        self.view = ClusterView()
        self.keys = []
        self.running = {"n1", "n2", "n3", "n4"}

    def write(self, prefix, via):
        keys = [b"%s:%d" % (prefix, number) for number in range(8)]
        for key in keys:
            self.client.put(key, b"v", via=via, w=3)
        self.keys += keys

    def stored(self):
        """The state of each partition, and the hints for each owner."""
        ring, differing, hints = self.view.ring, set(), Counter()
        for key in self.keys:
            replies = self.client.admin.ask_each(
                lambda rid, _, key=key: Explain(rid, key, 1), self.running, 20
            )
            records = set()
            for node, reply in replies.items():
                if not isinstance(reply, Explained):
                    return None
                records |= {state.record for state in reply.replicas if state.node == node}
                hints.update(o for state in reply.hints if state.node == node for o in state.hints)
            if len(records) > 1:
                differing.add(partition_of(key, ring.q))
        states = [DIFFERING if p in differing else EQUAL for p in range(ring.q)]
        known = [self.running.issuperset(ring.owner_ids(p)) for p in range(ring.q)]
        return "".join(s if k else UNKNOWN for s, k in zip(states, known, strict=True)), dict(hints)

    def shown(self):
        self.view = advance(self.view, *self.poller.poll())
        return self.view.partition_states, {
            h.owner: h.waiting for h in self.view.handoffs if h.waiting
        }

    def agree(self, expected=lambda states, hints: states == EQUAL * PARTITIONS and not hints):
        """Wait until both are the same and as expected. Returns the hints, and the panels' text."""
        shown = None

        def is_true():
            nonlocal shown
            shown = self.shown()
            return self.view.ring and expected(*shown) and shown == self.stored()

        assert eventually(is_true, 90), (shown, self.stored())
        lines = [
            *healing.merkle_lines(self.view, 90, 6, ()),
            *healing.handoff_lines(self.view, 90, 6, ()),
        ]
        text = "\n".join("".join(map(text_of, line)) for line in lines)
        states, hints = shown
        assert text[:PARTITIONS].replace("◆", "■") == "".join(healing.MARKS[s][0] for s in states)
        assert all(f" {count} waiting" in text for count in hints.values())
        return hints, text


@pytest.mark.timeout(600)
def test_the_panels_follow_a_kill_lost_writes_a_network_partition_and_a_join(kvctl, request):
    def run(*words):
        done = kvctl(*words)
        assert done.code == 0, done

    endpoints = kvctl.up(4, "-q", str(PARTITIONS), "-o", "json").json["connect"]
    client, poller = Client(endpoints, 30, key=""), Poller(endpoints.split(","))
    request.addfinalizer(client.close)
    request.addfinalizer(poller.close)
    both = Comparison(client, poller)
    both.write(b"calm", "n1")
    both.agree()

    run("fault", "kill", "n2", "--yes")
    both.running.remove("n2")
    both.write(b"kill", "n1")
    hints, _ = both.agree(lambda states, hints: UNKNOWN in states and hints.get("n2"))
    owed, holder = hints["n2"], next(h for h in both.view.hints if h.hints.owner == "n2")
    run("fault", "kill", holder.holder, "--yes")
    both.running.remove(holder.holder)
    _, text = both.agree(lambda states, hints: hints.get("n2", 0) < owed)
    line = next(line for line in text.splitlines() if line.startswith("for n2"))
    assert f"{holder.hints.count} unknown" in line and "delivered" not in line
    run("fault", "heal", "--all")
    both.running |= {"n2", holder.holder}
    assert f"{owed} of {owed} delivered" in both.agree()[1]

    run("repair", "pause")
    plan = plan_loss(client, "n3")
    lost = lose_writes(client, plan)
    both.keys += lost
    both.agree(lambda states, hints: states[plan.partition] == DIFFERING and not hints)
    before = sum(point.repaired for point in both.view.points)
    run("repair", "resume")

    def is_reported(states, hints):
        traces = [seen.trace for seen in healing.recent_repairs(both.view)]
        repaired = sum(point.repaired for point in both.view.points) - before
        return (
            DIFFERING not in states
            and repaired >= len(lost)
            and traces
            and traces[-1].partition == plan.partition
        )

    assert f"repaired {len(lost)} keys" in both.agree(is_reported)[1]

    run("fault", "partition", "n4", "n1,n2,n3", "--for", "10m", "--yes")
    both.write(b"split", "n1")
    both.agree(lambda states, hints: set(states) == {EQUAL, DIFFERING} and hints.get("n4"))
    run("fault", "heal", "--all")
    both.agree()

    run("node", "add")
    run("cluster", "join", "n5")
    run("cluster", "plan")
    run("cluster", "commit", "--yes")
    assert eventually(
        lambda: both.shown() and len(both.view.rows) == 5 and not both.view.ring.moves, 120
    )
    with Client(endpoints, 30, key="") as both.client:
        both.running.add("n5")
        both.agree()
    assert both.view.row("n5").partitions

    run("fault", "partition", "n5", "n1,n2,n3,n4", "--for", "10m", "--yes")
    assert eventually(lambda: both.shown() and both.view.quorums.split), (
        "the new node is asked, too"
    )
