"""The rules of docs/internals/one-round-commit.md, each in a story of lost and delayed messages."""

from itertools import combinations, permutations

import msgspec
import pytest

from kvctl.backup.entries import EntryMerger
from kvnode.core.values.consensus import ACCEPTED, LOCKED, unpack_ballot
from kvnode.protocol import causes
from kvnode.protocol import messages as m
from kvnode.protocol.backup.snapshots import OpenSnapshot
from kvnode.protocol.transactions import ENDINGS, HOLD
from kvnode.protocol.types import STRONG, Ballot, Intent
from tests.harness.cases import later
from tests.harness.sim.doors import Client, ask, started
from tests.harness.sim.holding import HeldMessages

BOTH = "MULTI", "INCR a", "INCR b", "EXEC"


class Story(HeldMessages):
    """Three nodes with a = b = 1, whose messages can be held back."""

    def __init__(self, monkeypatch):
        super().__init__(started(), monkeypatch)
        for name in self.world.names:
            ask(self.world, name, "SET warm 1")
        ask(self.world, "n1", *BOTH)
        self.world.run(50)

    def locked(self, name, key=b"a"):
        return bool(self.world.disk(name)._platter_registers[key][0] & LOCKED)

    def stage_at(self, *peers):
        """n1 dies once these peers have staged its transaction."""
        self.holds = lambda to, each: (
            type(each) is m.Votes or (type(each) is m.StageRegisters and to not in peers)
        )
        Client(self.world, "n1").send(*BOTH)
        self.world.run_until(lambda: all(map(self.locked, peers)))
        self.world.crash("n1")
        self.holds = lambda to, message: False

    def commit_without_release(self):
        self.holds = lambda to, each: type(each) is m.AdvanceRegisters and each.ballot.by & 4
        assert ask(self.world, "n1", *BOTH) == [2, 2]

    def values(self, via="n2", order="ab"):
        return [int(ask(self.world, via, f"GET {key}")) for key in order]

    def backed_up(self, *names):
        disks = [self.world.disk(name)._platter_registers for name in names]
        entries = EntryMerger(0).entries([], disks)
        return [int(each.register.value) for each in entries if each.key in (b"a", b"b")]


@pytest.fixture
def story(monkeypatch):
    return Story(monkeypatch)


def test_a_transaction_is_one_message_to_each_peer_and_a_release(story):
    sent = set()
    story.holds = lambda to, each: sent.add(type(each))
    assert ask(story.world, "n1", *BOTH) == [2, 2]
    story.world.run(50)
    assert {m.StageRegisters, m.AdvanceRegisters} <= sent
    assert sent.isdisjoint({m.PrepareRegisters, m.ProposeRegisters, m.AcceptRegisters})
    for key in (b"a", b"b"):
        assert len({story.world.disk(name).kept_registers[key] for name in story.world.names}) == 1


@pytest.mark.parametrize(("nodes", "in_one_round"), [(1, True), (2, False)])
def test_one_owner_needs_no_witness_and_two_are_too_few(nodes, in_one_round):
    world = started(nodes=nodes, n=nodes)
    assert ask(world, "n1", *BOTH, *BOTH) == [2, 2]
    assert bool(world.node("n1").local.counters["transactions_in_one_round"]) == in_one_round


@pytest.mark.parametrize("order", ["ab", "ba"])
@pytest.mark.parametrize("via", ["n2", "n3"])
@pytest.mark.parametrize("peers", [("n2",), ("n3",), ("n2", "n3")])
def test_two_witnesses_commit_and_one_does_not(story, peers, via, order):
    story.stage_at(*peers)
    assert story.backed_up("n2", "n3") == story.values(via, order) == [len(peers)] * 2


def test_a_peer_accepts_all_keys_or_none(story):
    story.holds = lambda to, each: (
        to == "n1" and isinstance(each, m.ProposeRegisters | m.AcceptRegisters)
    )
    assert ask(story.world, "n2", "INCRBY b 10") == 11
    replies = Client(story.world, "n1").send(*BOTH)
    story.world.run_until(lambda: story.counted("unfinished"))
    assert not story.locked("n2") and not story.locked("n3")
    story.world.run_until(lambda: len(replies) == len(BOTH))
    assert replies[-1] == [2, 12]


@pytest.mark.parametrize("late", [None, "n2", "n3"])
def test_after_the_answer_every_majority_finds_the_commit(story, late):
    def lost(to, each):
        release = type(each) is m.AdvanceRegisters and each.ballot.by & 4
        return release or (to == late and type(each) is m.StageRegisters)

    story.holds = lost
    assert ask(story.world, "n1", *BOTH) == [2, 2]
    story.world.crash("n1")
    for majority in combinations(story.world.names, 2):
        assert story.backed_up(*majority) == [2, 2]
    assert story.values() == [2, 2]


def test_no_lower_round_passes_the_coordinator_while_its_proposal_is_delayed(story):
    story.holds = lambda to, each: type(each) is m.StageRegisters
    Client(story.world, "n1").send(*BOTH)
    story.world.run_until(lambda: story.held)
    local, proposal = story.world.node("n1").local, story.held[0][2]
    staged = unpack_ballot(proposal.registers[0][ACCEPTED])
    kept = local.outbox.registers_of(proposal.keys)
    promised = local.promises.of(proposal.keys, kept, local.routes)
    assert [unpack_ballot(each).time for each in promised] == [staged.time] * 2


def test_a_slow_disk_of_the_coordinator_is_passed_by(story):
    ask(story.world, "n1", "SET warm 2")
    story.world.disk("n1").commit = 20_000, 20_000
    began = story.world.now_ms
    assert ask(story.world, "n1", *BOTH) == [2, 2]
    assert story.world.now_ms - began < 100
    story.world.crash("n1")
    for majority in combinations(story.world.names, 2):
        assert story.backed_up(*majority) == [2, 2]


@pytest.mark.parametrize(("released", "other"), list(permutations("ab")))
def test_a_key_that_is_released_and_overwritten_tears_nothing(story, released, other):
    story.commit_without_release()
    assert ask(story.world, "n1", f"INCRBY {released} 0") == 2
    story.world.crash("n1")
    assert story.backed_up("n2", "n3") == story.values(order=other + released) == [2, 2]


def test_a_round_on_a_staged_row_asks_for_the_other_witness(story):
    story.commit_without_release()
    story.holds = lambda to, each: to == "n1" and type(each) not in (m.Beat, m.Echo)
    assert ask(story.world, "n3", "INCR a") == 3


def test_an_aborted_first_key_outlasts_a_confirmed_other_one(story, monkeypatch):
    world = story.world
    story.stage_at("n2", "n3")
    world.restart("n1")
    world.run_until(lambda: world.voting)
    story.holds = lambda to, each: (
        getattr(each, "keys", ()) == [b"b"] or (to == "n3" and getattr(each, "keys", ()) == [b"a"])
    )
    Client(world, "n2").send("INCRBY a 0")
    world.run(2_500)
    world.crash("n1")
    story.holds = lambda to, each: False
    assert story.backed_up("n2", "n3") == story.values("n3", "ba") == [1, 1]


def test_a_proposal_that_comes_after_its_abort_does_nothing(story):
    story.holds = lambda to, each: type(each) is m.StageRegisters
    assert ask(story.world, "n1", *BOTH) == [2, 2]
    story.deliver()
    story.world.run(100)
    assert story.values() == [2, 2]


def test_the_coordinator_learns_that_others_have_committed_for_it(story):
    world = story.world
    story.holds = lambda to, each: to == "n1" and hasattr(each, "rid")
    replies = Client(world, "n1").send(*BOTH)
    world.run_until(lambda: story.locked("n2") and story.locked("n3"))
    assert ask(world, "n2", "INCRBY a 10") == 12
    story.holds = lambda to, each: False
    world.run_until(lambda: len(replies) == len(BOTH))
    assert replies[-1] == [2, 2]
    assert story.values() == [12, 2]


@pytest.mark.parametrize("witnesses", [2, *later(1)])
def test_a_refilled_disk_has_the_witnesses_of_its_sources_and_no_more(
    story, monkeypatch, witnesses
):
    world = story.world
    monkeypatch.setattr("kvnode.core.registers.proposer.Proposer.expire", lambda *_: None)
    monkeypatch.setattr("kvnode.core.registers.repair.RegisterRepair.on_tick", lambda *_: None)
    story.stage_at(*["n3", "n2"][:witnesses])
    story.holds = lambda to, each: type(each) is m.PrepareRegisters
    world.wipe("n1")
    world.restart("n1")
    world.run(1_000)
    world.run_until(lambda: world.voting)
    assert story.locked("n1")
    assert story.backed_up("n1", "n3") == story.backed_up("n1", "n2") == [witnesses] * 2


def test_a_kvctl_that_cannot_decide_staged_intents_gets_no_snapshot(story):
    story.commit_without_release()
    request = OpenSnapshot(1, 7, 250, knows_pages=True, knows_groups=True)
    assert story.world.ask("n2", request).cause == causes.CLIENT_TOO_OLD


def test_a_node_sends_a_hash_tag_of_others_to_an_owner_and_takes_it_back():
    world = started(nodes=5)
    via, owner = world.stranger("{t}a"), min(world.owners("{t}a"))
    tagged = "MULTI", "INCR {t}a", "INCR {t}b", "EXEC"
    assert ask(world, via, *tagged, *tagged) == [2, 2]
    assert world.node(owner).local.counters["transactions_in_one_round"]
    world.pause(owner)
    began = world.now_ms
    assert ask(world, via, *tagged) == [3, 3]
    assert world.now_ms - began < 300


@pytest.mark.parametrize("ending", sorted(ENDINGS))
def test_no_ending_that_a_client_makes_up_harms_a_node(story, ending):
    intent = msgspec.msgpack.encode(Intent(5, 5, b"a", 0, staged=Ballot(1 << 61, 8)))
    for rid, (function, args) in enumerate([(HOLD, (intent, b"")), (ending, (intent,))], 1):
        story.world.ask(
            "n1", m.Put(rid, b"a", None, 0, STRONG, 500, after=1, function=function, args=args)
        )
    assert ask(story.world, "n1", *BOTH) == [2, 2]


def test_a_coordinator_that_is_cut_off_for_a_moment_learns_the_outcome(story):
    story.holds = lambda to, each: type(each) is m.Votes
    replies = Client(story.world, "n1").send(*BOTH)
    story.world.run_until(lambda: story.locked("n2"))
    story.world.crash("n2", "n3")
    story.holds = lambda to, each: False
    story.world.run(600)
    story.world.restart("n2", "n3")
    story.world.run_until(lambda: len(replies) == len(BOTH))
    assert replies[-1] == story.values() == [2, 2]
