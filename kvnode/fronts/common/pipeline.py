"""The commands of one connection that are under way.

Promises: commands take effect in the order in which they were sent, and their replies leave in that
order. Never: knows what a reply means.

    add ──► waiting ──► one group at a time ──► questions to the node ──► answer ──► output

One command after the other would cost each a round of consensus. So those that wait go together:

    commands on one key             one function, in one round
    reads                           two readings of all their keys
    writes of three keys or more    one transaction, with the reads between them
    in a weaker mode, or after      commands on different keys side by side, in any order
    `KV.ORDER keys`

A group that is refused has done nothing, and is tried again in smaller groups. So each command gets
the error that it would have got alone. A group is also refused if its replies are too large together,
and the next one is sized by the replies of the last.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Sequence
from itertools import accumulate, islice, repeat, takewhile
from typing import Any

from msgspec import Struct

from kvnode import config
from kvnode.core.functions import Problem, Reply
from kvnode.core.functions.registry import Functions
from kvnode.fronts.common.asking import (
    NOT_SURE,
    Fan,
    Known,
    Order,
    Question,
    Request,
    Run,
    Then,
    Together,
    needs_conversion,
)
from kvnode.fronts.common.barrier import BARRED, Barrier, unread_keys, writes_any
from kvnode.protocol import causes
from kvnode.protocol.notifications import Publish
from kvnode.protocol.types import STRONG

Packer = Callable[[Reply], bytes]
TRANSACTION_KEYS_MIN = 3
"""Writes of fewer keys are quicker one after the other."""


class Entry(Struct, eq=False):
    """One command, from its arrival until its reply has left."""

    request: Request
    packer: Packer
    ordered: bool
    """Whether it has to wait for earlier commands on other keys."""
    barrier: Barrier | None
    """It may not write the keys of this."""
    steps: tuple[Callable[[Reply], Request], ...] = ()
    """What is to follow from the next reply; the last one comes first."""
    replies: dict[int, Reply] | None = None
    """Question -> its reply, in the order of the questions, while several are asked."""
    missing: int = 0
    """How many of those replies are still to come."""
    shown: bytes | None = None
    """The packed reply, once it is there."""
    group_max: int = config.TOGETHER_MAX
    """The most commands of a group that begins with this one."""
    blocks: bool = False
    """Whether it may wait without a deadline."""


class Pipeline:
    """All entries of a connection."""

    def __init__(self, functions: Functions, error_marks: frozenset[int]) -> None:
        self._error_marks = error_marks
        self.marked: list[bytes] = []
        """Replies that have left, and may be errors. The connection takes them out."""
        self._functions = functions
        self.entries: deque[Entry] = deque()
        """The commands that have not been answered."""
        self.ordered = True
        """Whether commands that are added now wait for earlier ones on other keys."""
        self._waiting: deque[Entry] = deque()
        """Entries that have not begun."""
        self._going_on: deque[Entry] = deque()
        """Entries that have begun, and can take their next step."""
        self._asked: dict[int, list[Entry]] = {}
        """Question -> the entries that it is for: several if they are asked as one."""
        self._number = 0
        self.without_room: Callable[[Run, Problem], Request] | None = None
        """What follows, before any later command, when a run is refused for disk space or a budget."""
        self.bars_writes = False
        """Whether a refused read raises a barrier."""
        self.barrier: Barrier | None = None
        """That of the commands that are added now. The connection lifts it."""
        self._barred = False
        """Whether any entry may have a barrier."""
        self._group_max = config.TOGETHER_MAX
        """The most commands of the next group, going by the size of the last replies."""

    def add(self, request: Request, packer: Packer) -> None:
        """A new command. It begins when those before it are over."""
        entry = Entry(request, packer, self.ordered, self.barrier)
        self.entries.append(entry)
        if type(request) is Known:
            entry.shown = packer(request.reply)
        else:
            self._waiting.append(entry)

    def bar(self, keys: Sequence[bytes]) -> None:
        """Refuse the writes of these keys that wait, and those that are added until the barrier is lifted."""
        if not (keys and self.bars_writes):
            return
        self._barred = True
        self.barrier = self.barrier or Barrier()
        self.barrier.grown = True
        for entry in self._waiting:
            entry.barrier = entry.barrier or self.barrier
        for barrier in {self.barrier, *(entry.barrier for entry in self._waiting)}:
            assert barrier is not None
            barrier.keys.update(keys)

    def answer(self, number: int, reply: Reply) -> None:
        """The node's reply to a question. One that nobody waits for is ignored."""
        entries = self._asked.pop(number, None)
        if entries is None:
            return None
        if len(entries) > 1:
            return self._share(entries, reply)
        entry = entries[0]
        request = entry.request
        if type(reply) is Problem:
            if self.without_room and type(request) is Run and _lacks_room(reply):
                entry.request = self.without_room(request, reply)
                return self._going_on.append(entry)
            self.bar(unread_keys(request, reply))
        if type(request) in (Run, Together) and not entry.steps:
            # The short way for nearly all commands: the reply to the question is the client's.
            entry.shown = entry.packer(reply)
            return None
        if entry.missing and entry.replies:
            entry.replies[number] = reply
            entry.missing -= 1
            if entry.missing:
                return None
            reply = tuple(entry.replies.values())
        if type(request) is Fan and _deletes_eventual_keys(request, reply):
            entry.request = request._replace(order=Order.ANY)
            return self._going_on.append(entry)
        if isinstance(request, Fan) and isinstance(reply, tuple):
            reply = request.join(reply)
            if type(reply) is Problem:
                self.bar(unread_keys(request, reply))
        entry.request = Known(reply)
        return self._going_on.append(entry)

    def _share(self, entries: list[Entry], reply: Reply) -> None:
        """The reply to several commands that were asked as one."""
        if isinstance(reply, tuple):
            rest = iter(reply)
            for entry in entries:
                fan = entry.request
                own = (
                    fan.join(tuple(islice(rest, len(fan.runs)))) if type(fan) is Fan else next(rest)
                )
                entry.shown = entry.packer(own)
        elif isinstance(reply, Problem) and not _fails_all(self._functions, entries, reply):
            for entry in entries:
                entry.group_max = len(entries) // 4
            self._waiting.extendleft(reversed(entries))
        else:
            for entry in entries:
                entry.shown = entry.packer(reply)

    def questions(self, *, paused: bool = False) -> list[tuple[int, Question]]:
        """Goes on with every command that can, and returns what the node is to be asked, with the
        number under which it answers. `paused`: no further command begins.
        """
        asked: list[tuple[int, Question]] = []
        waiting = self._waiting
        while self._going_on or (waiting and not (self._asked or paused)):
            if self._going_on:
                self._go_on(self._going_on.popleft(), asked)
            elif len(waiting) == 1 or type(waiting[1].request) is Together:
                self._go_on(waiting.popleft(), asked)
            elif (count := _side_by_side(waiting)) > 1:
                self._going_on += [waiting.popleft() for _ in range(count)]
            elif (count := _together(waiting, self._functions, self._group_max)) > 1:
                entries = [waiting.popleft() for _ in range(count)]
                runs: Any = tuple([entry.request for entry in entries])
                if Fan in map(type, runs):
                    runs = tuple(
                        [run for entry in entries for run in _runs(self._functions, entry)]
                    )
                asked.append(self._ask(entries, Together(runs, pipelined=True, grouped=True)))
            else:
                self._go_on(waiting.popleft(), asked)
            if self._barred:
                self._refuse_barred(asked)
        return asked

    def _refuse_barred(self, asked: list[tuple[int, Question]]) -> None:
        """Answer the questions that a barrier forbids, and take them out."""
        for number, question in list(asked):
            barriers = {entry.barrier for entry in self._asked[number] if entry.barrier}
            if any(writes_any(question, each.keys, self._functions) for each in barriers):
                asked.remove((number, question))
                self.answer(number, BARRED)

    def _ask(self, entries: list[Entry], question: Question) -> tuple[int, Question]:
        self._number += 1
        self._asked[self._number - 1] = entries
        return self._number - 1, question

    def _go_on(self, entry: Entry, asked: list[tuple[int, Question]]) -> None:
        """Follows a request to its next questions. Without any, the reply is known and packed."""
        while type(request := entry.request) is not Run and type(request) is not Together:
            match request:
                case Known() if entry.steps:
                    step, entry.steps = entry.steps[-1], entry.steps[:-1]
                    entry.request = step(request.reply)
                case Known():
                    entry.shown = entry.packer(request.reply)
                    return None
                case Then():
                    entry.steps += (request.then,)
                    entry.request = request.first
                case Fan(runs, _, order) if order is Order.ANY or not (runs[1:] or runs[0].more):
                    asked += [self._ask([entry], run) for run in runs]
                    entry.missing = len(runs)
                    entry.replies = dict.fromkeys(range(self._number - len(runs), self._number))
                    return None
                case Fan(runs, _, order):
                    together = Together(runs, pipelined=order is Order.IN_TURN)
                    return asked.append(self._ask([entry], together))
                case question:
                    return asked.append(self._ask([entry], question))
        return asked.append(self._ask([entry], request))

    def drop_waiting(self) -> None:
        """Forget the first command that has not begun, and all after it. They get no reply."""
        while self._waiting:
            if self.entries.pop() is self._waiting[-1]:
                self._waiting.pop()

    def output(self) -> bytes:
        """The replies that may leave now."""
        shown = []
        while self.entries and (reply := self.entries[0].shown) is not None:
            self.entries.popleft()
            shown.append(reply)
            if reply and reply[0] in self._error_marks:
                self.marked.append(reply)
        if self._barred and not (self.entries or self.barrier):
            self._barred = False
        output = b"".join(shown)
        self._group_max = 1 + config.GROUP_BYTES_MAX * len(shown) // (2 * len(output) + 1)
        return output


def _runs(functions: Functions, entry: Entry) -> Sequence[Run]:
    """The runs of a command that can be part of a group; none for the others."""
    request = entry.request
    if type(request) is Run:
        known = request.function in functions.steps or request.function in functions.reads
        return (request,) if known and request.mode == STRONG else ()
    if type(request) is not Fan or request.order is Order.ANY:
        return ()
    snapshot = request.order is Order.AT_ONCE and request.runs[0].function in functions.reads
    return () if snapshot or len(request.runs) > config.TOGETHER_MAX // 8 else request.runs


def _side_by_side(waiting: deque[Entry]) -> int:
    """How many of the first commands need not wait for each other."""
    if type(waiting[0].request) is Publish:  # the node keeps their order
        return sum(1 for _ in takewhile(lambda entry: type(entry.request) is Publish, waiting))
    keys: set[bytes] = set()
    for entry in waiting:
        run = entry.request
        if type(run) is not Run or (entry.ordered and run.mode == STRONG) or run.key in keys:
            break
        keys.add(run.key)
    return len(keys)


def _together(waiting: deque[Entry], functions: Functions, most: int) -> int:
    """How many of the first commands are best asked as one."""
    requests = [entry.request for entry in islice(waiting, min(most, waiting[0].group_max))]
    reading = functions.reads
    plain = [
        type(run) is Run and run.function in reading and run.mode == STRONG for run in requests
    ]
    if all(plain):
        return len(requests)
    commands = list(takewhile(bool, map(_runs, repeat(functions), islice(waiting, len(requests)))))
    arguments = list(accumulate([len(runs[0].args) for runs in commands]))
    del commands[bisect_right(arguments, config.GROUP_ARGUMENTS_MAX) :]
    reads = sum(1 for _ in takewhile(lambda runs: runs[0].function in functions.reads, commands))
    if reads == len(commands):
        return reads
    # A read that tells a version cannot follow a write in one group.
    commands = list(
        takewhile(lambda runs: runs[0].more or runs[0].function in functions.steps, commands)
    )
    writes = [
        place for place, runs in enumerate(commands, 1) if runs[0].function not in functions.reads
    ]
    keys = {commands[place - 1][0].key for place in writes}
    # A transaction locks the keys that it reads, too. That pays only while they are few.
    if not reads and len(keys) >= TRANSACTION_KEYS_MIN and 4 * len(writes) >= writes[-1]:
        return writes[-1]
    key = commands[0][0].key if commands else b""
    alike = takewhile(lambda runs: runs[0].key == key and not (runs[1:] or runs[0].more), commands)
    return max(reads, sum(1 for _ in alike))


def _deletes_eventual_keys(fan: Fan, reply: Reply) -> bool:
    """Whether a DEL of several keys cannot be atomic. It is then done key by key."""
    return needs_conversion(reply) and fan.runs[0].function in (b"DEL", b"UNLINK")


def _lacks_room(problem: Problem) -> bool:
    return problem.cause in causes.NO_ROOM and problem.code != NOT_SURE


def _fails_all(functions: Functions, entries: list[Entry], problem: Problem) -> bool:
    """Whether the error of a group is that of each of its commands."""
    if problem.code == NOT_SURE or problem.cause == causes.GIVEN_UP:
        return True
    if _lacks_room(problem) or problem.unread:
        return False
    keys = {run.key for entry in entries for run in _runs(functions, entry)}
    return len(keys) == 1 and problem.code in ("CLUSTERDOWN", "TRYAGAIN", "LOADING")
