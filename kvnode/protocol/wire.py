"""What all messages share: their base, fields with bounds, and errors.

Promises: every field has a bound. Never: defines a message: those are in `requests.py`,
`replication.py` and their neighbours.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, TypeAlias

from msgspec import Meta, Struct

from kvnode import config
from kvnode.protocol.rules import Checks, Rules
from kvnode.protocol.types import NodeId, WireKey

Rid: TypeAlias = Annotated[int, Meta(ge=0)]
Blob: TypeAlias = Annotated[bytes, Meta(max_length=config.FRAME_BYTES_MAX)]
"""An encoded record; empty if there is none."""
Token: TypeAlias = Annotated[bytes, Meta(max_length=config.FRAME_BYTES_MAX)]
"""A client's context as it was given, not checked yet."""
Text: TypeAlias = Annotated[str, Meta(max_length=config.TEXT_CHARS_MAX)]
Digest: TypeAlias = Annotated[bytes, Meta(max_length=16)]
"""A hash that names the state of a record or of a span of leaves; empty for none."""
Count: TypeAlias = Annotated[int, Meta(ge=0)]
Tombstones: TypeAlias = Annotated[dict[WireKey, Blob], Meta(max_length=config.SCAN_ROWS_MAX)]
"""The rows of a page that have no value, by key."""


class Error(IntEnum):
    """Why a request failed. Exit codes: docs/cli.md "Exit codes"."""

    INVALID = 9
    """The request itself cannot be served: bad key, value, context, r, w or mode."""
    UNAVAILABLE = 6
    """R or W cannot be met with the replicas in reach."""
    INDETERMINATE = 4
    """The deadline passed with fewer than W acknowledgements: the write may have been applied."""
    CONFLICT = 7
    """A condition failed, or there are more siblings than the limit."""
    REFUSED = 8
    """This node may not do that now."""
    OVERLOADED = 1
    """This node has too much to do. Nothing was stored."""


class Condition(IntEnum):
    """What must hold before a put is applied. It is judged after a read of R owners."""

    NONE = 0
    ABSENT = 1
    MATCH = 2


class Wire(Struct, frozen=True, array_like=True, tag=True, gc=False):
    """The base of all messages."""

    rules: ClassVar[Rules]

    def __init_subclass__(cls) -> None:
        if "rules" not in vars(cls):
            raise TypeError(f"{cls.__name__} must declare `rules = Rules(role, epoch rule)`")

    def validate(self, sender: NodeId, checks: Checks) -> str:
        """Why a node's message cannot be true, beyond the bounds of its fields; empty if it can."""
        return ""
