"""Answers to the clients of notifications.

Promises: all features refuse for the same cause in the same words. Never: waits for a commit.
"""

from __future__ import annotations

from typing import TypeAlias, cast

from kvnode.core.state.local import Local
from kvnode.protocol.messages import Error, Failed, Message
from kvnode.protocol.notifications import NOTIFICATIONS_PROTOCOL, DoorReply, Gap, Push
from kvnode.protocol.types import Address

Refusal: TypeAlias = tuple[Error, str]


def to_door(local: Local, client: Address, message: DoorReply | Push | Gap) -> None:
    """Send a front door a message that never crosses the wire."""
    local.outbox.send(client, cast("Message", message))


def refuse(local: Local, client: Address, rid: int, refusal: Refusal) -> None:
    """Answer a request that has done nothing."""
    local.outbox.send(client, Failed(rid, local.routes.epoch, *refusal))


def unavailable(local: Local) -> Refusal | None:
    """Why this node cannot exchange notices with the members; None if it can."""
    if not local.routes.is_member:
        return Error.REFUSED, f"{local.me} is no member of this cluster: ask one that is"
    if local.protocol < NOTIFICATIONS_PROTOCOL:
        return Error.REFUSED, (
            f"notifications need member protocol {NOTIFICATIONS_PROTOCOL}, and {local.me} speaks "
            f"{local.protocol}: a member runs a release before 0.4.0, or has not been heard yet"
        )
    return None
