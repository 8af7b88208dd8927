"""Faults inside nodes. They are set, listed and healed by asking each node directly.

Promises: a fault counts as active only when every node that it needs has acknowledged it. If it
cannot be set everywhere, it is taken back; where even that fails, its own timer ends it. Never:
relies on the nodes to pass an order on, because it may be their links that are cut.
"""

from __future__ import annotations

import secrets
from collections.abc import Collection, Mapping

from kvctl.client.admin.cluster import EACH_S
from kvctl.client.blocking import Client
from kvctl.client.errors import Indeterminate, KvError, Unavailable
from kvctl.facts.faults import Told, in_force
from kvctl.operate.orders import worst
from kvnode.protocol.faults import Fault, FaultList, HealFault, ListFaults, SetFault
from kvnode.protocol.types import NodeId


def new_id() -> str:
    """A new id for a fault. It is random, because two consoles know nothing of each other."""
    return f"x{secrets.randbits(32):08x}"


def gather(client: Client, nodes: Collection[str] | None = None, timeout: float = EACH_S) -> Told:
    """Ask these nodes, or all members, for their faults."""
    return _sorted(client.admin.ask_each(lambda rid, _: ListFaults(rid), nodes, timeout))


def inflict(client: Client, fault: Fault, for_ms: int, timeout: float) -> Told:
    """Set a fault in every node that it concerns.

    Raises the error of a node that refused or was silent.
    """
    concerned = [member.id for member in client.admin.ring().members if fault.concerns(member.id)]
    return inflict_on(client, fault, concerned, for_ms, timeout, min(timeout, EACH_S))


def inflict_on(
    client: Client,
    fault: Fault,
    concerned: Collection[NodeId],
    for_ms: int,
    timeout: float,
    reach_s: float,
) -> Told:
    """The same in these nodes. One that cannot be reached within `reach_s` counts as silent."""
    dated = client.admin.dated(concerned, reach_s)
    silent = [node for node in concerned if node not in dated]
    outcomes = client.admin.ask_each(lambda rid, _: SetFault(rid, fault, for_ms), dated, timeout)
    outcomes |= {node: Unavailable(f"{node} does not answer", "kvctl status") for node in silent}
    told = _sorted(outcomes)
    refused = {
        n: e for n, e in told.failed.items() if not isinstance(e, Unavailable | Indeterminate)
    }
    if refused or (told.failed and not in_force(fault, told.on(fault.id))):
        heal(client, fault.id, timeout)
        what = f"{fault.kind} was not set"
        if any(error.applied == "maybe" for error in told.failed.values()):
            what += f" (if a node did apply it, it expires within {for_ms / 1000:g}s)"
        failed = refused or told.failed
        hint = next((error.hint for error in failed.values() if error.hint), "kvctl fault ls")
        raise worst(failed, what, hint)
    return told


def heal(client: Client, fault_id: str, timeout: float) -> Told:
    """End a fault in every member, or all faults if the id is empty.

    Returns what each node has ended.
    """
    return _sorted(client.admin.ask_each(lambda rid, _: HealFault(rid, fault_id), None, timeout))


def _sorted(outcomes: Mapping[NodeId, object]) -> Told:
    faults = {node: o.faults for node, o in outcomes.items() if isinstance(o, FaultList)}
    failed = {
        node: o if isinstance(o, KvError) else Indeterminate(f"it answered with {type(o).__name__}")
        for node, o in outcomes.items()
        if node not in faults
    }
    return Told(faults, failed)
