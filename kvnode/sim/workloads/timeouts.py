"""Blocking commands with short timeouts, on keys that always have something for them.

Each kind of key is stocked with more elements than all commands of the run can take. A command may also
name a contested key first, which has one element for several clients. Transactions lock the stocked keys.

    null_is_true   a command that names a stocked key gets an element or an error, and never null
"""

from __future__ import annotations

from functools import partial
from typing import Any

from kvnode.sim.judge.redis import ErrorReply, Words
from kvnode.sim.workloads.base import STEP_MS, RunContext, Workload
from kvnode.sim.workloads.shared.plan import SIZES_DATABASE

ROUND_EACH_MS, ROUNDS_MAX, CLIENTS = 300, 12, 3
STOCK = ROUNDS_MAX * CLIENTS + 1
TIMEOUTS_MS = (1, 5, 50, 500)
LIST, RANKED, STREAM = STOCKED = b"timeouts:list", b"timeouts:ranked", b"timeouts:stream"
CONTESTED, EMPTY, MOVED = b"timeouts:contested", b"timeouts:empty", b"timeouts:moved"
GROUP = b"<group>"
"""Stands for the group of a round."""


def _stocking(key: bytes) -> list[Words]:
    elements = [b"%d" % number for number in range(STOCK)]
    if key == LIST:
        return [(b"RPUSH", key, *elements)]
    if key == RANKED:
        return [(b"ZADD", key, *(word for each in elements for word in (each, each)))]
    return [(b"XADD", key, b"*", b"n", each) for each in elements[:CLIENTS]]


def _commands(timeout_ms: int) -> list[tuple[bytes, Words]]:
    """Blocking commands, each with the stocked key that it names."""
    seconds, block = b"%.3f" % (timeout_ms / 1000), (b"BLOCK", b"%d" % timeout_ms)
    return [
        (LIST, (b"BRPOP", LIST, seconds)),
        (LIST, (b"BLPOP", CONTESTED, LIST, seconds)),
        (LIST, (b"BLMPOP", seconds, b"3", EMPTY, CONTESTED, LIST, b"LEFT")),
        (LIST, (b"BLMOVE", LIST, MOVED, b"LEFT", b"RIGHT", seconds)),
        (RANKED, (b"BZPOPMIN", EMPTY, RANKED, seconds)),
        (STREAM, (b"XREAD", b"COUNT", b"1", *block, b"STREAMS", EMPTY, STREAM, b"0", b"0")),
        (STREAM, (b"XREADGROUP", b"GROUP", GROUP, b"c", b"COUNT", b"1", *block, b"STREAMS", STREAM, b">")),
    ]  # fmt: skip


class TimeoutClients(Workload):
    """Those of one run."""

    name = "timeouts"
    chance = 0.3

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._stocked: set[bytes] = set()
        """The keys whose stock is acknowledged."""
        self._groups = 0
        for key in STOCKED:
            self.after(0.1, self._stock, key)
        for _ in range(min(ROUNDS_MAX, self.case.lasts_ms // ROUND_EACH_MS)):
            self.after(self.rng.uniform(STEP_MS, self.case.lasts_ms), self._begin_round)

    def _stock(self, key: bytes) -> None:
        def on_reply(reply: Any) -> None:
            if _has_succeeded(reply):
                self._stocked.add(key)

        self.send(SIZES_DATABASE, _stocking(key), on_reply)

    def _begin_round(self) -> None:
        """Several clients send the same command at about one time. Readers get a new group."""
        rng = self.rng
        key, command = rng.choice(_commands(rng.choice(TIMEOUTS_MS)))
        if key not in self._stocked:
            return None
        preparation: Words = b"RPUSH", CONTESTED, b"only one"
        if GROUP in command:
            self._groups += 1
            group = b"%d" % self._groups
            command = tuple(group if word == GROUP else word for word in command)
            preparation = b"XGROUP", b"CREATE", key, group, b"0"
        elif CONTESTED not in command:
            return self._send_all(key, command, None)
        return self.send(SIZES_DATABASE, [preparation], partial(self._send_all, key, command))

    def _send_all(self, key: bytes, command: Words, prepared: Any) -> None:
        if not _has_succeeded(prepared):
            return
        if self.rng.randrange(2):
            locks: list[Words] = [(b"PEXPIRE", each, b"%d" % (1 << 40)) for each in STOCKED]
            self.send(SIZES_DATABASE, locks, lambda _: None)
        on_reply = partial(self._on_reply, key, command)
        for _ in range(CLIENTS):
            self.after(self.rng.uniform(0, 3), self.send, SIZES_DATABASE, [command], on_reply)

    def _on_reply(self, key: bytes, command: Words, reply: Any) -> None:
        self.run.outcomes["blocking_commands_on_stock"] += 1
        if reply is None:
            self.fail("null_is_true", key, f"{command} got null, and the key was never empty")


def _has_succeeded(reply: Any) -> bool:
    replies = reply if isinstance(reply, list) else [reply]
    return not any(isinstance(each, ErrorReply) for each in replies)
