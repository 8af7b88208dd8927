"""XGROUP: creates, moves and removes groups, and their consumers.

Promises: each subcommand answers as Redis 7.2 does. Never: removes an entry of the stream.
"""

from __future__ import annotations

from msgspec.structs import replace

from kvnode.core.functions.content import OK, Content, Outcome, Problem, Refused
from kvnode.core.functions.integers import integer
from kvnode.core.functions.paged.groups import GroupView
from kvnode.fronts.redis.functions.groups.shared import (
    NO_GROUP,
    Args,
    bad_subcommand,
    group_in,
    outcome_of,
)
from kvnode.fronts.redis.functions.streams import stored_id, stream_in
from kvnode.protocol.redis.streams import NO_ID, STREAM_ID_BYTES, UNKNOWN, Consumer

NEEDS_KEY = Problem(
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use "
    "the MKSTREAM option to create an empty stream automatically."
)
EXISTS = Problem("BUSYGROUP Consumer Group name already exists")
BAD_COUNTER = Problem("ERR value for ENTRIESREAD must be positive or -1")


def _options(subcommand: str, words: Args) -> tuple[int, bool]:
    """The value of ENTRIESREAD, and whether there is a MKSTREAM."""
    entries_read, creates = UNKNOWN, False
    rest = iter(words)
    for word in rest:
        if word.upper() == b"MKSTREAM" and subcommand == "CREATE":
            creates = True
        elif word.upper() == b"ENTRIESREAD" and (value := next(rest, None)) is not None:
            entries_read = integer(value)
            if entries_read < UNKNOWN:
                raise Refused(BAD_COUNTER)
        else:
            raise bad_subcommand("XGROUP", subcommand)
    return entries_read, creates


def _existing(content: Content, args: Args) -> GroupView:
    if content.value is None:
        raise Refused(NEEDS_KEY)
    return group_in(content, args, NO_GROUP)[0]


def create(content: Content, args: Args, now: int) -> Outcome:
    """XGROUP CREATE."""
    entries_read, creates = _options("CREATE", args[3:])
    stream = stream_in(content)
    if content.value is None:
        if not creates:
            raise Refused(NEEDS_KEY)
        stream = replace(stream, last_id=NO_ID)
    last_id = stream.last_id if args[2] == b"$" else stored_id(args[2])
    view = GroupView(stream, args[1])
    if view.state() is not None:
        raise Refused(EXISTS)
    view.set_state(last_id, entries_read)
    return outcome_of(OK, view, content)


def setid(content: Content, args: Args, now: int) -> Outcome:
    """XGROUP SETID."""
    entries_read, _ = _options("SETID", args[3:])
    view = _existing(content, args)
    special = {b"$": view.stream.last_id, b"-": NO_ID, b"+": b"\xff" * STREAM_ID_BYTES}
    view.set_state(special.get(args[2]) or stored_id(args[2]), entries_read)
    return outcome_of(OK, view, content)


def destroy(content: Content, args: Args, now: int) -> Outcome:
    """XGROUP DESTROY: whether there was such a group."""
    if content.value is None:
        raise Refused(NEEDS_KEY)
    view = GroupView(stream_in(content), args[1])
    if view.state() is None:
        return Outcome(0)
    view.destroy()
    return outcome_of(1, view, content)


def createconsumer(content: Content, args: Args, now: int) -> Outcome:
    """XGROUP CREATECONSUMER: whether it is new."""
    view = _existing(content, args)
    if view.consumer(args[2]) is not None:
        return Outcome(0)
    view.put_consumers([Consumer(args[2], now)])
    return outcome_of(1, view, content)


def delconsumer(content: Content, args: Args, now: int) -> Outcome:
    """XGROUP DELCONSUMER: how many pending entries it had."""
    view = _existing(content, args)
    return outcome_of(view.remove_consumer(args[2]), view, content)
