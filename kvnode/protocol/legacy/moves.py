"""The sentence by which kvctl up to 0.6.0 knows that a move waits for disk space.

Promises: the report of an older node gives the same answer as that of a new one. Never: is reworded.
"""

from __future__ import annotations

from kvnode.protocol.reports import MovesView

_ROOM = "the disk of {} has room for"


def no_room_text(node: str, needed_bytes: int, room_bytes: int) -> str:
    """What a node reports as `MovesView.waiting`."""
    return (
        f"the partitions need about {needed_bytes / 1e6:,.0f} MB, "
        f"and {_ROOM.format(node)} {room_bytes / 1e6:,.0f} MB"
    )


def lacks_room(node: str, moves: MovesView) -> bool:
    """`moves.lacks_room`, also if the node is too old to send it."""
    return _ROOM.format(node) in moves.waiting if moves.lacks_room is None else moves.lacks_room
