"""Roles, and the least role that each message and each command of a front door needs.

Promises: whatever the table does not name needs the role `node`, which no user of a front door can
have. So a new message or command is refused until it is entered here, and a test says that it is
missing. Never: decides about a connection: `guard.py` does.
"""

from __future__ import annotations

from enum import IntEnum
from typing import TypeAlias

from kvnode.protocol import messages as m
from kvnode.protocol.backup import restores, snapshots
from kvnode.protocol.redis.commands import SPECS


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
)
"""The further steps of a backup or a restore. Only its beginning is logged. They also need the random
number with which it was begun, which no event shows: they belong to whoever began it."""

_MESSAGES: dict[Role, tuple[type, ...]] = {
    Role.READ: (m.Hello, m.Get, m.Scan, m.Explain, m.Status, m.Events, m.ListFaults, m.AskPlan),
    Role.WRITE: (m.Put, m.Transact),
    Role.ADMIN: (
        *UNLOGGED,
        *(m.DeliverHints, m.DropHints, m.ThrottleHints, m.RunRepair, m.PauseRepair, m.WaiveVotes),
        *(m.SetFault, m.HealFault),
        *(snapshots.OpenSnapshot, restores.AskRestore, restores.BeginRestore, restores.EndRestore),
        *(m.StageChange, m.ClearStaged, m.CommitPlan, m.CancelMoves, m.ThrottleMoves),
    ),
}

_COMMANDS: dict[tuple[str, Role], str] = {
    (REDIS, Role.READ): """
        randomkey keys scan dbsize wait object object|help multi exec discard watch unwatch
        script script|load script|exists script|help
        ping echo quit reset hello auth select time info readonly readwrite asking
        client client|id client|getname client|setname client|setinfo client|info client|no-evict
        client|no-touch client|reply client|tracking client|getredir client|help
        config config|get config|help function function|list function|help
        command command|count command|docs command|info command|list command|getkeys command|help
        cluster cluster|slots cluster|shards cluster|nodes cluster|info cluster|keyslot
        cluster|myid cluster|countkeysinslot cluster|help
        memory memory|help kv.mode kv.order kv.story
    """,
    (REDIS, Role.ADMIN): """
        flushall flushdb debug client|list client|kill config|set config|resetstat function|flush
        script|flush script|kill
    """,
    (MEMCACHED, Role.READ): "get gets me mn stats version verbosity quit",
    # `mg` writes: it takes the lease of a stale value.
    (MEMCACHED, Role.WRITE): """
        set add replace append prepend cas delete incr decr touch gat gats mg ms md ma
    """,
    (MEMCACHED, Role.ADMIN): "flush_all stats|reset stats|detail slabs cache_memlimit",
    (DYNAMODB, Role.READ): """
        GetItem BatchGetItem TransactGetItems Query Scan
        DescribeTable ListTables DescribeTimeToLive ListTagsOfResource
    """,
    (DYNAMODB, Role.WRITE): "PutItem UpdateItem DeleteItem BatchWriteItem TransactWriteItems",
    (DYNAMODB, Role.ADMIN): """
        CreateTable UpdateTable DeleteTable UpdateTimeToLive TagResource UntagResource
    """,
}
"""A subcommand stands behind its command and a bar. Redis commands on keys are not listed: their
flags tell whether they write."""

NEEDS: dict[Action, Role] = {
    **{kind: role for role, kinds in _MESSAGES.items() for kind in kinds},
    **{
        (REDIS, name): Role.READ if "readonly" in spec.flags else Role.WRITE
        for name, spec in SPECS.items()
        if spec.first or spec.numkeys
    },
    **{(door, name): role for (door, role), names in _COMMANDS.items() for name in names.split()},
}
"""Action -> the least role that may do it."""


def needed(action: Action) -> Role:
    """The least role that may do this."""
    return NEEDS.get(action, Role.NODE)


def action_name(action: Action) -> str:
    """An action as people read it: `Put`, `CLIENT KILL`, `flush_all`."""
    if isinstance(action, type):
        return action.__name__
    door, command = action
    return (command.upper() if door == REDIS else command).replace("|", " ")
