"""Blocking pops and moves: BLPOP and its relatives.

Promises: waiting writes nothing, and an element is taken by one ordinary pop. The reply is null only if
each key was found empty. Never: repeats a pop that may have been carried out, or begins one for a client
that has left, or at a node that stops.

    join the queues ─► read the lengths ─► pop the first key with elements ─► reply
                             ▲    │ all empty        │ another client was quicker
                             └─ wait for a notice ◄──┘
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple, TypeGuard

from kvnode import config
from kvnode.core.functions import GONE, Problem, Reply
from kvnode.core.functions.content import NO_ARRAY, WRONG_TYPE, Refused, Rows
from kvnode.fronts.common.asking import Fan, Known, Request, Run, Then
from kvnode.fronts.common.connection import Listener
from kvnode.fronts.common.databases import in_database
from kvnode.fronts.redis.functions.declared import FUNCTIONS
from kvnode.fronts.redis.functions.numbers import real
from kvnode.fronts.redis.keyed import request_of
from kvnode.fronts.redis.table import SPECS
from kvnode.protocol import causes
from kvnode.protocol.notifications import POP_FIRST, READ_KEYS, AwaitKeys, EndWait
from kvnode.protocol.redis.databases import key_problem, stored_key

Args = Sequence[bytes]

BAD_TIMEOUT = Problem("ERR timeout is not a float or out of range")
ENDS = {"blpop": b"LEFT", "brpop": b"RIGHT", "bzpopmin": b"MIN", "bzpopmax": b"MAX"}
POPS = {b"LEFT": b"LPOP", b"RIGHT": b"RPOP", b"MIN": b"ZPOPMIN", b"MAX": b"ZPOPMAX"}


class Pop(NamedTuple):
    """A blocking command, with the client's names for its keys."""

    keys: Args
    """Those that it waits for."""
    length: bytes
    """The function that counts the elements of one."""
    timeout_ms: int
    at_once: Request
    """The whole command without waiting, as in a transaction or a script."""
    take: Callable[[bytes], Request]
    """Pops one key. The reply is the command's, or null if the key is empty."""


def parse(name: str, args: Args) -> Pop:
    """A command with the flag `blocking`. Raises `Refused`."""
    if name in ("blmove", "brpoplpush"):
        move = _without_waiting(name[1:], args[:-1])
        return Pop(args[:1], b"LLEN", _timeout_ms(args[-1]), move, lambda _: move)
    if name in ENDS:
        timeout, words = args[-1], [b"%d" % (len(args) - 1), *args[:-1], ENDS[name]]
    else:
        timeout, words = args[0], list(args[1:])
    ranked = name.startswith("bz")
    whole = _without_waiting("zmpop" if ranked else "lmpop", words)
    keys, (end, *options) = words[1 : 1 + int(words[0])], words[1 + int(words[0]) :]

    def shaped(reply: Reply) -> Reply:
        """The reply of LMPOP or ZMPOP as that of this command."""
        match reply:
            case (key, (first,)) if name in ENDS:
                return (key, *first) if isinstance(first, tuple) else (key, first)
            case _:
                return reply

    def taken(key: bytes, replies: Sequence[Reply]) -> Reply:
        elements = replies[0].items if isinstance(replies[0], Rows) else replies[0]
        if isinstance(elements, Problem):
            return None if elements == WRONG_TYPE else elements
        return shaped((key, elements)) if isinstance(elements, tuple) and elements else None

    def take(key: bytes) -> Request:
        count = options[-1] if options else b"1"
        return Fan((Run(key, POPS[end.upper()], (count,)),), partial(taken, key))

    at_once = whole._replace(join=lambda replies: shaped(replies[0]))
    return Pop(keys, b"ZCARD" if ranked else b"LLEN", _timeout_ms(timeout), at_once, take)


def _without_waiting(name: str, args: Args) -> Fan:
    """The request of LMOVE or LMPOP. It is tried on empty keys, to refuse wrong arguments at once."""
    request = request_of(SPECS[name], args, 0)
    if isinstance(request, Known) and isinstance(request.reply, Problem):
        raise Refused(request.reply)
    assert isinstance(request, Fan)
    (run,) = request.runs
    keys = run.key, *run.more
    FUNCTIONS.several[run.function](keys, run.args, dict.fromkeys(keys, GONE))
    _check_keys(keys)
    return request


def _check_keys(keys: Args) -> None:
    for key in keys:
        if problem := key_problem(0, key):
            raise Refused(Problem(f"ERR {problem}", aborts=True))


def _timeout_ms(text: bytes) -> int:
    seconds = real(text, BAD_TIMEOUT)
    if text.startswith(b"-") and (seconds is None or seconds * 1000 <= -1):
        raise Refused(Problem("ERR timeout is negative"))
    if seconds is None or seconds * 1000 >= 1 << 62:
        raise Refused(Problem("ERR timeout is out of range"))
    return math.ceil(seconds * 1000)


def awaited_keys(keys: Args, db: int) -> tuple[bytes, ...]:
    """The stored keys for which a command waits. Raises `Refused`."""
    if len(keys) > config.BLOCKING_KEYS_MAX:
        limit = f"the limit is {config.BLOCKING_KEYS_MAX}"
        raise Refused(Problem(f"ERR the command waits for {len(keys)} keys; {limit}"))
    _check_keys(keys)
    return tuple(stored_key(db, key) for key in keys)


def was_held_up(reply: Reply) -> TypeGuard[Problem]:
    """Whether a command has done nothing, because others used its keys or its time ran out."""
    if not isinstance(reply, Problem) or reply.code not in ("TRYAGAIN", "CLUSTERDOWN"):
        return False
    return reply.cause in causes.CONTENDED or reply.cause in causes.OUT_OF_TIME


class BlockingPop:
    """The steps of one blocking command."""

    def __init__(self, pop: Pop, db: int, listener: Listener) -> None:
        """Raises `Refused`."""
        self._pop = pop
        self._db = db
        self._listener = listener
        self._stored = awaited_keys(pop.keys, db)
        self._waited = False
        self._held_up = 0
        """How often that has happened since it last slept."""
        self._obstacle: Problem | None = None
        """The error of the last try, if that was held up."""
        self._found_empty: set[bytes] = set()
        """The keys that have had nothing for this command at some moment."""

    def request(self) -> Request:
        """Ask the node when to read the keys."""
        return Then(AwaitKeys(self._stored, self._pop.length, self._pop.timeout_ms), self._read)

    def _read(self, woken: Reply) -> Request:
        if woken == POP_FIRST and not self._listener.ended:
            return self._take(self._pop.keys[0], self._after_guess)
        if woken in (READ_KEYS, POP_FIRST):
            return self._read_before(len(self._stored))
        self._listener.blocked = False
        return Known(woken) if isinstance(woken, Problem) else self._after_timeout()

    def _after_timeout(self, reply: Reply = None) -> Request:
        """The wait is over. A key that was never found empty gets a pop before the reply can be null:
        the time may have gone into lost races for the keys before it.
        """
        if reply is not None:
            return Known(reply)
        untried = [key for key in self._pop.keys if key not in self._found_empty]
        if not untried:
            return Known(NO_ARRAY)
        if self._obstacle is not None:
            return Known(self._obstacle)
        if self._listener.ended:
            self._listener.blocked = True  # so the connection closes without a reply
            return self.request()
        return self._take(untried[0], self._after_timeout)

    def _take(self, key: bytes, then: Callable[[Reply], Request]) -> Request:
        def on_reply(reply: Reply) -> Request:
            if reply is None:
                self._found_empty.add(key)
                self._obstacle = None
            return then(reply)

        return Then(in_database(self._pop.take(key), self._db), on_reply)

    def _after_guess(self, reply: Reply) -> Request:
        return self._read(READ_KEYS) if reply is None else self._popped(reply)

    def _read_before(self, place: int) -> Request:
        """Read the keys before this one, each by itself: a read at one moment may take locks."""
        if not place:
            return self._choose(())
        lengths = Fan(tuple(Run(key, self._pop.length) for key in self._stored[:place]), tuple)
        return Then(lengths, self._choose)

    def _choose(self, lengths: Reply) -> Request:
        """Go on after a read of all keys, or of those before one that has elements."""
        assert isinstance(lengths, tuple)
        if self._listener.ended:
            self._listener.blocked = True
        if self._listener.abandoned:
            return self.request()
        for place, length in enumerate(lengths):
            if not length or (length == WRONG_TYPE and self._waited):
                self._found_empty.add(self._pop.keys[place])
            elif isinstance(length, Problem):
                return self._popped(length)
            else:
                # Earlier keys go first, and may have been read before a push that came before this one.
                return self._read_before(place)
        if len(lengths) < len(self._stored):
            self._listener.blocked = False
            return self._take(self._pop.keys[len(lengths)], self._popped)
        self._listener.blocked = self._waited = True
        self._held_up = 0
        return self.request()

    def _popped(self, reply: Reply) -> Request:
        if was_held_up(reply) and self._held_up < config.BLOCKING_RETRIES_MAX:
            self._held_up += 1
            self._obstacle = reply
        elif reply is not None:
            return self._finish(reply)
        # The write that emptied the key wakes only the first waiter, and other keys may have elements.
        self._listener.blocked = self._waited
        retry = AwaitKeys(self._stored, self._pop.length, self._pop.timeout_ms, at_once=True)
        return Then(retry, self._read)

    def _finish(self, reply: Reply) -> Request:
        self._listener.blocked = False
        return Then(EndWait(), lambda _: Known(reply))
