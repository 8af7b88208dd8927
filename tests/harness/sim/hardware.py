"""Faults of hardware that the product cannot inject, for simulated worlds."""

from msgspec.structs import replace

from kvnode.sim.cases.breaker import Breaker
from kvnode.sim.world.clock import START, tenths
from kvnode.sim.world.network import CONTROL_CONNECTION, DATA_CONNECTION, BrokenConnections

OF_CONNECTIONS = ("dead-data", "dead-control", "large-packets")
HARDWARE_AMOUNTS = {
    "dead-data": (0,),
    "dead-control": (0,),
    "large-packets": (1_200, 8_000),
    "slow-reads": (100, 300),
    "slow-reads-and-syncs": (100, 400),
}
"""The longest frame that passes, and the time of a read."""
SLOW_SYNC_MS = 5_000


def links_of(fault):
    """The sender and the receiver of each direction that a fault of connections is on."""
    links = {(sender, receiver) for sender in fault.nodes for receiver in fault.others}
    return links if fault.one_way else links | {link[::-1] for link in links}


def break_world(world, faults):
    """Plan these faults, and those that a `Breaker` knows."""
    known = [fault for fault in faults if fault.kind not in HARDWARE_AMOUNTS]
    for fault in faults:
        if fault.kind == "slow-reads-and-syncs":
            known.append(replace(fault, kind="slow-disk", amount=SLOW_SYNC_MS))
        if fault.kind in HARDWARE_AMOUNTS:
            begins = START + tenths(fault.at_ms)
            world.timeline.at(begins, _apply, world, fault, True)
            world.timeline.at(begins + tenths(fault.lasts_ms), _apply, world, fault, False)
    Breaker(world, known)


def _apply(world, fault, is_on):
    if fault.kind not in OF_CONNECTIONS:
        world.disk(fault.nodes[0]).read = tenths(fault.amount) if is_on else 0
        return
    for link in links_of(fault):
        broken = world.network.broken.setdefault(link, BrokenConnections())
        if fault.kind == "large-packets":
            broken.largest = fault.amount if is_on else 0
        else:
            dead = DATA_CONNECTION if fault.kind == "dead-data" else CONTROL_CONNECTION
            broken.dead = dead if is_on else ""
