"""Roles, and the least role that each message needs. Each protocol declares those of its commands.

Promises: whatever no table names needs the role `node`, which no user of a front door can
have. So a new message or command is refused until it is entered, and a test says that it is
missing. Never: decides about a connection: `guard.py` does.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from typing import TypeAlias

from kvnode.protocol import messages as m
from kvnode.protocol.activity import AskActivity, AskHotKeys
from kvnode.protocol.backup import restores, snapshots


class Role(IntEnum):
    """What an identity may do. Each role includes those before it."""

    READ = 1
    """Read keys, and look at the cluster."""
    WRITE = 2
    """Write and delete keys."""
    ADMIN = 3
    """Change the cluster. Each such action is logged with the name of its identity."""
    NODE = 4
    """Speak as a member."""

    def __str__(self) -> str:
        return self.name.lower()


ROLES = {str(role): role for role in Role}

Action: TypeAlias = type | tuple[str, str]
"""The type of a message, or the protocol of a front door and one of its commands."""

REDIS, MEMCACHED, DYNAMODB = "redis", "memcached", "dynamodb"

UNLOGGED = (
    *(
        snapshots.ReadSnapshot,
        snapshots.ReleaseSnapshot,
        restores.RestoreBlock,
        restores.RestoreRows,
    ),
    *(snapshots.ReadLeaves, snapshots.SelectLeaves, snapshots.NoteBackup),
    AskActivity,
)
"""The further steps of a backup or a restore. Only its beginning is logged. They also need the random
number with which it was begun, which no event shows: they belong to whoever began it. `AskActivity`
changes nothing, and a console sends it every second."""

_MESSAGES: dict[Role, tuple[type, ...]] = {
    Role.READ: (
        m.Hello,
        m.Get,
        m.Scan,
        m.Explain,
        m.Status,
        m.Events,
        m.ListFaults,
        m.AskPlan,
        AskHotKeys,
    ),
    Role.WRITE: (m.Put, m.Transact),
    Role.ADMIN: (
        *UNLOGGED,
        *(m.DeliverHints, m.DropHints, m.ThrottleHints, m.RunRepair, m.PauseRepair, m.WaiveVotes),
        *(m.SetFault, m.HealFault),
        *(snapshots.OpenSnapshot, restores.AskRestore, restores.BeginRestore, restores.EndRestore),
        *(m.StageChange, m.ClearStaged, m.CommitPlan, m.CancelMoves, m.ThrottleMoves),
    ),
}

NEEDS: dict[Action, Role] = {kind: role for role, kinds in _MESSAGES.items() for kind in kinds}
"""Message -> the least role that may send it."""


def by_name(names: Mapping[Role, str]) -> dict[str, Role]:
    """The role of each command, from the commands of each role with spaces between them."""
    return {name: role for role, listed in names.items() for name in listed.split()}


def action_name(action: Action) -> str:
    """An action as people read it: `Put`, `CLIENT KILL`, `flush_all`."""
    if isinstance(action, type):
        return action.__name__
    door, command = action
    return (command.upper() if door == REDIS else command).replace("|", " ")
