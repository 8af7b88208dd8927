"""Real nodes in the racks a, a, b and c: any one rack may be lost."""

from __future__ import annotations

import pytest

from kvctl import Client, KvError
from tests.conftest import Kvctl, eventually

KEYS = [f"account:{number}" for number in range(64)]


@pytest.mark.timeout(240)
def test_each_rack_is_killed_in_turn_and_every_strong_key_is_read_and_written(
    kvctl: Kvctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The founder has no rack, and leaves as the four join."""
    monkeypatch.setenv("KVCTL_HOME", str(kvctl.home))
    kvctl.up(1, "-q", "16", "-n", "3")
    lines = [
        *(f"node add n{number} --rack {rack}" for number, rack in enumerate("abca", 2)),
        *(f"cluster join n{number}" for number in range(2, 6)),
        *("cluster leave n1 --yes", "cluster plan", "cluster commit --yes"),
        "wait ring-ready --timeout 80s",
    ]
    for line in lines:
        ran = kvctl(*line.split())
        assert ran.code == 0, (line, ran.errors)
    assert "any one of the racks a, b, c can be lost" in kvctl("status", "-o", "table").text
    assert kvctl("node", "can-stop", "--rack", "a", "n3").code == 8
    assert "no node is in rack 'd'" in kvctl("fault", "kill", "--rack", "d").errors
    with Client(timeout=20) as client:
        for turn, rack in enumerate("abc"):
            assert eventually(lambda r=rack: kvctl("node", "can-stop", "--rack", r).code == 0, 60)
            killed = kvctl("fault", "kill", "--rack", rack, "-o", "name").text.split()
            assert len(killed) == "abca".count(rack)
            if turn:
                items = client.get_many(KEYS, mode="strong")
                assert {item.value for item in items.values()} == {b"%d" % (turn - 1)}
            outcomes = client.put_many(dict.fromkeys(KEYS, b"%d" % turn), mode="strong")
            assert not [error for error in outcomes.values() if isinstance(error, KvError)]
            assert kvctl("fault", "heal", "--all").code == 0
