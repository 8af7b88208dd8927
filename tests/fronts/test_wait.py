"""WAIT names no replica that has not acknowledged the connection's writes."""

import pytest

from kvnode.sim.world.world import World
from tests.harness.sim.dialogue import ask


@pytest.mark.parametrize(
    ("lines", "replicas"),
    [
        (["SET k v"], 1),
        (["KV.MODE eventual", "SET k v"], 1),
        (["KV.MODE eventual W 1", "GET k"], 1),
        (["KV.MODE eventual W 1", "SET k v"], 0),
        (["KV.MODE eventual W 1", "MSET k v j v"], 0),
        (["KV.MODE eventual W 1", "DEL k"], 0),
        (["KV.MODE eventual W 1", "SET k v", "WAIT 1 0", "KV.MODE strong", "SET other v"], 0),
    ],
)
def test_the_write_with_the_fewest_copies_decides(lines, replicas, monkeypatch):
    monkeypatch.setattr("kvnode.sim.world.door._tell", lambda connection, question: 1)
    world = World(1, nodes=3)
    ask(world, "n1", "KV.MODE eventual", "SET k old")
    assert ask(world, "n1", *lines, "WAIT 1 0")[-1] == replicas
