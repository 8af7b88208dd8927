"""Commands that make the value of one key depend on another: RENAME, COPY and MSETNX.

Promises: time to live, client flags and kind travel with a value. Never: locks anything: a transaction
reads all its keys by `kv:read`, calls `run`, and writes what has changed (`core/transactions`).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from kvnode.core.functions import combining
from kvnode.core.functions.collection import as_stored, ready_for
from kvnode.core.functions.combining import Changes, Command
from kvnode.core.functions.content import (
    GONE,
    NOT_AN_INTEGER,
    OK,
    SYNTAX,
    Content,
    Function,
    Outcome,
    Problem,
    Refused,
    Reply,
    table,
)
from kvnode.core.functions.items import change
from kvnode.core.functions.numbers import integer
from kvnode.core.functions.together import pack_step
from kvnode.protocol.limits import meta_problem
from kvnode.protocol.types import FLAG_BITS, KIND_BITS, LEASE_BITS, pack_meta

NO_KEY = Problem("ERR no such key")


def _rename(done: Reply, *, replaces: bool) -> Command:
    def rename(
        keys: Sequence[bytes], args: Sequence[bytes], held: Mapping[bytes, Content]
    ) -> tuple[Reply, Changes]:
        source, target = keys[0], keys[-1]
        if held[source].value is None:
            return NO_KEY, {}
        if not replaces and held[target].value is not None:
            return 0, {}
        return done, {} if source == target else {source: GONE, target: held[source]}

    return rename


def copy(
    keys: Sequence[bytes], args: Sequence[bytes], held: Mapping[bytes, Content]
) -> tuple[Reply, Changes]:
    """COPY. With any argument it replaces a value."""
    source, target = keys[0], keys[-1]
    if held[source].value is None or (held[target].value is not None and not args):
        return 0, {}
    return 1, {target: held[source]}


def msetnx(
    keys: Sequence[bytes], args: Sequence[bytes], held: Mapping[bytes, Content]
) -> tuple[Reply, Changes]:
    """MSETNX: the arguments are the values."""
    if len(keys) != len(args):
        return SYNTAX, {}
    if any(held[key].value is not None for key in keys):
        return 0, {}
    return 1, dict(zip(keys, map(Content, args), strict=True))


FUNCTIONS: dict[bytes, Command] = {
    b"RENAME": _rename(OK, replaces=True),
    b"RENAMENX": _rename(1, replaces=False),
    b"COPY": copy,
    b"MSETNX": msetnx,
    **combining.FUNCTIONS,
    **change.SEVERAL,
}


class KeyedStep(Protocol):
    """A step of a transaction, or a run of a front door."""

    @property
    def key(self) -> bytes: ...
    @property
    def function(self) -> bytes: ...
    @property
    def args(self) -> tuple[bytes, ...]: ...
    @property
    def more(self) -> tuple[bytes, ...]: ...


def run(
    steps: Sequence[KeyedStep],
    contents: Mapping[bytes, Content],
    single: Callable[[KeyedStep, Content], Outcome],
) -> tuple[tuple[Reply, ...], Changes]:
    """The replies of all steps, and what they write. single: carries out a step on one key."""
    held, replies = dict(contents), []
    changed: Changes = {}
    for step in steps:
        if step.function in FUNCTIONS:
            keys = (step.key, *step.more)
            held |= {key: as_stored(held[key]) for key in keys}
            try:
                reply, changes = FUNCTIONS[step.function](keys, step.args, held)
            except Refused as refused:
                reply, changes = refused.problem, {}
        else:
            held[step.key] = content = ready_for(step.function, step.args, held[step.key])
            reply, after = single(step, content)
            changes = {} if after is None else {step.key: after}
        replies.append(reply)
        held |= changes
        changed |= changes
    return tuple(replies), {key: as_stored(content) for key, content in changed.items()}


# ---- between a register and the coordinator ----------------------------------------------------


def read(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:read`: value, expiry, flags and kind; null without a value."""
    if content.value is None:
        return Outcome(None)
    return Outcome((content.value, content.expires_at, content.flags, content.kind))


def content_in(reply: Reply) -> Content:
    """What a reply of `kv:read` shows."""
    match reply:
        case (bytes(value), int(expires_at), int(flags), int(kind)):
            return Content(value, expires_at, flags, kind)
        case _:
            return GONE


def content_held(replies: Sequence[Reply]) -> Content:
    """What a hold with `kv:read` shows. It ends with the expiry and the lease of the version, which a
    tombstone has too.
    """
    match replies[1:]:
        case [(int(expires_at), int(lease))]:
            return content_in(replies[0])._replace(expires_at=expires_at, lease=lease)
        case _:
            return content_in(replies[0])


def write(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:write`: takes what `kv:read` gives."""
    expires_at, flags, kind = map(integer, args[1:])
    if expires_at < 0 or flags >> FLAG_BITS or kind >> KIND_BITS:
        return Outcome(NOT_AN_INTEGER)
    if problem := meta_problem(args[0], pack_meta(kind, flags, 0)):
        return Outcome(Problem(f"ERR {problem}"))
    return Outcome(OK, Content(args[0], expires_at, flags, kind))


def set_lease(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:lease`: gives a value the lease of a memcached client."""
    lease = integer(args[0])
    if content.value is None or lease >> LEASE_BITS:
        return Outcome(NOT_AN_INTEGER)
    return Outcome(OK, content._replace(lease=lease))


def writing(content: Content) -> list[bytes]:
    """The packed commands that give a key this content."""
    if content.value is None:
        # Also a key that was absent gets a new version: a WATCH must see that it was written.
        return [pack_step(b"kv:write", (b"", b"0", b"0", b"0")), pack_step(b"DEL", ())]
    numbers = (content.expires_at, content.flags, content.kind)
    commands = [pack_step(b"kv:write", (content.value, *(b"%d" % number for number in numbers)))]
    if content.lease:
        commands.append(pack_step(b"kv:lease", (b"%d" % content.lease,)))
    return commands


SINGLE: dict[bytes, Function] = table(
    (b"kv:read", read, 0, 0), (b"kv:write", write, 4, 4), (b"kv:lease", set_lease, 1, 1)
)
