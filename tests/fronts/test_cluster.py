"""What cluster clients are told: which node serves which slots, and when another one is better."""

from __future__ import annotations

from itertools import product
from random import Random
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from kvnode.core.functions import Pairs, Problem
from kvnode.fronts.common.asking import Ask, Together
from kvnode.fronts.redis.cluster import NO_CLUSTER, Guide
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.fronts.redis.resp import pack
from kvnode.protocol.ring import SLOTS, Ring, hash_slot
from kvnode.protocol.types import NodeId
from tests.harness.core.hand import N1, N2, N3, N4, ring_of
from tests.harness.fronts.one_dict import OneDict


class Known(Struct):
    """What one node knows of the others."""

    doors: dict[NodeId, str]
    epochs: dict[NodeId, int] = {}
    down: frozenset[NodeId] = frozenset()

    def door_of(self, node: NodeId) -> str:
        return self.doors.get(node, "")

    def epoch_of(self, node: NodeId) -> int:
        return self.epochs.get(node, 1)

    def in_reach(self, node: NodeId) -> bool:
        return node not in self.down


def doors(*nodes: NodeId) -> dict[NodeId, str]:
    """n1 at port 8001, and so on."""
    return {node: f"127.0.0.1:{8000 + int(node[1:])}" for node in nodes}


def guide_of(me: NodeId, ring: Ring, known: Known, *cut: NodeId) -> Guide:
    """What this node would tell. The connections to some nodes are cut."""
    return Guide(me, lambda: ring, known, lambda node: node not in cut)


def told(guide: Guide, word: bytes) -> Any:
    """The reply to a subcommand, with dicts for maps."""

    def plain(reply: Any) -> Any:
        if isinstance(reply, Pairs):
            return {key: plain(value) for key, value in reply.items}
        return [*map(plain, reply)] if isinstance(reply, tuple) else reply

    return plain(guide.tell(word))


def served(guide: Guide) -> dict[int, int]:
    """Slot -> the port that CLUSTER SLOTS tells."""
    stretches = told(guide, b"SLOTS")
    return {slot: at[1] for first, last, at in stretches for slot in range(first, last + 1)}


def first_owner(ring: Ring, slot: int) -> int:
    return 8001 + ring.owners[slot * ring.q // SLOTS][0]


def test_each_slot_is_told_with_its_first_owner() -> None:
    """So a cluster client asks the node that coordinates without another hop."""
    ring = ring_of("n1 n2 n3 n4")
    slots = served(guide_of(N1, ring, Known(doors(N1, N2, N3, N4))))
    assert slots == {slot: first_owner(ring, slot) for slot in range(SLOTS)}


def test_nobody_is_sent_to_a_node_that_is_down_or_has_no_door() -> None:
    """The next owner is told; where no owner is left, any node that lets clients in."""
    ring = ring_of("n1 n2 n3 n4", n=1)
    known = Known(doors(N1, N2, N3), down=frozenset([N3]))
    slots = served(guide_of(N1, ring, known))
    assert len(slots) == SLOTS
    assert set(slots.values()) == {8001, 8002}
    assert all(slots[s] == first_owner(ring, s) for s in slots if first_owner(ring, s) < 8003)
    assert guide_of(N1, ring, Known({})).tell(b"SLOTS") == NO_CLUSTER


def test_a_node_that_died_a_moment_ago_is_not_told() -> None:
    """Nobody suspects it yet, but its connection is gone. Its clients ask again at once."""
    ring = ring_of()
    guide = guide_of(N1, ring, Known(doors(N1, N2, N3)), N3)
    assert set(served(guide).values()) == {8001, 8002}


def test_the_other_forms_tell_the_same() -> None:
    """SHARDS for new libraries, NODES for old ones and for people, INFO for those who watch."""
    ring = ring_of()
    guide = guide_of(N2, ring, Known(doors(N1, N2, N3), down=frozenset([N3])))
    shard = told(guide, b"SHARDS")[0]
    (node,) = shard[b"nodes"]
    assert (node[b"port"], node[b"health"]) == (8001, b"online")
    lines = told(guide, b"NODES").decode().splitlines()
    assert " 127.0.0.1:8001@7001 master - 0 0 1 connected " in lines[0]
    assert f" {shard[b'slots'][0]}-{shard[b'slots'][1]}" in lines[0]
    name = told(guide, b"MYID").decode()
    assert lines[1].startswith(f"{name} 127.0.0.1:8002@7002 myself,master")
    assert lines[2].endswith("127.0.0.1:8003@7003 master,fail - 0 0 1 disconnected")

    assert b"cluster_state:ok\r\n" in told(guide, b"INFO")
    alone = guide_of(N2, ring, Known(doors(N1, N2, N3), down=frozenset([N1, N3])))
    assert b"cluster_slots_fail:16384\r\n" in told(alone, b"INFO")


# ---- MOVED -------------------------------------------------------------------------------------


def moved(slot: int) -> Problem:
    """Some other node is always better."""
    return Problem(f"MOVED {slot} 127.0.0.1:8009")


def test_only_who_has_asked_for_slots_is_sent_elsewhere() -> None:
    """Anybody else would take MOVED for a failure, and every node serves every key."""
    connection, node = RedisConnection(1, moved), OneDict()
    assert node.serve(connection, b"SET a 1\r\nCLUSTER NODES\r\nGET a\r\n").endswith(b"$1\r\n1\r\n")
    node.serve(connection, b"CLUSTER SLOTS\r\n")
    assert node.asked[-1] == Ask(b"CLUSTER", (b"SLOTS",))
    assert node.serve(connection, b"GET a\r\n") == b"-MOVED 15495 127.0.0.1:8009\r\n"
    assert node.serve(connection, b"DEL {a}1 {a}2\r\n") == b"-MOVED 15495 127.0.0.1:8009\r\n"
    assert node.serve(connection, b"RESET\r\nGET a\r\n") == b"+RESET\r\n$1\r\n1\r\n"


def test_what_no_other_node_does_better_stays() -> None:
    """Keys of several slots, transactions, and reads of a client that reads anywhere."""
    connection, node = RedisConnection(1, moved), OneDict()
    node.serve(connection, b"CLUSTER SHARDS\r\n")
    assert node.serve(connection, b"MSET a 1 b 2\r\n") == b"+OK\r\n"
    assert node.serve(connection, b"MULTI\r\nINCR a\r\nEXEC\r\n").endswith(b"*1\r\n:2\r\n")
    assert node.serve(connection, b"READONLY\r\nGET a\r\n") == b"+OK\r\n$1\r\n2\r\n"
    assert node.serve(connection, b"INCR a\r\n").startswith(b"-MOVED")
    assert node.serve(connection, b"READWRITE\r\nGET a\r\n").startswith(b"+OK\r\n-MOVED")


def test_following_moved_always_ends() -> None:
    """Whatever each node believes about who is up, and while the ring changes under them."""
    for seed in range(300):
        draw = Random(seed)
        nodes = [N1, N2, N3, N4]
        base = ring_of("n1 n2 n3 n4")
        rings = {
            epoch: replace(
                base,
                epoch=epoch,
                owners=tuple(tuple(draw.sample(range(4), 3)) for _ in base.owners),
            )
            for epoch in (1, 2, 3)
        }
        holds = {node: draw.randint(1, 3) for node in nodes}
        guides = {
            node: guide_of(
                node,
                rings[holds[node]],
                Known(
                    doors(*nodes),
                    {other: draw.randint(1, holds[other]) for other in nodes},  # what it said last
                    frozenset(draw.sample(nodes, draw.randint(0, 3))),
                ),
            )
            for node in nodes
        }
        slot = hash_slot(b"%d" % seed)
        at, hops = draw.choice(nodes), 0
        while (problem := guides[at].better(slot)) is not None:
            at, hops = NodeId(f"n{problem.text[-1]}"), hops + 1
            assert hops < 12, f"seed {seed} goes in circles"


def test_a_key_is_counted_in_its_slot() -> None:
    """The hash tag decides, as in Redis Cluster."""
    connection, node = RedisConnection(1), OneDict()
    node.serve(connection, b"MSET {a}1 x {a}2 y b z\r\n")
    assert node.serve(connection, b"CLUSTER KEYSLOT {a}9\r\n") == b":15495\r\n"
    assert node.serve(connection, b"CLUSTER COUNTKEYSINSLOT 15495\r\n") == b":2\r\n"
    assert node.serve(connection, b"CLUSTER COUNTKEYSINSLOT 16384\r\n") == b"-ERR Invalid slot\r\n"
    assert isinstance(node.asked[0], Together)


def test_no_client_is_sent_to_a_node_that_is_slow_or_stops():
    ring, known = ring_of("n1 n2 n3 n4"), Known(doors(N1, N2, N3, N4))
    guide = Guide(N1, lambda: ring, known, lambda _: True, lambda node: node == N2)
    moved = {problem.text[-4:] for slot in range(SLOTS) if (problem := guide.better(slot))}
    assert moved == {"8003", "8004"}


WORDS = (b"SLOTS", b"SHARDS", b"NODES", b"INFO", b"MYID")


def test_a_reply_is_built_and_packed_once_while_nothing_changes() -> None:
    guide = guide_of(N1, ring_of("n1 n2 n3 n4"), Known(doors(N1, N2, N3, N4)))
    for word in WORDS:
        assert guide.tell(word) is guide.tell(word)
    for word, version in product(WORDS[:2], (2, 3)):
        packed = pack(guide.tell(word), version)
        assert packed is pack(guide.tell(word), version)
        assert packed == pack(tuple(guide.tell(word)), version)


def test_a_kept_reply_follows_each_change_of_ring_ports_and_health() -> None:
    rng, ring, known, cut = Random(1), ring_of("n1 n2 n3 n4"), Known(doors(N1, N2, N3, N4)), set()
    guide = Guide(N1, lambda: ring, known, lambda node: node not in cut)
    for step in range(60):
        node = rng.choice((N1, N2, N3, N4))
        match step % 5:
            case 0:
                known.doors[node] = rng.choice(("", f"127.0.0.1:{9000 + step}"))
            case 1:
                known.down ^= {node}
            case 2:
                cut ^= {node}
            case 3:
                ring = replace(ring, epoch=ring.epoch + 1)
            case 4:  # another branch can have the same epoch
                ring = replace(ring, owners=ring.owners[::-1])
        for word in WORDS:
            assert pack(guide.tell(word)) == pack(guide_of(N1, ring, known, *cut).tell(word)), step
