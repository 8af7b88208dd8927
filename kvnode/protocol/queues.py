"""What a node knows of the lists and streams that are in use, for `kvctl queues`.

Promises: a report counts the writes that this node has committed and the clients that wait at it, so the
reports of all nodes add up. Never: carries an element.
"""

from __future__ import annotations

from msgspec import Struct, msgpack

from kvnode.protocol.redis.databases import Database
from kvnode.protocol.rules import EpochRule, Role, Rules
from kvnode.protocol.wire import Rid, Wire

READ_QUEUE = b"kv:queue"
"""The function that answers with a packed `QueueState`, or with null if there is no value."""
LIST_WAITER, ZSET_WAITER = b"LLEN", b"ZCARD"
STREAM_WAITER, GROUP_WAITER = b"stream ", b"group "
"""The `value_type` of a blocking command. A connection's number or a group's name follows the last two."""


class AskQueues(Wire, frozen=True, tag=230):
    """Asks for the `QueueReport` of one database, or with `STORED` of all."""

    rules = Rules(Role.READ, EpochRule.NONE)

    rid: Rid
    db: Database


class QueueInterval(Struct, frozen=True, array_like=True, gc=False):
    """The writes of a queue within one `QUEUE_INTERVAL_MS`."""

    wall_ms: int
    length: int
    """The time of the last one, and what it has left."""
    added: int
    removed: int


class QueueTraffic(Struct, frozen=True, array_like=True, gc=False):
    """The latest intervals in which a stored key was written, oldest first."""

    key: bytes
    kind: int
    intervals: tuple[QueueInterval, ...]


class WaitingClients(Struct, frozen=True, array_like=True, gc=False):
    """The clients in a blocking command on a stored key."""

    key: bytes
    value_type: bytes
    count: int


class QueueReport(Wire, frozen=True, tag=231):
    """The queues of one node."""

    rules = Rules(Role.NODE, EpochRule.NONE)

    rid: Rid
    wall_ms: int
    traffic: tuple[QueueTraffic, ...]
    waiting: tuple[WaitingClients, ...]
    partial: bool
    """Whether more were in use than it tracks."""


class GroupBacklog(Struct, frozen=True, array_like=True, gc=False):
    """What a consumer group has yet to get, and to acknowledge."""

    name: bytes
    consumers: int
    lag: int
    pending: int
    last_id: bytes = b""
    position: int = 0
    """The last entry that it has read, and how many the stream has had up to that one."""

    @property
    def unfinished(self) -> int:
        """Its backlog: the entries that it has not read, or has not acknowledged."""
        return self.lag + self.pending


class QueueState(Struct, frozen=True, array_like=True, gc=False):
    """A list or a stream at one moment. Any other value has only its kind."""

    kind: int
    length: int
    groups: tuple[GroupBacklog, ...] = ()


def groups_in(replies: bytes) -> tuple[GroupBacklog, ...]:
    """The groups in the packed replies of a single `READ_QUEUE`. An error has none."""
    match msgpack.decode(replies):
        case [bytes(state)]:
            return msgpack.decode(state, type=QueueState).groups
        case _:
            return ()
