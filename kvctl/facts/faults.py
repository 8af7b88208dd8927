"""The faults inside nodes, as the nodes report them."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec import Struct

from kvctl.client.errors import KvError
from kvnode.protocol.faultkinds import PARTITION
from kvnode.protocol.faults import Fault
from kvnode.protocol.types import NodeId


class Told(Struct, frozen=True):
    """The answers of all nodes that were asked for their faults."""

    faults: Mapping[NodeId, tuple[Fault, ...]]
    """The faults of each node that answered."""
    failed: Mapping[NodeId, KvError]
    """The error for each node that did not answer."""

    def on(self, fault_id: str) -> list[NodeId]:
        """The nodes that have this fault."""
        return [
            node for node, faults in self.faults.items() if any(f.id == fault_id for f in faults)
        ]

    def each(self) -> list[Fault]:
        """Every fault once, oldest first."""
        found: dict[str, Fault] = {}
        for faults in self.faults.values():
            for fault in faults:
                found.setdefault(fault.id, fault)
        return sorted(found.values(), key=lambda f: (f.since, f.id))


def in_force(fault: Fault, on: Collection[str]) -> bool:
    """Whether a fault has its full effect if only these nodes have it.

    For a cut between two nodes one of its ends is enough.
    """
    if fault.kind == PARTITION:
        return all(a in on or b in on for a in fault.nodes for b in fault.peers)
    return set(fault.nodes) <= set(on)


def large_loss_id(random_id: str, keys: int) -> str:
    """The id of a `lose-writes --keys`. It has the size, since events keep only a fault's id and kind."""
    return f"{random_id}-{keys}"


def large_loss_keys(fault_id: str) -> int:
    """The size in an id of `large_loss_id`; 0 for any other id."""
    _, _, keys = fault_id.partition("-")
    return int(keys) if keys.isdecimal() else 0
