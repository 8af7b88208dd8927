"""A model of a whole cluster: whatever is done to it, no acknowledged write is lost.

Hypothesis drives five nodes, three owners a key, through puts, gets, crashes, partitions, noise,
failed commits, deliveries of hints, and, once between two repairs, the loss of a copy or of a whole
disk: as much as W = 2 survives. In the end all is mended, and the checker judges the history
(riak's kv679_eqc).
"""

from __future__ import annotations

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    Bundle,
    RuleBasedStateMachine,
    precondition,
    rule,
    run_state_machine_as_test,
)

from kvnode.config import Settings
from kvnode.core.state.outbox import Outbox
from kvnode.core.values import versions
from kvnode.protocol.types import Record
from kvnode.sim.world.clients import Call
from kvnode.sim.world.world import World
from tests.harness.cases import many, some
from tests.harness.sim.stories import faults, mend

NODES = st.sampled_from(["n1", "n2", "n3", "n4", "n5"])
KEYS = st.sampled_from(["k", "k", "l"])
KINDS = ("crash", "restart", "fail a commit", "lose frames", "send twice", "calm")
PROMPT = Settings(repair_interval_ms=2_000, scrub_interval_ms=10_000, deadline_ms=500)


class Cluster(RuleBasedStateMachine):
    """A world, and what may happen in it."""

    calls = Bundle("calls")

    def __init__(self) -> None:
        super().__init__()
        self.world = World(seed=1, nodes=5, settings=PROMPT)
        self.world.run(500)
        self.lost = ""
        """What was lost since the last repair: one thing at a time."""
        self.ever_lost = False
        self.count = 0

    # -- what clients do

    @rule(target=calls, key=KEYS, via=NODES)
    def get(self, key: str, via: str) -> Call:
        """A client reads."""
        return self.world.wait(self.world.get(key, via=via))

    @rule(
        target=calls,
        key=KEYS,
        via=NODES,
        quorum=st.booleans(),
        siblings=st.booleans(),
        gone=st.booleans(),
    )
    def put(self, key: str, via: str, quorum: bool, siblings: bool, gone: bool) -> Call:
        """A blind write or delete."""
        self.count += 1
        value = None if gone else f"{self.count}"
        mode = "quorum" if quorum else "eventual"
        return self.world.wait(
            self.world.put(key, value, via=via, mode=mode, siblings=siblings and not gone)
        )

    @rule(target=calls, via=NODES, seen=calls, quorum=st.booleans(), wait=st.booleans())
    def put_over(self, via: str, seen: Call, quorum: bool, wait: bool) -> Call:
        """A write over what an operation saw or wrote, however long ago; awaited, or not."""
        self.count += 1
        key = getattr(seen.ask, "key", b"k")
        told = (
            seen.context if seen.result is not None and not hasattr(seen.result, "error") else None
        )
        mode = "quorum" if quorum else "eventual"
        call = self.world.put(
            key, f"{self.count}", via=via, context=told, siblings=told is None, mode=mode
        )
        return self.world.wait(call) if wait else call

    # -- what goes wrong

    @rule(
        name=NODES,
        kind=st.sampled_from(
            ["crash", "restart", "fail a commit", "lose frames", "send twice", "calm"]
        ),
    )
    def strike(self, name: str, kind: str) -> None:
        """A process is killed or started, the next commit of a disk fails, the network goes bad."""
        world, up = self.world, self.world.node(name).up
        match kind:
            case "crash" if up:
                world.crash(name)
            case "restart" if not up:
                world.restart(name)
            case "fail a commit":
                world.disk(name).fail_next_commit()
            case "lose frames":
                world.network.loss = 0.3
            case "send twice":
                world.network.duplication = 0.5
            case "calm":
                world.network.loss = world.network.duplication = 0.0
                world.heal()

    @rule(side=st.sets(NODES, min_size=1, max_size=4), one_way=st.booleans())
    def part(self, side: set[str], one_way: bool) -> None:
        """Nothing passes between two sides, or from one to the other."""
        self.world.partition(side, set(self.world.nodes) - side, one_way=one_way)

    @rule(name=NODES, key=KEYS, all_of_it=st.booleans())
    def forget(self, name: str, key: str, all_of_it: bool) -> None:
        """One copy goes bad, or a disk is lost, with its hints."""
        if self.lost:
            return
        if all_of_it:
            self.world.wipe(name)
            self.world.restart(name)
            self.lost, self.ever_lost = name, True
        elif self.world.disk(name).holds(key.encode()):
            self.world.disk(name).damage(key.encode())
            self.lost = f"{key} on {name}"

    # -- what makes good

    @rule(ms=st.sampled_from([5, 100, 500, 3_000]))
    def pass_time(self, ms: int) -> None:
        """Hints are delivered, exchanges go on, suspicions come and go."""
        self.world.run(ms)

    @precondition(lambda self: bool(self.lost))
    @rule()
    def repair(self) -> None:
        """All is mended; now something else may be lost."""
        for node in self.world.nodes.values():
            node.disk.mend()
        mend(self.world)
        for key in ("k", "l"):
            for owner in self.world.owners(key):  # finds damage, and has it healed
                self.world.wait(self.world.get(key, via=owner))
        self.lost = ""

    def teardown(self) -> None:
        """Whatever happened: what was acknowledged is there, or rightly written over."""
        self.repair()
        found = faults(self.world)
        if self.ever_lost:  # what nobody was told of may have been on that disk alone
            found = [v for v in found if v.claim != "no_lost_write" or "acknowledged as" in v.text]
        assert not found, found


TestCluster = Cluster.TestCase
TestCluster.settings = settings(
    max_examples=many(6, 20),
    stateful_step_count=30,
    deadline=None,
    derandomize=True,
    suppress_health_check=list(HealthCheck),
)


def takes_the_later_of_two(mine: Record, theirs: Record) -> Record:
    return max(mine, theirs, key=lambda record: [version.time for version in record][-1:])


BROKEN = {
    "an ack before the commit": (Outbox, "ack", Outbox.send),
    "last write wins": (versions, "merge", takes_the_later_of_two),
}


@pytest.mark.parametrize("name", some(BROKEN, "an ack before the commit"))
def test_the_model_finds_what_breaks_the_promise(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It is worth its name: with a bug planted it fails. Subtler ones, of the actor rule, are found
    by the model of one key (`test_model_versions`); a lost hint or a copy healed too soon is mostly
    made good by the other mechanisms, and has scenarios of its own (`test_sim_hints`,
    `test_sim_riak_repair`).
    """
    where, what, bug = BROKEN[name]
    monkeypatch.setattr(where, what, bug)
    search = settings(
        max_examples=300,  # it ends with the first that is found, mostly after some twenty
        stateful_step_count=30,
        deadline=None,
        phases=[Phase.generate],
        derandomize=True,
        database=None,
        suppress_health_check=list(HealthCheck),
        report_multiple_bugs=False,
    )
    with pytest.raises(AssertionError):
        run_state_machine_as_test(Cluster, settings=search)
