"""The Python client passes by sick nodes: its requests succeed as they would with those nodes dead."""

import pytest

from kvctl.client import requests
from kvctl.client.call import Call
from kvctl.client.errors import KvError
from kvctl.client.watching import KeyWatch
from kvctl.scenarios.blocking import SimClient
from kvnode.protocol.messages import Hello
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.network import Weather
from kvnode.sim.world.world import World
from tests.harness.cases import later, some

GOAL_MS = 5_000


def on_links(world, node, weather, *, inbound=False):
    for peer in set(world.names) - {node}:
        world.network.weather[(peer, node) if inbound else (node, peer)] = weather


def late(world, node):
    on_links(world, node, Weather(tenths(5_000)))


def hears_late(world, node):
    on_links(world, node, Weather(tenths(5_000)), inbound=True)


def lossy(world, node):
    on_links(world, node, Weather(loss=60))


def cut_off(world, node):
    on_links(world, node, Weather(loss=100))
    on_links(world, node, Weather(loss=100), inbound=True)


def hanging_disk(world, node):
    world.disk(node).commit = tenths(10_000), tenths(10_000)


FAULTS = [late, hears_late, lossy, cut_off, hanging_disk]


def started():
    world = World(1, nodes=5)
    world.run(1_000)
    return world


def keys_of(world, first, count, *, also=()):
    """Keys whose first owner is this node, and which these own too."""
    keys = (f"key{number}" for number in range(100_000))
    found = (
        key
        for key in keys
        if (owners := world.owners(key))[0] == first and set(also) <= set(owners)
    )
    return [next(found) for _ in range(count)]


def connected(world):
    """A client that has used every node."""
    client = SimClient(world)
    for node in world.names:
        client.put("warm", b"v", via=node)
    return client


def record_requests(client):
    """The names of the nodes to which the client sends anything but `Hello` from now on."""
    session, nodes = client.admin.pump().session, []
    names = {member.address: member.id for member in session.ring.members}
    take = session.take

    def recording():
        out = take()
        for address, messages in out.items():
            nodes.extend(names[address] for each in messages if type(each) is not Hello)
        return out

    session.take = recording
    return nodes


def transaction(client, key):
    assert client.transaction([key], lambda old: {key: b"v"}) == {key: b"v"}


def conditional_put(client, key):
    client.put(key, b"v", if_absent=True)


def increment(client, key):
    assert client.incr(key) == 1


def status(client, key):
    reports = client.admin.status().reports
    assert all(reports[1:])


def explain(client, key):
    assert [copy.state for copy in client.admin.explain(key).replicas[1:]] == ["absent"] * 2


def thorough_scan(client, key):
    assert [item.key for item in client.scan("warm", thorough=True)] == [b"warm"]


def in_each_mode(client, key):
    for mode in ("eventual", "quorum", "strong"):
        client.put(f"{{{key}}}{mode}", b"v", mode=mode)
        assert client.get(f"{{{key}}}{mode}", mode=mode).value == b"v"


REQUESTS = [transaction, conditional_put, increment, status, explain, thorough_scan, in_each_mode]


@pytest.mark.parametrize("fault", some(FAULTS, late, hanging_disk))
def test_the_first_request_of_an_idle_or_a_new_client_succeeds(fault):
    """Also one that no hedge could save. The sick node is the first owner, and the first member."""
    world = started()
    idle = [connected(world) for _ in REQUESTS]
    keys = keys_of(world, "n1", 2 * len(REQUESTS))
    fault(world, "n1")
    world.run(GOAL_MS)
    for request, client in zip(REQUESTS, idle, strict=True):
        request(client, keys.pop())
        request(SimClient(world), keys.pop())


@pytest.mark.parametrize("fault", some(FAULTS, late, hanging_disk))
def test_a_busy_client_sends_nothing_to_a_sick_node_until_it_has_recovered(fault):
    world = started()
    client, keys = connected(world), keys_of(world, "n1", 2)
    nodes = record_requests(client)

    def work(ms):
        nodes.clear()
        until, failures = world.now_ms + ms, 0
        while world.now_ms < until:
            results = client.put_many(dict.fromkeys(keys, b"v"), return_errors=True)
            failures += sum(isinstance(result, KvError) for result in results.values())
            world.run(200)
        return failures

    fault(world, "n1")
    work(GOAL_MS)
    assert work(6_000) == 0
    assert "n1" not in nodes
    for node in world.names[1:]:
        client.get("warm", via=node)  # some of their reports are never renewed
    world.network.weather.clear()
    world.disk("n1").commit = world.disk("n2").commit
    work(20_000)
    assert work(1_000) == 0
    assert set(nodes) == {"n1"}


def test_a_client_that_is_seldom_used_remembers_who_is_sick():
    world = started()
    client, (key,) = connected(world), keys_of(world, "n1", 1)
    client.put(key, b"v")
    late(world, "n1")
    world.run(GOAL_MS)
    client.admin.status()
    nodes = record_requests(client)
    for _ in range(3):
        world.run(4_000)
        assert client.get(key).value == b"v"
    assert "n1" not in nodes


PAIRS = [(late, late), (late, hanging_disk), *later((hanging_disk, hanging_disk), (lossy, cut_off))]


@pytest.mark.parametrize(("first", "second"), PAIRS)
def test_the_last_sound_owner_gets_the_requests_and_no_hedge_leaves_it(first, second):
    world = started()
    client, (key,) = connected(world), keys_of(world, "n1", 1, also=["n2"])
    (sound,) = set(world.owners(key)) - {"n1", "n2"}
    first(world, "n1")
    second(world, "n2")
    world.run(GOAL_MS)
    client.admin.status()
    nodes = record_requests(client)
    world.disk(sound).commit = tenths(300), tenths(300)
    for _ in range(3):
        client.put(key, b"v", w=1, timeout=0.8)
    assert set(nodes) == {sound}


@pytest.mark.parametrize(("first", "second"), PAIRS)
def test_requests_without_a_quorum_drive_no_others_to_the_sick_nodes(first, second):
    """Each sound node lets one time out, and is not silent for that."""
    world = started()
    client, (key,) = connected(world), keys_of(world, "n1", 1, also=["n2"])
    others = {f"other{number}": b"v" for number in range(30)}
    first(world, "n1")
    second(world, "n2")
    world.run(GOAL_MS)
    client.admin.status()
    pump = client.admin.pump()
    session, deadline = pump.session, pump.clock() + 1
    calls = [
        Call(requests.put(session, 1_000, key, b"v", mode="strong"), deadline, node, grace=0)
        for node in (requests.pin(session, name) for name in world.names[2:])
    ]
    for call in calls:
        session.start(call)
    while any(call.outcome is None for call in calls):
        pump.turn(0.1)
        session.tick()  # before the nodes' refusals are read
    nodes = record_requests(client)
    results = client.put_many(others, return_errors=True)
    assert not [result for result in results.values() if isinstance(result, KvError)]
    assert set(nodes) == {"n3", "n4", "n5"}


def test_a_node_that_owns_nothing_of_a_key_is_asked_if_all_its_owners_are_cut_off():
    world = started()
    client = connected(world)
    for owner in world.owners("k"):
        cut_off(world, owner)
    world.run(GOAL_MS)
    client.admin.status()
    for _ in range(3):
        assert client.put("k", b"v").acked == 2


def test_a_fallback_that_reaches_nobody_says_so():
    """Its store of hints has room."""
    world = started()
    client = connected(world)
    fallback = min(set(world.names) - set(world.owners("k")))
    cut_off(world, fallback)
    world.run(1_500)
    with pytest.raises(KvError, match=f"{fallback}: no other replica can be reached"):
        client.put("k", b"v", via=fallback)


def test_of_nodes_that_name_each_other_the_one_with_the_most_links_is_asked():
    world = started()
    client, (key,) = connected(world), keys_of(world, "n1", 1)
    for peer in world.owners(key)[1:]:
        world.network.weather["n1", peer] = Weather(tenths(5_000))
    world.run(GOAL_MS)
    transaction(client, key)


@pytest.mark.parametrize("fault", [late, *later(hears_late, cut_off)])
def test_a_watch_leaves_a_sick_node(fault):
    world = started()
    watcher, writer, watch = connected(world), connected(world), KeyWatch("k")
    watcher._watch_once(watch)
    sick = watch.node
    fault(world, sick)
    until = world.now_ms + GOAL_MS
    while world.now_ms < until:
        watcher._watch_once(watch)
    assert watch.node not in (None, sick)
    writer.put("k", b"v")
    assert [item.value for item in watcher._watch_once(watch)] == [b"v"]


def test_above_32_members_a_node_still_tells_of_its_own_disk(monkeypatch):
    monkeypatch.setattr("kvnode.config.DIRECT_BEATS_MAX", 4)
    world = started()
    client, (key,) = connected(world), keys_of(world, "n1", 1)
    hanging_disk(world, "n1")
    world.put(key, "v", "n1")
    world.run(GOAL_MS)
    nodes = record_requests(client)
    transaction(client, f"{{{key}}}strong")
    assert nodes[-1] != "n1"


def test_without_faults_every_key_goes_to_its_first_owner():
    world = started()
    client = connected(world)
    nodes = record_requests(client)
    for node in world.names:
        world.run(1_500)
        nodes.clear()
        transaction(client, *keys_of(world, node, 1))
        assert set(nodes) == {node}
