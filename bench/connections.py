"""What more connections than three nodes can serve do to them, if each has one request under way.

    python -m bench connections [--source CHECKOUT] [WORKLOAD ...]

It finds the fewest connections that reach the peak rate, and then opens 1, 2 and 10 times as many. A client
waits 2.5 s for a reply and then connects again, and it pauses after a refusal, as client libraries do.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import random
import resource
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import hiredis
import msgspec

from bench import systems
from kvnode.protocol.codec import (
    CLIENT,
    PROTOCOL_VERSION,
    Greeting,
    encode_batches,
    encode_greeting,
)
from kvnode.protocol.messages import Error, Failed, Put, Written
from kvnode.protocol.types import EVENTUAL

TIMEOUT_S, PAUSE_S = 2.5, (0.2, 1.0)
STEPS, NEAR_PEAK = (32, 64, 128, 256, 512, 1_024), 0.95
FACTORS = (1, 2, 10)
WARM_S, SEARCH_S, LOAD_S = 2, 2, 10
DONE, REFUSED, FAILED = "done", "refused", "timed out or failed"
LARGE = bytes(9_900)
ZMTP_GREETING = b"\xff" + bytes(8) + b"\x7f\x03\x00" + b"NULL".ljust(52, b"\0")
ZMTP_READY = b"\x04\x1c\x05READY\x0bSocket-Type\x00\x00\x00\x06DEALER"
GREETING = encode_greeting(Greeting(PROTOCOL_VERSION, 0, CLIENT, "crowd", 1))
_replies = msgspec.msgpack.Decoder(list[Written | Failed])
_numbers = itertools.count(1)


def _key() -> bytes:
    return b"key:%d" % random.randrange(100_000)


def _commands(*commands: tuple[bytes, ...]) -> bytes:
    return b"".join(bytes(hiredis.pack_command(words)) for words in commands)  # type: ignore[arg-type]


async def _ask_redis(reader: asyncio.StreamReader, lines: int) -> str:
    """Reads up to so many lines. An error of EXEC is the last one."""
    for _ in range(lines):
        line = await reader.readuntil(b"\n")
        if line.startswith(b"-"):
            return REFUSED if line.startswith(b"-TRYAGAIN") else FAILED
    return DONE


async def _read_frame(reader: asyncio.StreamReader) -> bytes:
    (flags,) = await reader.readexactly(1)
    size = int.from_bytes(await reader.readexactly(8 if flags & 2 else 1))
    return await reader.readexactly(size)


async def _ask_native(reader: asyncio.StreamReader) -> str:
    frame = await _read_frame(reader)
    (reply,) = _replies.decode(frame[1 + frame[0] :])
    if isinstance(reply, Written):
        return DONE
    return REFUSED if reply.error == Error.OVERLOADED else FAILED


def _native_put() -> bytes:
    put = Put(rid=next(_numbers), key=_key(), value=LARGE, w=0, mode=EVENTUAL, timeout_ms=2_000)
    (frame,) = encode_batches(GREETING, [put])
    return b"\x02" + len(frame).to_bytes(8) + frame


def _transaction() -> bytes:
    writes = [(b"SET", _key(), LARGE[:1_000]) for _ in range(4)]
    return _commands((b"MULTI",), *writes, (b"EXEC",))


class Workload(NamedTuple):
    """One kind of request."""

    request: Callable[[], bytes]
    lines: int
    """Those of a Redis reply; 0 for the native protocol."""


WORKLOADS = {
    "put": Workload(_native_put, 0),
    "SET": Workload(lambda: _commands((b"SET", _key(), b"v")), 1),
    "large-SET": Workload(lambda: _commands((b"SET", _key(), LARGE)), 1),
    "MULTI": Workload(_transaction, 10),
}


async def _serve(workload: Workload, address: str, outcomes: Counter[str]) -> None:
    """One connection, until it fails."""
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    try:
        if not workload.lines:
            writer.write(ZMTP_GREETING + ZMTP_READY)
            await reader.readexactly(len(ZMTP_GREETING))
            await _read_frame(reader)
        while True:
            writer.write(workload.request())
            async with asyncio.timeout(TIMEOUT_S):
                asking = (
                    _ask_redis(reader, workload.lines) if workload.lines else _ask_native(reader)
                )
                outcome = await asking
            outcomes[outcome] += 1
            if outcome != DONE:
                await asyncio.sleep(random.uniform(*PAUSE_S))
    finally:
        writer.close()


async def _client(workload: Workload, address: str, outcomes: Counter[str]) -> None:
    await asyncio.sleep(random.random())
    while True:
        try:
            await _serve(workload, address, outcomes)
        except OSError, asyncio.IncompleteReadError:
            outcomes[FAILED] += 1
            await asyncio.sleep(random.uniform(*PAUSE_S))


class Crowd:
    """The clients of one workload."""

    def __init__(self, workload: Workload, addresses: Sequence[str]) -> None:
        self._workload = workload
        self._addresses = itertools.cycle(addresses)
        self._outcomes: Counter[str] = Counter()
        self._clients: list[asyncio.Task[None]] = []

    def resize(self, count: int) -> None:
        """Start or end clients, until there are so many."""
        while len(self._clients) > count:
            self._clients.pop().cancel()
        while len(self._clients) < count:
            client = _client(self._workload, next(self._addresses), self._outcomes)
            self._clients.append(asyncio.create_task(client))

    async def rates(self, seconds: float) -> dict[str, float]:
        """Each outcome a second, over the next seconds."""
        before, began = self._outcomes.copy(), time.monotonic()
        await asyncio.sleep(seconds)
        took = time.monotonic() - began
        return {
            each: (self._outcomes[each] - before[each]) / took for each in (DONE, REFUSED, FAILED)
        }


async def measure(name: str, addresses: Sequence[str], connections: int) -> None:
    """Print a line for each factor, and how soon the rate is back. Without `connections` it finds the peak."""
    crowd, found = Crowd(WORKLOADS[name], addresses), {}
    for count in (connections,) if connections else STEPS:
        crowd.resize(count)
        await asyncio.sleep(WARM_S)
        found[count] = (await crowd.rates(SEARCH_S))[DONE]
    enough = min(count for count in found if found[count] >= NEAR_PEAK * max(found.values()))
    peak = 0.0
    for factor in FACTORS:
        crowd.resize(factor * enough)
        await asyncio.sleep(WARM_S)
        rates = await crowd.rates(LOAD_S)
        peak = peak or rates[DONE]
        outcomes = ", ".join(f"{rate:,.0f}/s {outcome}" for outcome, rate in rates.items())
        share = f"{rates[DONE] / peak:.0%} of the peak"
        print(f"{name}, {factor * enough:,} connections: {share}; {outcomes}", flush=True)
    crowd.resize(enough)
    ended = time.monotonic()
    while (await crowd.rates(0.5))[DONE] < 0.7 * peak and time.monotonic() < ended + 60:
        pass
    print(f"{name}: back after {time.monotonic() - ended:.1f} s", flush=True)


def main() -> None:
    """Run the workloads that the command line names, each on a new cluster."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--source", type=Path, help="another checkout")
    parser.add_argument("--peak", type=int, default=0, help="the connections that reach the peak")
    parser.add_argument("workloads", nargs="*", default=list(WORKLOADS))
    options = parser.parse_args()
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    for name in options.workloads:
        with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
            running = systems.kvnode(Path(home), stack, source=options.source)
            addresses = running.addresses if WORKLOADS[name].lines else running.connect.split(",")
            asyncio.run(measure(name, addresses, options.peak))


if __name__ == "__main__":
    main()
