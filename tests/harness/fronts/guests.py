"""A Redis client at a node that is driven by hand: its bytes go through the machines of real nodes."""

from __future__ import annotations

from random import Random

import hiredis

from kvnode.core.functions import Problem
from kvnode.fronts.common.desk import Desk
from kvnode.fronts.redis.connection import RedisConnection
from tests.harness.core.hand import CLIENT, Hand, ring_of


class Visit:
    """A Redis client at the only node of a cluster."""

    def __init__(self) -> None:
        self._hand = Hand(ring_of("n1", n=1))
        self._desk = Desk(RedisConnection(1), Random(1), lambda *_: Problem("ERR"))

    def ask(self, line: str) -> list[str] | str:
        """The reply to a command."""
        reader = hiredis.Reader(encoding="utf-8")
        self._desk.connection.receive(f"{line}\r\n".encode())
        while True:
            errand = self._desk.take(self._hand.wall)
            reader.feed(errand.output)
            reply = reader.gets()
            if reply is not False:
                return reply  # type: ignore[no-any-return]
            answers = self._hand.say(CLIENT, *errand.messages) or self._hand.wait(20)
            self._desk.hear([message for _, message in answers], self._hand.wall)
