"""A sick node is no worse than a dead one: its heartbeats come, but its disk hangs or its messages are late."""

import os
from itertools import count, permutations

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.protocol.messages import Failed, Got, KeepHint, Written
from kvnode.protocol.types import LOCAL
from kvnode.sim.cases.limits import scaled_bounds
from kvnode.sim.judge.redis import ErrorReply
from kvnode.sim.workloads.sentinels import names_in
from kvnode.sim.world.clock import derive, tenths
from kvnode.sim.world.network import Weather
from tests.harness.sim.doors import Client, ask, started
from tests.harness.sim.sickness import judge


def seeds(name, default):
    first, _, last = os.environ.get(name, default).partition("..")
    return range(int(first), int(last or first) + 1)


@pytest.mark.parametrize("seed", sorted({*seeds("SICK_SEEDS", "1..12"), 135, 144, 166, 180, 261}))
def test_whatever_succeeds_with_the_faulty_nodes_killed_succeeds_beside_them(seed):
    verdict = judge(seed)
    assert not verdict.violations, verdict.sicknesses


def slow_disks(world, ms, *names):
    for name in names:
        world.disk(name).commit = tenths(ms), tenths(ms)


def delay(world, ms, *names, to=None):
    for name in names:
        for peer in to or world.nodes:
            world.network.weather[name, peer] = Weather(delay=tenths(ms))


def sick_by(world, name):
    return sorted(world.node(name).local.peers.sick)


# ---- the measure


def test_a_late_link_is_measured_with_its_direction():
    world = started(nodes=5)
    world.run(1_000)
    delay(world, 900, "n1", to=["n2"])
    world.run(3_000)
    assert [sick_by(world, name) for name in world.nodes] == [["n2"], ["n1"], [], [], []]
    at_n1, at_n2 = (world.node(name).node.report().peers[0].link for name in ("n1", "n2"))
    assert at_n1.rtt_ms == pytest.approx(900, abs=10) and at_n1.late_ms < 10
    assert at_n2.late_ms == pytest.approx(900, abs=10)
    world.network.weather.clear()
    world.run(config.SICK_FOR_MS + 2_000)
    assert not any(sick_by(world, name) for name in world.nodes)


def test_a_dead_link_makes_no_node_down():
    world = started(nodes=5)
    world.partition(["n1"], ["n2"])
    world.run(6_000)
    report = world.node("n1").node.report()
    assert [peer.node for peer in report.peers if peer.link.unheard_ms > 5_000] == ["n2"]
    assert {peer.state for peer in world.node("n3").node.report().peers} == {"up"}


def test_all_peers_learn_of_a_hanging_disk():
    world = started(nodes=5)
    slow_disks(world, 60_000, "n1")
    world.put(next(key for n in count() if "n1" in world.owners(key := f"k{n}")), "v", "n2")
    world.run(1_500)
    assert world.node("n1").node.report().commit_wait_ms > 1_000
    assert [sick_by(world, name) for name in world.nodes] == [[], *[["n1"]] * 4]


@pytest.mark.parametrize("ms", [700, 1_500, 6_000])
def test_a_node_that_has_stood_still_blames_neither_a_peer_nor_its_disk(ms):
    world = started(nodes=5)
    put = world.put("k", "v", world.owners("k")[0], mode="strong")
    paused = world.node(world.owners("k")[0])
    world.run_until(lambda: paused.node.busy)
    paused.pause()
    world.run(ms)
    paused.resume()
    for _ in range(30):
        world.run(50)
        assert not (paused.local.peers.sick or paused.local.peers.avoided)
        assert paused.node.report().commit_wait_ms < config.SICK_MS
    assert put.done()
    assert "avoided" not in {event.kind for event in paused.local.events.after(0)}


# ---- late owners


@pytest.mark.parametrize("mode", ["eventual", "quorum", "strong"])
def test_reads_go_on_while_writes_time_out_on_hanging_disks(mode):
    world = started(nodes=3)
    assert type(world.wait(world.put("old", "v", "n1", mode=mode)).result) is Written
    world.run(1_000)
    slow_disks(world, 60_000, "n2", "n3")
    world.run(5_000)
    for number in range(8):
        assert type(world.wait(world.put(f"k{number}", "v", "n1", mode=mode)).result) is Failed
        assert type(world.wait(world.get("old", "n1", mode=mode)).result) is Got


def put_beside_late_owners(*, nodes=5, late_ms=60_000, settings=None, **options):
    """The put, and when each fallback was asked."""
    world, asked = started(nodes=nodes, settings=settings or Settings()), []
    first, *others = world.owners("k")
    slow_disks(world, late_ms, *others)
    began = world.now_ms
    world.on_send.append(
        lambda messages: asked.extend(world.now_ms - began for m in messages if type(m) is KeepHint)
    )
    return world.wait(world.put("k", "v", first, **options)), list(asked), world


def test_a_put_asks_one_fallback_once_its_owners_are_late():
    put, asked, world = put_beside_late_owners()
    assert type(put.result) is Written and put.result.acked == 2
    assert len(asked) == 1 and config.LATE_OWNER_MS <= asked[0] < config.LATE_OWNER_MS + 50
    assert world.wait(world.get("k", world.owners("k")[0])).values == [b"v"]
    world.run(3_000)
    assert world.hinted == 2


@pytest.mark.parametrize("mode", ["eventual", "quorum"])
def test_a_read_that_a_sick_owner_keeps_waiting_asks_the_owner_that_it_skipped(mode):
    world = started(nodes=5)
    first, hanging, skipped = world.owners("k")
    slow_disks(world, 60_000, hanging)
    assert type(world.wait(world.put("k", "v", first)).result) is Written
    world.run(1_200)
    assert sick_by(world, first) == [hanging]
    world.node(first).local.peers.avoid(skipped, world.node(first).local.now)
    assert world.wait(world.get("k", first, mode=mode)).values == [b"v"]


def test_owners_that_answer_sooner_cause_no_hint():
    put, asked, _ = put_beside_late_owners(late_ms=500)
    assert type(put.result) is Written and not asked


@pytest.mark.parametrize("lack", [{"nodes": 3}, {"settings": Settings(hint_bytes=1)}])
def test_without_a_fallback_a_late_owner_still_makes_the_put(lack):
    put, _, _ = put_beside_late_owners(late_ms=1_500, **lack)
    assert type(put.result) is Written


@pytest.mark.parametrize("options", [{"mode": "quorum"}, {"mode": "strong"}, {"w": LOCAL}])
def test_the_strict_quorums_count_no_hint(options):
    put, asked, _ = put_beside_late_owners(**options)
    assert type(put.result) is Failed
    assert all(ms >= 2_000 for ms in asked)


def test_a_late_vote_and_the_hint_for_its_owner_count_as_one():
    """Of four nodes one is a fallback. Whichever owner it stands in for answers later, and the other never."""
    outcomes = set()
    for late, hanging in permutations((1, 2)):
        world = started(nodes=4)
        owners = world.owners("k")
        slow_disks(world, 1_000, owners[late])
        slow_disks(world, 60_000, owners[hanging])
        put = world.put("k", "v", owners[0], w=3)
        world.run(800)
        ((stands_in_for, _),) = world.disk(world.stranger("k")).hinted
        succeeds = type(world.wait(put).result) is Written
        assert succeeds == (stands_in_for == owners[hanging])
        outcomes.add(succeeds)
    assert False in outcomes


def late_hints(world):
    return sum(each.local.counters["hints_for_late_owners"] for each in world.nodes.values())


@pytest.mark.parametrize("ms", [350, 700, 900])
def test_disks_that_are_all_equally_slow_make_no_hints(ms):
    world, puts = started(nodes=5), []
    slow_disks(world, ms, *world.nodes)
    for number in range(300):
        if number == 100:
            at_first = late_hints(world)
        puts.append(world.put(f"k{number}", "v", world.owners(f"k{number}")[0]))
        world.run(20)
    assert all(type(world.wait(put).result) is Written for put in puts)
    assert late_hints(world) == at_first


def test_a_node_stands_in_where_all_owners_are_sick():
    world = started(nodes=5)
    delay(world, 3_000, *world.owners("k"))
    world.run(6_000)
    assert type(world.wait(world.put("k", "v", world.stranger("k"))).result) is Written


# ---- the Sentinel name


def named_world(nodes=5):
    world = started(nodes=nodes, has_sentinel=lambda _: True)
    world.run(2_000)
    assert named(world) == "n1"
    return world


def named(world):
    return names_in(world)["n5" if "n5" in world.nodes else "n3"]


def names_while_writing(world, ms):
    """Each name that n5 gives, and when it gave it first."""
    names, began = {}, world.now_ms
    for number in range(ms // 100):
        names.setdefault(named(world), world.now_ms - began)
        Client(world, "n5").send(f"SET k{number} v")
        world.run(100)
    return names


SICK = {
    "a hanging disk": lambda world: slow_disks(world, 60_000, "n1"),
    "late messages": lambda world: delay(world, 900, "n1"),
    "late answers": lambda world: delay(world, 900, "n2", "n3", "n4", "n5", to=["n1"]),
    "two dead links": lambda world: world.partition(["n1"], ["n2", "n3"]),
}


@pytest.mark.parametrize("fault", SICK.values(), ids=SICK)
def test_a_sick_node_passes_its_clients_on_after_it_has_dropped_their_old_writes(fault):
    world = named_world()
    worker, eventual = Client(world, "n1"), Client(world, "n1")
    worker.send("BLPOP jobs 0")
    eventual.ask("KV.MODE eventual")
    fault(world)
    drops_from = []
    world.after_turn.append(
        lambda m: m.name == "n1" and m.naming.may_lose_clients and drops_from.append(world.now_ms)
    )
    began = world.now_ms
    first, successor = names_while_writing(world, 9_000).items()
    assert first[0] == "n1" and began + successor[1] >= drops_from[0] + config.SENTINEL_DOWN_MS
    assert not (worker.wire.open or eventual.wire.open)
    assert all(ask(world, successor[0], f"SET j{n} v") == b"OK" for n in range(20))


NOT_ITS_OWN = {
    "two dead peers": lambda world: world.crash("n2", "n3"),
    "two late peers": lambda world: delay(world, 1_000, "n2", "n3"),
    "two hanging peers": lambda world: slow_disks(world, 60_000, "n2", "n3"),
    "all disks": lambda world: slow_disks(world, 800, *world.nodes),
    "all links": lambda world: delay(world, 700, *world.nodes),
    "one dead link": lambda world: world.partition(["n1"], ["n2"]),
}


@pytest.mark.parametrize("fault", NOT_ITS_OWN.values(), ids=NOT_ITS_OWN)
def test_trouble_that_another_node_would_have_too_moves_no_name(fault):
    world = named_world()
    fault(world)
    assert list(names_while_writing(world, 10_000)) == ["n1"]


def test_a_brief_fault_moves_no_name():
    world = named_world()
    world.network.holds_cut = 1.0  # as TCP does
    world.partition(["n1"], ["n2", "n3"])
    world.run(1_500)
    world.heal()
    assert list(names_while_writing(world, 8_000)) == ["n1"]


def test_sickness_moves_the_name_once_in_ten_seconds():
    world = named_world()
    slow_disks(world, 60_000, "n1")
    while named(world) == "n1":
        names_while_writing(world, 100)
    delay(world, 900, second := named(world))
    names = names_while_writing(world, 13_000)
    assert len(names) == 2 and names[second] == 0
    assert max(names.values()) >= config.SENTINEL_STAYS_MS - 200


@pytest.mark.parametrize("closes_ms", [300, 1_000])
def test_a_passed_over_node_does_not_finish_what_its_client_gave_up(closes_ms):
    world = started(
        nodes=5, has_sentinel=lambda _: True, settings=Settings(max_pair_bytes=1_000_000)
    )
    world.run(2_000)
    delay(world, 700, "n1")
    assert world.poll(lambda: world.node("n1").naming.is_passed_over, 50)
    world.run(200)
    client = Client(world, "n1")
    client.send(*[f"SET k{number} old" for number in range(60)])
    world.run(closes_ms)
    client.wire.leave()
    assert ask(world, named(world), "SET k0 new") == b"OK"
    world.run(12_000)
    assert ask(world, named(world), "GET k0") == b"new"


def test_a_passed_over_node_still_runs_what_a_script_sends_without_waiting():
    world = named_world()
    slow_disks(world, 700, "n1")
    names_while_writing(world, 6_000)
    assert world.node("n1").naming.is_passed_over
    client = Client(world, "n1")
    client.send("KV.MODE eventual", "SET sent v")
    client.wire.hang_up()
    world.run(3_000)
    assert ask(world, "n2", "GET sent") == b"v"


def peak_rate(world, command):
    """The commands a second that 32 clients get through the named node."""
    done, ends = [], world.now_ms + 1_000

    def send(wire, reply=None):
        if world.now_ms < ends:
            done.append(not isinstance(reply, ErrorReply))
            wire.send([command()], lambda reply: send(wire, reply))

    for _ in range(32):
        send(world.node("n1").door.connect())
    world.run(1_000)
    return max(sum(done) - 32, 8)


@pytest.mark.parametrize("seed", sorted({*seeds("LOAD_SEEDS", "1..1"), 62}))
def test_load_moves_no_name_and_makes_no_peer_sick_for_long(seed, monkeypatch):
    """Up to twice the peak load goes through the named node, whether it answers or not.

    A simulated byte costs a hundred real ones, so the bounds of a turn's work shrink alike.
    """
    for name, bound in scaled_bounds().items():
        monkeypatch.setattr(config, name, bound)
    rng = derive(seed, "load")
    world = started(seed, nodes=rng.choice((3, 5, 5)), has_sentinel=lambda _: True)
    world.run(2_000)
    world.charge_turns()
    value, mode = bytes(rng.choice((1_000, 3_000, 9_000))), rng.choice((b"strong", b"eventual"))

    def command():
        return b"SET", b"k%d" % rng.randrange(1_000), value

    rate = peak_rate(world, command) * (2 if seed % 2 else rng.uniform(0.5, 2))
    wires = [world.node("n1").door.connect() for _ in range(rng.choice((8, 64)))]
    for wire in wires:
        wire.send([(b"KV.MODE", mode)], lambda _: None)
    well_at = dict.fromkeys(permutations(world.nodes, 2), world.now_ms)
    for _ in range(int(rate * 12)):
        rng.choice(wires).send([command()], lambda _: None)
        world.run(1_000 / rate)
        assert set(names_in(world).values()) == {"n1"}
        for name, peer in well_at:
            if peer not in world.node(name).local.peers.sick:
                well_at[name, peer] = world.now_ms
            assert world.now_ms - well_at[name, peer] <= 5_000, f"{name} takes {peer} for sick"
