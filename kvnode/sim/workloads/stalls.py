"""Redis clients whose node stands still in the middle of their write. They close, and write again elsewhere.

    newer_write_stays   after a stall of 2 s, a closed client's write does not replace the one that it sent
                        through another node after its close, however soon
    refused_is_unmade   a write that was refused has not taken effect

The truth is what clients sent and got, when machines were paused, and what was on the network. Work that the
node had forwarded before its stall is exempt from the first claim: no socket shows that its client has left.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import count
from typing import Any

from msgspec import Struct

from kvnode.protocol.messages import Message, Put
from kvnode.protocol.transactions import ForwardTransaction
from kvnode.protocol.types import NodeId
from kvnode.sim.cases.case import Case, PlannedFault
from kvnode.sim.cases.profiles import PROFILES
from kvnode.sim.judge.redis import MAYBE_DONE, ErrorReply, Words
from kvnode.sim.workloads.base import STEP_MS, RunContext, Workload
from kvnode.sim.workloads.packets import EXEC, MULTI
from kvnode.sim.workloads.shared.plan import SIZES_DATABASE
from kvnode.sim.world.clock import START, derive, millis
from kvnode.sim.world.wires import GuestWire

STALL_MS, LONG_STALL_MS = 2_001, 14_000
"""The shortest stall of the claim, and the longest that is planned."""
CLIENTS, LEAD_MS, TIMEOUT_MS = 6, 25, 900
"""So many clients send within so long before a stall, and close within so long after its start."""
REWRITES_MAX = 8
OLD, NEW = b"old", b"new"
SCRIPT = b"return redis.call('set', KEYS[1], ARGV[1])"
SCRIPT_OF_TWO = b"redis.call('set', KEYS[2], ARGV[1]) " + SCRIPT


def _sets(key: bytes, keys: int) -> list[Words]:
    return [(b"SET", key + b":%d" % number if number else key, OLD) for number in range(keys)]


WRITES: dict[str, Callable[[bytes], list[Words]]] = {
    "one command": lambda key: _sets(key, 1),
    "a pipeline on one key": lambda key: _sets(key, 1) * 40,
    "a pipeline on many keys": lambda key: _sets(key, 40),
    "a transaction": lambda key: [MULTI, *_sets(key, 3), EXEC],
    "a transaction that watches": lambda key: [
        (b"WATCH", key + b":w"),
        MULTI,
        *_sets(key, 2),
        EXEC,
    ],
    "a transaction that publishes": lambda key: [
        MULTI,
        *_sets(key, 2),
        (b"PUBLISH", b"stalls", OLD),
        EXEC,
    ],
    "a script": lambda key: [(b"EVAL", SCRIPT, b"1", key, OLD)],
    "a script on two keys": lambda key: [(b"EVAL", SCRIPT_OF_TWO, b"2", key, key + b":1", OLD)],
}
"""The commands that set a key to `OLD`, in each of the ways that a node commits differently."""


class StalledClient(Struct):
    """One client, and its key."""

    key: bytes
    node: NodeId
    kind: str
    replies: list[Any] = []
    forwarded_ms: float | None = None
    """When its write first went on to another node."""
    rewritten_ms: float | None = None
    """When it sent the write of `NEW` that was acknowledged."""


class StalledClients(Workload):
    """Those of one run."""

    name = "stalls"
    chance = 0.3

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._numbers = count(1)
        self._clients: list[StalledClient] = []
        self.world.on_send.append(self._note_forwarded)
        for fault in self.case.faults:
            if fault.kind == "pause" and fault.lasts_ms >= STALL_MS:
                begins_ms = millis(START) + fault.at_ms - self.world.now_ms
                for _ in range(CLIENTS):
                    lead_ms = self.rng.uniform(0, LEAD_MS)
                    self.after(max(0, begins_ms - lead_ms), self._begin, fault.nodes[0], lead_ms)

    @classmethod
    def plan(cls, case: Case) -> Case:
        rng = derive(case.seed, "stalls of clients")
        if not PROFILES[case.name].kinds:
            return case
        stall = PlannedFault(
            at_ms=rng.randrange(case.lasts_ms // 4, case.lasts_ms // 2),
            lasts_ms=rng.choice((STALL_MS, STALL_MS, rng.randint(STALL_MS, LONG_STALL_MS))),
            kind="pause",
            nodes=(f"n{rng.randint(1, case.nodes)}",),
        )
        return case.plus(faults=[stall])

    def _begin(self, node: NodeId, lead_ms: float) -> None:
        if node not in self.world.nodes or not self.world.node(node).up:
            return
        key = self.rng.choice((b"stalls:%d:", b"{stalls:%d:}")) % next(self._numbers)
        client = StalledClient(key, node, self.rng.choice(list(WRITES)))
        self._clients.append(client)
        wire = self.run.connect(node, SIZES_DATABASE)
        wire.send(WRITES[client.kind](key), client.replies.append, whole=True)
        self.after(lead_ms + self.rng.uniform(0, TIMEOUT_MS), self._close, client, wire)

    def _close(self, client: StalledClient, wire: GuestWire) -> None:
        """Some clients go on reading, and some write nothing more, so that refusals can be judged."""
        if wire.open:
            self.rng.choice((wire.leave, wire.hang_up))()
        if self.rng.randrange(4):
            self._rewrite(client, REWRITES_MAX)

    def _rewrite(self, client: StalledClient, attempts: int) -> None:
        if attempts:
            on_reply = partial(self._on_rewritten, client, attempts - 1, self.world.now_ms)
            self.send(SIZES_DATABASE, [(b"SET", client.key, NEW)], on_reply)

    def _on_rewritten(
        self, client: StalledClient, attempts: int, sent_ms: float, reply: Any
    ) -> None:
        if isinstance(reply, ErrorReply):
            self.after(STEP_MS, self._rewrite, client, attempts)
        else:
            client.rewritten_ms = sent_ms

    def _note_forwarded(self, messages: list[Message]) -> None:
        for message in messages if self._clients else ():
            for key in _forwarded_keys(message):
                for client in self._clients:
                    if client.forwarded_ms is None and key.endswith(client.key):
                        client.forwarded_ms = self.world.now_ms

    # ---- the claims ------------------------------------------------------------------------

    def check(self) -> None:
        for client in self._clients:
            value = self.request(SIZES_DATABASE, (b"GET", client.key))
            if self._was_given_up_in_a_stall(client):
                self.world.happened["writes given up in a stall"] += 1
                if value != NEW:
                    text = f"{client.kind} was given up, and {value!r} has replaced the newer write"
                    self.fail("newer_write_stays", client.key, text)
            if value == OLD and _is_refused(client):
                self.fail(
                    "refused_is_unmade", client.key, f"{client.kind} was refused, and is made"
                )

    def _was_given_up_in_a_stall(self, client: StalledClient) -> bool:
        if client.rewritten_ms is None or client.node not in self.world.nodes:
            return False
        for began_ms, ended_ms in self.world.node(client.node).pauses:
            if began_ms <= client.rewritten_ms <= ended_ms and ended_ms - began_ms > STALL_MS - 1:
                return client.forwarded_ms is None or client.forwarded_ms >= ended_ms
        return False


def _forwarded_keys(message: Message) -> list[bytes]:
    """The keys to which a message between nodes asks to write `OLD`."""
    if type(message) is Put:
        steps = [(message.key, message.args)]
    elif type(message) is ForwardTransaction:
        steps = [(key, args) for key, _, args, _ in message.steps]
    else:
        return []
    return [key for key, args in steps if any(OLD in arg for arg in args)]


def _is_refused(client: StalledClient) -> bool:
    """Whether each command that would have set the key was answered with a definite error."""
    commands = WRITES[client.kind](client.key)
    if EXEC in commands:
        replies = client.replies[len(commands) - 1 :]
    else:
        replies = [
            r for r, command in zip(client.replies, commands, strict=False) if client.key in command
        ]
    return bool(replies) and all(
        isinstance(reply, ErrorReply) and not reply.text.startswith(MAYBE_DONE) for reply in replies
    )
