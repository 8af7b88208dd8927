"""The autoscaler replaces dead members, and does no harm whatever happens around it."""

import os
from contextlib import suppress
from random import Random

import pytest

from kvctl.client.errors import KvError
from kvctl.facts.rules import findings
from kvctl.operate import scaler as scaling
from kvctl.operate.annotations import annotate
from kvnode import config
from kvnode.protocol import messages as m
from kvnode.protocol.annotations import accepted_copies_name, maintenance_name
from kvnode.protocol.events import NODE_REMOVED
from tests.harness.events import says
from tests.harness.sim.reshaping import (
    FORCE,
    JOIN,
    LEAVE,
    committed,
    filled,
    outside,
    read_back,
    until_shaped,
)
from tests.harness.sim.scaling import SimAdmin, StatefulSet, autoscaler, drive, members

SEEDS = int(os.environ.get("AUTOSCALER_SEEDS", "3"))


class Crash(Exception):
    """The autoscaler's process ends."""


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr(scaling, "SHOWS_UP_S", 4)
    monkeypatch.setattr(config, "SCALING_LOCK_MS", 20_000)


def cluster(nodes=3, *dead, seed=1):
    world = filled(seed, nodes, config.Settings(), keys=10)
    pods = StatefulSet(world)
    for name in dead:
        pods.kill(name)
    world.run(12_000 if dead else 0)
    return world, pods


def test_a_dead_member_is_replaced_after_its_time_and_cannot_return():
    world, pods = cluster()
    scaler = autoscaler(pods)
    scaler.turn()
    pods.kill("n2")
    world.run(7_000)
    assert scaler.turn().decision.do == "wait"
    drive(world, scaler, lambda: members(world) == ["n1", "n3", "n4"])
    read_back(world, "n4", 10)
    world.restart("n2")
    drive(world, scaler, lambda: not world.node("n2").up)
    assert says(world.node("n2").why_down, NODE_REMOVED)
    assert len(world.disk("n2").keys) == 10
    assert pods.calls == [("grow", 4, "")]


def test_a_waiting_node_goes_before_the_launcher():
    world, pods = cluster(3, "n2")
    outside(world, "spare")
    assert autoscaler(pods).turn().plan
    assert "spare" in members(world) and not pods.calls


def test_maintenance_outlasts_restarts_and_reaches_a_member_that_was_away():
    world, pods = cluster(3, "n2")
    admin, name = SimAdmin(world), maintenance_name(world.ring, "n2")
    annotate(admin, admin.status(), {name: 1})
    world.crash("n1", "n3")
    world.restart("n1", "n3")
    world.run(12_000)
    assert autoscaler(pods).turn().decision.cause == "maintenance"
    world.restart("n2")
    world.run_until(lambda: world.node("n2").node.report().annotations)
    annotate(admin, admin.status(), {name: 0})
    pods.kill("n2")
    drive(world, autoscaler(pods), lambda: world.ring.lost)


def test_nobody_is_replaced_without_a_majority_of_each_partition():
    _, pods = cluster(5, "n2", "n3")
    assert autoscaler(pods).turn().decision.cause == "no-majority"
    assert not pods.calls


def test_a_minority_replaces_nobody_and_a_member_that_answers_stays():
    world, pods = cluster()
    world.partition({"n1", "cut-off"}, {"n2", "n3"})
    world.run(12_000)
    assert autoscaler(pods, SimAdmin(world, "cut-off")).turn().decision.cause == "minority"
    assert autoscaler(pods).turn().decision.do != "replace"
    assert not pods.calls


def test_a_member_that_returns_during_the_launch_stays():
    world, pods = cluster(3, "n2")
    pods.after_call = lambda: world.restart("n2")
    assert "no longer to be replaced" in autoscaler(pods).turn().problem
    assert world.ring.epoch == 1


def test_of_two_autoscalers_one_acts():
    _, pods = cluster(3, "n2")
    turns = []

    def second():
        pods.after_call = lambda: None
        turns.append(autoscaler(pods).turn())

    pods.after_call = second
    assert autoscaler(pods).turn().plan
    assert "another autoscaler" in turns[0].problem and len(pods.calls) == 1


def test_a_join_whose_node_dies_is_cancelled_and_the_node_replaced():
    world, pods = cluster()
    scaler = autoscaler(pods, least=4)
    assert scaler.turn().plan
    pods.kill("n4")
    drive(world, scaler, lambda: members(world) == ["n1", "n2", "n3", "n5"])


def test_the_highest_number_leaves_and_is_stopped_by_an_autoscaler_that_always_restarts():
    world, pods = cluster()
    for name in "n5", "n4":
        outside(world, name)
        committed(world, "n1", (JOIN, name, ""))
        until_shaped(world)
    for _ in range(40):
        autoscaler(pods, least=4).turn()
        world.run(1_000)
    assert pods.calls == [("shrink", 4, "n5")]


def test_a_manual_leave_just_before_its_own_does_not_take_it_below_the_minimum():
    world, pods = cluster(5)
    admin = SimAdmin(world)

    def interfere(request):
        if isinstance(request, m.StageChange):
            committed(world, "n1", (LEAVE, "n2", ""))
            until_shaped(world)

    admin.before = interfere
    assert "changed meanwhile" in autoscaler(pods, admin, least=4).turn().problem
    assert not (world.ring.leaving or admin.plan().changes)


@pytest.mark.parametrize(("spread", "size", "cause"), [(False, 4, "no-help"), (True, 5, "at-max")])
def test_it_adds_no_second_node_if_the_first_did_not_help(spread, size, cause):
    world, pods = cluster()
    for second in range(80):
        if second % 10 == 0:
            scaler = autoscaler(pods, most=5, high_ops=0.1, low_bytes=0)
        for via in members(world) if spread else ["n1"]:
            world.get("k1", via=via)
        world.run(1_000)
        turn = scaler.turn()
    assert (len(members(world)), turn.decision.cause) == (size, cause)


def test_check_warns_after_a_forced_removal_until_that_is_accepted_or_the_copies_return():
    world, pods = cluster(3, "n2", "n3")
    admin = SimAdmin(world)

    def copies():
        return [found.state for found in findings(admin.status()) if found.rule == "copies"]

    committed(world, "n1", (FORCE, "n2", ""), (FORCE, "n3", ""))
    assert copies() == ["WARN"]
    annotate(admin, admin.status(), {accepted_copies_name(world.ring): 1})
    assert copies() == ["OK"]
    drive(world, autoscaler(pods), lambda: not copies())


class Chaos:
    """Two autoscalers that crash and interleave, an operator, a writer, and faults."""

    def __init__(self, seed):
        self.rng = Random(seed)
        self.world, self.pods = cluster(self.rng.choice((3, 4, 5)), seed=seed)
        self.writes, self.running, self.crashed = {}, set(), set()
        self.set_minimum(len(members(self.world)))

    def set_minimum(self, least):
        self.least, self.scalers = least, {}

    def turn(self):
        world, rng = self.world, self.rng
        key, mode = f"w{len(self.writes)}", rng.choice(("quorum", "strong"))
        via = rng.choice([name for name in members(world) if world.serves(name)])
        self.writes[key, mode] = world.put(key, key, via=via, mode=mode)
        return self.run_scaler(rng.choice("ab"))

    def run_scaler(self, name):
        if name not in self.scalers:
            admin = SimAdmin(self.world, name)
            admin.before = lambda request: self.disturb(name, request)
            self.scalers[name] = autoscaler(self.pods, admin, least=self.least)
        self.running.add(name)
        try:
            turn = self.scalers[name].turn()
        except Crash:
            del self.scalers[name]
            self.crashed.remove(name)
            return None
        finally:
            self.running.remove(name)
        ring = self.world.ring
        assert len(ring.lost) <= 1
        if turn.plan and turn.decision.do == "shrink":
            assert len(ring.members) - len(ring.leaving) >= self.least
        return turn

    def disturb(self, name, request):
        odds = 0.2 if isinstance(request, m.StageChange | m.CommitPlan) else 0.01
        if name in self.crashed or self.rng.random() < odds:
            self.crashed.add(name)
            raise Crash
        if len(self.running) == 1 and self.rng.random() < 2 * odds:
            self.run_scaler("b" if name == "a" else "a")

    def run(self):
        end = self.world.now_ms + self.rng.randrange(20_000)
        drive(self.world, self, lambda: self.world.now_ms > end)

    def settle(self):
        world = self.world
        drive(world, self, lambda: world.shaped and len(members(world)) == self.least)

    def victim(self):
        return self.rng.choice([name for name in members(self.world) if self.world.serves(name)])

    def by_hand(self, kind, node):
        admin = SimAdmin(self.world)
        with suppress(KvError):
            admin.clear_staged()
            admin.stage(kind, node)
            admin.commit(admin.plan(), 2, ignore_space=True)
        admin.clear_staged()

    def join(self):
        replicas = len(self.world.nodes) + self.rng.choice((1, 2))
        self.pods.scale(replicas)
        self.world.run(1_500)
        self.by_hand(JOIN, f"n{replicas}")

    def leave(self):
        if len(members(self.world)) - len(self.world.ring.leaving) > 3:
            self.by_hand(LEAVE, self.victim())

    def crash(self):
        name = self.victim()
        self.pods.kill(name)
        self.run()
        self.pods.dead.remove(name)
        self.world.restart(name)

    def partition(self):
        side = {self.victim(), self.victim(), "a"}
        self.world.partition(side, {*self.world.nodes, "b"} - side)
        self.run()
        self.world.heal()

    def lose_host(self):
        self.settle()
        self.pods.kill(self.victim())
        self.rng.choice((self.run, self.partition))()
        self.settle()

    def grow(self):
        self.set_minimum(self.least + 1)


@pytest.mark.parametrize("seed", range(SEEDS))
def test_random_changes_and_faults_stop_no_member_and_lose_no_write(seed):
    chaos = Chaos(seed)
    world, rng = chaos.world, chaos.rng
    steps = [chaos.join, chaos.leave, chaos.crash, chaos.partition]
    steps += [*rng.choices(steps, k=2), chaos.lose_host, chaos.lose_host, chaos.grow]
    rng.shuffle(steps)
    for step in steps:
        step()
        chaos.run()
    chaos.settle()
    world.converge()
    assert len(chaos.pods.dead & world.ring.former) == 2
    assert {len(owners) for owners in world.ring.owners} == {3}
    written = [write for write, call in chaos.writes.items() if isinstance(call.result, m.Written)]
    assert len(written) > len(chaos.writes) / 2
    for key, mode in written:
        for disk in map(world.disk, world.owners(key)):
            assert disk.holds(key.encode()) or disk.register(key.encode())
        assert world.wait(world.get(key, chaos.victim(), mode=mode)).values == [key.encode()]
