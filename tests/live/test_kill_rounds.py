"""Real processes, real SIGKILL, at any moment, under load: nothing acknowledged is lost.

`KILL_ROUNDS=300 pytest tests/live/test_kill_rounds.py` is the long run (`make test-kills`).
"""

from __future__ import annotations

import os
import random
import time
from pathlib import Path

from kvctl_demo.readback import read_back

from kvctl import Client, KvError
from kvctl.client.requests import put
from kvctl.client.session import Call
from tools.live.procs import Cluster

ROUNDS = int(os.environ.get("KILL_ROUNDS", "6"))
ENGINE = os.environ.get("KILL_ENGINE", "sqlite")
SEED = int(os.environ.get("KILL_SEED", str(random.SystemRandom().getrandbits(32))))
IN_FLIGHT = 100
SETTINGS = "memtable_bytes = 500000\n"
"""A start replays all that came since the last flush. With the usual memtable that is every earlier
round, so that each round takes longer than the last, and no kill ever meets a flush."""
ANSWERED_S = 20.0
"""How long reads that fail are repeated: nodes that have just restarted do not count for `quorum`
reads yet."""


def is_strong(key: bytes) -> bool:
    return key[-1] % 2 == 1


class Load:
    """New keys, each written once, every second one in mode `strong`; which were acknowledged."""

    def __init__(self, client: Client) -> None:
        self._pump = client.admin.pump()
        self._number = 0
        self.acknowledged: dict[bytes, bytes] = {}
        self.unknown = 0

    def run(self, until: float) -> None:
        """Keep puts in flight until a moment."""
        session = self._pump.session
        while time.monotonic() < until:
            while session.in_flight < IN_FLIGHT:
                self._start()
            self._pump.turn(0.005)

    def warm_up(self) -> None:
        """Keep puts in flight until some more are acknowledged."""
        enough, deadline = len(self.acknowledged) + 10, time.monotonic() + ANSWERED_S
        while len(self.acknowledged) <= enough:
            assert time.monotonic() < deadline, f"seed {SEED}: all nodes are up, and take no puts"
            self.run(time.monotonic() + 0.01)

    def drain(self) -> None:
        """Until every put has ended."""
        while self._pump.session.in_flight:
            self._pump.turn(0.01)

    def _start(self) -> None:
        self._number += 1
        key, value = b"k%09d" % self._number, b"v%d" % self._number
        ask = put(self._pump.session, 2000, key, value, mode="strong" if is_strong(key) else None)

        def ended(call: Call) -> None:
            if isinstance(call.outcome, KvError):
                self.unknown += 1
            else:
                self.acknowledged[key] = value

        self._pump.session.start(Call(ask, self._pump.session.now + 2.0, notify=ended))


def test_sigkill_of_any_node_or_of_all_loses_nothing_acknowledged(tmp_path: Path) -> None:
    """A node, or every node at once, is killed at a random moment under load, again and again."""
    rng = random.Random(SEED)
    print(f"KILL_SEED={SEED} KILL_ROUNDS={ROUNDS}")
    settings = tmp_path / "settings.toml"
    settings.write_text(SETTINGS)
    with (
        Cluster(tmp_path, 3, "--engine", ENGINE, "--config", str(settings)) as cluster,
        cluster.client() as client,
    ):
        load = Load(client)
        for _ in range(ROUNDS):
            load.warm_up()
            load.run(time.monotonic() + rng.uniform(0.02, 0.4))
            victims = list(cluster.names) if rng.random() < 0.25 else [rng.choice(cluster.names)]
            for name in victims:
                cluster.kill(name)
            load.run(time.monotonic() + rng.uniform(0.0, 0.1))
            for name in victims:
                cluster.start(name)
            cluster.wait_up()
        load.drain()
        assert len(load.acknowledged) > ROUNDS * 10
        for mode in ("quorum", "strong"):
            written = {
                k: v for k, v in load.acknowledged.items() if is_strong(k) == (mode == "strong")
            }
            found = read_back(client, written, patience_s=ANSWERED_S, mode=mode)
            print(f"{mode}: {load.unknown} puts unknown in all; acknowledged: {found.counts}")
            assert written and found.whole, f"seed {SEED}: {found}"
