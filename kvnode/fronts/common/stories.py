"""Where a key lives, and how a request went, in lines for a person at a Redis client.

Promises: KV.EXPLAIN tells what `kvctl explain` does, and KV.STORY what `--explain` does, a line for
each fact. Never: shows more of a value than its beginning.
"""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from kvnode.core.functions import Reply
from kvnode.core.functions.content import STRING
from kvnode.core.functions.stored import content_of
from kvnode.core.values.echoes import echoes
from kvnode.protocol.messages import Explained, ReplicaState, Story
from kvnode.protocol.redis.kinds import kind_name
from kvnode.protocol.types import MODES, Version, WallMillis, decode_record, expired, time_to_wall

SHOWN_BYTES = 40
"""How much of a value is shown."""
MODE_NAMES = {mode: name for name, mode in MODES.items()}


def explained(told: Explained, wall: WallMillis) -> Reply:
    """The reply to KV.EXPLAIN."""
    place = f"slot {told.slot}, partition {told.partition}, epoch {told.epoch}"
    lines = [f"{place}, owners {', '.join(told.owners)}"]
    lines += [f"{replica.node}: {_held(replica, wall)}" for replica in told.replicas]
    keepers = {state.node: state.hints for state in (*told.hints, *told.replicas) if state.hints}
    lines += [f"{node}: keeps a hint for {', '.join(owners)}" for node, owners in keepers.items()]
    return _lines(lines)


def _held(replica: ReplicaState, wall: WallMillis) -> str:
    """What an owner has of the key, or why it did not say."""
    register = replica.register
    record = register.record if register is not None and register.record else replica.record
    try:
        versions = decode_record(record) if record else ()
    except msgspec.MsgspecError:
        return "malformed"
    if not versions:
        return replica.state
    over = echoes(versions)
    return " and ".join(
        _version(version, wall) + (", replaced by its writer" if version in over else "")
        for version in versions
    )


def _version(version: Version, wall: WallMillis) -> str:
    age = f"written {max(0, wall - time_to_wall(version.time)) / 1000:.1f} s ago"
    content = content_of(version)
    if content.value is None:
        return f"deleted, {age}"
    if content.kind == STRING:
        # The same escapes as in Python: a value may hold anything.
        what = repr(content.value[:SHOWN_BYTES])[1:]
        what += "..." if len(content.value) > SHOWN_BYTES else ""
    else:
        what = f"a {kind_name(content.kind)}"
    return f"{what}, {age}" + (", expired" if expired(version, wall) else "")


def told(story: Story | None) -> Reply:
    """The reply to KV.STORY. Without a story it says how to get one."""
    if story is None:
        return _lines(["from now on this connection remembers how its last command went"])
    return _lines(_went(story))


def _went(story: Story) -> Iterator[str]:
    place = f"epoch {story.epoch}, partition {story.partition}, owners {', '.join(story.owners)}"
    mode = MODE_NAMES.get(story.mode, str(story.mode))
    yield f"{story.coordinator} coordinated in mode {mode}: {story.took_ms:.1f} ms, {place}"
    for answer in story.answers:
        outcome = "ok" if answer.ok else "no"
        yield f"{answer.node}, {answer.kind}: {outcome} after {answer.ms:.1f} ms, {answer.told}"
    for hint in story.hinted:
        yield f"{hint.holder}: keeps a hint for {hint.owner}"
    if story.repaired:
        yield f"stale, being repaired: {', '.join(story.repaired)}"


def _lines(lines: Iterator[str] | list[str]) -> Reply:
    return tuple(line.encode() for line in lines)
