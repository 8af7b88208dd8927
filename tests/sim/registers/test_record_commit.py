"""The rules of docs/internals/record-commit.md, each in a story of lost and delayed messages."""

from itertools import combinations, count, product

import pytest

from kvctl.backup.entries import EntryMerger
from kvctl.scenarios.simulating import Wanted, run
from kvnode import config
from kvnode.core.values.consensus import LOCKED
from kvnode.protocol import messages as m
from tests.harness.cases import later
from tests.harness.sim.doors import Client, ask, started
from tests.harness.sim.holding import HeldMessages

VIA = "n1"


class RecordStory(HeldMessages):
    """Five nodes, and the keys a < b < c. The coordinator n1 owns none, and a and b have different owners."""

    def __init__(self, monkeypatch, *, written=True):
        world = started(nodes=5)
        super().__init__(world, monkeypatch)
        self.a = self._key("a", ())
        self.b, self.c = self._key("b", world.owners(self.a)), self._key("c", world.owners(self.a))
        self.both = self.multi(self.a, self.b)
        if written:
            assert ask(world, VIA, *self.both) == [1, 1]
        world.run(50)

    def _key(self, letter, unlike):
        names = (f"{letter}{number}" for number in count())
        owners = ((name, set(self.world.owners(name))) for name in names)
        return next(name for name, nodes in owners if VIA not in nodes and nodes != set(unlike))

    def multi(self, *keys):
        return "MULTI", *(f"INCR {key}" for key in keys), "EXEC"

    def is_about(self, message, kind, key):
        return type(message) is kind and key.encode() in message.keys

    def locked_at(self, key):
        rows = {name: self.world.disk(name)._platter_registers for name in self.world.owners(key)}
        return [name for name in rows if rows[name].get(key.encode(), b"\0")[0] & LOCKED]

    def record_at(self, *owners):
        """n1 dies once these owners have the record."""
        self.holds = lambda to, each: (
            self.is_about(each, m.AcceptRegisters, self.a) and (to not in owners)
        )
        Client(self.world, VIA).send(*self.both)
        self.world.run_until(lambda: len(self.held) == 3 - len(owners) and self.locked_at(self.b))
        self.holds = lambda to, each: to == VIA
        self.world.run_until(lambda: len(self.locked_at(self.a)) == len(owners))
        self.world.crash(VIA)
        self.holds = lambda to, each: False

    def values(self, *keys, via="n2"):
        return [int(ask(self.world, via, f"GET {key}") or 0) for key in keys or (self.a, self.b)]

    def backups(self):
        """What a backup has of a and b, from each pair of majorities."""
        found = set()
        keys = self.a.encode(), self.b.encode()
        for quorums in product(*(combinations(self.world.owners(k), 2) for k in (self.a, self.b))):
            copies = [
                {key: row}
                for key, quorum in zip(keys, quorums, strict=True)
                for name in quorum
                if (row := self.world.disk(name)._platter_registers.get(key))
            ]
            found.add(tuple(int(e.register.value) for e in EntryMerger(0).entries([], copies)))
        return found


@pytest.fixture
def story(monkeypatch):
    return RecordStory(monkeypatch)


def test_a_transaction_is_a_prepare_two_accepts_and_a_release(story):
    sent = []
    story.holds = lambda to, each: (
        sent.append((type(each), *each.keys)) if hasattr(each, "epochs") else None
    )
    assert ask(story.world, VIA, *story.both) == [2, 2]
    story.world.run(50)

    a, b = story.a.encode(), story.b.encode()
    steps = [step for step in dict.fromkeys(sent) if step[0] is not m.PrepareTransaction]
    assert sent[0][0] is m.PrepareTransaction
    assert steps == [
        (m.AcceptRegisters, b),
        (m.AcceptRegisters, a),
        (m.ReleaseRegisters, b),
        (m.AdvanceRegisters, a),
    ]
    assert not story.locked_at(story.a) and not story.locked_at(story.b)
    assert story.backups() == {(2, 2)}


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("copies", [0, 1, 2])
def test_only_a_chosen_record_commits_when_the_coordinator_dies(story, copies, order):
    owners = story.world.owners(story.a)
    story.record_at(*owners[:copies])
    assert story.backups() == [{(1, 1)}, {(1, 1), (2, 2)}, {(2, 2)}][copies]

    first, second = story.values(*(story.a, story.b)[::order])

    assert first == second and (copies == 1 or first == 1 + copies // 2)


def test_a_record_that_one_owner_has_in_an_empty_key_does_not_surface(monkeypatch):
    story = RecordStory(monkeypatch, written=False)
    monkeypatch.setattr(config, "BALLOTS_DEAD_MS", 0)  # as if the intent were met much later
    keeper, second, _ = story.world.owners(story.a)
    story.record_at(keeper)
    story.world.crash(keeper)
    story.world.restart(VIA)
    assert story.values(story.b, via=second) == [0]

    story.world.restart(keeper)
    story.world.crash(second)
    story.world.run(3_000)

    assert story.values(story.a, via=keeper) == [0]


def test_the_record_waits_for_a_majority_of_each_intent(story):
    lucky = story.world.owners(story.b)[0]
    story.holds = lambda to, each: story.is_about(each, m.AcceptRegisters, story.b) and to != lucky
    replies = Client(story.world, VIA).send(*story.both)
    story.world.run(300)
    assert story.locked_at(story.b) == [lucky] and not story.locked_at(story.a)

    story.holds = lambda to, each: False
    story.world.run_until(lambda: len(replies) == len(story.both))

    assert replies[-1] == story.values() == [2, 2]
    assert story.counted("aborted") == 1 and not story.counted("unfinished")


def test_after_the_answer_every_majority_finds_the_commit(story):
    story.holds = lambda to, each: type(each) is m.ReleaseRegisters
    assert ask(story.world, VIA, *story.both) == [2, 2]
    story.world.crash(VIA)
    assert story.backups() == {(2, 2)}
    assert story.values(story.b, story.a) == [2, 2]


@pytest.mark.parametrize("replaced", [False, True])
def test_the_record_stays_until_a_majority_has_released(story, replaced):
    lucky = story.world.owners(story.b)[0]
    story.holds = lambda to, each: story.is_about(each, m.ReleaseRegisters, story.b) and to != lucky
    assert ask(story.world, VIA, *story.both) == [2, 2]
    if replaced:
        Client(story.world, VIA).send(*story.multi(story.a, story.c))
    for _ in range(130):
        story.world.run(10)
        assert {b for _, b in story.backups()} == {2}

    assert not story.locked_at(story.a)
    assert story.values() == [2 + replaced, 2]


def test_a_release_counts_only_once_it_is_durable(story):
    story.holds = lambda to, each: type(each) is m.ReleaseRegisters
    assert ask(story.world, VIA, *story.both) == [2, 2]
    story.world.run(20)
    for name in story.world.owners(story.b):
        story.world.disk(name).commit = 3_000, 3_000
    story.deliver()
    for _ in range(40):
        story.world.run(2)
        assert story.backups() == {(2, 2)}


def test_a_series_replaces_its_records_without_a_round(story):
    client = Client(story.world, VIA)
    series = (story.a, story.b), (story.a, story.c), (story.b, story.c), (story.a, story.b)
    for keys in series:
        client.ask(*story.multi(*keys))
    assert client.ask(f"INCR {story.a}") == 5

    counters = story.world.node(VIA).local.counters
    assert story.counted("by_record") == 1 + len(series)
    assert not counters["records_settled"] and not counters["intents_met"]
    assert story.values(story.a, story.b, story.c) == [5, 4, 2]


def test_a_write_between_the_prepare_and_the_record_is_kept(story):
    story.holds = lambda to, each: story.is_about(each, m.AcceptRegisters, story.b)
    replies = Client(story.world, VIA).send(*story.both)
    story.world.run_until(lambda: story.held)
    assert ask(story.world, story.world.owners(story.a)[0], f"INCRBY {story.a} 10") == 11

    story.deliver()
    story.world.run_until(lambda: len(replies) == len(story.both))

    assert replies[-1] == story.values() == [12, 2]


def test_the_prepare_finds_what_one_of_its_owners_has_missed(story):
    lagging, writer, third = story.world.owners(story.b)
    story.holds = lambda to, each: to == lagging and hasattr(each, "registers")
    assert ask(story.world, writer, f"INCRBY {story.b} 10") == 11
    story.holds = lambda to, each: to == third and type(each) is m.PrepareTransaction

    assert ask(story.world, VIA, *story.both) == [2, 12]
    assert story.counted("by_record") == 2


def test_the_coordinator_learns_that_others_have_finished_its_commit(story):
    story.holds = lambda to, each: to == VIA and hasattr(each, "rid") and story.locked_at(story.a)
    replies = Client(story.world, VIA).send(*story.both)
    story.world.run_until(lambda: len(story.locked_at(story.a)) == 3)
    assert ask(story.world, story.world.owners(story.a)[0], f"INCRBY {story.a} 10") == 12

    story.holds = lambda to, each: False
    story.world.run_until(lambda: len(replies) == len(story.both))

    assert replies[-1] == [2, 2] and story.values() == [12, 2]


def test_a_value_that_is_dated_ahead_gets_a_later_version(story):
    owner = story.world.owners(story.b)[0]
    clock = story.world.node(owner).local.clock
    clock.mint({}, above=(story.world.wall_ms + 400) << 16)
    ask(story.world, owner, f"INCR {story.b}")
    before = story.world.wait(story.world.get(story.b, via=owner, mode="strong")).record[0].time

    assert ask(story.world, VIA, *story.both) == [2, 3]

    after = story.world.wait(story.world.get(story.b, via=owner, mode="strong")).record[0].time
    assert after > before and story.counted("by_record") == 2


def test_a_paused_owner_delays_no_commit(story):
    story.world.pause(min(set(story.world.owners(story.a)) & set(story.world.owners(story.b))))
    began = story.world.now_ms
    assert ask(story.world, VIA, *story.both) == [2, 2]
    assert story.world.now_ms - began < 20 and story.counted("by_record") == 2


def test_values_beyond_the_room_are_not_sent_with_a_promise(story):
    ask(story.world, VIA, f"SET {story.c} {'x' * 5_000}")
    story.world.node(VIA).local.memory.small = 1_000
    story.world.run(config.GUESS_MS + 100)
    refusals = []
    story.holds = lambda to, each: type(each) is m.ReplicaRefused and refusals.append(each)

    replies = ask(story.world, VIA, "MULTI", f"INCR {story.a}", f"STRLEN {story.c}", "EXEC")

    assert replies == [2, 5_000] and refusals and story.counted("by_record") == 1


@pytest.mark.parametrize("seed", [3, 10, *later(*range(11, 31))])
def test_hostile_seeds_keep_transactions_serializable(seed):
    wanted = Wanted(
        mode="strong",
        clients="transactions",
        profile="hostile",
        seconds=3,
        rate=32,
        nodes=4 + seed % 3,
        reshape=seed % 4 == 3,
    )
    report = run(wanted.case(seed))
    assert report.passed, report.judgement


def test_keys_with_the_same_owners_go_back_to_one_round_after_a_record():
    """A new node does not know yet that its peers vote, so its first commit has a record."""
    world = started(nodes=5)
    owner = world.owners("{t}a")[0]
    tagged = "MULTI", "INCR {t}a", "INCR {t}b", "EXEC"

    assert ask(world, owner, *tagged * 10) == [10, 10]

    counters = world.node(owner).local.counters
    assert (counters["transactions_by_record"], counters["transactions_in_one_round"]) == (1, 9)
