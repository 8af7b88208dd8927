"""Requests of clients, counted by kind, mode and outcome where they enter and leave the node.

Promises: a request counts once, at the node that its client asked, whichever mechanism answers it.
Never: counts what members ask of each other, or keeps a request after its answer.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any

from kvnode import config
from kvnode.core.state.outbox import Sends
from kvnode.protocol.messages import Error, Failed, Get, Got, Message, Put, Scan, Transact
from kvnode.protocol.types import MODES, Address

KINDS: dict[type, str] = {Get: "get", Put: "put", Transact: "transaction", Scan: "scan"}
OUTCOMES = {0: "ok"} | {int(error): error.name.lower() for error in Error}
ONLY_MODE: dict[type, str] = {Transact: "strong", Scan: "none"}
"""The label `mode` of requests that name none."""
TWO_VERSIONS = b"\x92"
"""How msgpack begins an array of two. A record that sorts lower has at most one version."""


class Outcomes:
    """The counts of one node. Only the loop's thread calls it."""

    def __init__(self) -> None:
        self._open: dict[Address, dict[int, Any]] = {}
        """Client -> request id -> request. Invariant: no inner dict is empty."""
        self._counts = {
            kind: [[0] * (max(OUTCOMES) + 1) for _ in range(1 if kind in ONLY_MODE else len(MODES))]
            for kind in KINDS
        }
        """Kind -> mode -> error, or 0 -> requests. Lists, because a tuple as a key costs twice the time."""
        self.sibling_reads = 0
        """Gets that were answered with concurrent versions."""

    def watch(
        self, arrived: Iterable[tuple[Address, list[Message]]]
    ) -> Iterator[tuple[Address, list[Message]]]:
        """The same messages. The requests of clients among them are noted."""
        for each in arrived:
            if type(each[0]) is not str:
                self.note(*each)
            yield each

    def note(self, client: Address, messages: list[Any]) -> None:
        """A client has sent these."""
        requests = {message.rid: message for message in messages if type(message) in KINDS}
        if client in self._open:
            self._open[client].update(requests)
        elif requests:
            if len(self._open) >= config.UNANSWERED_CLIENTS_MAX:
                self._open.clear()
            self._open[client] = requests

    def count(self, sends: Sends) -> None:
        """Count the answers among these messages."""
        counts = self._counts
        for client in sends:
            requests = self._open.get(client)
            if requests is None:
                continue
            replies: list[Any] = sends[client]
            for reply in replies:
                request = requests.pop(reply.rid, None)
                if request is None:
                    continue
                kind, answer = type(request), type(reply)
                by_error = counts[kind][0 if kind in ONLY_MODE else request.mode]
                by_error[reply.error if answer is Failed else 0] += 1
                if answer is Got and reply.record >= TWO_VERSIONS:
                    self.sibling_reads += 1
            if not requests:
                del self._open[client]

    def totals(self) -> Counter[tuple[str, ...]]:
        """Kind, mode and outcome -> requests. Every combination is there, also with 0."""
        modes = {number: name for name, number in MODES.items()}
        return Counter(
            {
                (KINDS[kind], ONLY_MODE.get(kind) or modes[mode], outcome): by_error[error]
                for kind, by_mode in self._counts.items()
                for mode, by_error in enumerate(by_mode)
                for error, outcome in OUTCOMES.items()
            }
        )
