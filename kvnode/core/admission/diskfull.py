"""A full disk: which writes a coordinator refuses before they leave a trace.

Promises: a node with a full disk passes writes on to an owner with room. Without one, or if too few
nodes have room, a write that would make a key larger is refused. Reads and deletes go on. Never: refuses
to free the keys of a transaction.

    fullness     as a coordinator                  as a replica (`state/room.py`)
    FULL         no write that makes a key larger  takes no partitions over
    OVERFULL     the same                          no copy or hint that makes a key larger
    EXHAUSTED    no write at all                   no write at all

Heartbeats tell others of FULL. So they stop long before this node refuses their copies, which would
leave a write half done.
"""

from __future__ import annotations

from msgspec.structs import replace

from kvnode.core.registers.effect import effect_of
from kvnode.core.registers.intents import intent_effect
from kvnode.core.requests.rules import needed_w
from kvnode.core.state.local import Local
from kvnode.core.state.room import payload
from kvnode.core.values.consensus import decode_register
from kvnode.core.values.store import EXHAUSTED, Unreadable
from kvnode.protocol import causes
from kvnode.protocol.failures import Failure
from kvnode.protocol.messages import Put
from kvnode.protocol.ring import majority
from kvnode.protocol.transactions import COMMIT, ENDINGS, HOLD
from kvnode.protocol.types import EVENTUAL, STRONG, Ballot, decode_record


def disk_problem(local: Local, ask: Put) -> Failure | None:
    """Why a write finds no room; None if it may go on."""
    if _only_ends(ask):
        return None
    if local.store.fullness == EXHAUSTED:
        return causes.DISK_EXHAUSTED(node=local.me)
    full = [local.me] if local.store.fullness else _full_peers(local, ask)
    if not full or not adds_data(local, ask):
        return None
    return causes.DISK_FULL(node=" and of ".join(full))


def has_other_owner(local: Local, ask: Put) -> bool:
    """Whether a write that has come to a full disk can go on to an owner with room."""
    routes, peers = local.routes, local.peers
    return not ask.forwarded and any(
        owner != local.me and owner not in peers.full and owner not in peers.out(ask.mode)
        for owner in routes.owners[routes.partition(ask.key)]
    )


def _full_peers(local: Local, ask: Put) -> list[str]:
    """The nodes whose full disks leave too few for this write; empty if there are enough."""
    routes = local.routes
    partition = routes.partition(ask.key)
    owners = routes.owners[partition]
    nodes = (*owners, *routes.fallbacks(partition)) if ask.mode == EVENTUAL else owners
    need = (
        majority(len(owners)) if ask.mode == STRONG else needed_w(ask.w, ask.mode, len(owners))[0]
    )
    full: list[str] = [node for node in nodes if node in local.peers.full]
    return full if len(nodes) - len(full) < need else []


def _only_ends(ask: Put) -> bool:
    """Whether a write just ends a transaction. A commit may bring the commands of its own key along."""
    return ask.function in ENDINGS and not (ask.function == COMMIT and ask.args[1:])


def adds_data(local: Local, ask: Put) -> bool:
    """Whether a write would make its key larger, by what this node holds of it."""
    if ask.mode != STRONG:
        return ask.value is not None
    if _only_ends(ask):
        return False
    if ask.function == COMMIT:
        ask = replace(ask, function=HOLD)
    try:
        blob = decode_register(local.outbox.register(ask.key)).value
    except Unreadable:
        blob = b""
    current, wall = decode_record(blob) if blob else (), local.cluster_wall
    ballot = Ballot(max(wall << 16, ask.after + 1), 0)
    known = current, ballot, wall, local.caches.pair_limit(ask.key), local.functions
    version, _ = intent_effect(ask, *known) if ask.function == HOLD else effect_of([ask], *known)
    return version is not None and payload((version,)) > payload(current)
