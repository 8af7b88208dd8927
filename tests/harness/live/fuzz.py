"""`make fuzz`: an hour of nonsense, said to real nodes in the name of a member and as a client.

Promises: seeded, and the seed is printed; the first problem ends it, with what the nodes had to
say. Never: anything that an honest member could mean: see `babble.py`.

Four nodes are real. The fifth has a place in the ring and its address, but a babbler sits there: it
is asked what members are asked, and answers. Meanwhile a client writes keys that nobody else names.
"""

from __future__ import annotations

import contextlib
import sys
import tempfile
import time
from pathlib import Path
from random import Random, SystemRandom

import psutil
import zmq

from kvctl import Client, Conflict, KvError
from kvnode.core.topology.speakers import Speakers
from kvnode.protocol import messages as m
from kvnode.protocol.codec import (
    CLIENT,
    MEMBER_PROTOCOL,
    PROTOCOL_VERSION,
    Decoder,
    Greeting,
    encode_batches,
    encode_greeting,
)
from kvnode.protocol.ring import Ring
from kvnode.protocol.types import NodeId
from tests.harness.sim.babble import KEYS, SAFE, Babbler
from tools.live.procs import Cluster

LIAR = NodeId("n5")
EACH_MS = 5
RSS_BYTES_MAX = 400 * 1024 * 1024
"""A node at rest takes a sixth of that."""


class Mouth:
    """A member, or a client where it has no name, on real sockets."""

    def __init__(
        self, addresses: dict[str, str], ring: Ring, name: NodeId | None, seed: int
    ) -> None:
        self._babbler, self._name, self._decoder = (
            Babbler(Random(seed), ring),
            name,
            Decoder(m.Message, of_nodes=MEMBER_PROTOCOL if name else PROTOCOL_VERSION),
        )
        member = ring.member(NodeId(name or ""))
        self._greeting = (
            Speakers(ring, member.id, 1, member.address, 0).to_callers
            if member is not None
            else encode_greeting(Greeting(PROTOCOL_VERSION, ring.cluster_id, CLIENT, "", 1))
        )
        self._context = zmq.Context()
        self._ears = self._context.socket(zmq.ROUTER)
        if name is not None:
            self._ears.bind(f"tcp://{addresses[name]}")
        self._to = {
            NodeId(node): self._dial(address) for node, address in addresses.items() if node != LIAR
        }

    def _dial(self, address: str) -> zmq.Socket[bytes]:
        dealer = self._context.socket(zmq.DEALER)
        dealer.setsockopt(zmq.LINGER, 0)
        dealer.connect(f"tcp://{address}")
        return dealer

    def speak(self) -> None:
        """Hear what there is, answer, and say a few words to everyone."""
        while self._ears.poll(0):
            _, frame = self._ears.recv_multipart()
            self._answer(frame, None)
        for node, dealer in self._to.items():
            while dealer.poll(0):
                self._answer(dealer.recv(), node)
            self._tell(node, self._babbler.chatter(self._name, time.time_ns() // 1_000_000))

    def _answer(self, frame: bytes, node: NodeId | None) -> None:
        read = self._decoder.read(frame)
        assert read is not None and not read.dropped, "a node says what nobody can read"
        self._tell(node or NodeId(read.greeting.name), self._babbler.answers(read.messages))

    def _tell(self, node: NodeId, messages: list[m.Message]) -> None:
        dealer = self._to.get(node)
        if dealer is not None and messages:
            for frame in encode_batches(self._greeting, messages):
                with contextlib.suppress(zmq.Again):
                    dealer.send(frame, zmq.NOBLOCK)

    def close(self) -> None:
        """Be silent, and leave the address to whom it belongs."""
        self._context.destroy(linger=0)


class Writer:
    """An honest client."""

    def __init__(self, kv: Client, seed: int) -> None:
        self._kv, self._rng = kv, Random(seed)
        self.last: dict[str, bytes] = {}

    def write(self, number: int) -> None:
        """One more value. That one is refused, or not answered in time, is no harm."""
        name, value = f"{SAFE.decode()} {self._rng.randrange(50)}", b"%d" % number
        try:
            self._kv.put(name, value)
        except KvError:
            return
        self.last[name] = value

    def problems(self) -> list[str]:
        """Keys that lost what was acknowledged, or that cannot be written any more."""
        found = []
        for name, value in self.last.items():
            if value not in [sibling.value for sibling in self._kv.get(name, r="all").siblings]:
                found.append(f"{name} lost {value!r}")
        return found + [problem for key in (*KEYS, *self.last) if (problem := self._stuck(key))]

    def _stuck(self, key: bytes | str) -> str:
        """Why a key cannot be written, in the mode it is written in; empty where it can."""
        try:
            context = self._kv.fetch(key).context
            self._kv.put(key, b"again", context=context)
        except Conflict as conflict:
            try:
                self._kv.put(key, b"again", mode="strong")
            except KvError as error:
                return f"{key!r} cannot be written: {conflict}; {error}"
        except KvError as error:
            return f"{key!r} cannot be written: {error}"
        return ""


def fuzz(home: Path, seconds: float, seed: int) -> list[str]:
    """Talk nonsense for so long. What came of it that must not."""
    with Cluster(home, 5) as cluster, cluster.client() as kv:
        ring, epoch = kv.admin.ring(), kv.admin.ring().epoch
        cluster.kill(LIAR)
        mouths = [
            Mouth(cluster.addresses, ring, name, seed + i) for i, name in enumerate((LIAR, None))
        ]
        writer, number = Writer(kv, seed), 0
        honest = [name for name in cluster.names if name != LIAR]
        end = time.monotonic() + seconds
        try:
            while time.monotonic() < end:
                for mouth in mouths:
                    mouth.speak()
                number += 1
                if number % 10 == 0:
                    writer.write(number)
                dead = [
                    f"{name} ended: {cluster.log(name)[-2000:]}"
                    for name in honest
                    if name not in cluster.running()
                ]
                large = (
                    [name for name in honest if rss(cluster, name) > RSS_BYTES_MAX]
                    if number % 200 == 0
                    else []
                )
                if dead or large:
                    return [
                        *dead,
                        *(f"{name} takes over {RSS_BYTES_MAX >> 20} MB" for name in large),
                    ]
                time.sleep(EACH_MS / 1_000)
        finally:
            for mouth in mouths:
                mouth.close()
        cluster.start(LIAR)
        cluster.wait_up()
        bugs = [
            path.read_text() for name in cluster.names for path in (home / name).glob("reports/*")
        ]
        if kv.admin.ring().epoch != epoch:
            bugs.append(f"epoch {kv.admin.ring().epoch}: a ring that nobody chose")
        return bugs + writer.problems()


def rss(cluster: Cluster, name: str) -> int:
    """Memory of a node."""
    size: int = psutil.Process(cluster.processes[name].pid).memory_info().rss
    return size


def main() -> None:
    """So many seconds, an hour by default, in rounds of a minute."""
    end = time.monotonic() + (float(sys.argv[1]) if len(sys.argv) > 1 else 3_600)
    seed = int(sys.argv[2]) if len(sys.argv) > 2 else SystemRandom().getrandbits(32)
    while (left := end - time.monotonic()) > 0:
        print(f"seed {seed}", flush=True)
        with tempfile.TemporaryDirectory() as home:
            found = fuzz(Path(home), min(left, 60), seed)
        if found:
            sys.exit("\n\n".join(found))
        seed += 1


if __name__ == "__main__":
    main()
