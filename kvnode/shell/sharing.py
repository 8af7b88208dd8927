"""Sharing: whose requests are served in which turn, when clients ask for more than fits into one.

Promises: a client that asks for little is served in the turn in which it is heard, or soon after,
however much others ask for. Requests of one client are served in order. Never: holds more than a
bounded number of bytes, or touches requests that all fit.

    all requests fit, nobody waits    they are served at once, untouched
    more than `TURN_REQUESTS`         clients with up to `FEW_REQUESTS` are served; the others share the turn
                                      equally, and the rest of their requests waits
    more than `CROWD` such clients    each gets its next helping only when the last one is being answered, and a
                                      smaller one if the answers are long
    the client does not read          its requests wait until it has read its answers
    waiting longer than `WAITING_MS`  requests are refused: they could not be answered in time

This is fair queuing (Nagle 1985; Demers, Keshav and Shenker 1989), with requests in place of
packets.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from kvnode import config
from kvnode.protocol.messages import Message
from kvnode.protocol.types import Address, Millis
from kvnode.shell.unread import Unread

Received = tuple[Address, list[Message]]
Decode = Callable[[bytes, bytes, str], Received | None]
"""Takes a connection, a frame, and the public key with which that frame came."""


class Queue:
    """The requests of one client that have not been served yet."""

    __slots__ = ("came", "frames", "helping", "messages", "sent", "size", "until")

    def __init__(self, now: Millis) -> None:
        self.messages: deque[Message] = deque()
        """What is left of the frame that is being served."""
        self.came = now
        """When that frame came."""
        self.frames: deque[tuple[Millis, bytes, str]] = deque()
        """The frames after that one, each with the time when it came and its sender's key."""
        self.size = 0
        """Bytes of those frames."""
        self.helping = 0
        """How many requests were served last, in a crowd."""
        self.sent = 0
        """Bytes that the client had been sent until then."""
        self.until: Millis = 0
        """How long an answer to them is waited for."""

    @property
    def short(self) -> bool:
        """Whether all of it can be served in a moment."""
        return not self.frames and len(self.messages) <= config.FEW_REQUESTS


class Sharing:
    """The clients that wait for their turn."""

    def __init__(self, unread: Unread, decode: Decode) -> None:
        self._unread = unread
        self._decode = decode
        self.queues: dict[bytes, Queue] = {}
        """Client -> its queue, the next one first. Empty in good times."""
        self.told = 0
        """Bytes sent to clients since the last shared turn."""
        self._room = config.TURN_REQUESTS_MIN
        """How many requests make a turn now. There are few in the first one, and while answers are
        long."""
        self._size = 0
        self.refused: list[Received] = []
        self._due = False
        """Whether a request waits for its turn, and not only for its client to read."""

    @property
    def patience(self) -> int:
        """Milliseconds after which `share` must be called again, while anybody waits."""
        return 0 if self._due or self.told else config.TICK_MS

    def take_refused(self) -> list[Received]:
        """The requests that could not be answered in time. Each is handed out once."""
        refused, self.refused = self.refused, []
        return refused

    def keep(self, client: bytes, frame: bytes, now: Millis, user: str = "") -> None:
        """Add a frame to the queue of a client that already waits."""
        queue = self.queues[client]
        if self._size + len(frame) > config.WAITING_BYTES_MAX and queue.size >= self._size // len(
            self.queues
        ):
            received = self._decode(client, frame, user)
            self.refused += [received] if received is not None else []
            return
        queue.frames.append((now, frame, user))
        queue.size += len(frame)
        self._size += len(frame)

    def share(self, heard: list[Received], now: Millis) -> list[Received]:
        """The requests to serve in this turn, out of those just heard and those that wait."""
        chosen: list[Received] = []
        fitting = self._room * config.TURN_BYTES_MAX // max(1, self.told) if self.queues else 0
        self._room = room = min(config.TURN_REQUESTS, max(config.TURN_REQUESTS_MIN, fitting))
        self.told = 0
        for sender, messages in heard:
            if isinstance(sender, str):
                chosen.append((sender, messages))
            else:
                self.queues.setdefault(sender, Queue(now)).messages.extend(messages)
        reading = [client for client in list(self.queues) if self._reads(client, now)]
        modest = [client for client in reading if self.queues[client].short]
        greedy = [client for client in reading if not self.queues[client].short]
        each = max(1, room // max(1, len(greedy)))
        for client in modest[:room]:
            self._take(client, config.FEW_REQUESTS, now, chosen)
        if len(self.queues) > config.CROWD:
            self._serve_crowd(greedy[:room], each, now, chosen)
            reading = modest + greedy[room:]  # the others wait for answers: see `patience`
        else:
            for client in greedy[:room]:
                self._take(client, each, now, chosen)
        self._due = any(client in self.queues for client in reading)
        return chosen

    def _serve_crowd(
        self, greedy: list[bytes], each: int, now: Millis, chosen: list[Received]
    ) -> None:
        """Serve those whose last helping is being answered.

        Answers come some turns later. Without this all that a crowd asks for would be under way by
        then, before anybody knows how long the answers are, and who reads them.
        """
        share = config.TURN_BYTES_MAX // len(self.queues)
        for client in greedy:
            queue, sent = self.queues[client], self._unread.lines[client].sent
            if sent > queue.sent or now >= queue.until:
                fitting = queue.helping * share // max(1, sent - queue.sent)
                queue.helping = max(1, min(each, 2 * queue.helping, fitting))
                queue.sent, queue.until = sent, now + config.HELPING_MS
                self._take(client, queue.helping, now, chosen)

    def _take(self, client: bytes, count: int, now: Millis, chosen: list[Received]) -> None:
        """Choose the next `count` requests of a client, or refuse more of them if they waited too
        long. Then the client goes to the end of the line.
        """
        queue = self.queues.pop(client)
        self._begin(client, queue)
        late = now - queue.came > config.WAITING_MS
        count = min(count * config.REFUSALS if late else count, len(queue.messages))
        (self.refused if late else chosen).append(
            (client, [queue.messages.popleft() for _ in range(count)])
        )
        if queue.messages or queue.frames:
            self.queues[client] = queue

    def _begin(self, client: bytes, queue: Queue) -> None:
        """Decode a client's next frame, if the one before is used up."""
        while queue.frames and not queue.messages:
            queue.came, frame, user = queue.frames.popleft()
            queue.size -= len(frame)
            self._size -= len(frame)
            received = self._decode(client, frame, user)
            queue.messages.extend(received[1] if received is not None else ())

    def _reads(self, client: bytes, now: Millis) -> bool:
        """Whether a client reads its answers. The queue of a client that is gone is dropped."""
        unread = self._unread.left_by(client, now)
        if unread is None:
            self._size -= self.queues.pop(client).size
            return False
        return unread <= max(config.UNREAD_LOOK_BYTES, config.TURN_BYTES_MAX // len(self.queues))
