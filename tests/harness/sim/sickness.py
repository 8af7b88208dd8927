"""Sick nodes, judged by requests: whatever succeeds with the faulty nodes killed must succeed beside them.

A seed draws one or two faults of links or disks, and requests of every mode and port. The requests that fail are
sent again in a second world, whose faulty nodes are killed. Nothing here knows a rule of the product.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Generator
from random import Random
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.scenarios.sessions import SimSessions
from kvnode.protocol.messages import Condition, Failed
from kvnode.sim.cases.case import PlannedFault
from kvnode.sim.judge.redis import ErrorReply
from kvnode.sim.world.clock import START, derive, millis, tenths
from tests.harness.sim.doors import started
from tests.harness.sim.hardware import HARDWARE_AMOUNTS, OF_CONNECTIONS, break_world

BEGINS_MS, LASTS_MS = 3_000, 16_000
COVERED_MS, SENTINEL_COVERED_MS, PROBED_MS = 5_000, 10_000, 3_000
"""From when requests are judged, and over how long they begin."""
AMOUNTS = {
    "partition": (0,),
    "delay": (20, 200, 700, 1_200, 2_000, 5_000, 30_000),
    "drop": (5, 30, 50, 90, 100),
    "corrupt": (5, 30, 50, 100),
    "duplicate": (50,),
    "reorder": (50,),
    "slow-disk": (50, 400, 1_000, 3_000, 60_000),
    "nearly-full-disk": (0,),
    "full-disk": (0,),
    "fail-fsync": (0,),
    "bitrot": (0,),
    "kill": (0,),
    **HARDWARE_AMOUNTS,
}
KINDS = [*AMOUNTS, *["delay", "slow-disk"] * 4, *["partition", "drop"] * 2, *HARDWARE_AMOUNTS]
OF_LINKS = ("partition", "delay", "drop", "corrupt", "duplicate", "reorder", *OF_CONNECTIONS)
NOBODY_NAMED = "no node is named"
KEYS = 3
"""Each request is made for so many keys."""


class Sickness(NamedTuple):
    """One faulty node."""

    node: str
    fault: PlannedFault
    flaps: tuple[int, int] | None
    """For how long it comes, and goes."""

    @property
    def faults(self):
        if self.flaps is None:
            return [self.fault]
        on_ms, off_ms = self.flaps
        starts = range(BEGINS_MS, BEGINS_MS + LASTS_MS, on_ms + off_ms)
        return [replace(self.fault, at_ms=at_ms, lasts_ms=on_ms) for at_ms in starts]

    @property
    def is_mild(self):
        """Whether it is within the bounds of docs/limits.md "Sick nodes"."""
        least = {"drop": 30, "corrupt": 30, "delay": 500, "slow-disk": 500, "slow-reads": 500}
        return self.fault.amount < least.get(self.fault.kind, 0)


def draw_sickness(rng, node, names):
    kind, others = rng.choice(KINDS), [name for name in names if name != node]
    amount = rng.choice(AMOUNTS[kind])
    fault = PlannedFault(
        at_ms=BEGINS_MS, lasts_ms=LASTS_MS, kind=kind, nodes=(node,), amount=amount
    )
    if kind in OF_LINKS:
        peers = tuple(sorted(rng.sample(others, rng.choice((len(others), len(others), 1, 2)))))
        ends = rng.choice((((node,), peers), ((node,), peers), (peers, (node,))))
        jitter = rng.choice((0, amount // 4)) if kind == "delay" else 0
        fault = replace(
            fault, nodes=ends[0], others=ends[1], one_way=rng.random() < 0.5, jitter=jitter
        )
    may_flap = kind in (*OF_LINKS, "slow-disk") and not rng.randrange(4)
    return Sickness(
        node, fault, (rng.randint(1_500, 3_000), rng.randint(300, 1_500)) if may_flap else None
    )


# ---- requests: each step is a function that sends it, and calls `then` with its error or with None


def native(method, *args, **options):
    def send(run, via, then):
        client = f"client {run.world.clients.next_number() % 4}"
        call = getattr(run.world, method)(*args, "", client=client, **options)
        call.on_done = lambda _: then(
            f"{call.node}: {call.result.message}" if isinstance(call.result, Failed) else None
        )

    return send


def is_error(reply):
    return isinstance(reply, ErrorReply) or (isinstance(reply, list) and any(map(is_error, reply)))


def packet(wire, lines, then):
    replies = []

    def on_reply(reply):
        replies.append(reply)
        if len(replies) == len(lines):
            then(str(replies) if is_error(replies) else None)

    wire.send([tuple(line.encode().split()) for line in lines], on_reply, whole=True)


def redis(*lines):
    return lambda run, via, then: packet(run.world.node(via).door.connect(), lines, then)


def memcached(line):
    return lambda run, via, then: packet(run.world.node(via).door.connect_memcached(), [line], then)


def dynamodb(operation, **body):
    def send(run, via, then):
        text = json.dumps(body)
        head = f"X-Amz-Target: DynamoDB_20120810.{operation}\r\nContent-Length: {len(text)}"
        request = f"POST / HTTP/1.1\r\n{head}\r\n\r\n{text}".encode()
        wire = run.world.node(via).door.connect_http()
        wire.post(
            request,
            lambda reply: then(
                None if isinstance(reply, bytes) and b"__type" not in reply else str(reply)
            ),
        )

    return send


def popped(key):
    def send(run, via, then):
        def on_reply(reply):
            then(None if isinstance(reply, list) else str(reply))

        run.world.node(via).door.connect().send([(b"BLPOP", key.encode(), b"3")], on_reply)
        push = redis(f"RPUSH {key} job")
        run.after(100, push, run, run.sound[0], lambda _: None)

    return send


def published(channel, tries=3):
    """A subscriber that may have missed a message is disconnected, and subscribes again."""

    def send(run, via, then):
        wire, heard = run.world.node(via).door.connect(), []
        wire.on_message = lambda message: heard.append(isinstance(message, list))
        publish = redis(f"PUBLISH {channel} news")

        def conclude(error):
            if heard == [False] and tries > 1:
                return published(channel, tries - 1)(run, via, then)
            return then(None if heard[:1] == [True] else error or "no message")

        def on_subscribed(error):
            if not error:
                publish(run, run.sound[0], lambda _: None)
            run.after(1_000, conclude, error)

        packet(wire, [f"SUBSCRIBE {channel}"], on_subscribed)

    return send


def item(key):
    return {"TableName": "orders", "Item": {"id": {"S": key}}}


def in_mode(mode):
    return lambda key: [
        native("put", key, "v", mode=mode),
        native("get", key, mode=mode),
        native("put", key, None, mode=mode),
    ]


LARGE_VALUE = "v" * 3_000
SCRIPT = "return(redis.call('incr',KEYS[1]))"
EVENTUAL = "KV.MODE eventual"
REQUESTS: dict[str, Callable[[str], list]] = {
    "eventual": in_mode("eventual"),
    "quorum": in_mode("quorum"),
    "strong": in_mode("strong"),
    "w=3": lambda key: [native("put", key, "v", w=3)],
    "if absent": lambda key: [native("put", key, "v", mode="strong", condition=Condition.ABSENT)],
    "large": lambda key: [native("put", key, LARGE_VALUE), native("get", key)],
    "large SET": lambda key: [redis(f"SET {key} {LARGE_VALUE}"), redis(f"GET {key}")],
    "old key": lambda key: [native("get", f"old:{key[-1]}")],
    "scan": lambda key: [native("scan")],
    "SET": lambda key: [redis(f"SET {key} 1"), redis(f"GET {key}"), redis(f"INCR {key}")],
    "SET eventual": lambda key: [
        redis(EVENTUAL, line) for line in (f"SET {key} 1", f"GET {key}", f"DEL {key}")
    ],
    "MULTI": lambda key: [
        redis("MULTI", f"INCR {key}", f"INCR {key}b", "EXEC"),
        redis(f"MGET {key} {key}b"),
    ],
    "MULTI with a tag": lambda key: [
        redis("MULTI", f"INCR {{{key}}}a", f"INCR {{{key}}}b", "EXEC")
    ],
    "WATCH": lambda key: [redis(f"WATCH {key}", "MULTI", f"INCR {key}", "EXEC")],
    "script": lambda key: [redis(f"EVAL {SCRIPT} 1 {key}")],
    "hot key": lambda key: [redis("INCR hot")] * 3,
    "pipeline": lambda key: [redis(*[f"SET {key}:{n} v" for n in range(4)])],
    "SCAN": lambda key: [redis("SCAN 0")],
    "BLPOP": lambda key: [popped(key)],
    "PUBLISH": lambda key: [published(key)],
    "memcached": lambda key: [memcached(f"SET {key} v"), memcached(f"MGET {key}")],
    "DynamoDB": lambda key: [
        dynamodb("PutItem", **item(key)),
        dynamodb("GetItem", TableName="orders", Key=item(key)["Item"]),
        dynamodb("GetItem", TableName="orders", Key=item(key)["Item"], ConsistentRead=True),
    ],
    "TransactWriteItems": lambda key: [
        dynamodb(
            "TransactWriteItems",
            ClientRequestToken=key,
            TransactItems=[{"Put": item(key)}, {"Put": item(key + "b")}],
        )
    ],
}
TABLE = {
    "TableName": "orders",
    "BillingMode": "PAY_PER_REQUEST",
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
}


class Probe(NamedTuple):
    """One request of `REQUESTS`, with all its steps."""

    kind: str
    key: str
    via: str
    at_ms: float


class SentinelClient:
    """Writes new keys with a timeout of 2.5 s, and asks the ports in turn when it has no connection."""

    def __init__(self, run):
        self._run, self._wire, self._number = run, None, 0
        self.errors = {}
        """Key -> the error of its write or None, for those that are judged."""
        self._next()

    def _next(self):
        run = self._run
        self._number += 1
        if run.elapsed_ms > SENTINEL_COVERED_MS + PROBED_MS:
            return None
        if self._wire is None or not self._wire.open:
            return self._ask(list(run.world.names), self._write)
        return self._write()

    def _ask(self, ports, then):
        world, self._wire = self._run.world, None
        if not ports:
            return then()
        if not world.node(ports[0]).up:
            return self._ask(ports[1:], then)
        wire = world.node(ports[0]).door.connect_sentinel()

        def on_address(reply):
            if isinstance(reply, list) and world.node(reply[0].decode()).up:
                self._wire = world.node(reply[0].decode()).door.connect()
                return then()
            return self._ask(ports[1:], then)

        return wire.send([(b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", b"mymaster")], on_address)

    def _write(self):
        run, wire, key, answered = self._run, self._wire, f"named:{self._number}", []
        is_judged = run.elapsed_ms >= SENTINEL_COVERED_MS

        def on_outcome(error):
            answered.append(True)
            if is_judged:
                self.errors[key] = error
            run.after(100, self._next)

        if wire is None:
            return on_outcome(NOBODY_NAMED)
        packet(wire, [f"SET {key} {LARGE_VALUE}"], on_outcome)
        return run.after(2_500, lambda: answered or not wire.open or wire.leave())


class Run:
    """One world, with its faults."""

    def __init__(self, seed, nodes, faults, sound):
        self.world = world = started(seed, nodes=nodes, has_sentinel=lambda _: True)
        world.native = SimSessions(world)
        self.sound, self.pending, self.failed = sound, 0, {}
        break_world(world, faults)
        dynamodb("CreateTable", **TABLE)(self, "n1", lambda _: None)
        for number in range(KEYS):
            world.put(f"old:{number}", "v", "")

    @property
    def elapsed_ms(self):
        """Since the faults began."""
        return self.world.now_ms - millis(START) - BEGINS_MS

    def after(self, ms, act, *args):
        self.world.timeline.after(tenths(ms), act, *args)

    def keep_busy(self, rng):
        """Writes that are not judged."""
        if self.elapsed_ms < SENTINEL_COVERED_MS + PROBED_MS:
            redis(f"SET busy:{rng.randrange(100)} v")(self, rng.choice(self.sound), lambda _: None)
            self.after(100, self.keep_busy, rng)

    def send(self, probes):
        for probe in probes:
            self.pending += 1
            steps = self._steps(probe)
            self.after(probe.at_ms - self.elapsed_ms, self._go_on, steps, probe, None)

    def _steps(self, probe) -> Generator:
        for place, step in enumerate(REQUESTS[probe.kind](probe.key)):
            if error := (yield step):
                self.failed[probe] = place, error
                break
        self.pending -= 1

    def _go_on(self, steps, probe, error):
        try:
            step = steps.send(error)
        except StopIteration:
            return
        step(self, probe.via, lambda outcome: self._go_on(steps, probe, outcome))

    def finish(self):
        self.world.run(SENTINEL_COVERED_MS + PROBED_MS + 2_600 - self.elapsed_ms)
        assert self.world.poll(lambda: not self.pending, 100)


class Verdict(NamedTuple):
    sicknesses: list[Sickness]
    violations: list[str]
    counts: Counter


def judge(seed):
    """Run a seed."""
    rng: Random = derive(seed, "sickness")
    nodes = rng.choice((3, 4, 5, 5, 5, 5, 7))
    names = [f"n{number}" for number in range(1, nodes + 1)]
    # The first node is the named one.
    faulty = rng.sample(names[: rng.choice((2, nodes))], rng.randint(1, 1 + (nodes > 3)))
    sicknesses = [draw_sickness(rng, node, names) for node in faulty]
    sound = [name for name in names if name not in faulty]
    probes = [
        Probe(kind, f"p{place}:{n}", rng.choice(sound), COVERED_MS + rng.uniform(0, PROBED_MS))
        for place, kind in enumerate(REQUESTS)
        for n in range(KEYS)
    ]
    sick = Run(seed, nodes, [fault for each in sicknesses for fault in each.faults], sound)
    if seed % 2:  # an idle cluster must find its faults too
        sick.keep_busy(derive(seed, "busy"))
    sick.send(probes)
    sentinel = SentinelClient(sick)
    sick.finish()
    counts = Counter(requests=len(probes) + len(sentinel.errors))
    failed = {
        probe: f"step {place} of {probe.kind} {probe.key} via {probe.via}: {error}"
        for probe, (place, error) in sick.failed.items()
    }
    if not any(each.is_mild for each in sicknesses):
        for key, error in sentinel.errors.items():
            if error:
                failed[Probe("SET", key, sound[0], COVERED_MS)] = (
                    f"the Sentinel client's write of {key}: {error}"
                )
    counts["failed"] = len(failed)
    if not failed:
        return Verdict(sicknesses, [], counts)
    kill = PlannedFault(at_ms=BEGINS_MS, lasts_ms=60_000, kind="kill", nodes=tuple(faulty))
    dead = Run(seed, nodes, [kill], sound)
    dead.send(failed)
    beside_dead = SentinelClient(dead)
    dead.finish()
    if set(beside_dead.errors.values()) == {NOBODY_NAMED}:
        failed = {probe: text for probe, text in failed.items() if probe in sick.failed}
    violations = [
        f"{text}. With {faulty} killed it succeeds"
        for probe, text in failed.items()
        if probe not in dead.failed or dead.failed[probe][0] > sick.failed.get(probe, (0,))[0]
    ]
    return Verdict(sicknesses, violations, counts)
