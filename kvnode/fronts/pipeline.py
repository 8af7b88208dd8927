"""The commands of one connection that are under way.

Promises: replies leave in the order of their commands, and commands on the same key are carried out
in that order. Never: makes a command wait for a write of another key, or knows what a reply means.

    add ──► entry: waits for earlier ones on its keys ──► questions to the node ──► answer
                                                                                      │
    output ◄── packed replies, up to the first entry that is not finished ◄───────────┘

Clients send many commands on one key at once: sixteen INCR in one packet. Each would take a round of
consensus after the other. They become one question instead, and one round. They also send packets of
nothing but GET. Such a packet is one entry, because an entry costs more than a read.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Sequence

from msgspec import Struct

from kvnode import config
from kvnode.core.functions import TOO_LARGE, Reply, pack_step
from kvnode.fronts.asking import Fan, Gets, Known, Question, Request, Run, Then, keys_of
from kvnode.protocol.types import STRONG

Packer = Callable[[Reply], bytes]


class Entry(Struct, eq=False):
    """One command, from its arrival until its reply has left."""

    request: Request
    packer: Packer
    keys: Collection[bytes] | None
    """The keys that it uses; None if it may depend on any."""
    waits: int = 0
    """How many earlier entries have to finish before this one begins."""
    followers: list[Entry] = []
    """The entries that wait for this one."""
    steps: list[Callable[[Reply], Request]] = []
    """What is to follow from the next reply; the last one comes first."""
    replies: dict[int, Reply] = {}
    """Question -> its reply, in the order of the questions, while several are asked."""
    missing: int = 0
    """How many of those replies are still to come."""
    shown: bytes | None = None
    """The packed reply, once it is there."""
    alone: bool = False
    """Whether it has to be asked by itself."""
    commands: int = 1
    """How many commands of the client it stands for."""


class Pipeline:
    """All entries of a connection."""

    def __init__(self) -> None:
        self.entries: deque[Entry] = deque()
        """The commands that have not been answered."""
        self._last: dict[bytes, Entry] = {}
        """Key -> the last unfinished entry that uses it, if that came after the barrier."""
        self._barrier: Entry | None = None
        """The last unfinished entry that may depend on any key."""
        self.ready: deque[Entry] = deque()
        """Entries that can go on."""
        self._asked: dict[int, list[Entry]] = {}
        """Question -> the entries that it is for: several if they are asked as one."""
        self._number = 0
        self.commands = 0
        """How many there have been."""
        self.answered = 0
        """How many of their replies have left."""

    def add(self, request: Request, packer: Packer) -> None:
        """A new command. It begins as soon as those before it allow."""
        self.commands += 1
        if type(request) is Run and self._barrier is None:
            # The short way for nearly all commands: one key, so one entry to wait for at most.
            key = request.key
            before = self._last.get(key)
            entry = self._last[key] = Entry(request, packer, (key,))
            self.entries.append(entry)
            if before is None:
                self.ready.append(entry)
            else:
                before.followers.append(entry)
                entry.waits = 1
            return
        entry = Entry(request, packer, keys_of(request))
        if self.entries:
            for earlier in self._before(entry):
                earlier.followers.append(entry)
                entry.waits += 1
        if entry.keys is None:
            self._barrier = entry
            self._last.clear()
        else:
            for key in entry.keys:
                self._last[key] = entry
        self.entries.append(entry)
        if not entry.waits:
            self.ready.append(entry)

    def add_gets(self, keys: Sequence[bytes], mode: int, packer: Packer) -> bool:
        """One GET for each of these keys. False if one of them would have to wait: none is added then.

        A key that is named twice is read once. Of two reads side by side the second could be the older.
        """
        if self._barrier is not None or not self._last.keys().isdisjoint(keys):
            return False
        gets = Gets(tuple(dict.fromkeys(keys)), mode)

        def pack(replies: Reply) -> bytes:
            assert isinstance(replies, tuple)
            shown = dict(zip(gets.keys, map(packer, replies), strict=True))
            return b"".join(map(shown.__getitem__, keys))

        entry = Entry(request=gets, packer=pack, keys=gets.keys, commands=len(keys))
        self._last.update(dict.fromkeys(keys, entry))
        self.commands += len(keys)
        self.entries.append(entry)
        self.ready.append(entry)
        return True

    def _before(self, entry: Entry) -> set[Entry]:
        """The unfinished entries for which a new one waits."""
        if entry.keys is None:
            before = set(self._last.values())  # each of these waits for the earlier ones itself
        elif entry.keys:
            before = {self._last[key] for key in entry.keys if key in self._last}
        else:
            return set()
        return before if self._barrier is None else before | {self._barrier}

    def answer(self, number: int, reply: Reply) -> None:
        """The node's reply to a question. One that nobody waits for is ignored."""
        entries = self._asked.pop(number, None)
        if entries is None:
            return None
        entry = entries[0]
        if len(entries) == 1 and type(entry.request) is Run and not entry.steps:
            # The short way for nearly all commands: the reply to the question is the client's.
            entry.shown = entry.packer(reply)
            return self._finish(entry)
        if len(entries) > 1:
            return self._share(entries, reply)
        if isinstance(entry.request, Fan):
            entry.replies[number] = reply
            entry.missing -= 1
            if entry.missing:
                return None
            entry.request = Known(entry.request.join(list(entry.replies.values())))
        else:
            entry.request = Known(reply)
        return self.ready.append(entry)

    def _share(self, entries: list[Entry], reply: Reply) -> None:
        """The reply to several commands that were asked as one."""
        if reply == TOO_LARGE:
            # Nothing was written. The first ones may fit, as they would have by themselves.
            for entry in entries:
                entry.alone = True
            return self.ready.append(entries[0])
        replies = reply if isinstance(reply, tuple) else (reply,) * len(entries)
        for entry, own in zip(entries, replies, strict=True):
            entry.shown = entry.packer(own)
        return self._finish(entries[-1])  # each of the others is followed only by the next one

    def questions(self) -> list[tuple[int, Question]]:
        """Goes on with every command that can, and returns what the node is to be asked, with the
        number under which it answers.
        """
        asked: list[tuple[int, Question]] = []
        while self.ready:
            entry = self.ready.popleft()
            if type(entry.request) is Run and not entry.followers:
                self._asked[self._number] = [entry]
                asked.append((self._number, entry.request))
                self._number += 1
                continue
            questions = self._advance(entry)
            if not questions:
                self._finish(entry)
            elif isinstance(entry.request, Fan):
                first, self._number = self._number, self._number + len(questions)
                entry.missing = len(questions)
                entry.replies = dict.fromkeys(range(first, self._number))
                self._asked.update({number: [entry] for number in entry.replies})
                asked += enumerate(questions, first)
            else:
                entries = self._alike(entry) if entry.followers else [entry]
                self._asked[self._number] = entries
                asked.append((self._number, _together(entries, questions[0])))
                self._number += len(entry.request.keys) if type(entry.request) is Gets else 1
        return asked

    def _advance(self, entry: Entry) -> Sequence[Question]:
        """Follows a request to its next questions. Without any, the reply is known and packed."""
        while True:
            match entry.request:
                case Then(first, then):
                    entry.steps.append(then)
                    entry.request = first
                case Known(reply) if entry.steps:
                    entry.request = entry.steps.pop()(reply)
                case Known(reply):
                    entry.shown = entry.packer(reply)
                    return ()
                case Fan(runs):
                    return runs
                case question:
                    return (question,)

    def _alike(self, entry: Entry) -> list[Entry]:
        """An entry, and those that wait only for each other, on the same key, in their order."""
        entries = [entry]
        most = config.TOGETHER_MAX if _can_be_joined(entry) else 1
        while len(entries) < most:
            followers = entries[-1].followers
            if len(followers) != 1 or followers[0].waits > 1 or not _can_be_joined(followers[0]):
                break
            entries.append(followers[0])
        return entries

    def _finish(self, entry: Entry) -> None:
        """Forgets an entry that later ones could wait for, and lets those go on that do."""
        for key in entry.keys or ():
            if self._last.get(key) is entry:
                del self._last[key]
        if self._barrier is entry:
            self._barrier = None
        for follower in entry.followers:
            follower.waits -= 1
            if not follower.waits:
                self.ready.append(follower)

    def output(self) -> bytes:
        """The replies that may leave now."""
        shown = []
        while self.entries and (reply := self.entries[0].shown) is not None:
            self.answered += self.entries.popleft().commands
            shown.append(reply)
        return b"".join(shown)


def _can_be_joined(entry: Entry) -> bool:
    """Whether a command is one function of one key, and nothing follows from it. Those of memcached
    may depend on the ballot of the write before them, so they wait for it.
    """
    request = entry.request
    return (
        isinstance(request, Run)
        and request.mode == STRONG
        and not request.function.startswith(b"mc:")
        and not entry.steps
        and not entry.alone
    )


def _together(entries: list[Entry], question: Question) -> Question:
    """The question of the first entry, or one for all of them."""
    if len(entries) == 1:
        return question
    runs = [entry.request for entry in entries if isinstance(entry.request, Run)]
    steps = [pack_step(run.function, run.args) for run in runs]
    return Run(runs[0].key, b"kv:exec", (b"", *steps))
